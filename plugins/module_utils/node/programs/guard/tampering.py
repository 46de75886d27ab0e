"""Finds objects that look as if a user had written them around oned's restrictions."""

from collections.abc import Iterator
from xml.etree.ElementTree import Element

from ...client import BadAnswerError, Client, RefusedError
from ...pools import read_pool
from ...user_text import UnreadableError, number_of, printable, read_unpruned, text_of
from .values import ObjectionError, check_attribute

_POOLS = {
    "one.vmpool.infoextended": "VM",
    "one.templatepool.info": "template",
    "one.imagepool.info": "image",
    "one.vnpool.info": "network",
    "one.secgrouppool.info": "security group",
    "one.userpool.info": "user",
}
#: oned writes each of these once.
_SINGLE = ("ID", "UID", "GID", "NAME", "GROUPS", "PERMISSIONS", "TEMPLATE", "USER_TEMPLATE")
#: oned writes no elements there.
_TOO_DEEP = ("NAME/*", "LOGIN_TOKEN/*/*", "TEMPLATE/*/*/*", "USER_TEMPLATE/*/*/*")
#: Restricted attributes that reach into a host, and that only a template gives to a VM.
_OF_TEMPLATES = ("CONTEXT/FILES", "RAW/DATA", "EMULATOR")
#: Those that a NIC takes from its network. They decide whether security groups apply.
_OF_NETWORKS = ("VN_MAD", "BRIDGE")
_RESTRICTED = (*_OF_TEMPLATES, *(f"NIC/{key}" for key in _OF_NETWORKS))


class Scan:
    """Compares the objects of ordinary users with what oned and the admins can have written."""

    def __init__(self, oned: Client) -> None:
        self._oned = oned
        self._unreadable: list[str] = []  # novermin
        members = oned.info("one.group.info", 0).findall("USERS/ID")
        self._admins = {number_of(member, ".") for member in members}
        self._granted = {
            (path, value.text)
            for template in self._objects("one.templatepool.info")
            if number_of(template, "UID") in self._admins
            for path in _RESTRICTED
            for value in template.findall(f"TEMPLATE/{path}")
        }
        self._networks = {
            text_of(network, "ID"): {key: text_of(network, key) for key in _OF_NETWORKS}
            for network in self._objects("one.vnpool.info")
        }

    def suspects(self) -> "list[str]":
        """Return a sentence for each suspect object."""
        found = []
        for method, kind in _POOLS.items():
            for element in self._objects(method):
                sign = next(self._signs(element), "")
                if sign:
                    found.append(printable(f"{kind} {number_of(element, 'ID')} {sign}", 200))
        return found + sorted(set(self._unreadable))

    def _ask(self, method: str, *arguments: object) -> Element:
        try:
            return read_unpruned(self._oned.call(method, *arguments))
        except UnreadableError as error:
            raise BadAnswerError(f"the answer to {method} is not XML: {error}") from None

    def _objects(self, method: str) -> "Iterator[Element]":
        try:
            pool = read_pool(self._ask, method, lambda _, why: self._unreadable.append(why))
            yield from (element for element in pool if element.find("NAME") is not None)
        except BadAnswerError as error:
            self._unreadable.append(error.reason)

    def _signs(self, element: Element) -> "Iterator[str]":
        if element.find("SCHED_ACTIONS/ID") is not None:
            # A pool has only their IDs.
            try:
                element = self._ask("one.vm.info", number_of(element, "ID"))
            except (BadAnswerError, RefusedError):
                yield "cannot be read"
        yield from (f"has {tag} twice" for tag in _SINGLE if len(element.findall(tag)) > 1)
        if any(element.find(path) is not None for path in _TOO_DEEP):
            yield "has XML elements within a value"
        if number_of(element, "ID" if element.tag == "USER" else "UID") not in self._admins:
            yield from self._restricted(element)
            yield from _unsafe_values(element)

    def _restricted(self, element: Element) -> "Iterator[str]":
        for path in {"VM": _OF_TEMPLATES, "VMTEMPLATE": _RESTRICTED}.get(element.tag, ()):
            for value in element.findall(f"TEMPLATE/{path}"):
                if value.text and (path, value.text) not in self._granted:
                    yield f"has a {path} that no admin's template has"
        for nic in element.findall("TEMPLATE/NIC") if element.tag == "VM" else ():
            for key, expected in self._networks.get(text_of(nic, "NETWORK_ID"), {}).items():
                actual = text_of(nic, key, expected)
                if expected and actual != expected and (f"NIC/{key}", actual) not in self._granted:
                    yield f"has a NIC with another {key} than its network"


def _unsafe_values(element: Element) -> "Iterator[str]":
    for attribute in (*element.findall("TEMPLATE/*"), *element.findall("USER_TEMPLATE/*")):
        vector = [(f"{attribute.tag}/{key.tag}", key.text) for key in attribute]
        for path, value in vector or [(attribute.tag, attribute.text)]:
            try:
                check_attribute(path, value or "", names_object=False)
            except ObjectionError:
                yield f"has a value of {path} that the filter refuses"
