"""Import a desktop VM as images and a template. Existing objects are never replaced."""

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
from b2ct.opennebula.desktop.lookup import find, id_of
from b2ct.opennebula.desktop.report import CopiedDisk, Imported
from b2ct.opennebula.desktop.template import dev_prefix, template_attributes
from b2ct.opennebula.desktop.transfer import READY, Transfer
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.shared.node.ownership import Ownership
from b2ct.shared.node.storage_drivers import BLOCK_ONLY_DRIVERS, system_requirement
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.shared.opennebula.template import compose, normalised

_DEFAULT_HARDWARE: Final = Hardware(cpus=2, memory=4096, local_time=False)
#: The names that oned accepts. The length limit leaves space for the suffixes of the images.
_VALID_NAME: Final = re.compile(r"(?!b2ct-| )[^&|:\\\";/'#{}$<>]+(?<! )")
_MAX_NAME_BYTES: Final = 100


@dataclass(frozen=True)
class ImportRequest:
    """The options of an import. Without ``networks``, the VM gets the cloud's only network."""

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
        """Raise B2ctError if the CPU model or the name cannot be used in a template."""
        if not re.fullmatch(r"[\w.-]*", self.cpu_model):
            raise B2ctError(
                f"{self.cpu_model!r} is not a CPU model", "see: virsh cpu-models x86_64"
            )
        name = self.name
        if (
            not (name.isprintable() and _VALID_NAME.fullmatch(name))
            or len(name.encode()) > _MAX_NAME_BYTES
        ):
            raise B2ctError(
                f"{name!r} cannot be the name of the template",
                f"choose one with --name: at most {_MAX_NAME_BYTES} characters, without"
                " & | : \\ \" ; / ' # { } $ < and >, and not beginning with b2ct-",
            )


def import_vm(transfer: Transfer, request: ImportRequest) -> Imported:
    """Import a desktop VM: convert and upload its disks, and create a template for them.

    The hardware options of the request override the desktop VM's own settings, which override the
    defaults.

    :raises B2ctError: a file or an option is wrong, a name is taken, or OpenNebula fails.
    """
    oned = transfer.oned
    name = request.name
    owner = admin = oned.info("one.user.info", -1)
    if request.owner is not None:
        owner = find(oned.pool("one.userpool.info"), request.owner, "user")
    datastores = oned.info("one.datastorepool.info").findall("DATASTORE[TYPE='0']")
    datastore = find(datastores, request.datastore, "datastore for images")
    networks = _network_ids(oned, request.networks, admin, owner)
    _require_unused_name(oned, name, {id_of(owner), id_of(admin)})
    with scratch_files() as scratch:
        desktop_vm = read_desktop_vm(request.files, scratch, transfer.progress)
        images = []
        for position, disk in enumerate(desktop_vm.disks, 1):
            image_id = upload_disk(transfer, disk, position, id_of(datastore), request)
            image_name = name if position == 1 else f"{name}-disk{position}"
            images.append(CopiedDisk(image_id, image_name, disk.size()))
    hardware = _DEFAULT_HARDWARE
    for layer in (desktop_vm.hardware, request.hardware, Hardware(cards=len(networks))):
        overrides = {key: value for key, value in asdict(layer).items() if value is not None}
        hardware = replace(hardware, **overrides)
    attributes = template_attributes(
        hardware,
        [image.id for image in images],
        networks,
        virtio=request.virtio,
        version=oned.call("one.system.version"),
        cpu_model=request.cpu_model or _default_cpu_model(oned),
    )
    if text_of(datastore, "TM_MAD") in BLOCK_ONLY_DRIVERS:
        system_drivers = text_of(datastore, "TEMPLATE/TM_MAD_SYSTEM").replace(",", " ").split()
        drivers = [text_of(datastore, "TM_MAD"), *system_drivers]
        attributes["SCHED_DS_REQUIREMENTS"] = system_requirement(drivers)
    owner_and_group = None
    if id_of(owner) != id_of(admin):
        owner_and_group = (id_of(owner), int(owner.findtext("GID", "")))
    template_id = _create_template(oned, {"NAME": name, **attributes}, images, owner_and_group)
    notes = list(desktop_vm.notes)
    if (desktop_vm.hardware.cards or 0) > max(len(networks), 1):
        notes.append(f"on the desktop it had {desktop_vm.hardware.cards} NICs")
    if not request.persistent:
        notes.append("each VM gets a copy of the disks, which is lost when it is terminated")
    return Imported(template_id, name, hardware, images, notes, printable(text_of(owner, "NAME")))


def _default_cpu_model(oned: Oned) -> str:
    """Return the CPU model for an imported VM when the admin has not chosen one.

    This is host-passthrough, which needs KVM. If any host only emulates with QEMU, it is Westmere,
    which has the x86-64-v2 instructions.
    """
    qemu_hosts = oned.info("one.hostpool.info").findall("HOST[VM_MAD='qemu']")
    return "Westmere" if qemu_hosts else "host-passthrough"


def _network_ids(
    oned: Oned, names: Sequence[str] | None, admin: Element, owner: Element
) -> list[int]:
    """Return the IDs of the networks to which the imported VM connects.

    Without ``names``, the only eligible network is used. Eligible networks are the site's and those
    of ``owner``. A network of another user, such as a reservation, can be selected only by its ID.
    """
    all_networks = oned.pool("one.vnpool.info")
    ownership = Ownership.read(oned.info, text_of(admin, "NAME"))
    eligible_networks = [
        network
        for network in all_networks
        if ownership.find("network", [network], text_of(network, "NAME")) is not None
        or number_of(network, "UID") == id_of(owner)
    ]
    if names is not None:
        network_ids = []
        for name_or_id in names:
            candidates = all_networks if name_or_id.isdecimal() else eligible_networks
            network_ids.append(id_of(find(candidates, name_or_id, "virtual network")))
        return network_ids
    if len(eligible_networks) > 1:
        choices = ", ".join(sorted(network.findtext("NAME", "") for network in eligible_networks))
        raise B2ctError(
            f"the cloud has several virtual networks: {printable(choices)}",
            "choose with --network NAME, or add --no-network",
        )
    return [id_of(network) for network in eligible_networks]


def _require_unused_name(oned: Oned, name: str, user_ids: Collection[int]) -> None:
    """Raise B2ctError if one of these users already has a template or image of this name."""
    for kind, suffix_pattern in (("template", ""), ("image", r"(-disk\d+)?")):
        for element in oned.pool(f"one.{kind}pool.info"):
            existing_name = element.findtext("NAME", "")
            owner_id = int(element.findtext("UID", ""))
            if owner_id in user_ids and re.fullmatch(
                re.escape(name) + suffix_pattern, existing_name
            ):
                owner_name = printable(text_of(element, "UNAME"))
                delete_command = f"one{kind} delete {id_of(element)}"
                raise B2ctError(
                    f"{owner_name} already has the {kind} {existing_name!r}",
                    f"choose another name with --name, or remove it: {delete_command}",
                )


def upload_disk(
    transfer: Transfer, disk: Disk, position: int, datastore_id: int, request: ImportRequest
) -> int:
    """Upload a disk as a temporary image, wait until it is ready, and return its ID.

    ``position`` is the disk's number in the VM, where 1 is the boot disk.
    """
    attributes = {
        "NAME": transfer.image_name(position),
        "TYPE": "OS" if position == 1 else "DATABLOCK",
        "PATH": transfer.upload(disk.file, disk.name),
        "PERSISTENT": request.persistent,
        "DEV_PREFIX": dev_prefix(request.virtio),
    }
    image_id = int(
        transfer.oned.call("one.image.allocate", _template_text(attributes), datastore_id)
    )
    image = transfer.wait_for_image(image_id, disk.name)
    if image.findtext("STATE") != READY:
        reason = printable(" ".join(text_of(image, "TEMPLATE/ERROR").split()))
        raise B2ctError(
            f"OpenNebula cannot import {disk.name}: {reason}",
            f"see /var/log/one/oned.log on {transfer.oned.name}",
        )
    return image_id


def _create_template(
    oned: Oned,
    attributes: Mapping[str, Any],
    images: Sequence[CopiedDisk],
    owner_and_group: tuple[int, int] | None,
) -> int:
    """Rename the images, create the template, set their owner, and return the template's ID.

    If oned refuses a step, the renamed images and the template are deleted.
    """
    created = []
    try:
        for image in images:
            oned.call("one.image.rename", image.id, image.name)
            created.append(("image", image.id))
        template_id = int(oned.call("one.template.allocate", _template_text(attributes)))
        created.append(("template", template_id))
        if owner_and_group is not None:
            for kind, object_id in created:
                oned.call(f"one.{kind}.chown", object_id, *owner_and_group)
    except RefusedError:
        for kind, object_id in reversed(created):
            oned.call(f"one.{kind}.delete", object_id)
        raise
    return template_id


def _template_text(attributes: Mapping[str, Any]) -> str:
    """Return the attributes in OpenNebula's template syntax."""

    return compose(normalised(attributes))
