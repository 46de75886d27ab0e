"""A server's local disk with a minimal system that only reports that it has booted."""

from __future__ import annotations

import struct
import subprocess
import tempfile
from pathlib import Path

from tests.support.media.efi_boot import build_grub_efi

#: The disk prints this on the first serial port, followed by "bios" or "uefi".
MESSAGE = "B2CT-LOCAL-DISK"
_ESP_START, _ESP_SECTORS = 2048, 16 << 11  # the EFI system partition, in sectors
#: Print what follows on port 0x3f8, then halt: xor ax,ax; mov ds,ax; mov si,0x7c15;
#: mov dx,0x3f8; next: lodsb; test al,al; jz stop; out dx,al; jmp next; stop: hlt; jmp stop.
_PRINT_CODE = bytes.fromhex("31c0 8ed8 be157c baf803 ac 84c0 7403 ee ebf8 f4 ebfd")
_GRUB_SCRIPT = f"""\
serial --unit=0 --speed=115200
terminal_output serial
echo {MESSAGE} uefi
sleep 1
halt
"""


def write_local_disk(path: Path) -> Path:
    """Write a 17 MiB disk image that boots with both BIOS and UEFI; return its path.

    Either way, it only prints ``MESSAGE`` and the firmware type on the serial port. The MBR has the
    BIOS code and a single EFI system partition (type 0xEF), with GRUB at the default path and at
    AlmaLinux's.
    """
    boot_code = _PRINT_CODE + f"\r\n{MESSAGE} bios\r\n".encode() + b"\0"
    partition_entry = struct.pack("<B3xB3xII", 0x80, 0xEF, _ESP_START, _ESP_SECTORS)
    mbr = boot_code.ljust(446, b"\0") + partition_entry.ljust(64, b"\0") + b"\x55\xaa"
    with path.open("wb") as handle:
        handle.write(mbr)
        handle.truncate((_ESP_START + _ESP_SECTORS) * 512)
    volume = f"{path}@@{_ESP_START * 512}"
    argv = ["mkfs.fat", "-F", "16", "-n", "LOCAL", "--offset", str(_ESP_START), str(path)]
    subprocess.run([*argv, str(_ESP_SECTORS // 2)], check=True, stdout=subprocess.DEVNULL)
    with tempfile.TemporaryDirectory() as scratch:
        loader = Path(scratch) / "loader.efi"
        build_grub_efi(loader, early=_GRUB_SCRIPT)
        subprocess.run(
            ["mmd", "-i", volume, "::/EFI", "::/EFI/BOOT", "::/EFI/almalinux"], check=True
        )
        for loader_path in ("BOOT/BOOTX64.EFI", "almalinux/shimx64.efi"):
            subprocess.run(
                ["mcopy", "-i", volume, str(loader), f"::/EFI/{loader_path}"], check=True
            )
    return path
