"""Finds objects that look as if a user had bypassed oned's restrictions to write them."""

from collections.abc import Iterator
from xml.etree.ElementTree import Element

from ...client import BadAnswerError, Client, RefusedError
from ...pools import read_pool
from ...user_text import UnreadableError, number_of, printable, read_unpruned, text_of
from .values import RejectionError, check_attribute

_POOLS = {
    "one.vmpool.infoextended": "VM",
    "one.templatepool.info": "template",
    "one.imagepool.info": "image",
    "one.vnpool.info": "network",
    "one.secgrouppool.info": "security group",
    "one.userpool.info": "user",
}
#: oned writes each of these elements only once.
_UNIQUE_TAGS = ("ID", "UID", "GID", "NAME", "GROUPS", "PERMISSIONS", "TEMPLATE", "USER_TEMPLATE")
#: oned never writes elements at these paths.
_TOO_DEEP = ("NAME/*", "LOGIN_TOKEN/*/*", "TEMPLATE/*/*/*", "USER_TEMPLATE/*/*/*")
#: Restricted attributes that give access to a host, and that a VM can get only from a template.
_TEMPLATE_ONLY_PATHS = ("CONTEXT/FILES", "RAW/DATA", "EMULATOR")
#: Attributes that a NIC inherits from its network. They decide whether security groups apply.
_NETWORK_KEYS = ("VN_MAD", "BRIDGE")
_RESTRICTED = (*_TEMPLATE_ONLY_PATHS, *(f"NIC/{key}" for key in _NETWORK_KEYS))


class TamperingScan:
    """Compares ordinary users' objects with what oned and the admins could have written."""

    def __init__(self, oned: Client) -> None:
        """Collect the restricted values in admins' templates, and each network's settings."""
        self._oned = oned
        self._unreadable: list[str] = []  # novermin
        members = oned.info("one.group.info", 0).findall("USERS/ID")
        self._admin_ids = {number_of(member, ".") for member in members}
        self._admin_values: set[tuple[str, str | None]] = set()  # novermin
        for template in self._read_objects("one.templatepool.info"):
            if number_of(template, "UID") in self._admin_ids:
                for path in _RESTRICTED:
                    values = template.findall(f"TEMPLATE/{path}")
                    self._admin_values.update((path, value.text) for value in values)
        self._networks = {
            text_of(network, "ID"): {key: text_of(network, key) for key in _NETWORK_KEYS}
            for network in self._read_objects("one.vnpool.info")
        }

    def suspects(self) -> "list[str]":
        """Return a message for each object that is suspicious or unreadable."""
        messages = []
        for method, kind in _POOLS.items():
            for element in self._read_objects(method):
                sign = next(self._tampering_signs(element), "")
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

    def _tampering_signs(self, element: Element) -> "Iterator[str]":
        """Yield a phrase for each sign that an object's XML was tampered with.

        Duplicate or too deeply nested elements suggest injected XML. The objects of ordinary users
        are also checked for restricted and unsafe values.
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
        if number_of(element, "ID" if element.tag == "USER" else "UID") not in self._admin_ids:
            yield from self._restricted_signs(element)
            yield from _unsafe_values(element)

    def _restricted_signs(self, element: Element) -> "Iterator[str]":
        """Yield a phrase for each restricted attribute that the owner seems to have set.

        A value is legitimate if an admin's template has it too, or, in a NIC, if the NIC's network
        has it.
        """
        for path in {"VM": _TEMPLATE_ONLY_PATHS, "VMTEMPLATE": _RESTRICTED}.get(element.tag, ()):
            for value in element.findall(f"TEMPLATE/{path}"):
                if value.text and (path, value.text) not in self._admin_values:
                    yield f"has a {path} that no admin's template has"
        for nic in element.findall("TEMPLATE/NIC") if element.tag == "VM" else ():
            for key, expected in self._networks.get(text_of(nic, "NETWORK_ID"), {}).items():
                actual = text_of(nic, key, expected)
                if (
                    expected
                    and actual != expected
                    and (f"NIC/{key}", actual) not in self._admin_values
                ):
                    yield f"has a NIC with another {key} than its network"


def _unsafe_values(element: Element) -> "Iterator[str]":
    """Yield a phrase for each stored attribute value that the filter would refuse."""
    for attribute in (*element.findall("TEMPLATE/*"), *element.findall("USER_TEMPLATE/*")):
        vector = [(f"{attribute.tag}/{key.tag}", key.text) for key in attribute]
        for path, value in vector or [(attribute.tag, attribute.text)]:
            try:
                check_attribute(path, value or "", names_object=False)
            except RejectionError:
                yield f"has a value of {path} that the filter refuses"
