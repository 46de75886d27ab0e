"""A site with backups to restore."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
import sys

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain.backups import backup, restore
from b2ct.maintain.site import RunningSite
from b2ct.node.packing import script
from iso_builder.progress import silent
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned import database, images, lifecycle, networks
from tests.support.doubles.oned import vms as machines
from tests.support.maintain.releases import writable_etc

STORES = "var/lib/one/datastores"
IMAGE = f"{STORES}/1/{'a' * 32}"
FILES = {
    "etc/b2ct/ca/key.pem": "the key of the authority",
    "etc/one/oned.conf": "PORT = 2633",
    "var/lib/one/.one/oneflow_auth": "serveradmin:old",
    "var/lib/one/.ssh/id_rsa": "the key of oneadmin",
    "var/lib/one/remotes/VERSION": "7.4.0\n",
    "var/lib/one/remotes/hooks/own": "a hook",
    IMAGE: "an image" * 3000,
}
PROGRAMS = {
    "runuser": 'shift 3; exec "$@"',
    "virsh": 'cd $NODE/domains || exit; case $3 in list) ls ;; dumpxml) cat "$4" ;; esac',
    "lvs": "cat $NODE/volumes 2>/dev/null; true",
}
NETWORK = "NAME=lan\nVN_MAD=bridge\nAR=[TYPE=IP4,IP=10.30.0.1,SIZE=50]"


class Shelf:
    """One backup in memory, since each call of restic takes most of a second."""

    def __init__(self, running):
        saving = backup.BackupRun(running, self, silent)
        self.parts = {
            one.name: b"".join(saving._stream_archive(one)) for one in backup.parts(running, [])
        }
        self.cut = ""
        self.sizes = {}
        self.name = "1"

    def snapshots(self, *_):
        same = {"tags": ["whole", f"run-{self.name}"], "time": "2026-12-01T01:30:00Z"}
        return [same | {"id": name, "paths": [f"/{name}.tar"]} for name in self.parts]

    def run(self, *words):
        assert words[0] == "ls"
        return json.dumps({"size": self.sizes.get(words[-1], len(self.parts[words[-1]]))})

    def read(self, name, _):
        yield self.parts[name][:10240]
        if name == self.cut:
            raise B2ctError("the connection has broken")
        yield self.parts[name][10240:]


class Day:
    """A cloud with SQLite. Deployments and systemd are played here, and say what they see."""

    def __init__(self, bench, monkeypatch):
        self.bench = bench
        self.oned = bench.oned
        self.stage = bench.stage
        self.control = bench.nodes / "control1"
        self.file = self.control / "var/lib/one/one.db"
        self.events = []
        bench.data["opennebula"]["database"] = "sqlite"
        bench.data["backup"] = {"repository": str(bench.folder.parent / "repository")}
        bench.save()
        writable_etc(bench)
        for name, text in PROGRAMS.items():
            bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{text}\n")
        for name in bench.data["nodes"]:
            (bench.nodes / name / "domains").mkdir()
        for file, text in FILES.items():
            bench.put("control1", file, text)
        networks.vn_allocate(self.oned, self.stage.admin, NETWORK, -1)
        text = f"NAME=data\nTYPE=DATABLOCK\nSIZE=1\nPERSISTENT=YES\nFORMAT=raw\nSOURCE=/{IMAGE}"
        text = text.replace("one/", "one//")  # as oned writes it
        images.image_allocate(self.oned, self.stage.admin, text, 1)
        monkeypatch.setattr(RunningSite, "deploy", self._deploy)
        monkeypatch.setattr(restore, "set_up_stopped", self._install)
        monkeypatch.setattr(restore, "stop_opennebula", lambda _: self.events.append("stop"))
        monkeypatch.setattr(restore, "start_opennebula", self._start)

    def _deploy(self, stages, nodes, full):
        assert (self.control / "etc/b2ct/ca/key.pem").exists(), "it makes a new authority"
        assert "opennebula" not in stages or "start" in self.events, "it starts an empty oned"
        return []

    def _install(self, *_):
        assert self.events[-1] == "stop"
        if not (self.control / "var/lib/one/remotes").exists():
            self.bench.put("control1", "var/lib/one/remotes/VERSION", "7.4.1\n")
            self.bench.put("control1", "var/lib/one/.ssh/id_rsa", "a new key")
            (self.control / STORES).mkdir(exist_ok=True)
        return []

    def _start(self, _, **__):
        if self.events[-1] != "start":
            database.load(self.oned, self.file)
        self.events.append("start")

    def machine(self, host, state="running", more=""):
        number = self.stage.machine(host, 0.1, f"NIC=[NETWORK_ID=0]\n{more}", state)
        self.place(number, "control1" if state == "undeployed" else host, state == "running")
        return number

    def mac(self, number):
        return at.get(self.oned.world.get("vm", number)["machine"], "NIC")["MAC"]

    def place(self, number, host, runs=True, disk="disk.0"):
        """Put a machine's files, and perhaps its guest, on one host only."""
        for old in self.bench.nodes.glob(f"*[a-z]?/{STORES}/0/{number}"):
            shutil.rmtree(old)
        for old in self.bench.nodes.glob(f"*[a-z]?/domains/one-{number}"):
            old.unlink()
        if host:
            text = (
                f"<domain><devices><interface><mac address='{self.mac(number)}'/></interface>"
                f"<disk><source file='{disk}'/></disk></devices></domain>"
            )
            self.bench.put(host, f"{STORES}/0/{number}/deployment.0", text)
            if runs:
                self.bench.put(host, f"domains/one-{number}", text)

    def save(self):
        database.save(self.oned, self.file)

    def lose(self):
        shutil.rmtree(self.control / "var/lib/one")
        for folder in ("var/lib/b2ct", "var/backups", "etc/b2ct", "etc/one"):
            shutil.rmtree(self.control / folder, ignore_errors=True)
        self.events.clear()

    def act(self, word, number):
        lifecycle.vm_action(self.oned, self.stage.admin, word, number)

    def new(self):
        return machines.vm_allocate(
            self.oned, self.stage.admin, "CPU=1\nMEMORY=1\nNIC=[NETWORK_ID=0]", True
        )

    def reconcile(self, without=""):
        """Run the two programs, and start from the result."""
        survey = shlex.quote(script("survey"))
        nodes = {
            name: json.loads(subprocess.check_output(["ssh", name, f"python3 -ISc {survey}"]))
            for name in self.bench.data["nodes"]
            if name != without
        } | dict.fromkeys(without.split())
        argv = [sys.executable, "-ISc", script("reconcile"), self.file]
        said = subprocess.check_output(argv, input=json.dumps(nodes), text=True)
        database.load(self.oned, self.file)
        return said

    def locked(self):
        return {one["id"] for one in self.oned.world.live_vms() if one.get("lock")}


@pytest.fixture
def day(bench, failing_checks, monkeypatch):
    return Day(bench, monkeypatch)


def restored(day):
    files = {file: (day.control / file).read_text() for file in FILES}
    assert files == FILES | {"var/lib/one/remotes/VERSION": "7.4.1\n"}
    assert not (day.control / "var/lib/b2ct/restore").exists()
