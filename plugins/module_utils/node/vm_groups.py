"""The rules of OpenNebula's VM groups, as its scheduler reads them (VMGroupXML.cc)."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from xml.etree.ElementTree import Element

from .user_text import numbers_in


class Affinities:
    """By machine: those that must share its host, those that must not, and rules about hosts."""

    def __init__(self, groups: "Iterable[Element]") -> None:
        self.together: dict[int, frozenset[int]] = {}  # novermin
        self.apart: dict[int, set[int]] = defaultdict(set)  # novermin
        self._only: dict[int, frozenset[int]] = {}  # novermin
        self._never: dict[int, frozenset[int]] = {}  # novermin
        for group in groups:
            self._add(group)

    def allows(self, machine: int, host: int) -> bool:
        """Whether the role of a machine may be on a host."""
        only = self._only.get(machine) or {host}
        return host in only and host not in self._never.get(machine, ())

    def _add(self, group: Element) -> None:
        roles = {}
        for role in group.findall("ROLES/ROLE"):
            members = roles[role.findtext("NAME")] = _numbers(role, "VMS")
            self._only.update(dict.fromkeys(members, _numbers(role, "HOST_AFFINED")))
            self._never.update(dict.fromkeys(members, _numbers(role, "HOST_ANTI_AFFINED")))
            self._apply(role.findtext("POLICY", "").upper(), [frozenset({one}) for one in members])
        for rule in group.findall("TEMPLATE/*"):
            names = {name.strip() for name in (rule.text or "").split(",")}
            self._apply(rule.tag, [roles[name] for name in names if roles.get(name)])

    def _apply(self, policy: str, parts: "Sequence[frozenset[int]]") -> None:
        if policy == "AFFINED":
            members = frozenset().union(*parts)
            members = members.union(*(self.together.get(one, ()) for one in members))
            self.together.update(dict.fromkeys(members, members))
        elif policy == "ANTI_AFFINED":
            members = frozenset().union(*parts)
            for part in parts:
                others = members - part
                for one in part:
                    self.apart[one] |= others


def _numbers(element: Element, path: str) -> "frozenset[int]":
    return frozenset(numbers_in(element.findtext(path, "")))
