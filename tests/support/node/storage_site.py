"""The storage guard with two hosts, the fake oned, and driver scripts that only log their calls."""

import base64
import os
import shutil
import subprocess
import sys
from pathlib import Path

from b2ct.shared.node.client import Client
from tests.storage import lvm_double
from tests.support.doubles.oned.stage import OnedStage
from tests.support.node.node_programs import install_program

DOUBLES = Path(__file__).parents[1] / "doubles/storage_hosts"
FILES = Path(__file__).parents[3] / "roles/opennebula_frontend/files"


class StorageSite:
    """A front-end, and the hosts node1 and node2, each with its own folder of datastores.

    It tests ``storage_step``, the guard through which OpenNebula's storage driver scripts are run.
    ssh, LVM and the driver scripts are test doubles.
    """

    def __init__(self, cloud, folder):
        self.cloud = cloud
        self.folder = folder
        self.hosts = folder / "hosts"
        self.datastores = folder / "datastores"
        self.stage = OnedStage(cloud.oned, "node1", "node2")
        cloud.oned.world.datastore_location = str(self.datastores)
        self.client = Client(cloud.oned.endpoint, str(cloud.auth_file))
        self.lvm = folder / "lvm"
        self.devices = folder / "dev"
        replacements = {
            'f"/dev/{self}"': f'f"{self.devices}/{{self}}"',
            "/var/lock/one": str(self.lvm),
        }
        self.program = install_program(
            "storage_step", folder / "libexec/storage_step", replacements
        )
        shutil.copy(FILES / "storage_files.sh", self.program.parent)
        for path in (self.hosts / "node1", self.hosts / "node2", self.datastores, folder / "bin"):
            path.mkdir(parents=True)
        install_program(
            "recorded_format", folder / "bin/qemu-img", {"/run/lock/one": str(folder / "lock")}
        )
        for path in (self.lvm, self.devices / "vg-one-0", self.devices / "vg-one-100"):
            path.mkdir(parents=True)
        lvm_double.write_volumes({}, self.lvm)
        for tool in ("ssh", "sudo", "pgrep", "blkdiscard", "rbd"):
            self.replace(tool, tool)
        self.replace("ruby", "record")

    def replace(self, tool, double):
        """Put a test double on PATH under the name of a tool."""
        (self.folder / "bin" / tool).symlink_to(DOUBLES / double)

    def set_lcm_state(self, state):
        self.cloud.oned.world.get("vm", 0)["lcm"] = state

    def add_volume(self, content, name="vg-one-0/lv-one-0-0", pool=""):
        """Add a logical volume with this content to the fake LVM.

        Its content is kept in a numbered file, the slot. ``pool`` names its thin pool, and ``skip``
        is LVM's activation skip flag.
        """
        volumes = lvm_double.read_volumes(self.lvm)
        slot = len(volumes)
        (self.lvm / str(slot)).write_bytes(content)
        volumes[name] = {"slot": slot, "pool": pool, "skip": False}
        lvm_double.write_volumes(volumes, self.lvm)

    def volumes(self):
        """Return the content of each logical volume in the fake LVM, by name.

        Also assert that no LVM command ran without the volume group's lock; the fake records such a
        command in the file ``unlocked``.
        """
        assert not (self.lvm / "unlocked").exists()
        volumes = lvm_double.read_volumes(self.lvm)
        return {name: (self.lvm / str(volumes[name]["slot"])).read_bytes() for name in volumes}

    def share_datastores(self):
        """Make node2 use node1's datastores folder, as with shared storage."""
        shutil.rmtree(self.hosts / "node2")
        (self.hosts / "node2").symlink_to("node1")

    def create_vm(self, system, state="running", bridges="node1 node2", **disk):
        """Create VM 0 on node1, and return the path of its folder in the system datastore.

        ``system`` is that datastore's TM_MAD and ``bridges`` its BRIDGE_LIST. ``disk`` adds
        attributes to the VM's disk. The file ``node1.qemu`` stands for the QEMU process of a
        running VM.
        """
        self.cloud.run_ok(
            "datastore", name="system", tm_mad=system, template={"BRIDGE_LIST": bridges}
        )
        self.stage.add_vm("node1", extra_template="DISK=[TYPE=FS,SIZE=1]", state=state)
        vm = self.cloud.oned.world.get("vm", 0)
        vm["history"][-1].update(TM_MAD=system, VM_MAD="kvm")
        dict(vm["machine"])["DISK"].update(disk)
        (self.hosts / "node1/0/0").mkdir(parents=True)
        if state == "running":
            (self.hosts / "node1.qemu").touch()
        return self.datastores / "0/0"

    def install_driver_script(self, script, double="record"):
        """Link a driver script under remotes/ to a test double, and return its path."""
        path = self.folder / "remotes" / script
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        path.symlink_to(DOUBLES / double)
        return path

    def run(self, script, *arguments, stdin="", double="record"):
        """Run a storage driver script through ``storage_step``, the program that guards it.

        The test double ``double`` takes the script's place; by default it only logs its call.
        ``stdin`` is sent in base64, as oned does.
        """
        path = self.install_driver_script(script, double)
        environment = {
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
            input=base64.b64encode(stdin.encode()).decode(),
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )

    def migrate(self, script, folder):
        """Run a driver script with the arguments for migrating VM 0 from node1 to node2."""
        vm_xml = self.client.call("one.vm.info", 0)
        return self.run(script, "node1", "node2", folder, 0, 0, stdin=vm_xml)

    def calls(self):
        """Return the logged calls of the doubles, with the datastores folder shortened to DS."""
        file = self.hosts / "calls"
        text = file.read_text() if file.exists() else ""
        return text.replace(str(self.datastores), "DS").splitlines()
