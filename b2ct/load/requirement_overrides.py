"""Read the precheck's hardware variables in ``group_vars`` and ``host_vars``, for installers."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from b2ct.inventory.groups import groups
from b2ct.load.variable_files import plain_variables
from b2ct.model import Site
from b2ct.model.nodes.requirements import RequirementOverride

_MEMORY_VARIABLE: Final = "precheck_memory_mb"
_VIRTUALIZATION_VARIABLE: Final = "precheck_virtualization"
#: The strings that Ansible converts to true.
_TRUE_SPELLINGS: Final = frozenset({"y", "yes", "on", "1", "true", "t"})


def read_overrides(folder: Path, site: Site) -> Iterator[RequirementOverride]:
    """Yield the memory and virtualization requirements set in group_vars and host_vars.

    A later one wins, as in Ansible. A value that only Ansible can evaluate, such as a template, is
    left to the role ``precheck``: the installer then requires nothing.
    """
    for vars_folder, name, nodes in _variable_scopes(folder, site):
        variables = plain_variables(vars_folder, name, (_MEMORY_VARIABLE, _VIRTUALIZATION_VARIABLE))
        memory_mb = virtualization = None
        if _MEMORY_VARIABLE in variables:
            text = str(variables[_MEMORY_VARIABLE])
            memory_mb = int(text) if text.isdecimal() else 0
        if _VIRTUALIZATION_VARIABLE in variables:
            virtualization = str(variables[_VIRTUALIZATION_VARIABLE]).lower() in _TRUE_SPELLINGS
        if variables:
            yield RequirementOverride(name, frozenset(nodes), memory_mb, virtualization)


def _variable_scopes(folder: Path, site: Site) -> Iterator[tuple[Path, str, tuple[str, ...]]]:
    """Yield (vars folder, group or node name, its nodes), lowest precedence first.

    The order is Ansible's: ``all``, the top-level groups, their child groups, and then single
    nodes.
    """
    group_vars = folder / "group_vars"
    host_vars = folder / "host_vars"
    if group_vars.is_dir():
        yield group_vars, "all", tuple(site.nodes)
        by_name = {group.name: group for group in groups(site)}
        children = {child for group in by_name.values() for child in group.children}
        for name in sorted(by_name, key=lambda name: (name in children, name)):
            hosts = list(by_name[name].hosts)
            for child in by_name[name].children:
                hosts += by_name[child].hosts
            yield group_vars, name, tuple(hosts)
    if host_vars.is_dir():
        yield from ((host_vars, name, (name,)) for name in site.nodes)
