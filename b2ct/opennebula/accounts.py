"""The users of a running OpenNebula."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.opennebula.oned import Oned
from b2ct.shared.node.bans import Bans, is_admin, is_enabled
from b2ct.shared.node.pools import NewerFormatError
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.text.console import table

_COLUMNS: Final = ("name", "driver", "group", "state", "ban")


@dataclass(frozen=True)
class Account:
    """An OpenNebula user. ``state`` is enabled, disabled or banned.

    ``ban`` says when and why the user was banned, and ``documents`` has the IDs of the OpenNebula
    documents that record the ban. ``is_by_hand`` means that the ban does not come from a ban list.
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
        """Return the users, sorted by name, for ``--json``."""
        rows = [
            {"id": account.number} | {key: getattr(account, key) for key in _COLUMNS}
            for _, account in sorted(self.accounts.items())
        ]
        return {"users": rows}

    def as_text(self) -> str:
        """Return the users as a table."""
        rows = [[printable(row[key]) for key in _COLUMNS] for row in self.as_json()["users"]]
        return table(_COLUMNS, rows).rstrip() + "\n"


def read_accounts(oned: Oned) -> dict[str, Account]:
    """Return all users by name."""
    users = [element for element in oned.pool("one.userpool.info") if element.tag == "USER"]
    return {account.name: account for account in _build_accounts(oned, users)}


def is_suspend_forbidden(oned: Oned, owner: str) -> bool:
    """Return whether a user is barred from suspending VMs, or does not exist.

    A user is barred if ``suspend`` is among the operations that need admin rights. The owners of
    VMs that keep secrets in a RAM disk are barred, because suspending writes the memory to disk.
    """
    user = read_accounts(oned).get(owner)
    return user is None or "suspend" in text_of(user.element, "TEMPLATE/VM_ADMIN_OPERATIONS")


def read_account(oned: Oned, user_id: int) -> Account:
    """Return the account of the user with this ID."""
    return _build_accounts(oned, [oned.info("one.user.info", user_id)])[0]


def _build_accounts(oned: Oned, users: list[Element]) -> list[Account]:
    """Build an Account from each USER element, adding the user's ban if there is one."""
    try:
        bans = Bans.read(oned.info)
    except NewerFormatError as error:
        raise B2ctError(error.message, error.hint) from None
    accounts = []
    for user in users:
        ban_note = bans.note(user)
        if is_enabled(user):
            state = "enabled"
        elif ban_note:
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
                ban=ban_note,
                is_admin=is_admin(user),
                documents=tuple(number_of(document, "ID") for document in bans.documents(user)),
                element=user,
                is_by_hand=bans.is_by_hand(user),
            )
        )
    return accounts
