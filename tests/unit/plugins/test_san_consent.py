"""Tests of the consent to erase a SAN disk, with the real wipefs and LVM on loop devices."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from b2ct.shared.san import run
from b2ct.shared.san_contents import read_contents
from b2ct.shared.san_volume import SharedVolume, group_steps
from tests.support.clusters.san_disks import San, san

__all__ = ["san"]  # for pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]


def format_disk(disk: str) -> None:
    subprocess.run(["mke2fs", "-q", "-F", "-L", "home", disk], check=True)


def suggested_consent(refusal: str) -> dict[str, str]:
    """Parse the ``erase`` setting that the refusal tells the admin to add to site.yml."""
    return yaml.safe_load(refusal.partition("in site.yml: ")[2])["erase"]


def test_erase_consent_applies_only_to_the_content_it_was_given_for(san: San) -> None:
    """The consent is the ``erase`` setting, which names a disk and identifies its content.

    ``san.make`` creates a volume group with that consent. ``san.refused`` expects this to fail, and
    returns the error.
    """
    disk = san.disks["disk1"]
    format_disk(disk)
    refusal = san.refused({})
    assert f"disk1 ({disk}) holds a signature of ext2, labelled home, UUID " in refusal
    consent = suggested_consent(refusal)
    assert list(consent) == ["disk1"]
    san.make(consent)
    assert run("vgs", "--noheadings", "--options", "vg_name", "vg-san")[1].split() == ["vg-san"]
    # The consent is still there, and the group is renamed in site.yml.
    refusal = san.refused(consent, "vg-other")
    assert (
        "holds a physical volume of LVM, of the volume group vg-san: a volume group is" in refusal
    )
    # The disk is returned to the storage array, and somebody else puts data on it.
    subprocess.run(["vgremove", "--quiet", "vg-san"], check=True)
    subprocess.run(["pvremove", "--quiet", disk], check=True)
    format_disk(disk)
    refusal = san.refused(consent)
    assert f"and the consent in site.yml is for {consent['disk1']!r}" in refusal
    assert suggested_consent(refusal) != consent


def test_volume_group_is_not_erased_even_with_consent(san: San) -> None:
    """``mark`` identifies the disk's content, and is what the ``erase`` consent must quote."""
    san.make({})
    disk_contents = read_contents(run, "disk1", san.disks["disk1"])
    assert disk_contents.mark.startswith("LVM2_member ")
    assert "never erased" in san.refused({"disk1": disk_contents.mark}, "vg-other")


def test_volume_group_is_detected_when_lvm_devices_file_omits_its_disk(san: San) -> None:
    """With ``listed=True``, LVM uses an empty devices file, so plain ``pvs`` misses the disk.

    ``mark`` identifies the disk's content, and is passed as the consent to erase it.
    """
    san.make({})
    mark = read_contents(run, "disk1", san.disks["disk1"]).mark
    san.configure_lvm(listed=True)
    assert run("pvs", san.disks["disk1"])[0] != 0
    assert "of the volume group vg-san" in san.refused({"disk1": mark}, "vg-other")


def test_physical_volume_hidden_by_lvm_filter_is_not_erased(san: San) -> None:
    """``mark`` identifies the disk's content, and is passed as the consent to erase it."""
    san.make({})
    mark = read_contents(run, "disk1", san.disks["disk1"]).mark
    (san.folder / "lvm.conf").write_text('devices { global_filter = ["r|.*|"] }\n')
    assert "its volume group cannot be read" in san.refused({"disk1": mark}, "vg-other")


def test_mounted_or_open_disk_is_not_erased(san: San) -> None:
    """The ``erase`` consent is valid throughout, but works only once nothing uses the disk."""
    disk = san.disks["disk1"]
    format_disk(disk)
    consent = suggested_consent(san.refused({}))
    mount_point = san.folder / "mounted"
    mount_point.mkdir()
    # Use a private mount namespace. Otherwise a namespace that another test creates meanwhile would
    # inherit the mount and keep it.
    script = 'mount -o ro "$0" "$1" && echo && read -r _; umount "$1"'
    argv = ["unshare", "--mount", "sh", "-c", script, disk, mount_point]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as mount_process:
        assert mount_process.stdout.readline()
        assert "not erased while a mounted file system uses it" in san.refused(consent)
    # Hold the disk open, as a VM does.
    with Path(disk).open("rb") as disk_file:
        fake_vm = subprocess.Popen(["sleep", "1000"], stdin=disk_file)
    try:
        assert f"while sleep (process {fake_vm.pid}) uses it" in san.refused(consent)
    finally:
        fake_vm.kill()
        fake_vm.wait()
    san.make(consent)


def test_consent_for_one_partition_table_does_not_match_another(san: San) -> None:
    """Both disks have the same layout, but their marks (the values for ``erase``) differ."""
    for disk in san.disks.values():
        subprocess.run(["sgdisk", "--new", "1:0:+8M", disk], check=True)
    disk1_mark, disk2_mark = (
        suggested_consent(san.refused({}, disk=name))[name] for name in san.disks
    )
    assert disk1_mark.startswith("gpt PMBR ")
    san.refused({"disk1": disk2_mark})
    san.make({"disk1": disk1_mark})


def test_vgcreate_fails_on_disk_formatted_after_the_check(san: San) -> None:
    """The step was planned for an empty disk, so it must not overwrite the new file system."""
    (step,) = group_steps(run, SharedVolume("vg-san", san.disks, ""), {})
    format_disk(san.disks["disk1"])
    assert run(*step.argv)[0] != 0
    assert (
        read_contents(run, "disk1", san.disks["disk1"])
        .signatures[0]
        .startswith("a signature of ext2")
    )
