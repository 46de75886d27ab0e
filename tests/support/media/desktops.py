"""Disks and OVAs for tests, made by the real qemu-img."""

import io
import random
import subprocess
import tarfile
from pathlib import Path

MIB = 1 << 20
#: Modelled on VirtualBox's OVF 2. The disks are listed in the reverse order of their ports.
OVF = """<?xml version="1.0"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/2"
  xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/2" xmlns:r="urn:r" xmlns:vbox="urn:vbox">
<References><File ovf:id="f2" ovf:href="b.vmdk"/><File ovf:id="f1" ovf:href="a.vmdk"/></References>
<DiskSection>
  <Disk ovf:diskId="d2" ovf:capacity="2097152" ovf:fileRef="f2"/>
  <Disk ovf:diskId="d1" ovf:capacity="2097152" ovf:fileRef="f1"/>
</DiskSection>
<VirtualSystem ovf:id="pc">
<OperatingSystemSection><Description>Windows10_64</Description></OperatingSystemSection>
<VirtualHardwareSection>
  <Item><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>4</r:VirtualQuantity></Item>
  <Item><r:AllocationUnits>MegaBytes</r:AllocationUnits><r:ResourceType>4</r:ResourceType>
    <r:VirtualQuantity>1536</r:VirtualQuantity></Item>
  <StorageItem><r:AddressOnParent>1</r:AddressOnParent><r:HostResource>/disk/d2</r:HostResource>
    <r:ResourceType>17</r:ResourceType></StorageItem>
  <StorageItem><r:AddressOnParent>0</r:AddressOnParent><r:HostResource>/disk/d1</r:HostResource>
    <r:ResourceType>17</r:ResourceType></StorageItem>
  <EthernetPortItem><r:ResourceType>10</r:ResourceType></EthernetPortItem>
</VirtualHardwareSection>
<vbox:Machine><Hardware><Firmware type="EFI"/></Hardware></vbox:Machine>
</VirtualSystem>
</Envelope>
"""


def disk_content(seed: int) -> bytes:
    """Return 2 MiB of reproducible disk content, with zeros in the middle and at the end."""
    random_block = random.Random(seed).randbytes(1 << 17)
    return random_block.ljust(MIB, b"\0") + random_block[::-1].ljust(MIB, b"\0")


def qemu_img(*arguments) -> None:
    subprocess.run(["qemu-img", *arguments], check=True, capture_output=True)


def make_disk(path: Path, content: bytes, options: str = "") -> Path:
    """Write a disk image with this content, in the format that the path's suffix names."""
    raw = path.with_name("content.raw")
    raw.write_bytes(content)
    option_args = ["-o", options] if options else []
    qemu_img("convert", "-f", "raw", "-O", path.suffix[1:], *option_args, raw, path)
    raw.unlink()
    return path


def raw_content_of(path, disk_format: str, folder: Path) -> bytes:
    """Return the bytes that a guest would see in a disk image; ``folder`` is for scratch."""
    qemu_img("convert", "-f", disk_format, "-O", "raw", path, folder / "back.raw")
    return (folder / "back.raw").read_bytes()


def ova_files(folder: Path) -> dict:
    """Return the files of an OVA with two VMDK disks, as {name: content}."""
    return {"pc.ovf": OVF.encode()} | {
        name: make_disk(folder / name, disk_content(seed), "subformat=streamOptimized").read_bytes()
        for seed, name in ((1, "a.vmdk"), (2, "b.vmdk"))
    }


def pack_tar(path: Path, files: dict, mode: str = "w") -> Path:
    """Write a tar archive; a ``Path`` as a file's content becomes a symbolic link."""
    with tarfile.open(path, mode) as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(content, Path):
                entry.type = tarfile.SYMTYPE
                entry.linkname = str(content)
                archive.addfile(entry)
            else:
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
    return path
