"""What a disk of the SAN may lose: the programs' own answers, with wipefs and LVM on real disks."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml
from ansible_collections.b2ct.cloud.plugins.module_utils.san import run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_contents import read_contents
from ansible_collections.b2ct.cloud.plugins.module_utils.san_volume import SharedVolume, group_steps

from tests.support.clusters.san_disks import San, san

__all__ = ["san"]  # for pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]


def format_disk(disk: str) -> None:
    subprocess.run(["mke2fs", "-q", "-F", "-L", "home", disk], check=True)


def told_line(refusal: str) -> dict[str, str]:
    """Read the line that the refusal tells an admin to write."""
    return yaml.safe_load(refusal.partition("in site.yml: ")[2])["erase"]


def test_consent_is_for_one_content_once(san: San) -> None:
    disk = san.disks["disk1"]
    format_disk(disk)
    refusal = san.refused({})
    assert f"disk1 ({disk}) holds a signature of ext2, labelled home, UUID " in refusal
    consent = told_line(refusal)
    assert list(consent) == ["disk1"]
    san.make(consent)
    assert run("vgs", "--noheadings", "--options", "vg_name", "vg-san")[1].split() == ["vg-san"]
    # The consent is still there, and the group is renamed in site.yml.
    refusal = san.refused(consent, "vg-other")
    assert (
        "holds a physical volume of LVM, of the volume group vg-san: a volume group is" in refusal
    )
    # The disk is given back, and somebody else puts data on it.
    subprocess.run(["vgremove", "--quiet", "vg-san"], check=True)
    subprocess.run(["pvremove", "--quiet", disk], check=True)
    format_disk(disk)
    refusal = san.refused(consent)
    assert f"and the consent in site.yml is for {consent['disk1']!r}" in refusal
    assert told_line(refusal) != consent


def test_a_volume_group_is_not_erased_with_any_consent(san: San) -> None:
    san.make({})
    held = read_contents(run, "disk1", san.disks["disk1"])
    assert held.mark.startswith("LVM2_member ")
    assert "never erased" in san.refused({"disk1": held.mark}, "vg-other")


def test_a_volume_group_is_seen_where_lvm_has_a_list_without_its_disk(san: San) -> None:
    san.make({})
    mark = read_contents(run, "disk1", san.disks["disk1"]).mark
    san.configure_lvm(listed=True)
    assert run("pvs", san.disks["disk1"])[0] != 0
    assert "of the volume group vg-san" in san.refused({"disk1": mark}, "vg-other")


def test_a_physical_volume_that_lvm_may_not_read_is_not_erased(san: San) -> None:
    san.make({})
    mark = read_contents(run, "disk1", san.disks["disk1"]).mark
    (san.folder / "lvm.conf").write_text('devices { global_filter = ["r|.*|"] }\n')
    assert "its volume group cannot be read" in san.refused({"disk1": mark}, "vg-other")


def test_a_disk_in_use_is_not_erased(san: San) -> None:
    disk = san.disks["disk1"]
    format_disk(disk)
    consent = told_line(san.refused({}))
    place = san.folder / "mounted"
    place.mkdir()
    # In a namespace of its own: one that another test creates meanwhile would keep the mount.
    script = 'mount -o ro "$0" "$1" && echo && read -r _; umount "$1"'
    argv = ["unshare", "--mount", "sh", "-c", script, disk, place]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as mounted:
        assert mounted.stdout.readline()
        assert "not erased while a mounted file system uses it" in san.refused(consent)
    # As a virtual machine has it.
    with Path(disk).open("rb") as opened:
        machine = subprocess.Popen(["sleep", "1000"], stdin=opened)
    try:
        assert f"while sleep (process {machine.pid}) uses it" in san.refused(consent)
    finally:
        machine.kill()
        machine.wait()
    san.make(consent)


def test_a_partition_table_is_told_from_another_one(san: San) -> None:
    for disk in san.disks.values():
        subprocess.run(["sgdisk", "--new", "1:0:+8M", disk], check=True)
    first, second = (told_line(san.refused({}, disk=name))[name] for name in san.disks)
    assert first.startswith("gpt PMBR ")
    san.refused({"disk1": second})
    san.make({"disk1": first})


def test_lvm_itself_refuses_what_came_after_the_look(san: San) -> None:
    (step,) = group_steps(run, SharedVolume("vg-san", san.disks, ""), {})
    format_disk(san.disks["disk1"])
    assert run(*step.argv)[0] != 0
    assert (
        read_contents(run, "disk1", san.disks["disk1"])
        .signatures[0]
        .startswith("a signature of ext2")
    )
