"""Tests of b2ct's fixes to OpenNebula's LVM drivers, with mocks of the driver scripts."""

import os
from pathlib import Path

import pytest

from b2ct.shared.node.programs.storage_step.step import Step

MOCK_DRIVERS = Path(__file__).parents[2] / "support/doubles/lvm_drivers"
ROLE_FILES = Path(__file__).parents[3] / "roles/opennebula_frontend/files"


@pytest.fixture(autouse=True)
def _run_from_role_files(monkeypatch):
    """Let storage_step find the fixes next to itself, and Ruby find the mock drivers."""
    monkeypatch.setattr("sys.argv", [str(ROLE_FILES / "storage_step")])
    monkeypatch.setenv("RUBYLIB", str(MOCK_DRIVERS))


def run_copy_driver(script, folder):
    """Run a driver script that copies ``volume`` to ``image``; return its exit code."""
    return Step(str(MOCK_DRIVERS / script), [str(folder / "volume"), str(folder / "image")]).run()


@pytest.mark.parametrize("script", ["datastore/lvm/clone", "tm/lvm/cpds"])
def test_a_copy_succeeds_only_if_the_volume_is_readable(script, tmp_path):
    """The mock driver copies the file ``volume`` to ``image``. At first, ``volume`` is missing."""
    assert run_copy_driver(script, tmp_path) == 1
    (tmp_path / "volume").write_text("data")
    assert run_copy_driver(script, tmp_path) == 0
    assert (tmp_path / "image").read_text() == "data"


def test_a_temporary_snapshot_is_removed_under_the_lock(tmp_path, monkeypatch, capfd):
    """The mock driver and a fake sudo print each step. The lock is that of the volume group."""
    (tmp_path / "sudo").symlink_to("/bin/echo")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert run_copy_driver("tm/lvm/cpds.live", tmp_path) == 0
    assert capfd.readouterr().out.splitlines() == [
        "copied",
        "lock vg-one-1",
        "lvremove -y vg-one-1/vm-one-7-0_one_s_cpds_0a1b",
        "unlock",
    ]


def test_a_failed_copy_is_reported_after_its_volumes_are_deactivated(tmp_path, capfd):
    """The copy fails because the source file ``volume`` does not exist."""
    assert run_copy_driver("tm/lvm/cpds", tmp_path) == 1
    assert capfd.readouterr().out == "deactivated\n"


def test_new_image_volume_is_zeroed_before_copy_on_chosen_bridge_host(capfd):
    """``Step`` runs a mock LVM driver with b2ct's fixes. It prints each host and command."""
    assert Step(str(MOCK_DRIVERS / "datastore/lvm/cp"), []).run(bridge="node2") == 0
    assert capfd.readouterr().out.splitlines() == [
        "node2: lvcreate",
        "node2: blkdiscard --force --zeroout /dev/vg/image",
        "node2: true; copy",
    ]


def test_an_import_is_staged_in_the_given_folder(capfd):
    """``Step`` runs a mock LVM driver with b2ct's fixes. It prints the source and the target."""
    assert Step(str(MOCK_DRIVERS / "datastore/lvm/cp.download"), []).run(staging="/big") == 0
    assert capfd.readouterr().out == "/var/tmp/source of=/big/one_img7.0a1b2c3d\n"
