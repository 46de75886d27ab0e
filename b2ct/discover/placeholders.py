"""Find the placeholder nodes of `b2ct new`, and the listed servers that take their places."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from b2ct.discover import cells, fencing
from b2ct.discover.addresses import FreeAddresses
from b2ct.discover.choices import Options
from b2ct.discover.listed import fixed_addresses
from b2ct.discover.names import name_prefix
from b2ct.discover.record import ListedServer
from b2ct.model import Node, Role, Site

#: The settings that `b2ct new` writes for a node, by the prefix of its name.
_GENERATED_KEYS: Final = {
    "control": {"roles", "hardware", "nics", "attach", "volumes", "fence", "addresses"},
    "node": {"roles", "hardware", "fence", "addresses"},
}
_USED_DISK: Final = {"erase": "anything"}
#: The keys of site.yml whose values are node names, and those of the sections with such keys.
NODE_VALUE_KEYS: Final = frozenset({"node", "nodes", "arbitrator", "servers", "directors"})
NODE_SECTION_KEYS: Final = frozenset({"nodes", "hosts", "weights"})


def is_vacant(node: Node) -> bool:
    """Return whether site.yml does not say which server a node is."""
    return not node.macs and not node.serial


def main_role(roles: Sequence[Role]) -> Role:
    """Return the role that decides which placeholder a server replaces."""
    return next(role for role in (Role.CONTROL, Role.HYPERVISOR, Role.CACHE) if role in roles)


class Placeholders:
    """Tells the vacant nodes that are still as `b2ct new` wrote them from those that must stay."""

    def __init__(self, site: Site, raw_site: Mapping[str, Any], options: Options) -> None:
        self._site = site
        self._raw_nodes = raw_site["nodes"]
        self._options = options
        self._free_addresses = FreeAddresses(site)
        self._control_count = len(site.with_role(Role.CONTROL))
        other_sections = {key: value for key, value in raw_site.items() if key != "nodes"}
        words = list(_words(other_sections, ""))
        self._mentioned = {word for word, is_reference in words if not is_reference}
        self._referenced = {word for word, is_reference in words if is_reference}
        #: For each vacant node, why it is no placeholder; empty if it is one.
        self.why_kept = {
            name: self._why_kept(name) for name, node in site.nodes.items() if is_vacant(node)
        }

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self.why_kept.get(name) == ""

    def is_dispensable(self, name: str) -> bool:
        """Return whether a node is a placeholder for a hypervisor that nothing depends on."""
        node = self._site.nodes[name]
        is_plain = Role.CONTROL not in node.roles and not node.fence
        return name in self and is_plain and name not in self._referenced

    def _why_kept(self, name: str) -> str:
        if self._options.is_deployed:
            return "the site has been deployed"
        if not self._is_as_generated(name):
            return "it is not as b2ct new writes it"
        if name in self._mentioned:
            return "other settings mention it"
        return self._options.sign_of_use(self._site.resolved[name])

    def _is_as_generated(self, name: str) -> bool:
        """Return whether a node has the name, settings and address that `b2ct new` gives."""
        numbered = re.fullmatch(r"(control|node)([1-9]\d*)", name)
        written = self._raw_nodes[name]
        keys = written.keys() - ({"disk"} if written.get("disk") == _USED_DISK else set())
        if not numbered or keys - _GENERATED_KEYS[numbered[1]]:
            return False
        node = self._site.resolved[name]
        if numbered[1] == "control":
            is_usual = Role.CONTROL in node.roles
            first_offset = 10
        else:
            hardware = self._site.nodes[name].hardware
            has_usual_hardware = self._site.node_defaults.hardware in (None, hardware)
            is_usual = node.roles == (Role.HYPERVISOR,) and has_usual_hardware
            first_offset = max(20, 10 + self._control_count)
        offset = first_offset + int(numbered[2])
        return is_usual and self._free_addresses.is_first_from(node, offset)

    def assign(
        self, servers: Sequence[ListedServer], names: Mapping[int, str], claimed: Iterable[str]
    ) -> dict[int, str]:
        """Return the placeholder that each server replaces, by server number.

        ``names`` are the servers' names by number, and ``claimed`` the nodes that other servers
        become. A server gets the placeholder with its address or BMC, or else the next of its role.
        Servers of no known role come last.
        """
        free = dict.fromkeys(name for name in self.why_kept if name in self)
        for name in claimed:
            free.pop(name, None)
        owners: dict[str, str] = {}
        for name in free:
            addresses = map(str, fixed_addresses(self._site.nodes[name]))
            bmcs = fencing.fence_bmc_hosts(self._site.resolved[name])
            owners |= dict.fromkeys([*addresses, *bmcs], name)
        roles = {server.number: likely_role(server, names) for server in servers}
        assigned: dict[int, str] = {}

        def take_first(server: ListedServer, candidates: Iterable[str]) -> None:
            for name in candidates:
                node = self._site.resolved[name]
                has_role = roles[server.number] in (None, main_role(node.roles))
                if name in free and has_role and not fencing.has_other_bmc(node, server):
                    assigned[server.number] = name
                    del free[name]
                    return

        # Addresses in a list say nothing about roles, so only those of a known role count.
        for server in servers:
            keys = [fencing.bmc_host(server.board)]
            if roles[server.number] or server.number not in names:
                keys += map(str, server.addresses)
            take_first(server, [owners[key] for key in keys if key in owners])
        for server in sorted(servers, key=lambda server: roles[server.number] is None):
            if server.number not in assigned:
                take_first(server, free)
        return assigned


def likely_role(server: ListedServer, names: Mapping[int, str]) -> Role | None:
    """Return a server's main role, from the list or from a name such as ``kvm3``; or None."""
    if server.roles:
        return main_role(server.roles)
    word = name_prefix(names.get(server.number, "")).rstrip("-")
    if word == "node":
        return Role.HYPERVISOR
    return main_role(cells.read_roles(word)) if cells.is_roles(word) else None


def continued_names(site: Site, names: Iterable[str]) -> set[str]:
    """Return the names that continue a series of the site, as node3 and node4 follow node2."""
    continued: set[str] = set()
    new_names = set(names) - site.nodes.keys()
    for name in site.nodes:
        prefix = name_prefix(name)
        if digits := name.removeprefix(prefix):
            numbers = itertools.count(int(digits) + 1)
            following = (f"{prefix}{number:0{len(digits)}}" for number in numbers)
            continued.update(itertools.takewhile(new_names.__contains__, following))
    return continued


def _words(value: object, key: str) -> Iterator[tuple[str, bool]]:
    """Yield each word in the settings of site.yml, and whether it is a reference to a node."""
    if isinstance(value, dict):
        for child_key, child in value.items():
            if key in NODE_SECTION_KEYS:
                yield str(child_key), True
            yield from _words(child, str(child_key))
    elif isinstance(value, list):
        for item in value:
            yield from _words(item, key)
    elif isinstance(value, str):
        for word in re.findall(r"[a-z0-9]+", value):
            yield word, key in NODE_VALUE_KEYS and word == value
