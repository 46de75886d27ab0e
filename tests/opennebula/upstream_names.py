"""Finds the methods and attributes that OpenNebula's source reads, for the allow list."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from b2ct.shared.node.programs.guard.table import Table

_NAME = "[A-Z][A-Z0-9_]+"
_DRIVERS = ("vmm_mad", "tm_mad", "vnm_mad", "datastore_mad", "market_mad", "schedm_mad", "im_mad")
#: b2ct offers none of these drivers.
_OTHER_DRIVERS = re.compile("vcenter|nsx|/(ec2|az|one|dummy|test|vendor)[/.-]|firecracker|lxd")
_KVM = "vmm/LibVirtDriverKVM.cc"
_VM_FILES = "vm/VirtualMachine*.cc"
#: The variables that hold a section in oned's code, and its name.
_SECTION_VARIABLES = {
    r"disk(?:\[i\])?": "DISK", r"nic(?:\[i\])?": "NIC", r"pci(?:\[i\]|_dev)?": "PCI", "os": "OS",
    "context|vcontext": "CONTEXT", "graphics": "GRAPHICS", "video": "VIDEO", "input": "INPUT",
    "iommu": "IOMMU", "topology": "TOPOLOGY", r"nodes\[i\]": "NUMA_NODE", r"raw\[i\]": "RAW",
    r"memory_encryption\[i\]": "MEMORY_ENCRYPTION",
}  # fmt: skip
_GETTERS = "(?:get|erase)_(?:user_)?template_attribute|(?:user_)?obj_template->get"
_OWN_TEMPLATE = rf'(?<![.>\w])(?:{_GETTERS})\(\s*"({_NAME})"'
#: Where to look below src/, a pattern for a name and perhaps its key, and the place that has them.
_READERS = (
    (_KVM, rf'get_attribute\(vm,[^"]*"({_NAME})"(?:,\s*"({_NAME})")?', "vm"),
    ("vmm/*.cc", rf'vm->get_(?:user_)?template_attribute\(\s*"({_NAME})"', "vm"),
    ("tm/*.cc", rf'vm->get_(?:user_)?template_attribute\(\s*"({_NAME})"', "vm"),
    (_VM_FILES, _OWN_TEMPLATE, "vm"),
    *(
        (
            files,
            rf'(?<!\w)(?:{variable})(?:->|\.)vector_value(?:_str)?\(\s*"({_NAME})"',
            f"vm/{name}",
        )
        for variable, name in _SECTION_VARIABLES.items()
        for files in (_KVM, _VM_FILES, "tm/*.cc", "image/Image.cc", "datastore/Datastore.cc")
    ),
    ("image/Image.cc", _OWN_TEMPLATE, "image"),
    ("vnm/VirtualNetwork.cc", _OWN_TEMPLATE, "network"),
    ("vnm/AddressRange.cc", rf'attr->vector_value\(\s*"({_NAME})"', "network/AR"),
    ("vrouter/VirtualRouter.cc", _OWN_TEMPLATE, "vrouter"),
    ("../share/etc/oned.conf", rf'(?m)^INHERIT_IMAGE_ATTR\s*=\s*"({_NAME})"', "image"),
    ("../share/etc/oned.conf", rf'(?m)^INHERIT_VNET_ATTR\s*=\s*"({_NAME})"', "network"),
    *(
        (f"{driver}/**/*", pattern, place)
        for driver in _DRIVERS
        for pattern, place in (
            (rf"(?:VM/|USER_|//)TEMPLATE/({_NAME})(?:\[[^]]*\])?(?:/({_NAME}))?", "vm"),
            (rf"IMAGE/TEMPLATE/({_NAME})", "image"),
            (rf"MARKETPLACEAPP/TEMPLATE/({_NAME})", "appliance"),
        )
    ),
    ("vnm_mad/**/*.rb", r"nic\w*\[:([a-z0-9_]+)\]", "vm/NIC"),
)


def _texts(source: Path, files: str) -> Iterator[tuple[str, str]]:
    for file in sorted(source.glob(f"src/{files}")):
        name = str(file.relative_to(source))
        if file.is_file() and not _OTHER_DRIVERS.search(name):
            yield name, file.read_text(errors="replace")


def read_attributes(source: Path) -> dict[str, str]:
    """Return each attribute that a source tree reads, such as ``vm/DISK/SIZE``, with a file."""
    files_by_path = {}
    for files, pattern, place in _READERS:
        for name, text in _texts(source, files):
            for match in re.finditer(pattern, text):
                files_by_path["/".join((place, *filter(None, match.groups()))).upper()] = name
    return {
        f"{path.partition('/')[0].lower()}/{path.partition('/')[2]}": name
        for path, name in files_by_path.items()
    }


def unclassified(source: Path, table: Table) -> dict[str, str]:
    """Return the attributes that a source tree reads but the table does not name, with a file."""
    missing = {}
    for path, file in read_attributes(source).items():
        place, _, name = path.rpartition("/")
        entries = table.places.get(place, {})
        is_closed_to_users = "*" in entries and not entries["*"].form
        if name not in entries and path not in table.places and not is_closed_to_users:
            missing[path] = file
    return missing


def served_methods(source: Path) -> set[str]:
    """Return the XML-RPC methods that oned registers."""
    return {
        method
        for _, text in _texts(source, "rm/**/RequestManager*.cc")
        for method in re.findall(r'addMethod\(\s*"(one\.[a-z]+\.[a-z_]+)"', text)
    }


def packaged_restrictions(source: Path) -> set[str]:
    """Return what OpenNebula's own oned.conf restricts, such as ``vm/NIC/MAC``."""
    places = {"VM": "vm", "IMAGE": "image", "VNET": "network", "USER": "user", "GROUP": "group"}
    text = (source / "share/etc/oned.conf").read_text()
    return {
        f"{places[kind]}/{path}"
        for kind, path in re.findall(r'(?m)^(\w+)_RESTRICTED_ATTR\s*=\s*"([^"]+)"', text)
    }
