"""Start an HA pair in the lab, and query and disrupt it from tests."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from b2ct.clusters.pair import PairStatus, query_pair_status
from b2ct.clusters.pair_nodes import PairNodes, open_pair
from b2ct.clusters.recorder import FOLDER
from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from b2ct.lab.open import lab_folder
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from iso_builder.progress import silent
from tests.lab import real
from tests.lab.runs import ROOT, play_checked, running_lab, until

#: A minimal service that fails over with the VIP and the volume. It answers with a file from the
#: volume.
ANSWER_UNIT = """\
[Unit]
Description=Answers on the service address
StartLimitIntervalSec=0
[Service]
ExecStart=/usr/bin/socat TCP-LISTEN:7000,fork,reuseaddr SYSTEM:'cat /srv/pair/name'
Restart=on-failure
RestartSec=1
"""
#: Under emulation on a busy host, scripts take several times longer than on hardware.
TIMEOUT_S = 900.0
MOUNT = "/srv/pair"


@dataclass(frozen=True)
class LabPair:
    """An HA pair that runs in the lab."""

    lab: Lab
    nodes: PairNodes
    inventory: Path
    #: Extra arguments for every ansible-playbook run.
    options: tuple[str, ...] = ()

    def play(self, *arguments: str) -> str:
        """Run the ha stage and return Ansible's output."""
        return play_checked(
            self.inventory, ROOT / "playbooks" / "ha.yml", *self.options, *arguments
        )

    def active(self) -> str:
        """Return the name of the active node."""
        pair_status = query_pair_status(self.nodes)
        assert pair_status.active is not None, pair_status.as_text()
        return pair_status.active.name

    def wait(
        self, description: str, condition: Callable[[], bool], limit_s: float = TIMEOUT_S
    ) -> float:
        """Wait until a condition holds; return the seconds that it took."""
        return until(description, condition, limit_s)

    def wait_healthy(self, limit_s: float = TIMEOUT_S) -> float:
        """Wait until the pair is healthy; return the seconds that it took."""
        last_status: list[PairStatus] = []

        def is_healthy() -> bool:
            last_status[:] = [query_pair_status(self.nodes)]
            return last_status[0].good

        try:
            return self.wait("the pair is whole", is_healthy, limit_s)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{last_status[0].as_text()}") from None

    def wait_volume(self, name: str, state_pattern: str, limit_s: float = TIMEOUT_S) -> float:
        """Wait until a node's DRBD state matches a regex; return the seconds that it took."""
        command = "drbdadm cstate database; drbdadm dstate database"
        return self.wait(
            f"{name}: {state_pattern}",
            lambda: re.search(state_pattern, self.nodes.run(name, command).text) is not None,
            limit_s,
        )

    def power_on_count(self, name: str) -> int:
        """Return how often the lab's power switch has powered a node on."""
        log = (self.lab.folder / "keeper.log").read_text(encoding="utf-8")
        return log.count(f" {name}: on (process ")

    def kill(self, name: str) -> None:
        """Kill a node's QEMU."""
        process = self.lab.process(name)
        assert process is not None
        os.kill(process.pid, 9)

    def kill_active(self, _nodes: PairNodes, active: str, _standby: str) -> None:
        """Kill the active node's QEMU; this is the disruption callback for a drill."""
        self.kill(active)

    def answer(self) -> str:
        """Return the reply of the test service at the VIP, queried from the standby node."""
        command = f"timeout 20 bash -c 'cat < /dev/tcp/{self.nodes.pair.address.ip}/7000'"
        return self.nodes.run(self.nodes.other(self.active()), command).text

    def stored_records(self, recorder_name: str) -> set[int]:
        """Return the numbers of the named recorder's records that are on the active node.

        A recorder writes numbered records to the replicated volume during a drill, to detect lost
        writes.
        """
        content = self.nodes.run(self.active(), f"cat {MOUNT}/{FOLDER}/{recorder_name}").text
        return {int(token) for token in content.split() if token.isdigit()}


@contextmanager
def pair_lab(site: Path, folder: Path) -> Iterator[Lab]:
    """Start the lab of a pair: with Debian 12, or with Debian 13 if B2CT_LAB_DEBIAN is 13."""
    if os.environ.get("B2CT_LAB_DEBIAN") != "13":
        with running_lab(site, folder) as lab:
            yield lab
        return
    copy = shutil.copytree(site, folder / site.name)
    # See sites/ha2one/lab.yml for the number of CPUs.
    edits = (("site.yml", "debian-12", "debian-13"), ("lab.yml", "cpus: 2", "cpus: 1"))
    for name, old, new in edits:
        (copy / name).write_text((copy / name).read_text().replace(old, new))
    lab = real.new_lab(copy, lab_folder(copy / "site.yml", site.name), real.pair_image())
    try:
        lab.start_supervisor()
        lab.start_guests(silent)
        yield lab
    finally:
        lab.down()


@contextmanager
def open_lab_pair(lab: Lab, *options: str) -> Iterator[LabPair]:
    """Connect to the pair of a running lab; its roles need not have been deployed yet."""
    inventory = write_inventory(lab.folder, lab.running)
    with open_pair(read_site(inventory / "site.yml"), VaultOptions(), Login()) as nodes:
        yield LabPair(lab, nodes, inventory, options)


def install_answer_unit(lab: Lab) -> None:
    """Install answer.service, the test service that fails over, on both nodes."""
    for guest in lab.running.guests:
        result = lab.run(
            guest.name,
            "cat > /etc/systemd/system/answer.service && systemctl daemon-reload",
            stdin=ANSWER_UNIT,
        )
        assert result.returncode == 0, result.stderr


def install_drbd9(lab: Lab, modules: Path) -> tuple[str, ...]:
    """Load prebuilt DRBD 9 modules instead of the kernel's DRBD 8.4.

    Return the Ansible arguments that make the role configure DRBD as on Enterprise Linux.
    """
    for guest in lab.running.guests:
        for module in modules.glob("*.ko"):
            target = f"/lib/modules/$(uname -r)/updates/{module.name}"
            content = base64.b64encode(module.read_bytes()).decode()
            result = lab.run(
                guest.name, f"base64 -d | install -D /dev/stdin {target}", stdin=content
            )
            assert result.returncode == 0, result.stderr
        reload = "modprobe --remove drbd && depmod && modprobe drbd && sync"
        result = lab.run(guest.name, reload, limit_s=TIMEOUT_S)
        assert result.returncode == 0, result.stderr
    variables = yaml.safe_load((ROOT / "roles/drbd/vars/RedHat.yml").read_text())
    del variables["__drbd_packages"]
    return ("--extra-vars", json.dumps(variables))
