"""Reads an XML-RPC call, and writes it anew: oned never sees the bytes of a caller."""

import re
import xmlrpc.client
from typing import Any, NamedTuple
from xml.parsers import expat

from ...user_text import hardened_parser
from .values import ObjectionError

#: oned's methods have at most a dozen parameters; the longest list has the groups of a user.
_MOST_ELEMENTS = 4000
#: Escaping makes each up to nine times as long.
_MOST_MARKS = 500000
#: oned also serves system.multicall, whose calls would not be filtered.
_METHOD = re.compile(r"one\.[a-z]{1,40}\.[a-z_]{1,40}")
_SCALARS = (str, int, bool, float, type(None))
_UNREADABLE = (
    *(expat.ExpatError, xmlrpc.client.Error),
    *(ArithmeticError, LookupError, TypeError, ValueError),
)


class Call(NamedTuple):
    """A call of oned. ``arguments`` are those after the login."""

    method: str
    login: str
    arguments: "tuple[Any, ...]" = ()


def read_call(body: bytes) -> Call:
    """Return the call in a request, or refuse it."""
    reader = xmlrpc.client.Unmarshaller()
    parser = hardened_parser()
    reader.xml("", False)  # expat decodes the text
    tags = []

    def start(tag: str, attributes: "dict[str, str]") -> None:
        tags.append(tag)
        if len(tags) > _MOST_ELEMENTS:
            raise ObjectionError("the call has too many parameters")
        reader.start(tag, attributes)

    parser.StartElementHandler = start
    parser.EndElementHandler = reader.end
    parser.CharacterDataHandler = reader.data
    try:
        parser.Parse(body, True)
        parameters = reader.close()
    except _UNREADABLE:
        raise ObjectionError("the request is not a well-formed XML-RPC call") from None
    method = reader.getmethodname() or ""
    if not _METHOD.fullmatch(method):
        raise ObjectionError("only OpenNebula's own methods are served, such as one.vm.info")
    if not parameters or not isinstance(parameters[0], str):
        raise ObjectionError("the first parameter must be the credentials")
    for parameter in parameters:
        for value in parameter if isinstance(parameter, list) else [parameter]:
            if not isinstance(value, _SCALARS):
                raise ObjectionError("a parameter is not a string, number, boolean or flat list")
            if isinstance(value, int) and not -(1 << 31) <= value < 1 << 31:
                raise ObjectionError("a number has more than 32 bits")
    texts = (parameter for parameter in parameters if isinstance(parameter, str))
    if sum(text.count(mark) for text in texts for mark in "<>&\r") > _MOST_MARKS:
        raise ObjectionError(f"the call has more than {_MOST_MARKS} of the characters <, > and &")
    return Call(method, parameters[0], parameters[1:])


def read_login(start: bytes) -> Call:
    """Return the method and the login in the beginning of a request, or refuse it."""
    first, end, _rest = start.partition(b"</param>")
    if not end:
        raise ObjectionError(f"the credentials must be in the first {len(start)} bytes of a call")
    call = read_call(first + b"</param></params></methodCall>")
    # Without a login, the client would read oneadmin's.
    if not call.login:
        raise ObjectionError("the first parameter must be the credentials")
    return call


def write_call(call: Call) -> bytes:
    """Return the body of a request."""
    text = xmlrpc.client.dumps((call.login, *call.arguments), call.method, allow_none=True)
    return text.encode().replace(b"\r", b"&#13;")
