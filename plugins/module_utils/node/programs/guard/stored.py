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
from .attributes import Violation, sections, violations
from .forms import FORMS
from .questions import READ_SLOTS
from .restoring import is_saved_tpm_state
from .table import INHERITED, ONED, Table
from .values import RejectionError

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
        self._values: dict[str, dict[tuple[str, str, bool], list[Violation]]] = {}  # novermin

    def is_admin(self, user_id: int) -> bool:
        """Return whether an account is in the group oneadmin."""
        if user_id != _ONEADMIN and not self._admin_ids:
            members = self._connect().info("one.group.info", _ONEADMIN).findall("USERS/ID")
            self._admin_ids = {number_of(member, ".") for member in members}
        return user_id == _ONEADMIN or user_id in self._admin_ids

    def has(self, place: str, violation: Violation) -> bool:
        """Return whether an admin's template for this place, ``vm`` or ``network``, has a value."""
        return any(map(violation.repeats, self._of(place).get(violation.identity, ())))

    def has_value(self, place: str, path: str, value: str, is_volatile: bool = False) -> bool:
        """Return whether an admin's template has a value at a path, for whichever network."""
        return (path, value, is_volatile) in self._of(place)

    def _of(self, place: str) -> "dict[tuple[str, str, bool], list[Violation]]":
        """Return the admins' values for a place, by their identity."""
        if place not in self._values:
            self._values[place] = {}
            for violation in self._read(place) if place in _POOLS else ():
                self._values[place].setdefault(violation.identity, []).append(violation)
        return self._values[place]

    def _read(self, place: str) -> "list[Violation]":
        found = []
        with READ_SLOTS:
            for element in read_pool(self._connect().info, _POOLS[place], lambda *_: None):
                if self.is_admin(number_of(element, "UID")):
                    template = templates.of_element(element.find("TEMPLATE"))
                    found += violations(self._table, place, template)
        return found


def foreign_values(
    table: Table, place: str, stored: templates.Template, admins: AdminValues
) -> "list[Violation]":
    """Return the values of a user's template that a user may not send, and no admin wrote.

    oned has always kept users from setting what its own oned.conf restricts.
    """
    return [
        violation
        for violation in violations(table, place, stored)
        if not (violation.is_packaged or is_saved_tpm_state(violation))
        and not admins.has(place, violation)
    ]


def check_router(table: Table, router: Element) -> None:
    """Refuse a virtual router whose NICs, which its VMs get, have what a user may not send.

    A NIC with a floating address also has the attributes of that lease, such as ``VROUTER_IP``.
    """
    template = templates.of_element(router.find("TEMPLATE"))
    for nic in sections(template, "NIC"):
        for violation in violations(table, "vrouter", [("NIC", dict(nic))]):
            is_of_lease = violation.kind in (ONED, INHERITED)
            is_plain = FORMS["plain"].pattern.fullmatch(violation.value)
            if not (nic.get("FLOATING_IP", "").upper() == "YES" and is_of_lease and is_plain):
                raise RejectionError(f"in the virtual router, {violation.message}")


def is_droppable(violation: Violation) -> bool:
    """Return whether a stored template works without a value, which oned fills in again.

    An address range cannot be overridden: from 7.4, oned adds those of a call to the stored ones.
    """
    section, _, key = violation.path.partition("/")
    return violation.kind == ONED and bool(key) and section != "AR"
