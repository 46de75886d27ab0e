"""Edit a site file as text, so that everything else in it stays the same, byte for byte.

(ruamel.yaml keeps comments, too, but moves those that follow a section into its last entry, and
writes some untouched lines anew.)
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

import yaml

from b2ct.documents.yaml_path import YamlPath

_STR_TAG: Final = "tag:yaml.org,2002:str"
#: Text that needs no quotes, even inside a flow list or mapping.
_UNQUOTED_TEXT: Final = re.compile(r"[\w./][\w./@+=-]*(?: [\w./@+=-]+)*")
#: What follows an entry's value: a comma and spaces, and then perhaps the end of the line.
_ENTRY_END: Final = re.compile(r"(?P<gap>[ \t]*,?[ \t]*)(?P<newline>\r?\n|\Z)?")
_ALIAS: Final = re.compile(r"\*[\w-]+")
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
    return TextEdit(text).node_at(path)


class TextEdit:
    """Collects changes to a YAML text, which it parses once. Paths are those of the old text."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._newline = "\r\n" if "\r\n" in text else "\n"
        self._root = yaml.compose(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        self._pairs_by_section: dict[yaml.Node, dict[str, tuple[yaml.Node, yaml.Node]]] = {}
        #: The new text for each span (start, end) of the old one.
        self._replacements: dict[tuple[int, int], str] = {}
        self._additions: dict[yaml.MappingNode, dict[str, Any]] = {}
        self._comments: dict[tuple[yaml.Node, str], str] = {}

    def node_at(self, path: YamlPath) -> yaml.Node | None:
        """Return the YAML node at a path of mapping keys, or None if it is not written there."""
        if not path:
            root: yaml.Node | None = self._root
            return root
        pair = self._pair_at(path)
        return pair[1] if pair else None

    def _pair_at(self, path: YamlPath) -> tuple[yaml.Node, yaml.Node] | None:
        section = self.node_at(path[:-1])
        if not isinstance(section, yaml.MappingNode):
            return None
        if section not in self._pairs_by_section:
            pairs = reversed(section.value)  # of a repeated key, the first one counts
            self._pairs_by_section[section] = {str(key.value): (key, value) for key, value in pairs}
        return self._pairs_by_section[section].get(str(path[-1]))

    def add_entries(
        self, path: YamlPath, entries: Mapping[str, Any], comments: Mapping[str, str] | None = None
    ) -> None:
        """Add entries at the end of the section at ``path``, which is created if it does not exist.

        :param comments: a comment for the first line of an entry, by the entry's key.
        """
        section = self.node_at(path)
        if not isinstance(section, yaml.MappingNode):
            self.add_entries(path[:-1], {str(path[-1]): dict(entries)})
            return
        self._additions.setdefault(section, {}).update(entries)
        self._comments |= {(section, key): comment for key, comment in (comments or {}).items()}

    def set_value(self, path: YamlPath, value: object) -> None:
        """Replace the value at ``path``, or add it. A mapping is merged into an existing one."""
        pair = self._pair_at(path)
        if pair is None:
            self.add_entries(path[:-1], {str(path[-1]): value})
            return
        key, old = pair
        if isinstance(value, dict) and isinstance(old, yaml.MappingNode):
            for child_key, child in value.items():
                self.set_value((*path, child_key), child)
        else:
            self._replacements[key.end_mark.index, self._end_of(key, old)] = (
                f": {to_flow_yaml(value)}"
            )

    def remove_entry(self, path: YamlPath) -> None:
        """Remove the key at ``path``, if it is there, and its value.

        The section must have other keys. The entry's line is removed if nothing else is on it, so a
        comment after it stays.
        """
        pair = self._pair_at(path)
        if pair is None:
            return
        start = pair[0].start_mark.index
        rest = next(_ENTRY_END.finditer(self._text, self._end_of(*pair)))
        line_start = self._line_start(start)
        if rest["newline"] is not None and not self._text[line_start:start].strip():
            self._replacements[line_start, rest.end()] = ""
        else:
            self._replacements[start, rest.end("gap")] = ""

    def rename(
        self, names: Mapping[str, str], *, values_of: Collection[str], keys_of: Collection[str]
    ) -> None:
        """Replace names in the values of the keys ``values_of``, and in the keys of ``keys_of``."""
        for parent_key, is_key, scalar in _scalars(self._root, ""):
            if scalar.value in names and parent_key in (keys_of if is_key else values_of):
                span = (scalar.start_mark.index, scalar.end_mark.index)
                head, _, _ = self._text[slice(*span)].rpartition(" ")  # an anchor, if it has one
                self._replacements[span] = f"{head} {to_flow_yaml(names[scalar.value])}".lstrip()

    def result(self) -> str:
        """Return the text with all changes."""
        # Where a section ends with another one, the entries of the inner one come first.
        sections = sorted(self._additions, key=lambda section: -section.start_mark.index)
        changes = [self._insertion(section) for section in sections if self._additions[section]]
        changes += self._replacements.items()
        parts = []
        position = 0
        for (start, end), new_text in sorted(changes, key=lambda change: change[0]):
            parts.append(self._text[position:start])
            if position < start == end == len(self._text) and not self._text.endswith("\n"):
                parts.append(self._newline)
            parts.append(new_text)
            position = end
        return "".join(parts) + self._text[position:]

    def _line_start(self, index: int) -> int:
        return self._text.rfind("\n", 0, index) + 1

    def _end_of(self, key: yaml.Node, value: yaml.Node) -> int:
        """Return where an entry ends. A block's own end mark lies after the comments below it."""
        if _is_alias(key, value):
            return next(_ALIAS.finditer(self._text, key.end_mark.index)).end()
        if isinstance(value, yaml.MappingNode) and not value.flow_style:
            return self._end_of(*value.value[-1])
        if isinstance(value, yaml.SequenceNode) and not value.flow_style:
            return self._end_of(key, value.value[-1])
        return int(value.end_mark.index)

    def _insertion(self, section: yaml.MappingNode) -> tuple[tuple[int, int], str]:
        """Return the place and the text of a section's new entries."""
        entries = self._additions[section]
        if section.flow_style:
            # Insert at the beginning: at the end there may be a comma or a comment.
            start = self._text.index("{", section.start_mark.index) + 1
            comma = ", " if section.value else ""
            return (start, start), to_flow_yaml(entries)[1:-1] + comma
        indent = section.value[0][0].start_mark.column
        end = section.end_mark.index
        # The block ends where the next one begins; the comments before that belong to the next.
        while True:
            line = self._text[self._line_start(end - 1) : end]
            if line.strip() and not _is_outdented_comment(line, indent):
                break
            end -= len(line)
        last_entry = self._line_start(section.value[-1][0].start_mark.index)
        line_before = self._text[self._line_start(last_entry - 1) : last_entry]
        has_blank_lines = len(section.value) > 1 and not line_before.strip()
        lines = []
        for key, value in entries.items():
            entry_lines = _dump({key: value}, flow=False).split("\n")
            if comment := self._comments.get((section, key)):
                entry_lines[0] += f"  # {comment}"
            if has_blank_lines:
                lines.append(self._newline)
            lines += [f"{' ' * indent}{line}{self._newline}" for line in entry_lines]
        return (end, end), "".join(lines)


def _is_alias(key: yaml.Node, value: yaml.Node) -> bool:
    """Return whether a value is an alias (``*name``), whose node stands earlier in the text."""
    return bool(value.start_mark.index < key.start_mark.index)


def _scalars(node: yaml.Node | None, parent_key: str) -> Iterator[tuple[str, bool, yaml.Node]]:
    """Yield each scalar below a node, with the key above it, and whether it is a key itself."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            yield parent_key, True, key
            yield from _scalars(value, str(key.value))
    elif isinstance(node, yaml.SequenceNode):
        for item in node.value:
            yield from _scalars(item, parent_key)
    elif node is not None:
        yield parent_key, False, node


def _is_outdented_comment(line: str, column: int) -> bool:
    """Return whether a line is a comment indented less than ``column``."""
    return line.lstrip().startswith("#") and len(line) - len(line.lstrip()) < column
