"""Write consistent copies of a deployed VM's disks to standard output, as a tar archive.

    disk_copies FOLDER running|off DISK...

Each DISK is JSON with the fields of :class:`Disk`. Run it as oneadmin on the VM's host. The disks
of a running VM are read through a backup job of libvirt, which shows them all as they were at one
instant. Nothing is written to standard output until all copies are complete.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element, SubElement, tostring

from ..commands import capture

_VIRSH = ("virsh", "--connect", "qemu:///system")
#: qemu-img is always told the format: a guest can make a raw disk look like any other.
_FORMATS = ("raw", "qcow2")
_MAX_CHAIN = 1000
#: The copies leave this share of the file system, up to a limit, to the VMs that use it.
_RESERVED_SHARE = 0.05
_MAX_RESERVED_BYTES = 10 << 30


class CopyError(Exception):
    """The disks cannot be copied."""


class Disk(NamedTuple):
    """A disk, and how it appears in the archive."""

    #: The file in the VM's folder, such as ``disk.1``, and its format.
    file: str
    format: str
    #: The device in libvirt's domain, such as ``vdb``.
    target: str
    #: The path, format and group name of the archive's member.
    member: str
    member_format: str
    group: str


def _run(*argv: object) -> str:
    result = capture(list(map(str, argv)))
    if result.returncode:
        raise CopyError(result.stderr.strip() or f"{argv[0]} failed")
    return result.stdout


def _check_formats(file: str, file_format: str) -> None:
    """Refuse a disk unless the format of each file in its chain is stated, and known."""
    for _ in range(_MAX_CHAIN):
        if file_format not in _FORMATS:
            raise CopyError(f"the format of {file} is not stated as raw or qcow2")
        info = json.loads(_run("qemu-img", "info", "-U", "-f", file_format, "--output=json", file))
        if "data-file" in info.get("format-specific", {}).get("data", {}):
            raise CopyError(f"{file} has an external data file")
        if "backing-filename" not in info:
            return
        file = info["full-backing-filename"]
        file_format = info.get("backing-filename-format", "")
    raise CopyError(f"{file} has too many backing files")


def _begin_job(domain: str, disks: "list[Disk]", staging: Path) -> None:
    """Let QEMU serve the disks' present contents on a socket, while the guest goes on writing."""
    job = Element("domainbackup", mode="pull")
    SubElement(job, "server", transport="unix", socket=str(staging / "nbd"))
    job_disks = SubElement(job, "disks")
    for disk in disks:
        sizes = _run(*_VIRSH, "domblkinfo", domain, f"--device={disk.target}")
        capacity = re.findall(r"\d+", sizes)[0]
        # libvirt would create this file as root, and QEMU runs as oneadmin.
        scratch = staging / f"{disk.file}.scratch"
        _run("qemu-img", "create", "-f", "qcow2", scratch, capacity)
        entry = SubElement(job_disks, "disk", name=disk.target, type="file", exportname=disk.file)
        SubElement(entry, "scratch", file=str(scratch))
    (staging / "job.xml").write_bytes(tostring(job))
    _run(*_VIRSH, "backup-begin", domain, staging / "job.xml", "--reuse-external")


def _end_job(domain: str, staging_name: str) -> None:
    """End the domain's backup job if it uses this staging folder, and so is not OpenNebula's."""
    with suppress(CopyError):  # there is no job, or no domain
        if staging_name in _run(*_VIRSH, "backup-dumpxml", domain):
            _run(*_VIRSH, "domjobabort", domain)


def _convert(source: str, source_format: str, disk: Disk, staging: Path) -> None:
    """Copy a disk into the staging folder, without its zeros; stop before the storage is full."""
    copy = staging / "copies" / disk.member
    copy.parent.mkdir(parents=True, exist_ok=True)
    # -U takes no lock, which would keep the VM from starting. The caller checks that it has not.
    options = ["-U", "-f", source_format, "-O", disk.member_format]
    with tempfile.TemporaryFile() as errors:
        process = subprocess.Popen(["qemu-img", "convert", *options, source, copy], stderr=errors)
        try:
            while process.poll() is None:
                _require_room(staging)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.1)
        finally:
            process.kill()
            process.wait()
        errors.seek(0)
        if process.returncode:
            raise CopyError(errors.read().decode("utf-8", "replace").strip())
    copy.chmod(0o640)


def _require_room(staging: Path) -> None:
    usage = shutil.disk_usage(str(staging))
    if usage.free < min(usage.total * _RESERVED_SHARE, _MAX_RESERVED_BYTES):
        raise CopyError(f"{staging.parent} has no room for a temporary copy")


def _copy(folder: Path, disks: "list[Disk]", staging: Path, *, is_running: bool) -> None:
    """Copy the disks of the VM with this folder into the staging folder."""
    domain = f"one-{folder.name}"
    with ExitStack() as cleanup:
        if is_running:
            cleanup.callback(_end_job, domain, staging.name)
            _begin_job(domain, disks, staging)
        elif domain in _run(*_VIRSH, "list", "--name").split():
            raise CopyError("the VM runs, although OpenNebula does not know it")
        for disk in disks:
            if is_running:
                _convert(f"nbd+unix:///{disk.file}?socket={staging}/nbd", "raw", disk, staging)
            else:
                _check_formats(str(folder / disk.file), disk.format)
                _convert(str(folder / disk.file), disk.format, disk, staging)


def write_archive(folder: Path, disks: "list[Disk]", *, is_running: bool) -> None:
    """Write the archive, and remove what this run, or a killed one, has left on the host."""
    for disk in disks:
        member = Path(disk.member)
        if disk.member_format not in _FORMATS or member.is_absolute() or ".." in member.parts:
            raise CopyError(f"the image of {disk.file} has an unsupported format or path")
    # SELinux and AppArmor let QEMU use the datastore. Inside the VM's folder, the copies would move
    # with the VM.
    prefix = f".b2ct-backup-{folder.name}-"
    _end_job(f"one-{folder.name}", prefix)
    for leftover in folder.parent.glob(f"{prefix}*"):
        shutil.rmtree(str(leftover))
    with tempfile.TemporaryDirectory(prefix=prefix, dir=str(folder.parent)) as staging:
        _copy(folder, disks, Path(staging), is_running=is_running)
        tar = ["tar", "--create", "--format=gnu", "--sparse", f"--directory={staging}/copies"]
        for disk in disks:
            subprocess.run([*tar, f"--group={disk.group}:{os.getgid()}", disk.member], check=True)


def main() -> int:
    """Write the archive, and return the exit code."""
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, lambda *_: sys.exit(3))
    folder, state, *disk_texts = sys.argv[1:]
    disks = [Disk(**json.loads(text)) for text in disk_texts]
    try:
        write_archive(Path(folder), disks, is_running=state == "running")
    except (CopyError, OSError, subprocess.CalledProcessError) as error:
        print(error, file=sys.stderr)
        return 3
    return 0
