"""A real block device that looks like a USB key: a loop device with a matching fake /sys."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from iso_builder.devices import Host
from tests.support.media.fakehost import FakeHost

USB_KEY_BYTES = 24 << 20


@dataclass
class FakeUsbKey:
    """A loop device (``node``) with its backing file, its by-id link and its fake host."""

    backing: Path
    node: str
    link: Path
    host: Host
    fake_host: FakeHost

    def content(self) -> bytes:
        """Return the key's bytes, after flushing the loop device to its backing file."""
        subprocess.run(["blockdev", "--flushbufs", self.node], check=True)
        return self.backing.read_bytes()


def attach_usb_key(fake_host: FakeHost, backing: Path, size: int) -> FakeUsbKey:
    """Attach a file as a loop device, and show it as a USB key in the fake host.

    The fake host's placeholder in /dev is replaced by a real block device node, which needs root.
    """
    loop_device = subprocess.run(
        ["losetup", "-f", "--show", backing], check=True, capture_output=True, text=True
    ).stdout.strip()
    device_number = Path(loop_device).stat().st_rdev
    name = Path(loop_device).name
    major = os.major(device_number)
    minor = os.minor(device_number)
    link = fake_host.disk(name, f"{major}:{minor}", size=size)
    (fake_host.root / "dev" / name).unlink()
    os.mknod(fake_host.root / "dev" / name, 0o600 | 0o060000, device_number)
    return FakeUsbKey(backing, loop_device, link, fake_host.host, fake_host)


@contextlib.contextmanager
def plugged_in_usb_key(folder: Path) -> Iterator[FakeUsbKey]:
    """Yield a 24 MiB USB key that holds old data; detach it afterwards."""
    backing = folder / "backing"
    # A used USB key has a partition table, and data everywhere.
    old_boot_sector = b"old bootable content".ljust(510, b"!") + b"\x55\xaa"
    backing.write_bytes(old_boot_sector + b"#" * (USB_KEY_BYTES - 512))
    usb_key = attach_usb_key(FakeHost(folder / "machine"), backing, USB_KEY_BYTES)
    try:
        yield usb_key
    finally:
        subprocess.run(["losetup", "-d", usb_key.node], check=True)
