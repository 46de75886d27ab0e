"""What it means to change each setting on a deployed site. ``b2ct.changes`` finds such changes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal

RiskWord = Literal["none", "restart", "network", "data"]


class ChangeClass(StrEnum):
    """Whether a deployment applies a new value."""

    SAFE = "safe"
    DISRUPTIVE = "disruptive"  #: only with a consent
    FIXED = "fixed"  #: not while the old value is in use


@dataclass(frozen=True)
class OnChange:
    """The class of a setting, its risk in a plan, and the heading of its procedure."""

    change_class: ChangeClass
    risk: RiskWord = "none"
    procedure: str = ""


def _fixed(procedure: str, risk: RiskWord = "data") -> OnChange:
    return OnChange(ChangeClass.FIXED, risk, procedure)


def _disruptive(procedure: str, risk: RiskWord = "data") -> OnChange:
    return OnChange(ChangeClass.DISRUPTIVE, risk, procedure)


def _in(section: str, settings: str) -> list[str]:
    return [f"{section}.{setting}" for setting in settings.split()]


def _of_servers(settings: str) -> list[str]:
    return [*_in("hardware.NAME", settings), *_in("nodes.NAME", settings)]


_DATASTORE: Final = "opennebula.datastores.NAME"
_NETWORK: Final = "opennebula.virtual_networks.NAME"
_IMAGE: Final = "opennebula.images.NAME"

#: ``NAME`` is any name. ``section.*`` is a section with all its settings that have no own entry.
#: Bonds, MTUs, addresses and routes are safe because the role network refuses to interrupt a
#: running cluster's last link. Only the node knows which of its links work.
# fmt: off
DECLARED: Final[dict[OnChange, list[str]]] = {
    OnChange(ChangeClass.SAFE): [
        "plugin", "format", "install.*", "identity.*", "workers.*", "clouds.*", "vpn.*", "squid.*",
        "cvmfs.*", "belle2.*", "tls.*", "monitoring.*", "backup.*", "usage.*", "idle.*", "ec2.*",
        "marketplace.*", "verify.*",
        "machine_secrets.*", "jail.*", "ban_list.*", "rocci.*", "lvs.*", "node_defaults.hardware",
        *_in("site", "label timezone keyboard language playbooks.* admins.* dns.* time_servers"),
        *_in("site", "proxy.* trust"),
        *_in("networks.NAME", "purpose allow.* mtu infiniband.* service_addresses"),
        *_in("networks.NAME.ipv4", "subnet routes.*"),
        *_in("networks.NAME.ipv6", "subnet gateway routes.*"),
        *_in("opennebula", "clusters.* hosts.* security_groups.* publishers.* templates.*"),
        *_in("opennebula", "test_template groups.* users.* acls.* hooks.* backup_jobs.* names"),
        *_in("opennebula", "repository repository_login gpg_key gpg_fingerprint settings.*"),
        *_in("opennebula", "starts_per_host image_cache_percent fence_failed_hosts"),
        *_in("opennebula", "server_accounts"),
        *_in(_DATASTORE, "attributes.* owner group mode clusters"),
        *_in(_NETWORK, "attributes.* owner group mode clusters security_groups"),
        *_in(_IMAGE, "attributes.* owner group mode type cloud_image size existing"),
        *_in("batch", "users.* shares idle_minutes settings"), "grid.*",
        *_in("mariadb", "arbitrator buffer_pool backup.*"),
        *_in("cluster", "token sbd.watchdog sbd.watchdog_module sbd.fence_timeout sbd.erase"),
        *_in("san", "transport iscsi.* multipath.* erase"),
        *_in("san.filesystem", "journals journal_size size"),
        *_in("nfs.NAME", "options nodes"),
        *_in("ceph", "monitors user"),
        *_in("ha", "address keepalive deadtime units resync_rate c_min_rate verify_day"),
        *_in("ha", "c_fill_target c_plan_ahead al_extents max_buffers max_epoch_size"),
        *_in("ha", "sndbuf_size rcvbuf_size"),
        *_of_servers("kernel_arguments serial_console passthrough nics bonds.* fence.* board.*"),
        *_of_servers("disk.* disks.* volumes.*"),
        *_in("nodes.NAME", "hardware building serial macs addresses.*"),
    ],
    _disruptive("Drop a hypervisor that has VMs", "network"): ["nodes"],
    _disruptive("The gateway of the NAT network", "network"): ["networks.NAME.ipv4.gateway"],
    _disruptive("Move the Slurm controller"): ["batch.node"],
    _disruptive("Disks of the SAN and of SBD"): ["san.luns.*", "cluster.sbd.disks.*"],
    _fixed("Disks of the SAN and of SBD"): _in("cluster.sbd", "watchdog_timeout msgwait"),
    _fixed("The front-end and the CA"): ["nodes.NAME.roles", "node_defaults.roles"],
    _fixed("Rename a node"): ["nodes.NAME"],
    _fixed("The database"): ["opennebula.database", "mariadb.mode", "mariadb.nodes"],
    _fixed("Releases"): ["opennebula.version", "install.release", "nodes.NAME.release"],
    _fixed("The site name and domain"): ["site.name", "site.domain"],
    _fixed("The HA pair"): _in("ha", "engine nodes links services volumes.*"),
    _fixed("The hypervisor cluster"): _in("cluster", "name nodes links arbitrator"),
    _fixed("The SAN"): _in("san", "driver volume_group filesystem.name filesystem.mount"),
    _fixed("NFS mounts"): _in("nfs.NAME", "source mount"),
    _fixed("The datastore directory"): ["opennebula.settings.DATASTORE_LOCATION"],
    _fixed("Datastores"): [
        "opennebula.datastores", *_in("ceph", "pool fsid"),
        *_in(_DATASTORE, "type ds_mad tm_mad"),
        *_in(f"{_DATASTORE}.attributes", "POOL_NAME ISCSI_HOST GLUSTER_VOLUME LVM_THIN_ENABLE"),
        *_in(f"{_DATASTORE}.attributes", "NFS_AUTO_ENABLE NFS_AUTO_HOST NFS_AUTO_PATH"),
        *_in(f"{_DATASTORE}.attributes", "RSYNC_HOST"),
        *_in(f"{_DATASTORE}.attributes", "RESTIC_BACKEND RESTIC_SFTP_SERVER RESTIC_S3_BUCKET"),
        *_in(f"{_DATASTORE}.attributes", "RESTIC_S3_ENDPOINT RESTIC_PASSWORD BRIDGE_LIST"),
    ],
    _fixed("Images"): _in(_IMAGE, "datastore path format persistent"),
    _fixed("Virtual networks", "network"): [
        *_in("networks.NAME", "vlan nat ipv4.vm_ranges.* ipv6.vm_ranges.*"),
        *_in(_NETWORK, "network vn_mad bridge ranges.*"),
        *_in(f"{_NETWORK}.attributes", "VN_MAD BRIDGE PHYDEV VLAN_ID AUTOMATIC_VLAN_ID"),
        *_of_servers("attach.*"),
    ],
}
# fmt: on


def on_change(path: Sequence[str]) -> OnChange | None:
    """Return the most specific declaration for a setting; None for a section of mixed classes."""
    matches = {}
    for declaration, patterns in DECLARED.items():
        for pattern in patterns:
            keys = pattern.removesuffix(".*").split(".")
            compared = path[: len(keys)] if pattern.endswith(".*") else path
            pairs = zip(keys, compared, strict=False)
            if len(keys) == len(compared) and all(key in ("NAME", part) for key, part in pairs):
                matches[len(keys)] = declaration
    return matches[max(matches)] if matches else None
