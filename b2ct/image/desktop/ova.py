"""Read and write an OVA: a tar archive with an OVF, a manifest of checksums, and disks.

Nothing is unpacked under a name from the archive, and only its regular files count.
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
from b2ct.image.desktop.headers import SECTOR, damaged
from b2ct.image.desktop.limits import demand_possible_disk, too_large
from b2ct.image.desktop.ovf import DiskFile, Hardware, read_ovf, write_ovf
from b2ct.image.desktop.scratch import BLOCK, Scratch, blocks, fill, size_of
from b2ct.image.desktop.tar import LARGEST_RATIO
from iso_builder.progress import Progress

_LARGEST_OVF: Final = 4 << 20
_ALL_MANIFESTS: Final = 1 << 20
#: So much of a compressed disk is unpacked whatever the ratio. Its size is not known beforehand.
_FREE: Final = 64 << 20
_SUM: Final = re.compile(r"(?i)SHA(?:2-)?(1|256|512) *\((.+)\) *= *([0-9a-f]+)")
#: The standard asks for the tar format ustar, whose files are smaller than this.
_USTAR_LIMIT: Final = 8 << 30


class Ova:
    """An archive that is being read. It has been found to contain all of its disks."""

    def __init__(self, archive: tarfile.TarFile, name: str, progress: Progress) -> None:
        self._archive = archive
        self._name = name
        self._progress = progress
        self._members: dict[str, tarfile.TarInfo] = {}
        self._sums: dict[str, tuple[str, str]] = {}
        for member in filter(tarfile.TarInfo.isfile, archive):
            if self._members.setdefault(member.name.removeprefix("./"), member) is not member:
                raise damaged(name, f"it contains {member.name!r} twice")
        for what, suffix, most in (
            ("manifest", ".mf", _ALL_MANIFESTS),
            ("OVF", ".ovf", _LARGEST_OVF),
        ):
            if sum(self._members[one].size for one in self._ending(suffix)) > most:
                raise too_large(name, f"its {what} has more than {most >> 20} MiB")
        for manifest in self._ending(".mf"):
            self._read_manifest(manifest)
        ovfs = self._ending(".ovf")
        if len(ovfs) != 1:
            raise damaged(name, f"an OVA contains one file *.ovf, and this one has {len(ovfs)}")
        self._folder = _folder(ovfs[0])
        self.description = read_ovf(self._text(ovfs[0]), f"{name}: {ovfs[0]!r}")
        self._parts = {disk: self._find(disk) for disk in self.description.disks if disk.name}
        parts = [one for disk in self.description.disks for one in self._parts.get(disk, ())]
        for part, count in Counter(parts).items():
            if count > 1:
                raise damaged(name, f"its OVF names {part!r} as several disks")
        for disk in self.description.disks:
            demand_possible_disk(f"an empty disk of {name}", disk.capacity)
        self.notes = [f"{one!r} is not a disk, and is left out" for one in self.description.others]
        if self._ending(".cert"):
            self.notes.append("the signature of the OVA was not checked")

    def disk(self, disk: DiskFile, scratch: Scratch) -> Disk:
        """Unpack and check one of the disks."""
        if not disk.name:
            return Disk.empty(scratch(), disk.capacity, f"an empty disk of {self._name}")
        name = f"{disk.name!r} of {self._name}"
        file = fill(scratch(), itertools.chain(*map(self._content, self._parts[disk])))
        if disk.gzip:
            with file:
                file = fill(scratch(), _gunzipped(file, name))
        return Disk.checked(file, name)

    def _ending(self, suffix: str) -> list[str]:
        # The tar of macOS adds a file ._NAME to each.
        return [
            one for one in self._members if one.lower().endswith(suffix) and "/._" not in f"/{one}"
        ]

    def _read_manifest(self, manifest: str) -> None:
        lines = self._text(manifest).decode("utf-8-sig", "replace").splitlines()
        for number, line in enumerate(lines, 1):
            if entry := _SUM.fullmatch(line.strip()):
                hash_variant, file_name, checksum = entry.groups()
                member = _folder(manifest) + file_name.removeprefix("./")
                self._sums[member] = (f"sha{hash_variant}", checksum.lower())
            elif line.strip():
                raise damaged(self._name, f"line {number} of {manifest!r} is not a checksum")

    def _find(self, disk: DiskFile) -> list[str]:
        for spelling in (disk.name, unquote(disk.name)):
            name = self._folder + spelling.removeprefix("./")
            chunks = (f"{name}.{number:09d}" for number in itertools.count())
            names = chunks if disk.chunked else iter([name])
            if parts := list(itertools.takewhile(self._members.__contains__, names)):
                return parts
        raise B2ctError(
            f"{self._name} refers to other files: {disk.name!r} is not a file in the archive",
            "export the VM again, as one OVA",
        )

    def _text(self, name: str) -> bytes:
        return b"".join(self._content(name))

    def _content(self, name: str) -> Iterator[bytes]:
        member = self._members[name]
        file = self._archive.extractfile(member)
        assert file is not None
        algorithm, expected = self._sums.get(name, ("sha1", ""))
        digest = hashlib.new(algorithm)
        for block in blocks(file, f"unpacking {name!r}", member.size, self._progress):
            digest.update(block)
            yield block
        if expected and digest.hexdigest() != expected:
            raise damaged(self._name, f"{name!r} does not have the checksum of the manifest")


def _gunzipped(file: IO[bytes], name: str) -> Iterator[bytes]:
    with gzip.GzipFile(fileobj=file, mode="rb") as packed:
        while block := packed.read(BLOCK):
            # A small file is refused at once. A real disk may begin with many zeros.
            credit = size_of(file) if size_of(file) > _FREE else file.tell()
            if packed.tell() > _FREE + LARGEST_RATIO * credit:
                raise too_large(name, f"it unpacks to more than {LARGEST_RATIO} times its size")
            yield block


def _folder(member: str) -> str:
    return member[: member.rfind("/") + 1]


def write_ova(
    target: IO[bytes],
    name: str,
    hardware: Hardware,
    disks: Sequence[Disk],
    *,
    scratch: Scratch,
    progress: Progress,
) -> None:
    """Write a machine, with its files in the order that the standard demands."""
    files: dict[str, IO[bytes]] = {}
    described = []
    for number, disk in enumerate(disks, 1):
        member = f"disk{number}.vmdk"
        file = scratch()
        disk.convert(file, member, progress, "-o", "subformat=streamOptimized")
        file.truncate(size_of(file) + SECTOR)  # the end-of-stream marker, which qemu-img omits
        files[member] = file
        described.append(DiskFile(member, disk.size(), size_of(file)))
    ovf: IO[bytes] = io.BytesIO(write_ovf(name, hardware, described).encode())
    manifest = io.BytesIO()
    for member, file in {"machine.ovf": ovf, **files}.items():
        digest = hashlib.sha256()
        for block in blocks(file, f"checking {member}", file.seek(0, io.SEEK_END), progress):
            digest.update(block)
        manifest.write(f"SHA256({member})= {digest.hexdigest()}\n".encode())
    small = all(disk.size < _USTAR_LIMIT for disk in described)
    kind = tarfile.USTAR_FORMAT if small else tarfile.GNU_FORMAT
    with tarfile.open(fileobj=target, mode="w", format=kind) as archive:
        for member, file in {"machine.ovf": ovf, "machine.mf": manifest, **files}.items():
            progress(f"packing {member}", 0, 0)
            entry = tarfile.TarInfo(member)
            entry.size = file.seek(0, io.SEEK_END)
            entry.mtime = int(time.time())
            file.seek(0)
            archive.addfile(entry, file)
