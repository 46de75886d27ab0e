"""A site that takes ban lists."""

from __future__ import annotations

from b2ct.node import client
from b2ct.node.programs.ban_list import BanList, apply_list, parse
from tests.support.ansible import role_settings
from tests.support.opennebula.client import LOGIN, Client

NOW = 1_800_000_000

SUBJECT = "/O=Lab/CN=Carl Gauss"
OTHERS = "other\nanother\n"


class Site(Client):
    def __init__(self, oned) -> None:
        super().__init__(oned)
        self.users = {
            name: self("one.user.allocate", name, "a-long-password", "core", groups)
            for name, groups in {"ada": [1], "bob": [1], "carl": [1], "boss": [1, 0]}.items()
        }
        self.own = client.Client(oned.endpoint, login=LOGIN)
        self.settings = role_settings.settings(
            "ban-list",
            ban_list_url="https://example.org/l",
            ban_list_subjects={"carl": SUBJECT},
            ban_list_users=dict.fromkeys(self.users, True),
        )

    def take(self, text: str | BanList, date: int = NOW) -> list[str]:
        listed = parse(text.encode(), date) if isinstance(text, str) else text
        return list(apply_list(self.own, self.settings, listed, NOW))

    @property
    def disabled(self) -> list[str]:
        users = self.own.info("one.userpool.info").findall("USER[ENABLED='0']")
        return sorted(one.findtext("NAME") for one in users)
