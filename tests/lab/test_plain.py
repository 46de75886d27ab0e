"""Deploy DRBD, Heartbeat and the SAN from the inventories in plain/; site.yml only sets up VMs."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from tests.lab import pairs, sans
from tests.lab.runs import SITES, play_checked, running_lab
from tests.support.waiting import until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-plain")]


def deploy_plain_inventory(lab: Lab, name: str, folder: Path) -> None:
    """Copy the inventory plain/NAME into a folder, and run its playbook against the lab."""
    shutil.copytree(Path(__file__).with_name("plain") / name, folder)
    # The host_vars hold the SSH settings for the lab's VMs.
    shutil.copytree(write_inventory(lab.folder, lab.running) / "host_vars", folder / "host_vars")
    # With the default Corosync token timeout, emulated members on a busy host drop out of the
    # cluster.
    long_token = '--extra-vars={"cluster_token": 30000}'
    play_checked(folder / "hosts.ini", folder / "playbook.yml", long_token)


def test_plain_inventory_pair_fails_over_with_its_data(tmp_path: Path) -> None:
    with running_lab(SITES / "ha2", tmp_path) as lab:
        pairs.install_answer_unit(lab)
        deploy_plain_inventory(lab, "ha2", tmp_path / "plain")
        with pairs.open_lab_pair(lab) as pair:
            pair.wait_healthy()
            assert pair.active() == "control1"
        file = f"{pairs.MOUNT}/name"
        assert lab.run("control1", f"echo one >{file} && sync").returncode == 0
        lab.power("control1", "off")
        until(
            "control2 has the data",
            lambda: lab.run("control2", f"cat {file}").stdout.strip() == "one",
            pairs.TIMEOUT_S,
            pause_s=3,
        )


def test_plain_inventory_cluster_shares_gfs2_on_all_members(tmp_path: Path) -> None:
    with running_lab(SITES / "san3", tmp_path) as lab:
        deploy_plain_inventory(lab, "san3", tmp_path / "plain")
        assert lab.run("node3", f"echo shared >{sans.MOUNT}/note").returncode == 0
        for node in ("node1", "node2"):
            assert lab.run(node, f"findmnt -no FSTYPE {sans.MOUNT}").stdout.strip() == "gfs2"
            assert lab.run(node, f"cat {sans.MOUNT}/note").stdout.strip() == "shared"
