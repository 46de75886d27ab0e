"""Change a site file in its text: everything else in it stays as it is, byte for byte.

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

_TEXT: Final = "tag:yaml.org,2002:str"
#: Text that needs no quotes, in a list or mapping on one line either.
_PLAIN: Final = re.compile(r"[\w./][\w./@+=-]*(?: [\w./@+=-]+)*")
#: The number of entries that a section on one line has at most.
_ON_ONE_LINE: Final = 4


class _Dumper(yaml.SafeDumper):
    """Writes as people write site files: short sections on one line, and double quotes."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ANN401 - PyYAML's signature
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, False)

    def serialize(self, node: yaml.Node) -> None:
        if isinstance(node, yaml.MappingNode) and not self.default_flow_style:
            node.flow_style = False
        super().serialize(node)

    def represent_mapping(self, *args: Any, **kwargs: Any) -> yaml.MappingNode:  # noqa: ANN401 - as above
        node = super().represent_mapping(*args, **kwargs)
        if not self.default_flow_style:
            plain = all(isinstance(value, yaml.ScalarNode) for _, value in node.value)
            node.flow_style = plain and len(node.value) <= _ON_ONE_LINE
        return node


def _represent_text(dumper: _Dumper, value: str) -> yaml.Node:
    is_text = dumper.resolve(yaml.ScalarNode, value, (True, False)) == _TEXT  # type: ignore[no-untyped-call] # PyYAML has no types for it
    plain = is_text and _PLAIN.fullmatch(value)
    return dumper.represent_scalar(_TEXT, value, None if plain else '"')


_Dumper.add_representer(str, _represent_text)


def _dump(value: object, *, flow: bool) -> str:
    text: str = yaml.dump(
        value,
        Dumper=_Dumper,
        default_flow_style=True if flow else None,
        sort_keys=False,
        allow_unicode=True,
        width=math.inf,
    )
    return text.removesuffix("\n").removesuffix("\n...")


def one_line(value: object) -> str:
    """Return a value as YAML on one line."""
    return _dump(value, flow=True)


def node_at(text: str, path: YamlPath) -> yaml.Node | None:
    """Return the value at a path; None if it is not written there, but comes from an alias."""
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
        # At its beginning: at its end there may be a comma, or a comment.
        begin = section.start_mark.index + 1
        comma = ", " if section.value else ""
        flow_entries = _dump(dict(entries), flow=True)[1:-1]  # without the braces
        return text[:begin] + flow_entries + comma + text[begin:]
    newline = "\r\n" if "\r\n" in text else "\n"
    first_key, _ = section.value[0]
    column = first_key.start_mark.column
    lines = text[: section.end_mark.index].splitlines(keepends=True)
    # The block ends where the next one begins: leave the comments before that to it.
    while not lines[-1].strip() or _is_comment_of_next(lines[-1], column):
        lines.pop()
    end = sum(map(len, lines))
    if not lines[-1].endswith("\n"):
        lines.append(newline)
    last_key, _ = section.value[-1]
    first_of_last = last_key.start_mark.line
    spaced = len(section.value) > 1 and not lines[first_of_last - 1].strip()
    for key, value in entries.items():
        written = _dump({key: value}, flow=False).split("\n")
        if comments and key in comments:
            written[0] += f"  # {comments[key]}"
        if spaced:
            lines.append(newline)
        lines += [f"{' ' * column}{line}{newline}" for line in written]
    return "".join(lines) + text[end:]


def _is_comment_of_next(line: str, column: int) -> bool:
    return line.lstrip().startswith("#") and len(line) - len(line.lstrip()) < column


def replace_value(text: str, path: YamlPath, value: str) -> str | None:
    """Replace a scalar; None if it is not written at ``path``, but comes from an alias."""
    node = node_at(text, path)
    if not isinstance(node, yaml.ScalarNode):
        return None
    return text[: node.start_mark.index] + _dump(value, flow=True) + text[node.end_mark.index :]


def remove_entry(text: str, path: YamlPath) -> str:
    """Remove a key and its scalar from a section that has further keys. Its comment stays."""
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
