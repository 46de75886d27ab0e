"""Parse YAML text into plain data, with the line of every key and list entry.

The data is built straight from libyaml's events, without recursion: a file nested or
aliased beyond reason is refused and never eats the stack or the memory. Keys stay the
text that was written (``no:`` is the key "no"); duplicate keys are problems, not the last
one silently winning. Anchors, aliases and merge keys work as in YAML 1.1.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import yaml
from yaml.events import (
    AliasEvent,
    DocumentStartEvent,
    MappingEndEvent,
    MappingStartEvent,
    ScalarEvent,
    SequenceEndEvent,
    SequenceStartEvent,
)

from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import Note, Problem, ProblemsError
from b2ct.load.text import (
    CLOSING_QUOTES,
    CURLY_QUOTES,
    HARD_BLANK,
    HARD_BLANKS,
    LINE_END,
    MAX_DEPTH,
    OPENING_QUOTES,
    TOO_DEEP,
    syntax_problems,
)

#: Most values that a file may have after its aliases and merge keys are expanded.
MAX_VALUES: Final = 1_000_000
_MERGE: Final = "<<"
_CORE: Final = "tag:yaml.org,2002:"
_CONVERTED: Final = frozenset({f"{_CORE}{kind}" for kind in ("int", "float", "bool", "null")})
_TEXT_TAGS: Final = frozenset({"!", f"{_CORE}str"})
#: ``key:value``, unlike an IPv6 or MAC address, a range of ports or a web address.
_NO_SPACE: Final = re.compile(r"(?![\da-fA-F]{1,4}:[\da-fA-F:]+$)[^\W\d][\w.-]*:(?!//).")
#: What follows the first part of a key such as ``cn=a,ou=b,dc=org:``.
_REST_OF_DN: Final = re.compile(r"(?: *,[^,:{}=]+=[^,:{}]*)+:")
COMMA_IN_KEY: Final = "between { and } a comma ends the key"
TagReader = Callable[[str], str]


@dataclass(frozen=True)
class Document:
    """Plain data with the line of each value.

    ``written`` is the data as YAML reads it; so is ``data``, until ``typed`` has read it again.
    ``problems`` are faults that did not stop the parser, such as duplicate keys and foreign tags;
    ``reported`` are the paths whose values have one of them.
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
        """Return the line of a key or list entry; of its nearest parent if it is not there."""
        here = self.written
        line = 1
        for step in path:
            if step == 0 and isinstance(here, dict):  # the only entry, in place of its list
                continue
            lines = self._lines.get(id(here), {})
            if step not in lines:
                break
            line = lines[step]
            here = here[step]
        return line

    def raw(self, path: YamlPath) -> str | None:
        """Return the text of a number, truth value or null as it was written; None for others."""
        here = self.written
        for step in path[:-1]:
            if step == 0 and isinstance(here, dict):
                continue
            if step not in self._lines.get(id(here), {}):
                return None
            here = here[step]
        return self.texts(here).get(path[-1]) if path else None

    def texts(self, container: object) -> Mapping[str | int, str]:
        """Return the texts of the numbers, truth values and nulls in a part of ``written``."""
        return self._raw.get(id(container), {})

    def after_commas(self, mapping: object) -> Mapping[str, list[str]]:
        """Return what follows each value without a key: b and c of ``{key: a,b,c}``."""
        return self._commas.get(id(mapping), {})


class _Stop(Exception):  # noqa: N818 - ends the parsing
    def __init__(self, problem: Problem) -> None:
        super().__init__(problem.message)
        self.problem = problem


@dataclass(slots=True, eq=False)
class _Frame:
    """A mapping or list that is still open."""

    container: dict[str, Any] | list[Any]
    line: int
    anchor: str | None
    flow: bool
    lines: dict[str | int, int] = field(default_factory=dict)
    key: str | None = None
    key_line: int = 0
    key_event: ScalarEvent | None = None
    size: int = 1
    merging: bool = False
    merges: list[Any] = field(default_factory=list)
    as_key: bool = False
    key_parts: list[str] = field(default_factory=list)

    @property
    def wants_key(self) -> bool:
        """Whether the next value is a key of this mapping."""
        return self.key is None and type(self.container) is dict


class _Scalars:
    """Converts scalars as YAML 1.1 does; it caches them, because the same words occur often."""

    def __init__(self) -> None:
        self._resolver: Any = yaml.resolver.Resolver()
        self._constructor = yaml.constructor.SafeConstructor()
        self._known: dict[str, Any] = {}

    def plain(self, text: str) -> Any:  # noqa: ANN401 - raw YAML scalar
        """Return the value of an unquoted scalar; dates and the like stay text."""
        try:
            return self._known[text]
        except KeyError:
            tag = self._resolver.resolve(yaml.ScalarNode, text, (True, False))
            value = self._known[text] = self.tagged(tag, text) if tag in _CONVERTED else text
            return value

    def tagged(self, tag: str, text: str) -> Any:  # noqa: ANN401 - raw YAML scalar
        """Return the value of a scalar with one of YAML's number, truth or null tags."""
        make = getattr(self._constructor, f"construct_yaml_{tag.removeprefix(_CORE)}")
        try:
            return make(yaml.ScalarNode(tag, text))
        except (ValueError, KeyError, OverflowError, IndexError):
            return text  # such as a number of 5,000 digits


def _line(event: yaml.Event) -> int:
    assert event.start_mark is not None
    return event.start_mark.line + 1


class _Builder:
    def __init__(self, text: str, file: str, tags: Mapping[str, TagReader]) -> None:
        self.rows = LINE_END.split(text.removeprefix("\ufeff"))
        self.commas: dict[int, dict[str, list[str]]] = {}
        self.anchor_texts: dict[str, str] = {}
        self.file = file
        self.tags = tags
        self.scalars = _Scalars()
        self.problems: list[Problem] = []
        self.lines: dict[int, dict[str | int, int]] = {}
        self.raw: dict[int, dict[str | int, str]] = {}
        self.sizes: dict[int, int] = {}
        self.anchors: dict[str, Any] = {}
        self.open: list[_Frame] = []
        self.keep: list[Any] = []  # containers whose id() is in use must stay alive
        self.written_out = 0
        self.root: Any = None
        self.documents = 0

    def problem(self, line: int, message: str, hint: str = "") -> Problem:
        problem = Problem(self.file, line, message, hint)
        self.problems.append(problem)
        return problem

    def stop(self, line: int, message: str, hint: str = "") -> _Stop:
        return _Stop(self.problem(line, message, hint))

    # -- one event each

    def scalar(self, event: ScalarEvent) -> None:
        text: str = event.value
        line = _line(event)
        plain = event.implicit[0]
        frame = self.open[-1] if self.open else None
        if frame is not None and frame.wants_key:
            if event.anchor:
                self.anchors[event.anchor] = text
                self.anchor_texts[event.anchor] = text
            self._key(frame, text, line, merge=plain and text == _MERGE)
            frame.key_event = event
            return
        if plain and text[:1] in OPENING_QUOTES and text[-1:] in CLOSING_QUOTES:
            self.problem(line, *CURLY_QUOTES)
            text = text[1:-1]
            plain = False
        value: Any = text
        if plain and not text and frame is not None and frame.key is not None:
            if self._after_comma(frame):
                return
            # {key:value}: all of it is the key, and nothing its value.
            name, found, rest = frame.key.partition(":")
            if found and rest:
                if not rest.startswith(" "):  # else a non-breaking space, reported already
                    message = f"a space is missing after the colon of {name!r}"
                    self.problem(line, message, f"write '{name}: …'")
                frame.key, text = name, rest.strip()
        if plain:
            value = self.scalars.plain(text)
        elif event.tag is not None and event.tag not in _TEXT_TAGS:
            value = self._tagged_scalar(event.tag, text, line)
        if event.anchor:
            self.anchors[event.anchor] = value
            self.anchor_texts[event.anchor] = text
        self._place(value, line, text)

    def _after_comma(self, frame: _Frame) -> bool:
        """Take a key without a colon, in braces, for a part of the value or key beside it."""
        end = frame.key_event and frame.key_event.end_mark
        if not (frame.flow and frame.key and end) or _NO_SPACE.match(frame.key):
            return False
        rest = self.rows[end.line][end.column :]
        if ": " in frame.key or rest.lstrip().startswith(":"):
            return False
        if "=" in frame.key and _REST_OF_DN.match(rest):
            frame.key_parts.append(frame.key)
        elif frame.lines:
            before = str(next(reversed(frame.lines)))
            self.commas.setdefault(id(frame.container), {}).setdefault(before, []).append(frame.key)
        else:
            return False
        frame.key = None
        return True

    def _tagged_scalar(self, tag: str, text: str, line: int) -> Any:  # noqa: ANN401
        if tag in _CONVERTED:
            return self.scalars.tagged(tag, text)
        if tag in self.tags:
            return self.tags[tag](text)
        self._foreign(tag, line)
        return text

    def _foreign(self, tag: str, line: int) -> None:
        if tag == "!vault":
            self.problem(
                line,
                "an encrypted value does not belong in this file",
                "put secrets into vault.yml beside it",
            )
        else:
            shown = tag.removeprefix(_CORE)
            hint = "write the plain value, in quotes if it begins with !"
            self.problem(line, f"the tag {shown!r} is not supported here", hint)

    def container(self, event: MappingStartEvent | SequenceStartEvent) -> None:
        line = _line(event)
        mapping = isinstance(event, MappingStartEvent)
        if event.tag and event.tag not in ("!", f"{_CORE}{'map' if mapping else 'seq'}"):
            self._foreign(event.tag, line)
        if len(self.open) >= MAX_DEPTH:
            raise self.stop(line, *TOO_DEEP)
        frame = _Frame({} if mapping else [], line, event.anchor, bool(event.flow_style))
        above = self.open[-1] if self.open else None
        frame.as_key = above is not None and above.wants_key
        self.keep.append(frame.container)
        if event.anchor:
            self.anchors[event.anchor] = frame
        self.open.append(frame)

    def end(self) -> None:
        frame = self.open.pop()
        container = frame.container
        for source in frame.merges:
            self._merge(frame, source)
        self.lines[id(container)] = frame.lines
        self.sizes[id(container)] = frame.size
        if frame.anchor is not None and self.anchors.get(frame.anchor) is frame:
            self.anchors[frame.anchor] = container
        if frame.as_key:
            self.problem(
                frame.line,
                "there is a mapping or list where a key should be",
                "put text with braces or brackets in quotes; {{ }} is not expanded here",
            )
            self._key(self.open[-1], f"<line {frame.line}>", frame.line)
        else:
            self._place(container, frame.line)

    def alias(self, event: AliasEvent) -> None:
        line = _line(event)
        # self is the sentinel for an unknown anchor, because None is a valid value.
        target = self.anchors.get(str(event.anchor), self)
        if target is self:
            raise self.stop(
                line, f"*{event.anchor} is used, but &{event.anchor} is not defined before it"
            )
        if isinstance(target, _Frame):
            raise self.stop(line, f"*{event.anchor} refers to the value that it is part of")
        frame = self.open[-1] if self.open else None
        if frame is not None and frame.wants_key:
            self._key(frame, str(target), line)
            return
        self._count(self.sizes.get(id(target), 1), line)
        scalar = not isinstance(target, dict | list)
        self._place(target, line, self.anchor_texts[str(event.anchor)] if scalar else "")

    # -- putting values in their place

    def _key(self, frame: _Frame, key: str, line: int, *, merge: bool = False) -> None:
        if HARD_BLANK.search(key):
            self.problem(line, *HARD_BLANKS)
            key = HARD_BLANK.sub(" ", key).strip()
        frame.key = key
        frame.key_line = line
        frame.merging = merge
        frame.key_event = None

    def _duplicate(self, frame: _Frame, key: str) -> None:
        where = ".".join(above.key for above in self.open[:-1] if above.key)
        label = f"{where}: {key!r}" if where else repr(key)
        message = f"{label} is given twice, first on line {frame.lines[key]}"
        self.problem(frame.key_line, message, "rename or remove one of them")

    def _place(self, value: Any, line: int, text: str = "") -> None:  # noqa: ANN401
        if not self.open:
            self.root = value
            return
        frame = self.open[-1]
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
                self.problem(frame.key_line, COMMA_IN_KEY, f'put the key in quotes: "{key}"')
            if frame.merging:
                self._note_merge(frame, value, line)
                return
            if key in frame.lines:
                self._duplicate(frame, key)  # the first one stays
                return
            container[key] = value  # type: ignore[call-overload]
            frame.lines[key] = frame.key_line
        if text and type(value) is not str:
            self.raw.setdefault(id(container), {})[key] = text

    def _note_merge(self, frame: _Frame, value: Any, line: int) -> None:  # noqa: ANN401
        sources = value if isinstance(value, list) else [value]
        if not all(isinstance(source, dict) for source in sources):
            self.problem(line, "<< merges mappings only", "give it an alias of a mapping")
            return
        frame.merges.extend(sources)

    def _merge(self, frame: _Frame, source: dict[str, Any]) -> None:
        container = frame.container
        assert isinstance(container, dict)
        self._count(len(source), frame.line)
        lines = self.lines[id(source)]
        raw = self.raw.get(id(source), {})
        for key, value in source.items():
            if key not in container:
                container[key] = value
                frame.lines[key] = lines[key]
                frame.size += self.sizes.get(id(value), 1) if isinstance(value, dict | list) else 1
                if pieces := self.commas.get(id(source), {}).get(key):
                    self.commas.setdefault(id(container), {})[key] = pieces
                if key in raw:
                    self.raw.setdefault(id(container), {})[key] = raw[key]

    def _count(self, size: int, line: int) -> None:
        self.written_out += size
        if self.written_out > MAX_VALUES:
            raise self.stop(
                line,
                f"its aliases expand to more than {MAX_VALUES:,} values",
                "describe identical servers once, under hardware:",
            )

    def document(self, event: DocumentStartEvent) -> None:
        self.documents += 1
        if self.documents > 1:
            raise self.stop(
                _line(event),
                "a second document begins here",
                "remove the --- line: one file holds one document",
            )


def parse(text: str, file: str, tags: Mapping[str, TagReader] | None = None) -> Document:
    """Build the data of one YAML document.

    :param file: name for the messages.
    :param tags: readers of scalars with custom tags, such as ``!vault``.
    :raises ProblemsError: the text is not valid YAML.
    """
    builder = _Builder(text, file, tags or {})
    handlers: dict[type, Callable[[Any], None]] = {
        ScalarEvent: builder.scalar,
        MappingStartEvent: builder.container,
        SequenceStartEvent: builder.container,
        AliasEvent: builder.alias,
        DocumentStartEvent: builder.document,
        MappingEndEvent: lambda _event: builder.end(),
        SequenceEndEvent: lambda _event: builder.end(),
    }
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    try:
        for event in yaml.parse(text, Loader=loader):
            handler = handlers.get(type(event))
            if handler is not None:
                handler(event)
    except _Stop:
        raise ProblemsError(builder.problems) from None
    except yaml.YAMLError as error:
        raise ProblemsError([*builder.problems, *syntax_problems(error, text, file)]) from None
    except RecursionError:
        raise ProblemsError([Problem(file, 0, "nested too deep to be read")]) from None
    root = builder.root
    problems = tuple(builder.problems)
    return Document(file, root, problems, root, builder.lines, builder.raw, builder.commas)
