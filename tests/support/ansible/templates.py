"""Evaluate Ansible templates in the test's process, with each supported ansible-core."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ansible import template
from ansible.parsing.dataloader import DataLoader

# Before ansible-core 2.19, every string was trusted as a template.
_trust = getattr(template, "trust_as_template", str)


def trusted(value: Any) -> Any:
    """Mark all strings in nested data as trusted templates, as if they came from a role."""
    if isinstance(value, Mapping):
        return {key: trusted(inner) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return [trusted(inner) for inner in value]
    return _trust(value) if isinstance(value, str) else value


def load(file: Path | str) -> Any:
    """Return the data of a role's YAML file."""
    return trusted(DataLoader().load_from_file(str(file)))


def evaluate(value: Any, variables: Mapping[str, Any], folder: Path | None = None) -> Any:
    """Return a template's value. ``folder`` has the files that it includes."""
    loader = DataLoader()
    if folder:
        loader.set_basedir(str(folder))
    return template.Templar(loader, trusted(variables)).template(trusted(value))
