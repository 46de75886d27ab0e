"""Rules about VM templates, which OpenNebula itself validates only when a VM starts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from b2ct.check.named import each_value
from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.vault_values import vault_variable
from b2ct.shared.suggest import nearest

_IN_MB_HINT: Final = "write it in MB, without a unit"
#: Attributes that must be numbers, each with the hint for a wrong value.
_NUMERIC_ATTRIBUTES: Final = {
    "CPU": "write digits only",
    "VCPU": "write digits only",
    "MEMORY": _IN_MB_HINT,
}
#: This image's console is ttyS0, and the script that grows its disk stops the boot if it cannot
#: write there (bpg/terraform-provider-proxmox, issue 1639). OpenNebula gives a VM no serial port.
_IMAGE_NEEDING_SERIAL: Final = "debian-12-cloud"
_SERIAL_PORT_YAML: Final = """RAW: {TYPE: kvm, DATA: "<devices><serial type='pty'/></devices>"}"""


def check_numeric_sizes(report: Report) -> None:
    """Check that each template's CPU, VCPU, MEMORY and disk sizes are positive numbers."""
    for name, template in report.site.opennebula.templates.items():
        path: YamlPath = ("opennebula", "templates", name, "attributes")
        sizes = [
            (path, key, template.attributes.get(key), _NUMERIC_ATTRIBUTES[key])
            for key in _NUMERIC_ATTRIBUTES
        ]
        for disk_path, vector in _vectors(path, template.attributes, "DISK"):
            sizes.append((disk_path, "SIZE", vector.get("SIZE"), _IN_MB_HINT))
        for parent_path, key, value, hint in sizes:
            if value is not None and not _is_positive_number(value) and not vault_variable(value):
                report.problem((*parent_path, key), f"{value!r} is not a number", hint)


def check_references(report: Report) -> None:
    """Note images and networks that a template names, but that site.yml does not define.

    This is only a note, because OpenNebula may have had them before b2ct.
    """
    site = report.site
    images = (site.opennebula.images, "image", "add it to opennebula.images")
    networks = (virtual_networks(site), "virtual network", "give a network vm_ranges")
    for name, template in site.opennebula.templates.items():
        path: YamlPath = ("opennebula", "templates", name, "attributes")
        for vector_name, key, (known_names, kind, remedy) in (
            ("DISK", "IMAGE", images),
            ("NIC", "NETWORK", networks),
        ):
            for vector_path, vector in _vectors(path, template.attributes, vector_name):
                if (
                    key in vector
                    and str(vector[key]) not in known_names
                    and not vault_variable(vector[key])
                ):
                    suggestion = nearest(str(vector[key]), known_names)
                    report.note(
                        (*vector_path, key),
                        f"the site has no {kind} {vector[key]!r}",
                        f"did you mean {suggestion!r}?"
                        if suggestion
                        else f"{remedy}, unless OpenNebula has it already",
                        depends_on=[("opennebula",), ("networks",)],
                    )


def check_serial_port(report: Report) -> None:
    """Note VMs that enlarge the disk of Debian 12's cloud image, but have no serial port.

    Such a VM panics at its first boot.
    """
    site = report.site
    images = site.opennebula.images
    affected_images = [
        name for name, image in images.items() if image.cloud_image == _IMAGE_NEEDING_SERIAL
    ]
    if not affected_images:
        return
    for name, template in with_workers(site).templates.items():
        raw = str(template.attributes.get("RAW", ""))
        if "<serial" in raw or "<console" in raw:
            continue
        path: YamlPath = ("opennebula", "templates", name, "attributes")
        for disk_path, disk in _vectors(path, template.attributes, "DISK"):
            if str(disk.get("IMAGE")) in affected_images and "SIZE" in disk:
                report.note(
                    ("workers", name, "image") if name in site.workers else (*disk_path, "SIZE"),
                    f"{_IMAGE_NEEDING_SERIAL} panics at its first boot if its disk was enlarged and"
                    " the VM has no serial port",
                    f"use debian-13-cloud, or add to the attributes {_SERIAL_PORT_YAML}",
                    depends_on=[("opennebula",)],
                )


def _vectors(
    path: YamlPath, attributes: dict[str, Any], key: str
) -> Iterator[tuple[YamlPath, dict[str, Any]]]:
    """Yield (path, vector) for each DISK or NIC of a template, given singly or as a list."""
    for vector_path, vector in each_value((*path, key), attributes.get(key)):
        if isinstance(vector, dict):
            yield vector_path, vector


def _is_positive_number(value: object) -> bool:
    try:
        return not isinstance(value, bool) and float(str(value)) > 0
    except ValueError:
        return False
