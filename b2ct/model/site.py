"""The whole site file: every section as it is written."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import cached_property
from ipaddress import IPv4Address, IPv4Interface
from typing import TYPE_CHECKING, Any, Final, Literal, get_args

from pydantic import Field, ValidationInfo, field_validator

from b2ct.model.backup import Backup
from b2ct.model.batch import Batch
from b2ct.model.cache import Belle2, Cvmfs, Squid
from b2ct.model.ceph import Ceph
from b2ct.model.cluster import Cluster, Sbd, SbdTimes, sbd_times
from b2ct.model.database import DatabaseMode, MariaDb
from b2ct.model.general import General
from b2ct.model.ha import Ha, HaService
from b2ct.model.identity import Identity
from b2ct.model.idle import Idle
from b2ct.model.install import Install, OpenNebula
from b2ct.model.lvs import Lvs
from b2ct.model.monitoring import Monitoring
from b2ct.model.network import Network, Purpose
from b2ct.model.nfs import NfsMount
from b2ct.model.node import Hardware, Node, NodeDefaults
from b2ct.model.releases import RELEASES, Release, ReleaseId
from b2ct.model.rocci import Rocci
from b2ct.model.san import San, SanTransport
from b2ct.model.service import Service
from b2ct.model.tls import Tls
from b2ct.model.types import Format, HostName, Model, Role, SectionName, section
from b2ct.model.usage import Usage
from b2ct.model.workers import Workers

if TYPE_CHECKING:
    from b2ct.model.resolved import ResolvedNode


class Site(Model):
    """A site: the one source of its media, its inventory and its checks."""

    plugin: Literal["b2ct.cloud.site"] = Field(
        description="Makes this file an Ansible inventory; always b2ct.cloud.site"
    )
    format: Format = Field(
        1, description="Format of this file; b2ct refuses one newer than its own"
    )
    site: General = Field(description="Settings for every machine")
    networks: dict[SectionName, Network] = Field(min_length=1, description="The networks, by name")
    install: Install = Field(description="How machines are installed")
    opennebula: OpenNebula = section(OpenNebula, "The cloud's own software")
    identity: Identity | None = Field(
        None, description="Logins with a directory or with certificates; none if absent"
    )
    workers: dict[SectionName, Workers] = Field(
        default_factory=dict,
        description="Virtual machines that an organisation starts for its jobs, by name",
    )
    batch: Batch = section(Batch, "The queue of the workers that Slurm starts")
    mariadb: MariaDb = section(MariaDb, "OpenNebula's database")
    squid: Squid = section(Squid, "The cache nodes' squid")
    cvmfs: Cvmfs = section(Cvmfs, "CernVM-FS repositories")
    belle2: Belle2 = section(Belle2, "What only the Belle II experiment needs")
    tls: Tls = section(Tls, "Who signs the certificates of the site's services")
    monitoring: Monitoring = section(
        Monitoring, "Metrics, alerts, the status page, and checks for Nagios"
    )
    backup: Backup | None = Field(
        None, description="Where b2ct backup saves what cannot be rebuilt; none if absent"
    )
    usage: Usage | None = Field(
        None, description="Counts what the virtual machines use; nothing is counted if absent"
    )
    idle: Idle | None = Field(
        None, description="Idle and forgotten virtual machines; all are left alone if absent"
    )
    rocci: Rocci = section(Rocci, "OCCI, for clients that speak nothing else")
    cluster: Cluster | None = Field(
        None, description="The hypervisors as a cluster with fencing; none if absent"
    )
    san: San | None = Field(None, description="Disks that the hypervisors share; none if absent")
    nfs: dict[SectionName, NfsMount] = Field(
        default_factory=dict, description="Folders of NFS servers that nodes mount, by name"
    )
    ceph: Ceph | None = Field(
        None, description="An existing Ceph cluster for datastores; none if absent"
    )
    ha: Ha | None = Field(None, description="The control nodes as a failover pair; none without it")
    lvs: Lvs | None = Field(
        None, description="Load balancing over several nodes (LVS); none without it"
    )
    hardware: dict[SectionName, Hardware] = Field(
        default_factory=dict, description="What identical machines share, by a name for the model"
    )
    node_defaults: NodeDefaults = section(NodeDefaults, "Roles and hardware of nodes without any")
    nodes: dict[HostName, Node] = Field(
        min_length=1, description="The machines, by short host name"
    )

    @field_validator("nodes", mode="before")
    @classmethod
    def _with_defaults(cls, nodes: Any, info: ValidationInfo) -> Any:  # noqa: ANN401 - raw YAML
        if not isinstance(nodes, dict):
            return nodes
        # If the defaults are refused, that is the problem: not each node that then lacks roles.
        defaults = info.data.get("node_defaults", {"roles": (Role.HYPERVISOR,)})
        given = {key: value for key, value in dict(defaults).items() if value}
        return {name: given | one if isinstance(one, dict) else one for name, one in nodes.items()}

    @cached_property
    def service_networks(self) -> tuple[str, ...]:
        """Names of the networks of installation, ssh and storage; routers connect them."""
        return tuple(name for name, one in self.networks.items() if one.purpose is Purpose.SERVICE)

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
        return None if len(found) > 1 else next(iter(found), self.service_network)

    @cached_property
    def service_subnets(self) -> tuple[str, ...]:
        """The subnets over which the site's machines talk to each other."""
        return self._subnets(self.service_networks)

    @cached_property
    def subnets(self) -> tuple[str, ...]:
        """The subnets of all networks, those of virtual machines among them."""
        return self._subnets(self.networks)

    def _subnets(self, names: Iterable[str]) -> tuple[str, ...]:
        sides = [
            side for name in names for side in (self.networks[name].ipv4, self.networks[name].ipv6)
        ]
        return tuple(str(side.subnet) for side in sides if side is not None)

    def release_of(self, node: Node) -> Release:
        """Return the release that a node runs: its own, or that of the site."""
        return RELEASES[node.release or self.install.release]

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
    def services(self) -> dict[str, Service]:
        """The sections of services that this site has, by name."""
        return {name: section for name, section in self if isinstance(section, Service)}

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
        return sbd_times(self.sbd, paths=self.sbd_has_paths)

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
        from b2ct.model.resolved import resolve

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
                merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
            else:
                merged.append((first, last))
        return tuple(merged)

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
        return Site.model_construct(**{**own, **sections})

    @cached_property
    def releases(self) -> tuple[Release, ...]:
        """The releases that the nodes use, in catalogue order."""
        used = {self.release_of(node).id for node in self.nodes.values()}
        return tuple(RELEASES[ident] for ident in ReleaseId if ident in used)


#: The names of all sections that are services, also of those that a site may leave out.
SERVICES: Final = tuple(
    name
    for name, field in Site.model_fields.items()
    if any(
        isinstance(kind, type) and issubclass(kind, Service)
        for kind in (field.annotation, *get_args(field.annotation))
    )
)
