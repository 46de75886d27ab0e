"""Read and write an OVA: a tar archive with an OVF, a manifest of checksums, and disks.

Nothing is unpacked under a name from the archive, and only regular files are read.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import itertools
import re
import tarfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import IO, Final
from urllib.parse import unquote

from b2ct.errors import B2ctError
from b2ct.image.desktop.disks import Disk
from b2ct.image.desktop.headers import damaged_error
from b2ct.image.desktop.limits import require_sane_capacity, too_large_error
from b2ct.image.desktop.ovf import DiskFile, Hardware, read_ovf, write_ovf
from b2ct.image.desktop.scratch import (
    BLOCK_BYTES,
    ScratchFactory,
    read_blocks,
    size_of,
    write_sparse,
)
from b2ct.image.desktop.tar import MAX_UNPACK_RATIO
from b2ct.shared.node.disk_headers import SECTOR
from iso_builder.progress import Progress

_MAX_OVF_BYTES: Final = 4 << 20
_MAX_MANIFEST_BYTES: Final = 1 << 20
#: This much of a gzipped disk is unpacked at any ratio. Its full size is not known in advance.
_BASE_ALLOWANCE_BYTES: Final = 64 << 20
_CHECKSUM_LINE: Final = re.compile(r"(?i)SHA(?:2-)?(1|256|512) *\((.+)\) *= *([0-9a-f]+)")
#: The standard asks for the tar format ustar, whose files are smaller than this.
_USTAR_MAX_BYTES: Final = 8 << 30


class Ova:
    """An OVA opened for reading. The constructor checks that all of its disks are present."""

    def __init__(self, archive: tarfile.TarFile, name: str, progress: Progress) -> None:
        """Index the archive, read its manifests and OVF, and locate the members of each disk.

        ``name`` is the OVA's name for messages. ``notes`` collects what the import leaves out or
        does not check.
        """
        self._archive = archive
        self._name = name
        self._progress = progress
        self._members: dict[str, tarfile.TarInfo] = {}
        self._checksums: dict[str, tuple[str, str]] = {}
        for member in filter(tarfile.TarInfo.isfile, archive):
            if self._members.setdefault(member.name.removeprefix("./"), member) is not member:
                raise damaged_error(name, f"it contains {member.name!r} twice")
        for file_kind, suffix, max_bytes in (
            ("manifest", ".mf", _MAX_MANIFEST_BYTES),
            ("OVF", ".ovf", _MAX_OVF_BYTES),
        ):
            if (
                sum(
                    self._members[member_name].size
                    for member_name in self._members_with_suffix(suffix)
                )
                > max_bytes
            ):
                raise too_large_error(name, f"its {file_kind} has more than {max_bytes >> 20} MiB")
        for manifest in self._members_with_suffix(".mf"):
            self._read_manifest(manifest)
        ovfs = self._members_with_suffix(".ovf")
        if len(ovfs) != 1:
            raise damaged_error(
                name, f"an OVA contains one file *.ovf, and this one has {len(ovfs)}"
            )
        self._ovf_folder = _folder_prefix(ovfs[0])
        self.description = read_ovf(self._read_member(ovfs[0]), f"{name}: {ovfs[0]!r}")
        self._members_by_disk = {
            disk: self._find_disk_members(disk) for disk in self.description.disks if disk.name
        }
        disk_members = [
            member_name
            for disk in self.description.disks
            for member_name in self._members_by_disk.get(disk, ())
        ]
        for disk_member, count in Counter(disk_members).items():
            if count > 1:
                raise damaged_error(name, f"its OVF names {disk_member!r} as several disks")
        for disk in self.description.disks:
            require_sane_capacity(f"an empty disk of {name}", disk.capacity)
        self.notes = [
            f"{file_name!r} is not a disk, and is left out"
            for file_name in self.description.other_files
        ]
        if self._members_with_suffix(".cert"):
            self.notes.append("the signature of the OVA was not checked")

    def disk(self, disk: DiskFile, scratch: ScratchFactory) -> Disk:
        """Unpack a disk into a temporary file from ``scratch``, and validate it.

        A disk that the OVF declares without a file is created empty.
        """
        if not disk.name:
            return Disk.empty(scratch(), disk.capacity, f"an empty disk of {self._name}")
        name = f"{disk.name!r} of {self._name}"
        file = write_sparse(
            scratch(), itertools.chain(*map(self._verified_blocks, self._members_by_disk[disk]))
        )
        if disk.gzip:
            with file:
                file = write_sparse(scratch(), _gunzip_blocks(file, name))
        return Disk.checked(file, name)

    def _members_with_suffix(self, suffix: str) -> list[str]:
        # Skip the file ._NAME that tar on macOS adds for each member.
        return [
            name
            for name in self._members
            if name.lower().endswith(suffix) and "/._" not in f"/{name}"
        ]

    def _read_manifest(self, manifest: str) -> None:
        """Record the checksums that a manifest (``.mf``) lists for the archive's members."""
        lines = self._read_member(manifest).decode("utf-8-sig", "replace").splitlines()
        for line_number, line in enumerate(lines, 1):
            if entry := _CHECKSUM_LINE.fullmatch(line.strip()):
                hash_variant, file_name, checksum = entry.groups()
                member = _folder_prefix(manifest) + file_name.removeprefix("./")
                self._checksums[member] = (f"sha{hash_variant}", checksum.lower())
            elif line.strip():
                raise damaged_error(
                    self._name, f"line {line_number} of {manifest!r} is not a checksum"
                )

    def _find_disk_members(self, disk: DiskFile) -> list[str]:
        """Return the archive members that hold a disk: one file, or its numbered chunks.

        The OVF refers to the file by URL, so its name is tried as written and then percent-decoded.
        """
        for spelling in (disk.name, unquote(disk.name)):
            name = self._ovf_folder + spelling.removeprefix("./")
            chunks = (f"{name}.{index:09d}" for index in itertools.count())
            candidates = chunks if disk.chunked else iter([name])
            if members := list(itertools.takewhile(self._members.__contains__, candidates)):
                return members
        raise B2ctError(
            f"{self._name} refers to other files: {disk.name!r} is not a file in the archive",
            "export the VM again, as one OVA",
        )

    def _read_member(self, name: str) -> bytes:
        return b"".join(self._verified_blocks(name))

    def _verified_blocks(self, name: str) -> Iterator[bytes]:
        """Yield a member's blocks; at the end, raise if its manifest checksum does not match."""
        member = self._members[name]
        file = self._archive.extractfile(member)
        assert file is not None
        algorithm, expected = self._checksums.get(name, ("sha1", ""))
        digest = hashlib.new(algorithm)
        for block in read_blocks(file, f"unpacking {name!r}", member.size, self._progress):
            digest.update(block)
            yield block
        if expected and digest.hexdigest() != expected:
            raise damaged_error(self._name, f"{name!r} does not have the checksum of the manifest")


def _gunzip_blocks(file: IO[bytes], name: str) -> Iterator[bytes]:
    """Yield the blocks of a gzipped file; raise if it unpacks to too much data."""
    with gzip.GzipFile(fileobj=file, mode="rb") as gzip_file:
        while block := gzip_file.read(BLOCK_BYTES):
            # Measure a small file against the bytes read so far, to refuse it early. Measure a
            # large one against its full size, because a real disk may begin with many zeros.
            compressed_bytes = (
                size_of(file) if size_of(file) > _BASE_ALLOWANCE_BYTES else file.tell()
            )
            if gzip_file.tell() > _BASE_ALLOWANCE_BYTES + MAX_UNPACK_RATIO * compressed_bytes:
                raise too_large_error(
                    name, f"it unpacks to more than {MAX_UNPACK_RATIO} times its size"
                )
            yield block


def _folder_prefix(member: str) -> str:
    """Return the folder of an archive member with its trailing slash, or "" if it has none."""
    return member[: member.rfind("/") + 1]


def write_ova(
    target: IO[bytes],
    name: str,
    hardware: Hardware,
    disks: Sequence[Disk],
    *,
    scratch: ScratchFactory,
    progress: Progress,
) -> None:
    """Write a VM as an OVA, with its files in the order that the standard requires."""
    files: dict[str, IO[bytes]] = {}
    disk_files = []
    for disk_number, disk in enumerate(disks, 1):
        member = f"disk{disk_number}.vmdk"
        file = scratch()
        disk.convert(file, member, progress, "-o", "subformat=streamOptimized")
        file.truncate(size_of(file) + SECTOR)  # the end-of-stream marker, which qemu-img omits
        files[member] = file
        disk_files.append(DiskFile(member, disk.size(), size_of(file)))
    ovf: IO[bytes] = io.BytesIO(write_ovf(name, hardware, disk_files).encode())
    manifest = io.BytesIO()
    for member, file in {"machine.ovf": ovf, **files}.items():
        digest = hashlib.sha256()
        for block in read_blocks(file, f"checking {member}", file.seek(0, io.SEEK_END), progress):
            digest.update(block)
        manifest.write(f"SHA256({member})= {digest.hexdigest()}\n".encode())
    fits_ustar = all(disk.size < _USTAR_MAX_BYTES for disk in disk_files)
    tar_format = tarfile.USTAR_FORMAT if fits_ustar else tarfile.GNU_FORMAT
    with tarfile.open(fileobj=target, mode="w", format=tar_format) as archive:
        for member, file in {"machine.ovf": ovf, "machine.mf": manifest, **files}.items():
            progress(f"packing {member}", 0, 0)
            entry = tarfile.TarInfo(member)
            entry.size = file.seek(0, io.SEEK_END)
            entry.mtime = int(time.time())
            file.seek(0)
            archive.addfile(entry, file)
