"""The rules of OpenNebula's VM groups, as its scheduler reads them (VMGroupXML.cc)."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from xml.etree.ElementTree import Element

from .user_text import numbers_in


class Affinities:
    """The placement rules of VM groups, by VM ID.

    ``together`` has the VMs that must share a VM's host, and ``apart`` those that must not.
    """

    def __init__(self, groups: "Iterable[Element]") -> None:
        self.together: dict[int, frozenset[int]] = {}  # novermin
        self.apart: dict[int, set[int]] = defaultdict(set)  # novermin
        self._allowed_hosts: dict[int, frozenset[int]] = {}  # novermin
        self._forbidden_hosts: dict[int, frozenset[int]] = {}  # novermin
        for group in groups:
            self._add_group(group)

    def allows(self, vm_id: int, host_id: int) -> bool:
        """Return whether the host rules of a VM's role allow it on a host."""
        allowed_hosts = self._allowed_hosts.get(vm_id) or {host_id}
        return host_id in allowed_hosts and host_id not in self._forbidden_hosts.get(vm_id, ())

    def _add_group(self, group: Element) -> None:
        """Record a VM group's rules: those within each role, and those between roles."""
        vms_by_role = {}
        for role in group.findall("ROLES/ROLE"):
            members = vms_by_role[role.findtext("NAME")] = _ids_at(role, "VMS")
            self._allowed_hosts.update(dict.fromkeys(members, _ids_at(role, "HOST_AFFINED")))
            self._forbidden_hosts.update(dict.fromkeys(members, _ids_at(role, "HOST_ANTI_AFFINED")))
            self._apply_policy(
                role.findtext("POLICY", "").upper(), [frozenset({vm_id}) for vm_id in members]
            )
        for rule in group.findall("TEMPLATE/*"):
            role_names = {name.strip() for name in (rule.text or "").split(",")}
            self._apply_policy(
                rule.tag, [vms_by_role[name] for name in role_names if vms_by_role.get(name)]
            )

    def _apply_policy(self, policy: str, vm_sets: "Sequence[frozenset[int]]") -> None:
        """Record an AFFINED or ANTI_AFFINED rule between sets of VMs, and ignore any other.

        AFFINED puts all of them on one host, together with the VMs already tied to them.
        ANTI_AFFINED keeps each set away from the hosts of the other sets.
        """
        if policy == "AFFINED":
            members = frozenset().union(*vm_sets)
            members = members.union(*(self.together.get(vm_id, ()) for vm_id in members))
            self.together.update(dict.fromkeys(members, members))
        elif policy == "ANTI_AFFINED":
            members = frozenset().union(*vm_sets)
            for vm_set in vm_sets:
                others = members - vm_set
                for vm_id in vm_set:
                    self.apart[vm_id] |= others


def _ids_at(element: Element, path: str) -> "frozenset[int]":
    return frozenset(numbers_in(element.findtext(path, "")))
