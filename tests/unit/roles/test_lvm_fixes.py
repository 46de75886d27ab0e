"""The corrections of OpenNebula's LVM drivers, with mocks of their scripts."""

import os
from pathlib import Path

import pytest

from b2ct.node.programs.storage_step.step import Step

DRIVERS = Path(__file__).parents[2] / "support/doubles/lvm_drivers"
FILES = Path(__file__).parents[3] / "roles/opennebula_frontend/files"


@pytest.fixture(autouse=True)
def _beside_the_fixes(monkeypatch):
    monkeypatch.setattr("sys.argv", [str(FILES / "storage_step")])
    monkeypatch.setenv("RUBYLIB", str(DRIVERS))


def copy(script, folder):
    return Step(str(DRIVERS / script), [str(folder / "volume"), str(folder / "image")]).run()


@pytest.mark.parametrize("script", ["datastore/lvm/clone", "tm/lvm/cpds"])
def test_a_copy_succeeds_only_if_the_volume_is_readable(script, tmp_path):
    assert copy(script, tmp_path) == 1
    (tmp_path / "volume").write_text("data")
    assert copy(script, tmp_path) == 0
    assert (tmp_path / "image").read_text() == "data"


def test_a_temporary_snapshot_is_removed_under_the_lock(tmp_path, monkeypatch, capfd):
    (tmp_path / "sudo").symlink_to("/bin/echo")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert copy("tm/lvm/cpds.live", tmp_path) == 0
    assert capfd.readouterr().out.splitlines() == [
        "copied",
        "lock vg-one-1",
        "lvremove -y vg-one-1/vm-one-7-0_one_s_cpds_0a1b",
        "unlock",
    ]


def test_a_failed_copy_is_reported_after_its_volumes_are_deactivated(tmp_path, capfd):
    assert copy("tm/lvm/cpds", tmp_path) == 1
    assert capfd.readouterr().out == "deactivated\n"


def test_a_new_image_is_zeroed_before_the_copy_on_the_chosen_bridge(capfd):
    assert Step(str(DRIVERS / "datastore/lvm/cp"), []).run(bridge="node2") == 0
    assert capfd.readouterr().out.splitlines() == [
        "node2: lvcreate",
        "node2: blkdiscard --force --zeroout /dev/vg/image",
        "node2: true; copy",
    ]


def test_an_import_is_staged_in_the_given_folder(capfd):
    assert Step(str(DRIVERS / "datastore/lvm/cp.download"), []).run(staging="/big") == 0
    assert capfd.readouterr().out == "/var/tmp/source of=/big/one_img7.0a1b2c3d\n"
