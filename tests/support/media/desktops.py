"""Disks and OVAs for tests, made by the real qemu-img."""

import io
import random
import subprocess
import tarfile
from pathlib import Path

MIB = 1 << 20
#: In the manner of VirtualBox's OVF 2. The disks are listed against the order of their ports.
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


def data(seed: int) -> bytes:
    """Return the content of a disk, with zeros in its middle and at its end."""
    part = random.Random(seed).randbytes(1 << 17)
    return part.ljust(MIB, b"\0") + part[::-1].ljust(MIB, b"\0")


def qemu_img(*words) -> None:
    subprocess.run(["qemu-img", *words], check=True, capture_output=True)


def make_disk(path: Path, content: bytes, options: str = "") -> Path:
    raw = path.with_name("content.raw")
    raw.write_bytes(content)
    more = ["-o", options] if options else []
    qemu_img("convert", "-f", "raw", "-O", path.suffix[1:], *more, raw, path)
    raw.unlink()
    return path


def content_of(path, kind: str, folder: Path) -> bytes:
    qemu_img("convert", "-f", kind, "-O", "raw", path, folder / "back.raw")
    return (folder / "back.raw").read_bytes()


def ova_files(folder: Path) -> dict:
    return {"pc.ovf": OVF.encode()} | {
        name: make_disk(folder / name, data(seed), "subformat=streamOptimized").read_bytes()
        for seed, name in ((1, "a.vmdk"), (2, "b.vmdk"))
    }


def pack(path: Path, files: dict, mode: str = "w") -> Path:
    """Write an archive; a path as content makes a symbolic link."""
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
