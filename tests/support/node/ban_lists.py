"""A site that applies ban lists."""

from __future__ import annotations

from b2ct.shared.node import client
from b2ct.shared.node.programs.ban_list import BanList, apply_list, parse
from tests.support.ansible import role_settings
from tests.support.opennebula.client import LOGIN, Client

NOW = 1_800_000_000

SUBJECT = "/O=Lab/CN=Carl Gauss"
UNRELATED_ENTRIES = "other\nanother\n"


class BanListSite(Client):
    """A cloud with the users ada, bob, carl (known by subject DN) and the admin boss."""

    def __init__(self, oned) -> None:
        super().__init__(oned)
        self.users = {
            name: self("one.user.allocate", name, "a-long-password", "core", groups)
            for name, groups in {"ada": [1], "bob": [1], "carl": [1], "boss": [1, 0]}.items()
        }
        self.node_client = client.Client(oned.endpoint, login=LOGIN)
        self.settings = role_settings.settings(
            "ban-list",
            ban_list_url="https://example.org/l",
            ban_list_subjects={"carl": SUBJECT},
            ban_list_users=dict.fromkeys(self.users, True),
        )

    def apply_ban_list(self, text: str | BanList, date: int = NOW) -> list[str]:
        """Apply a ban list to the cloud's users, and return the problems reported.

        ``text`` is either a parsed ``BanList``, or the list's text, which is then dated ``date``.
        """
        ban_list = parse(text.encode(), date) if isinstance(text, str) else text
        return list(apply_list(self.node_client, self.settings, ban_list, NOW))

    @property
    def disabled(self) -> list[str]:
        """The sorted names of the users that are disabled in oned."""
        users = self.node_client.info("one.userpool.info").findall("USER[ENABLED='0']")
        return sorted(user.findtext("NAME") for user in users)
