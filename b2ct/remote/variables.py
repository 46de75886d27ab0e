"""Expand a host's Ansible variables without running a playbook."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from b2ct.data import collection_folder
from b2ct.declarations.roles import read_yaml
from b2ct.documents.leaves import leaves
from b2ct.inventory.shared import SITE_FILE, STORES
from b2ct.text import debug

#: Names of variables that hold secrets, besides those of the vault.
_SECRET_NAMES = ("ansible_become_password", "ansible_become_pass", "ansible_password")
#: Variables that Ansible adds to every host, and that no check needs.
_MAGIC_VARIABLES = frozenset(
    {
        *("ansible_config_file", "ansible_playbook_python", "ansible_version", "groups"),
        *("hostvars", "omit", "playbook_dir", "inventory_dir", "inventory_file", "role_names"),
        *("vars", "environment", "ansible_facts", "ansible_check_mode", "ansible_diff_mode"),
    }
)
#: Matches a template that may read an injected fact variable, directly or through a lookup.
_READS_FACT = re.compile(r"""\{[{%].*((ansible|facter|ohai)_|\b(template|vars)['"])""", re.DOTALL)
#: Placeholder for the variables that only a running playbook can expand, because they need facts or
#: a locked vault.
UNKNOWN = object()


@dataclass(frozen=True)
class HostVariables:
    """A host's variables with expanded templates, and the secret strings among them."""

    values: Mapping[str, Any] = field(repr=False)
    secrets: tuple[str, ...] = field(repr=False)
    #: Whether a template of the inventory may need Ansible's facts.
    reads_facts: bool

    def unknown_names(self) -> frozenset[str]:
        """Return the names of the variables that only a running playbook can expand."""
        return frozenset(key for key, value in self.values.items() if value is UNKNOWN)

    def public(self) -> dict[str, Any]:
        """Return the variables that are known and not secret."""
        return {
            key: value
            for key, value in self.values.items()
            if not _is_secret(key) and value is not UNKNOWN
        }


def expand_variables(loader: Any, inventory_vars: Mapping[str, Any], prefix: str) -> HostVariables:  # noqa: ANN401 - Ansible has no types
    """Expand a host's variables that start with ``prefix``, with Ansible's data ``loader``.

    The variables are the role defaults, overridden by the inventory. The secrets are also hidden
    from the debug log.
    """
    from ansible.template import Templar

    leaf_values = leaves(
        [value for key, value in inventory_vars.items() if key not in _MAGIC_VARIABLES]
    )
    reads_facts = any(isinstance(leaf, str) and _READS_FACT.search(leaf) for leaf in leaf_values)
    raw_variables = {**_role_defaults(), **inventory_vars}
    templar = Templar(loader=loader, variables=raw_variables)
    store = STORES.get(str(raw_variables.get(SITE_FILE)))
    variables = {
        key: _expand_value(templar, value, store.references if store else {})
        for key, value in raw_variables.items()
        if key not in _MAGIC_VARIABLES and key.startswith(prefix)
    }
    secret_values = (value for key, value in variables.items() if _is_secret(key))
    secret_strings = (leaf for leaf in leaves(list(secret_values)) if isinstance(leaf, str))
    secrets = tuple(dict.fromkeys(secret_strings))
    debug.hide(secrets)
    return HostVariables(variables, secrets, reads_facts)


@cache
def _role_defaults() -> Mapping[str, Any]:
    """Return the merged default variables of all roles in the collection."""
    defaults: dict[str, Any] = {}
    for file in sorted(collection_folder("roles").glob("*/defaults/main.yml")):
        defaults |= read_yaml(file) or {}
    return defaults


def _is_secret(name: str) -> bool:
    return name.startswith("vault_") or name in _SECRET_NAMES


def _expand_value(templar: Any, value: Any, references: Mapping[str, Any]) -> Any:  # noqa: ANN401 - Ansible has no types
    """Expand the templates in a variable's value, or return ``UNKNOWN`` if that fails.

    It fails if a template needs facts or a locked vault. Plain data, and the ``references`` to
    values that many hosts share, are handled without Ansible's templar.
    """
    from ansible.errors import AnsibleError

    with contextlib.suppress(_NeedsAnsibleError):
        return _expand_without_ansible(value, references)
    try:
        result = templar.template(value)
        return json.loads(json.dumps(result, default=str))
    except (AnsibleError, TypeError, ValueError):
        return UNKNOWN


class _NeedsAnsibleError(Exception):
    """A value contains a template, an encrypted string, or a type that JSON lacks."""


def _expand_without_ansible(value: Any, references: Mapping[str, Any]) -> Any:  # noqa: ANN401 - Ansible has no types
    """Return a copy of a value as plain Python data, without using Ansible's templating.

    ``references`` maps the templates that stand for long values shared by many hosts to those
    values. They are resolved here, because Ansible would copy the value for each host.

    :raises _NeedsAnsibleError: only Ansible can expand the value.
    """
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, int | float):  # since 2.19, Ansible tags numbers too
        return int(value) if isinstance(value, int) else float(value)
    if isinstance(value, str) and value in references:
        return references[value]
    if isinstance(value, dict) and all(isinstance(key, str) for key in value):
        return {
            str.__str__(key): _expand_without_ansible(item, references)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [_expand_without_ansible(item, references) for item in value]
    if isinstance(value, str) and "{" not in value:
        return str.__str__(value)  # a plain str, without Ansible's tags
    raise _NeedsAnsibleError
