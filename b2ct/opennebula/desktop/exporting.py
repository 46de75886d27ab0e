"""Export a cloud VM to a file for a desktop hypervisor, leaving the VM unchanged."""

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
from b2ct.opennebula.desktop.report import CopiedDisk, Exported
from b2ct.opennebula.desktop.transfer import READY, Transfer
from b2ct.shared.node.user_text import number_of, printable
from b2ct.shared.node.vms import Vm, size_of
from iso_builder.atomic import atomic_output

#: POWEROFF and UNDEPLOYED. A suspended or stopped VM still has some of its data in memory.
_OFF_STATES: Final = ("8", "9")
#: Arguments of one.vm.disksaveas: keep the original image's type, and use no snapshot.
_SAME_TYPE_NO_SNAPSHOT: Final = ("", -1)


def check_target(target: Path, *, replace: bool) -> None:
    """Raise :class:`B2ctError` unless a VM can be exported to this file."""
    if target.suffix.lower()[1:] not in {"ova", *FORMATS}:
        raise B2ctError(
            f"the name {target} does not tell the format",
            f"let it end in one of .ova, .{', .'.join(FORMATS)}",
        )
    if os.path.lexists(target) and not replace:
        raise B2ctError(f"{target} exists", "choose another name, or add --consent")
    require_qemu_img()


def export_vm(
    transfer: Transfer, vm_id: int, target: Path, only_disk_ids: Sequence[int] = ()
) -> Exported:
    """Export the disks of a powered-off VM: all, or those in ``only_disk_ids``.

    :raises B2ctError: the VM is not off, its disks do not fit the format, or OpenNebula fails.
    """
    vm = transfer.oned.info("one.vm.info", vm_id)
    if vm.findtext("STATE") not in _OFF_STATES:
        raise B2ctError(
            f"VM {vm_id} is not switched off, so its disks may lack data",
            f"shut it down: onevm poweroff {vm_id}; resume it first if it is suspended or stopped",
        )
    image_names, notes = _select_disks(vm, only_disk_ids)
    is_ova = target.suffix.lower() == ".ova"
    if len(image_names) > 1 and not is_ova:
        id_list = ", ".join(map(str, image_names))
        raise B2ctError(
            f"a {target.suffix} file holds one disk, not the disks {id_list}",
            "write an .ova file, or choose one with --disk ID",
        )
    name = Vm(vm).name
    hardware = _hardware_of(vm)
    with (
        atomic_output(target, mode=0o600) as partial_file,
        partial_file.open("r+b") as file,
        scratch_files() as scratch,
    ):
        images = {disk_id: _save_disk_as_image(transfer, vm, disk_id) for disk_id in image_names}
        disks = {
            disk_id: _download_disk(transfer, images[disk_id], f"disk {disk_id}", scratch)
            for disk_id in image_names
        }
        disk_list = list(disks.values())
        if is_ova:
            write_ova(file, name, hardware, disk_list, scratch=scratch, progress=transfer.progress)
        else:
            disk_list[0].convert(file, target.name, transfer.progress)
        copied = [
            CopiedDisk(disk_id, image_names[disk_id], disk.size())
            for disk_id, disk in disks.items()
        ]
    return Exported(vm_id, name, hardware, copied, notes, str(target))


def _select_disks(vm: Element, only_disk_ids: Sequence[int]) -> tuple[dict[int, str], list[str]]:
    """Choose the disks of a VM to export, and return ``(image_names, notes)``.

    ``image_names`` maps each disk's ID to the name of its image, in the order of ``only_disk_ids``
    or else in boot order. ``notes`` tell the admin what is left out, such as a CD-ROM, swap or the
    TPM.
    """
    disks = {number_of(disk, "DISK_ID"): disk for disk in vm.findall("TEMPLATE/DISK")}
    boot_order = vm.findtext("TEMPLATE/OS/BOOT", "").replace(" ", "").split(",")
    boot_positions = {device: position for position, device in enumerate(dict.fromkeys(boot_order))}
    ids_in_boot_order = sorted(
        disks, key=lambda disk_id: boot_positions.get(f"disk{disk_id}", len(boot_positions))
    )
    hint = f"choose with --disk ID; to list the disks: onevm show {vm.findtext('ID')}"
    image_names = {}
    notes = []
    for disk_id in only_disk_ids or ids_in_boot_order:
        if disk_id not in disks:
            raise B2ctError(f"the VM has no disk {disk_id}", hint)
        disk_type = disks[disk_id].findtext("TYPE", "").upper()
        if disk_type.endswith("CDROM") or disk_type in {"SWAP", "FILESYSTEM"}:
            notes.append(f"disk {disk_id} has the type {printable(disk_type, 40)}, and is left out")
        elif disks[disk_id].find("IMAGE_ID") is None:
            raise B2ctError(f"disk {disk_id} is volatile, and OpenNebula cannot copy it", hint)
        else:
            image_names[disk_id] = printable(disks[disk_id].findtext("IMAGE", ""))
    if not image_names:
        raise B2ctError("; ".join(["there is no disk to export", *notes]), hint)
    for path, description in (("TPM", "its TPM"), ("OS/KERNEL", "the kernel from which it boots")):
        if vm.find(f"TEMPLATE/{path}") is not None:
            notes.append(f"{description} is not on a disk, and is left out")
    return image_names, notes


def _hardware_of(vm: Element) -> Hardware:
    """Read the virtual hardware of a VM from its XML, for the OVF descriptor and the report."""
    return Hardware(
        cpus=size_of(vm, "TEMPLATE/VCPU") or 1,
        memory=Vm(vm).memory,
        uefi=vm.findtext("TEMPLATE/OS/FIRMWARE", "").upper() not in {"", "BIOS"},
        local_time=vm.findtext("TEMPLATE/FEATURES/LOCALTIME", "").upper() == "YES",
        cards=len(vm.findall("TEMPLATE/NIC")),
    )


def _save_disk_as_image(transfer: Transfer, vm_before: Element, disk_id: int) -> Element:
    """Have OpenNebula copy a VM's disk to a temporary image, and return that image.

    OpenNebula's drivers know where the disk is stored. The copy is rejected if the VM was started
    in the meantime.
    """
    oned = transfer.oned
    vm_id = int(vm_before.findtext("ID", ""))
    image_id = oned.call(
        "one.vm.disksaveas", vm_id, disk_id, transfer.image_name(disk_id), *_SAME_TYPE_NO_SNAPSHOT
    )
    image = transfer.wait_for_image(int(image_id), f"disk {disk_id}")
    vm_after = oned.info("one.vm.info", vm_id)
    if image.findtext("STATE") != READY:
        reason = image.findtext("TEMPLATE/ERROR", "") or vm_after.findtext(
            "USER_TEMPLATE/ERROR", ""
        )
        raise B2ctError(
            f"OpenNebula cannot copy disk {disk_id}: {printable(' '.join(reason.split()))}",
            f"see /var/log/one/{vm_id}.log on {oned.name}",
        )
    # Each start of the VM adds a history record.
    last_seq_path = "HISTORY_RECORDS/HISTORY[last()]/SEQ"
    if vm_after.findtext("STATE") not in _OFF_STATES or vm_after.findtext(
        last_seq_path
    ) != vm_before.findtext(last_seq_path):
        raise B2ctError(
            f"VM {vm_id} was started or changed while its disks were copied",
            "switch it off, and run the command again",
        )
    return image


def _download_disk(transfer: Transfer, image: Element, name: str, scratch: ScratchFactory) -> Disk:
    """Download an image to a scratch file, and return it as a disk."""
    file = write_sparse(scratch(), transfer.download(image, name))
    # Do not probe a raw disk: the guest wrote all of it, and could have faked a format header.
    if image.findtext("FORMAT", "").lower() == "raw":
        return Disk(file, "raw", name)
    return Disk.checked(file, name)
