"""The whole site file: every section as it is written."""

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
from b2ct.model.machines.general import General
from b2ct.model.machines.install import Install
from b2ct.model.machines.node import Hardware, Node, NodeDefaults
from b2ct.model.machines.releases import RELEASES, Release
from b2ct.model.networks.lvs import Lvs
from b2ct.model.networks.network import Network, Purpose
from b2ct.model.networks.vpn import Vpn
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.opennebula.software import OpenNebula
from b2ct.model.services.backup import Backup
from b2ct.model.services.ban_list import BanList
from b2ct.model.services.batch import Batch
from b2ct.model.services.cache import Belle2, Cvmfs, Squid
from b2ct.model.services.clouds import OtherCloud
from b2ct.model.services.ec2 import Ec2
from b2ct.model.services.identity import Identity
from b2ct.model.services.idle import Idle
from b2ct.model.services.jail import Jail
from b2ct.model.services.machine_secrets import MachineSecrets
from b2ct.model.services.monitoring import Monitoring
from b2ct.model.services.rocci import Rocci
from b2ct.model.services.tls import Tls
from b2ct.model.services.usage import Usage
from b2ct.model.services.workers import Workers
from b2ct.model.types import Format, HostName, Model, Role, SectionName, section


class Sections(Model):
    """The keys of a site file. All other code uses ``Site``, which adds what follows from them."""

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
    clouds: dict[SectionName, OtherCloud] = Field(
        default_factory=dict, description="Other clouds that take the queue's overflow, by name"
    )
    vpn: Vpn | None = Field(
        None, description="Tunnels to other sites, and to workers in clouds; none if absent"
    )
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
    ec2: Ec2 | None = Field(None, description="Users of the EC2 interface; only workers if absent")
    machine_secrets: dict[CloudName, MachineSecrets] = Field(
        default_factory=dict, description="Files in a RAM disk, by the name of a virtual machine"
    )
    jail: Jail | None = Field(
        None, description="New virtual machines wait for a check; none does if absent"
    )
    ban_list: BanList | None = Field(
        None, description="Bans from a list on the web; none if absent"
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

    def release_of(self, node: Node) -> Release:
        """Return the release that a node runs: its own, or that of the site."""
        return RELEASES[node.release or self.install.release]
