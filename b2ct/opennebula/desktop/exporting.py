"""Write a machine of the cloud to a file for a desktop. The machine stays as it is."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.image.desktop.disks import FORMATS, Disk, require_qemu_img
from b2ct.image.desktop.ova import write_ova
from b2ct.image.desktop.ovf import Hardware
from b2ct.image.desktop.scratch import ScratchFactory, scratch_files, write_sparse
from b2ct.node.user_text import number_of, printable
from b2ct.node.vms import Machine, size_of
from b2ct.opennebula.desktop.report import CopiedDisk, Exported
from b2ct.opennebula.desktop.transfer import READY, Transfer
from iso_builder.atomic import atomic_output

#: POWEROFF and UNDEPLOYED. A suspended or stopped machine has a part of its data in its memory.
_OFF: Final = ("8", "9")
#: For one.vm.disksaveas: the type of the original image, and no snapshot.
_AS_IT_IS: Final = ("", -1)


def check_target(target: Path, *, replace: bool) -> None:
    """Raise :class:`B2ctError` unless a machine can be written to this file."""
    if target.suffix.lower()[1:] not in {"ova", *FORMATS}:
        raise B2ctError(
            f"the name {target} does not tell the format",
            f"let it end in one of .ova, .{', .'.join(FORMATS)}",
        )
    if os.path.lexists(target) and not replace:
        raise B2ctError(f"{target} exists", "choose another name, or add --consent")
    require_qemu_img()


def export_machine(
    transfer: Transfer, number: int, target: Path, only: Sequence[int] = ()
) -> Exported:
    """Write the disks of a machine that is off: all, or ``only`` those with these IDs.

    :raises B2ctError: it is not off, its disks do not fit the format, or OpenNebula fails.
    """
    machine = transfer.oned.info("one.vm.info", number)
    if machine.findtext("STATE") not in _OFF:
        raise B2ctError(
            f"VM {number} is not switched off, so its disks may lack data",
            f"shut it down: onevm poweroff {number}; resume it first if it is suspended or stopped",
        )
    chosen, notes = _choose(machine, only)
    is_ova = target.suffix.lower() == ".ova"
    if len(chosen) > 1 and not is_ova:
        id_list = ", ".join(map(str, chosen))
        raise B2ctError(
            f"a {target.suffix} file holds one disk, not the disks {id_list}",
            "write an .ova file, or choose one with --disk ID",
        )
    name = Machine(machine).name
    hardware = _hardware(machine)
    with (
        atomic_output(target, mode=0o600) as part,
        part.open("r+b") as file,
        scratch_files() as scratch,
    ):
        images = {one: _save(transfer, machine, one) for one in chosen}
        disks = {one: _download(transfer, images[one], f"disk {one}", scratch) for one in chosen}
        every = list(disks.values())
        if is_ova:
            write_ova(file, name, hardware, every, scratch=scratch, progress=transfer.progress)
        else:
            every[0].convert(file, target.name, transfer.progress)
        copied = [CopiedDisk(one, chosen[one], disk.size()) for one, disk in disks.items()]
    return Exported(number, name, hardware, copied, notes, str(target))


def _choose(machine: Element, only: Sequence[int]) -> tuple[dict[int, str], list[str]]:
    """Return the names of the disks' images by the disks' IDs, in boot order, and notes."""
    disks = {number_of(one, "DISK_ID"): one for one in machine.findall("TEMPLATE/DISK")}
    boot = machine.findtext("TEMPLATE/OS/BOOT", "").replace(" ", "").split(",")
    places = {name: place for place, name in enumerate(dict.fromkeys(boot))}
    ordered = sorted(disks, key=lambda one: places.get(f"disk{one}", len(places)))
    hint = f"choose with --disk ID; to list the disks: onevm show {machine.findtext('ID')}"
    chosen = {}
    notes = []
    for number in only or ordered:
        if number not in disks:
            raise B2ctError(f"the VM has no disk {number}", hint)
        kind = disks[number].findtext("TYPE", "").upper()
        if kind.endswith("CDROM") or kind in {"SWAP", "FILESYSTEM"}:
            notes.append(f"disk {number} has the type {printable(kind, 40)}, and is left out")
        elif disks[number].find("IMAGE_ID") is None:
            raise B2ctError(f"disk {number} is volatile, and OpenNebula cannot copy it", hint)
        else:
            chosen[number] = printable(disks[number].findtext("IMAGE", ""))
    if not chosen:
        raise B2ctError("; ".join(["there is no disk to export", *notes]), hint)
    for path, what in (("TPM", "its TPM"), ("OS/KERNEL", "the kernel from which it boots")):
        if machine.find(f"TEMPLATE/{path}") is not None:
            notes.append(f"{what} is not on a disk, and is left out")
    return chosen, notes


def _hardware(machine: Element) -> Hardware:
    return Hardware(
        cpus=size_of(machine, "TEMPLATE/VCPU") or 1,
        memory=Machine(machine).memory,
        uefi=machine.findtext("TEMPLATE/OS/FIRMWARE", "").upper() not in {"", "BIOS"},
        local_time=machine.findtext("TEMPLATE/FEATURES/LOCALTIME", "").upper() == "YES",
        cards=len(machine.findall("TEMPLATE/NIC")),
    )


def _save(transfer: Transfer, before: Element, disk: int) -> Element:
    """Let OpenNebula copy a disk to a temporary image: its drivers know where the disk is."""
    oned = transfer.oned
    number = int(before.findtext("ID", ""))
    new = oned.call("one.vm.disksaveas", number, disk, transfer.image_name(disk), *_AS_IT_IS)
    image = transfer.finished(int(new), f"disk {disk}")
    after = oned.info("one.vm.info", number)
    if image.findtext("STATE") != READY:
        reason = image.findtext("TEMPLATE/ERROR", "") or after.findtext("USER_TEMPLATE/ERROR", "")
        raise B2ctError(
            f"OpenNebula cannot copy disk {disk}: {printable(' '.join(reason.split()))}",
            f"see /var/log/one/{number}.log on {oned.name}",
        )
    # Each start adds a record to the history.
    last = "HISTORY_RECORDS/HISTORY[last()]/SEQ"
    if after.findtext("STATE") not in _OFF or after.findtext(last) != before.findtext(last):
        raise B2ctError(
            f"VM {number} was started or changed while its disks were copied",
            "switch it off, and run the command again",
        )
    return image


def _download(transfer: Transfer, image: Element, name: str, scratch: ScratchFactory) -> Disk:
    file = write_sparse(scratch(), transfer.download(image, name))
    # The guest has written all of a raw disk, also what may look like the header of a format.
    if image.findtext("FORMAT", "").lower() == "raw":
        return Disk(file, "raw", name)
    return Disk.checked(file, name)
