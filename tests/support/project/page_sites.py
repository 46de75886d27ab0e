"""The parts of site files that the docs show."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator

import yaml

from b2ct.model import Site


def blocks(page: str) -> Iterator[str]:
    """Iterate over the blocks of YAML that have a section of site.yml."""
    for _, block in re.findall(r"(?ms)^( *)```yaml\n(.*?)^\1```$", page):
        text = textwrap.dedent(block)
        if Site.model_fields.keys() & re.findall(r"(?m)^(\w+):", text):
            yield text


def merged(old: yaml.Node | None, new: yaml.Node) -> yaml.Node:
    """Add the keys of a mapping to another. As nodes, the values stay as they were typed."""
    if not isinstance(old, yaml.MappingNode) or not isinstance(new, yaml.MappingNode):
        return new
    entries = {key.value: (key, value) for key, value in old.value}
    for key, value in new.value:
        _, before = entries.get(key.value, (key, None))
        # A disk has one selector.
        entries[key.value] = key, value if key.value == "disk" else merged(before, value)
    return yaml.MappingNode(old.tag, list(entries.values()))
