"""Decode YAML files, and explain syntax errors."""

from __future__ import annotations

import re
from itertools import islice
from typing import Final

import yaml

from b2ct.errors import Problem, ProblemsError
from b2ct.model.nodes.own_steps import KICKSTART_HINT, KICKSTART_KEYWORD

#: Control characters that YAML 1.1 forbids (section 5.1); NUL would end libyaml's input.
_FORBIDDEN_CHARACTER: Final = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f\ud800-\udfff\ufffe\uffff]"
)
_MAX_PROBLEMS: Final = 20
#: Splits a text into the lines that libyaml counts, each with its end.
LINE_END: Final = re.compile(r"(?<=[\n\x85\u2028\u2029])|(?<=\r)(?!\n)")


def decode(raw: bytes, file: str) -> str:
    """Return the text of a file; raise ProblemsError with the lines that are not UTF-8 text."""
    if raw.startswith((b"\xff\xfe", b"\xfe\xff")):
        raise ProblemsError([Problem(file, 1, "this is UTF-16 text", "save the file as UTF-8")])
    try:
        text = raw.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        byte = raw[error.start]
        raise ProblemsError(
            [Problem(file, line, f"byte 0x{byte:02x} is not UTF-8", "save the file as UTF-8")]
        ) from None
    problems = []
    for match in islice(_FORBIDDEN_CHARACTER.finditer(text), _MAX_PROBLEMS):
        line = text.count("\n", 0, match.start()) + 1
        message = f"control character U+{ord(match[0]):04X} is not allowed in text"
        problems.append(Problem(file, line, message, "remove it from this line"))
    if problems:
        raise ProblemsError(problems)
    return text


#: Quotes that word processors and web pages put in place of " and '.
OPENING_QUOTES: Final = ("\u201c", "\u201d", "\u201e", "\u2018", "\u2019", "\u201a")
CLOSING_QUOTES: Final = ("\u201c", "\u201d", "\u2018", "\u2019")
CURLY_QUOTES_PROBLEM: Final = (
    "these are typographic quotes, which YAML reads as part of the text",
    'write " instead',
)
#: Spaces that YAML does not read as spaces: non-breaking ones, and those without width.
INVISIBLE_SPACE: Final = re.compile("[\u00a0\u2007\u202f\u200b\u2060\ufeff]")
INVISIBLE_SPACE_PROBLEM: Final = (
    "this line has a non-breaking or invisible space, which YAML reads as a letter",
    "type the line again with ordinary spaces",
)
#: Common mistakes that YAML cannot read: the pattern of such a line, the message and the hint.
_COMMON_MISTAKES: Final = (
    (
        re.compile(r"^<{7}(?: .*)?$", re.MULTILINE),
        (
            "an unresolved git merge conflict begins here",
            "keep one of the two versions, and remove the lines of <<<<<<<, ======= and >>>>>>>",
        ),
    ),
    (
        re.compile(r"^```\w*[ \r]*$", re.MULTILINE),
        ("this line is Markdown's mark around code", "remove it"),
    ),
    (
        re.compile(rf"^(?:[ ]*(?:\w+:|-) +)?{KICKSTART_KEYWORD}", re.MULTILINE),
        ("this line belongs to a kickstart, and is not YAML", KICKSTART_HINT),
    ),
    (
        re.compile(r"^[ ]*\t", re.MULTILINE),
        ("this line is indented with a tab", "YAML allows only spaces"),
    ),
    # Within a value, such a space is harmless.
    (
        re.compile(rf"^(?:[^#\n]*[:,{{\[-])?[ ]*{INVISIBLE_SPACE.pattern}", re.MULTILINE),
        INVISIBLE_SPACE_PROBLEM,
    ),
)


#: Deeper nesting of [ and { is a mistake.
MAX_DEPTH: Final = 64
#: libyaml's own error message at 1,000 levels; it comes before b2ct can count them.
_LIBYAML_TOO_DEEP = "maximum nesting depth"
TOO_DEEP_PROBLEM: Final = (
    f"nested more than {MAX_DEPTH} levels deep",
    "look for a missing bracket",
)


def syntax_problems(error: yaml.YAMLError, text: str, file: str) -> list[Problem]:
    """Return a problem for each line with a common mistake, or else one for the YAML error."""
    for pattern, message_and_hint in _COMMON_MISTAKES:
        matches = islice(pattern.finditer(text), _MAX_PROBLEMS)
        if lines := [text.count("\n", 0, match.start()) + 1 for match in matches]:
            return [Problem(file, line, *message_and_hint, quotes_values=False) for line in lines]
    context = getattr(error, "context", None)
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    line = mark.line + 1 if mark is not None else 0
    problem = getattr(error, "problem", None) or str(error).splitlines()[0]
    if _LIBYAML_TOO_DEEP in f"{problem} {context}":
        return [Problem(file, line, *TOO_DEEP_PROBLEM)]
    context_mark = getattr(error, "context_mark", None)
    message = f"this is not valid YAML: {problem}"
    if context and context_mark is not None:
        message += f" ({context} on line {context_mark.line + 1})"
    return [Problem(file, line, message, _SYNTAX_HINTS.get(problem, _SYNTAX_HINT))]


_SYNTAX_HINT = "look at this line and the one above it for indentation, quotes and brackets"
_SYNTAX_HINTS = {
    "mapping values are not allowed in this context": (
        "put text that holds ': ' in quotes, and give keys of one section the same indentation"
    ),
    "could not find expected ':'": "write 'key: value', with a space after the colon",
    "did not find expected ',' or '}'": "close the { of this value, or put a comma",
    "did not find expected ',' or ']'": "close the [ of this value, or put a comma",
    "did not find expected key": "give the keys of one section the same indentation",
    "found unexpected end of stream": "a quote is opened and not closed",
}
