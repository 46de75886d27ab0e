"""Classify the change of each setting on a deployed site. ``b2ct.changes`` detects changes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal

RiskWord = Literal["none", "restart", "network", "data"]


class ChangeClass(StrEnum):
    """Whether a deployment applies a new value."""

    SAFE = "safe"
    DISRUPTIVE = "disruptive"  #: applied only with the admin's consent
    FIXED = "fixed"  #: not applied while the old value is in use


@dataclass(frozen=True)
class OnChange:
    """The policy for changing a setting on a deployed site.

    ``risk`` is the word that a plan shows for the change. ``procedure`` is the heading in the
    documentation that explains how to make it.
    """

    change_class: ChangeClass
    risk: RiskWord = "none"
    procedure: str = ""


def _fixed(procedure: str, risk: RiskWord = "data") -> OnChange:
    """Return the policy for a setting that cannot change while its value is in use."""
    return OnChange(ChangeClass.FIXED, risk, procedure)


def _disruptive(procedure: str, risk: RiskWord = "data") -> OnChange:
    """Return the policy for a setting whose change needs the admin's consent."""
    return OnChange(ChangeClass.DISRUPTIVE, risk, procedure)


def _paths_in(section: str, settings: str) -> list[str]:
    """Return the dotted paths of a section's settings, which are separated by spaces."""
    return [f"{section}.{setting}" for setting in settings.split()]


def _server_paths(settings: str) -> list[str]:
    """Return the dotted paths of settings under both ``hardware`` and ``nodes``."""
    return [*_paths_in("hardware.NAME", settings), *_paths_in("nodes.NAME", settings)]


_DATASTORE: Final = "opennebula.datastores.NAME"
_NETWORK: Final = "opennebula.virtual_networks.NAME"
_IMAGE: Final = "opennebula.images.NAME"

#: In these patterns, ``NAME`` matches any name, and ``section.*`` matches a section with all its
#: settings that have no entry of their own. Bonds, MTUs, addresses and routes are safe because the
#: role network refuses to interrupt a running cluster's last link. Only the node knows which of its
#: links work.
# fmt: off
CHANGE_POLICIES: Final[dict[OnChange, list[str]]] = {
    OnChange(ChangeClass.SAFE): [
        "plugin", "format", "install.*", "identity.*", "workers.*", "clouds.*", "vpn.*", "squid.*",
        "cvmfs.*", "belle2.*", "tls.*", "monitoring.*", "backup.*", "usage.*", "idle.*", "ec2.*",
        "marketplace.*", "verify.*",
        "machine_secrets.*", "jail.*", "ban_list.*", "rocci.*", "lvs.*", "node_defaults.hardware",
        *_paths_in("site",
                   "label timezone keyboard language playbooks.* admins.* dns.* time_servers"),
        *_paths_in("site", "proxy.* trust accepted_risks"),
        *_paths_in("networks.NAME", "purpose allow.* mtu infiniband.* service_addresses"),
        *_paths_in("networks.NAME.ipv4", "subnet routes.*"),
        *_paths_in("networks.NAME.ipv6", "subnet gateway routes.*"),
        *_paths_in("opennebula", "clusters.* hosts.* security_groups.* publishers.* templates.*"),
        *_paths_in("opennebula",
                   "test_template groups.* users.* acls.* hooks.* backup_jobs.* names"),
        *_paths_in("opennebula", "repository repository_login gpg_key gpg_fingerprint settings.*"),
        *_paths_in("opennebula", "starts_per_host image_cache_percent fence_failed_hosts"),
        *_paths_in("opennebula", "image_sources upload_limit_gib allow_list"),
        *_paths_in("opennebula", "default_quota.* server_accounts"),
        *_paths_in(_DATASTORE, "attributes.* owner group mode clusters"),
        *_paths_in(_NETWORK, "attributes.* owner group mode clusters security_groups"),
        *_paths_in(_IMAGE, "attributes.* owner group mode type cloud_image size existing"),
        *_paths_in("batch", "users.* shares idle_minutes settings"), "grid.*",
        *_paths_in("mariadb", "arbitrator buffer_pool backup.*"),
        *_paths_in("cluster", "token sbd.watchdog sbd.watchdog_module sbd.fence_timeout sbd.erase"),
        *_paths_in("san", "transport iscsi.* multipath.* erase"),
        *_paths_in("san.filesystem", "journals journal_size size"),
        *_paths_in("nfs.NAME", "options nodes"),
        *_paths_in("ceph", "monitors user"),
        *_paths_in("ha", "address keepalive deadtime units resync_rate c_min_rate verify_day"),
        *_paths_in("ha", "c_fill_target c_plan_ahead al_extents max_buffers max_epoch_size"),
        *_paths_in("ha", "sndbuf_size rcvbuf_size"),
        *_server_paths("kernel_arguments serial_console passthrough nics bonds.* fence.* board.*"),
        *_server_paths("disk.* disks.* volumes.*"),
        *_paths_in("nodes.NAME", "hardware building serial macs addresses.*"),
    ],
    _disruptive("Drop a hypervisor that has VMs", "network"): ["nodes"],
    _disruptive("The gateway of the NAT network", "network"): ["networks.NAME.ipv4.gateway"],
    _disruptive("Move the Slurm controller"): ["batch.node"],
    _disruptive("Disks of the SAN and of SBD"): ["san.luns.*", "cluster.sbd.disks.*"],
    _fixed("Disks of the SAN and of SBD"): _paths_in("cluster.sbd", "watchdog_timeout msgwait"),
    _fixed("The front-end and the CA"): ["nodes.NAME.roles", "node_defaults.roles"],
    _fixed("Isolate VMs", "network"): ["opennebula.isolate_vms"],
    _fixed("Rename a node"): ["nodes.NAME"],
    _fixed("The database"): ["opennebula.database", "mariadb.mode", "mariadb.nodes"],
    _fixed("Releases"): ["opennebula.version", "install.release", "nodes.NAME.release"],
    _fixed("The site name and domain"): ["site.name", "site.domain"],
    _fixed("The HA pair"): _paths_in("ha", "engine nodes links services volumes.*"),
    _fixed("The hypervisor cluster"): _paths_in("cluster", "name nodes links arbitrator"),
    _fixed("The SAN"): _paths_in("san", "driver volume_group filesystem.name filesystem.mount"),
    _fixed("NFS mounts"): _paths_in("nfs.NAME", "source mount"),
    _fixed("The datastore directory"): ["opennebula.settings.DATASTORE_LOCATION"],
    _fixed("Datastores"): [
        "opennebula.datastores", *_paths_in("ceph", "pool fsid"),
        *_paths_in(_DATASTORE, "type ds_mad tm_mad"),
        *_paths_in(f"{_DATASTORE}.attributes",
                   "POOL_NAME ISCSI_HOST GLUSTER_VOLUME LVM_THIN_ENABLE"),
        *_paths_in(f"{_DATASTORE}.attributes", "NFS_AUTO_ENABLE NFS_AUTO_HOST NFS_AUTO_PATH"),
        *_paths_in(f"{_DATASTORE}.attributes", "RSYNC_HOST"),
        *_paths_in(f"{_DATASTORE}.attributes",
                   "RESTIC_BACKEND RESTIC_SFTP_SERVER RESTIC_S3_BUCKET"),
        *_paths_in(f"{_DATASTORE}.attributes", "RESTIC_S3_ENDPOINT RESTIC_PASSWORD BRIDGE_LIST"),
    ],
    _fixed("Images"): _paths_in(_IMAGE, "datastore path format persistent"),
    _fixed("Virtual networks", "network"): [
        *_paths_in("networks.NAME", "vlan nat ipv4.vm_ranges.* ipv6.vm_ranges.*"),
        *_paths_in(_NETWORK, "network vn_mad bridge ranges.*"),
        *_paths_in(f"{_NETWORK}.attributes", "VN_MAD BRIDGE PHYDEV VLAN_ID AUTOMATIC_VLAN_ID"),
        *_server_paths("attach.*"),
    ],
}
# fmt: on


def on_change(path: Sequence[str]) -> OnChange | None:
    """Return the change policy of the longest pattern that matches a setting's path.

    In a pattern, ``NAME`` matches any key, and a final ``.*`` matches everything below. Return None
    if no pattern matches, as for a section whose settings have different policies.
    """
    policies_by_depth = {}
    for policy, patterns in CHANGE_POLICIES.items():
        for pattern in patterns:
            pattern_keys = pattern.removesuffix(".*").split(".")
            compared = path[: len(pattern_keys)] if pattern.endswith(".*") else path
            pairs = zip(pattern_keys, compared, strict=False)
            if len(pattern_keys) == len(compared) and all(
                key in ("NAME", part) for key, part in pairs
            ):
                policies_by_depth[len(pattern_keys)] = policy
    return policies_by_depth[max(policies_by_depth)] if policies_by_depth else None
