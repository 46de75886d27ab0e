"""The whole of site.yml: every section as it is written."""

from __future__ import annotations

from functools import cached_property
from typing import Any, Literal

from pydantic import Field, ValidationInfo, field_validator

from b2ct.model.clusters.ceph import Ceph
from b2ct.model.clusters.cluster import Cluster
from b2ct.model.clusters.database import MariaDb
from b2ct.model.clusters.ha import Ha
from b2ct.model.clusters.nfs import NfsMount
from b2ct.model.clusters.san import San
from b2ct.model.networks.lvs import Lvs
from b2ct.model.networks.network import Network, Purpose
from b2ct.model.networks.vpn import Vpn
from b2ct.model.nodes.general import General
from b2ct.model.nodes.install import Install
from b2ct.model.nodes.node import Hardware, Node, NodeDefaults
from b2ct.model.nodes.releases import RELEASES, Release
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.opennebula.software import OpenNebula
from b2ct.model.services.backup import Backup
from b2ct.model.services.ban_list import BanList
from b2ct.model.services.batch import Batch
from b2ct.model.services.cache import Belle2, Cvmfs, Squid
from b2ct.model.services.clouds import OtherCloud
from b2ct.model.services.ec2 import Ec2
from b2ct.model.services.grid import Grid
from b2ct.model.services.identity import Identity
from b2ct.model.services.idle import Idle
from b2ct.model.services.jail import Jail
from b2ct.model.services.machine_secrets import MachineSecrets
from b2ct.model.services.marketplace import Marketplace
from b2ct.model.services.monitoring import Monitoring
from b2ct.model.services.rocci import Rocci
from b2ct.model.services.tls import Tls
from b2ct.model.services.usage import Usage
from b2ct.model.services.verify import Verify
from b2ct.model.services.workers import Workers
from b2ct.model.types import Format, HostName, Model, Role, SectionName, section


class Sections(Model):
    """The keys of a site file. All other code uses ``Site``, which adds what follows from them."""

    plugin: Literal["b2ct.cloud.site"] = Field(
        description="Makes this file an Ansible inventory; always b2ct.cloud.site"
    )
    format: Format = Field(
        1, description="File format version; b2ct refuses one newer than it knows"
    )
    site: General = Field(description="Settings for all nodes")
    networks: dict[SectionName, Network] = Field(min_length=1, description="Networks, by name")
    install: Install = Field(description="OS installation")
    opennebula: OpenNebula = section(OpenNebula, "OpenNebula and its objects")
    identity: Identity | None = Field(
        None, description="LDAP and certificate logins; off by default"
    )
    workers: dict[SectionName, Workers] = Field(
        default_factory=dict,
        description="Worker VMs that an organisation starts for its jobs, by name",
    )
    batch: Batch = section(Batch, "The Slurm batch queue")
    grid: Grid | None = Field(None, description="Grid jobs through an ARC-CE; off by default")
    clouds: dict[SectionName, OtherCloud] = Field(
        default_factory=dict, description="Remote clouds for cloud bursting, by name"
    )
    vpn: Vpn | None = Field(
        None, description="VPNs to peer sites and remote workers; off by default"
    )
    mariadb: MariaDb = section(MariaDb, "OpenNebula's database")
    squid: Squid = section(Squid, "The Squid caching proxy")
    cvmfs: Cvmfs = section(Cvmfs, "CernVM-FS repositories")
    belle2: Belle2 = section(Belle2, "Settings for the Belle II experiment")
    tls: Tls = section(Tls, "TLS certificates for the site's services")
    monitoring: Monitoring = section(
        Monitoring, "Metrics, alerts, the status page, and checks for Nagios"
    )
    verify: Verify = section(Verify, "Exceptions to the checks of b2ct verify")
    backup: Backup | None = Field(
        None, description="Repository and retention for b2ct backup; off by default"
    )
    usage: Usage | None = Field(None, description="VM usage accounting; off by default")
    idle: Idle | None = Field(
        None, description="Handling of idle and forgotten VMs; off by default"
    )
    ec2: Ec2 | None = Field(None, description="EC2 API users; default: only workers")
    machine_secrets: dict[CloudName, MachineSecrets] = Field(
        default_factory=dict, description="Secret files for a VM's RAM disk, by VM name"
    )
    jail: Jail | None = Field(
        None, description="Quarantine for new VMs until they pass a check; off by default"
    )
    ban_list: BanList | None = Field(
        None, description="Bans from a downloaded list; off by default"
    )
    marketplace: Marketplace | None = Field(
        None, description="A marketplace for users' appliances; off by default"
    )
    rocci: Rocci = section(Rocci, "rOCCI-server, for OCCI-only clients")
    cluster: Cluster | None = Field(
        None, description="Hypervisor cluster with fencing; off by default"
    )
    san: San | None = Field(
        None, description="SAN storage shared by the hypervisors; off by default"
    )
    nfs: dict[SectionName, NfsMount] = Field(
        default_factory=dict, description="NFS mounts, by name"
    )
    ceph: Ceph | None = Field(
        None, description="An existing Ceph cluster for datastores; off by default"
    )
    ha: Ha | None = Field(None, description="The control nodes as an HA pair; off by default")
    lvs: Lvs | None = Field(None, description="Load balancing with LVS; off by default")
    hardware: dict[SectionName, Hardware] = Field(
        default_factory=dict, description="Hardware profiles for identical servers, by name"
    )
    node_defaults: NodeDefaults = section(NodeDefaults, "Default roles and hardware profile")
    nodes: dict[HostName, Node] = Field(min_length=1, description="Servers, by short host name")

    @field_validator("nodes", mode="before")
    @classmethod
    def _apply_node_defaults(cls, nodes: Any, info: ValidationInfo) -> Any:  # noqa: ANN401 - raw YAML
        """Fill ``node_defaults`` into each raw node entry, before the nodes are validated."""
        if not isinstance(nodes, dict):
            return nodes
        # If node_defaults is invalid, assume a role: report that one error, not missing roles on
        # every node.
        defaults = info.data.get("node_defaults", {"roles": (Role.HYPERVISOR,)})
        set_defaults = {key: value for key, value in dict(defaults).items() if value}
        return {
            name: (set_defaults | node) if isinstance(node, dict) else node
            for name, node in nodes.items()
        }

    @cached_property
    def service_networks(self) -> tuple[str, ...]:
        """The names of the networks for installation, SSH and storage; routers connect them."""
        return tuple(
            name for name, network in self.networks.items() if network.purpose is Purpose.SERVICE
        )

    def release_of(self, node: Node) -> Release:
        """Return the release that a node runs: its own, or that of the site."""
        return RELEASES[node.release or self.install.release]
