"""DRBD, Heartbeat and the SAN from the inventories in plain/. The sites only describe the VMs."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from tests.lab import pairs, sans
from tests.lab.runs import SITES, lab_of, played
from tests.support.waiting import until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-plain")]


def deploy(lab: Lab, name: str, folder: Path) -> None:
    shutil.copytree(Path(__file__).with_name("plain") / name, folder)
    # These hold the SSH settings that lead to the VMs.
    shutil.copytree(write_inventory(lab.folder, lab.running) / "host_vars", folder / "host_vars")
    # With the default, emulated members on a busy host drop out of the cluster.
    long_token = '--extra-vars={"cluster_token": 30000}'
    played(folder / "hosts.ini", folder / "playbook.yml", long_token)


def test_drbd_and_heartbeat_fail_over(tmp_path: Path) -> None:
    with lab_of(SITES / "ha2", tmp_path) as lab:
        pairs.install_unit(lab)
        deploy(lab, "ha2", tmp_path / "plain")
        with pairs.open_lab_pair(lab) as pair:
            pair.wait_whole()
            assert pair.active() == "control1"
        file = f"{pairs.MOUNT}/name"
        assert lab.run("control1", f"echo one >{file} && sync").returncode == 0
        lab.power("control1", "off")
        until(
            "control2 has the data",
            lambda: lab.run("control2", f"cat {file}").stdout.strip() == "one",
            pairs.PATIENCE_S,
            pause_s=3,
        )


def test_all_members_share_the_san(tmp_path: Path) -> None:
    with lab_of(SITES / "san3", tmp_path) as lab:
        deploy(lab, "san3", tmp_path / "plain")
        assert lab.run("node3", f"echo shared >{sans.MOUNT}/note").returncode == 0
        for node in ("node1", "node2"):
            assert lab.run(node, f"findmnt -no FSTYPE {sans.MOUNT}").stdout.strip() == "gfs2"
            assert lab.run(node, f"cat {sans.MOUNT}/note").stdout.strip() == "shared"
