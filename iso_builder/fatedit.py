"""Change files in a FAT volume inside an image, with mtools."""

from __future__ import annotations

from collections.abc import Mapping

from iso_builder.errors import MediaError
from iso_builder.fatread import FatVolume
from iso_builder.programs import run_program


def check_room(fat: FatVolume, contents: Mapping[str, bytes]) -> None:
    """Raise MediaError unless these files (path to content) fit into the FAT volume.

    The space of the existing files that they replace counts as free.
    """

    def allocated_bytes(size: int) -> int:
        return -(-size // fat.cluster) * fat.cluster

    replaced_files = [fat.files[path] for path in contents if path in fat.files]
    free_bytes = fat.free + sum(allocated_bytes(file.size) for file in replaced_files)
    needed_bytes = sum(allocated_bytes(len(content)) for content in contents.values())
    if needed_bytes > free_bytes:
        raise MediaError(
            f"the menus need {needed_bytes} bytes in the EFI boot image, which has"
            f" {free_bytes} free",
            "build media for fewer nodes each, or shorten titles and arguments",
        )


def replace_files(part: int, fat: FatVolume, contents: Mapping[str, bytes], epoch: int) -> None:
    """Overwrite files (path to content) in a FAT volume inside an image, with mcopy.

    ``part`` is the image's file descriptor. ``epoch`` is the Unix time that the files get, raised
    to 1980 if it is earlier, as FAT requires.
    """
    check_room(fat, contents)
    # Name the image by descriptor, because mtools interprets @@ and other characters in a path.
    image = f"/proc/self/fd/{part}@@{fat.extent.offset}"
    environment = {
        "MTOOLS_SKIP_CHECK": "1",
        "MTOOLSRC": "/dev/null",
        "SOURCE_DATE_EPOCH": str(max(epoch, 315_532_800)),
        "TZ": "UTC",
    }
    for path, content in contents.items():
        run_program(
            ["mcopy", "-D", "o", "-i", image, "-", f"::{path}"],
            environment,
            content=content,
            files=(part,),
        )
