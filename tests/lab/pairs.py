"""A failover pair in its lab, and what its tests ask of it."""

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
from tests.lab.runs import ROOT, lab_of, played, until

#: What moves besides address and volume: something small that answers, and has a state of its own.
UNIT = """\
[Unit]
Description=Answers on the service address
StartLimitIntervalSec=0
[Service]
ExecStart=/usr/bin/socat TCP-LISTEN:7000,fork,reuseaddr SYSTEM:'cat /srv/pair/name'
Restart=on-failure
RestartSec=1
"""
#: Emulated on a busy host, scripts take several times as long as on hardware.
PATIENCE_S = 900.0
MOUNT = "/srv/pair"


@dataclass(frozen=True)
class LabPair:
    """The pair in its lab."""

    lab: Lab
    nodes: PairNodes
    inventory: Path
    #: Further arguments of each play.
    options: tuple[str, ...] = ()

    def play(self, *arguments: str) -> str:
        """Run the stage ha; give Ansible's words."""
        return played(self.inventory, ROOT / "playbooks" / "ha.yml", *self.options, *arguments)

    def active(self) -> str:
        """Give the name of the active node."""
        found = query_pair_status(self.nodes)
        assert found.active is not None, found.as_text()
        return found.active.name

    def wait(self, what: str, met: Callable[[], bool], limit_s: float = PATIENCE_S) -> float:
        """Wait until something is so; give the seconds that took."""
        return until(what, met, limit_s)

    def wait_whole(self, limit_s: float = PATIENCE_S) -> float:
        """Wait until the pair is well; give the seconds that took."""
        last: list[PairStatus] = []

        def whole() -> bool:
            last[:] = [query_pair_status(self.nodes)]
            return last[0].good

        try:
            return self.wait("the pair is whole", whole, limit_s)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{last[0].as_text()}") from None

    def wait_volume(self, name: str, wanted: str, limit_s: float = PATIENCE_S) -> float:
        """Wait until a node's volume is so (a regular expression); give the seconds that took."""
        asked = "drbdadm cstate database; drbdadm dstate database"
        return self.wait(
            f"{name}: {wanted}",
            lambda: re.search(wanted, self.nodes.run(name, asked).text) is not None,
            limit_s,
        )

    def starts(self, name: str) -> int:
        """Give how often the lab's switch has switched a node on."""
        log = (self.lab.folder / "keeper.log").read_text(encoding="utf-8")
        return log.count(f" {name}: on (process ")

    def kill(self, name: str) -> None:
        """Kill a node's QEMU."""
        found = self.lab.process(name)
        assert found is not None
        os.kill(found.pid, 9)

    def killed(self, _nodes: PairNodes, active: str, _standby: str) -> None:
        """What strikes in a drill: the active node's QEMU is killed."""
        self.kill(active)

    def answer(self) -> str:
        """Ask the unit through the service address, from the node that stands by."""
        asked = f"timeout 20 bash -c 'cat < /dev/tcp/{self.nodes.pair.address.ip}/7000'"
        return self.nodes.run(self.nodes.other(self.active()), asked).text

    def kept(self, name: str) -> set[int]:
        """Give the numbers of a recorder's records that the active node has."""
        told = self.nodes.run(self.active(), f"cat {MOUNT}/{FOLDER}/{name}").text
        return {int(word) for word in told.split() if word.isdigit()}


@contextmanager
def pair_lab(site: Path, folder: Path) -> Iterator[Lab]:
    """Start the lab of a pair: with Debian 12, or with Debian 13 if B2CT_LAB_DEBIAN is 13."""
    if os.environ.get("B2CT_LAB_DEBIAN") != "13":
        with lab_of(site, folder) as lab:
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
    """Give the pair of a lab that is up; its roles may not have run."""
    inventory = write_inventory(lab.folder, lab.running)
    with open_pair(read_site(inventory / "site.yml"), VaultOptions(), Login()) as nodes:
        yield LabPair(lab, nodes, inventory, options)


def install_unit(lab: Lab) -> None:
    """Install the unit that moves."""
    for guest in lab.running.guests:
        done = lab.run(
            guest.name,
            "cat > /etc/systemd/system/answer.service && systemctl daemon-reload",
            stdin=UNIT,
        )
        assert done.returncode == 0, done.stderr


def install_drbd9(lab: Lab, modules: Path) -> tuple[str, ...]:
    """Put ready-built modules in front of the kernel's DRBD 8.4.

    Return the arguments with which the role configures DRBD as on Enterprise Linux.
    """
    for guest in lab.running.guests:
        for module in modules.glob("*.ko"):
            target = f"/lib/modules/$(uname -r)/updates/{module.name}"
            content = base64.b64encode(module.read_bytes()).decode()
            done = lab.run(guest.name, f"base64 -d | install -D /dev/stdin {target}", stdin=content)
            assert done.returncode == 0, done.stderr
        reload = "modprobe --remove drbd && depmod && modprobe drbd && sync"
        done = lab.run(guest.name, reload, limit_s=PATIENCE_S)
        assert done.returncode == 0, done.stderr
    variables = yaml.safe_load((ROOT / "roles/drbd/vars/RedHat.yml").read_text())
    del variables["__drbd_packages"]
    return ("--extra-vars", json.dumps(variables))
