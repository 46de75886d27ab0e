"""A minimal guest: a boot sector that proves that a VM has booted from its disk."""

from __future__ import annotations

#: The text that the boot sector writes to the first serial port.
GREETING = "UP"
#: mov dx, 0x3f8; for each letter mov al, LETTER and out dx, al; then cli, and hlt for ever.
_CODE = (
    b"\xba\xf8\x03"
    + b"".join(b"\xb0%c\xee" % letter for letter in GREETING.encode())
    + b"\xfa\xf4\xeb\xfd"
)
SECTOR = _CODE.ljust(510, b"\0") + b"\x55\xaa"


def domain_xml(name: str, disk: str, log: str) -> str:
    """Return libvirt XML for an emulated VM with a ``<disk>``; its serial port logs to a file."""
    return f"""<domain type="qemu"><name>{name}</name><memory unit="MiB">16</memory>
<os><type machine="pc">hvm</type></os>
<devices>{disk}<serial type="file"><source path="{log}"/></serial>
<controller type="usb" model="none"/><memballoon model="none"/></devices></domain>"""
