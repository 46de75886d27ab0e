"""Name series, such as node1, node2, …: which node a new one copies, and its name."""

from __future__ import annotations

import itertools
from collections.abc import Container, Iterable, Mapping
from typing import Any

from b2ct.discover.choices import Questions
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.model import Role, Site


def name_prefix(name: str) -> str:
    """Return a node name without its trailing digits."""
    return name.rstrip("0123456789")


def listed_roles(record: ServerRecord) -> tuple[Role, ...]:
    """Return the roles that a server list gives a server. A USB key's record has none."""
    return record.roles if isinstance(record, ListedServer) else ()


class FreeNames:
    """Continues the name series of the nodes."""

    def __init__(self, used_names: Iterable[str], reserved_names: Container[str]) -> None:
        self._reserved_names = reserved_names
        self._highest: dict[str, int] = {}
        for name in used_names:
            self.add(name)

    def add(self, name: str) -> None:
        """Note that a name is used."""
        prefix = name_prefix(name)
        number = int(name.removeprefix(prefix) or 1)
        self._highest[prefix] = max(number, self._highest.get(prefix, 0))

    def after(self, name: str) -> str:
        """Return the next free name in the series of a name, with the same zero padding."""
        prefix = name_prefix(name)
        width = len(name) - len(prefix)
        numbers = itertools.count(self._highest.get(prefix, 0) + 1)
        names = (f"{prefix}{number:0{width}}" for number in numbers)
        return next(name for name in names if name not in self._reserved_names)


def series_to_copy(
    site: Site, raw_site: Mapping[str, Any], roles: tuple[Role, ...]
) -> dict[str, tuple[str, int]]:
    """Return the node to copy and the number of nodes for each name series, by its prefix.

    If there are nodes with these ``roles``, only they count.
    """

    def rank_as_model(name: str) -> tuple[bool, int, bool]:
        """Rank a node within its series: a hypervisor with the fewest own settings comes first."""
        roles = site.nodes[name].roles
        is_only_control = Role.CONTROL in roles and Role.HYPERVISOR not in roles
        return is_only_control, len(raw_site["nodes"][name]), Role.CONTROL in roles

    same_role_nodes = [
        node_name for node_name, node in site.nodes.items() if set(node.roles) == set(roles)
    ]
    series: dict[str, list[str]] = {}
    for node in same_role_nodes or site.nodes:
        series.setdefault(name_prefix(node), []).append(node)
    return {prefix: (min(names, key=rank_as_model), len(names)) for prefix, names in series.items()}


def choose_node_to_copy(
    site: Site,
    series: Mapping[str, tuple[str, int]],
    questions: Questions,
    record: ServerRecord,
    name: str | None,
) -> str:
    """Return the name of the existing node that a new node is copied from.

    That is a node of the same name series, or the admin's answer to a prompt.
    """
    if name is not None and name_prefix(name) in series:
        return series[name_prefix(name)][0]
    candidates = [node for node, _ in series.values()]
    roles = [site.nodes[node].roles for node in candidates]
    options = [
        f"{node} ({', '.join(node_roles)}; hardware {site.nodes[node].hardware or 'of its own'})"
        for node, node_roles in zip(candidates, roles, strict=True)
    ]
    # Suggest the largest series of hypervisors, because a cloud usually grows by hypervisors.
    scores = [
        (set(node_roles) == {Role.HYPERVISOR}, Role.CONTROL not in node_roles, size)
        for (_, size), node_roles in zip(series.values(), roles, strict=True)
    ]
    suggested = scores.index(max(scores))
    return candidates[questions.ask(record, "Which node is {} like?", options, suggested)]
