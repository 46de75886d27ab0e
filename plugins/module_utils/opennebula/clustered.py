"""Objects that belong to several clusters: datastores and virtual networks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Step
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of


class Clustered(Owned):
    """An object that belongs to all clusters in a list. Without a list they are not changed."""

    options: ClassVar[Mapping[str, Any]] = {
        **Owned.options,
        "clusters": {"type": "list", "elements": "str"},
    }
    #: End of the method names ``one.cluster.add…`` and ``one.cluster.del…``.
    member: ClassVar[str]

    def settings(self, element: Element) -> dict[str, Any]:
        names = [
            self.directory.name("cluster", number) for number in ids_of(element, "CLUSTERS/ID")
        ]
        return {**super().settings(element), "clusters": sorted(names)}

    def requested(self) -> dict[str, Any]:
        requested = super().requested()
        if self.params["clusters"] is not None:
            requested["clusters"] = sorted(set(self.params["clusters"]))
        return requested

    def first_cluster(self) -> int:
        """Return the ID of the cluster for a new object; -1 leaves the choice to oned."""
        requested = self.params["clusters"]
        return self.directory.number("cluster", sorted(requested)[0]) if requested else -1

    def change(self, key: str, before: Any, after: Any, number: int) -> list[Step]:  # noqa: ANN401
        if key != "clusters":
            return super().change(key, before, after, number)
        # Added first, so that the object is always in a cluster.
        return [
            Step(
                f"{words} {self.label} {way} cluster {name!r}",
                f"one.cluster.{verb}{self.member}",
                (self.directory.number("cluster", name), number),
            )
            for names, others, verb, words, way in (
                (after, before, "add", "add", "to"),
                (before, after, "del", "remove", "from"),
            )
            for name in names
            if name not in others
        ]
