"""The rule about names that differ only in the case of their letters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from pydantic import BaseModel

from b2ct.check.report import Report
from b2ct.derived.datastores import BUILT_IN_DATASTORES, DEFAULT_CLUSTER
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.opennebula.cloud import BUILTIN_GROUPS, BUILTIN_USERS

#: Names, each with its path in the site file.
_NamesWithPaths = list[tuple[str, YamlPath]]
#: OpenNebula's built-in objects, which need no entry in the site file.
_BUILT_IN: Final[dict[str, Iterable[str]]] = {
    "clusters": (DEFAULT_CLUSTER,),
    "datastores": BUILT_IN_DATASTORES,
    "security_groups": ("default",),
    "groups": BUILTIN_GROUPS,
    "users": BUILTIN_USERS,
}


def check_letter_case(report: Report) -> None:
    """Note two names of the same kind that differ only in letter case."""
    for names in _namespaces(report.site):
        first_spellings: dict[str, tuple[str, YamlPath]] = {}
        for name, path in names:
            first_name, first_path = first_spellings.setdefault(name.lower(), (name, path))
            if first_name != name:
                origin = f"on line {report.line(first_path)}" if first_path else "of OpenNebula"
                report.note(
                    path,
                    f"{name!r} and {first_name!r} {origin} differ only in case, and are two names",
                    f"write {first_name} if you mean the same, else choose another name",
                )


def _namespaces(site: Site) -> Iterator[_NamesWithPaths]:
    """Yield one list of (name, path in site.yml) for each kind of object, such as groups.

    OpenNebula's built-in objects have an empty path. The workers' organisations are listed with the
    groups.
    """
    yield [
        (node.building, ("nodes", name, "building"))
        for name, node in site.nodes.items()
        if node.building
    ]
    for path, names in _name_mappings(site, ()):
        implicit_names = _implicit_names(site, path)
        yield implicit_names + [(name, (*path, name)) for name in names]
    groups: _NamesWithPaths = [(name, ()) for name in BUILTIN_GROUPS]
    groups += [(name, ("opennebula", "groups", name)) for name in site.opennebula.groups]
    for name, workers in site.workers.items():
        groups.append((workers.organisation, ("workers", name, "organisation")))
    yield groups


def _name_mappings(value: object, path: YamlPath) -> Iterator[tuple[YamlPath, Iterable[str]]]:
    """Yield the path and the keys of each mapping below ``value`` whose keys are names."""
    if isinstance(value, BaseModel):
        for key, child in vars(value).items():
            if child and key in value.model_fields_set:
                yield from _name_mappings(child, (*path, key))
    elif isinstance(value, dict):
        yield path, value
        for name, child in value.items():
            yield from _name_mappings(child, (*path, name))


def _implicit_names(site: Site, path: YamlPath) -> _NamesWithPaths:
    """Return (name, path of origin) for the names that a section has without listing them.

    A node's sections inherit names from its ``hardware`` entry, and ``virtual_networks`` from the
    site's networks. OpenNebula's sections have built-in objects, whose path is empty.
    """
    if path[:1] == ("nodes",) and len(path) == 3:
        _, node_name, section = path
        hardware = site.nodes[str(node_name)].hardware or ""
        key = "nics" if section == "macs" else str(section)
        names = getattr(site.hardware.get(hardware), key, ())
        return [(name, ("hardware", hardware, key, name)) for name in names]
    if path == ("opennebula", "virtual_networks"):
        return [(name, ("networks", name)) for name in site.networks]
    is_opennebula_section = path[:1] == ("opennebula",) and len(path) == 2
    return [(name, ()) for name in _BUILT_IN.get(str(path[-1]), ()) if is_opennebula_section]
