"""Name series, such as node1, node2, …: which node a new one copies, and its name."""

from __future__ import annotations

import itertools
import re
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


def next_name(copied_name: str, used_names: Iterable[str], reserved_names: Container[str]) -> str:
    """Return the next free name in the copied node's series, with the same zero padding."""
    prefix = name_prefix(copied_name)
    digits = copied_name.removeprefix(prefix)
    used_numbers = [
        int(name.removeprefix(prefix))
        for name in used_names
        if re.fullmatch(rf"{re.escape(prefix)}\d+", name)
    ]
    suffixes = itertools.count(max(used_numbers, default=1) + 1)
    names = (f"{prefix}{suffix:0{len(digits)}}" for suffix in suffixes)
    return next(name for name in names if name not in reserved_names)


def choose_node_to_copy(
    site: Site,
    raw_site: Mapping[str, Any],
    questions: Questions,
    record: ServerRecord,
    name: str | None,
) -> str:
    """Return the name of the existing node that a new node is copied from.

    That is a node of the same name series, or the admin's answer to a prompt. Nodes with the roles
    that the list gives the server are preferred.
    """

    def rank_as_model(name: str) -> tuple[bool, int, bool]:
        """Rank a node within its series: a hypervisor with the fewest own settings comes first."""
        roles = site.nodes[name].roles
        is_only_control = Role.CONTROL in roles and Role.HYPERVISOR not in roles
        return is_only_control, len(raw_site["nodes"][name]), Role.CONTROL in roles

    same_role_nodes = [
        node_name
        for node_name, node in site.nodes.items()
        if set(node.roles) == set(listed_roles(record))
    ]
    series: dict[str, list[str]] = {}
    for node in same_role_nodes or site.nodes:
        series.setdefault(name_prefix(node), []).append(node)
    model_by_prefix = {prefix: min(names, key=rank_as_model) for prefix, names in series.items()}
    if name is not None and name_prefix(name) in model_by_prefix:
        return model_by_prefix[name_prefix(name)]
    candidates = list(model_by_prefix.values())
    roles = [site.nodes[node].roles for node in candidates]
    options = [
        f"{node} ({', '.join(node_roles)}; hardware {site.nodes[node].hardware or 'of its own'})"
        for node, node_roles in zip(candidates, roles, strict=True)
    ]
    # Suggest the largest series of hypervisors, because a cloud usually grows by hypervisors.
    scores = [
        (set(node_roles) == {Role.HYPERVISOR}, Role.CONTROL not in node_roles, len(names))
        for names, node_roles in zip(series.values(), roles, strict=True)
    ]
    suggested = scores.index(max(scores))
    return candidates[questions.ask(record, "Which node is {} like?", options, suggested)]
