"""The edits that one node can judge by itself. Each rule takes one option of the module."""

import json
import os
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from ...network_drivers import NAT_BRIDGE
from . import numbers, state

PROCEDURES = "docs/guides/change-settings.md"
#: In the path of a setting, the name of this node.
THIS_NODE = "NODE"
_PAIR = "the running HA pair"
_CLUSTER = "the running cluster"
_FOLDERS = {"opennebula": "/var/lib/one/", "mariadb": "/var/lib/mysql/"}


class Edit(NamedTuple):
    """A setting of site.yml whose deployed value is in use."""

    setting: "tuple[str, ...]"
    old: str
    new: str
    used_by: str
    #: Replaces the usual sentence.
    explanation: str = ""
    remedy: str = ""

    def __str__(self) -> str:
        change = f"{'.'.join(self.setting)} changes from {self.old} to {self.new}"
        text = self.explanation or f"{change}, but the old value is in use by {self.used_by}"
        return f"{text} ({self.remedy})" if self.remedy else text


def _hostname(new: str) -> "Iterator[Edit]":
    old = state.hostname()
    if new.lower() in ("", old.lower()):
        return
    old_name, _, old_domain = old.lower().partition(".")
    new_name, _, new_domain = new.lower().partition(".")
    known = state.etc_hosts()
    if new_name in known and old_name not in known:  # the node was renamed by hand, not in site.yml
        return
    pair = state.pair_engine() and _PAIR
    if old_name != new_name:
        used_by = state.vms() or pair or (state.corosync_conf() and _CLUSTER)
        if used_by:
            yield Edit(("nodes", THIS_NODE), old_name, new_name, used_by)
    elif pair and f"on {new} {{" not in state.read("/etc/drbd.d/*.res"):
        yield Edit(("site", "domain"), old_domain or "none", new_domain or "none", pair)


def _pair_engine(new: str) -> "Iterator[Edit]":
    old = state.pair_engine()
    if old not in ("", new):
        yield Edit(("ha", "engine"), old, new, _PAIR)


def _groups(groups: "list[str]") -> "Iterator[Edit]":
    """The firewall closes the ports of a cluster that the node leaves, and the others fence it."""
    engines = [engine for engine in ("heartbeat", "pacemaker") if f"pair_{engine}" in groups]
    yield from _pair_engine(engines[0] if engines else "none")
    is_member = state.corosync_conf() and state.pair_engine() != "pacemaker"
    if is_member and not {"cluster", "pair_pacemaker"}.intersection(groups):
        yield Edit(("cluster", "nodes"), "member", "no member", _CLUSTER)
    elif "san" not in groups:
        yield from _gfs2({"driver": "none"})
    # A single member may leave once it has no active volume.
    if "san" not in groups and any(state.at("/dev").glob("vg-one-*/*")):
        yield from _lvm({"driver": "none"})
    if "control" not in groups and state.runs_oned():
        yield Edit(("nodes", THIS_NODE, "roles"), "control", "other roles", "oned")
    if state.has_nat() and {"control", "hypervisor"}.isdisjoint(groups):
        vms = state.bridged_vms(NAT_BRIDGE)
        if vms:
            edit = Edit(("nodes", THIS_NODE, "roles"), "hypervisor", "other roles", vms)
            yield edit._replace(remedy="it would leave the NAT network, so drain it first")


def _nat(is_wanted: bool) -> "Iterator[Edit]":
    """For plain Ansible. ``b2ct deploy`` asks oned, which also knows the VMs that are off."""
    vms = state.bridged_vms(NAT_BRIDGE)
    if vms and state.has_nat() and not is_wanted:
        yield Edit(("networks", "NAME", "nat"), "true", "false", vms)


def _interfaces(interfaces: "list[dict[str, Any]]") -> "Iterator[Edit]":
    """The role network deletes the bridges that are no longer listed."""
    names = {interface["name"] for interface in interfaces}
    for bridge in state.bridges():
        vms = state.bridged_vms(bridge)
        if vms and names and bridge not in names:
            yield Edit(("nodes", THIS_NODE, "attach"), f"the bridge {bridge}", "none", vms)


def _heartbeat_links(links: "list[dict[str, str]]") -> "Iterator[Edit]":
    """Heartbeat is bound to its interfaces, and the firewall admits only the peer's new address."""
    old = dict(re.findall(r"^ucast (\S+) (\S+)", state.heartbeat_conf(), re.MULTILINE))
    new = {link["interface"]: link["peer"] for link in links}
    if not old or old.items() & new.items() or state.is_heartbeat_alone():
        return
    if old.keys() == new.keys():
        yield Edit(("ha", "links"), ", ".join(old.values()), ", ".join(new.values()), _PAIR)
    else:
        yield Edit(("ha", "links"), ", ".join(old), ", ".join(new), _PAIR)


def _pair_volumes(volumes: "list[dict[str, str]]") -> "Iterator[Edit]":
    deployed = state.pair_mounts()
    for volume in volumes:
        name = volume["resource"]
        for key, old in zip(("mount", "filesystem"), deployed.get(name, ())):
            if old != volume[key]:
                yield Edit(("ha", "volumes", name, key), old, volume[key], _PAIR)
    for name in sorted(deployed.keys() - {volume["resource"] for volume in volumes}):
        mount, _ = deployed[name]
        if f"{mount}/".startswith(tuple(_FOLDERS.values())) and not state.is_empty(mount):
            used_by = f"the files in {mount}"
            yield Edit(("ha", "volumes"), f"a list with {name}", "one without it", used_by)


def _pair_units(units: "list[str]") -> "Iterator[Edit]":
    """A service that leaves the pair would run on a node that may not have its volume."""
    dropped = state.pair_services() - {unit.partition(".")[0] for unit in units}
    for service in sorted(dropped & _FOLDERS.keys()):
        for mount, _ in state.pair_mounts().values():
            if _FOLDERS[service].startswith(f"{mount}/"):
                old = f"a list with {service}"
                yield Edit(("ha", "services"), old, "one without it", f"the DRBD volume {mount}")


def _drbd_nodes(nodes: "list[dict[str, str]]") -> "Iterator[Edit]":
    """A node that is no longer in site.yml is not asked, but would fence this one."""
    old = set(re.findall(r"(?m)^\s+on ([^\s.]+)\S* \{", state.read("/etc/drbd.d/*.res")))
    new = {node["name"].partition(".")[0] for node in nodes}
    if old and new - old and state.pair_engine():
        yield Edit(("ha", "nodes"), ", ".join(sorted(old)), ", ".join(sorted(new)), _PAIR)


def _drbd_resources(resources: "list[dict[str, Any]]") -> "Iterator[Edit]":
    """The firewall opens only the ports of the wanted minors."""
    wanted = {resource["name"]: int(resource["minor"]) for resource in resources}
    deployed = state.drbd_minors()
    kept = numbers.keep_numbers(wanted, deployed)
    if set(kept.values()) != set(wanted.values()):
        yield Edit(("ha", "volumes"), _devices(deployed), _devices(wanted), "DRBD")


def _devices(minors: "dict[str, int]") -> str:
    return ", ".join(f"{name} (drbd{minor})" for name, minor in minors.items())


def _cluster_name(new: str) -> "Iterator[Edit]":
    old = state.first_match(r"cluster_name: (\S+)", state.corosync_conf())
    if old not in ("", new):
        section = "site" if state.pair_engine() == "pacemaker" else "cluster"
        yield Edit((section, "name"), old, new, _CLUSTER)


def _cluster_arbitrator(new: str) -> "Iterator[Edit]":
    """Members that count votes differently, or ask different arbitrators, could both go on."""
    settings = state.corosync_conf()
    old = state.first_match(r"^\s+host: (\S+)", settings)
    if settings and old != new:
        yield Edit(("cluster", "arbitrator"), old or "none", new or "none", _CLUSTER)


def _cluster_members(members: "dict[str, Any]") -> "Iterator[Edit]":
    """A running Corosync can add and remove links, but cannot give one another address."""
    name = state.hostname().partition(".")[0]
    _, old = state.corosync_members().get(name, (0, []))
    new = members.get(name, {}).get("addresses", [])
    if state.corosync_conf() and old[: len(new)] != new[: len(old)]:
        section = "ha" if state.pair_engine() == "pacemaker" else "cluster"
        yield Edit((section, "links"), ", ".join(old), ", ".join(new), _CLUSTER)
    yield from _dropped_members(members)


def _dropped_members(members: "dict[str, Any]") -> "Iterator[Edit]":
    """A member that still runs would be split off, and either side may fence the other."""
    dropped = state.corosync_members().keys() - members.keys()
    if not dropped or not state.corosync_conf() or state.pair_engine() == "pacemaker":
        return
    code, joined = state.output("crm_node", "--partition")
    if code == 0:  # without an answer, each of them may still run
        dropped &= set(joined.split())
    for name in sorted(dropped):
        yield Edit(("cluster", "nodes"), f"a list with {name}", "one without it", _CLUSTER)


def _san(new: "dict[str, str]") -> "Iterator[Edit]":
    yield from _gfs2(new)
    yield from _lvm(new)


def _lvm(new: "dict[str, str]") -> "Iterator[Edit]":
    """The role san has written this line of lvm.conf. Without it, the groups are the admin's."""
    if '\thints = "none"' not in state.read("/etc/lvm/lvm.conf").splitlines():
        return
    if "shared-files" in state.pacemaker_resources():
        return
    _, listing = state.output("lvs", "--readonly", "--noheadings", "--options", "vg_name,lv_name")
    used_groups = set(re.findall(r"(?m)^\s*(vg-one-\d+)\s+\w+-one-\d", listing))
    if not used_groups:
        return
    old = ", ".join(sorted(used_groups))
    used_by = f"the logical volumes in {old}"
    group = new.get("volume_group", "")
    _, groups = state.output("vgs", "--readonly", "--noheadings", "--options", "vg_name")
    if group in set(groups.split()) - used_groups:  # the others were added by hand
        return
    if new["driver"] != "lvm":
        yield Edit(("san", "driver"), "lvm", new["driver"], used_by)
    elif group not in used_groups:
        yield Edit(("san", "volume_group"), old, group, used_by)


def _gfs2(new: "dict[str, str]") -> "Iterator[Edit]":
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


def _galera_name(new: str) -> "Iterator[Edit]":
    text = state.read("/etc/mysql/mariadb.conf.d/*b2ct.cnf") + state.read("/etc/my.cnf.d/*b2ct.cnf")
    old = state.first_match(r"^wsrep-cluster-name = (\S+)", text)
    # Galera has this file while it is a member.
    if old not in ("", new) and state.at("/var/lib/mysql/gvwstate.dat").exists():
        yield Edit(("site", "name"), old, new, "the running Galera cluster")


def _db_backend(new: str) -> "Iterator[Edit]":
    pattern = r'^\s*DB\s*=[^\]]*?BACKEND\s*=\s*"?([a-z]+)'
    old = state.first_match(pattern, state.read("/etc/one/oned.conf"))
    # A reinstalled node can have the package's oned.conf beside a kept /var/lib/one.
    has_data = old != "sqlite" or state.at("/var/lib/one/one.db").exists()
    if state.has_cloud() and has_data and old not in ("", new):
        old, new = (backend.replace("mysql", "mariadb") for backend in (old, new))
        yield Edit(("opennebula", "database"), old, new, "OpenNebula's data")


def _datastore_location(new: str) -> "Iterator[Edit]":
    text = state.read("/etc/one/oned.conf")
    # Until b2ct has changed it, the file may be that of a package that was just installed.
    if not state.has_cloud() or not ("# Changed by b2ct" in text or state.runs_oned()):
        return
    old = state.first_match(r'^\s*DATASTORE_LOCATION\s*=\s*"?([^"\s#]+)', text) or state.DATASTORES
    new = new or _without_setting(text, old)
    if os.path.realpath(state.at(old)) == os.path.realpath(state.at(new)):
        return
    if any(state.at("/var/lib/one/vms").glob("[0-9]*")) or not state.is_empty(old):
        yield Edit(("opennebula", "settings", "DATASTORE_LOCATION"), old, new, "images or VMs")


def _without_setting(oned_conf: str, present: str) -> str:
    """Return DATASTORE_LOCATION after the module oned_conf has undone its own change, if any."""
    note = state.first_match(r'^# Changed by b2ct[^:]*: (\["DATASTORE_LOCATION".*)', oned_conf)
    if not note:
        return present
    return str(json.loads(note)[1] or state.DATASTORES).strip('"')


def _nfs_mounts(mounts: "list[dict[str, str]]") -> "Iterator[Edit]":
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
    "hostname": _hostname,
    "groups": _groups,
    "nat": _nat,
    "interfaces": _interfaces,
    "pair_engine": _pair_engine,
    "pair_links": _heartbeat_links,
    "pair_volumes": _pair_volumes,
    "pair_units": _pair_units,
    "drbd_nodes": _drbd_nodes,
    "drbd_resources": _drbd_resources,
    "cluster_name": _cluster_name,
    "cluster_members": _cluster_members,
    "cluster_arbitrator_address": _cluster_arbitrator,
    "san": _san,
    "galera_name": _galera_name,
    "db_backend": _db_backend,
    "datastore_location": _datastore_location,
    "nfs_mounts": _nfs_mounts,
}
