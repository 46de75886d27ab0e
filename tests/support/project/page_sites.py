"""The site.yml snippets that the docs show."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator

import yaml

from b2ct.model import Site


def site_yaml_blocks(page: str) -> Iterator[str]:
    """Yield the YAML code blocks of a page that contain a section of site.yml."""
    for _, block in re.findall(r"(?ms)^( *)```yaml\n(.*?)^\1```$", page):
        text = textwrap.dedent(block)
        if Site.model_fields.keys() & re.findall(r"(?m)^(\w+):", text):
            yield text


def merge_yaml_nodes(old: yaml.Node | None, new: yaml.Node) -> yaml.Node:
    """Merge two YAML mappings recursively. Using nodes keeps the values as they were written."""
    if not isinstance(old, yaml.MappingNode) or not isinstance(new, yaml.MappingNode):
        return new
    entries = {key.value: (key, value) for key, value in old.value}
    for key, value in new.value:
        _, old_value = entries.get(key.value, (key, None))
        # Replace ``disk`` instead of merging it, since a disk has a single selector.
        entries[key.value] = (
            key,
            value if key.value == "disk" else merge_yaml_nodes(old_value, value),
        )
    return yaml.MappingNode(old.tag, list(entries.values()))
