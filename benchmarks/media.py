"""Measure how long b2ct needs to make install media, compared with `cp` of the base medium.

    .venv/bin/python benchmarks/media.py [--mib 950] [--rounds 5]

The base medium is an ISO of about 1 GB with a vendor's layout. It is in the page cache, as after
its verification. Each case runs in a new process, so that the start of Python is included. b2ct
syncs its output to the disk, which `cp` does not; so `cp` is shown with and without a sync.
"""

from __future__ import annotations

import argparse
import os
import platform
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.measure import Case, measure, python, table  # noqa: E402

_PLAN = """
import os, sys
from pathlib import Path
sys.path.insert(0, sys.argv[1])
base, out = Path(sys.argv[2]), Path(os.environ["OUT"])
from iso_builder.plan import BootEntry, MediaPlan
plan = MediaPlan("B2CT-BENCH", "Benchmark", (BootEntry("auto", "Install", "/b2ct/site.ks"),),
                 {"/b2ct/site.ks": b"# kickstart\\n" * 2000})
"""
_USB = (
    _PLAN
    + """
from iso_builder.usb import build_usb_image
build_usb_image(base, out / "key.img", plan)
"""
)
_ISO = (
    _PLAN
    + """
from iso_builder.build import build_iso
build_iso(base, out / "install.iso", plan, media_check=MEDIA_CHECK)
"""
)
#: The base file stands in for the system image; it is not read as an ISO.
_DEBIAN_ISO = (
    _PLAN
    + """
from iso_builder.hybrid import build_iso_from_files
small = Path(sys.executable).resolve()
build_iso_from_files(
    {"/vmlinuz": small, "/initrd.img": small, "/system.squashfs": base},
    {"/EFI/BOOT/BOOTX64.EFI": small}, out / "debian.iso", plan,
    kernel="/vmlinuz", initrd="/initrd.img", grub_config="/EFI/debian/grub.cfg",
)
"""
)
#: The commands with which mkksiso adds files to an ISO and implants the MD5 sum.
_REMASTER = r"""
set -eu
seq 2000 > "$OUT/site.ks"
xorriso -indev "$1" -outdev "$OUT/install.iso" -boot_image any replay \
    -volid B2CT-BENCH -map "$OUT/site.ks" /site.ks >/dev/null 2>&1
"""
_IMPLANT = r"""
implantisomd5 --force "$OUT/install.iso" >/dev/null
"""
#: The usual way to make a USB image: extract the ISO, format an image, copy the files.
_MCOPY = r"""
set -eu
export PATH="$PATH:/usr/sbin:/sbin" MTOOLS_SKIP_CHECK=1
mkdir "$OUT/tree"
xorriso -osirrox on -indev "$1" -extract / "$OUT/tree" >/dev/null 2>&1
chmod -R u+w "$OUT/tree"
truncate -s "$2" "$OUT/key.img"
mkfs.vfat -F 32 -n B2CT-BENCH --offset 2048 "$OUT/key.img" >/dev/null
mcopy -s -Q -i "$OUT/key.img@@1M" "$OUT/tree/EFI" "$OUT/tree/images" ::
syslinux --offset 1048576 --install "$OUT/key.img"
sync "$OUT/key.img"
"""


def cases(base: Path) -> list[Case]:
    """Return the commands to measure for a base ISO, with their baselines and targets.

    A target is the largest acceptable ratio to the slowest baseline. The cases without one are
    references: `cp`, `md5sum` and the usual tools for the same job.
    """
    size = str(base.stat().st_size + (128 << 20))
    root = str(ROOT)
    return [
        Case("cp", ("sh", "-c", 'cp --reflink=never "$1" "$OUT/copy"', "sh", str(base))),
        Case(
            "cp and sync",
            (
                "sh",
                "-c",
                'cp --reflink=never "$1" "$OUT/copy" && sync "$OUT/copy"',
                "sh",
                str(base),
            ),
            ("cp",),
        ),
        Case("MD5 pass", ("sh", "-c", 'md5sum "$1" >"$OUT/md5"', "sh", str(base)), ("cp",)),
        Case(
            "ISO without media check",
            python(_ISO.replace("MEDIA_CHECK", "False"), root, base),
            ("cp",),
            1.6,
        ),
        Case(
            "ISO", python(_ISO.replace("MEDIA_CHECK", "True"), root, base), ("cp", "MD5 pass"), 1.25
        ),
        Case(
            "ISO by xorriso's full remaster, no MD5",
            ("sh", "-c", _REMASTER, "sh", str(base)),
            ("cp",),
        ),
        Case(
            "ISO by xorriso's full remaster and implantisomd5",
            ("sh", "-c", _REMASTER + _IMPLANT, "sh", str(base)),
            ("cp", "MD5 pass"),
        ),
        Case("ISO with Debian's system image", python(_DEBIAN_ISO, root, base), ("cp",), 1.6),
        Case("USB image", python(_USB, root, base), ("cp",), 3.0),
        Case(
            "USB image by extraction and mcopy",
            ("sh", "-c", _MCOPY, "sh", str(base), size),
            ("cp",),
        ),
    ]


def main() -> None:
    """Measure and print the table."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--mib", type=int, default=950, help="size of the second stage")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--folder", type=Path, default=None, help="where to work (3 GB free)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-", dir=options.folder) as temporary:
        work = Path(temporary)
        base = work / "base.iso"
        # Made in a separate process, so that its memory does not count for the measured ones.
        make_base_argv = python(
            "import sys; sys.path.insert(0, sys.argv[1]); from pathlib import Path\n"
            "from tests.support.media.bases import make_base\n"
            "make_base('el9', Path(sys.argv[2]), payload_mib=int(sys.argv[3]))",
            ROOT, base, str(options.mib),
        )  # fmt: skip
        if os.spawnvp(os.P_WAIT, make_base_argv[0], list(make_base_argv)):
            raise SystemExit("the base cannot be made: run make setup-test first")
        out = work / "out"
        out.mkdir()

        def warm_page_cache() -> None:
            with base.open("rb", buffering=0) as handle:
                while handle.read(8 << 20):
                    pass

        results = measure(cases(base), out, rounds=options.rounds, before=warm_page_cache)
        size = base.stat().st_size
    print(f"Base of {size / 1e6:.0f} MB; {os.cpu_count()} cores, {platform.machine()}; "
          f"load {os.getloadavg()[0]:.1f}\n")  # fmt: skip
    print(table(results))


if __name__ == "__main__":
    main()
