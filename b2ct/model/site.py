"""A site: its sections, its resolved nodes, and what most of b2ct asks about them."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import cached_property
from ipaddress import IPv4Address, IPv4Interface

from b2ct.model.clusters.cluster import Sbd, SbdTimes, sbd_times
from b2ct.model.clusters.database import DatabaseMode
from b2ct.model.clusters.ha import HaService
from b2ct.model.clusters.san import SanTransport
from b2ct.model.nodes.releases import RELEASES, Release, ReleaseId
from b2ct.model.nodes.requirements import Override
from b2ct.model.resolved import ResolvedNode, resolve
from b2ct.model.sections import Sections
from b2ct.model.types import Role


class Site(Sections):
    """A site: the single source for its media, inventory and checks."""

    @cached_property
    def service_network(self) -> str | None:
        """Name of the first service network, that of unknown machines; the checks demand one."""
        return next(iter(self.service_networks), None)

    def by_service_network(self, nodes: Iterable[str]) -> dict[str, list[str]]:
        """Group nodes by their service network, without unknown ones and those that have none."""
        found: dict[str, list[str]] = {}
        for name in nodes:
            if name in self.resolved and (link := self.resolved[name].service_link):
                found.setdefault(link.network_name, []).append(name)
        return found

    def service_network_of(self, nodes: Iterable[str]) -> str | None:
        """Return the service network that some nodes share; None if they are on several."""
        found = self.by_service_network(nodes)
        if len(found) > 1:
            return None
        return next(iter(found), self.service_network)

    @cached_property
    def service_subnets(self) -> tuple[str, ...]:
        """The subnets over which the site's machines talk to each other."""
        return self._subnets(self.service_networks)

    @cached_property
    def subnets(self) -> tuple[str, ...]:
        """The subnets of all networks, those of virtual machines among them."""
        return self._subnets(self.networks)

    def _subnets(self, names: Iterable[str]) -> tuple[str, ...]:
        subnets = []
        for name in names:
            network = self.networks[name]
            for settings in (network.ipv4, network.ipv6):
                if settings is not None:
                    subnets.append(str(settings.subnet))
        return tuple(subnets)

    def with_role(self, *roles: Role) -> tuple[str, ...]:
        """Return the names of the nodes that have one of these roles."""
        return tuple(name for name, node in self.nodes.items() if {*roles} & {*node.roles})

    @cached_property
    def buildings(self) -> dict[str, tuple[str, ...]]:
        """The names of the nodes of each building."""
        found: dict[str, tuple[str, ...]] = {}
        for name, node in self.nodes.items():
            if node.building:
                found[node.building] = (*found.get(node.building, ()), name)
        return found

    @cached_property
    def database_nodes(self) -> tuple[str, ...]:
        """Names of the servers of the database: those said, else control nodes.

        Both nodes of a failover pair that moves it, though it runs on one of them at a time.
        """
        if self.ha is not None and HaService.MARIADB in self.ha.services:
            return self.ha_nodes
        if self.mariadb.nodes:
            return self.mariadb.nodes
        control = self.with_role(Role.CONTROL)
        return control if self.mariadb.mode is DatabaseMode.GALERA else control[:1]

    @cached_property
    def cluster_nodes(self) -> tuple[str, ...]:
        """Names of the nodes that share storage: those of the cluster, else all hypervisors."""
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
        shared = self.service_network_of(self.cluster_nodes)
        return (shared,) if shared else ()

    @property
    def cluster_arbitrator(self) -> str | None:
        """Name of the node that serves the cluster's quorum device, if it has one."""
        return self.cluster.arbitrator if self.cluster is not None else None

    @property
    def sbd(self) -> Sbd | None:
        """Fencing of the cluster through shared disks, where there is some."""
        return self.cluster.sbd if self.cluster is not None else None

    @cached_property
    def shared_disks(self) -> dict[str, str]:
        """WWIDs of the disks that several nodes share, with their place in the site file."""
        san = self.san.luns if self.san is not None else {}
        sbd = self.sbd.disks if self.sbd is not None else {}
        return {
            **{disk.wwid: f"cluster.sbd.disks.{name}" for name, disk in sbd.items()},
            **{lun.wwid: f"san.luns.{name}" for name, lun in san.items()},
        }

    @property
    def sbd_has_paths(self) -> bool:
        """Whether SBD reads a disk over paths that may die before the disk is lost."""
        iscsi = self.san is not None and self.san.transport is SanTransport.ISCSI
        return self.sbd is not None and (
            iscsi or any(disk.paths > 1 for disk in self.sbd.disks.values())
        )

    @cached_property
    def sbd_times(self) -> SbdTimes:
        """The times of SBD; only for a site that has it."""
        assert self.sbd is not None
        return sbd_times(
            self.sbd, paths=self.sbd_has_paths, arbitrator=bool(self.cluster_arbitrator)
        )

    @cached_property
    def journals(self) -> int:
        """How many journals the shared file system has."""
        journals = self.san.filesystem.journals if self.san is not None else None
        return journals if journals is not None else len(self.cluster_nodes) + 1

    @cached_property
    def ha_nodes(self) -> tuple[str, ...]:
        """Names of the nodes of the failover pair, the preferred one first; none without one."""
        if self.ha is None:
            return ()
        return self.ha.nodes or self.with_role(Role.CONTROL)

    @cached_property
    def resolved(self) -> dict[str, ResolvedNode]:
        """Every node with hardware, release and networks filled in, by name."""
        return {name: resolve(self, name, node) for name, node in self.nodes.items()}

    @cached_property
    def taken_service_ipv4(self) -> tuple[tuple[int, int], ...]:
        """IPv4 addresses of the service network that this file assigns.

        Ascending ranges (first, last) of addresses as numbers, neighbours merged: nodes, the
        routers, service addresses and what virtual machines get.
        """
        name = self.service_network
        network = self.networks[name] if name is not None else None
        if network is None or network.ipv4 is None:
            return ()
        given = [*network.service_addresses.values(), network.ipv4.gateway]
        given += [route.via for route in network.ipv4.routes]
        for node in self.resolved.values():
            link = node.link_on(name or "")
            if link is not None and isinstance(link.ipv4, IPv4Interface):
                given.append(link.ipv4.ip)
        ranges = [(int(one), int(one)) for one in given if isinstance(one, IPv4Address)]
        ranges += [(int(vms.first), int(vms.last)) for vms in network.ipv4.vm_ranges]
        merged: list[tuple[int, int]] = []
        for first, last in sorted(ranges):
            if merged and first <= merged[-1][1] + 1:
                previous_first, previous_last = merged[-1]
                merged[-1] = (previous_first, max(last, previous_last))
            else:
                merged.append((first, last))
        return tuple(merged)

    @cached_property
    def requirement_overrides(self) -> tuple[Override, ...]:
        """What the variables beside the site file require of the hardware; the last one wins."""
        return ()

    def override_requirements(self, overrides: Iterable[Override]) -> None:
        """Set :attr:`requirement_overrides` of a site that has just been created."""
        self.__dict__["requirement_overrides"] = tuple(overrides)

    def without_requirements(self) -> Site:
        """Return the same site for VMs that stand in for its servers: any hardware will do."""
        site = self.with_sections()
        site.override_requirements([Override("all", self.nodes, memory_mb=0, virtualization=False)])
        return site

    def narrowed(self, names: Collection[str]) -> Site:
        """Return the same site with only the named nodes.

        The addresses of the others stay taken: no installer may suggest them for a new server.
        """
        narrowed = self.with_sections(
            nodes={name: node for name, node in self.nodes.items() if name in names}
        )
        narrowed.__dict__["taken_service_ipv4"] = self.taken_service_ipv4
        return narrowed

    def with_sections(self, **sections: object) -> Site:
        """Return the same site with other sections. They are not checked."""
        # Not model_copy: it would carry over what cached_property has stored.
        own = {name: getattr(self, name) for name in type(self).model_fields}
        site = Site.model_construct(**{**own, **sections})
        site.override_requirements(self.requirement_overrides)
        return site

    @cached_property
    def releases(self) -> tuple[Release, ...]:
        """The releases that the nodes use, in catalogue order."""
        used = {self.release_of(node).id for node in self.nodes.values()}
        return tuple(RELEASES[ident] for ident in ReleaseId if ident in used)
