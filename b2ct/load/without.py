"""Remove a node from a site file's data and text."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml

from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import Fault, Problem, ProblemsError
from b2ct.load.edit import node_at
from b2ct.load.site import check_document, parse_site, read_bytes
from b2ct.load.text import decode
from b2ct.model import Site


@dataclass(frozen=True)
class NodeRemoval:
    """The result of removing a node from a site file.

    ``site`` is None if the result has ``problems``. ``lines`` are the lines at which the node's
    entries begin. ``text`` is the new content of the file, or None if removing the entries would
    change more, as with an anchor that others use. ``before`` is the old content.
    """

    site: Site | None
    problems: tuple[Problem, ...]
    lines: tuple[int, ...]
    text: bytes | None
    before: bytes


def without_node(file: Path, name: str) -> NodeRemoval:
    """Return what a site file would be without the node ``name``. Nothing is written.

    The file must be valid beforehand. Faults that the removal newly causes count as problems. The
    node is cut out of the text too, to keep comments and layout, but that text is returned only if
    it parses to the expected data.
    """
    raw = read_bytes(file)
    text = original_text = decode(raw, str(file))
    document = parse_site(text, str(file))
    data = document.data
    paths = list(_paths_of_node(document.data, name, ()))
    for path in paths:
        data = _without_path(data, path)
    existing_notes = {note.message for note in check_document(document, file).notes}
    try:
        loaded = check_document(replace(document, data=data), file)
        site: Site | None = loaded.site
        problems: tuple[Problem, ...] = tuple(
            Problem(note.file, note.line, note.message, note.hint)
            for note in loaded.notes
            if isinstance(note, Fault) and note.message not in existing_notes
        )
    except ProblemsError as error:
        site = None
        problems = error.problems
    try:
        for path in paths:
            text = _cut_entry(text, path, name)
        text_matches_data = parse_site(text, str(file)).data == data
    except (ProblemsError, yaml.YAMLError):
        text_matches_data = False
    bom = raw[: len(raw) - len(original_text.encode())]
    new_content = bom + text.encode() if text_matches_data else None
    lines = tuple(sorted({document.line(path) for path in paths}))
    return NodeRemoval(None if problems else site, problems, lines, new_content, raw)


def _paths_of_node(data: object, name: str, path: YamlPath) -> Iterator[YamlPath]:
    """Yield the paths to delete from a site's raw data in order to remove the node ``name``.

    Nodes are named under any key ``nodes``, in ``opennebula.hosts`` and in ``lvs``. The only entry
    of a list is kept, because an empty list would mean "all nodes". Validation then reports it.
    """
    key = path[-1] if path else ""
    in_lvs = path[:1] == ("lvs",) and key in {"servers", "directors", "weights"}
    holds_nodes = key == "nodes" or path == ("opennebula", "hosts") or in_lvs
    if isinstance(data, list | dict) and holds_nodes:
        if isinstance(data, dict) and name in data:
            yield (*path, name) if len(data) > 1 or key == "nodes" else path
        elif isinstance(data, list) and name in data and len(data) > 1:
            yield (*path, data.index(name))
    elif isinstance(data, dict):
        for step, value in data.items():
            for entry_path in _paths_of_node(value, name, (*path, step)):
                # Remove a section along with its only entry: an empty section would be null.
                is_only_entry = path and len(data) == 1 and entry_path == (*path, step)
                yield path if is_only_entry else entry_path


def _without_path(data: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
    """Return a copy of the data without the entry at a path."""
    copy = data.copy()
    if path[1:]:
        copy[path[0]] = _without_path(data[path[0]], path[1:])
    else:
        del copy[path[0]]
    return copy


def _cut_entry(text: str, path: YamlPath, name: str) -> str:
    """Return YAML text without the entry at ``path`` and the comments inside it.

    In a list, the entry is found by its value, ``name``. In block style, its line and the deeper
    indented ones go, plus a blank line that would be left over. In flow style, it goes with one
    comma. The caller must verify the result by parsing it.
    """
    parent = node_at(text, path[:-1])
    if not isinstance(parent, yaml.CollectionNode):
        return text
    is_list = isinstance(parent, yaml.SequenceNode)
    pairs = [(item, item) for item in parent.value] if is_list else parent.value
    for first_node, last_node in pairs:
        if first_node.value != (name if is_list else path[-1]):
            continue
        entry_start = first_node.start_mark.index
        line_start = text.rfind("\n", 0, entry_start) + 1
        if not parent.flow_style:
            indent = len(text[line_start:]) - len(text[line_start:].lstrip(" "))
            nested_lines = rf"(?:(?:[ \t]*(?:#.*)?\r?\n)* {{{indent + 1},}}\S.*\n?)*"
            entry = re.compile(rf".*\n?{nested_lines}").match(text, line_start)
            assert entry is not None
            before = text[:line_start]
            after = text[entry.end() :]
            follows_gap = re.search(r"(\n|:[ \t]*)\r?\n\Z", before)
            return before + (re.sub(r"\A\r?\n", "", after) if follows_gap else after)
        before = text[:entry_start]
        after = text[last_node.end_mark.index :]
        if comma := re.match(r"[ \t]*,[ \t]*", after):
            after = after[comma.end() :]
        else:
            before = re.sub(r",[ \t]*\Z", "", before)
        if not text[line_start:entry_start].strip() and (
            line_end := re.match(r"[ \t]*(#.*)?\r?\n", after)
        ):
            return text[:line_start] + after[line_end.end() :]
        return before + after
    return text
