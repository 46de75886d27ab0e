"""The guard's XML-RPC filter in a thread, and generated input for testing it."""

from __future__ import annotations

import contextlib
import random
import socket
import ssl
from collections.abc import Iterator
from xml.sax.saxutils import escape

from b2ct.shared.node.programs.guard.relay import Relay
from tests.support.node.allow_list import TABLE
from tests.support.opennebula.client import LOGIN

#: Values that real users write. Each must be stored, and reach the guest, unchanged.
ORDINARY_VALUES = (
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
#: Fragments of the markup and separators that structure oned's XML.
_MARKUP_FRAGMENTS = (
    *("]", "]]", ">", "]>", "]]>", "<![CDATA[", "<MARK/>", "&lt;MARK/&gt;", "&", "<"),
    *("@", "^", "_", "@^", "^_", "_^", "^@", "^_^", "@^_^@", "MARK=1"),
    *("$A", "$B", "$C", "$NONE", "$USER[A]", "$CONTEXT[X]", "$", "\\", '"', " ", "\n", ",", "1"),
)
#: Without the filter, these values make oned store an element that the call did not request.
_INJECTIONS = ("]]><MARK/><![CDATA[", "@^_^@MARK=1")


@contextlib.contextmanager
def running_filter(
    oned_endpoint: str, tls: ssl.SSLContext | None = None, oneadmin_login: str = LOGIN
) -> Iterator[int]:
    """Run the guard's XML-RPC filter for users' calls in front of an oned; yield its port."""
    listener = socket.create_server(("127.0.0.1", 0))
    if tls:
        listener = tls.wrap_socket(listener, server_side=True)
    with listener:
        Relay(listener, oned_endpoint, TABLE, oneadmin_login=oneadmin_login).start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def random_markup(rng: random.Random) -> str:
    """Return a text of one to four random fragments of oned's XML markup and separators."""
    return "".join(rng.choices(_MARKUP_FRAGMENTS, k=rng.randint(1, 4)))


def random_split_injection(rng: random.Random) -> tuple[dict[str, str], str]:
    """Return random attributes A, B and C, and a context value that may refer to them.

    Half of the time, both are random markup. Otherwise, a markup injection is cut into three
    pieces, which the context value joins when oned expands its variables. That tests whether the
    filter catches an injection that no single value contains.
    """
    if rng.random() < 0.5:
        return {name: random_markup(rng) for name in "ABC"}, random_markup(rng) + random_markup(rng)
    markup = rng.choice(_INJECTIONS)
    first_cut, second_cut = sorted(rng.choices(range(7), k=2))
    pieces = dict(
        zip(
            "ABC",
            (markup[:first_cut], markup[first_cut:second_cut], markup[second_cut:]),
            strict=True,
        )
    )
    references = (
        rng.choice((f"${name}", f"${name}", f"$NONE{piece}")) for name, piece in pieces.items()
    )
    return pieces, "".join(references)


def random_non_cdata_value(rng: random.Random) -> str:
    """Return ``1``, often followed by markup, for a field that oned writes without CDATA.

    If ``<MARK/>`` later appears as an element in oned's XML, the filter has let an injection
    through.
    """
    return "1" + rng.choice(("", "<MARK/>", "&lt;MARK/&gt;", random_markup(rng)))


def template_as_xml(attributes: dict[str, str | dict[str, str]], tag: str = "TEMPLATE") -> str:
    children = "".join(
        f"<{name}>{escape(value)}</{name}>"
        if isinstance(value, str)
        else template_as_xml(value, name)
        for name, value in attributes.items()
    )
    return f"<{tag}>{children}</{tag}>"


def template_as_text(attributes: dict[str, str | dict[str, str]], separator: str = "\n") -> str:
    """Format attributes in oned's ``KEY = "value"`` syntax; no value may end in a backslash."""
    return separator.join(
        '{} = "{}"'.format(name, value.replace('"', '\\"'))
        if isinstance(value, str)
        else f"{name} = [ {template_as_text(value, ', ')} ]"
        for name, value in attributes.items()
    )


def in_any_syntax(rng: random.Random, attributes: dict[str, str | dict[str, str]]) -> str:
    """Format attributes as XML or text at random; always XML if a value ends in a backslash."""
    xml = template_as_xml(attributes)
    return xml if "\\<" in xml or rng.random() < 0.5 else template_as_text(attributes)
