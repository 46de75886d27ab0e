"""Build OEMDRV media, which supply the kickstart to a distribution's unmodified boot ISO.

Anaconda (EL 7 and later) loads ``/ks.cfg`` automatically from any volume labelled ``OEMDRV``
(dracut module ``anaconda``, ``kickstart-genrules.sh``). The distribution's signed medium is not
changed, so Secure Boot and its media check work.
"""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from iso_builder.atomic import medium_output
from iso_builder.clock import media_time
from iso_builder.errors import MediaError
from iso_builder.fat import FatTree
from iso_builder.fat.volume import NOT_BOOTABLE
from iso_builder.key import write_key
from iso_builder.programs import run_program
from iso_builder.sources import Data

LABEL = "OEMDRV"
KICKSTART = "/ks.cfg"
OemdrvKind = Literal["stick", "iso"]
_FREE_BYTES = 256 << 10
#: Kickstarts hold password hashes: the image is for its owner only.
_IMAGE_MODE = 0o600


def build_oemdrv(out: Path, files: Mapping[str, bytes], *, kind: OemdrvKind) -> None:
    """Write an OEMDRV medium: ``stick`` for a USB key, ``iso`` for a virtual or real CD.

    ``files`` maps absolute POSIX paths to content and holds ``/ks.cfg``. The same files give
    the same bytes (see :func:`iso_builder.clock.media_time`).

    :raises MediaError: without ``/ks.cfg``, for names that FAT or ISO cannot hold, or when
        ``out`` cannot be written.
    """
    if KICKSTART not in files:
        raise MediaError(
            f"an OEMDRV medium needs {KICKSTART}: Anaconda loads no other name",
            f"name one of the files {KICKSTART}",
        )
    # The rules of FAT apply to an ISO, too, so that the same files work for both kinds.
    tree = FatTree({path: Data(content) for path, content in files.items()})
    with medium_output(out, mode=_IMAGE_MODE) as part:
        if kind == "stick":
            write_key(
                part,
                tree,
                label=LABEL,
                boot_code=NOT_BOOTABLE,
                active=False,
                timestamp=media_time(),
                slack=_FREE_BYTES,
            )
        else:
            _write_iso(part, tree)


def _write_iso(part: Path, tree: FatTree) -> None:
    """Write the tree's files to ``part`` as a reproducible ISO labelled OEMDRV."""
    with tempfile.TemporaryDirectory(prefix="b2ct-oemdrv-") as temp_dir:
        folder = Path(temp_dir)
        for file in tree.files():
            assert isinstance(file.source, Data)
            local_path = folder / file.path.lstrip("/")
            local_path.parent.mkdir(parents=True, exist_ok=True)
            local_path.write_bytes(file.source.content)
        # The volume's dates come from SOURCE_DATE_EPOCH, the files' dates from
        # --set_all_file_dates.
        file_date = datetime.fromtimestamp(media_time(), UTC).strftime("%Y%m%d%H%M%S00")
        run_program(
            [
                "xorriso", "-as", "mkisofs", "-quiet", "-r", "-J", "-joliet-long",
                "-iso-level", "3", "-V", LABEL, "--set_all_file_dates", file_date,
                "-o", str(part), str(folder),
            ],
            {"SOURCE_DATE_EPOCH": str(media_time())},
        )  # fmt: skip
