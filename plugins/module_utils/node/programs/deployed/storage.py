"""Rules that detect unsafe changes to the settings of shared disks: SAN, SBD and Ceph."""

import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from ...lists import short_list
from . import state
from .rules import Edit

_CEPH_CONF = "/etc/ceph/b2ct.conf"


def _devices_by_wwid(wwids: "Iterable[str]") -> "set[Path]":
    """Return the block devices with these WWIDs.

    The first digit of each WWID is ignored, because udev's ``wwn-0x...`` links omit it.
    """
    suffixes = tuple(wwid[1:] for wwid in wwids)
    links = state.node_path("/dev/disk/by-id").glob("*")
    return {link.resolve() for link in links if link.name.endswith(suffixes)}


def _dropped_device_edit(setting: "tuple[str, ...]", device: str, used_by: str) -> Edit:
    """Return the ``Edit`` for a device that is in use but no longer listed in a setting."""
    return Edit(setting, f"a list with {device}", "one without it", used_by)


def _check_san_luns(san: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse to drop a LUN that is still part of the volume group.

    An unlisted LUN would lose its multipath settings, but keep its data.
    """
    desired = {lun["wwid"] for lun in san["luns"].values()}
    deployed = set(re.findall(r"wwid (\S+)\s+alias", state.read_files("/etc/multipath.conf")))
    if deployed and deployed <= desired:
        return
    group = san["volume_group"]
    query = ("--readonly", "--noheadings", "--options", "pv_name", "--select", f"vg_name={group}")
    _, listing = state.run_command("pvs", *query)
    members = {state.node_path(name).resolve(): name for name in re.findall(r"/dev/\S+", listing)}
    unlisted = members.keys() - _devices_by_wwid(desired)
    # An admin may have added disks by hand. Without multipath, the only sign of a change is a
    # listed LUN that is not in the volume group.
    if deployed:
        unlisted &= _devices_by_wwid(deployed)
    elif all(members.keys() & _devices_by_wwid([wwid]) for wwid in desired):
        return
    for device in sorted(unlisted):
        yield _dropped_device_edit(("san", "luns"), members[device], f"the volume group {group}")


def _check_sbd_disks(sbd: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse to drop a disk that SBD is watching, or to change a disk's timeouts.

    A running SBD watches its old disks, so fencing through other disks would only seem to work.
    """
    settings = state.read_files("/etc/default/sbd") + state.read_files("/etc/sysconfig/sbd")
    deployed = state.first_match(r'^SBD_DEVICE="(.*)"', settings)
    disks = sbd["disks"].items()
    names = {device: name for name, disk in disks for device in _devices_by_wwid([disk["wwid"]])}
    for device in filter(None, deployed.split(";")):
        exit_code, header = state.run_command("sbd", "-d", device, "dump")
        if exit_code:  # a lost disk may be replaced
            continue
        name = names.get(state.node_path(device).resolve())
        if name:
            yield from _check_sbd_timeouts(sbd, name, header)
        elif state.is_running("sbd"):
            yield _dropped_device_edit(("cluster", "sbd", "disks"), device, "the running SBD")


def _check_sbd_removal(has_no_sbd: bool) -> "Iterator[Edit]":
    """Refuse to remove SBD from the settings while it is still enabled.

    SBD's disks would lose their multipath names, and Corosync does not start without SBD.
    """
    is_managed = state.node_path("/etc/systemd/system/sbd.service.d/b2ct.conf").exists()
    is_required = state.node_path(
        "/etc/systemd/system/corosync.service.requires/sbd.service"
    ).is_symlink()
    if has_no_sbd and is_managed and is_required:
        yield Edit(("cluster", "sbd", "disks"), "a list of disks", "none", "the enabled SBD")


def _check_sbd_timeouts(sbd: "dict[str, Any]", disk: str, header: str) -> "Iterator[Edit]":
    """Refuse SBD timeouts that differ from those in the header of an SBD disk.

    The change is allowed if SBD is stopped, and the setting ``erase`` names the disk with its
    signature. ``header`` is the output of ``sbd dump``.
    """
    signature = "SBD " + state.first_match(r"^UUID\s*:\s*(\S+)", header)
    if not state.is_running("sbd") and sbd["erase"].get(disk, "").startswith(signature):
        return
    for key, label in (("watchdog_timeout", "watchdog"), ("msgwait", "msgwait")):
        old = state.first_match(rf"^Timeout \({label}\)\s*:\s*(\d+)", header)
        new = str(sbd[key])
        if old not in ("", new):
            edit = Edit(("cluster", "sbd", key), old, new, f"the header of {disk}")
            remedy = (
                f"Stop all members, and write under cluster.sbd: erase: {{{disk}: '{signature}'}}"
            )
            yield edit._replace(explanation=f"{edit}. {remedy}")


def _check_ceph_fsid(ceph: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse another Ceph cluster while the old one has OpenNebula's images or disks.

    An unreachable cluster does not count as empty.
    """
    settings = state.read_files(_CEPH_CONF)
    old = state.first_match(r"^fsid = (\S+)", settings)
    if old.lower() in ("", ceph["fsid"].lower()):
        return
    user = state.first_match(r"--id (\S+)", settings)
    for pool in ceph["pools"]:
        exit_code, listing = state.run_command(
            "rbd", "--conf", _CEPH_CONF, "--id", user, "ls", pool
        )
        volumes = re.findall(r"(?m)^one-\S+", listing)
        if exit_code or volumes:
            contents = "which cannot be listed" if exit_code else f"with {short_list(volumes)}"
            yield Edit(("ceph", "fsid"), old, ceph["fsid"], f"the pool {pool} ({contents})")


BY_OPTION: "dict[str, Callable[[Any], Iterator[Edit]]]" = {
    "san_luns": _check_san_luns,
    "sbd": _check_sbd_disks,
    "without_sbd": _check_sbd_removal,
    "ceph": _check_ceph_fsid,
}
