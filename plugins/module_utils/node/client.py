"""The client of oned: XML-RPC with a timeout, and one connection for each call."""

import http.client
import os
import re
import socket
import ssl
import sys
import time
import xmlrpc.client
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element
from xml.parsers import expat

from .user_text import UnreadableError, hardened_parser, printable, read_xml, sanitize_xml

DEFAULT_ENDPOINT = "http://127.0.0.1:2633/RPC2"
DEFAULT_AUTH_FILE = "/var/lib/one/.one/one_auth"
#: Maximum size of a reply in bytes; a pool of some ten thousand objects is smaller.
_MAX_REPLY_BYTES = 256 << 20
#: Error codes of oned (OpenNebula, XML-RPC API).
AUTHENTICATION = 0x0100
AUTHORIZATION = 0x0200
NO_EXISTS = 0x0400
ACTION = 0x0800
LOCKED = 0x8000
REPLICATION = 0x10000
#: The last argument of an ``update`` call that keeps the attributes which it does not name.
MERGE = 1

_READ_ONLY_SUFFIXES = (".info", ".infoextended", ".version", ".config")


class OneError(Exception):
    """A failed oned call, with a hint how to fix it. ``reason`` is the bare cause, for logs."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(f"{message}; {hint}" if hint else message)
        self.message = self.reason = message
        self.hint = hint


class RefusedError(OneError):
    """Oned refused the call. ``code`` is its error code, and ``reason`` its own message."""

    def __init__(self, message: str, hint: str, code: int, reason: str) -> None:
        super().__init__(message, hint)
        self.code = code
        self.reason = reason


class LostError(OneError):
    """The connection broke after a call was sent; oned may have made the change or not."""


class BadAnswerError(OneError):
    """Oned's response cannot be parsed. An object's owner can cause this for that object."""


class TooLargeError(BadAnswerError):
    """Oned's response exceeds the size limit; a smaller query may succeed."""


class Client:
    """A client of one oned, logged in as one user.

    :param auth_file: has ``user:password`` on its first line, as OpenNebula's own tools expect it.
    :param ca_file: CA certificates for the endpoint; by default the system's trust store.
    :param timeout: for a connection or a reply, in seconds.
    :param login: ``user:password``, in place of the file.
    :param authority: the text of the CA certificates, in place of the file.
    :raises OneError: the endpoint is not valid, or a file cannot be read.
    """

    def __init__(
        self,
        endpoint: str = DEFAULT_ENDPOINT,
        auth_file: str = DEFAULT_AUTH_FILE,
        ca_file: "str | None" = None,
        timeout: float = 60,
        *,
        login: str = "",
        authority: str = "",
    ) -> None:
        self.endpoint = endpoint
        self.auth_file = auth_file
        self.timeout = timeout
        self._host, self._port, self._path, is_https = _parse_endpoint(endpoint)
        self._tls = _tls_context(ca_file, authority) if is_https else None
        self._session = login or _read_credentials(auth_file)
        self.user = self._session.partition(":")[0]

    def call(self, method: str, *arguments: Any) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call an XML-RPC method of oned, and return its result.

        If the connection breaks, a read-only call is retried once; any other call is not.

        :raises RefusedError: oned refused the call.
        :raises LostError: the connection broke; oned may have made the change or not.
        :raises TooLargeError: the answer is too large.
        :raises OneError: oned cannot be reached, or another program answers.
        """
        started_at = time.monotonic()
        outcome = "failed"
        try:
            result = self._call(method, arguments)
            outcome = "done"
            return result
        finally:
            if os.environ.get("B2CT_CALL_LOG"):  # for b2ct --debug
                self._log(f"b2ct-call {method} {time.monotonic() - started_at:.3f} {outcome}")

    def _log(self, line: str) -> None:
        sys.stderr.write(f"{line}\n")

    def _call(self, method: str, arguments: "tuple[Any, ...]") -> Any:  # noqa: ANN401 - as above
        """Send a call, retry it once if it is read-only, and return its result."""
        try:
            body = xmlrpc.client.dumps((self._session, *arguments), method).encode("utf-8")
        except OverflowError:  # an ID that a user has written
            raise self._refused_error(method, NO_EXISTS, "a number has more than 32 bits") from None
        is_read_only = method.endswith(_READ_ONLY_SUFFIXES)
        try:
            reply = self.exchange(method, body, is_read_only)
        except LostError:
            if not is_read_only:
                raise
            reply = self.exchange(method, body, is_read_only)
        return self._unwrap_result(method, self._parse_reply(method, reply))

    def info(self, method: str, *arguments: object) -> Element:
        """Call a method that answers with XML, and return the root element."""
        try:
            return read_xml(self.call(method, *arguments))
        except UnreadableError as error:
            raise BadAnswerError(
                f"oned's description of an object is not XML ({error})",
                "read the object with the one* commands; its text may contain control characters",
            ) from None

    def _connection(self) -> http.client.HTTPConnection:
        if self._tls is None:
            return http.client.HTTPConnection(self._host, self._port, timeout=self.timeout)
        return http.client.HTTPSConnection(
            self._host, self._port, timeout=self.timeout, context=self._tls
        )

    def exchange(self, method: str, body: bytes, is_read_only: bool) -> bytes:
        """Send a request exactly once, and return the body of the reply.

        xmlrpc.client's Transport is not used, because it resends any request whose reply was lost.
        """
        connection = self._connection()
        try:
            self._connect(connection, method)
            try:
                connection.request("POST", self._path, body, {"Content-Type": "text/xml"})
                response = connection.getresponse()
                too_large = (response.length or 0) > _MAX_REPLY_BYTES
                reply = b"" if too_large else response.read(_MAX_REPLY_BYTES + 1)
                if response.length and not too_large:
                    raise http.client.IncompleteRead(reply, response.length)
            except (OSError, http.client.HTTPException) as error:
                raise self._lost_error(method, error, is_read_only) from error
        finally:
            connection.close()
        if response.status != http.client.OK:
            raise self._http_status_error(method, response.status, is_read_only)
        if too_large or len(reply) > _MAX_REPLY_BYTES:
            raise TooLargeError(f"{method}: the reply is larger than {_MAX_REPLY_BYTES >> 20} MiB")
        return reply

    def _connect(self, connection: http.client.HTTPConnection, method: str) -> None:
        """Open the connection; turn TLS and network failures into a OneError with a hint."""
        not_sent = f"{method} was not sent and nothing was changed"
        try:
            connection.connect()
        except ssl.CertificateError as error:
            raise OneError(
                f"the certificate of {self.endpoint} is not trusted"
                f" ({getattr(error, 'verify_message', error)}); {not_sent}",
                "set ca_file to the certificate of the site CA, and use a name of the"
                " certificate in endpoint",
            ) from error
        except ssl.SSLError as error:
            raise OneError(
                f"the TLS connection to {self.endpoint} failed ({error.reason}); {not_sent}",
                "check that the port is the one with TLS, of at least version 1.2",
            ) from error
        except (OSError, UnicodeError) as error:
            raise OneError(
                f"oned cannot be reached at {self.endpoint} ({_error_text(error)}); {not_sent}",
                "check on the front-end: systemctl status opennebula",
            ) from error

    def _lost_error(self, method: str, error: Exception, is_read_only: bool) -> LostError:
        """Return the error for a connection that broke after the request was sent."""
        message = f"the connection to {self.endpoint} broke during {method} ({_error_text(error)})"
        if is_read_only:
            return LostError(
                f"{message}; it only reads, so this call changed nothing",
                "check on the front-end: systemctl status opennebula",
            )
        return LostError(
            f"{message}; oned may have made this change or not",
            "run it again: it compares first, and makes only what is missing. Check on the"
            " front-end: systemctl status opennebula",
        )

    def _http_status_error(self, method: str, status: int, is_read_only: bool) -> OneError:
        """Return the error for an HTTP status other than 200."""
        message = f"{self.endpoint} answers {method} with HTTP status {status}"
        if status in (
            http.client.BAD_GATEWAY,
            http.client.SERVICE_UNAVAILABLE,
            http.client.GATEWAY_TIMEOUT,
        ):
            hint = "the proxy runs, but oned behind it does not: systemctl status opennebula"
            if is_read_only:
                return OneError(message, hint)
            return LostError(f"{message}; oned may have made this change or not", hint)
        if status == http.client.REQUEST_ENTITY_TOO_LARGE:
            return OneError(message, "the call is too large; nothing was changed")
        return OneError(message, "check that the endpoint is that of oned, and ends in /RPC2")

    def _parse_reply(self, method: str, reply: bytes) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Decode an XML-RPC reply; if the XML is malformed, repair it and try once more."""
        try:
            try:
                return _unmarshal(reply)
            except expat.ExpatError:
                return _unmarshal(sanitize_xml(reply.decode("utf-8", "replace")).encode())
        except xmlrpc.client.Fault as fault:
            raise OneError(
                f"oned does not accept the call {method}: {printable(fault.faultString)}",
                "its release may not be a supported one (6.10, 7.x)",
            ) from None
        except UnreadableError:
            raise OneError(
                "the reply declares an XML document type, which oned never does",
                "check what listens at the endpoint: it is not oned",
            ) from None
        except (expat.ExpatError, xmlrpc.client.Error, IndexError, TypeError, ValueError):
            raise OneError(
                f"the answer of {self.endpoint} to {method} is not XML-RPC",
                "another program listens there, or the address does not end in /RPC2",
            ) from None

    def _unwrap_result(self, method: str, response: Any) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Return the result in oned's [success, result, error code], or raise RefusedError."""
        if not isinstance(response, list) or len(response) < 2 or not isinstance(response[0], bool):
            raise OneError(f"{method}: the answer does not have the form of oned's answers")
        if response[0]:
            return response[1]
        code = response[2] if len(response) > 2 and isinstance(response[2], int) else 0
        # The error message may quote untrusted text from a user.
        raise self._refused_error(method, code, printable(" ".join(str(response[1]).split())))

    def _refused_error(self, method: str, code: int, reason: str) -> RefusedError:
        """Return the error for a call that oned refused, with a hint for its error code."""
        explanation = re.sub(r"^\[[\w.]+\]\s*", "", reason) or "no reason given"
        if code == AUTHENTICATION:
            return RefusedError(
                f"oned at {self.endpoint} does not accept the login in {self.auth_file},"
                " or cannot read its database",
                f"check that the database runs, then log in by hand as user {self.user!r}. oned"
                " reads one_auth only at its very first start: later, change the password with"
                " oneuser passwd and then in the file",
                code,
                reason,
            )
        hints = {
            AUTHORIZATION: f"{self.user!r} lacks this right: use oneadmin's login, or add an ACL"
            " rule; or a quota is used up",
            NO_EXISTS: "it was removed in the meantime: run it again",
            LOCKED: "it was locked with onevm, oneimage, … lock: unlock it with the same command",
            REPLICATION: "too few servers of the front-end answer: run onezone show 0",
        }
        hint = hints.get(code, "")
        if not hint and "already taken" in explanation:
            hint = "names must be unique: run it again, or choose another name"
        if not hint:
            hint = "read the front-end's /var/log/one/oned.log"
        return RefusedError(f"oned refuses {method}: {explanation}", hint, code, reason)


def _unmarshal(reply: bytes) -> Any:  # noqa: ANN401 - what XML-RPC carries
    """Return the value in an XML-RPC reply, parsed with the hardened XML parser."""
    unmarshaller = xmlrpc.client.Unmarshaller(use_builtin_types=True)
    parser = hardened_parser()
    parser.StartElementHandler = unmarshaller.start
    parser.EndElementHandler = unmarshaller.end
    parser.CharacterDataHandler = unmarshaller.data
    unmarshaller.xml("", None)  # expat has decoded the text
    parser.Parse(reply, True)
    return unmarshaller.close()[0]


def _error_text(error: BaseException) -> str:
    """Return a short description of an error, for use inside a message."""
    if isinstance(error, (TimeoutError, socket.timeout)):
        return "no answer in time"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error) or type(error).__name__


def _parse_endpoint(endpoint: str) -> "tuple[str, int, str, bool]":
    """Validate an endpoint URL, and return (host, port, path, is_https)."""
    parts = urlsplit(endpoint)
    try:
        port = parts.port
    except ValueError:
        raise OneError(f"endpoint {endpoint!r} has no valid port") from None
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.query:
        raise OneError(
            f"endpoint {endpoint!r} is not an address of oned", f"write it like {DEFAULT_ENDPOINT}"
        )
    if parts.username is not None or parts.password is not None:
        raise OneError(
            "endpoint contains a user or a password, which logs would show",
            "write user:password into a file, and set auth_file to its path",
        )
    is_https = parts.scheme == "https"
    return parts.hostname, port or (443 if is_https else 80), parts.path or "/RPC2", is_https


def _tls_context(ca_file: "str | None", ca_pem: str) -> ssl.SSLContext:
    """Return a TLS context that trusts the given CA, or else the system's trust store."""
    try:
        context = ssl.create_default_context(cafile=ca_file or None, cadata=ca_pem or None)
    except (OSError, ssl.SSLError) as error:
        raise OneError(
            f"the certificates in {ca_file or 'the site'} cannot be read ({_error_text(error)})",
            "use a file with PEM certificates",
        ) from None
    if hasattr(ssl, "TLSVersion"):  # since Python 3.7
        context.minimum_version = ssl.TLSVersion.TLSv1_2  # novermin
    return context


def _read_credentials(auth_file: str) -> str:
    """Return ``user:password`` from the first line of the auth file."""
    hint = "it must contain user:password on one line, as OpenNebula's own " + DEFAULT_AUTH_FILE
    try:
        with Path(auth_file).open(encoding="utf-8") as file:
            line = file.readline(4096).strip()
    except (OSError, UnicodeError) as error:
        raise OneError(
            f"the login in {auth_file} cannot be read ({_error_text(error)})", hint
        ) from None
    user, colon, password = line.partition(":")
    if not (user and colon and password):
        raise OneError(f"{auth_file} contains no login", hint)
    return line
