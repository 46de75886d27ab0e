"""Measure the copy of a system image from the key to a disk, with a processor that is not emulated.

    sudo .venv/bin/python benchmarks/image_copy.py FOLDER [--rounds 3]

FOLDER has a system image of Debian, as `b2ct image build` makes it. Key and disk are files, which
qemu-storage-daemon slows down to the speed of real devices. The copy is that of the installation:
`cp -a` from the mounted image to a new ext4, until all is on the disk. It is compared with reading
the image and writing as many bytes as the system has. Neither finds the image in the page cache.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.image.store import MANIFEST_ADAPTER, MANIFEST_FILE, Image  # noqa: E402
from tests.support.waiting import until  # noqa: E402

#: The speeds of key and disk in MB/s; 0 is as fast as the host can.
_DEVICES = {
    "USB 2 stick, hard disk": (35, 180),
    "USB 3 stick, SATA SSD": (120, 500),
    "USB 3 stick, NVMe": (120, 2000),
    "no limit": (0, 0),
}
_DISK_BYTES = 8 << 30
#: It prints the time at the beginning and at the end of what is measured.
_SCRIPT = """
mkfs.ext4 -q -F disk
mount -o loop disk target
sync -f target
date +%s.%N
{commands}
sync -f target
date +%s.%N
"""
_COPY = "mount -t squashfs -o loop,ro key system; cp -a system/. target/"
_READ = "dd if=key of=/dev/null bs=1M status=none"
_WRITE = "dd if=/dev/zero of=target/zeros bs=1M count={mib} status=none"


@contextmanager
def device(place: Path, file: Path, speed: int, *, writable: bool) -> Iterator[None]:
    """Show the contents of a file at another place, where it transfers ``speed`` MB a second."""
    place.touch()
    access = f"read-only={'off' if writable else 'on'}"
    argv = ["qemu-storage-daemon"]
    argv += ["--object", f"throttle-group,id=speed,limits.bps-total={speed * 10**6}"]
    argv += ["--blockdev", f"file,node-name=file,filename={file},cache.no-flush=on,{access}"]
    argv += ["--blockdev", f"throttle,node-name=slow,file=file,throttle-group=speed,{access}"]
    export = f"fuse,id=device,node-name=slow,mountpoint={place}"
    argv += ["--export", f"{export},writable={'on' if writable else 'off'}"]
    with subprocess.Popen(argv) as daemon:
        try:
            until(f"{place} is there", lambda: daemon.poll() is not None or place.stat().st_size)
            yield
        finally:
            daemon.terminate()


def seconds(commands: str, image: Image, speeds: tuple[int, int]) -> float:
    """Run commands with a new key and a new disk, and return their time."""
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as temporary:
        folder = Path(temporary)
        for name in ("system", "target"):
            (folder / name).mkdir()
        with (folder / "disk.raw").open("wb") as disk:
            disk.truncate(_DISK_BYTES)
        with (
            device(folder / "key", image.system, speeds[0], writable=False),
            device(folder / "disk", folder / "disk.raw", speeds[1], writable=True),
        ):
            # Its mounts end with its namespace.
            argv = ["unshare", "--mount", "sh", "-e", "-c", _SCRIPT.format(commands=commands)]
            begun, ended = map(float, subprocess.check_output(argv, cwd=folder).split())
    return ended - begun


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("mounting needs root")
    folder = options.folder.resolve()
    image = Image(folder, MANIFEST_ADAPTER.validate_json((folder / MANIFEST_FILE).read_bytes()))
    write = _WRITE.format(mib=image.manifest.unpacked >> 20)
    cases = (_COPY, f"{_READ}; {write}")
    print("| key and disk | MB/s | copy s | read and write s | ratio |\n|---|---|---|---|---|")
    for name, speeds in _DEVICES.items():
        rounds = [[seconds(one, image, speeds) for one in cases] for _ in range(options.rounds)]
        copy, limit = map(statistics.median, zip(*rounds, strict=True))
        shown = ", ".join(str(speed) for speed in speeds if speed)
        print(f"| {name} | {shown} | {copy:.1f} | {limit:.1f} | {copy / limit:.2f} |", flush=True)


if __name__ == "__main__":
    main()
