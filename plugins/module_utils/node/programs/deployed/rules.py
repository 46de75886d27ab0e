"""Rules that detect unsafe changes to settings whose deployed value this node is using.

Each rule takes one option of the module ``b2ct.cloud.deployed``, and yields an ``Edit`` for each
change that must be refused.
"""

import json
import os
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from ...network_drivers import NAT_BRIDGE
from . import numbers, state

PROCEDURES = "docs/guides/change-settings.md"
#: Stands for this node's name in the path of a setting.
THIS_NODE = "NODE"
_PAIR = "the running HA pair"
_CLUSTER = "the running cluster"
_DATA_DIRS = {"opennebula": "/var/lib/one/", "mariadb": "/var/lib/mysql/"}


class Edit(NamedTuple):
    """An unsafe change to a setting of site.yml, whose deployed value is still in use."""

    setting: "tuple[str, ...]"
    old: str
    new: str
    used_by: str
    #: Replaces the default message.
    explanation: str = ""
    remedy: str = ""

    def __str__(self) -> str:
        change = f"{'.'.join(self.setting)} changes from {self.old} to {self.new}"
        text = self.explanation or f"{change}, but the old value is in use by {self.used_by}"
        return f"{text} ({self.remedy})" if self.remedy else text


def _check_hostname(new: str) -> "Iterator[Edit]":
    """Refuse a new host name or domain while VMs, the HA pair or a cluster use the old one.

    A new domain matters only to a running HA pair whose DRBD resources lack the new full name.
    """
    old = state.hostname()
    if new.lower() in ("", old.lower()):
        return
    old_name, _, old_domain = old.lower().partition(".")
    new_name, _, new_domain = new.lower().partition(".")
    etc_hosts = state.etc_hosts()
    if (
        new_name in etc_hosts and old_name not in etc_hosts
    ):  # the node was renamed by hand, not in site.yml
        return
    running_pair = state.pair_engine() and _PAIR
    if old_name != new_name:
        used_by = state.vms() or running_pair or (state.corosync_conf() and _CLUSTER)
        if used_by:
            yield Edit(("nodes", THIS_NODE), old_name, new_name, used_by)
    elif running_pair and f"on {new} {{" not in state.read_files("/etc/drbd.d/*.res"):
        yield Edit(("site", "domain"), old_domain or "none", new_domain or "none", running_pair)


def _check_pair_engine(new: str) -> "Iterator[Edit]":
    """Refuse to switch a running HA pair to another engine."""
    old = state.pair_engine()
    if old not in ("", new):
        yield Edit(("ha", "engine"), old, new, _PAIR)


def _check_groups(groups: "list[str]") -> "Iterator[Edit]":
    """Refuse to remove the node from a cluster, SAN, front-end or NAT network in use.

    ``groups`` are the node's desired inventory groups. The firewall would close the ports of a
    cluster that the node leaves, and the other members would fence the node.
    """
    engines = [engine for engine in ("heartbeat", "pacemaker") if f"pair_{engine}" in groups]
    yield from _check_pair_engine(engines[0] if engines else "none")
    is_member = state.corosync_conf() and state.pair_engine() != "pacemaker"
    if is_member and not {"cluster", "pair_pacemaker"}.intersection(groups):
        yield Edit(("cluster", "nodes"), "member", "no member", _CLUSTER)
    elif "san" not in groups:
        yield from _check_gfs2({"driver": "none"})
    # A single member may leave once it has no active volume.
    if "san" not in groups and any(state.node_path("/dev").glob("vg-one-*/*")):
        yield from _check_lvm({"driver": "none"})
    if "control" not in groups and state.runs_oned():
        yield Edit(("nodes", THIS_NODE, "roles"), "control", "other roles", "oned")
    if state.has_nat() and {"control", "hypervisor"}.isdisjoint(groups):
        vms = state.bridged_vms(NAT_BRIDGE)
        if vms:
            edit = Edit(("nodes", THIS_NODE, "roles"), "hypervisor", "other roles", vms)
            yield edit._replace(remedy="it would leave the NAT network, so drain it first")


def _check_nat(is_enabled: bool) -> "Iterator[Edit]":
    """Refuse to turn off NAT while running VMs are connected to the NAT bridge.

    This rule is for plain Ansible. ``b2ct deploy`` asks oned, which also knows the VMs that are
    off.
    """
    vms = state.bridged_vms(NAT_BRIDGE)
    if vms and state.has_nat() and not is_enabled:
        yield Edit(("networks", "NAME", "nat"), "true", "false", vms)


def _check_bridges(interfaces: "list[dict[str, Any]]") -> "Iterator[Edit]":
    """Refuse to drop a bridge that has running VMs: the role network would delete it."""
    names = {interface["name"] for interface in interfaces}
    for bridge in state.bridges():
        vms = state.bridged_vms(bridge)
        if vms and names and bridge not in names:
            yield Edit(("nodes", THIS_NODE, "attach"), f"the bridge {bridge}", "none", vms)


def _check_heartbeat_links(links: "list[dict[str, str]]") -> "Iterator[Edit]":
    """Refuse to change all Heartbeat links at once while the peer is running.

    Heartbeat is bound to its interfaces, and the firewall admits only the peer's new address.
    """
    old = dict(re.findall(r"^ucast (\S+) (\S+)", state.heartbeat_conf(), re.MULTILINE))
    new = {link["interface"]: link["peer"] for link in links}
    if not old or old.items() & new.items() or state.is_heartbeat_alone():
        return
    if old.keys() == new.keys():
        yield Edit(("ha", "links"), ", ".join(old.values()), ", ".join(new.values()), _PAIR)
    else:
        yield Edit(("ha", "links"), ", ".join(old), ", ".join(new), _PAIR)


def _check_pair_volumes(volumes: "list[dict[str, str]]") -> "Iterator[Edit]":
    """Refuse to change a running HA volume's mount point or file system.

    Also refuse to drop a volume that holds data of OpenNebula or MariaDB.
    """
    deployed = state.pair_mounts()
    for volume in volumes:
        name = volume["resource"]
        for key, old in zip(("mount", "filesystem"), deployed.get(name, ())):
            if old != volume[key]:
                yield Edit(("ha", "volumes", name, key), old, volume[key], _PAIR)
    for name in sorted(deployed.keys() - {volume["resource"] for volume in volumes}):
        mount, _ = deployed[name]
        if f"{mount}/".startswith(tuple(_DATA_DIRS.values())) and not state.is_empty(mount):
            used_by = f"the files in {mount}"
            yield Edit(("ha", "volumes"), f"a list with {name}", "one without it", used_by)


def _check_pair_units(units: "list[str]") -> "Iterator[Edit]":
    """Refuse to take a service out of the HA pair while its data are on a DRBD volume.

    The service would run on a node that may not have the volume.
    """
    dropped = state.pair_services() - {unit.partition(".")[0] for unit in units}
    for service in sorted(dropped & _DATA_DIRS.keys()):
        for mount, _ in state.pair_mounts().values():
            if _DATA_DIRS[service].startswith(f"{mount}/"):
                old = f"a list with {service}"
                yield Edit(("ha", "services"), old, "one without it", f"the DRBD volume {mount}")


def _check_drbd_nodes(nodes: "list[dict[str, str]]") -> "Iterator[Edit]":
    """Refuse to replace a node of a running HA pair.

    A node that is no longer in site.yml is not queried, but would fence this node.
    """
    old = set(re.findall(r"(?m)^\s+on ([^\s.]+)\S* \{", state.read_files("/etc/drbd.d/*.res")))
    new = {node["name"].partition(".")[0] for node in nodes}
    if old and new - old and state.pair_engine():
        yield Edit(("ha", "nodes"), ", ".join(sorted(old)), ", ".join(sorted(new)), _PAIR)


def _check_drbd_minors(resources: "list[dict[str, Any]]") -> "Iterator[Edit]":
    """Refuse a volume list whose DRBD minors differ from those that the volumes keep.

    The firewall opens only the ports of the desired minors.
    """
    desired = {resource["name"]: int(resource["minor"]) for resource in resources}
    deployed = state.drbd_minors()
    kept = numbers.keep_numbers(desired, deployed)
    if set(kept.values()) != set(desired.values()):
        yield Edit(("ha", "volumes"), _format_minors(deployed), _format_minors(desired), "DRBD")


def _format_minors(minors: "dict[str, int]") -> str:
    return ", ".join(f"{name} (drbd{minor})" for name, minor in minors.items())


def _check_cluster_name(new: str) -> "Iterator[Edit]":
    """Refuse to rename a running Corosync cluster."""
    old = state.first_match(r"cluster_name: (\S+)", state.corosync_conf())
    if old not in ("", new):
        section = "site" if state.pair_engine() == "pacemaker" else "cluster"
        yield Edit((section, "name"), old, new, _CLUSTER)


def _check_arbitrator(new: str) -> "Iterator[Edit]":
    """Refuse to add, remove or replace the arbitrator of a running cluster.

    Members that count votes differently, or ask different arbitrators, could both have quorum.
    """
    settings = state.corosync_conf()
    old = state.first_match(r"^\s+host: (\S+)", settings)
    if settings and old != new:
        yield Edit(("cluster", "arbitrator"), old or "none", new or "none", _CLUSTER)


def _check_cluster_members(members: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse to change a Corosync link's address, or to drop a running member.

    A running Corosync can add and remove links, but cannot change the address of a link.
    """
    name = state.hostname().partition(".")[0]
    _, old = state.corosync_members().get(name, (0, []))
    new = members.get(name, {}).get("addresses", [])
    if state.corosync_conf() and old[: len(new)] != new[: len(old)]:
        section = "ha" if state.pair_engine() == "pacemaker" else "cluster"
        yield Edit((section, "links"), ", ".join(old), ", ".join(new), _CLUSTER)
    yield from _check_dropped_members(members)


def _check_dropped_members(members: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse to drop a cluster member that is still running.

    It would be split off, and either side might fence the other.
    """
    dropped = state.corosync_members().keys() - members.keys()
    if not dropped or not state.corosync_conf() or state.pair_engine() == "pacemaker":
        return
    exit_code, joined = state.run_command("crm_node", "--partition")
    if exit_code == 0:  # if the query fails, any of them may still be running
        dropped &= set(joined.split())
    for name in sorted(dropped):
        yield Edit(("cluster", "nodes"), f"a list with {name}", "one without it", _CLUSTER)


def _check_san(new: "dict[str, str]") -> "Iterator[Edit]":
    """Refuse changes to the SAN settings that would abandon GFS2 files or LVM volumes."""
    yield from _check_gfs2(new)
    yield from _check_lvm(new)


def _check_lvm(new: "dict[str, str]") -> "Iterator[Edit]":
    """Refuse another SAN driver or volume group while OpenNebula has LVM volumes.

    This applies only if the role san has written its ``hints`` line into lvm.conf; otherwise the
    volume groups are the admin's. A SAN with GFS2 (the Pacemaker resource ``shared-files``) is left
    to :func:`_check_gfs2`.
    """
    if '\thints = "none"' not in state.read_files("/etc/lvm/lvm.conf").splitlines():
        return
    if "shared-files" in state.pacemaker_resources():
        return
    _, listing = state.run_command(
        "lvs", "--readonly", "--noheadings", "--options", "vg_name,lv_name"
    )
    used_groups = set(re.findall(r"(?m)^\s*(vg-one-\d+)\s+\w+-one-\d", listing))
    if not used_groups:
        return
    old = ", ".join(sorted(used_groups))
    used_by = f"the logical volumes in {old}"
    group = new.get("volume_group", "")
    _, groups = state.run_command("vgs", "--readonly", "--noheadings", "--options", "vg_name")
    if group in set(groups.split()) - used_groups:  # the others were added by hand
        return
    if new["driver"] != "lvm":
        yield Edit(("san", "driver"), "lvm", new["driver"], used_by)
    elif group not in used_groups:
        yield Edit(("san", "volume_group"), old, group, used_by)


def _check_gfs2(new: "dict[str, str]") -> "Iterator[Edit]":
    """Refuse to move, rename or drop the GFS2 file system, unless it is mounted and empty.

    ``new`` has the desired SAN settings. The deployed ones are read from the Pacemaker resource
    that mounts GFS2.
    """
    resource = state.pacemaker_resources().get("shared-files")
    if resource is None:
        return
    mount = resource["directory"]
    volume_group, name = resource["device"].split("/")[-2:]
    old = {"driver": "gfs2"}
    if new["driver"] == "gfs2":
        old = {"volume_group": volume_group, "name": name, "mount": mount}
    changed = [key for key, value in old.items() if value != new[key]]
    if not changed or (mount in state.mounts("gfs2") and state.is_empty(mount)):
        return
    for key in changed:
        section = ("san", "filesystem") if key in ("name", "mount") else ("san",)
        yield Edit((*section, key), old[key], new[key], f"the files on GFS2 in {mount}")


def _check_galera_name(new: str) -> "Iterator[Edit]":
    """Refuse to rename the Galera cluster while this node is a member."""
    text = state.read_files("/etc/mysql/mariadb.conf.d/*b2ct.cnf") + state.read_files(
        "/etc/my.cnf.d/*b2ct.cnf"
    )
    old = state.first_match(r"^wsrep-cluster-name = (\S+)", text)
    # Galera has this file while it is a member.
    if old not in ("", new) and state.node_path("/var/lib/mysql/gvwstate.dat").exists():
        yield Edit(("site", "name"), old, new, "the running Galera cluster")


def _check_db_backend(new: str) -> "Iterator[Edit]":
    """Refuse to switch between SQLite and MariaDB once OpenNebula has data."""
    pattern = r'^\s*DB\s*=[^\]]*?BACKEND\s*=\s*"?([a-z]+)'
    old = state.first_match(pattern, state.read_files("/etc/one/oned.conf"))
    # A reinstalled node can have the package's oned.conf beside a kept /var/lib/one.
    has_data = old != "sqlite" or state.node_path("/var/lib/one/one.db").exists()
    if state.has_cloud() and has_data and old not in ("", new):
        old, new = (backend.replace("mysql", "mariadb") for backend in (old, new))
        yield Edit(("opennebula", "database"), old, new, "OpenNebula's data")


def _check_datastore_path(new: str) -> "Iterator[Edit]":
    """Refuse to change DATASTORE_LOCATION once images or VMs exist."""
    text = state.read_files("/etc/one/oned.conf")
    # Until b2ct has changed it, the file may be that of a package that was just installed.
    if not state.has_cloud() or not ("# Changed by b2ct" in text or state.runs_oned()):
        return
    old = state.first_match(r'^\s*DATASTORE_LOCATION\s*=\s*"?([^"\s#]+)', text) or state.DATASTORES
    new = new or _original_location(text, old)
    if os.path.realpath(state.node_path(old)) == os.path.realpath(state.node_path(new)):
        return
    if any(state.node_path("/var/lib/one/vms").glob("[0-9]*")) or not state.is_empty(old):
        yield Edit(("opennebula", "settings", "DATASTORE_LOCATION"), old, new, "images or VMs")


def _original_location(oned_conf: str, current: str) -> str:
    """Return the value that DATASTORE_LOCATION gets back when site.yml no longer sets it.

    When the module oned_conf changes a setting, it notes the original value in a comment, as JSON.
    Without such a comment, the current value stays.
    """
    note = state.first_match(r'^# Changed by b2ct[^:]*: (\["DATASTORE_LOCATION".*)', oned_conf)
    if not note:
        return current
    return str(json.loads(note)[1] or state.DATASTORES).strip('"')


def _check_nfs_mounts(mounts: "list[dict[str, str]]") -> "Iterator[Edit]":
    """Refuse a new source for a mounted NFS share, and a mount that would hide local files."""
    mounted = state.mounts("nfs", "nfs4")
    for mount in mounts:
        old = mounted.get(mount["path"], mount["source"])
        section = ("nfs", mount.get("name", "NAME"))
        if old != mount["source"]:
            yield Edit((*section, "source"), old, mount["source"], f"the mount at {mount['path']}")
        hidden = state.hidden_by_mount(mount["path"])
        if hidden:
            yield Edit((*section, "mount"), "a local folder", mount["path"], f"files like {hidden}")


BY_OPTION: "dict[str, Callable[[Any], Iterator[Edit]]]" = {
    "hostname": _check_hostname,
    "groups": _check_groups,
    "nat": _check_nat,
    "interfaces": _check_bridges,
    "pair_engine": _check_pair_engine,
    "pair_links": _check_heartbeat_links,
    "pair_volumes": _check_pair_volumes,
    "pair_units": _check_pair_units,
    "drbd_nodes": _check_drbd_nodes,
    "drbd_resources": _check_drbd_minors,
    "cluster_name": _check_cluster_name,
    "cluster_members": _check_cluster_members,
    "cluster_arbitrator_address": _check_arbitrator,
    "san": _check_san,
    "galera_name": _check_galera_name,
    "db_backend": _check_db_backend,
    "datastore_location": _check_datastore_path,
    "nfs_mounts": _check_nfs_mounts,
}
