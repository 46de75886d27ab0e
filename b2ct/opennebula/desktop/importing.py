"""Make images and a template of a machine from a desktop. Nothing that exists is replaced."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.image.desktop.disks import Disk
from b2ct.image.desktop.ovf import Hardware
from b2ct.image.desktop.scratch import scratch_files
from b2ct.image.desktop.vm import read_desktop_vm
from b2ct.node.ownership import Ours
from b2ct.node.storage_drivers import BLOCK_ONLY, system_requirement
from b2ct.node.user_text import number_of, printable, text_of
from b2ct.opennebula.desktop.lookup import find, id_of
from b2ct.opennebula.desktop.report import CopiedDisk, Imported
from b2ct.opennebula.desktop.template import prefix, template
from b2ct.opennebula.desktop.transfer import READY, Transfer
from b2ct.opennebula.oned import Oned, RefusedError

_DEFAULT: Final = Hardware(cpus=2, memory=4096, local_time=False)
#: What oned takes for a name, with room for the additions of the images.
_NAME: Final = re.compile(r"(?!b2ct-| )[^&|:\\\";/'#{}$<>]+(?<! )")
_LONGEST_NAME: Final = 100


@dataclass(frozen=True)
class Request:
    """What the admin asks for. Without ``networks``, the machine gets the cloud's only one."""

    name: str
    files: Sequence[Path]
    hardware: Hardware = field(default_factory=Hardware)
    networks: Sequence[str] | None = None
    datastore: str = "default"
    owner: str | None = None
    persistent: bool = False
    virtio: bool = False
    cpu_model: str = ""

    def __post_init__(self) -> None:
        if not re.fullmatch(r"[\w.-]*", self.cpu_model):
            raise B2ctError(
                f"{self.cpu_model!r} is not a CPU model", "see: virsh cpu-models x86_64"
            )
        name = self.name
        if not (name.isprintable() and _NAME.fullmatch(name)) or len(name.encode()) > _LONGEST_NAME:
            raise B2ctError(
                f"{name!r} cannot be the name of the template",
                f"choose one with --name: at most {_LONGEST_NAME} characters, without"
                " & | : \\ \" ; / ' # { } $ < and >, and not beginning with b2ct-",
            )


def import_machine(transfer: Transfer, request: Request) -> Imported:
    """Convert and upload the disks, and create the template.

    :raises B2ctError: a file or an option is wrong, a name is taken, or OpenNebula fails.
    """
    oned = transfer.oned
    name = request.name
    owner = admin = oned.info("one.user.info", -1)
    if request.owner is not None:
        owner = find(oned.pool("one.userpool.info"), request.owner, "user")
    stores = oned.info("one.datastorepool.info").findall("DATASTORE[TYPE='0']")
    store = find(stores, request.datastore, "datastore for images")
    networks = _networks(oned, request.networks, admin, owner)
    _refuse_taken(oned, name, {id_of(owner), id_of(admin)})
    with scratch_files() as scratch:
        machine = read_desktop_vm(request.files, scratch, transfer.progress)
        images = []
        for position, disk in enumerate(machine.disks, 1):
            image_id = upload(transfer, disk, position, id_of(store), request)
            image_name = name if position == 1 else f"{name}-disk{position}"
            images.append(CopiedDisk(image_id, image_name, disk.size()))
    hardware = _DEFAULT
    for layer in (machine.hardware, request.hardware, Hardware(cards=len(networks))):
        known = {key: value for key, value in asdict(layer).items() if value is not None}
        hardware = replace(hardware, **known)
    attributes = template(
        hardware,
        [image.id for image in images],
        networks,
        virtio=request.virtio,
        version=oned.call("one.system.version"),
        cpu_model=request.cpu_model or _cpu_model(oned),
    )
    if text_of(store, "TM_MAD") in BLOCK_ONLY:
        others = text_of(store, "TEMPLATE/TM_MAD_SYSTEM").replace(",", " ").split()
        drivers = [text_of(store, "TM_MAD"), *others]
        attributes["SCHED_DS_REQUIREMENTS"] = system_requirement(drivers)
    to = None
    if id_of(owner) != id_of(admin):
        to = (id_of(owner), int(owner.findtext("GID", "")))
    number = _publish(oned, {"NAME": name, **attributes}, images, to)
    notes = list(machine.notes)
    if (machine.hardware.cards or 0) > max(len(networks), 1):
        notes.append(f"on the desktop it had {machine.hardware.cards} NICs")
    if not request.persistent:
        notes.append("each VM gets a copy of the disks, which is lost when it is terminated")
    return Imported(number, name, hardware, images, notes, printable(text_of(owner, "NAME")))


def _cpu_model(oned: Oned) -> str:
    """Return the host's own model, which needs KVM; else one with x86-64-v2."""
    emulating = oned.info("one.hostpool.info").findall("HOST[VM_MAD='qemu']")
    return "Westmere" if emulating else "host-passthrough"


def _networks(oned: Oned, names: Sequence[str] | None, admin: Element, owner: Element) -> list[int]:
    """Return the IDs of networks. That of another user, such as a reservation, needs its ID."""
    every = oned.pool("one.vnpool.info")
    ours = Ours.read(oned.info, text_of(admin, "NAME"))
    pool = [
        one
        for one in every
        if ours.find("network", [one], text_of(one, "NAME")) is not None
        or number_of(one, "UID") == id_of(owner)
    ]
    if names is not None:
        network_ids = []
        for name_or_id in names:
            searched = every if name_or_id.isdecimal() else pool
            network_ids.append(id_of(find(searched, name_or_id, "virtual network")))
        return network_ids
    if len(pool) > 1:
        choices = ", ".join(sorted(one.findtext("NAME", "") for one in pool))
        raise B2ctError(
            f"the cloud has several virtual networks: {printable(choices)}",
            "choose with --network NAME, or add --no-network",
        )
    return [id_of(one) for one in pool]


def _refuse_taken(oned: Oned, name: str, users: Collection[int]) -> None:
    for kind, more in (("template", ""), ("image", r"(-disk\d+)?")):
        for one in oned.pool(f"one.{kind}pool.info"):
            taken = one.findtext("NAME", "")
            owner_id = int(one.findtext("UID", ""))
            if owner_id in users and re.fullmatch(re.escape(name) + more, taken):
                owner_name = printable(text_of(one, "UNAME"))
                delete_command = f"one{kind} delete {id_of(one)}"
                raise B2ctError(
                    f"{owner_name} already has the {kind} {taken!r}",
                    f"choose another name with --name, or remove it: {delete_command}",
                )


def upload(transfer: Transfer, disk: Disk, position: int, store: int, request: Request) -> int:
    """Import a disk as a temporary image, and return its ID."""
    attributes = {
        "NAME": transfer.image_name(position),
        "TYPE": "OS" if position == 1 else "DATABLOCK",
        "PATH": transfer.upload(disk.file, disk.name),
        "PERSISTENT": request.persistent,
        "DEV_PREFIX": prefix(request.virtio),
    }
    number = int(transfer.oned.call("one.image.allocate", _text(attributes), store))
    image = transfer.finished(number, disk.name)
    if image.findtext("STATE") != READY:
        reason = printable(" ".join(text_of(image, "TEMPLATE/ERROR").split()))
        raise B2ctError(
            f"OpenNebula cannot import {disk.name}: {reason}",
            f"see /var/log/one/oned.log on {transfer.oned.name}",
        )
    return number


def _publish(
    oned: Oned,
    attributes: Mapping[str, Any],
    images: Sequence[CopiedDisk],
    owner: tuple[int, int] | None,
) -> int:
    """Give the images their names, create the template, and hand all to a user and a group."""
    made = []
    try:
        for image in images:
            oned.call("one.image.rename", image.id, image.name)
            made.append(("image", image.id))
        number = int(oned.call("one.template.allocate", _text(attributes)))
        made.append(("template", number))
        if owner is not None:
            for kind, one in made:
                oned.call(f"one.{kind}.chown", one, *owner)
    except RefusedError:
        for kind, one in reversed(made):
            oned.call(f"one.{kind}.delete", one)
        raise
    return number


def _text(attributes: Mapping[str, Any]) -> str:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.template import (
        compose,
        normalised,
    )

    return compose(normalised(attributes))
