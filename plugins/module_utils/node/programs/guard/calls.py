"""Parses an XML-RPC call and serializes it again, so oned never sees a caller's raw bytes."""

import re
import xmlrpc.client
from typing import Any, NamedTuple
from xml.parsers import expat

from ...user_text import hardened_parser
from .values import RejectionError

#: oned's methods have at most a dozen parameters; the longest list has the groups of a user.
_MAX_ELEMENTS = 4000
#: Limits the characters that need escaping: each can become nine times as long.
_MAX_ESCAPED_CHARS = 500000
#: oned also serves system.multicall, whose calls would not be filtered.
_ALLOWED_METHOD = re.compile(r"one\.[a-z]{1,40}\.[a-z_]{1,40}")
_SCALARS = (str, int, bool, float, type(None))
_PARSE_ERRORS = (
    *(expat.ExpatError, xmlrpc.client.Error),
    *(ArithmeticError, LookupError, TypeError, ValueError),
)


class Call(NamedTuple):
    """An XML-RPC call to oned.

    ``login`` is its first parameter, the credentials. ``arguments`` are the remaining parameters.
    """

    method: str
    login: str
    arguments: "tuple[Any, ...]" = ()


def read_call(body: bytes) -> Call:
    """Parse and validate an XML-RPC request; raise ``RejectionError`` if it is unacceptable."""
    unmarshaller = xmlrpc.client.Unmarshaller()
    parser = hardened_parser()
    unmarshaller.xml("", False)  # expat decodes the text
    tags = []

    def start_element(tag: str, attributes: "dict[str, str]") -> None:
        """Pass an XML element to the unmarshaller, and enforce the limit on elements."""
        tags.append(tag)
        if len(tags) > _MAX_ELEMENTS:
            raise RejectionError("the call has too many parameters")
        unmarshaller.start(tag, attributes)

    parser.StartElementHandler = start_element
    parser.EndElementHandler = unmarshaller.end
    parser.CharacterDataHandler = unmarshaller.data
    try:
        parser.Parse(body, True)
        parameters = unmarshaller.close()
    except _PARSE_ERRORS:
        raise RejectionError("the request is not a well-formed XML-RPC call") from None
    method = unmarshaller.getmethodname() or ""
    if not _ALLOWED_METHOD.fullmatch(method):
        raise RejectionError("only OpenNebula's own methods are served, such as one.vm.info")
    if not parameters or not isinstance(parameters[0], str):
        raise RejectionError("the first parameter must be the credentials")
    for parameter in parameters:
        for value in parameter if isinstance(parameter, list) else [parameter]:
            if not isinstance(value, _SCALARS):
                raise RejectionError("a parameter is not a string, number, boolean or flat list")
            if isinstance(value, int) and not -(1 << 31) <= value < 1 << 31:
                raise RejectionError("a number has more than 32 bits")
    texts = (parameter for parameter in parameters if isinstance(parameter, str))
    if sum(text.count(char) for text in texts for char in "<>&\r") > _MAX_ESCAPED_CHARS:
        raise RejectionError(
            f"the call has more than {_MAX_ESCAPED_CHARS} of the characters <, > and &"
        )
    return Call(method, parameters[0], parameters[1:])


def read_login(head: bytes) -> Call:
    """Parse only the method and the credentials from the first bytes of a large request."""
    first_param, closing_tag, _rest = head.partition(b"</param>")
    if not closing_tag:
        raise RejectionError(f"the credentials must be in the first {len(head)} bytes of a call")
    call = read_call(first_param + b"</param></params></methodCall>")
    # With empty credentials, ``Client`` would fall back to oneadmin's auth file.
    if not call.login:
        raise RejectionError("the first parameter must be the credentials")
    return call


def write_call(call: Call) -> bytes:
    """Serialize a call as the body of an XML-RPC request."""
    text = xmlrpc.client.dumps((call.login, *call.arguments), call.method, allow_none=True)
    return text.encode().replace(b"\r", b"&#13;")
