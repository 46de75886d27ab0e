"""Quote values of the site for kickstarts, preseeds and shell scripts.

No value may start a new line in these files, so control characters are refused. The site model
refuses them too; this is a second check.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from b2ct.errors import B2ctError

#: Characters without a special meaning in POSIX sh, in any position.
_SHELL_PLAIN = re.compile(r"[A-Za-z0-9_@%+:,./-]+")
#: The same for a kickstart line, where ``=`` inside a word also needs no quotes.
_KICKSTART_PLAIN = re.compile(r"[A-Za-z0-9_@%+=:,./-]+")
#: C0, DEL, C1, and Unicode's line and paragraph separators.
_CONTROL_CHARACTER = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029]")


def one_line(value: object) -> str:
    """Return ``value`` as a string; raise B2ctError if it has a control character."""
    text = str(value)
    if _CONTROL_CHARACTER.search(text):
        raise B2ctError(
            f"{text!r} holds a control character, which no install file can carry",
            "remove line breaks and other control characters from this value",
        )
    return text


def shell_quote(value: object) -> str:
    """Quote ``value`` as exactly one word of POSIX sh (bash, dash and busybox alike)."""
    text = one_line(value)
    if _SHELL_PLAIN.fullmatch(text):
        return text
    return "'" + text.replace("'", "'\"'\"'") + "'"


def shell_unquote(quoted: str) -> str:
    """Return the value that :func:`shell_quote` has quoted. Other shell words are not supported."""
    if quoted.startswith("'"):
        return quoted[1:-1].replace("'\"'\"'", "'")
    return quoted


def shell_quote_all(values: Iterable[object]) -> str:
    """Shell-quote each of ``values``, and join them with spaces."""
    return " ".join(shell_quote(value) for value in values)


def kickstart_quote(value: object) -> str:
    """Quote ``value`` as one word of a kickstart line.

    pykickstart splits lines with ``shlex.split(line, comments=True)``: inside double
    quotes only backslash and double quote are special to it.
    """
    text = one_line(value)
    if _KICKSTART_PLAIN.fullmatch(text):
        return text
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
