"""Verify a plain Ansible inventory, which has no site.yml."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, NoReturn, cast

import pytest

from b2ct.declarations.roles import role_variables
from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError
from b2ct.inventory.groups import NODES_GROUP
from b2ct.model import Site
from b2ct.remote.fleet import Fleet, Target
from b2ct.text import debug
from b2ct.verify.areas import BUILTIN_CHECKS, Area

_INVENTORY_FILE_NAMES: Final = ("hosts.ini", "hosts.yml", "hosts.yaml", "hosts")
#: A line that only a site file has, and one that a YAML inventory has.
_SITE_LINE: Final = re.compile(r"(?m)^plugin:.*b2ct|^site:")
_INVENTORY_LINE: Final = re.compile(r"(?m)^ +(hosts|children):")
#: With a site.yml, these roles run on every node. A plain inventory may leave them out.
_OPTIONAL_ROLES: Final = frozenset({"base", "hardware", "monitoring", "network", "tls"})
#: These areas check what only b2ct's own commands create.
_SITE_AREAS: Final = frozenset(
    {"backup", "consents", "desktops", "leftovers", "reach", "revoked_images", "unfinished", "vm"}
    | {"units"}
)
_SECRET_NAME: Final = re.compile(r"_(passwords?|secrets|logins?|webhook)$|^(vpn|ceph_client)_key$")


class NoSite:
    """A placeholder for the Site when a plain Ansible inventory is verified.

    It has only the site's name. A check that reads anything else from it is skipped.
    """

    def __init__(self, name: str) -> None:
        self.site = SimpleNamespace(name=name)

    def __getattr__(self, name: str) -> NoReturn:
        pytest.skip("this check needs a site.yml")


def no_site(inventory: Path) -> Site:
    """Return the placeholder for an inventory's site, named after its folder."""
    return cast("Site", NoSite(inventory.resolve().parent.name))


def has_site(site: object) -> bool:
    """Return whether the checks run against a site.yml, not a plain Ansible inventory."""
    return not isinstance(site, NoSite)


def inventory_file(path: Path) -> Path | None:
    """Return the plain Ansible inventory at or in ``path``; None if it may be a site.yml."""
    try:
        if path.is_dir():
            files = (path / name for name in ("site.yml", *_INVENTORY_FILE_NAMES))
            path = next((file for file in files if file.exists()), path)
        if path.name == "site.yml" or not path.is_file():
            return None
        text = path.read_text(encoding="utf-8", errors="replace")
    except (OSError, ValueError):
        return None  # the site loader reports the error
    if _SITE_LINE.search(text):
        return None
    is_ini = path.suffix == ".ini" or re.search(r"(?m)^\[[\w:]+\]", text)
    return path if is_ini or _INVENTORY_LINE.search(text) else None


def is_used(area: Area, target: Target) -> bool:
    """Return whether a check file (area) applies to a host of a plain Ansible inventory.

    The admin's own files always apply, and those that need a site.yml never do. An optional role's
    file applies only if a variable of that role differs from its default.
    """
    if area.file.parent != BUILTIN_CHECKS:
        return True
    if area.name not in _OPTIONAL_ROLES:
        return area.name not in _SITE_AREAS
    defaults = role_variables(area.name, "defaults/main")
    return any(target.variables.get(name) != value for name, value in defaults.items())


def prepared(fleet: Fleet) -> Fleet:
    """Return a plain inventory's nodes, with the groups and variables of b2ct's plugin."""
    nodes = _nodes(fleet)
    groups: dict[str, tuple[str, ...]] = {"control": (), "hypervisor": ()}
    for name, hosts in fleet.groups.items():
        groups[name] = tuple(host for host in hosts if host in nodes)
    targets = [_prepared_target(target, groups) for target in fleet.targets if target.name in nodes]
    if not targets:
        raise B2ctError(
            "the inventory has no hosts that belong to b2ct",
            "see docs/guides/use-plain-ansible.md, Use a plain inventory",
        )
    return replace(fleet, targets=tuple(targets), groups=groups)


def _nodes(fleet: Fleet) -> set[str]:
    """Return the hosts that belong to b2ct, as the lookup ``b2ct.cloud.nodes`` does.

    An inventory for single roles may have none of b2ct's groups; then all its hosts count.
    """
    names = [NODES_GROUP] if NODES_GROUP in fleet.groups else ["control", "hypervisor", "cache"]
    if fleet.groups.keys().isdisjoint(names):
        return {target.name for target in fleet.targets}
    nodes: set[str] = set()
    for name in names:
        nodes.update(fleet.groups.get(name, ()))
    return nodes


class _Variables(dict[str, Any]):
    """A host's variables; reading one that is unset or unexpandable raises a B2ctError."""

    def __missing__(self, name: str) -> NoReturn:
        raise B2ctError(
            f"{name} is not set, or depends on facts or on an undefined variable",
            "set it in the inventory",
        )


def _prepared_target(target: Target, groups: dict[str, tuple[str, ...]]) -> Target:
    """Return a host with the roles' fallback variables set, and its secrets to be redacted."""
    variables = _Variables(target.variables)
    # The roles have the same fallbacks.
    if not variables.get("opennebula_node_frontends"):
        variables["opennebula_node_frontends"] = list(groups["control"])
    if not variables.get("opennebula_node_peers"):
        variables["opennebula_node_peers"] = [*groups["control"], *groups["hypervisor"]]
    if variables.get("rocci_enabled") is None:
        variables["rocci_enabled"] = bool(variables.get("rocci_names"))
    # In a plain inventory, a secret need not come from a variable named vault_*.
    values = [value for name, value in variables.items() if _SECRET_NAME.search(name)]
    secrets = [leaf for leaf in leaves(values) if leaf and isinstance(leaf, str)]
    debug.hide(secrets)
    return replace(target, variables=variables, secrets=(*target.secrets, *secrets))
