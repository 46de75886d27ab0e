"""Finds users' stored objects that the filter would refuse, or whose XML was tampered with."""

import re
from collections.abc import Iterator
from xml.etree.ElementTree import Element

from ...client import BadAnswerError, Client, RefusedError
from ...pools import read_pool
from ...user_text import UnreadableError, number_of, printable, read_unpruned, text_of
from . import publishing, references, templates
from .attributes import UNKNOWN, Violation, violations
from .forms import FORMS
from .networks import stored_ranges
from .restoring import is_saved_tpm_state
from .stored import AdminValues, check_router, is_droppable
from .table import ADMIN, INHERITED, ONED, Table
from .values import RejectionError, check_attribute

#: The name of each pool's objects, and their place in the allow list.
_POOLS = {
    "one.vmpool.infoextended": ("VM", "vm"),
    "one.templatepool.info": ("template", "vm"),
    "one.imagepool.info": ("image", "image"),
    "one.vnpool.info": ("network", "network"),
    "one.vntemplatepool.info": ("network template", "network"),
    "one.vrouterpool.info": ("virtual router", "vrouter"),
    "one.secgrouppool.info": ("security group", "secgroup"),
    "one.marketapppool.info": ("appliance", "appliance"),
    "one.backupjobpool.info": ("backup job", "labels"),
    "one.userpool.info": ("user", "user"),
}
#: oned writes each of these elements only once.
_UNIQUE_TAGS = ("ID", "UID", "GID", "NAME", "GROUPS", "PERMISSIONS", "TEMPLATE", "USER_TEMPLATE")
#: oned never writes elements at these paths.
_TOO_DEEP = ("NAME/*", "LOGIN_TOKEN/*/*", "TEMPLATE/*/*/*", "USER_TEMPLATE/*/*/*")
#: A NIC inherits these from its network, and a reservation from its parent. They decide where its
#: frames go, and whether security groups apply.
_WIRING_KEYS = ("VN_MAD", "BRIDGE")
_RESERVATION_KEYS = ("BRIDGE_TYPE", "VLAN_ID")
#: oned or a driver writes free text into these.
_WRITTEN_AS_TEXT = (
    *("AUTOMATIC_", "SNAPSHOT/", "SECURITY_GROUP_RULE/SECURITY_GROUP_NAME", "QEMU_GA_EXEC/"),
    *("FROM_APP_NAME", "B2CT_BANNED"),
)
#: oned replaces each $FILE by the image's source and name (VirtualMachineContext.cc).
_RESOLVED_FILES = re.compile(r"(?:[\w/.-]+:'[\w.-]+' +)+", re.ASCII)
_NEVER = "-1"


class TamperingScan:
    """Compares ordinary users' objects with what oned, the admins and they could have written."""

    def __init__(self, oned: Client, table: Table) -> None:
        self._oned = oned
        self._table = table
        self._unreadable: list[str] = []  # novermin
        self._admins = AdminValues(table, lambda: oned)
        self._networks = {
            text_of(network, "ID"): network for network in self._read_objects("one.vnpool.info")
        }

    def suspects(self) -> "list[str]":
        """Return a message for each object that is suspicious or unreadable."""
        messages = []
        for method, (kind, place) in _POOLS.items():
            for element in self._read_objects(method):
                sign = next(self._signs(element, place), "")
                if sign:
                    messages.append(printable(f"{kind} {number_of(element, 'ID')} {sign}", 200))
        return messages + sorted(set(self._unreadable))

    def _ask(self, method: str, *arguments: object) -> Element:
        """Call oned, and parse the XML result without dropping any elements."""
        try:
            return read_unpruned(self._oned.call(method, *arguments))
        except UnreadableError as error:
            raise BadAnswerError(f"the answer to {method} is not XML: {error}") from None

    def _read_objects(self, method: str) -> "Iterator[Element]":
        """Yield the objects of a pool, and record those that cannot be read."""
        try:
            pool = read_pool(self._ask, method, lambda _, message: self._unreadable.append(message))
            yield from (element for element in pool if element.find("NAME") is not None)
        except BadAnswerError as error:
            self._unreadable.append(error.reason)

    def _signs(self, element: Element, place: str) -> "Iterator[str]":
        """Yield a phrase for each thing that is wrong with an object.

        Duplicate or too deeply nested elements suggest injected XML. The objects of ordinary users
        are also compared with the allow list.
        """
        if element.find("SCHED_ACTIONS/ID") is not None:
            # The pool listing has only the IDs of scheduled actions.
            try:
                element = self._ask("one.vm.info", number_of(element, "ID"))
            except (BadAnswerError, RefusedError):
                yield "cannot be read"
        yield from (f"has {tag} twice" for tag in _UNIQUE_TAGS if len(element.findall(tag)) > 1)
        if any(element.find(path) is not None for path in _TOO_DEEP):
            yield "has XML elements within a value"
        if self._admins.is_admin(number_of(element, "ID" if element.tag == "USER" else "UID")):
            return
        template = templates.of_element(element.find("TEMPLATE"))
        template += templates.of_element(element.find("USER_TEMPLATE")) + stored_ranges(element)
        for violation in violations(self._table, place, template):
            if not self._is_explained(element, place, violation):
                yield f"has a value of {violation.path} that the filter refuses"
        yield from _unsafe_values(template)
        yield from self._wiring_signs(element)
        yield from self._signs_of_kind(element, template)

    def _is_explained(self, element: Element, place: str, violation: Violation) -> bool:
        """Return whether oned or an admin can have written a value that users may not send."""
        if violation.path == "TPM_STATE":
            return is_saved_tpm_state(violation)
        if element.tag in ("VMTEMPLATE", "VNTEMPLATE"):
            is_filled_in = is_droppable(violation)
        else:
            is_filled_in = _is_filled_in(element, violation)
        return is_filled_in or self._admins.has_value(place, *violation.identity)

    def _wiring_signs(self, element: Element) -> "Iterator[str]":
        """Yield a phrase for each NIC or reservation that is not wired like its network."""
        if element.tag == "VM":
            for nic in element.findall("TEMPLATE/NIC"):
                network = self._networks.get(text_of(nic, "NETWORK_ID"))
                for key in _differences(nic, network, _WIRING_KEYS):
                    value = text_of(nic, key)
                    if value and not self._admins.has_value("vm", f"NIC/{key}", value):
                        yield f"has a NIC with another {key} than its network"
        parent = self._networks.get(text_of(element, "PARENT_NETWORK_ID"))
        for key in _differences(element, parent, _RESERVATION_KEYS):
            yield f"has another {key} than its parent network"

    def _signs_of_kind(self, element: Element, template: templates.Template) -> "Iterator[str]":
        """Yield a phrase for what only one kind of object can have."""
        if element.tag == "BACKUPJOB":
            yield "belongs to a user, but runs with oneadmin's rights"
        if any(time.text == _NEVER for time in element.findall("LOGIN_TOKEN/EXPIRATION_TIME")):
            yield "has a login token that never ends"
        try:
            if element.tag == "VROUTER":
                check_router(self._table, element)
            if element.tag == "IMAGE" and text_of(element, "TYPE") in references.FILE_TYPES:
                references.check_file_name(text_of(element, "NAME"), "its name")
            if element.tag == "MARKETPLACEAPP":
                publishing.check_packed_templates(self._table, template, [text_of(element, "TYPE")])
        except RejectionError as rejection:
            yield f"is refused by the filter: {rejection}"


def _differences(part: Element, network: "Element | None", keys: "tuple[str, ...]") -> "list[str]":
    """Return the keys that a network has, but in which a NIC or reservation differs from it."""
    if network is None:
        return []
    return [key for key in keys if text_of(network, key) not in ("", text_of(part, key))]


def _is_filled_in(element: Element, violation: Violation) -> bool:
    """Return whether a value looks like one that oned writes into a VM, an image or a network."""
    path = violation.path
    if path.startswith(_WRITTEN_AS_TEXT):
        return True
    if path == "CONTEXT/FILES_DS":
        return bool(_RESOLVED_FILES.fullmatch(violation.value.strip() + " "))
    is_plain = bool(FORMS["plain"].pattern.fullmatch(violation.value.strip()))
    if path in ("OS/KERNEL", "OS/INITRD"):
        own_file = f"/{text_of(element, 'ID')}/{path[len('OS/') :].lower()}"
        has_image = element.find(f"TEMPLATE/{path}_DS_ID") is not None
        return is_plain and has_image and violation.value.endswith(own_file)
    if violation.is_in_volatile_disk and path in ("DISK/SOURCE", "DISK/IMAGE_ID"):
        return False
    # A NIC inherits whatever an admin has added to INHERIT_VNET_ATTR, and a disk likewise.
    is_inherited = violation.kind == UNKNOWN and path.startswith(("NIC", "DISK/", "AR/"))
    is_by_admin = violation.kind == ADMIN and violation.is_packaged and element.tag != "VM"
    return is_plain and (violation.kind in (ONED, INHERITED) or is_inherited or is_by_admin)


def _unsafe_values(template: templates.Template) -> "Iterator[str]":
    """Yield a phrase for each value that could alter oned's XML."""
    for path, value in templates.values(template):
        try:
            check_attribute(path, value)
        except RejectionError:
            yield f"has a value of {path} that the filter refuses"
