"""Keep migrations from losing data, whoever starts them."""

import sys
from pathlib import Path

from ...storage_drivers import (
    LIVE_MIGRATION_REFUSED,
    LVM_DRIVERS,
    NEED_SHARED_FS_DRIVERS,
    ceph_mismatch,
    folder_clearing_drivers,
    has_thin_volumes,
    is_thin,
)
from ...user_text import text_of
from ...vms import Vm
from . import folders
from .folders import Folder
from .hosts import StepError, call_helper, succeeds_on
from .lvm import volume_of
from .step import Step, oned_client, split_location
from .stored_vms import is_disk
from .volumes import copy_to_group

#: PROLOG_MIGRATE_UNKNOWN and its failure: the drivers leave the source host alone.
_FROM_UNKNOWN_STATES = (60, 61)
#: EPILOG_STOP, EPILOG_UNDEPLOY and their failures.
_TO_FRONT_END_STATES = (10, 30, 41, 42)
#: PROLOG_RESUME, PROLOG_UNDEPLOY and their failures.
_FROM_FRONT_END_STATES = (9, 31, 49, 50)
_RECOVER_SUCCESS = 1


def migrate_live(step: Step) -> int:
    """Run ``premigrate`` or ``failmigrate``, unless the migration would damage the VM.

    oned runs ``premigrate`` before a live migration, and ``failmigrate`` to roll it back. There is
    nothing to roll back if this function has refused the migration.
    """
    source, target, folder = step.arguments[:3]
    stdin = sys.stdin.buffer.read()
    vm = step.vm
    risk = _live_migration_risk(vm, Folder(source, Path(folder)), Folder(target, Path(folder)))
    changes_kvm_host = source != target and text_of(vm.last, "VM_MAD") in ("kvm", "qemu")
    if step.action == "failmigrate":
        # oned also runs failmigrate after a refusal, and lvm's script deletes the target folder.
        was_refused = risk or (changes_kvm_host and _runs_on(vm, target))
        return 0 if was_refused else step.run(stdin=stdin)
    if risk:
        command = f"onevm migrate {vm.vm_id} {target}"
        raise StepError(f"{LIVE_MIGRATION_REFUSED}: {risk}. Use a cold migration: {command}")
    if changes_kvm_host:
        _require_vm_on_source(step, stdin)
    return step.run(stdin=stdin)


def _require_vm_on_source(step: Step, stdin: bytes) -> None:
    """Raise StepError unless the VM runs on the source host only.

    Retrying a finished migration would start by deleting the disks on the target. If the VM already
    runs on the target, complete the migration in oned instead.
    """
    source, target = step.arguments[:2]
    running_on = [host for host in (source, target) if _runs_on(step.vm, host)]
    if running_on == [target]:
        Step(str(Path(step.script).with_name("postmigrate")), step.arguments).run(stdin=stdin)
        # Report success: after a plain failure, oned would look for the VM on the source.
        oned_client().call("one.vm.recover", step.vm.vm_id, _RECOVER_SUCCESS)
        raise StepError(
            f"the VM had already migrated to {target}, and stays there. Power it off and resume it"
            " to be sure that its security groups apply"
        )
    if running_on != [source]:
        raise StepError(
            f"the VM runs on {'both' if running_on else 'neither'} of {source} and {target}. If an"
            f" earlier migration finishes, the newest disks are on {target}"
        )


def _live_migration_risk(vm: Vm, source: Folder, target: Folder) -> str:
    """Return why a live migration would damage the VM, or an empty string if it is safe."""
    if has_thin_volumes(vm):
        return "its thin LVM volumes would lose writes"
    clearing_drivers = folder_clearing_drivers(vm)
    datastore_ids = {text_of(record, "DS_ID") for record in vm.records[-2:]}
    if "fs_lvm_ssh" in clearing_drivers and len(datastore_ids) > 1:
        return "its new volumes would be neither zeroed nor created under the group's lock"
    if clearing_drivers and len(datastore_ids) == 1 and folders.is_same_folder(source, target):
        hosts = f"{source.host} and {target.host}"
        return f"{hosts} share its folder, which the driver {clearing_drivers[0]} would delete"
    mismatch = ceph_mismatch(vm)
    return f"it has {mismatch}" if mismatch else ""


def _runs_on(vm: Vm, host: str) -> bool:
    """Return whether the VM's QEMU process runs on a host."""
    return succeeds_on(host, "pgrep", "-f", f"guest=[o]ne-{vm.vm_id},")


def migrate_cold(step: Step) -> int:
    """Handle the driver's ``mv`` action, which moves a disk or the VM's folder.

    If the VM was in state UNKNOWN, its source host may be dead. Check that first, and refuse if the
    VM still runs there.
    """
    source, source_path = split_location(step.arguments[0])
    target, target_path = split_location(step.arguments[1])
    source_is_up = step.vm.lcm not in _FROM_UNKNOWN_STATES or _is_up_without_vm(step.vm, source)
    if not is_disk(target_path):
        _move_folder(
            step,
            Folder(source, source_path),
            Folder(target, target_path),
            source_is_up=source_is_up,
        )
    elif step.driver in LVM_DRIVERS:
        return _move_volume(step)
    return 0  # other disks stay where they are, or move with the folder


def _is_up_without_vm(vm: Vm, host: str) -> bool:
    """Return whether a host is reachable; raise StepError if the VM still runs there.

    oned treats a VM in state UNKNOWN as dead, even if only its host's probes have failed.
    """
    try:
        vm_is_running = _runs_on(vm, host)
    except StepError:
        return False
    if vm_is_running:
        raise _still_running_error(vm, host)
    return True


def _still_running_error(vm: Vm, host: str) -> StepError:
    return StepError(
        f"the VM still runs on {host}. Shut it down there with virsh, and then run: onevm recover"
        f" --retry {vm.vm_id}"
    )


def _move_folder(step: Step, source: Folder, target: Folder, *, source_is_up: bool) -> None:
    """Move the VM's folder for a cold migration, or refuse if disks would be lost.

    On a shared file system, the folder moves only if the datastore changes. If the VM was in state
    UNKNOWN, the folder moves only if it holds disks and the source host is reachable
    (``source_is_up``).

    With LVM, ``claim_folder`` records the new host, which must activate the VM's volumes after a
    reboot.
    """
    vm = step.vm
    if step.driver in NEED_SHARED_FS_DRIVERS:
        if source.path != target.path:
            folders.move(vm, Folder(target.host, source.path), target)
    elif vm.lcm not in _FROM_UNKNOWN_STATES or (source_is_up and folders.disk_files(vm)):
        if _runs_on(vm, target.host):
            raise _still_running_error(vm, target.host)
        folders.move(vm, source, target)
    elif folders.disk_files(vm) and not target.is_on_shared_file_system():
        raise StepError(
            f"some of the VM's disks are only on {source.host}, which does not answer. Repair that"
            f" host, and then run: onevm recover --retry {vm.vm_id}"
        )
    if step.driver in LVM_DRIVERS and vm.lcm not in _TO_FRONT_END_STATES:
        call_helper(target.host, "claim_folder", target.path)


def _move_volume(step: Step) -> int:
    """Run ``mv`` for an LVM disk, and return the exit code.

    A thick volume that changes its datastore is copied here, because ``fs_lvm_ssh/mv`` would skip
    its zero blocks. A VM that was in state UNKNOWN may arrive without its folder, so the disk's
    symlink is recreated on the target.
    """
    source_path = split_location(step.arguments[0])[1]
    target, target_path = split_location(step.arguments[1])
    # The scripts of 6.10 do not create the disk's symlink, and later ones fail if it exists.
    needs_link = step.vm.lcm in _FROM_UNKNOWN_STATES and step.driver != "fs_lvm"
    if needs_link:
        call_helper(target, "unlink_disk", target_path)
    if step.driver == "lvm" or source_path == target_path or is_thin(step.disk(target_path)):
        exit_code = step.run()
        if exit_code:
            return exit_code
    else:
        _move_to_volume_group(step)
    if needs_link:
        call_helper(target, "link_disk", volume_of(step, target, target_path).device, target_path)
    return 0


def _move_to_volume_group(step: Step) -> None:
    """Copy a disk's volume to the target datastore's volume group, and remove the original.

    The copy runs on the target host. The disk's symlink is changed in the source folder, which
    moves in a later step. If the original is gone, an earlier attempt has completed the copy.
    """
    source, source_path = split_location(step.arguments[0])
    target, target_path = split_location(step.arguments[1])
    old_volume = volume_of(step, target, source_path)
    new_volume = volume_of(step, target, target_path)
    if old_volume.exists():
        if step.vm.lcm not in (*_FROM_UNKNOWN_STATES, *_FROM_FRONT_END_STATES):
            volume_of(step, source, source_path).deactivate()
        copy_to_group(step, old_volume, new_volume, target_path)
        if step.driver == "fs_lvm":
            call_helper(target, "link_disk", new_volume.device, source_path)
        elif step.vm.lcm not in _FROM_UNKNOWN_STATES:
            call_helper(source, "link_disk", new_volume.device, source_path)
        old_volume.remove()
    new_volume.activate()
