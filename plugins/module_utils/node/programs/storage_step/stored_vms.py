"""Run the steps for stopped and undeployed VMs on a host that has the shared storage.

Oned addresses them to the front-end, where the drivers would find no disk and report success.
"""

import os
import shutil
from pathlib import Path

from ...machines import read_machine
from ...storage_drivers import LVM, SHARED_FOLDER
from ...user_text import number_of, text_of
from .bridges import bridges_of, choose, hosts_of, obstacle
from .step import Step, location, oned, run_on
from .volumes import activated

#: The position of the VM's ID among the arguments.
_VM_ARGUMENT = {"delete": 1, "mvds": 2, "cpds": 3}


def run(step: Step) -> int:
    """Run ``delete``, ``mvds`` or ``cpds``."""
    host, path = location(step.arguments[0])
    vm = read_machine(oned(), int(step.arguments[_VM_ARGUMENT[step.action]]))
    system = oned().info("one.datastore.info", number_of(vm.last, "DS_ID"), False)
    driver = text_of(system, "TM_MAD")
    is_front_end = host not in (text_of(record, "HOSTNAME") for record in vm.records)
    if driver in SHARED_FOLDER and bridges_of(system):
        # A host that is dead or lacks its mount would leave the disks behind, too.
        if is_front_end or (step.action == "delete" and obstacle(host, system)):
            host = choose(system, bridges_of(system))
        return step.run(host=host)
    if is_front_end and driver in LVM and step.driver in LVM:
        return _with_volumes(step, choose(system, bridges_of(system) or hosts_of(system)), path)
    if (step.driver, step.action) == ("fs_lvm_ssh", "mvds"):
        # The volume is inactive after a reboot of its host.
        with activated(host, path):
            return step.run()
    return step.run(bridge="" if is_front_end else host)


def _with_volumes(step: Step, member: str, path: Path) -> int:
    """Run a step of an LVM driver. The VM's folder, with the links, is on the front-end."""
    if step.action != "delete":
        if step.driver == "lvm":
            return step.run(host=member, bridge=member)
        # Given an inactive volume, mvds would empty the image and then remove the volume.
        with activated(member, path):
            return step.run(host=member)
    is_link = path.is_symlink()
    if is_link:
        # The driver finds the volume by this link.
        run_on(member, "mkdir", "-p", path.parent)
        run_on(member, "ln", "-sfn", os.readlink(path), path)
    code = step.run(host=member, bridge=member)
    if code:
        return code
    if is_link:
        run_on(member, "rmdir", "--ignore-fail-on-non-empty", path.parent)
    if path.is_symlink():
        path.unlink()
    elif path.is_dir():
        shutil.rmtree(path)
    return 0


def delete_from_ceph(step: Step) -> int:
    """Run ``delete`` of ceph. It uses a bridge for disks, but not for a stopped VM's checkpoint."""
    host, path = location(step.arguments[0])
    if path.name.startswith("disk."):
        return step.run()
    system = oned().info("one.datastore.info", int(step.arguments[2]), False)
    bridges = bridges_of(system)
    if not bridges or host in (*bridges, *hosts_of(system)):
        return step.run()
    # The second run removes the VM's folder from the front-end.
    return step.run(host=choose(system, bridges)) or step.run()
