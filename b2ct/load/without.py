"""A site file without one of its nodes."""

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
class Without:
    """What a site file is without a node.

    ``site`` is None if it has ``problems``. ``lines`` are those at which the node's entries begin.
    ``text`` is None if their removal would change more, as with an anchor that others use.
    """

    site: Site | None
    problems: tuple[Problem, ...]
    lines: tuple[int, ...]
    text: bytes | None
    before: bytes


def without_node(file: Path, name: str) -> Without:
    """Take a node out of a site file that has no problems; nothing is written."""
    raw = read_bytes(file)
    text = before = decode(raw, str(file))
    document = parse_site(text, str(file))
    data = document.data
    paths = list(_entries(document.data, name, ()))
    for path in paths:
        data = _pruned(data, path)
    known = {note.message for note in check_document(document, file).notes}
    try:
        loaded = check_document(replace(document, data=data), file)
        site: Site | None = loaded.site
        problems: tuple[Problem, ...] = tuple(
            Problem(one.file, one.line, one.message, one.hint)
            for one in loaded.notes
            if isinstance(one, Fault) and one.message not in known
        )
    except ProblemsError as error:
        site = None
        problems = error.problems
    try:
        for path in paths:
            text = _cut(text, path, name)
        is_right = parse_site(text, str(file)).data == data
    except (ProblemsError, yaml.YAMLError):
        is_right = False
    bom = raw[: len(raw) - len(before.encode())]
    written = bom + text.encode() if is_right else None
    lines = tuple(sorted({document.line(path) for path in paths}))
    return Without(None if problems else site, problems, lines, written, raw)


def _entries(data: object, name: str, path: YamlPath) -> Iterator[YamlPath]:
    """Iterate over the node's entries in sections and lists of nodes.

    The last node of a list stays, and so is reported: an empty list means "all".
    """
    key = path[-1] if path else ""
    in_lvs = path[:1] == ("lvs",) and key in {"servers", "directors", "weights"}
    of_nodes = key == "nodes" or path == ("opennebula", "hosts") or in_lvs
    if isinstance(data, list | dict) and of_nodes:
        if isinstance(data, dict) and name in data:
            yield (*path, name) if len(data) > 1 or key == "nodes" else path
        elif isinstance(data, list) and name in data and len(data) > 1:
            yield (*path, data.index(name))
    elif isinstance(data, dict):
        for step, value in data.items():
            for found in _entries(value, name, (*path, step)):
                # Remove a section along with its only entry: an empty section would be null.
                is_only_entry = path and len(data) == 1 and found == (*path, step)
                yield path if is_only_entry else found


def _pruned(data: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
    copy = data.copy()
    if path[1:]:
        copy[path[0]] = _pruned(data[path[0]], path[1:])
    else:
        del copy[path[0]]
    return copy


def _cut(text: str, path: YamlPath, name: str) -> str:
    """Remove an entry, with the comments inside of it. The caller checks the result."""
    parent = node_at(text, path[:-1])
    if not isinstance(parent, yaml.CollectionNode):
        return text
    is_list = isinstance(parent, yaml.SequenceNode)
    pairs = [(one, one) for one in parent.value] if is_list else parent.value
    for first, last in pairs:
        if first.value != (name if is_list else path[-1]):
            continue
        begin = first.start_mark.index
        line = text.rfind("\n", 0, begin) + 1
        if not parent.flow_style:
            depth = len(text[line:]) - len(text[line:].lstrip(" "))
            inside = rf"(?:(?:[ \t]*(?:#.*)?\r?\n)* {{{depth + 1},}}\S.*\n?)*"
            entry = re.compile(rf".*\n?{inside}").match(text, line)
            assert entry is not None
            before = text[:line]
            after = text[entry.end() :]
            spaced = re.search(r"(\n|:[ \t]*)\r?\n\Z", before)
            return before + (re.sub(r"\A\r?\n", "", after) if spaced else after)
        before = text[:begin]
        after = text[last.end_mark.index :]
        if comma := re.match(r"[ \t]*,[ \t]*", after):
            after = after[comma.end() :]
        else:
            before = re.sub(r",[ \t]*\Z", "", before)
        if not text[line:begin].strip() and (rest := re.match(r"[ \t]*(#.*)?\r?\n", after)):
            return text[:line] + after[rest.end() :]
        return before + after
    return text
