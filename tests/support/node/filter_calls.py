"""The filter in a thread, and generated content for its tests with and without a real oned."""

from __future__ import annotations

import contextlib
import random
import socket
import ssl
from collections.abc import Iterator
from xml.sax.saxutils import escape

from b2ct.node.programs.guard.relay import Relay

#: What people write. Each must be stored, and reach a guest, as it is.
ORDINARY = (
    "#!/bin/sh\ncat <<EOF >/etc/motd\n<b>Welcome</b> & have fun\nEOF\nsort <a >b 2>&1",
    "cat <<-'END' | tee -a x.toml\n\t[[servers]]\n\tname = \"a\"\nEND",
    "if [[ -f /etc/ready ]] && [ -d /srv ]; then echo ok; fi",
    "Ada Lovelace <ada@example.org>",
    'FREE_CPU > 50 & (RUNNING_VMS < 3 | NAME = "node*")',
    '<devices><serial type="pty"><target port="0"/></serial></devices>',
    '{"roles": [{"name": "web", "parents": []}], "log": [[1, 2], [3]]}',
    "p<a>ss&w^rd]\"'^",
    "> quoted, &amp; &lt; &#60; <![CDATA[ <!-- thanks ^_^",
    "C:\\Users\\ada\\",
    'a \\"b\\" c',
    "Città, 東京 [draft]",
    "_private",
)
#: Parts of the marks that give oned's XML its structure.
_PARTS = (
    *("]", "]]", ">", "]>", "]]>", "<![CDATA[", "<MARK/>", "&lt;MARK/&gt;", "&", "<"),
    *("@", "^", "_", "@^", "^_", "_^", "^@", "^_^", "@^_^@", "MARK=1"),
    *("$A", "$B", "$C", "$NONE", "$USER[A]", "$CONTEXT[X]", "$", "\\", '"', " ", "\n", ",", "1"),
)
#: With these, an unfiltered oned stores an element that no call has asked for.
_MARKUP = ("]]><MARK/><![CDATA[", "@^_^@MARK=1")


@contextlib.contextmanager
def filter_before(oned: str, tls: ssl.SSLContext | None = None) -> Iterator[int]:
    """Run the guard's socket for users, and yield its port."""
    listening = socket.create_server(("127.0.0.1", 0))
    if tls:
        listening = tls.wrap_socket(listening, server_side=True)
    with listening:
        Relay(listening, oned, None).start()
        try:
            yield listening.getsockname()[1]
        finally:
            listening.shutdown(socket.SHUT_RDWR)


def odd_text(rng: random.Random) -> str:
    return "".join(rng.choices(_PARTS, k=rng.randint(1, 4)))


def joined_values(rng: random.Random) -> tuple[dict[str, str], str]:
    """Return the attributes A, B and C, and a context value that uses them."""
    if rng.random() < 0.5:
        return {name: odd_text(rng) for name in "ABC"}, odd_text(rng) + odd_text(rng)
    markup = rng.choice(_MARKUP)
    first, second = sorted(rng.choices(range(7), k=2))
    pieces = dict(zip("ABC", (markup[:first], markup[first:second], markup[second:]), strict=True))
    uses = (rng.choice((f"${name}", f"${name}", f"$NONE{piece}")) for name, piece in pieces.items())
    return pieces, "".join(uses)


def bare_value(rng: random.Random) -> str:
    """Return a value for a field that oned writes without CDATA."""
    return "1" + rng.choice(("", "<MARK/>", "&lt;MARK/&gt;", odd_text(rng)))


def as_xml(attributes: dict[str, str | dict[str, str]], tag: str = "TEMPLATE") -> str:
    inner = "".join(
        f"<{name}>{escape(value)}</{name}>" if isinstance(value, str) else as_xml(value, name)
        for name, value in attributes.items()
    )
    return f"<{tag}>{inner}</{tag}>"


def as_text(attributes: dict[str, str | dict[str, str]], separator: str = "\n") -> str:
    """Return oned's other syntax, which has no form for a value that ends in a backslash."""
    return separator.join(
        '{} = "{}"'.format(name, value.replace('"', '\\"'))
        if isinstance(value, str)
        else f"{name} = [ {as_text(value, ', ')} ]"
        for name, value in attributes.items()
    )


def in_any_syntax(rng: random.Random, attributes: dict[str, str | dict[str, str]]) -> str:
    xml = as_xml(attributes)
    return xml if "\\<" in xml or rng.random() < 0.5 else as_text(attributes)
