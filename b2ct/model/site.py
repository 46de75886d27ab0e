"""The site: its sections, its resolved nodes, and facts derived from them."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import cached_property
from ipaddress import IPv4Address, IPv4Interface

from b2ct.model.clusters.cluster import Sbd, SbdTimeouts, sbd_times
from b2ct.model.clusters.database import DatabaseMode
from b2ct.model.clusters.ha import HaService
from b2ct.model.clusters.san import SanTransport
from b2ct.model.nodes.releases import RELEASES, Release, ReleaseId
from b2ct.model.nodes.requirements import RequirementOverride
from b2ct.model.resolved import ResolvedNode, resolve_node
from b2ct.model.sections import Sections
from b2ct.model.types import Role


class Site(Sections):
    """A site: the single source for its media, inventory and checks."""

    @cached_property
    def service_network(self) -> str | None:
        """The name of the first service network, which unknown servers are installed on.

        None only in an invalid site: `b2ct check` requires one.
        """
        return next(iter(self.service_networks), None)

    def by_service_network(self, nodes: Iterable[str]) -> dict[str, list[str]]:
        """Group nodes by service network, skipping unknown nodes and those without one."""
        nodes_by_network: dict[str, list[str]] = {}
        for name in nodes:
            if name in self.resolved and (link := self.resolved[name].service_link):
                nodes_by_network.setdefault(link.network_name, []).append(name)
        return nodes_by_network

    def service_network_of(self, nodes: Iterable[str]) -> str | None:
        """Return the service network that some nodes share; None if they are on several.

        If none of the nodes is on a service network, return the site's first one.
        """
        nodes_by_network = self.by_service_network(nodes)
        if len(nodes_by_network) > 1:
            return None
        return next(iter(nodes_by_network), self.service_network)

    @cached_property
    def service_subnets(self) -> tuple[str, ...]:
        """The subnets of the service networks, over which the nodes talk to each other."""
        return self._subnets(self.service_networks)

    @cached_property
    def subnets(self) -> tuple[str, ...]:
        """The subnets of all networks, including those for VMs."""
        return self._subnets(self.networks)

    def _subnets(self, names: Iterable[str]) -> tuple[str, ...]:
        """Return the IPv4 and IPv6 subnets of the named networks."""
        subnets = []
        for name in names:
            for settings in self.networks[name].ip_settings.values():
                subnets.append(str(settings.subnet))
        return tuple(subnets)

    def with_role(self, *roles: Role) -> tuple[str, ...]:
        """Return the names of the nodes that have one of these roles."""
        return tuple(name for name, node in self.nodes.items() if {*roles} & {*node.roles})

    @cached_property
    def buildings(self) -> dict[str, tuple[str, ...]]:
        """The node names by building."""
        nodes_by_building: dict[str, tuple[str, ...]] = {}
        for name, node in self.nodes.items():
            if node.building:
                nodes_by_building[node.building] = (*nodes_by_building.get(node.building, ()), name)
        return nodes_by_building

    @cached_property
    def database_nodes(self) -> tuple[str, ...]:
        """The names of the database servers: ``mariadb.nodes``, by default control nodes.

        If the database fails over with the HA pair, these are both of its nodes, although the
        database runs on only one at a time.
        """
        if self.ha is not None and HaService.MARIADB in self.ha.services:
            return self.ha_nodes
        if self.mariadb.nodes:
            return self.mariadb.nodes
        control_nodes = self.with_role(Role.CONTROL)
        return control_nodes if self.mariadb.mode is DatabaseMode.GALERA else control_nodes[:1]

    @cached_property
    def cluster_nodes(self) -> tuple[str, ...]:
        """The names of the nodes that share storage: ``cluster.nodes``, or all hypervisors.

        Empty if the site has neither a cluster nor a SAN.
        """
        if self.cluster is not None and self.cluster.nodes:
            return self.cluster.nodes
        if self.cluster is None and self.san is None:
            return ()
        return self.with_role(Role.HYPERVISOR)

    @cached_property
    def cluster_links(self) -> tuple[str, ...]:
        """Names of the networks over which the cluster's members communicate."""
        if self.cluster is not None and self.cluster.links:
            return self.cluster.links
        service_network = self.service_network_of(self.cluster_nodes)
        return (service_network,) if service_network else ()

    @property
    def cluster_arbitrator(self) -> str | None:
        """Name of the node that serves the cluster's quorum device, if it has one."""
        return self.cluster.arbitrator if self.cluster is not None else None

    @property
    def sbd(self) -> Sbd | None:
        """The cluster's SBD fencing settings, if it has any."""
        return self.cluster.sbd if self.cluster is not None else None

    @cached_property
    def shared_disks(self) -> dict[str, str]:
        """The SAN LUNs and SBD disks: the path of each one's setting in site.yml, by WWID."""
        luns = self.san.luns if self.san is not None else {}
        sbd_disks = self.sbd.disks if self.sbd is not None else {}
        return {
            **{disk.wwid: f"cluster.sbd.disks.{name}" for name, disk in sbd_disks.items()},
            **{lun.wwid: f"san.luns.{name}" for name, lun in luns.items()},
        }

    @property
    def sbd_has_paths(self) -> bool:
        """Whether SBD uses multipath or iSCSI, where a path can fail without losing the disk."""
        uses_iscsi = self.san is not None and self.san.transport is SanTransport.ISCSI
        return self.sbd is not None and (
            uses_iscsi or any(disk.paths > 1 for disk in self.sbd.disks.values())
        )

    @cached_property
    def sbd_times(self) -> SbdTimeouts:
        """SBD's timeouts; valid only for a site that has SBD."""
        assert self.sbd is not None
        return sbd_times(
            self.sbd, paths=self.sbd_has_paths, arbitrator=bool(self.cluster_arbitrator)
        )

    @cached_property
    def journals(self) -> int:
        """The number of GFS2 journals; by default one more than the cluster has members."""
        journals = self.san.filesystem.journals if self.san is not None else None
        return journals if journals is not None else len(self.cluster_nodes) + 1

    @cached_property
    def ha_nodes(self) -> tuple[str, ...]:
        """The names of the HA pair's nodes, the preferred one first; empty without HA."""
        if self.ha is None:
            return ()
        return self.ha.nodes or self.with_role(Role.CONTROL)

    @cached_property
    def resolved(self) -> dict[str, ResolvedNode]:
        """Every node with hardware, release and networks filled in, by name."""
        return {name: resolve_node(self, name, node) for name, node in self.nodes.items()}

    @cached_property
    def taken_service_ipv4(self) -> tuple[tuple[int, int], ...]:
        """The IPv4 addresses on the first service network that site.yml assigns.

        They cover nodes, routers, virtual IPs and VM ranges. The result is ascending ranges (first,
        last) of addresses as integers, with adjacent ranges merged.
        """
        name = self.service_network
        network = self.networks[name] if name is not None else None
        if network is None or network.ipv4 is None:
            return ()
        assigned = [*network.service_addresses.values(), network.ipv4.gateway]
        assigned += [route.via for route in network.ipv4.routes]
        for node in self.resolved.values():
            link = node.link_on(name or "")
            if link is not None and isinstance(link.ipv4, IPv4Interface):
                assigned.append(link.ipv4.ip)
        ranges = [
            (int(address), int(address)) for address in assigned if isinstance(address, IPv4Address)
        ]
        ranges += [(int(vm_range.first), int(vm_range.last)) for vm_range in network.ipv4.vm_ranges]
        merged: list[tuple[int, int]] = []
        for first, last in sorted(ranges):
            if merged and first <= merged[-1][1] + 1:
                previous_first, previous_last = merged[-1]
                merged[-1] = (previous_first, max(last, previous_last))
            else:
                merged.append((first, last))
        return tuple(merged)

    @cached_property
    def requirement_overrides(self) -> tuple[RequirementOverride, ...]:
        """Hardware requirements set by Ansible variables next to site.yml; the last one wins.

        This is only the default. :meth:`override_requirements` stores the real value in this
        property's cache.
        """
        return ()

    def override_requirements(self, overrides: Iterable[RequirementOverride]) -> None:
        """Set :attr:`requirement_overrides` of a site that has just been created.

        The model is frozen, so the value is written directly into the cache of that property.
        """
        self.__dict__["requirement_overrides"] = tuple(overrides)

    def without_requirements(self) -> Site:
        """Return a copy without hardware requirements, for VMs that simulate the servers."""
        site = self.with_sections()
        site.override_requirements(
            [RequirementOverride("all", self.nodes, memory_mb=0, virtualization=False)]
        )
        return site

    def narrowed(self, names: Collection[str]) -> Site:
        """Return a copy of the site with only the named nodes.

        The addresses of the other nodes stay reserved, so that no installer suggests them for a new
        server.
        """
        narrowed = self.with_sections(
            nodes={name: node for name, node in self.nodes.items() if name in names}
        )
        narrowed.__dict__["taken_service_ipv4"] = self.taken_service_ipv4
        return narrowed

    def with_sections(self, **sections: object) -> Site:
        """Return a copy of the site with some sections replaced, without validating them."""
        # Not model_copy: it would carry over what cached_property has stored.
        current_sections = {name: getattr(self, name) for name in type(self).model_fields}
        site = Site.model_construct(**{**current_sections, **sections})
        site.override_requirements(self.requirement_overrides)
        return site

    @cached_property
    def releases(self) -> tuple[Release, ...]:
        """The releases that the nodes use, in catalogue order."""
        used_ids = {self.release_of(node).id for node in self.nodes.values()}
        return tuple(RELEASES[release_id] for release_id in ReleaseId if release_id in used_ids)
