"""Make one medium in the folder $OUT. Arguments: the kind, the base ISO.

The kind ``base`` writes that ISO, and takes its size in MiB as a third argument. Each kind imports
only what it needs, because the imports are part of the measured time and memory.
"""

import os
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from iso_builder.plan import BootEntry, MediaPlan

PLAN = MediaPlan(
    "B2CT-BENCH",
    "Benchmark",
    (BootEntry("auto", "Install", "/b2ct/site.ks"),),
    {"/b2ct/site.ks": b"# kickstart\n" * 2000},
)

kind = sys.argv[1]
base = Path(sys.argv[2])
if kind == "base":
    from tests.support.media.bases import make_base

    make_base("el9", base, payload_mib=int(sys.argv[3]))
elif kind == "usb":
    from iso_builder.usb import build_usb_image

    build_usb_image(base, Path(os.environ["OUT"], "key.img"), PLAN)
elif kind == "debian-iso":
    from iso_builder.hybrid import build_iso_from_files

    # The base file stands in for the system image; it is not read as an ISO.
    small_file = Path(sys.executable).resolve()
    build_iso_from_files(
        {"/vmlinuz": small_file, "/initrd.img": small_file, "/system.squashfs": base},
        {"/EFI/BOOT/BOOTX64.EFI": small_file},
        Path(os.environ["OUT"], "debian.iso"),
        PLAN,
        kernel="/vmlinuz",
        initrd="/initrd.img",
        grub_config="/EFI/debian/grub.cfg",
    )
else:
    from iso_builder.build import build_iso

    media_check = {"iso": True, "unchecked-iso": False}[kind]
    build_iso(base, Path(os.environ["OUT"], "install.iso"), PLAN, media_check=media_check)
