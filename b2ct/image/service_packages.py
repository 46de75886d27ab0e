"""The packages that ``b2ct deploy`` will install, read from the variables of its Ansible roles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final

import yaml

from b2ct.collection.stages import STAGES, stage_roles
from b2ct.data import collection_folder
from b2ct.inventory import Inventory, inventory
from b2ct.model import Release, Role, Site

#: Their packages come from repositories of others.
_FOREIGN: Final = frozenset({"cvmfs_client", "opennebula_frontend", "opennebula_node"})


def service_packages(site: Site, release: Release) -> dict[Role, tuple[str, ...]]:
    """Return the packages of Debian that the nodes of a release need, by the nodes' roles."""
    known = inventory(site)
    found: dict[Role, set[str]] = {}
    for node in site.resolved.values():
        if node.release.id is release.id:
            needed = _needed(known, node.name, release.major)
            for role in node.roles:
                found.setdefault(role, set()).update(needed)
    return {role: tuple(sorted(found[role])) for role in sorted(found)}


def _needed(known: Inventory, host: str, major: int) -> set[str]:
    """Return the packages for one node.

    Role variables that are false leave out packages: ``monitoring_enabled`` all of that role,
    ``mariadb_galera`` the list ``__mariadb_galera_packages``, and ``monitoring_server`` the key
    ``server`` of ``__monitoring_packages``.
    """
    groups = {group.name: group for group in known.groups}
    found: set[str] = set()
    for group, role in _plays():
        if group == "all" or any(
            host in groups[part].hosts for part in (group, *groups[group].children)
        ):
            variables = {
                **role_variables(role, "defaults/main"),
                **known.site_variables,
                **known.host_variables[host],
            }
            for switch, names in _lists(role, major):
                if False not in (variables.get(switch), variables.get(f"{role}_enabled")):
                    found.update(names)
    return found


@cache
def _plays() -> tuple[tuple[str, str], ...]:
    """Return each Ansible role of a deployment, after the group that gets it."""
    return tuple(
        (role.pattern.removeprefix("all:&"), role.name)
        for stage in STAGES
        for role in stage_roles(stage)
        if role.name not in _FOREIGN
    )


@cache
def _lists(role: str, major: int) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return the lists of packages among an Ansible role's variables, each after its switch.

    Names that only a running playbook can compute are missing: those of fence agents.
    """
    variables: dict[str, object] = {}
    for file in ("main", "Debian", f"Debian_{major}"):
        variables |= role_variables(role, f"vars/{file}")
    return tuple(
        (path.replace("_packages", "").strip("_"), names)
        for path, names in _paths(variables)
        if "_packages" in path
    )


@cache
def role_variables(role: str, file: str) -> dict[str, Any]:
    """Return the variables of an Ansible role in one of its files, such as ``defaults/main``."""
    path = collection_folder("roles") / role / f"{file}.yml"
    return yaml.safe_load(path.read_text(encoding="utf-8")) or {} if path.is_file() else {}


def _paths(value: object, path: str = "") -> Iterator[tuple[str, tuple[str, ...]]]:
    if isinstance(value, Mapping):
        for key, part in value.items():
            yield from _paths(part, f"{path}_{key}")
    elif isinstance(value, list):
        yield path, tuple(value)
