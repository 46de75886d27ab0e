"""Read the persistent images of deployed VMs from their hosts, with the program ``disk_copies``."""

from __future__ import annotations

import contextlib
import json
import shlex
from collections.abc import Generator, Iterator, Mapping
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import from_script
from b2ct.maintain.backups.backup_listing import OFF_STATES, is_still_stored
from b2ct.maintain.site import RunningSite
from b2ct.shared.node import packing
from b2ct.shared.node.programs.disk_copies import Disk
from b2ct.shared.node.user_text import number_of, text_of
from b2ct.shared.node.vms import RUNNING, Vm

#: The host sends nothing until it has copied all disks of the VM.
_COPY_TIMEOUT_S: Final = 12 * 3600.0


def read_attached(
    running: RunningSite, vm_id: int, images: Mapping[str, Element]
) -> Iterator[bytes]:
    """Stream an archive with the current contents of a VM's persistent ``images``, by path.

    If a VM that was off is started during the copy, it is copied again.
    """
    for _ in range(2):
        with running.oned() as oned:
            vm = Vm(oned.info("one.vm.info", vm_id))
            if vm.lcm != RUNNING and vm.state not in OFF_STATES:
                raise B2ctError(f"{vm} is neither running nor powered off")
            datastore = oned.info("one.datastore.info", number_of(vm.last, "DS_ID"))
        folder = f"{text_of(datastore, 'BASE_PATH')}/{vm_id}"
        with contextlib.closing(_read_from_host(running, vm, folder, images)) as chunks:
            first_chunk = next(chunks, b"")
            if vm.lcm == RUNNING or is_still_stored(running, vm):
                yield first_chunk
                yield from chunks
                return
    raise B2ctError(f"{vm} was started during the backup")


def _read_from_host(
    running: RunningSite, vm: Vm, folder: str, images: Mapping[str, Element]
) -> Generator[bytes]:
    host = text_of(vm.last, "HOSTNAME")
    if host not in running.hosts.connections:
        raise B2ctError(f"the host of {vm} is not a node of site.yml")
    disks = [json.dumps(_disk(vm, path, image)._asdict()) for path, image in images.items()]
    state = "running" if vm.lcm == RUNNING else "off"
    program = ["python3", "-Ic", packing.script("disk_copies"), folder, state, *disks]
    script = f"cd / && LC_ALL=C runuser -u oneadmin -- {shlex.join(program)}"
    yield from from_script(
        running.hosts, host, f"the disks of {vm}", script, None, timeout_s=_COPY_TIMEOUT_S
    )


def _disk(vm: Vm, path: str, image: Element) -> Disk:
    """Describe the disk that a VM has of an image, and its member in the archive."""
    disk = vm.element.find(f"TEMPLATE/DISK[IMAGE_ID='{number_of(image, 'ID')}']")
    if disk is None:
        raise B2ctError(f"it was detached from {vm} during the backup")
    # QEMU would serve the decrypted data, from which the VM could not start again.
    if vm.lcm == RUNNING and text_of(disk, "LUKS_SECRET"):
        raise B2ctError(f"it is encrypted with LUKS_SECRET, and {vm} is not powered off")
    # In the part ``volumes``, the group names the thin pool (datastore_mad/remotes/lvm.rb).
    is_volume = path.startswith("dev/")
    return Disk(
        file=f"disk.{number_of(disk, 'DISK_ID')}",
        format=text_of(disk, "DRIVER") or text_of(disk, "FORMAT") or "raw",
        target=text_of(disk, "TARGET"),
        member=path,
        member_format="raw" if is_volume else text_of(image, "FORMAT") or "raw",
        group=f"{path.rpartition('/')[2]}-pool" if is_volume else "oneadmin",
    )
