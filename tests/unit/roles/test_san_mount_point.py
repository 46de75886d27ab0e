"""Tests that a SAN node stores nothing on its own disk while GFS2 is not mounted.

The roles' tasks and the verify check run in a private mount namespace, with tmpfs for GFS2.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

import jinja2
import pytest
import yaml

from b2ct.shared.leftovers.services import SERVICES
from b2ct.verify.checks import test_san
from tests.support.ansible.fast_ansible import FAST

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")

ROLES = Path(__file__).parents[3] / "roles"
DROP_IN = "/etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf"
AS_ONEADMIN = "setpriv --reuid 9869 --regid 9869 --clear-groups"


class SanNode:
    """A SAN node, simulated by a mount namespace, with a mount point as 0.4.0 left it."""

    def __init__(self, folder, pid):
        self.folder = folder
        self.mount = folder / "datastores"
        self.nsenter_argv = ["nsenter", "--mount", "--target", str(pid)]
        self.check_output(f"install -d -o 9869 -g 9869 -m 750 {self.mount} {self.mount}/1")

    def check_output(self, command):
        return subprocess.check_output([*self.nsenter_argv, "sh", "-c", command], text=True).strip()

    def mount_san(self):
        self.check_output(f"mount -t tmpfs -o uid=9869,gid=9869,mode=750 san {self.mount}")

    def oneadmin_can(self, command):
        """Return whether a shell command succeeds as oneadmin."""
        return self.check_output(f"{AS_ONEADMIN} sh -c '{command}' 2>/dev/null; echo $?") == "0"

    def run_tasks(self, tasks, *options):
        """Run tasks, and return how many of them have changed something."""
        play = self.folder / "play.yml"
        play.write_text(json.dumps([{"hosts": "all", "gather_facts": False, "tasks": tasks}]))
        variables = {
            "san_mount": str(self.mount),
            "__san_type": "tmpfs",
            "ansible_python_interpreter": sys.executable,
        }
        result = subprocess.run(
            [*self.nsenter_argv, Path(sys.executable).with_name("ansible-playbook"), "-i", "node1,",
             "-c", "local", "-e", json.dumps(variables), *options, play],
            env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
            capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert result.returncode == 0, result.stdout + result.stderr
        return int(result.stdout.rpartition("changed=")[2].split()[0])

    def protect(self, *options):
        """Run the san role's mount_point tasks, and return the number of changes."""
        role = {"name": "b2ct.cloud.san", "tasks_from": "mount_point"}
        return self.run_tasks([{"import_role": role}], *options)

    def verify(self):
        """Run the verify check of the mount point, and return its warnings."""
        warnings = []
        host = SimpleNamespace(check_output=self.check_output)
        test_san.test_mount_point(host, str(self.mount), warnings.append)
        return warnings


@pytest.fixture
def san_node(monkeypatch):
    monkeypatch.setattr(test_san, "FILE_SYSTEM", "tmpfs")
    command = ["unshare", "--mount", "sh", "-c", "echo; read end"]
    pipe = subprocess.PIPE
    # Not tmp_path, which only root can enter.
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command, stdin=pipe, stdout=pipe) as holder,
    ):
        holder.stdout.readline()
        Path(folder).chmod(0o755)
        yield SanNode(Path(folder), holder.pid)


@pytest.mark.slow
def test_role_protects_underlying_mount_point_without_unmounting(san_node):
    """While GFS2 is not mounted, oneadmin must not be able to write to the node's own disk.

    ``protect`` runs the role and returns the number of changes. ``verify`` warns about the image
    that was written there earlier.
    """
    assert san_node.oneadmin_can(f"touch {san_node.mount}/1/image")
    san_node.mount_san()
    assert san_node.protect("--check") == 1
    with pytest.raises(AssertionError, match="open to oneadmin while GFS2 is not mounted"):
        san_node.verify()
    assert san_node.protect() == 1
    assert san_node.protect() == 0
    (warning,) = san_node.verify()
    assert warning.startswith(f"{san_node.mount}/1/image is on the member's own disk")
    assert san_node.oneadmin_can(f"touch {san_node.mount}/on-the-san")
    san_node.check_output(f"umount {san_node.mount}")
    assert not san_node.oneadmin_can(f"touch {san_node.mount}/1/another")
    assert not san_node.oneadmin_can(f"mkdir {san_node.mount}/0")
    # OpenNebula's probe monitor_ds.rb does this, and its failure puts the host into ERROR.
    assert not san_node.oneadmin_can(f"cd {san_node.mount}")


@pytest.mark.slow
@pytest.mark.parametrize(
    "tasks_file", ["opennebula_node/tasks/datastores.yml", "opennebula_frontend/tasks/ssh.yml"]
)
def test_other_roles_give_mount_point_to_oneadmin_only_without_san(san_node, tasks_file):
    """The Pacemaker drop-in tells the other roles that the node uses the SAN.

    While it exists, they give only the other folder to oneadmin (UID 9869), and the mount point
    stays protected.
    """
    san_node.mount = san_node.folder / "new/datastores"
    assert san_node.protect() == 1
    volume = san_node.folder / "volume"
    volume.mkdir()
    drop_in = san_node.folder / "drop-in"
    drop_in.touch()
    text = (ROLES / tasks_file).read_text().replace(DROP_IN, str(drop_in))
    text = text.replace(": oneadmin", ': "9869"').replace("['/var/lib/one']", "[]")
    task_names = ("Check whether the role san", "Inspect the folder", "Give oneadmin its home")
    tasks = [task for task in yaml.safe_load(text) if task["name"].startswith(task_names)]
    folders = [str(san_node.mount), str(volume)]
    variables = {
        "opennebula_node_datastore_folders": folders,
        "opennebula_frontend_datastore_folder": str(san_node.mount),
        "__opennebula_frontend_folders": dict.fromkeys(folders, "u+rwx"),
        "__opennebula_frontend_installed": {"stat": {"exists": True}},
    }
    san_node.run_tasks(tasks, "-e", json.dumps(variables))
    assert volume.stat().st_uid == 9869
    assert san_node.verify() == []
    drop_in.unlink()
    san_node.run_tasks(tasks, "-e", json.dumps(variables))
    assert san_node.oneadmin_can(f"mkdir {san_node.mount}/0")


def test_pacemaker_drop_in_is_written_by_san_role_and_removed_as_leftover():
    assert f"dest: {DROP_IN}\n" in (ROLES / "san/tasks/mount.yml").read_text()
    assert DROP_IN in SERVICES["san"].files


def test_pacemaker_start_protects_mount_point_only_while_unmounted(san_node):
    """A package may have given the mount point back to oneadmin."""
    drop_in = ROLES / "san/templates/etc/systemd/system/pacemaker.service.d"
    line = (drop_in / "b2ct-mount-point.conf.j2").read_text().partition("ExecStartPre=-")[2]
    command = jinja2.Template(line).render({"san_mount": san_node.mount, "__san_type": "tmpfs"})
    command = command.replace("$$", "$")
    san_node.mount_san()
    san_node.check_output(command)
    assert san_node.oneadmin_can(f"touch {san_node.mount}/on-the-san")
    san_node.check_output(f"umount {san_node.mount}")
    san_node.check_output(command)
    assert san_node.verify() == []


def test_script_refuses_to_unmount_in_a_shared_mount_namespace(san_node):
    """The script unmounts to look below the mount. Without its own namespace it exits with 64."""
    san_node.mount_san()
    script = shlex.join(
        ["sh", str(ROLES / "san/files/mount-point.sh"), "show", str(san_node.mount)]
    )
    assert san_node.check_output(f"{script} tmpfs; echo $?") == "64"
    assert san_node.check_output(f"findmnt -n -o SOURCE {san_node.mount}") == "san"
