"""Move a VM's folder, so that one complete copy exists at any moment.

The drivers start by deleting the target, which is the only copy after a finished move. They also
remove the source before the copy is flushed to disk, and the ``lvm`` driver ignores failures.
"""

from pathlib import Path
from typing import NamedTuple

from ...storage_drivers import LVM_DRIVERS, disks_left_behind
from ...user_text import text_of
from ...vms import Vm
from .hosts import StepError, call_helper, helper_command, is_true_on, run_on, staging_folder


class Folder(NamedTuple):
    """A VM's folder on a host."""

    host: str
    path: Path

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def files(self) -> "set[str]":
        """Return the names of the folder's entries; empty if the folder does not exist."""
        return set(call_helper(self.host, "list", self.path).splitlines())

    def is_on_shared_file_system(self) -> bool:
        """Return whether the folder has files and is on NFS, GFS2 or CephFS.

        A folder on a host's local disk can be a stale copy.
        """
        if not self.files():
            return False
        return run_on(self.host, "stat", "-f", "-c", "%T", self.path) in ("nfs", "gfs/gfs2", "ceph")


def disk_files(vm: Vm) -> "set[str]":
    """Return the file names of the disks whose only copy is in the VM's folder."""
    return {f"disk.{name}" if name.isdigit() else name for name in disks_left_behind(vm)}


def _volume_links(vm: Vm) -> "set[str]":
    """Return the names of the symlinks to the VM's LVM volumes, such as ``disk.0``."""
    disks = vm.element.findall("TEMPLATE/DISK")
    return {
        f"disk.{text_of(disk, 'DISK_ID')}"
        for disk in disks
        if text_of(disk, "TM_MAD") in LVM_DRIVERS
    }


def is_same_folder(source: Folder, target: Folder) -> bool:
    """Return whether two hosts see the same VM folder, as on a shared file system.

    To find out, create a temporary folder next to the target, and look for it next to the source.
    """
    with staging_folder(target.host, target.path) as probe:
        return is_true_on(source.host, "-e", source.path.with_name(probe.name))


def move(vm: Vm, source: Folder, target: Folder) -> None:
    """Move a VM's folder, or finish an interrupted move. Refuse if disks would be lost.

    An empty or missing source means that an earlier attempt has completed the copy, provided that
    the target has all the disks.
    """
    if is_same_folder(source, target):
        return
    source_files = source.files()
    target_files = target.files()
    required_files = disk_files(vm) | _volume_links(vm)
    only_on_target = sorted((required_files & target_files) - source_files)
    if source_files and only_on_target:
        raise StepError(
            f"{source} lacks {', '.join(only_on_target)}, which {target} has. Move the folder that"
            f" you do not want aside, and then run: onevm recover --retry {vm.vm_id}"
        )
    if source_files:
        call_helper(target.host, "discard", target.path)
        _transfer(source, target)
    elif not target_files or not required_files <= target_files:
        raise StepError(
            f"neither {source} nor {target} has the VM's files. Mount the datastore or restore"
            f" them, and then run: onevm recover --retry {vm.vm_id}"
        )
    call_helper(source.host, "discard", source.path)


def _transfer(source: Folder, target: Folder) -> None:
    """Rename the folder if it stays on one file system; else copy it via a staging folder."""
    is_same_host = source.host == target.host
    if is_same_host and _mount_point(source) == _mount_point(target):
        run_on(source.host, "mv", "-T", source.path, target.path)
        return
    with staging_folder(target.host, target.path) as staging:
        call_helper(
            target.host, "require_room", staging, call_helper(source.host, "used", source.path)
        )
        send_command = helper_command(
            "send", source.path, staging, "" if is_same_host else target.host
        )
        run_on(source.host, *send_command, with_agent=True)
        call_helper(target.host, "install_folder", staging, target.path)


def _mount_point(folder: Folder) -> str:
    return run_on(folder.host, "df", "--output=target", folder.path.parent)
