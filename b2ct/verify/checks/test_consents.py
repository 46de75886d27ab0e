"""Checks of every node: data protection, leftover erase consents and unfinished-step markers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.nodes.storage import volume_group_name
from b2ct.model.paths import VOLUME_GROUP

GROUPS = ("all",)
ROLES = ("base",)

Variables = Mapping[str, Any]
Warn = Callable[[str], None]

#: The LVM tags that the installer obeys (kickstart_templates/partials/image/keep.sh).
UNFINISHED_TAG = "b2ct-unfinished"
KEEP_TAG_PREFIX = "b2ct-keep-"
#: What a USB key erases without asking, for each value of ``erase``.
_ERASE_SCOPES = {"b2ct": "this installation", "anything": "whatever is on the disk"}
#: Variables that permit data loss, each with the place where an admin sets it.
_CONSENTS = {
    "san_erase": "erase: under san from site.yml",
    "cluster_sbd_erase": "erase: under cluster, sbd from site.yml",
    "drbd_erase": "drbd_erase from group_vars or host_vars",
    "mariadb_restore_consent": "mariadb_restore_consent from group_vars or host_vars",
    "mariadb_restore_discard": "mariadb_restore_discard from group_vars or host_vars",
}
_FALSE_STRINGS = ("no", "false", "off", "0")


def _lvm_rows(host: Host, command: str, fields: str) -> list[list[str]]:
    """Return the ``fields`` that vgs or lvs prints for b2ct's volume groups, row by row."""
    selector = f"vg_name=~'^{VOLUME_GROUP}(_|$)'"
    result = host.run(
        f"{command} --noheadings --separator , --options %s --select %s", fields, selector
    )
    return [row.split(",") for row in result.stdout.split()]


def test_the_installation_has_ended(host: Host) -> None:
    """No USB key can mistake a disk for an unfinished installation"""
    groups = _lvm_rows(host, "vgs", "vg_name,vg_tags")
    if not groups:
        pytest.skip(f"this node has no volume group {VOLUME_GROUP}")
    unfinished = [name for name, *tags in groups if UNFINISHED_TAG in tags]
    assert not unfinished, (
        "a key would erase it unasked; run the stage base, or:"
        f" vgchange --deltag {UNFINISHED_TAG} {' '.join(unfinished)}"
    )


def test_kept_volumes_are_protected(host: Host, variables: Variables, warn: Warn) -> None:
    """Install media know which volumes keep their data"""
    keep_by_volume: Mapping[str, bool] = variables.get("base_keep_volumes") or {}
    volumes = _lvm_rows(host, "lvs", "lv_name,vg_tags")
    present = [name for name, *_ in volumes]
    if absent := [name for name, keep in keep_by_volume.items() if keep and name not in present]:
        warn(
            f"keep: true does not protect {', '.join(absent)}: there is no such volume in the"
            f" volume group {VOLUME_GROUP}, and an older install key may erase the whole disk"
        )
    if not present:
        if not absent:
            pytest.skip(f"this node has no volume group {VOLUME_GROUP}")
        return
    tags = {tag for _, *group_tags in volumes for tag in group_tags}
    unprotected = [
        name for name in present if keep_by_volume.get(name) and KEEP_TAG_PREFIX + name not in tags
    ]
    assert not unprotected, (
        f"an older install key would erase {', '.join(unprotected)}; run the stage base"
    )
    still_protected = [
        name for name, keep in keep_by_volume.items() if not keep and KEEP_TAG_PREFIX + name in tags
    ]
    assert not still_protected, (
        f"site.yml does not keep {', '.join(still_protected)} any more, but the disk does. Write"
        " keep: true, or run the stage base to end the protection"
    )


def test_volumes_are_as_described(host: Host, variables: Variables, warn: Warn) -> None:
    """Volumes are on their additional disks, and have their mount options"""
    volumes = variables.get("b2ct_volumes") or {}
    disk_by_volume = {
        name: volume["disk"] for name, volume in volumes.items() if volume.get("disk")
    }
    existing_volumes = _lvm_rows(host, "lvs", "vg_name,lv_name") if disk_by_volume else []
    for name, disk_name in disk_by_volume.items():
        if [volume_group_name(disk_name), name] not in existing_volumes:
            warn(
                f"there is no volume {name} in the volume group {volume_group_name(disk_name)};"
                " only an installation creates it,"
                " see docs/optional/customise-the-installation.md, Add data disks"
            )
    for mount, options in (variables.get("base_mount_options") or {}).items():
        fstab_entry = host.run(
            "findmnt --fstab --noheadings --output OPTIONS --mountpoint %s", mount
        )
        if fstab_entry.rc != 0:
            warn(f"/etc/fstab has no line for {mount}, so its options are not set")
            continue
        missing = [
            option for option in options if option not in fstab_entry.stdout.strip().split(",")
        ]
        assert not missing, f"/etc/fstab lacks {','.join(missing)} for {mount}; run the stage base"


def test_no_consent_stands(variables: Variables, warn: Warn) -> None:
    """No consent to lose data is left"""
    extra_disks = variables.get("b2ct_disks") or {}
    # The system disk has no name.
    disks = [("", variables.get("b2ct_disk") or {}), *extra_disks.items()]
    for disk_name, disk in disks:
        if (erase := disk.get("erase")) in _ERASE_SCOPES:
            disk_text = f" for the disk {disk_name}" if disk_name else ""
            warn(
                f"with erase: {erase}{disk_text}, an install key erases"
                f" {_ERASE_SCOPES[erase]} without a question."
                " Write erase: blank in site.yml, and overwrite the keys that were made before"
            )
    for name, place in _CONSENTS.items():
        if variables.get(name) and str(variables[name]).lower() not in _FALSE_STRINGS:
            warn(f"once it has been used, remove {place}")


def test_no_step_was_left_out(host: Host, warn: Warn) -> None:
    """No interrupted step has left its mark"""
    if volumes := host.run("ls /var/lib/b2ct/drbd/unformatted").stdout.split():
        warn(f"DRBD's volumes {', '.join(volumes)} are not formatted yet; run the stage ha")
    is_unscrubbed = host.run("grep -q %s /etc/b2ct/installed.json", '"scrubbed": false').rc == 0
    if is_unscrubbed and host.run("/usr/libexec/b2ct/check-scrub").rc != 0:
        warn(
            "the installation ended before it had removed its copies of password hashes;"
            " remove the files that /usr/libexec/b2ct/check-scrub lists"
        )
