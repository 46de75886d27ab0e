"""The users of a running OpenNebula, and the marks that a ban leaves on them."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element, SubElement

from b2ct.node.pools import BAN_TYPE, GATE_PREFIX
from b2ct.node.user_text import number_of, printable, text_of, write_xml
from b2ct.opennebula.oned import Oned
from b2ct.text.console import table

#: OneGate's key is the first 32 letters of this attribute. A ban puts others before them.
_GATE_KEY: Final = "TOKEN_PASSWORD"
_REPLACE, _MERGE = 0, 1
_SHOWN: Final = ("name", "driver", "group", "state", "ban")
#: What an account keeps if oned cannot store it: the user's identity, and limits set by admins.
_ESSENTIAL: Final = (
    *("EMAIL", "SSH_PUBLIC_KEY"),
    *("VM_USE_OPERATIONS", "VM_MANAGE_OPERATIONS", "VM_ADMIN_OPERATIONS"),
)
_LONGEST_VALUE: Final = 1 << 14


@dataclass(frozen=True)
class Account:
    """A user. ``state`` is enabled, disabled or banned; ``ban`` says when and why.

    ``documents`` are the IDs of those that record the ban.
    """

    number: int
    name: str
    driver: str
    group: str
    state: str
    ban: str
    is_admin: bool
    documents: tuple[int, ...]
    element: Element = field(repr=False)

    @property
    def gate_key(self) -> str:
        """OneGate's key as it is stored."""
        return text_of(self.element, f"TEMPLATE/{_GATE_KEY}")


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
        rows = [[printable(row[key]) for key in _SHOWN] for row in self.as_json()["users"]]
        return table(_SHOWN, rows).rstrip() + "\n"


def read_accounts(oned: Oned) -> dict[str, Account]:
    """Return all users by name."""
    users = [one for one in oned.pool("one.userpool.info") if one.tag == "USER"]
    return {one.name: one for one in _accounts(oned, users)}


def read_account(oned: Oned, number: int) -> Account:
    """Return one user."""
    return _accounts(oned, [oned.info("one.user.info", number)])[0]


def _accounts(oned: Oned, users: list[Element]) -> list[Account]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.bans import Bans

    bans, accounts = Bans.read(oned.info), []
    for user in users:
        note = bans.note(user)
        state = "enabled" if text_of(user, "ENABLED") == "1" else "banned" if note else "disabled"
        accounts.append(
            Account(
                number=number_of(user, "ID"),
                name=text_of(user, "NAME"),
                driver=text_of(user, "AUTH_DRIVER"),
                group=text_of(user, "GNAME"),
                state=state,
                ban=note,
                is_admin=user.find("GROUPS[ID='0']") is not None,
                documents=tuple(number_of(one, "ID") for one in bans.documents(user)),
                element=user,
            )
        )
    return accounts


def record_ban(oned: Oned, account: Account, note: str) -> None:
    """Record a ban where only oneadmin can write, in place of earlier ones; no note ends it."""
    if note:
        text = _template({"NAME": "b2ct-ban", "USER": account.name, "NOTE": note})
        number = oned.call("one.document.allocate", text, BAN_TYPE)
        oned.call("one.document.chmod", number, 1, 1, *[0] * 7)  # whatever the umask is
    for number in account.documents:
        oned.call("one.document.delete", number)


def mark(oned: Oned, account: Account, note: str, *, alone: bool = False) -> str:
    """Note a ban in the account and change OneGate's key; an empty note takes both back.

    Return how the key now begins.

    :param alone: remove the user's other attributes, with which oned cannot store the account.
    """
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import bans

    prefix = f"{secrets.token_hex(16)}-banned-" if note else ""
    key = _storable(GATE_PREFIX.sub("", account.gate_key)) or secrets.token_hex(32)
    kept = {name: _storable(text_of(account.element, f"TEMPLATE/{name}")) for name in _ESSENTIAL}
    # Oned drops empty elements.
    values = {**(kept if alone else {}), bans.BANNED: note or " ", _GATE_KEY: prefix + key}
    oned.call("one.user.update", account.number, _template(values), _REPLACE if alone else _MERGE)
    return prefix


def _storable(value: str) -> str:
    return value if len(value) <= _LONGEST_VALUE and "]]>" not in value else ""


def _template(values: Mapping[str, str]) -> str:
    """Return attributes as XML, because oned's other syntax cannot hold every text."""
    template = Element("TEMPLATE")
    for name, value in values.items():
        SubElement(template, name).text = value
    return write_xml(template)
