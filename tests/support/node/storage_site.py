"""The storage guard with two hosts, a simulated oned, and scripts that only record their calls."""

import base64
import os
import shutil
import subprocess
import sys
from pathlib import Path

from b2ct.node.client import Client
from tests.storage import lvm_double
from tests.support.doubles.oned.stage import Stage
from tests.support.node.node_programs import installed

DOUBLES = Path(__file__).parents[1] / "doubles/storage_hosts"
FILES = Path(__file__).parents[3] / "roles/opennebula_frontend/files"


class Site:
    """A front-end, and the hosts node1 and node2, each with its own folder of datastores."""

    def __init__(self, cloud, folder):
        self.cloud = cloud
        self.folder = folder
        self.hosts = folder / "hosts"
        self.datastores = folder / "datastores"
        self.stage = Stage(cloud.oned, "node1", "node2")
        cloud.oned.world.datastore_location = str(self.datastores)
        self.client = Client(cloud.oned.endpoint, str(cloud.auth_file))
        self.lvm = folder / "lvm"
        self.devices = folder / "dev"
        paths = {'f"/dev/{self}"': f'f"{self.devices}/{{self}}"', "/var/lock/one": str(self.lvm)}
        self.program = installed("storage_step", folder / "libexec/storage_step", paths)
        shutil.copy(FILES / "storage_files.sh", self.program.parent)
        for place in (self.hosts / "node1", self.hosts / "node2", self.datastores, folder / "bin"):
            place.mkdir(parents=True)
        for place in (self.lvm, self.devices / "vg-one-0", self.devices / "vg-one-100"):
            place.mkdir(parents=True)
        lvm_double.write_volumes({}, self.lvm)
        for tool in ("ssh", "sudo", "pgrep", "blkdiscard", "rbd"):
            self.replace(tool, tool)
        self.replace("ruby", "record")

    def replace(self, tool, double):
        (self.folder / "bin" / tool).symlink_to(DOUBLES / double)

    def set_lcm(self, state):
        self.cloud.oned.world.get("vm", 0)["lcm"] = state

    def add_volume(self, content, name="vg-one-0/lv-one-0-0", pool=""):
        volumes = lvm_double.read_volumes(self.lvm)
        slot = len(volumes)
        (self.lvm / str(slot)).write_bytes(content)
        volumes[name] = {"slot": slot, "pool": pool, "skip": False}
        lvm_double.write_volumes(volumes, self.lvm)

    def volumes(self):
        """Return the content of each volume. None may have been changed without the lock."""
        assert not (self.lvm / "unlocked").exists()
        volumes = lvm_double.read_volumes(self.lvm)
        return {name: (self.lvm / str(volumes[name]["slot"])).read_bytes() for name in volumes}

    def share(self):
        shutil.rmtree(self.hosts / "node2")
        (self.hosts / "node2").symlink_to("node1")

    def vm(self, system, state="running", bridges="node1 node2", **disk):
        """Create VM 0 on node1, and return its folder."""
        self.cloud.done(
            "datastore", name="system", tm_mad=system, template={"BRIDGE_LIST": bridges}
        )
        self.stage.machine("node1", more="DISK=[TYPE=FS,SIZE=1]", state=state)
        stored = self.cloud.oned.world.get("vm", 0)
        stored["history"][-1].update(TM_MAD=system, VM_MAD="kvm")
        dict(stored["machine"])["DISK"].update(disk)
        (self.hosts / "node1/0/0").mkdir(parents=True)
        if state == "running":
            (self.hosts / "node1.qemu").touch()
        return self.datastores / "0/0"

    def script(self, script, double="record"):
        path = self.folder / "remotes" / script
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        path.symlink_to(DOUBLES / double)
        return path

    def run(self, script, *arguments, feed="", double="record"):
        path = self.script(script, double)
        variables = {
            "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
            "PYTHON": sys.executable,
            "LVM_DOUBLE": lvm_double.__file__,
            "LVM_FOLDER": str(self.lvm),
            "LVM_LOCKS": str(self.lvm),
            "LVM_LINKS": str(self.devices),
            "HOSTS": str(self.hosts),
            "DATASTORES": str(self.datastores),
            "ONE_XMLRPC": self.cloud.oned.endpoint,
            "ONE_AUTH": str(self.cloud.auth_file),
        }
        return subprocess.run(
            [self.program, path, *map(str, arguments)],
            input=base64.b64encode(feed.encode()).decode(),
            env=variables,
            capture_output=True,
            text=True,
            check=False,
        )

    def migrate(self, script, folder):
        description = self.client.call("one.vm.info", 0)
        return self.run(script, "node1", "node2", folder, 0, 0, feed=description)

    def calls(self):
        file = self.hosts / "calls"
        text = file.read_text() if file.exists() else ""
        return text.replace(str(self.datastores), "DS").splitlines()
