"""Move a VM's folder, so that one complete copy exists at any moment.

The drivers begin by deleting the target, which is the only copy after a finished move. They also
remove the source before the copy is on the disk, and the driver lvm ignores a failure.
"""

from pathlib import Path
from typing import NamedTuple

from ...storage_drivers import LVM, disks_left_behind
from ...user_text import text_of
from ...vms import Vm
from .hosts import StepError, call, function, is_true_on, run_on, staging_folder


class Folder(NamedTuple):
    """A VM's folder on a host."""

    host: str
    path: Path

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def files(self) -> "set[str]":
        """Return the names in it; none if it does not exist."""
        return set(call(self.host, "list", self.path).splitlines())

    def is_on_shared_file_system(self) -> bool:
        """Return whether it exists there. A folder on a host's own disk can be an old copy."""
        if not self.files():
            return False
        return run_on(self.host, "stat", "-f", "-c", "%T", self.path) in ("nfs", "gfs/gfs2", "ceph")


def disk_files(vm: Vm) -> "set[str]":
    """Return the names of the disks that only the VM's folder has."""
    return {f"disk.{name}" if name.isdigit() else name for name in disks_left_behind(vm)}


def _volume_links(vm: Vm) -> "set[str]":
    disks = vm.element.findall("TEMPLATE/DISK")
    return {f"disk.{text_of(disk, 'DISK_ID')}" for disk in disks if text_of(disk, "TM_MAD") in LVM}


def is_same(source: Folder, target: Folder) -> bool:
    """Return whether two folders are one, as on a shared file system."""
    with staging_folder(target.host, target.path) as probe:
        return is_true_on(source.host, "-e", source.path.with_name(probe.name))


def move(vm: Vm, source: Folder, target: Folder) -> None:
    """Move a folder, or finish an earlier attempt."""
    if is_same(source, target):
        return
    source_files = source.files()
    target_files = target.files()
    needed = disk_files(vm) | _volume_links(vm)
    only_on_target = sorted((needed & target_files) - source_files)
    if source_files and only_on_target:
        raise StepError(
            f"{source} lacks {', '.join(only_on_target)}, which {target} has. Move the folder that"
            f" you do not want aside, and then run: onevm recover --retry {vm.vm_id}"
        )
    if source_files:
        call(target.host, "discard", target.path)
        _transfer(source, target)
    elif not target_files or not needed <= target_files:
        raise StepError(
            f"neither {source} nor {target} has the VM's files. Mount the datastore or restore"
            f" them, and then run: onevm recover --retry {vm.vm_id}"
        )
    call(source.host, "discard", source.path)


def _transfer(source: Folder, target: Folder) -> None:
    is_one_host = source.host == target.host
    if is_one_host and _mount_point(source) == _mount_point(target):
        run_on(source.host, "mv", "-T", source.path, target.path)
        return
    with staging_folder(target.host, target.path) as staging:
        call(target.host, "require_room", staging, call(source.host, "used", source.path))
        send = function("send", source.path, staging, "" if is_one_host else target.host)
        run_on(source.host, *send, with_agent=True)
        call(target.host, "install_folder", staging, target.path)


def _mount_point(folder: Folder) -> str:
    return run_on(folder.host, "df", "--output=target", folder.path.parent)
