"""The users of a running OpenNebula, and the marks that a ban leaves on them."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element, SubElement, tostring

from b2ct.cloud.oned import Oned
from b2ct.console import table

#: OneGate's key is the first 32 letters of this attribute. A ban puts others before them.
_GATE_KEY: Final = "TOKEN_PASSWORD"
_GATE_PREFIX: Final = re.compile(r"\A[0-9a-f]{32}-banned-")
_MERGE: Final = 1
_SHOWN: Final = ("name", "driver", "group", "state", "ban")


@dataclass(frozen=True)
class Account:
    """A user. ``state`` is enabled, disabled or banned; ``ban`` says when and why."""

    number: int
    name: str
    driver: str
    group: str
    state: str
    ban: str
    is_admin: bool
    gate_key: str = field(repr=False)


@dataclass(frozen=True)
class AccountList:
    """The report of `b2ct user list`."""

    accounts: Mapping[str, Account]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        rows = [
            {"id": one.number} | {key: getattr(one, key) for key in _SHOWN}
            for _, one in sorted(self.accounts.items())
        ]
        return {"users": rows}

    def as_text(self) -> str:
        """Return it as a table."""
        rows = [[row[key] for key in _SHOWN] for row in self.as_json()["users"]]
        return table(_SHOWN, rows).rstrip() + "\n"


def read_accounts(oned: Oned) -> dict[str, Account]:
    """Return all users by name."""
    return {one.name: one for one in map(_account, oned.info("one.userpool.info").findall("USER"))}


def _account(user: Element) -> Account:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import bans

    state = "enabled" if user.findtext("ENABLED") == "1" else "disabled"
    return Account(
        number=int(user.findtext("ID", "")),
        name=user.findtext("NAME", ""),
        driver=user.findtext("AUTH_DRIVER", ""),
        group=user.findtext("GNAME", ""),
        state="banned" if bans.is_banned(user) else state,
        ban=bans.ban_note(user),
        is_admin=user.find("GROUPS[ID='0']") is not None,
        gate_key=_GATE_PREFIX.sub("", user.findtext(f"TEMPLATE/{_GATE_KEY}", "")),
    )


def mark(oned: Oned, account: Account, note: str) -> None:
    """Note a ban and change OneGate's key, in one call; an empty note takes both back."""
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import bans

    # As XML, because oned's other syntax cannot hold every text. It drops empty elements.
    template = Element("TEMPLATE")
    SubElement(template, bans.BANNED).text = note or " "
    prefix = f"{secrets.token_hex(16)}-banned-" if note else ""
    SubElement(template, _GATE_KEY).text = prefix + account.gate_key
    oned.call("one.user.update", account.number, tostring(template, "unicode"), _MERGE)
