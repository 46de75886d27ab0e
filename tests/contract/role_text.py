"""What a role really reads, includes and asks of other hosts, from Jinja's syntax trees."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from jinja2 import Environment, nodes

_JINJA = Environment(extensions=["jinja2.ext.do", "jinja2.ext.loopcontrols"])
#: Keywords whose values are expressions without braces.
_BARE = frozenset({"when", "changed_when", "failed_when", "until", "that"})
_INCLUDES = frozenset({"include_role", "import_role"})
_COLLECTION = "b2ct.cloud."


@dataclass
class RoleText:
    """What the files of one role say."""

    #: All names in its expressions.
    read: set[str] = field(default_factory=set)
    includes: set[str] = field(default_factory=set)
    #: It runs tasks on other hosts, or reads their groups.
    knows_others: bool = False
    #: It looks at the variables of other hosts, or at who else is in the play.
    looks_at_others: bool = False

    def add_data(self, value: Any, key: str = "") -> None:
        """Add a part of a YAML file; ``key`` is the one above it."""
        short = key.rpartition(".")[2]
        if isinstance(value, Mapping):
            if short in _INCLUDES:
                self.includes.add(value["name"].removeprefix(_COLLECTION))
            for name, part in value.items():
                self.add_data(name)
                self.add_data(part, str(name))
        elif isinstance(value, list):
            for part in value:
                self.add_data(part, key)
        elif isinstance(value, str):
            self.knows_others |= key == "delegate_to"
            self.add_template(f"{{{{ {value} }}}}" if key in _BARE and "{{" not in value else value)

    def add_template(self, text: str) -> None:
        """Add the names of a template."""
        if "{" not in text:
            return
        tree = _JINJA.parse(text)
        itself = {id(one.node) for one in tree.find_all(nodes.Getitem) if _is_own_hostvars(one)}
        for name in tree.find_all(nodes.Name):
            self.read.add(name.name)
            others = name.name == "hostvars" and id(name) not in itself
            self.looks_at_others |= others or name.name.startswith("ansible_play_hosts")
            self.knows_others |= name.name == "groups"
        if "hostvars" in text or ".vars'" in text or "'vars'" in text:
            self.read.update(_keys(tree))


def _is_own_hostvars(item: nodes.Getitem) -> bool:
    return (item.node, item.arg) == (
        nodes.Name("hostvars", "load"),
        nodes.Name("inventory_hostname", "load"),
    )


def _keys(tree: nodes.Template) -> Iterator[str]:
    """Iterate over what may name a variable in ``hostvars`` or in the lookup ``vars``."""
    yield from (one.attr for one in tree.find_all(nodes.Getattr))
    for constant in tree.find_all(nodes.Const):
        if isinstance(constant.value, str):
            yield from constant.value.split(".")


def role_text(folder: Path) -> RoleText:
    """Read the tasks, handlers, variables and templates of a role."""
    text = RoleText()
    for part in ("tasks", "handlers", "vars", "defaults"):
        for file in (folder / part).rglob("*.yml"):
            text.add_data(yaml.load(file.read_text(), yaml.CSafeLoader))
    for file in (folder / "templates").rglob("*"):
        if file.is_file():
            text.add_template(file.read_text())
    return text
