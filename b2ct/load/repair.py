"""Build a site from the valid parts of an invalid file, so that the rules can still check it.

The result is passed only to the rules: an invalid file never loads.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from pydantic import ValidationError

from b2ct.documents.yaml_path import YamlPath
from b2ct.load.explain import data_path
from b2ct.model import Site

_MAX_ROUNDS: Final = 12
#: Placeholders for required values that are invalid or missing.
_PLACEHOLDERS: Final[dict[str, Any]] = {
    "plugin": "b2ct.cloud.site",
    "site": {
        "name": "x",
        "domain": "example.org",
        "admins": [
            {
                "name": "x",
                "ssh_keys": [f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{'A' * 43}"],
            }
        ],
        "dns": {"servers": ["192.0.2.53"]},
        "time_servers": ["192.0.2.123"],
    },
    "install": {"release": "debian-13"},
    "networks": {"x": {"purpose": "service"}},
    "nodes": {"x": {"roles": ["hypervisor"]}},
}


#: Placeholders for values that each entry of a section requires.
_ENTRY_PLACEHOLDERS: Final[dict[tuple[str, str], Any]] = {
    ("networks", "purpose"): "private",
    ("nodes", "roles"): ["hypervisor"],
}


def _placeholder_for(path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
    """Return a valid dummy for the required setting at a path, or None if there is none.

    It replaces a missing or invalid value, so that the rest of the site can still be checked. A
    path of three steps is (section, entry name, setting).
    """
    if len(path) == 3 and (path[0], path[2]) in _ENTRY_PLACEHOLDERS:
        return _ENTRY_PLACEHOLDERS[str(path[0]), str(path[2])]
    current: Any = _PLACEHOLDERS
    for step in path:
        if not isinstance(current, dict) or step not in current:
            return None
        current = current[step]
    return current


def _with_value_at(data: Any, path: YamlPath, value: Any) -> Any:  # noqa: ANN401 - raw YAML
    """Return a copy of nested mappings with ``value`` at ``path``.

    A ``value`` of None removes the key instead.
    """
    if not path:
        return value
    if not isinstance(data, dict):
        return data
    copy = dict(data)
    step = path[0]
    if len(path) == 1 and value is None:
        copy.pop(str(step), None)
    else:
        copy[str(step)] = _with_value_at(copy.get(str(step), {}), path[1:], value)
    return copy


def _faulty_paths(errors: Iterable[Mapping[str, Any]], data: Any) -> set[YamlPath]:  # noqa: ANN401
    """Return the paths that must be removed or replaced to get rid of pydantic's errors.

    For an invalid list entry, that is the whole list, because removing the entry would renumber the
    others. For a missing setting, it is the setting if there is a placeholder for it, else its
    section.
    """
    faulty = set()
    for error in errors:
        path = data_path(error["loc"], data)
        if error["type"] == "missing":
            missing = (*path, error["loc"][-1])
            if _placeholder_for(missing) is not None:
                path = missing
        for position, step in enumerate(path):
            if isinstance(step, int):
                path = path[:position]
                break
        faulty.add(path)
    return faulty


def without_faults(data: Any, error: ValidationError) -> tuple[Site, frozenset[YamlPath]] | None:  # noqa: ANN401
    """Return a site made of the valid parts, and the paths that were left out or replaced.

    ``data`` has failed validation with ``error``. Removing a value can make its parent invalid, so
    this takes several rounds. The site serves only to find further problems. Return None when too
    little is left to check.
    """
    broken_paths: set[YamlPath] = set()
    if not isinstance(data, dict):
        return None
    for _ in range(_MAX_ROUNDS):
        faulty_paths = _faulty_paths(error.errors(include_url=False), data)
        for path in sorted(faulty_paths, key=len, reverse=True):
            broken_paths.add(path)
            data = _with_value_at(data, path, _placeholder_for(path))
        if not isinstance(data, dict):
            return None
        try:
            return Site.model_validate(data), frozenset(broken_paths)
        except ValidationError as next_error:
            error = next_error
    return None
