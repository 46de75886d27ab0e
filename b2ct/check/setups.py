"""Group the nodes by their hardware, so that a shared description is checked only once."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from b2ct.documents.yaml_path import YamlPath
from b2ct.model import RELEASES, Hardware, Node, Release, Site, merged_hardware

#: Keys of ``hardware`` that a node can override.
_OWN = frozenset({"bonds", "attach", "disk", "disks", "volumes"})


@dataclass(frozen=True)
class Setup:
    """The hardware of all nodes that use a description unchanged, or of a node that differs.

    ``name`` is the description's name; None if there is none. ``node`` is the node that
    overrides part of it; None where all ``nodes`` use the description unchanged.
    """

    hardware: Hardware
    name: str | None
    node: str | None
    nodes: tuple[str, ...]
    own: Node | None
    releases: tuple[Release, ...]

    def path(self, section: str, *rest: str | int) -> YamlPath:
        """Return the path where a value is set: at the node if it sets it, else at the hardware."""
        if self.node is not None and (self.name is None or self._node_says(section, rest)):
            return ("nodes", self.node, section, *rest)
        if self.name is None:
            return ("hardware",)
        return ("hardware", self.name, section, *rest)

    def depends_on(self, section: str) -> tuple[YamlPath, ...]:
        """Return the paths that decide what the section holds."""
        places: list[YamlPath] = []
        if self.name is not None:
            places.append(("hardware", self.name, section))
        if self.node is not None:
            places += [("nodes", self.node, "hardware"), ("nodes", self.node, section)]
        return tuple(places)

    def _node_says(self, section: str, rest: tuple[str | int, ...]) -> bool:
        assert self.own is not None
        if section not in self.own.model_fields_set:
            return False
        value = getattr(self.own, section)
        if not rest or value is None:
            return True
        if section == "disks" and len(rest) > 1 and (disk := value.get(rest[0])):
            return rest[1] in disk.model_fields_set
        return rest[0] in (value.model_fields_set if section == "disk" else value)


def is_described(site: Site, node: Node) -> bool:
    """Whether the site says what hardware a node has: by its name, or for this node alone."""
    if node.hardware is not None:
        return node.hardware in site.hardware
    return not site.hardware or bool(node.model_fields_set & _OWN)


def setups(site: Site) -> Iterator[Setup]:
    """Iterate over the setups of a site, without nodes whose hardware is unknown."""
    alike: dict[str, list[str]] = {name: [] for name in site.hardware}
    for name, node in site.nodes.items():
        if not is_described(site, node):
            continue
        if node.hardware is not None and not node.model_fields_set & _OWN:
            alike[node.hardware].append(name)
            continue
        yield Setup(
            hardware=merged_hardware(site, node),
            name=node.hardware,
            node=name,
            nodes=(name,),
            own=node,
            releases=(site.release_of(node),),
        )
    for hardware, names in alike.items():
        used = {site.release_of(site.nodes[name]).id for name in names}
        releases = tuple(RELEASES[ident] for ident in sorted(used))
        yield Setup(
            hardware=site.hardware[hardware],
            name=hardware,
            node=None,
            nodes=tuple(names),
            own=None,
            releases=releases,
        )
