"""Evaluate the scheduler's expressions, such as ``SCHED_REQUIREMENTS``.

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

#: A predicate that takes a host's XML and the IDs of its VMs.
Requirement = Callable[[Element, Collection[int]], bool]

_NAME = r'[A-Za-z]\w*|"[^"]*"'
_TOKEN = re.compile(
    rf"\s*(?:({_NAME})\s*(=|!\s*=|>|<|@\s*>)\s*({_NAME}|-?[0-9]+(?:\.[0-9]+)?)|([!&|()]))", re.ASCII
)
#: The paths under which an attribute is looked up (HostXML.cc), in the order of a host's XML.
_ATTRIBUTE_PREFIXES = (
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
#: Limits, because users write the expressions, and each is evaluated many times per host.
_MAX_LENGTH = 1 << 16
_MAX_TOKENS = 2000
_MAX_OPERAND_LENGTH = 256
_MAX_DEPTH = 50


@lru_cache(maxsize=4096)
def compile_requirement(text: str) -> Requirement:
    """Compile a scheduler expression to a predicate. An empty expression is always true.

    :raises ValueError: the text is not an expression, or b2ct cannot evaluate it.
    """
    tokens = list(islice(_tokenize(text[:_MAX_LENGTH].strip()), _MAX_TOKENS))[::-1]
    if len(text) > _MAX_LENGTH or len(tokens) == _MAX_TOKENS:
        raise ValueError("too long")
    if not tokens:
        return lambda _host, _vm_ids: True
    try:
        predicate = _parse_expression(tokens, 0)
    except IndexError:
        raise ValueError(text) from None
    if tokens:
        raise ValueError(text)
    return predicate


def _tokenize(text: str) -> "Iterator[str | Requirement]":
    """Yield the operators and parentheses as strings, and each comparison as a predicate."""
    position = 0
    while position < len(text):
        match = _TOKEN.match(text, position)
        if not match:
            raise ValueError(text)
        position = match.end()
        yield match[4] or _compile_comparison(
            match[1].strip('"'), "".join(match[2].split()), match[3]
        )


def _parse_expression(tokens: "list[str | Requirement]", depth: int) -> Requirement:
    """Parse operands joined by ``&`` and ``|``, and return their combined predicate.

    ``tokens`` is in reverse order, and is consumed from its end. As in OpenNebula, both operators
    have the same precedence.
    """
    first = _parse_operand(tokens, depth)
    later_operands = []
    while tokens and tokens[-1] in ("&", "|"):
        later_operands.append((tokens.pop(), _parse_operand(tokens, depth)))

    def is_met(host: Element, vm_ids: Collection[int]) -> bool:
        """Evaluate from left to right, skipping operands that cannot change the result."""
        result = first(host, vm_ids)
        for operator_sign, operand in later_operands:
            result = operand(host, vm_ids) if result == (operator_sign == "&") else result
        return result

    return is_met


def _parse_operand(tokens: "list[str | Requirement]", depth: int) -> Requirement:
    """Pop a comparison, a negation or a parenthesized expression; return its predicate."""
    if depth > _MAX_DEPTH:
        raise ValueError("too deep")
    token = tokens.pop()
    if not isinstance(token, str):
        return token
    if token == "!":  # noqa: S105 - a sign, not a password
        negated = _parse_operand(tokens, depth + 1)
        return lambda host, vm_ids: not negated(host, vm_ids)
    inner = _parse_expression(tokens, depth + 1)
    if (token, tokens.pop()) != ("(", ")"):
        raise ValueError(token)
    return inner


def _compile_comparison(name: str, operator_sign: str, value: str) -> Requirement:
    """Return a predicate that compares a host's attribute with a number or a glob pattern.

    ``@>`` is true if any occurrence of the attribute matches, while the other operators use only
    the first. A missing attribute never matches. ``CURRENT_VMS`` tests whether a VM ID is on the
    host.
    """
    is_number = value[0] in "-0123456789"
    compare = _COMPARE[operator_sign]
    if max(len(name), len(value)) > _MAX_OPERAND_LENGTH:
        raise ValueError("too long")
    # OpenNebula allows any XPath as a name; b2ct supports only plain paths.
    if not re.fullmatch(r"(/HOST/)?\w+(/\w+)*", name) or (operator_sign in "<>" and not is_number):
        raise ValueError(name)
    if name == "CURRENT_VMS" and value.isdigit() and operator_sign in ("=", "!="):
        return lambda _host, vm_ids: (int(value) in vm_ids) == (operator_sign == "=")
    paths = [name[6:]] if name[0] == "/" else [prefix + name for prefix in _ATTRIBUTE_PREFIXES]
    # Like the scheduler's C++ code, parse only the number at the start of a value.
    leading_number = re.compile(
        r"\s*[-+]?[0-9]+(?:\.[0-9]*)?" if "." in value else r"\s*[-+]?[0-9]+"
    )
    pattern = value.strip('"')
    matches = _compile_glob(pattern)

    def is_met(host: Element, _vm_ids: Collection[int]) -> bool:
        texts = [element.text or "" for path in paths for element in host.findall(path)]
        if is_number:
            numbers = (match[0] for match in map(leading_number.match, texts) if match)
            results = [compare(float(number), float(value)) for number in numbers]
        else:
            results = [compare(matches(text), True) for text in texts if pattern]
        return any(results if operator_sign == "@>" else results[:1])

    return is_met


def _compile_glob(pattern: str) -> "Callable[[str], bool]":
    """Return a function that matches a text against an fnmatch pattern.

    The parts between the stars are matched one by one, because before Python 3.9 fnmatch gets
    slower with each star.
    """
    parts = [""]
    for token in re.findall(r"\[!?\]?[^\]]*\]|.", pattern, re.DOTALL):
        parts[-1:] = [parts[-1], ""] if token == "*" else [parts[-1] + token]  # noqa: S105 - a sign
    try:
        # All but the last part lose the anchor at their end.
        regexes = [*(translate(part)[:-2] for part in parts[:-1]), translate(parts[-1])]
        first_regex, *later_regexes = map(re.compile, regexes)
    except re.error:
        raise ValueError(pattern) from None

    def matches(text: str) -> bool:
        match = first_regex.match(text)
        for regex in later_regexes:
            match = match and regex.search(text, match.end())
        return match is not None

    return matches
