"""Parse a role's Jinja to find the variables it reads, roles it includes and hosts it uses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from jinja2 import Environment, nodes

_JINJA = Environment(extensions=["jinja2.ext.do", "jinja2.ext.loopcontrols"])
#: Keywords whose values are expressions without braces.
_BARE_EXPRESSION_KEYS = frozenset({"when", "changed_when", "failed_when", "until", "that"})
_INCLUDES = frozenset({"include_role", "import_role"})
_COLLECTION = "b2ct.cloud."


@dataclass
class RoleUsage:
    """The variables, roles and other hosts that a role's files refer to."""

    #: All variable names in the role's expressions.
    names_read: set[str] = field(default_factory=set)
    includes: set[str] = field(default_factory=set)
    #: The role delegates tasks to other hosts, or reads ``groups``.
    uses_other_hosts: bool = False
    #: The role reads the ``hostvars`` of other hosts, or the list of hosts in the play.
    reads_other_hosts: bool = False

    def add_data(self, value: Any, key: str = "") -> None:
        """Record the variables, roles and other hosts that a piece of parsed YAML refers to.

        ``key`` is the key above ``value``. Under keys such as ``when``, a string is a Jinja
        expression without braces.
        """
        short_key = key.rpartition(".")[2]
        if isinstance(value, Mapping):
            if short_key in _INCLUDES:
                self.includes.add(value["name"].removeprefix(_COLLECTION))
            for name, part in value.items():
                self.add_data(name)
                self.add_data(part, str(name))
        elif isinstance(value, list):
            for part in value:
                self.add_data(part, key)
        elif isinstance(value, str):
            self.uses_other_hosts |= key == "delegate_to"
            self.add_template(
                f"{{{{ {value} }}}}"
                if key in _BARE_EXPRESSION_KEYS and "{{" not in value
                else value
            )

    def add_template(self, text: str) -> None:
        """Record the variables that a Jinja template reads, and its uses of other hosts."""
        if "{" not in text:
            return
        tree = _JINJA.parse(text)
        own_hostvars_ids = {
            id(subscript.node)
            for subscript in tree.find_all(nodes.Getitem)
            if _is_own_hostvars(subscript)
        }
        for name in tree.find_all(nodes.Name):
            self.names_read.add(name.name)
            is_other_hostvars = name.name == "hostvars" and id(name) not in own_hostvars_ids
            self.reads_other_hosts |= is_other_hostvars or name.name.startswith(
                "ansible_play_hosts"
            )
            self.uses_other_hosts |= name.name == "groups"
        if "'b2ct.cloud.nodes'" in text:  # the lookup reads the groups
            self.names_read.add("groups")
            self.uses_other_hosts = True
        if "hostvars" in text or ".vars'" in text or "'vars'" in text:
            self.names_read.update(_possible_variable_names(tree))


def _is_own_hostvars(item: nodes.Getitem) -> bool:
    """Return whether the expression is ``hostvars[inventory_hostname]``."""
    return (item.node, item.arg) == (
        nodes.Name("hostvars", "load"),
        nodes.Name("inventory_hostname", "load"),
    )


def _possible_variable_names(tree: nodes.Template) -> Iterator[str]:
    """Yield the attributes and strings that may name a variable in ``hostvars`` or ``vars``."""
    yield from (attribute.attr for attribute in tree.find_all(nodes.Getattr))
    for constant in tree.find_all(nodes.Const):
        if isinstance(constant.value, str):
            yield from constant.value.split(".")


def scan_role(folder: Path) -> RoleUsage:
    """Read the tasks, handlers, variables and templates of a role."""
    usage = RoleUsage()
    for subfolder in ("tasks", "handlers", "vars", "defaults"):
        for file in (folder / subfolder).rglob("*.yml"):
            usage.add_data(yaml.load(file.read_text(), yaml.CSafeLoader))
    for file in (folder / "templates").rglob("*"):
        if file.is_file():
            usage.add_template(file.read_text())
    return usage
