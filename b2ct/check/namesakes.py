"""The rule about names that differ only in the case of their letters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from pydantic import BaseModel

from b2ct.check.report import Report
from b2ct.derived.datastores import BUILT_IN, DEFAULT_CLUSTER
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.opennebula.cloud import OWN_GROUPS, OWN_USERS

#: Names, each with the path at which it stands.
_Names = list[tuple[str, YamlPath]]
#: The objects that OpenNebula has without a key in the site file.
_BUILT_IN: Final[dict[str, Iterable[str]]] = {
    "clusters": (DEFAULT_CLUSTER,),
    "datastores": BUILT_IN,
    "security_groups": ("default",),
    "groups": OWN_GROUPS,
    "users": OWN_USERS,
}


def letter_case(report: Report) -> None:
    """Two names of one kind differ in more than the case of their letters."""
    for names in _kinds(report.site):
        first: dict[str, tuple[str, YamlPath]] = {}
        for name, path in names:
            other, place = first.setdefault(name.lower(), (name, path))
            if other != name:
                where = f"on line {report.line(place)}" if place else "of OpenNebula"
                report.note(
                    path,
                    f"{name!r} and {other!r} {where} differ only in case, and are two names",
                    f"write {other} if you mean the same, else choose another name",
                )


def _kinds(site: Site) -> Iterator[_Names]:
    """Iterate over the lists of names that are for one kind of thing."""
    yield [
        (node.building, ("nodes", name, "building"))
        for name, node in site.nodes.items()
        if node.building
    ]
    for path, names in _named(site, ()):
        implicit_names = _given(site, path)
        yield implicit_names + [(name, (*path, name)) for name in names]
    groups: _Names = [(name, ()) for name in OWN_GROUPS]
    groups += [(name, ("opennebula", "groups", name)) for name in site.opennebula.groups]
    for name, workers in site.workers.items():
        groups.append((workers.organisation, ("workers", name, "organisation")))
    yield groups


def _named(value: object, path: YamlPath) -> Iterator[tuple[YamlPath, Iterable[str]]]:
    """Iterate over the sections whose keys are names."""
    if isinstance(value, BaseModel):
        for key, part in vars(value).items():
            if part and key in value.model_fields_set:
                yield from _named(part, (*path, key))
    elif isinstance(value, dict):
        yield path, value
        for name, part in value.items():
            yield from _named(part, (*path, name))


def _given(site: Site, path: YamlPath) -> _Names:
    """Return the names that a section has without naming them."""
    if path[:1] == ("nodes",) and len(path) == 3:
        _, node_name, section = path
        hardware = site.nodes[str(node_name)].hardware or ""
        key = "nics" if section == "macs" else str(section)
        names = getattr(site.hardware.get(hardware), key, ())
        return [(name, ("hardware", hardware, key, name)) for name in names]
    if path == ("opennebula", "virtual_networks"):
        return [(name, ("networks", name)) for name in site.networks]
    is_cloud = path[:1] == ("opennebula",) and len(path) == 2
    return [(name, ()) for name in _BUILT_IN.get(str(path[-1]), ()) if is_cloud]
