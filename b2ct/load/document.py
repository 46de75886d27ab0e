"""Parse YAML text into plain data, with the line of every key and list entry.

The data is built straight from libyaml's events, without recursion, so an excessively nested or
aliased file is refused before it exhausts the stack or memory. Keys stay the text that was written
(``no:`` is the key "no"). Duplicate keys are reported as problems, instead of the last one winning.
Anchors, aliases and merge keys work as in YAML 1.1.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import yaml

from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import Note, Problem, ProblemsError
from b2ct.load.text import (
    CLOSING_QUOTES,
    CURLY_QUOTES_PROBLEM,
    INVISIBLE_SPACE,
    INVISIBLE_SPACE_PROBLEM,
    LINE_END,
    MAX_DEPTH,
    OPENING_QUOTES,
    TOO_DEEP_PROBLEM,
    syntax_problems,
)

#: The maximum number of values in a file, after its aliases and merge keys are expanded.
MAX_VALUES: Final = 1_000_000
_RESOLVER: Final[Any] = yaml.resolver.Resolver()
_MERGE_KEY: Final = "<<"
_CORE_TAG_PREFIX: Final = "tag:yaml.org,2002:"
_CONVERTED_TAGS: Final = frozenset(
    {f"{_CORE_TAG_PREFIX}{kind}" for kind in ("int", "float", "bool", "null")}
)
_TEXT_TAGS: Final = frozenset({"!", f"{_CORE_TAG_PREFIX}str"})
#: Matches ``key:value``, but not an IPv6 or MAC address, a port range or a URL.
_KEY_WITHOUT_SPACE: Final = re.compile(r"(?![\da-fA-F]{1,4}:[\da-fA-F:]+$)[^\W\d][\w.-]*:(?!//).")
#: What follows the first part of a key such as ``cn=a,ou=b,dc=org:``.
_REST_OF_DN: Final = re.compile(r"(?: *,[^,:{}=]+=[^,:{}]*)+:")
TagReader = Callable[[str], str]


@dataclass(frozen=True)
class Document:
    """A parsed YAML file: plain data, with the line of each value.

    ``written`` is the data as YAML reads it. ``data`` is the same until the module ``typed``
    converts it. ``problems`` are errors that did not stop the parser, such as duplicate keys and
    unsupported tags; ``reported`` are the paths whose values have such a problem.
    """

    file: str
    data: Any
    problems: tuple[Problem, ...]
    written: Any = field(repr=False)
    _lines: Mapping[int, dict[str | int, int]] = field(repr=False)
    _raw: Mapping[int, dict[str | int, str]] = field(repr=False)
    _commas: Mapping[int, dict[str, list[str]]] = field(repr=False)
    notes: tuple[Note, ...] = ()
    reported: frozenset[YamlPath] = frozenset()

    def line(self, path: YamlPath) -> int:
        """Return the line of a key or list entry, or of its nearest parent that exists."""
        current = self.written
        line = 1
        for step in path:
            # a lone mapping stands for a one-entry list
            if step == 0 and isinstance(current, dict):
                continue
            lines = self._lines.get(id(current), {})
            if step not in lines:
                break
            line = lines[step]
            current = current[step]
        return line

    def raw(self, path: YamlPath) -> str | None:
        """Return the source text of the number, boolean or null at a path; else None.

        Index 0 on a mapping is skipped, because a lone mapping may stand for a one-entry list.
        """
        current = self.written
        for step in path[:-1]:
            if step == 0 and isinstance(current, dict):
                continue
            if step not in self._lines.get(id(current), {}):
                return None
            current = current[step]
        return self.texts(current).get(path[-1]) if path else None

    def texts(self, container: object) -> Mapping[str | int, str]:
        """Return how the numbers, booleans and nulls in a mapping or list were spelt in the file.

        The result is by key or index. ``container`` must be an object from ``self.written``, the
        data as parsed, because it is looked up by identity.
        """
        return self._raw.get(id(container), {})

    def after_commas(self, mapping: object) -> Mapping[str, list[str]]:
        """Return, by key, the items that commas cut off its value: b and c in ``{key: a,b,c}``.

        YAML would read them as keys without a value, so the parser has set them aside.
        """
        return self._commas.get(id(mapping), {})


@dataclass(slots=True, eq=False)
class _OpenContainer:
    """A mapping or list whose end the parser has not reached yet."""

    container: dict[str, Any] | list[Any]
    line: int
    anchor: str | None
    flow: bool
    lines: dict[str | int, int] = field(default_factory=dict)
    key: str | None = None
    key_line: int = 0
    key_event: yaml.ScalarEvent | None = None
    size: int = 1
    is_merge_key: bool = False
    merge_sources: list[Any] = field(default_factory=list)
    is_used_as_key: bool = False
    key_parts: list[str] = field(default_factory=list)

    @property
    def expects_key(self) -> bool:
        """Whether the next value is a key of this mapping."""
        return self.key is None and type(self.container) is dict


@functools.lru_cache(1 << 16)  # the same values recur often
def _plain_value(text: str) -> Any:  # noqa: ANN401 - raw YAML scalar
    """Return the value of an unquoted scalar in YAML 1.1; dates and the like stay text."""
    tag = _RESOLVER.resolve(yaml.ScalarNode, text, (True, False))
    return _tagged_value(tag, text) if tag in _CONVERTED_TAGS else text


def _tagged_value(tag: str, text: str) -> Any:  # noqa: ANN401 - raw YAML scalar
    """Return the value of a scalar with one of YAML's number, boolean or null tags."""
    try:
        return yaml.constructor.SafeConstructor().construct_object(yaml.ScalarNode(tag, text))
    except (ValueError, KeyError, OverflowError, IndexError):
        return text  # such as a number of 5,000 digits


def _line_number(event: yaml.Event) -> int:
    assert event.start_mark is not None
    return event.start_mark.line + 1


class _DocumentBuilder:
    """Builds plain data from YAML events, recording line numbers and problems."""

    def __init__(self, text: str, file: str, tags: Mapping[str, TagReader]) -> None:
        self.source_lines = LINE_END.split(text.removeprefix("\ufeff"))
        self.commas: dict[int, dict[str, list[str]]] = {}
        self.anchor_texts: dict[str, str] = {}
        self.file = file
        self.tags = tags
        self.problems: list[Problem] = []
        self.lines: dict[int, dict[str | int, int]] = {}
        self.raw: dict[int, dict[str | int, str]] = {}
        self.sizes: dict[int, int] = {}
        self.anchors: dict[str, Any] = {}
        self.open_frames: list[_OpenContainer] = []
        self.keep_alive: list[Any] = []  # containers whose id() is in use must stay alive
        self.expanded_values = 0
        self.root: Any = None
        self.document_count = 0

    def add_problem(
        self, line: int, message: str, hint: str = "", *, quotes_values: bool | None = None
    ) -> None:
        self.problems.append(Problem(self.file, line, message, hint, quotes_values))

    def fatal_problem(self, line: int, message: str, hint: str = "") -> ProblemsError:
        """Return the error that ends the parsing, with this problem and the earlier ones."""
        return ProblemsError([*self.problems, Problem(self.file, line, message, hint)])

    # -- event handlers

    def on_scalar(self, event: yaml.ScalarEvent) -> None:
        """Add a YAML scalar to the innermost open mapping or list (``frame``), as key or value.

        Common typing errors are repaired, so that parsing can go on. Curly quotes and a missing
        space in ``{key:value}`` are reported here. Items that a comma cut off a value in braces are
        set aside.
        """
        text: str = event.value
        line = _line_number(event)
        is_plain = event.implicit[0]
        frame = self.open_frames[-1] if self.open_frames else None
        if frame is not None and frame.expects_key:
            if event.anchor:
                self.anchors[event.anchor] = text
                self.anchor_texts[event.anchor] = text
            self._set_key(frame, text, line, merge=is_plain and text == _MERGE_KEY)
            frame.key_event = event
            return
        if is_plain and text[:1] in OPENING_QUOTES and text[-1:] in CLOSING_QUOTES:
            self.add_problem(line, *CURLY_QUOTES_PROBLEM)
            text = text[1:-1]
            is_plain = False
        value: Any = text
        if is_plain and not text and frame is not None and frame.key is not None:
            if self._absorb_stray_item(frame):
                return
            # YAML reads {key:value} as one key without a value.
            name, colon, value_text = frame.key.partition(":")
            if colon and value_text:
                if not value_text.startswith(" "):  # else a non-breaking space, reported already
                    message = f"a space is missing after the colon of {name!r}"
                    self.add_problem(line, message, f"write '{name}: …'", quotes_values=True)
                frame.key, text = name, value_text.strip()
        if is_plain:
            value = _plain_value(text)
        elif event.tag is not None and event.tag not in _TEXT_TAGS:
            value = self._tagged_scalar(event.tag, text, line)
        if event.anchor:
            self.anchors[event.anchor] = value
            self.anchor_texts[event.anchor] = text
        self._add_value(value, line, text)

    def _absorb_stray_item(self, frame: _OpenContainer) -> bool:
        """Handle a key without a colon inside braces, which a comma cut off its neighbour.

        In ``{cn=a,dc=org: x}``, ``cn=a`` is kept as a part of the next key. In ``{key: a,b}``,
        ``b`` is recorded as a further item of the previous value. Return whether the key was one of
        these cases.
        """
        key_end = frame.key_event and frame.key_event.end_mark
        if not (frame.flow and frame.key and key_end) or _KEY_WITHOUT_SPACE.match(frame.key):
            return False
        rest_of_line = self.source_lines[key_end.line][key_end.column :]
        if ": " in frame.key or rest_of_line.lstrip().startswith(":"):
            return False
        if "=" in frame.key and _REST_OF_DN.match(rest_of_line):
            frame.key_parts.append(frame.key)
        elif frame.lines:
            previous_key = str(next(reversed(frame.lines)))
            self.commas.setdefault(id(frame.container), {}).setdefault(previous_key, []).append(
                frame.key
            )
        else:
            return False
        frame.key = None
        return True

    def _tagged_scalar(self, tag: str, text: str, line: int) -> Any:  # noqa: ANN401
        """Return the value of a scalar with an explicit tag; report an unsupported tag."""
        if tag in _CONVERTED_TAGS:
            return _tagged_value(tag, text)
        if tag in self.tags:
            return self.tags[tag](text)
        self._report_unsupported_tag(tag, line)
        return text

    def _report_unsupported_tag(self, tag: str, line: int) -> None:
        if tag == "!vault":
            self.add_problem(
                line,
                "an encrypted value does not belong in this file",
                "put secrets into vault.yml beside it",
            )
        else:
            short_tag = tag.removeprefix(_CORE_TAG_PREFIX)
            hint = "write the plain value, in quotes if it begins with !"
            message = f"the tag {short_tag!r} is not supported here"
            self.add_problem(line, message, hint, quotes_values=True)

    def on_container_start(self, event: yaml.MappingStartEvent | yaml.SequenceStartEvent) -> None:
        """Open a new mapping or list, unless it is nested too deeply."""
        line = _line_number(event)
        is_mapping = isinstance(event, yaml.MappingStartEvent)
        own_tag = _CORE_TAG_PREFIX + ("map" if is_mapping else "seq")
        if event.tag and event.tag not in ("!", own_tag):
            self._report_unsupported_tag(event.tag, line)
        if len(self.open_frames) >= MAX_DEPTH:
            raise self.fatal_problem(line, *TOO_DEEP_PROBLEM)
        frame = _OpenContainer({} if is_mapping else [], line, event.anchor, bool(event.flow_style))
        parent = self.open_frames[-1] if self.open_frames else None
        frame.is_used_as_key = parent is not None and parent.expects_key
        self.keep_alive.append(frame.container)
        if event.anchor:
            self.anchors[event.anchor] = frame
        self.open_frames.append(frame)

    def on_container_end(self) -> None:
        """Close the innermost mapping or list, apply its merge keys, and add it to its parent."""
        frame = self.open_frames.pop()
        container = frame.container
        for source in frame.merge_sources:
            self._merge(frame, source)
        self.lines[id(container)] = frame.lines
        self.sizes[id(container)] = frame.size
        if frame.anchor is not None and self.anchors.get(frame.anchor) is frame:
            self.anchors[frame.anchor] = container
        if frame.is_used_as_key:
            self.add_problem(
                frame.line,
                "there is a mapping or list where a key should be",
                "put text with braces or brackets in quotes; {{ }} is not expanded here",
            )
            self._set_key(self.open_frames[-1], f"<line {frame.line}>", frame.line)
        else:
            self._add_value(container, frame.line)

    def on_alias(self, event: yaml.AliasEvent) -> None:
        """Use an anchor's value as the next key or value; refuse unknown or cyclic aliases."""
        line = _line_number(event)
        anchor = str(event.anchor)
        if anchor not in self.anchors:
            raise self.fatal_problem(
                line, f"*{anchor} is used, but &{anchor} is not defined before it"
            )
        target = self.anchors[anchor]
        if isinstance(target, _OpenContainer):
            raise self.fatal_problem(line, f"*{anchor} refers to the value that it is part of")
        frame = self.open_frames[-1] if self.open_frames else None
        if frame is not None and frame.expects_key:
            self._set_key(frame, str(target), line)
            return
        self._count_expansion(self.sizes.get(id(target), 1), line)
        is_scalar = not isinstance(target, dict | list)
        self._add_value(target, line, self.anchor_texts[anchor] if is_scalar else "")

    # -- adding values to their containers

    def _set_key(self, frame: _OpenContainer, key: str, line: int, *, merge: bool = False) -> None:
        """Set the key under which a mapping's next value goes; report non-breaking spaces."""
        if INVISIBLE_SPACE.search(key):
            self.add_problem(line, *INVISIBLE_SPACE_PROBLEM, quotes_values=False)
            key = INVISIBLE_SPACE.sub(" ", key).strip()
        frame.key = key
        frame.key_line = line
        frame.is_merge_key = merge
        frame.key_event = None

    def _report_duplicate(self, frame: _OpenContainer, key: str) -> None:
        parent_path = ".".join(parent.key for parent in self.open_frames[:-1] if parent.key)
        label = f"{parent_path}: {key!r}" if parent_path else repr(key)
        message = f"{label} is given twice, first on line {frame.lines[key]}"
        self.add_problem(frame.key_line, message, "rename or remove one of them")

    def _add_value(self, value: Any, line: int, text: str = "") -> None:  # noqa: ANN401
        """Add a value to the innermost open mapping or list, and record its line.

        ``text`` is the source text, which is kept for values that are not strings.
        ``frame.key_parts`` are pieces of a key that commas split, which are rejoined and reported.
        The value of a ``<<`` key is merged later.
        """
        if not self.open_frames:
            self.root = value
            return
        frame = self.open_frames[-1]
        frame.size += self.sizes.get(id(value), 1) if isinstance(value, dict | list) else 1
        container = frame.container
        key: str | int
        if type(container) is list:
            key = len(container)
            container.append(value)
            frame.lines[key] = line
        else:
            assert frame.key is not None
            key = frame.key
            frame.key = None
            if frame.key_parts:
                key = ",".join([*frame.key_parts, key])
                frame.key_parts = []
                message = "between { and } a comma ends the key"
                hint = f'put the key in quotes: "{key}"'
                self.add_problem(frame.key_line, message, hint, quotes_values=True)
            if frame.is_merge_key:
                self._queue_merge(frame, value, line)
                return
            if key in frame.lines:
                self._report_duplicate(frame, key)  # the first one stays
                return
            container[key] = value  # type: ignore[call-overload]
            frame.lines[key] = frame.key_line
        if text and type(value) is not str:
            self.raw.setdefault(id(container), {})[key] = text

    def _queue_merge(self, frame: _OpenContainer, value: Any, line: int) -> None:  # noqa: ANN401
        """Remember the mappings of a ``<<`` key, to merge them when the frame ends."""
        sources = value if isinstance(value, list) else [value]
        if not all(isinstance(source, dict) for source in sources):
            self.add_problem(line, "<< merges mappings only", "give it an alias of a mapping")
            return
        frame.merge_sources.extend(sources)

    def _merge(self, frame: _OpenContainer, source: dict[str, Any]) -> None:
        """Apply a YAML merge key: copy from ``source`` the keys that the frame's mapping lacks.

        Their line numbers, source texts and comma-separated extra items are copied with them.
        """
        container = frame.container
        assert isinstance(container, dict)
        self._count_expansion(len(source), frame.line)
        lines = self.lines[id(source)]
        raw = self.raw.get(id(source), {})
        for key, value in source.items():
            if key not in container:
                container[key] = value
                frame.lines[key] = lines[key]
                frame.size += self.sizes.get(id(value), 1) if isinstance(value, dict | list) else 1
                if stray_items := self.commas.get(id(source), {}).get(key):
                    self.commas.setdefault(id(container), {})[key] = stray_items
                if key in raw:
                    self.raw.setdefault(id(container), {})[key] = raw[key]

    def _count_expansion(self, size: int, line: int) -> None:
        """Count values that aliases or merges expand to; abort beyond ``MAX_VALUES``."""
        self.expanded_values += size
        if self.expanded_values > MAX_VALUES:
            raise self.fatal_problem(
                line,
                f"its aliases expand to more than {MAX_VALUES:,} values",
                "describe identical servers once, under hardware:",
            )

    def on_document_start(self, event: yaml.DocumentStartEvent) -> None:
        """Refuse a second YAML document in the file."""
        self.document_count += 1
        if self.document_count > 1:
            raise self.fatal_problem(
                _line_number(event),
                "a second document begins here",
                "remove the --- line: one file holds one document",
            )


def parse(text: str, file: str, tags: Mapping[str, TagReader] | None = None) -> Document:
    """Build the data of one YAML document.

    :param file: name for the messages.
    :param tags: readers of scalars with custom tags, such as ``!vault``.
    :raises ProblemsError: the text is not valid YAML.
    """
    builder = _DocumentBuilder(text, file, tags or {})
    handlers: dict[type, Callable[[Any], None]] = {
        yaml.ScalarEvent: builder.on_scalar,
        yaml.MappingStartEvent: builder.on_container_start,
        yaml.SequenceStartEvent: builder.on_container_start,
        yaml.AliasEvent: builder.on_alias,
        yaml.DocumentStartEvent: builder.on_document_start,
        yaml.MappingEndEvent: lambda _event: builder.on_container_end(),
        yaml.SequenceEndEvent: lambda _event: builder.on_container_end(),
    }
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    try:
        for event in yaml.parse(text, Loader=loader):
            if handler := handlers.get(type(event)):
                handler(event)
    except yaml.YAMLError as error:
        raise ProblemsError([*builder.problems, *syntax_problems(error, text, file)]) from None
    except RecursionError:
        raise ProblemsError([Problem(file, 0, "nested too deep to be read")]) from None
    root = builder.root
    problems = tuple(builder.problems)
    return Document(file, root, problems, root, builder.lines, builder.raw, builder.commas)
