"""Measure copying a system image from the USB key to a disk, without CPU emulation.

    sudo .venv/bin/python benchmarks/image_copy.py FOLDER [--rounds 3]

FOLDER has a Debian system image from `b2ct image build`. The USB key and the disk are files, which
qemu-storage-daemon throttles to the speed of real devices. The copy is the installer's: `cp -a`
from the mounted image to a new ext4, until all data is on the disk. It is compared with reading the
image and writing as many bytes as the system has. In both cases the image is not in the page cache.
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

#: The speeds of the USB key and the disk in MB/s; 0 means unlimited.
_DEVICE_SPEEDS = {
    "USB 2 stick, hard disk": (35, 180),
    "USB 3 stick, SATA SSD": (120, 500),
    "USB 3 stick, NVMe": (120, 2000),
    "no limit": (0, 0),
}
_DISK_BYTES = 8 << 30
_TIME_ON_DISK = Path(__file__).resolve().with_name("programs") / "time_on_disk.sh"
_COPY = "mount -t squashfs -o loop,ro key system; cp -a system/. target/"
_READ = "dd if=key of=/dev/null bs=1M status=none"
_WRITE = "dd if=/dev/zero of=target/zeros bs=1M count={mib} status=none"


@contextmanager
def throttled_device(
    mount_point: Path, file: Path, speed: int, *, writable: bool
) -> Iterator[None]:
    """Export ``file`` at ``mount_point`` through FUSE, throttled to ``speed`` MB/s."""
    mount_point.touch()
    access = f"read-only={'off' if writable else 'on'}"
    argv = ["qemu-storage-daemon"]
    argv += ["--object", f"throttle-group,id=speed,limits.bps-total={speed * 10**6}"]
    argv += ["--blockdev", f"file,node-name=file,filename={file},cache.no-flush=on,{access}"]
    argv += ["--blockdev", f"throttle,node-name=slow,file=file,throttle-group=speed,{access}"]
    export = f"fuse,id=device,node-name=slow,mountpoint={mount_point}"
    argv += ["--export", f"{export},writable={'on' if writable else 'off'}"]
    with subprocess.Popen(argv) as daemon:
        try:
            until(
                f"{mount_point} is there",
                lambda: daemon.poll() is not None or mount_point.stat().st_size,
            )
            yield
        finally:
            daemon.terminate()


def time_commands(commands: str, image: Image, speeds: tuple[int, int]) -> float:
    """Run shell commands with a fresh USB key and disk, and return the elapsed seconds.

    Both devices are throttled files. ``speeds`` is (USB key, disk) in MB/s, with 0 for unlimited.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as temporary:
        folder = Path(temporary)
        for name in ("system", "target"):
            (folder / name).mkdir()
        with (folder / "disk.raw").open("wb") as disk:
            disk.truncate(_DISK_BYTES)
        with (
            throttled_device(folder / "key", image.system, speeds[0], writable=False),
            throttled_device(folder / "disk", folder / "disk.raw", speeds[1], writable=True),
        ):
            # The script's mounts disappear with its mount namespace.
            argv = ["unshare", "--mount", "sh", _TIME_ON_DISK, commands]
            started_at, ended_at = map(float, subprocess.check_output(argv, cwd=folder).split())
    return ended_at - started_at


def main() -> None:
    """Print a table that compares the copy with plain reading and writing, by device speed."""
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
    for name, speeds in _DEVICE_SPEEDS.items():
        rounds = [
            [time_commands(commands, image, speeds) for commands in cases]
            for _ in range(options.rounds)
        ]
        copy_s, baseline_s = map(statistics.median, zip(*rounds, strict=True))
        speeds_cell = ", ".join(str(speed) for speed in speeds if speed)
        print(
            f"| {name} | {speeds_cell} | {copy_s:.1f} | {baseline_s:.1f} |"
            f" {copy_s / baseline_s:.2f} |",
            flush=True,
        )


if __name__ == "__main__":
    main()
