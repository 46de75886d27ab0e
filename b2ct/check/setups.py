"""Group the nodes by their hardware, so that a shared description is checked only once."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from b2ct.documents.yaml_path import YamlPath
from b2ct.model import RELEASES, Hardware, Node, Release, Site, merged_hardware

#: The settings of a ``hardware`` entry that a node can override.
_OVERRIDABLE_SETTINGS = frozenset({"bonds", "attach", "disk", "disks", "volumes"})


@dataclass(frozen=True)
class HardwareSetup:
    """The hardware of all nodes that use a ``hardware`` entry unchanged, or of a node that differs.

    ``name`` is the entry's name, or None if there is no entry. ``node`` names the node that
    overrides part of it, and ``node_entry`` holds that node's settings; both are None if all
    ``nodes`` use the entry unchanged.
    """

    hardware: Hardware
    name: str | None
    node: str | None
    nodes: tuple[str, ...]
    node_entry: Node | None
    releases: tuple[Release, ...]

    def path(self, section: str, *subpath: str | int) -> YamlPath:
        """Return a setting's path: under the node if it overrides it, else under ``hardware``."""
        if self.node is not None and (self.name is None or self._is_set_on_node(section, subpath)):
            return ("nodes", self.node, section, *subpath)
        if self.name is None:
            return ("hardware",)
        return ("hardware", self.name, section, *subpath)

    def depends_on(self, section: str) -> tuple[YamlPath, ...]:
        """Return the paths of the settings that determine a section of this hardware."""
        paths: list[YamlPath] = []
        if self.name is not None:
            paths.append(("hardware", self.name, section))
        if self.node is not None:
            paths += [("nodes", self.node, "hardware"), ("nodes", self.node, section)]
        return tuple(paths)

    def _is_set_on_node(self, section: str, subpath: tuple[str | int, ...]) -> bool:
        """Return whether the node's own entry sets the value at ``section`` and ``subpath``.

        A node can override single fields of ``disk`` and of each entry of ``disks``. In the other
        sections it overrides whole entries.
        """
        assert self.node_entry is not None
        if section not in self.node_entry.model_fields_set:
            return False
        value = getattr(self.node_entry, section)
        if not subpath or value is None:
            return True
        if section == "disks" and len(subpath) > 1 and (disk := value.get(subpath[0])):
            return subpath[1] in disk.model_fields_set
        return subpath[0] in (value.model_fields_set if section == "disk" else value)


def has_hardware_description(site: Site, node: Node) -> bool:
    """Return whether site.yml describes a node's hardware: by name, or in its own entry.

    In a site without any ``hardware`` entries, every node that names none counts as described.
    """
    if node.hardware is not None:
        return node.hardware in site.hardware
    return not site.hardware or bool(node.model_fields_set & _OVERRIDABLE_SETTINGS)


def hardware_setups(site: Site) -> Iterator[HardwareSetup]:
    """Yield the site's distinct hardware setups; skip nodes whose hardware is unknown.

    The nodes that use a ``hardware`` entry unchanged share one setup, so that it is checked only
    once. A node that overrides part of it has its own.
    """
    nodes_by_hardware: dict[str, list[str]] = {name: [] for name in site.hardware}
    for name, node in site.nodes.items():
        if not has_hardware_description(site, node):
            continue
        if node.hardware is not None and not node.model_fields_set & _OVERRIDABLE_SETTINGS:
            nodes_by_hardware[node.hardware].append(name)
            continue
        yield HardwareSetup(
            hardware=merged_hardware(site, node),
            name=node.hardware,
            node=name,
            nodes=(name,),
            node_entry=node,
            releases=(site.release_of(node),),
        )
    for hardware, names in nodes_by_hardware.items():
        release_ids = {site.release_of(site.nodes[name]).id for name in names}
        releases = tuple(RELEASES[release_id] for release_id in sorted(release_ids))
        yield HardwareSetup(
            hardware=site.hardware[hardware],
            name=hardware,
            node=None,
            nodes=tuple(names),
            node_entry=None,
            releases=releases,
        )
