"""A member without its shared file system stores nothing on its own disk.

The roles' tasks and the check run in a mount namespace of their own, where tmpfs replaces GFS2.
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
from ansible_collections.b2ct.cloud.plugins.module_utils.leftovers.services import SERVICES

from b2ct.verify.checks import test_san
from tests.support.ansible.fast_ansible import FAST

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")

ROLES = Path(__file__).parents[3] / "roles"
DROP_IN = "/etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf"
AS_ONEADMIN = "setpriv --reuid 9869 --regid 9869 --clear-groups"


class Member:
    """A mount namespace with a mount point as release 0.4.0 left it."""

    def __init__(self, folder, pid):
        self.folder = folder
        self.mount = folder / "datastores"
        self.enter = ["nsenter", "--mount", "--target", str(pid)]
        self.check_output(f"install -d -o 9869 -g 9869 -m 750 {self.mount} {self.mount}/1")

    def check_output(self, command):
        return subprocess.check_output([*self.enter, "sh", "-c", command], text=True).strip()

    def mount_san(self):
        self.check_output(f"mount -t tmpfs -o uid=9869,gid=9869,mode=750 san {self.mount}")

    def oneadmin_can(self, command):
        return self.check_output(f"{AS_ONEADMIN} sh -c '{command}' 2>/dev/null; echo $?") == "0"

    def play(self, tasks, *options):
        """Run tasks, and return how many of them have changed something."""
        play = self.folder / "play.yml"
        play.write_text(json.dumps([{"hosts": "all", "gather_facts": False, "tasks": tasks}]))
        variables = {
            "san_mount": str(self.mount),
            "__san_type": "tmpfs",
            "ansible_python_interpreter": sys.executable,
        }
        done = subprocess.run(
            [*self.enter, Path(sys.executable).with_name("ansible-playbook"), "-i", "node1,",
             "-c", "local", "-e", json.dumps(variables), *options, play],
            env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
            capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return int(done.stdout.rpartition("changed=")[2].split()[0])

    def protect(self, *options):
        role = {"name": "b2ct.cloud.san", "tasks_from": "mount_point"}
        return self.play([{"import_role": role}], *options)

    def verify(self):
        warnings = []
        host = SimpleNamespace(check_output=self.check_output)
        test_san.test_mount_point(host, str(self.mount), warnings.append)
        return warnings


@pytest.fixture
def member(monkeypatch):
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
        yield Member(Path(folder), holder.pid)


@pytest.mark.slow
def test_a_deployed_member_is_protected_while_its_mount_stays_up(member):
    assert member.oneadmin_can(f"touch {member.mount}/1/image")
    member.mount_san()
    assert member.protect("--check") == 1
    with pytest.raises(AssertionError, match="open to oneadmin while GFS2 is not mounted"):
        member.verify()
    assert member.protect() == 1
    assert member.protect() == 0
    (warning,) = member.verify()
    assert warning.startswith(f"{member.mount}/1/image is on the member's own disk")
    assert member.oneadmin_can(f"touch {member.mount}/on-the-san")
    member.check_output(f"umount {member.mount}")
    assert not member.oneadmin_can(f"touch {member.mount}/1/another")
    assert not member.oneadmin_can(f"mkdir {member.mount}/0")
    # OpenNebula's probe monitor_ds.rb does this, and its failure puts the host into ERROR.
    assert not member.oneadmin_can(f"cd {member.mount}")


@pytest.mark.slow
@pytest.mark.parametrize(
    "file", ["opennebula_node/tasks/datastores.yml", "opennebula_frontend/tasks/ssh.yml"]
)
def test_other_roles_open_a_mount_point_only_on_a_former_member(member, file):
    member.mount = member.folder / "new/datastores"
    assert member.protect() == 1
    volume = member.folder / "volume"
    volume.mkdir()
    drop_in = member.folder / "drop-in"
    drop_in.touch()
    text = (ROLES / file).read_text().replace(DROP_IN, str(drop_in))
    text = text.replace(": oneadmin", ': "9869"').replace("['/var/lib/one']", "[]")
    names = ("Check whether the role san", "Inspect the folder", "Give oneadmin its home")
    tasks = [task for task in yaml.safe_load(text) if task["name"].startswith(names)]
    folders = [str(member.mount), str(volume)]
    variables = {
        "opennebula_node_datastore_folders": folders,
        "opennebula_frontend_datastore_folder": str(member.mount),
        "__opennebula_frontend_folders": dict.fromkeys(folders, "u+rwx"),
        "__opennebula_frontend_installed": {"stat": {"exists": True}},
    }
    member.play(tasks, "-e", json.dumps(variables))
    assert volume.stat().st_uid == 9869
    assert member.verify() == []
    drop_in.unlink()
    member.play(tasks, "-e", json.dumps(variables))
    assert member.oneadmin_can(f"mkdir {member.mount}/0")


def test_only_a_member_has_the_drop_in():
    assert f"dest: {DROP_IN}\n" in (ROLES / "san/tasks/mount.yml").read_text()
    assert DROP_IN in SERVICES["san"].files


def test_pacemaker_closes_a_mount_point_that_a_package_has_opened(member):
    drop_in = ROLES / "san/templates/etc/systemd/system/pacemaker.service.d"
    line = (drop_in / "b2ct-mount-point.conf.j2").read_text().partition("ExecStartPre=-")[2]
    command = jinja2.Template(line).render({"san_mount": member.mount, "__san_type": "tmpfs"})
    command = command.replace("$$", "$")
    member.mount_san()
    member.check_output(command)
    assert member.oneadmin_can(f"touch {member.mount}/on-the-san")
    member.check_output(f"umount {member.mount}")
    member.check_output(command)
    assert member.verify() == []


def test_the_script_never_unmounts_for_other_processes(member):
    member.mount_san()
    script = shlex.join(["sh", str(ROLES / "san/files/mount-point.sh"), "show", str(member.mount)])
    assert member.check_output(f"{script} tmpfs; echo $?") == "64"
    assert member.check_output(f"findmnt -n -o SOURCE {member.mount}") == "san"
