"""Judges the templates that users stored without the filter, such as before an upgrade.

Instantiating a template sends none of its values through the filter. A user's template may also
have an admin's values, because ``onevm save`` and cloning copy them.
"""

from collections.abc import Callable
from xml.etree.ElementTree import Element

from ...client import Client
from ...pools import read_pool
from ...user_text import number_of
from . import templates
from .attributes import Violation, violations
from .questions import READ_SLOTS
from .restoring import is_saved_tpm_state
from .table import ONED, Table

_POOLS = {"vm": "one.templatepool.info", "network": "one.vntemplatepool.info"}
_ONEADMIN = 0


class AdminValues:
    """The admins, and the values in their templates that only an admin may set.

    :param connect: returns a client with oneadmin's credentials.
    """

    def __init__(self, table: Table, connect: "Callable[[], Client]") -> None:
        self._table = table
        self._connect = connect
        self._admin_ids: set[int] = set()  # novermin
        self._values: dict[str, set[tuple[str, str, bool]]] = {}  # novermin

    def is_admin(self, user_id: int) -> bool:
        """Return whether an account is in the group oneadmin."""
        if user_id != _ONEADMIN and not self._admin_ids:
            members = self._connect().info("one.group.info", _ONEADMIN).findall("USERS/ID")
            self._admin_ids = {number_of(member, ".") for member in members}
        return user_id == _ONEADMIN or user_id in self._admin_ids

    def has(self, place: str, violation: Violation) -> bool:
        """Return whether an admin's template for this place, ``vm`` or ``network``, has a value."""
        return self.has_value(place, *violation.identity)

    def has_value(self, place: str, path: str, value: str, is_volatile: bool = False) -> bool:
        """Return whether an admin's template has a value at a path, such as ``NIC/BRIDGE``."""
        if place not in self._values:
            self._values[place] = self._read_values(place) if place in _POOLS else set()
        return (path, value, is_volatile) in self._values[place]

    def _read_values(self, place: str) -> "set[tuple[str, str, bool]]":
        identities = set()
        with READ_SLOTS:
            for element in read_pool(self._connect().info, _POOLS[place], lambda *_: None):
                if self.is_admin(number_of(element, "UID")):
                    template = templates.of_element(element.find("TEMPLATE"))
                    for violation in violations(self._table, place, template):
                        identities.add(violation.identity)
        return identities


def foreign_values(
    table: Table, place: str, stored: Element, admins: AdminValues
) -> "list[Violation]":
    """Return the values of a stored template that its owner may not have, and no admin wrote.

    oned has always kept users from setting what its own oned.conf restricts.
    """
    template = templates.of_element(stored.find("TEMPLATE"))
    suspects = [
        violation
        for violation in violations(table, place, template)
        if not violation.is_packaged and not is_saved_tpm_state(violation)
    ]
    if not suspects or admins.is_admin(number_of(stored, "UID")):
        return []
    return [violation for violation in suspects if not admins.has(place, violation)]


def is_droppable(violation: Violation) -> bool:
    """Return whether a stored template works without a value, which oned fills in again."""
    return violation.kind == ONED and "/" in violation.path
