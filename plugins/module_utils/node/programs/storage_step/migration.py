"""Keep migrations from losing data, whoever starts them."""

import sys
from pathlib import Path

from ...storage_drivers import (
    LVM,
    NEED_SHARED_FOLDER,
    REFUSED,
    ceph_mismatch,
    folder_clearing_drivers,
    has_thin_volumes,
    is_thin,
)
from ...user_text import text_of
from ...vms import Vm
from . import folders
from .folders import Folder
from .hosts import StepError, call, succeeds_on
from .lvm import volume_of
from .step import Step, location, oned
from .stored_vms import is_disk
from .volumes import copy_to_group

#: PROLOG_MIGRATE_UNKNOWN and its failure: the drivers leave the source host alone.
_FROM_UNKNOWN = (60, 61)
#: EPILOG_STOP, EPILOG_UNDEPLOY and their failures.
_TO_FRONT_END = (10, 30, 41, 42)
#: PROLOG_RESUME, PROLOG_UNDEPLOY and their failures.
_FROM_FRONT_END = (9, 31, 49, 50)
_RECOVER_SUCCESS = 1


def live(step: Step) -> int:
    """Run ``premigrate`` or ``failmigrate``, unless the migration would damage the VM."""
    source, target, folder = step.arguments[:3]
    feed = sys.stdin.buffer.read()
    vm = step.vm
    danger = _danger(vm, Folder(source, Path(folder)), Folder(target, Path(folder)))
    changes_kvm_host = source != target and text_of(vm.last, "VM_MAD") in ("kvm", "qemu")
    if step.action == "failmigrate":
        # It follows a refusal, too, and that of lvm deletes the folder on the target.
        is_refused = danger or (changes_kvm_host and _runs_on(vm, target))
        return 0 if is_refused else step.run(feed=feed)
    if danger:
        command = f"onevm migrate {vm.vm_id} {target}"
        raise StepError(f"{REFUSED}: {danger}. Use a cold migration: {command}")
    if changes_kvm_host:
        _require_vm_on_source(step, feed)
    return step.run(feed=feed)


def _require_vm_on_source(step: Step, feed: bytes) -> None:
    """The retry of a finished migration would begin by deleting the disks on the target."""
    source, target = step.arguments[:2]
    running = [host for host in (source, target) if _runs_on(step.vm, host)]
    if running == [target]:
        Step(str(Path(step.script).with_name("postmigrate")), step.arguments).run(feed=feed)
        # After a mere failure, oned would look for the VM on the source.
        oned().call("one.vm.recover", step.vm.vm_id, _RECOVER_SUCCESS)
        raise StepError(
            f"the VM had already migrated to {target}, and stays there. Power it off and resume it"
            " to be sure that its security groups apply"
        )
    if running != [source]:
        raise StepError(
            f"the VM runs on {'both' if running else 'neither'} of {source} and {target}. If an"
            f" earlier migration finishes, the newest disks are on {target}"
        )


def _danger(vm: Vm, source: Folder, target: Folder) -> str:
    if has_thin_volumes(vm):
        return "its thin LVM volumes would lose writes"
    drivers = folder_clearing_drivers(vm)
    datastores = {text_of(record, "DS_ID") for record in vm.records[-2:]}
    if "fs_lvm_ssh" in drivers and len(datastores) > 1:
        return "its new volumes would be neither zeroed nor created under the group's lock"
    if drivers and len(datastores) == 1 and folders.is_same(source, target):
        hosts = f"{source.host} and {target.host}"
        return f"{hosts} share its folder, which the driver {drivers[0]} would delete"
    mismatch = ceph_mismatch(vm)
    return f"it has {mismatch}" if mismatch else ""


def _runs_on(vm: Vm, host: str) -> bool:
    return succeeds_on(host, "pgrep", "-f", f"guest=[o]ne-{vm.vm_id},")


def cold(step: Step) -> int:
    """Run ``mv`` for a disk or the VM's folder."""
    source, source_path = location(step.arguments[0])
    target, path = location(step.arguments[1])
    has_source = step.vm.lcm not in _FROM_UNKNOWN or _answers_without_vm(step.vm, source)
    if not is_disk(path):
        _move_folder(step, Folder(source, source_path), Folder(target, path), has_source=has_source)
    elif step.driver in LVM:
        return _move_volume(step)
    return 0  # other disks stay where they are, or move with the folder


def _answers_without_vm(vm: Vm, host: str) -> bool:
    """Oned takes a VM in the state UNKNOWN for dead, even if only its host's probes have failed."""
    try:
        is_running = _runs_on(vm, host)
    except StepError:
        return False
    if is_running:
        raise _still_runs(vm, host)
    return True


def _still_runs(vm: Vm, host: str) -> StepError:
    return StepError(
        f"the VM still runs on {host}. Shut it down there with virsh, and then run: onevm recover"
        f" --retry {vm.vm_id}"
    )


def _move_folder(step: Step, source: Folder, target: Folder, *, has_source: bool) -> None:
    vm = step.vm
    if step.driver in NEED_SHARED_FOLDER:
        if source.path != target.path:
            folders.move(vm, Folder(target.host, source.path), target)
    elif vm.lcm not in _FROM_UNKNOWN or (has_source and folders.disk_files(vm)):
        if _runs_on(vm, target.host):
            raise _still_runs(vm, target.host)
        folders.move(vm, source, target)
    elif folders.disk_files(vm) and not target.is_on_shared_file_system():
        raise StepError(
            f"some of the VM's disks are only on {source.host}, which does not answer. Repair that"
            f" host, and then run: onevm recover --retry {vm.vm_id}"
        )
    if step.driver in LVM and vm.lcm not in _TO_FRONT_END:
        call(target.host, "claim_folder", target.path)


def _move_volume(step: Step) -> int:
    source_path = location(step.arguments[0])[1]
    target, path = location(step.arguments[1])
    # The scripts of 6.10 do not create it, and later ones fail if it exists.
    needs_link = step.vm.lcm in _FROM_UNKNOWN and step.driver != "fs_lvm"
    if needs_link:
        call(target, "unlink_disk", path)
    if step.driver == "lvm" or source_path == path or is_thin(step.disk(path)):
        code = step.run()
        if code:
            return code
    else:
        _move_to_group(step)
    if needs_link:
        call(target, "link_disk", volume_of(step, target, path).device, path)
    return 0


def _move_to_group(step: Step) -> None:
    source, source_path = location(step.arguments[0])
    target, path = location(step.arguments[1])
    old = volume_of(step, target, source_path)
    new = volume_of(step, target, path)
    if old.exists():
        if step.vm.lcm not in (*_FROM_UNKNOWN, *_FROM_FRONT_END):
            volume_of(step, source, source_path).deactivate()
        copy_to_group(step, old, new, path)
        if step.driver == "fs_lvm":
            call(target, "link_disk", new.device, source_path)
        elif step.vm.lcm not in _FROM_UNKNOWN:
            call(source, "link_disk", new.device, source_path)
        old.remove()
    new.activate()
