"""The users of a running OpenNebula."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.node.bans import Bans, is_admin, is_enabled
from b2ct.node.pools import NewerFormatError
from b2ct.node.user_text import number_of, printable, text_of
from b2ct.opennebula.oned import Oned
from b2ct.text.console import table

_SHOWN: Final = ("name", "driver", "group", "state", "ban")


@dataclass(frozen=True)
class Account:
    """A user. ``state`` is enabled, disabled or banned; ``ban`` says when and why.

    ``documents`` are the IDs of those that record the ban; ``is_by_hand``: it is not from a list.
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
    is_by_hand: bool = False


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


def keeps_memory_off_disks(oned: Oned, owner: str) -> bool:
    """Whether a user may not suspend machines, as the owner of one with secrets in a RAM disk."""
    user = read_accounts(oned).get(owner)
    return user is None or "suspend" in text_of(user.element, "TEMPLATE/VM_ADMIN_OPERATIONS")


def read_account(oned: Oned, number: int) -> Account:
    """Return one user."""
    return _accounts(oned, [oned.info("one.user.info", number)])[0]


def _accounts(oned: Oned, users: list[Element]) -> list[Account]:
    try:
        bans = Bans.read(oned.info)
    except NewerFormatError as error:
        raise B2ctError(error.message, error.hint) from None
    accounts = []
    for user in users:
        note = bans.note(user)
        if is_enabled(user):
            state = "enabled"
        elif note:
            state = "banned"
        else:
            state = "disabled"
        accounts.append(
            Account(
                number=number_of(user, "ID"),
                name=text_of(user, "NAME"),
                driver=text_of(user, "AUTH_DRIVER"),
                group=text_of(user, "GNAME"),
                state=state,
                ban=note,
                is_admin=is_admin(user),
                documents=tuple(number_of(one, "ID") for one in bans.documents(user)),
                element=user,
                is_by_hand=bans.is_by_hand(user),
            )
        )
    return accounts
