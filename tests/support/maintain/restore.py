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
from b2ct.maintain.backups.backup_listing import list_part
from b2ct.maintain.backups.stores import ONED_LISTED_PARTS
from b2ct.maintain.site import RunningSite
from b2ct.shared.node.packing import script
from iso_builder.progress import silent
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned import database, images, lifecycle, networks, vms
from tests.support.maintain.releases import give_nodes_own_etc

DATASTORES = "var/lib/one/datastores"
IMAGE_FILE = f"{DATASTORES}/1/{'a' * 32}"
FILES = {
    "etc/b2ct/ca/key.pem": "the key of the authority",
    "etc/one/oned.conf": "PORT = 2633",
    "var/lib/one/.one/oneflow_auth": "serveradmin:old",
    "var/lib/one/.ssh/id_rsa": "the key of oneadmin",
    "var/lib/one/remotes/VERSION": "7.4.0\n",
    "var/lib/one/remotes/hooks/own": "a hook",
    IMAGE_FILE: "an image" * 3000,
}
PROGRAMS = {
    "runuser": 'shift 3; exec "$@"',
    "virsh": 'cd $NODE/domains || exit; case $3 in list) ls ;; dumpxml) cat "$4" ;; esac',
    "lvs": "cat $NODE/volumes 2>/dev/null; true",
}
NETWORK = "NAME=lan\nVN_MAD=bridge\nAR=[TYPE=IP4,IP=10.30.0.1,SIZE=50]"


class InMemoryBackup:
    """A fake restic repository with a single backup; each real restic call takes almost 1 s."""

    def __init__(self, running):
        """Back up the connected site ``running`` now, keeping each part's tar archive in memory."""
        backup_run = backup.BackupRun(running, self, silent)
        self.parts = {}
        for part in backup.parts(running, []):
            if part.name in ONED_LISTED_PARTS:
                chunks = backup_run._image_archiver(part).archive(list_part(running, part.name))
            else:
                chunks = backup_run._stream_archive(part)
            self.parts[part.name] = b"".join(chunks)
        self.failing_part = ""
        self.sizes = {}
        self.name = "1"

    def snapshots(self, *_):
        """Return a restic snapshot for each part, tagged as belonging to one complete backup."""
        common_fields = {"tags": ["whole", f"run-{self.name}"], "time": "2026-12-01T01:30:00Z"}
        return [common_fields | {"id": name, "paths": [f"/{name}.tar"]} for name in self.parts]

    def run(self, *arguments):
        """Answer ``restic ls`` with the size of a part, which a test can override in ``sizes``."""
        assert arguments[0] == "ls"
        return json.dumps({"size": self.sizes.get(arguments[-1], len(self.parts[arguments[-1]]))})

    def read(self, name, _):
        """Yield a part in two chunks; fail after the first chunk if it is ``failing_part``."""
        yield self.parts[name][:10240]
        if name == self.failing_part:
            raise B2ctError("the connection has broken")
        yield self.parts[name][10240:]


class RestoreSite:
    """A cloud with a SQLite database, for restore tests.

    Deployment and the control of OpenNebula's services are faked; the fakes assert the order of the
    steps and record starts and stops in ``events``.
    """

    def __init__(self, bench, monkeypatch):
        """Set up a network, a persistent image and control1's files, and install the fakes."""
        self.bench = bench
        self.oned = bench.oned
        self.stage = bench.stage
        self.control = bench.nodes / "control1"
        self.file = self.control / "var/lib/one/one.db"
        self.events = []
        bench.data["opennebula"]["database"] = "sqlite"
        bench.data["backup"] = {"repository": str(bench.folder.parent / "repository")}
        bench.save()
        give_nodes_own_etc(bench)
        for name, text in PROGRAMS.items():
            bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{text}\n")
        for name in bench.data["nodes"]:
            (bench.nodes / name / "domains").mkdir()
        for file, text in FILES.items():
            bench.put("control1", file, text)
        networks.vn_allocate(self.oned, self.stage.admin, NETWORK, -1)
        text = (
            f"NAME=data\nTYPE=DATABLOCK\nSIZE=1\nPERSISTENT=YES\nFORMAT=raw\nSOURCE=/{IMAGE_FILE}"
        )
        text = text.replace("one/", "one//")  # oned writes the path with a double slash
        images.image_allocate(self.oned, self.stage.admin, text, 1)
        monkeypatch.setattr(RunningSite, "deploy", self._deploy)
        monkeypatch.setattr(restore, "set_up_stopped", self._install)
        monkeypatch.setattr(restore, "stop_opennebula", lambda _: self.events.append("stop"))
        monkeypatch.setattr(restore, "start_opennebula", self._start)

    def _deploy(self, stages, nodes, full, absent):
        """Fake a deployment; assert that it comes after the CA and the database are restored."""
        assert (self.control / "etc/b2ct/ca/key.pem").exists(), "it makes a new authority"
        assert "opennebula" not in stages or "start" in self.events, "it starts an empty oned"
        return []

    def _install(self, *_):
        """Fake the installation of a stopped OpenNebula 7.4.1, creating its files if missing."""
        assert self.events[-1] == "stop"
        if not (self.control / "var/lib/one/remotes").exists():
            self.bench.put("control1", "var/lib/one/remotes/VERSION", "7.4.1\n")
            self.bench.put("control1", "var/lib/one/.ssh/id_rsa", "a new key")
            (self.control / DATASTORES).mkdir(exist_ok=True)
        return []

    def _start(self, _, **__):
        """Fake starting OpenNebula: a stopped oned loads the database file."""
        if self.events[-1] != "start":
            database.load(self.oned, self.file)
        self.events.append("start")

    def add_vm(self, host, state="running", extra_template=""):
        """Create a VM in oned, put its files on its host, and return its ID.

        The files of an undeployed VM are on the front-end, control1, instead.
        """
        vm_id = self.stage.add_vm(host, 0.1, f"NIC=[NETWORK_ID=0]\n{extra_template}", state)
        self.place_vm(vm_id, "control1" if state == "undeployed" else host, state == "running")
        return vm_id

    def mac_of(self, vm_id):
        return attrs.get(self.oned.world.get("vm", vm_id)["machine"], "NIC")["MAC"]

    def place_vm(self, vm_id, host, is_running=True, disk="disk.0"):
        """Put a VM's files, and its libvirt domain if it runs, on ``host`` and on no other node.

        With an empty ``host``, they are only removed.
        """
        for old_path in self.bench.nodes.glob(f"*[a-z]?/{DATASTORES}/0/{vm_id}"):
            shutil.rmtree(old_path)
        for old_path in self.bench.nodes.glob(f"*[a-z]?/domains/one-{vm_id}"):
            old_path.unlink()
        if host:
            domain_xml = (
                f"<domain><devices><interface><mac address='{self.mac_of(vm_id)}'/></interface>"
                f"<disk><source file='{disk}'/></disk></devices></domain>"
            )
            self.bench.put(host, f"{DATASTORES}/0/{vm_id}/deployment.0", domain_xml)
            if is_running:
                self.bench.put(host, f"domains/one-{vm_id}", domain_xml)

    def save(self):
        """Write the fake oned's state to the SQLite file on control1."""
        database.save(self.oned, self.file)

    def lose_control_node(self):
        """Delete the data of OpenNebula and b2ct on control1, as a reinstallation would."""
        shutil.rmtree(self.control / "var/lib/one")
        for folder in ("var/lib/b2ct", "var/backups", "etc/b2ct", "etc/one"):
            shutil.rmtree(self.control / folder, ignore_errors=True)
        self.events.clear()

    def vm_action(self, action, vm_id):
        lifecycle.vm_action(self.oned, self.stage.admin, action, vm_id)

    def allocate_held_vm(self):
        return vms.vm_allocate(
            self.oned, self.stage.admin, "CPU=1\nMEMORY=1\nNIC=[NETWORK_ID=0]", True
        )

    def reconcile(self, unreachable_node=""):
        """Reconcile the database file with the VMs on the nodes, as a restore does.

        The program ``survey`` reports what each node has, with None for ``unreachable_node``. The
        program ``reconcile`` then edits the database, which the fake oned loads. Returns the output
        of ``reconcile``.
        """
        survey = shlex.quote(script("survey"))
        surveys = {
            name: json.loads(subprocess.check_output(["ssh", name, f"python3 -ISc {survey}"]))
            for name in self.bench.data["nodes"]
            if name != unreachable_node
        } | dict.fromkeys(unreachable_node.split())
        argv = [sys.executable, "-ISc", script("reconcile"), self.file]
        output = subprocess.check_output(argv, input=json.dumps(surveys), text=True)
        database.load(self.oned, self.file)
        return output

    def locked_vm_ids(self):
        return {vm["id"] for vm in self.oned.world.live_vms() if vm.get("lock")}


@pytest.fixture
def restore_site(bench, failing_checks, monkeypatch):
    return RestoreSite(bench, monkeypatch)


def assert_files_restored(site):
    """Assert that control1 has its backed-up files again, and no restore work folder.

    Only remotes/VERSION differs from the backup: it must be that of the newly installed release.
    """
    files = {file: (site.control / file).read_text() for file in FILES}
    assert files == FILES | {"var/lib/one/remotes/VERSION": "7.4.1\n"}
    assert not (site.control / "var/lib/b2ct/restore").exists()
