"""Edit a site file as text, so that everything else in it stays the same, byte for byte.

(ruamel.yaml keeps comments, too, but moves those that follow a section into its last entry, and
writes some untouched lines anew.)
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Any, Final

import yaml

from b2ct.documents.yaml_path import YamlPath

_STR_TAG: Final = "tag:yaml.org,2002:str"
#: Text that needs no quotes, even inside a flow list or mapping.
_UNQUOTED_TEXT: Final = re.compile(r"[\w./][\w./@+=-]*(?: [\w./@+=-]+)*")
#: The maximum number of entries in a section that is written on one line.
_MAX_FLOW_ENTRIES: Final = 4


class _Dumper(yaml.SafeDumper):
    """Writes YAML in the style of site files: short sections on one line, double quotes."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ANN401 - PyYAML's signature
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        """Always indent a list below its key, which PyYAML does not do by default."""
        super().increase_indent(flow, False)

    def serialize(self, node: yaml.Node) -> None:
        """Write the top-level mapping in block style, unless one-line output was requested."""
        if isinstance(node, yaml.MappingNode) and not self.default_flow_style:
            node.flow_style = False
        super().serialize(node)

    def represent_mapping(self, *args: Any, **kwargs: Any) -> yaml.MappingNode:  # noqa: ANN401 - as above
        """Represent a mapping, on one line if it is short and holds only scalars."""
        node = super().represent_mapping(*args, **kwargs)
        if not self.default_flow_style:
            only_scalars = all(isinstance(value, yaml.ScalarNode) for _, value in node.value)
            node.flow_style = only_scalars and len(node.value) <= _MAX_FLOW_ENTRIES
        return node


def _represent_text(dumper: _Dumper, value: str) -> yaml.Node:
    """Represent a string without quotes if that is unambiguous, else in double quotes."""
    is_text = dumper.resolve(yaml.ScalarNode, value, (True, False)) == _STR_TAG  # type: ignore[no-untyped-call] # PyYAML has no types for it
    is_plain = is_text and _UNQUOTED_TEXT.fullmatch(value)
    return dumper.represent_scalar(_STR_TAG, value, None if is_plain else '"')


_Dumper.add_representer(str, _represent_text)


def _dump(value: object, *, flow: bool) -> str:
    """Return a value as YAML without a trailing newline; with ``flow``, on one line."""
    text: str = yaml.dump(
        value,
        Dumper=_Dumper,
        default_flow_style=True if flow else None,
        sort_keys=False,
        allow_unicode=True,
        width=math.inf,
    )
    return text.removesuffix("\n").removesuffix("\n...")


def to_flow_yaml(value: object) -> str:
    """Return a value as YAML on one line."""
    return _dump(value, flow=True)


def node_at(text: str, path: YamlPath) -> yaml.Node | None:
    """Return the YAML node at a path of mapping keys, or None if it is not written there.

    A value that only comes from a merged alias (``<<: *name``) is not written there.
    """
    node: yaml.Node | None = yaml.compose(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    for step in path:
        if not isinstance(node, yaml.MappingNode):
            return None
        node = next((value for key, value in node.value if key.value == step), None)
    return node


def add_entries(
    text: str,
    path: YamlPath,
    entries: Mapping[str, Any],
    comments: Mapping[str, str] | None = None,
) -> str:
    """Add entries at the end of the section at ``path``, which is created if it does not exist.

    :param comments: a comment for the first line of an entry, by the entry's key.
    """
    section = node_at(text, path)
    if not isinstance(section, yaml.MappingNode):
        return add_entries(text, path[:-1], {str(path[-1]): dict(entries)})
    if section.flow_style:
        # Insert at the beginning: at the end there may be a comma or a comment.
        insert_at = section.start_mark.index + 1
        comma = ", " if section.value else ""
        flow_entries = _dump(dict(entries), flow=True)[1:-1]  # without the braces
        return text[:insert_at] + flow_entries + comma + text[insert_at:]
    newline = "\r\n" if "\r\n" in text else "\n"
    first_key, _ = section.value[0]
    indent = first_key.start_mark.column
    lines = text[: section.end_mark.index].splitlines(keepends=True)
    # The block ends where the next one begins; the comments before that belong to the next.
    while not lines[-1].strip() or _is_outdented_comment(lines[-1], indent):
        lines.pop()
    end = sum(map(len, lines))
    if not lines[-1].endswith("\n"):
        lines.append(newline)
    last_key, _ = section.value[-1]
    last_entry_line = last_key.start_mark.line
    has_blank_lines = len(section.value) > 1 and not lines[last_entry_line - 1].strip()
    for key, value in entries.items():
        entry_lines = _dump({key: value}, flow=False).split("\n")
        if comments and key in comments:
            entry_lines[0] += f"  # {comments[key]}"
        if has_blank_lines:
            lines.append(newline)
        lines += [f"{' ' * indent}{line}{newline}" for line in entry_lines]
    return "".join(lines) + text[end:]


def _is_outdented_comment(line: str, column: int) -> bool:
    """Return whether a line is a comment indented less than ``column``."""
    return line.lstrip().startswith("#") and len(line) - len(line.lstrip()) < column


def replace_value(text: str, path: YamlPath, value: str) -> str | None:
    """Return the YAML text with the scalar at ``path`` replaced by ``value``.

    Return None if no scalar is written there, for example because it comes from a merged alias.
    """
    node = node_at(text, path)
    if not isinstance(node, yaml.ScalarNode):
        return None
    return text[: node.start_mark.index] + _dump(value, flow=True) + text[node.end_mark.index :]


def remove_entry(text: str, path: YamlPath) -> str:
    """Return the YAML text without the key at ``path`` and its scalar value.

    The section must have other keys. The entry's line is removed if nothing else is on it, so a
    comment after it stays. If the key is absent, the text is unchanged.
    """
    section = node_at(text, path[:-1])
    pairs = section.value if isinstance(section, yaml.MappingNode) else []
    for key, value in pairs:
        if key.value == path[-1]:
            before = text[: key.start_mark.index]
            after = text[value.end_mark.index :]
            if line_end := re.match(r"[ \t]*,?[ \t]*(?:\r?\n|\Z)", after):
                head, newline, indent = before.rpartition("\n")
                if not indent.strip():
                    return head + newline + after[line_end.end() :]
            return before + re.sub(r"\A[ \t]*,?[ \t]*", "", after)
    return text
