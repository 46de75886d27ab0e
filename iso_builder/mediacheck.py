"""The MD5 sum implanted in an ISO, which Anaconda's ``rd.live.check`` compares.

The format is isomd5sum's (libcheckisomd5.c, utilities.c). The 512-byte application use area of the
primary volume descriptor holds the MD5 of the volume, computed with that area blanked and without
the last 15 blocks. It also holds three hexadecimal digits of the running sum after each of the
first 20 of 21 fragments, so that a check can stop early.
"""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass
from enum import StrEnum

from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, Image
from iso_builder.progress import Progress, silent
from iso_builder.volume import descriptors

_AREA_OFFSET = 883
AREA_SIZE = 512
BLANK = b" " * AREA_SIZE
_SKIPPED_BLOCKS = 15
_FRAGMENT_COUNT = 20
_DIGITS_PER_FRAGMENT = 3
#: isomd5sum reads this many bytes at once, and takes a fragment's sum only after a whole read.
_ISOMD5SUM_READ_BYTES = 16 * BLOCK
_CHUNK_BYTES = 1 << 20


class CheckState(StrEnum):
    """The state of the implanted sum."""

    ABSENT = "not implanted"
    UNCHECKED = "implanted, not checked"
    VALID = "valid"
    WRONG = "wrong"


@dataclass(frozen=True)
class Implant:
    """The checksums that isomd5sum embeds in an ISO for the installer's media check.

    ``md5`` covers the volume except its last ``skipped_blocks``. ``fragments`` has three hex digits
    of the running MD5 after each fragment, so that a check can fail early.
    """

    md5: str
    fragments: str
    skipped_blocks: int = _SKIPPED_BLOCKS
    fragment_count: int = _FRAGMENT_COUNT

    def area(self) -> bytes:
        """Return the 512 bytes for the primary volume descriptor's application use area."""
        text = (
            f"ISO MD5SUM = {self.md5};SKIPSECTORS = {self.skipped_blocks};RHLISOSTATUS=0;"
            f"FRAGMENT SUMS = {self.fragments};FRAGMENT COUNT = {self.fragment_count};"
            "THIS IS NOT THE SAME AS RUNNING MD5SUM ON THIS ISO!!"
        )
        return text.encode("ascii").ljust(AREA_SIZE)


def area_offset(descriptor: int) -> int:
    """Return the application use area's offset, given the primary volume descriptor's."""
    return descriptor + _AREA_OFFSET


class Digest:
    """A running isomd5sum. Feed it the whole volume, with the application use area blanked."""

    def __init__(self, volume_size: int) -> None:
        self.total = volume_size - _SKIPPED_BLOCKS * BLOCK  # the bytes that the MD5 covers
        self._fragment_bytes = self.total // (_FRAGMENT_COUNT + 1)
        if self._fragment_bytes < _ISOMD5SUM_READ_BYTES:
            raise MediaError("the ISO is too small for a media check", "build without it")
        # A fragment's checksum is taken after the first read that starts at or beyond its end.
        self._checkpoints: list[int] = []
        for fragment in range(1, _FRAGMENT_COUNT + 1):
            read_start = (
                -(-fragment * self._fragment_bytes // _ISOMD5SUM_READ_BYTES) * _ISOMD5SUM_READ_BYTES
            )
            if read_start < self.total:
                self._checkpoints.append(min(read_start + _ISOMD5SUM_READ_BYTES, self.total))
        self._md5 = hashlib.md5(usedforsecurity=False)
        self._fragment_digits: list[str] = []
        self._hashed_bytes = 0

    def update(self, block: bytes | bytearray | memoryview) -> None:
        """Hash the next bytes of the volume; ignore those beyond the hashed size.

        At each checkpoint, the first hex digit of each of the running MD5's first three bytes is
        recorded, as isomd5sum does.
        """
        view = memoryview(block)[: self.total - self._hashed_bytes]
        while view:
            checkpoint = self._checkpoints[0] if self._checkpoints else self.total
            part = view[: checkpoint - self._hashed_bytes]
            self._md5.update(part)
            self._hashed_bytes += len(part)
            view = view[len(part) :]
            if self._checkpoints and self._hashed_bytes == checkpoint:
                del self._checkpoints[0]
                running_digest = self._md5.copy().digest()
                self._fragment_digits += [
                    f"{byte:x}"[0] for byte in running_digest[:_DIGITS_PER_FRAGMENT]
                ]

    def implant(self) -> Implant:
        """Return the MD5 and fragment sums to embed; raise unless the whole volume was hashed."""
        if self._hashed_bytes != self.total:
            raise MediaError(f"only {self._hashed_bytes} of {self.total} bytes were hashed")
        return Implant(self._md5.hexdigest(), "".join(self._fragment_digits))


def _primary_descriptor(image: Image) -> tuple[int, bytes]:
    """Return the offset and the bytes of the primary volume descriptor."""
    for offset, block in descriptors(image):
        if block[0] == 1:
            return offset, block
    raise MediaError(f"{image.path} is not an ISO 9660 image", "name an ISO image")


def read_implant(image: Image) -> Implant | None:
    """Return the checksums that isomd5sum has embedded in the ISO, or None."""
    _, block = _primary_descriptor(image)
    text = block[_AREA_OFFSET : _AREA_OFFSET + AREA_SIZE].decode("ascii", "replace")
    md5 = re.search(r"ISO MD5SUM = ([0-9a-f]{32})", text)
    skipped = re.search(r"SKIPSECTORS = ([0-9]{1,6});", text)
    if not md5 or not skipped:
        return None
    fragments = re.search(r"FRAGMENT SUMS = ([0-9a-f]{1,60});FRAGMENT COUNT = ([0-9]{1,2});", text)
    return Implant(
        md5=md5[1],
        fragments=fragments[1] if fragments else "",
        skipped_blocks=int(skipped[1]),
        fragment_count=int(fragments[2]) if fragments else 0,
    )


def compute_implant(image: Image, *, progress: Progress = silent) -> Implant:
    """Compute the checksum to implant in an image, by reading all of it."""
    descriptor_offset, block = _primary_descriptor(image)
    volume_bytes = int.from_bytes(block[84:88], "big") * BLOCK
    if volume_bytes > image.size:
        raise MediaError(
            f"{image.path} is cut short: it has {image.size} of {volume_bytes} bytes",
            "download it again",
        )
    digest = Digest(volume_bytes)
    area_start = area_offset(descriptor_offset)
    for offset in range(0, digest.total, _CHUNK_BYTES):
        content = image.read(offset, min(_CHUNK_BYTES, digest.total - offset))
        if offset <= area_start < offset + _CHUNK_BYTES:
            area_in_chunk = area_start - offset
            content = content[:area_in_chunk] + BLANK + content[area_in_chunk + AREA_SIZE :]
        digest.update(content)
        progress("checking the medium", offset + len(content), digest.total)
    return digest.implant()


def check_medium(image: Image, *, progress: Progress = silent) -> CheckState:
    """Compare the implanted sums with the content, as ``checkisomd5`` does."""
    implant = read_implant(image)
    if implant is None:
        return CheckState.ABSENT
    if implant.skipped_blocks != _SKIPPED_BLOCKS:
        return CheckState.WRONG
    expected = compute_implant(image, progress=progress)
    matches = implant.md5 == expected.md5 and implant.fragments in ("", expected.fragments)
    return CheckState.VALID if matches else CheckState.WRONG
