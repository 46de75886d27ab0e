"""The rules for shared disks: those of the SAN, of SBD and of Ceph."""

import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from ...lists import short_list
from . import state
from .rules import Edit

_CEPH_CONF = "/etc/ceph/b2ct.conf"


def _devices(wwids: "Iterable[str]") -> "set[Path]":
    """Return the devices of some disks. udev's links wwn-0x... lack a WWID's first digit."""
    endings = tuple(wwid[1:] for wwid in wwids)
    links = state.at("/dev/disk/by-id").glob("*")
    return {link.resolve() for link in links if link.name.endswith(endings)}


def _dropped(setting: "tuple[str, ...]", device: str, used_by: str) -> Edit:
    return Edit(setting, f"a list with {device}", "one without it", used_by)


def _san_luns(san: "dict[str, Any]") -> "Iterator[Edit]":
    """A LUN that is no longer listed loses its multipath settings, but keeps its data."""
    wanted = {lun["wwid"] for lun in san["luns"].values()}
    deployed = set(re.findall(r"wwid (\S+)\s+alias", state.read("/etc/multipath.conf")))
    if deployed and deployed <= wanted:
        return
    group = san["volume_group"]
    query = ("--readonly", "--noheadings", "--options", "pv_name", "--select", f"vg_name={group}")
    _, listing = state.output("pvs", *query)
    members = {state.at(name).resolve(): name for name in re.findall(r"/dev/\S+", listing)}
    unlisted = members.keys() - _devices(wanted)
    # An admin may have added disks by hand. Without multipath, only a replacement shows an edit.
    if deployed:
        unlisted &= _devices(deployed)
    elif all(members.keys() & _devices([wwid]) for wwid in wanted):
        return
    for device in sorted(unlisted):
        yield _dropped(("san", "luns"), members[device], f"the volume group {group}")


def _sbd(sbd: "dict[str, Any]") -> "Iterator[Edit]":
    """A running SBD watches its old disks, so fencing through others would only seem to work."""
    settings = state.read("/etc/default/sbd") + state.read("/etc/sysconfig/sbd")
    deployed = state.first_match(r'^SBD_DEVICE="(.*)"', settings)
    disks = sbd["disks"].items()
    names = {device: name for name, disk in disks for device in _devices([disk["wwid"]])}
    for device in filter(None, deployed.split(";")):
        code, header = state.output("sbd", "-d", device, "dump")
        if code:  # a lost disk may be replaced
            continue
        name = names.get(state.at(device).resolve())
        if name:
            yield from _sbd_timeouts(sbd, name, header)
        elif state.runs("sbd"):
            yield _dropped(("cluster", "sbd", "disks"), device, "the running SBD")


def _without_sbd(is_without: bool) -> "Iterator[Edit]":
    """SBD's disks would lose their multipath names, and Corosync does not start without SBD."""
    is_ours = state.at("/etc/systemd/system/sbd.service.d/b2ct.conf").exists()
    is_required = state.at("/etc/systemd/system/corosync.service.requires/sbd.service").is_symlink()
    if is_without and is_ours and is_required:
        yield Edit(("cluster", "sbd", "disks"), "a list of disks", "none", "the enabled SBD")


def _sbd_timeouts(sbd: "dict[str, Any]", disk: str, header: str) -> "Iterator[Edit]":
    mark = "SBD " + state.first_match(r"^UUID\s*:\s*(\S+)", header)
    if not state.runs("sbd") and sbd["erase"].get(disk, "").startswith(mark):
        return
    for key, label in (("watchdog_timeout", "watchdog"), ("msgwait", "msgwait")):
        old = state.first_match(rf"^Timeout \({label}\)\s*:\s*(\d+)", header)
        new = str(sbd[key])
        if old not in ("", new):
            edit = Edit(("cluster", "sbd", key), old, new, f"the header of {disk}")
            remedy = f"Stop all members, and write under cluster.sbd: erase: {{{disk}: '{mark}'}}"
            yield edit._replace(explanation=f"{edit}. {remedy}")


def _ceph(ceph: "dict[str, Any]") -> "Iterator[Edit]":
    """Ask the old cluster for OpenNebula's images and disks. An unreachable one is not empty."""
    settings = state.read(_CEPH_CONF)
    old = state.first_match(r"^fsid = (\S+)", settings)
    if old.lower() in ("", ceph["fsid"].lower()):
        return
    user = state.first_match(r"--id (\S+)", settings)
    for pool in ceph["pools"]:
        code, listing = state.output("rbd", "--conf", _CEPH_CONF, "--id", user, "ls", pool)
        volumes = re.findall(r"(?m)^one-\S+", listing)
        if code or volumes:
            contents = "which cannot be listed" if code else f"with {short_list(volumes)}"
            yield Edit(("ceph", "fsid"), old, ceph["fsid"], f"the pool {pool} ({contents})")


BY_OPTION: "dict[str, Callable[[Any], Iterator[Edit]]]" = {
    "san_luns": _san_luns,
    "sbd": _sbd,
    "without_sbd": _without_sbd,
    "ceph": _ceph,
}
