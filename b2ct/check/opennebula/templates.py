"""Rules about templates of virtual machines, which OpenNebula reads only when a machine starts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.vault_values import vault_variable
from b2ct.text.suggest import nearest

_IN_MB: Final = "write it in MB, without a unit"
#: Attributes that must be numbers, with what to write.
_NUMBERS: Final = {"CPU": "write digits only", "VCPU": "write digits only", "MEMORY": _IN_MB}


def numbers(report: Report) -> None:
    """Processors, memory and disks have sizes that OpenNebula can read."""
    for name, template in report.site.opennebula.templates.items():
        path: YamlPath = ("opennebula", "templates", name, "attributes")
        sizes = [(path, key, template.attributes.get(key), _NUMBERS[key]) for key in _NUMBERS]
        for disk, values in _parts(path, template.attributes, "DISK"):
            sizes.append((disk, "SIZE", values.get("SIZE"), _IN_MB))
        for where, key, value, hint in sizes:
            if value is not None and not _is_number(value) and not vault_variable(value):
                report.problem((*where, key), f"{value!r} is not a number", hint)


def references(report: Report) -> None:
    """Images and networks of templates are the site's, unless OpenNebula had them before b2ct."""
    site = report.site
    images = (site.opennebula.images, "image", "add it to opennebula.images")
    networks = (virtual_networks(site), "virtual network", "give a network vm_ranges")
    for name, template in site.opennebula.templates.items():
        path: YamlPath = ("opennebula", "templates", name, "attributes")
        for part, key, (known, what, remedy) in (
            ("DISK", "IMAGE", images),
            ("NIC", "NETWORK", networks),
        ):
            for where, values in _parts(path, template.attributes, part):
                if (
                    key in values
                    and str(values[key]) not in known
                    and not vault_variable(values[key])
                ):
                    near = nearest(str(values[key]), known)
                    report.note(
                        (*where, key),
                        f"the site has no {what} {values[key]!r}",
                        f"did you mean {near!r}?"
                        if near
                        else f"{remedy}, unless OpenNebula has it already",
                        depends_on=[("opennebula",), ("networks",)],
                    )


def _parts(
    path: YamlPath, attributes: dict[str, Any], key: str
) -> Iterator[tuple[YamlPath, dict[str, Any]]]:
    """Yield the disks or network cards of a template, which may be one or a list, with paths."""
    found = attributes.get(key)
    listed = isinstance(found, list)
    for position, one in enumerate(found if isinstance(found, list) else [found]):
        if isinstance(one, dict):
            yield ((*path, key, position) if listed else (*path, key)), one


def _is_number(value: object) -> bool:
    try:
        return not isinstance(value, bool) and float(str(value)) > 0
    except ValueError:
        return False
