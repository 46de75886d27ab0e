"""Tie new servers to the nodes in site.yml that they are, so that no node is doubled."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from b2ct.check.networks.networks import Address, ip_configs_of
from b2ct.check.report import short_list
from b2ct.discover import fencing
from b2ct.discover.choices import Choose, Options
from b2ct.discover.compare import Finding
from b2ct.discover.listed import MismatchError, fixed_addresses
from b2ct.discover.placeholders import (
    Placeholders,
    continued_names,
    likely_role,
    main_role,
)
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.model import Role, Site, as_addresses


class NodeMatches:
    """Which node of site.yml each new server is: by name, BMC or address, or as its placeholder.

    ``names`` are the names from ``--node`` or the list, and ``old_names`` the nodes in site.yml,
    both by server number. ``unclaimed`` are the vacant nodes that no server is tied to, and
    ``dropped`` the placeholders that a list of the whole site has no server for.
    """

    def __init__(
        self,
        site: Site,
        raw_site: Mapping[str, Any],
        findings: Sequence[Finding],
        options: Options,
        choose: Choose,
    ) -> None:
        servers = [finding.record for finding in findings if finding.node is None]
        self._known_nodes = [finding.node for finding in findings if finding.node]
        self._site = site
        self._listed = [server for server in servers if isinstance(server, ListedServer)]
        self.placeholders = Placeholders(site, raw_site, options)
        self.names = {server.number: server.node for server in servers if server.node}
        self.names |= options.nodes
        self.old_names = {number: name for number, name in self.names.items() if name in site.nodes}
        self._continued_names = continued_names(site, self.names.values())
        #: Whether the admin has said that the servers are not those of the vacant nodes.
        self.are_further_servers = bool(options.like)
        self.has_replacements = False
        self.dropped: list[str] = []
        if not options.like:
            self.old_names |= fencing.vacant_by_bmc(site, servers, options.nodes)
            self._match_addresses()
            self._match_placeholders(choose)
        claimed = {*self.old_names.values(), *self.dropped}
        self.unclaimed = dict.fromkeys(
            name for name in self.placeholders.why_kept if name not in claimed
        )

    def _match_addresses(self) -> None:
        """Tie each listed server to the node that has its address, unless that is a placeholder."""
        owners = {
            address: name
            for name, node in self._site.nodes.items()
            if name not in self.placeholders
            for address in fixed_addresses(node)
        }
        for server in self._listed:
            for address in server.addresses:
                if address in owners:
                    self.old_names.setdefault(server.number, owners[address])

    def _match_placeholders(self, choose: Choose) -> None:
        """Let the remaining listed servers replace placeholders, if the admin agrees."""
        # A list whose front-end is node1 has its own numbering; that is not the placeholder node1.
        namesakes = {server.number for server in self._listed if self._is_namesake(server)}
        if namesakes:
            self._continued_names = set()
        tied = {number: name for number, name in self.old_names.items() if number not in namesakes}
        servers = [
            server
            for server in self._listed
            if server.number not in tied
            and self.names.get(server.number) not in self._continued_names
        ]
        assigned = self.placeholders.assign(servers, self.names, tied.values())
        if not assigned:
            return
        question = (
            f"site.yml has nodes without MAC address: {short_list(list(assigned.values()))}."
            " Do the servers of the list replace them?"
        )
        # Nodes that were deployed from another workstation look like placeholders, and a list of
        # further servers looks like a part of the site. Only the admin can tell them apart.
        renames = any(self.names.get(number, name) != name for number, name in assigned.items())
        is_partial = not self._has_main_roles([*tied.values(), *assigned.values()])
        suggested = None if renames and is_partial else 0
        if choose(question, ("yes", "no, these nodes are other servers"), suggested) != 0:
            self.are_further_servers = True
            return
        self.old_names = tied | assigned
        self.has_replacements = True
        if self._lists_whole_site(assigned):
            claimed = set(self.old_names.values())
            unclaimed = [name for name in self._site.nodes if name not in claimed]
            self.dropped = list(filter(self.placeholders.is_dispensable, unclaimed))

    def _has_main_roles(self, matched_nodes: Sequence[str]) -> bool:
        """Return whether the list has a front-end and a hypervisor, be they new or known."""
        roles = {role for server in self._listed for role in server.roles}
        for name in (*matched_nodes, *self._known_nodes):
            roles.update(self._site.nodes[name].roles)
        return {Role.CONTROL, Role.HYPERVISOR} <= roles

    def _is_namesake(self, server: ListedServer) -> bool:
        """Return whether a server has the name of a placeholder, but another role."""
        if not server.roles or server.node not in self.placeholders:
            return False
        return main_role(server.roles) is not main_role(self._site.nodes[str(server.node)].roles)

    def _lists_whole_site(self, assigned: Mapping[int, str]) -> bool:
        """Return whether the list names a front-end in place of a placeholder, and a hypervisor."""
        has_front_end = any(
            Role.CONTROL in self._site.nodes[name].roles and number in self.names
            for number, name in assigned.items()
        )
        hypervisors = set(self._site.with_role(Role.HYPERVISOR))
        return has_front_end and any(
            Role.HYPERVISOR in server.roles or self.old_names.get(server.number) in hypervisors
            for server in self._listed
        )

    def vacated_addresses(self) -> set[Address]:
        """Return the addresses of the dropped placeholders, and those that the list replaces."""
        vacated = {
            address for name in self.dropped for address in fixed_addresses(self._site.nodes[name])
        }
        for server in self._listed:
            if (name := self.old_names.get(server.number, "")) not in self.placeholders:
                continue
            for network, setting in self._site.nodes[name].addresses.items():
                fixed = as_addresses(setting).fixed
                for ip_settings in ip_configs_of(network, self._site.networks[network]):
                    is_listed = any(address in ip_settings.subnet for address in server.addresses)
                    if is_listed and ip_settings.version in fixed:
                        vacated.add(fixed[ip_settings.version])
        return vacated

    def require_no_double(self, server: ServerRecord) -> None:
        """Refuse to add a listed server beside a vacant node of its role, which it may well be."""
        if not isinstance(server, ListedServer) or self.are_further_servers:
            return
        if self.names.get(server.number) in self._continued_names:
            return
        role = likely_role(server, self.names) or Role.HYPERVISOR
        for name in self.unclaimed:
            node = self._site.resolved[name]
            if main_role(node.roles) is role and not fencing.has_other_bmc(node, server):
                raise MismatchError(
                    f"this may be {name}, which has no MAC address or serial number, and which"
                    f" b2ct does not replace because {self.placeholders.why_kept[name]}",
                    f"if it is, give --node {server.number}={name}; if it is a further server,"
                    f" give --like {name}",
                )
