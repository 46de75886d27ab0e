"""Objects that belong to several clusters: datastores and virtual networks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from .engine import Step
from .owned import Owned
from .xml import ids_of


class Clustered(Owned):
    """An object in the clusters that the option ``clusters`` lists; unchanged if omitted."""

    options: ClassVar[Mapping[str, Any]] = {
        **Owned.options,
        "clusters": {"type": "list", "elements": "str"},
    }
    #: End of the method names ``one.cluster.add…`` and ``one.cluster.del…``.
    cluster_method_suffix: ClassVar[str]

    def settings(self, element: Element) -> dict[str, Any]:
        names = [
            self.lookup.name("cluster", cluster_id) for cluster_id in ids_of(element, "CLUSTERS/ID")
        ]
        return {**super().settings(element), "clusters": sorted(names)}

    def requested_settings(self) -> dict[str, Any]:
        requested = super().requested_settings()
        if self.params["clusters"] is not None:
            requested["clusters"] = sorted(set(self.params["clusters"]))
        return requested

    def initial_cluster_id(self) -> int:
        """Return the ID of the cluster for a new object; -1 leaves the choice to oned."""
        requested = self.params["clusters"]
        return self.lookup.id_of("cluster", sorted(requested)[0]) if requested else -1

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        """Return the steps that change a setting; for ``clusters``, add and remove the object."""
        if key != "clusters":
            return super().steps_for_setting(key, before, after, object_id)

        def step(name: str, api_verb: str, description: str) -> Step:
            return Step(
                f"{description} cluster {name!r}",
                f"one.cluster.{api_verb}{self.cluster_method_suffix}",
                (self.lookup.id_of("cluster", name), object_id),
            )

        added = [name for name in after if name not in before]
        removed = [name for name in before if name not in after]
        # Add before removing, so that the object is always in a cluster.
        steps = [step(name, "add", f"add {self.label} to") for name in added]
        return steps + [step(name, "del", f"remove {self.label} from") for name in removed]
