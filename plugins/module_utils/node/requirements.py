"""The scheduler's expressions, such as ``SCHED_REQUIREMENTS``.

The grammar is that of OpenNebula's src/parsers/expr_bool.y. ``!``, ``&`` and ``|`` have the same
precedence there, from left to right, and a comparison with a missing attribute is false.
"""

import operator
import re
from collections.abc import Iterator
from fnmatch import translate
from functools import lru_cache
from itertools import islice
from typing import Callable, Collection
from xml.etree.ElementTree import Element

#: Whether a host, with the IDs of its machines, meets an expression.
Requirement = Callable[[Element, Collection[int]], bool]

_NAME = r'[A-Za-z]\w*|"[^"]*"'
_TOKEN = re.compile(
    rf"\s*(?:({_NAME})\s*(=|!\s*=|>|<|@\s*>)\s*({_NAME}|-?[0-9]+(?:\.[0-9]+)?)|([!&|()]))", re.ASCII
)
#: Where an attribute is looked for (HostXML.cc), in the order of a host's description.
_PLACES = (
    *("", "HOST_SHARE/", "HOST_SHARE/DATASTORES/", "TEMPLATE/"),
    *("MONITORING/CAPACITY/", "MONITORING/SYSTEM/", "CLUSTER_TEMPLATE/"),
)
_COMPARE = {
    "=": operator.eq,
    "@>": operator.eq,
    "!=": operator.ne,
    ">": operator.gt,
    "<": operator.lt,
}
#: Users write expressions, and each is evaluated many times for each host.
_LONGEST = 1 << 16
_MOST_TOKENS = 2000
_LONGEST_WORD = 256
_DEEPEST = 50


@lru_cache(maxsize=4096)
def requirement(text: str) -> Requirement:
    """Return the function for an expression; an empty one is always met.

    :raises ValueError: it is not an expression, or one that b2ct cannot evaluate.
    """
    tokens = list(islice(_tokens(text[:_LONGEST].strip()), _MOST_TOKENS))[::-1]
    if len(text) > _LONGEST or len(tokens) == _MOST_TOKENS:
        raise ValueError("too long")
    if not tokens:
        return lambda _host, _machines: True
    try:
        whole = _expression(tokens, 0)
    except IndexError:
        raise ValueError(text) from None
    if tokens:
        raise ValueError(text)
    return whole


def _tokens(text: str) -> "Iterator[str | Requirement]":
    place = 0
    while place < len(text):
        found = _TOKEN.match(text, place)
        if not found:
            raise ValueError(text)
        place = found.end()
        yield found[4] or _comparison(found[1].strip('"'), "".join(found[2].split()), found[3])


def _expression(tokens: "list[str | Requirement]", depth: int) -> Requirement:
    first = _operand(tokens, depth)
    rest = []
    while tokens and tokens[-1] in ("&", "|"):
        rest.append((tokens.pop(), _operand(tokens, depth)))

    def met(host: Element, machines: Collection[int]) -> bool:
        result = first(host, machines)
        for sign, other in rest:
            result = other(host, machines) if result == (sign == "&") else result
        return result

    return met


def _operand(tokens: "list[str | Requirement]", depth: int) -> Requirement:
    if depth > _DEEPEST:
        raise ValueError("too deep")
    token = tokens.pop()
    if not isinstance(token, str):
        return token
    if token == "!":  # noqa: S105 - a sign, not a password
        negated = _operand(tokens, depth + 1)
        return lambda host, machines: not negated(host, machines)
    inner = _expression(tokens, depth + 1)
    if (token, tokens.pop()) != ("(", ")"):
        raise ValueError(token)
    return inner


def _comparison(name: str, sign: str, value: str) -> Requirement:
    is_number = value[0] in "-0123456789"
    compare = _COMPARE[sign]
    if max(len(name), len(value)) > _LONGEST_WORD:
        raise ValueError("too long")
    # A name can be any XPath.
    if not re.fullmatch(r"(/HOST/)?\w+(/\w+)*", name) or (sign in "<>" and not is_number):
        raise ValueError(name)
    if name == "CURRENT_VMS" and value.isdigit() and sign in ("=", "!="):
        return lambda _host, machines: (int(value) in machines) == (sign == "=")
    paths = [name[6:]] if name[0] == "/" else [place + name for place in _PLACES]
    # C++ reads a number from the beginning of a text.
    number = re.compile(r"\s*[-+]?[0-9]+(?:\.[0-9]*)?" if "." in value else r"\s*[-+]?[0-9]+")
    pattern = value.strip('"')
    matches = _glob(pattern)

    def met(host: Element, _machines: Collection[int]) -> bool:
        texts = [found.text or "" for path in paths for found in host.findall(path)]
        if is_number:
            numbers = (found[0] for found in map(number.match, texts) if found)
            results = [compare(float(one), float(value)) for one in numbers]
        else:
            results = [compare(matches(text), True) for text in texts if pattern]
        return any(results if sign == "@>" else results[:1])

    return met


def _glob(pattern: str) -> "Callable[[str], bool]":
    """Return fnmatch for a pattern. Before Python 3.9, its time grows with each star."""
    parts = [""]
    for token in re.findall(r"\[!?\]?[^\]]*\]|.", pattern, re.DOTALL):
        parts[-1:] = [parts[-1], ""] if token == "*" else [parts[-1] + token]  # noqa: S105 - a sign
    try:
        # All but the last part lose the anchor at their end.
        texts = [*(translate(part)[:-2] for part in parts[:-1]), translate(parts[-1])]
        first, *rest = map(re.compile, texts)
    except re.error:
        raise ValueError(pattern) from None

    def matches(text: str) -> bool:
        found = first.match(text)
        for part in rest:
            found = found and part.search(text, found.end())
        return found is not None

    return matches
