"""Checks of every node: what protects its data, and consents and marks that should have ended."""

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

#: The tags that install media obey (kickstart_templates/partials/image/keep.sh).
UNFINISHED = "b2ct-unfinished"
KEEP = "b2ct-keep-"
#: What an install key erases without a question, by the value of ``erase``.
_ERASED = {"b2ct": "this installation", "anything": "whatever is on the disk"}
#: Variables that allow a loss of data, and where an admin has written them.
_CONSENTS = {
    "san_erase": "erase: under san from site.yml",
    "cluster_sbd_erase": "erase: under cluster, sbd from site.yml",
    "drbd_erase": "drbd_erase from group_vars or host_vars",
    "mariadb_restore_consent": "mariadb_restore_consent from group_vars or host_vars",
    "mariadb_restore_discard": "mariadb_restore_discard from group_vars or host_vars",
}
_FALSE = ("no", "false", "off", "0")


def _listed(host: Host, command: str, fields: str) -> list[list[str]]:
    """Return the rows of vgs or lvs about the volume groups of the installation."""
    ours = f"vg_name=~'^{VOLUME_GROUP}(_|$)'"
    done = host.run(f"{command} --noheadings --separator , --options %s --select %s", fields, ours)
    return [row.split(",") for row in done.stdout.split()]


def test_the_installation_has_ended(host: Host) -> None:
    """No USB key can mistake a disk for an unfinished installation"""
    groups = _listed(host, "vgs", "vg_name,vg_tags")
    if not groups:
        pytest.skip(f"this node has no volume group {VOLUME_GROUP}")
    unfinished = [name for name, *tags in groups if UNFINISHED in tags]
    assert not unfinished, (
        "a key would erase it unasked; run the stage base, or:"
        f" vgchange --deltag {UNFINISHED} {' '.join(unfinished)}"
    )


def test_kept_volumes_are_protected(host: Host, variables: Variables, warn: Warn) -> None:
    """Install media know which volumes keep their data"""
    keeps: Mapping[str, bool] = variables.get("base_keep_volumes") or {}
    volumes = _listed(host, "lvs", "lv_name,vg_tags")
    present = [name for name, *_ in volumes]
    if absent := [name for name, keep in keeps.items() if keep and name not in present]:
        warn(
            f"keep: true does not protect {', '.join(absent)}: there is no such volume in the"
            f" volume group {VOLUME_GROUP}, and an older install key may erase the whole disk"
        )
    if not present:
        if not absent:
            pytest.skip(f"this node has no volume group {VOLUME_GROUP}")
        return
    tags = {tag for _, *its in volumes for tag in its}
    exposed = [name for name in present if keeps.get(name) and KEEP + name not in tags]
    assert not exposed, f"an older install key would erase {', '.join(exposed)}; run the stage base"
    held = [name for name, keep in keeps.items() if not keep and KEEP + name in tags]
    assert not held, (
        f"site.yml does not keep {', '.join(held)} any more, but the disk does. Write keep: true,"
        " or run the stage base to end the protection"
    )


def test_volumes_are_as_described(host: Host, variables: Variables, warn: Warn) -> None:
    """Volumes are on their additional disks, and have their mount options"""
    volumes = variables.get("b2ct_volumes") or {}
    further = {name: one["disk"] for name, one in volumes.items() if one.get("disk")}
    present = _listed(host, "lvs", "vg_name,lv_name") if further else []
    for name, key in further.items():
        if [volume_group_name(key), name] not in present:
            warn(
                f"there is no volume {name} in the volume group {volume_group_name(key)}; only an"
                " installation creates it,"
                " see docs/optional/customise-the-installation.md, Add data disks"
            )
    for mount, options in (variables.get("base_mount_options") or {}).items():
        line = host.run("findmnt --fstab --noheadings --output OPTIONS --mountpoint %s", mount)
        if line.rc != 0:
            warn(f"/etc/fstab has no line for {mount}, so its options are not set")
            continue
        missing = [option for option in options if option not in line.stdout.strip().split(",")]
        assert not missing, f"/etc/fstab lacks {','.join(missing)} for {mount}; run the stage base"


def test_no_consent_stands(variables: Variables, warn: Warn) -> None:
    """No consent to lose data is left"""
    further = variables.get("b2ct_disks") or {}
    # The system disk has no name.
    disks = [("", variables.get("b2ct_disk") or {}), *further.items()]
    for key, disk in disks:
        if (erase := disk.get("erase")) in _ERASED:
            disk_text = f" for the disk {key}" if key else ""
            warn(
                f"with erase: {erase}{disk_text}, an install key erases"
                f" {_ERASED[erase]} without a question."
                " Write erase: blank in site.yml, and overwrite the keys that were made before"
            )
    for name, place in _CONSENTS.items():
        if variables.get(name) and str(variables[name]).lower() not in _FALSE:
            warn(f"once it has been used, remove {place}")


def test_no_step_was_left_out(host: Host, warn: Warn) -> None:
    """No interrupted step has left its mark"""
    if volumes := host.run("ls /var/lib/b2ct/drbd/unformatted").stdout.split():
        warn(f"DRBD's volumes {', '.join(volumes)} are not formatted yet; run the stage ha")
    marked = host.run("grep -q %s /etc/b2ct/installed.json", '"scrubbed": false').rc == 0
    if marked and host.run("/usr/libexec/b2ct/check-scrub").rc != 0:
        warn(
            "the installation ended before it had removed its copies of password hashes;"
            " remove the files that /usr/libexec/b2ct/check-scrub lists"
        )
