"""Forwards filtered calls to oned, and streams its responses back."""

import contextlib
import os
import secrets
import shutil
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import IO
from urllib.parse import urlsplit
from xml.sax.saxutils import escape

from ... import serveradmin
from ...client import AUTHENTICATION, DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT, Client, OneError
from ...user_text import printable
from . import large
from .calls import Call, read_call, read_login, write_call
from .filtering import PERSISTENT_STARTS, CallFilter, check_storable, with_empty_sections
from .importing import ROOM_QUESTION, has_room
from .logins import check_web_login
from .questions import INTERNAL, Caller, raise_unless_refusal
from .table import Table, installed_table
from .terminating import check_termination
from .token_exchange import TokenExchange, why_account_unsafe
from .tokens import Tokens
from .values import REFUSAL_MARKER, RejectionError
from .workers import ThreadPoolServer

#: serveradmin's auth driver reads this secret. Each start creates a new one, and systemd removes it
#: when the guard stops.
SECRET_FILE = "/run/b2ct-guard/secret"  # noqa: S105 - its path
#: nginx has the same limit.
MAX_CALL_BYTES = 4 << 20
_RELAYED_PATH = urlsplit(serveradmin.RELAYED_ENDPOINT).path
#: How OneGate stores a guest's values. It counts as relayed at any URL.
_CALL_OF_ONEGATE = "one.vm.update"
_READ_ONLY_ACTIONS = ("info", "infoextended", "infoset", "monitoring", "version", "config")
#: The XML of a user account is the only response that the guard reads completely.
_MAX_ACCOUNT_BYTES = 1 << 22
_MAX_HEADERS = 100
_MAX_HEADER_BYTES = 1 << 16
_CHUNK_BYTES = 1 << 18
_MAX_DISCARDED_BYTES = 256 << 20
_ONED_TIMEOUT_S = 900
#: The first socket that systemd passes: sd_listen_fds(3).
_FIRST_LISTEN_FD = 3
_REFUSAL_XML = (
    b'<?xml version="1.0"?><methodResponse><params><param><value><array><data>'
    b"<value><boolean>0</boolean></value><value><string>%b</string></value>"
    b"<value><i4>%d</i4></value></data></array></value></param></params></methodResponse>"
)
#: An account's auth driver must not change between the filter's query and the password change.
_DRIVER_LOCK = threading.Lock()
_LARGE_WORK = large.LargeWorkQueue()


class Relay(ThreadPoolServer):
    """Serves one call per connection on a listening socket, and relays it to oned.

    :param endpoint: oned's URL.
    :param token_exchange: set only for the sockets that take the services' tokens.
    :param is_for_restores: whether this is the socket of the driver behind ``oneimage restore``.
    :param oneadmin_login: in place of oneadmin's auth file.
    """

    def __init__(
        self,
        listener: socket.socket,
        endpoint: str,
        table: Table,
        token_exchange: "TokenExchange | None" = None,
        *,
        is_for_restores: bool = False,
        oneadmin_login: str = "",
    ) -> None:
        super().__init__(listener, _CallHandler)
        self.endpoint = endpoint
        parts = urlsplit(endpoint)
        self.oned = parts.hostname, parts.port or 0
        self.token_exchange = token_exchange
        self._as_oneadmin = partial(Client, endpoint, login=oneadmin_login)
        self._table = table
        self._is_for_restores = is_for_restores

    def exchange_token(self, body: bytes) -> "bytes | None":
        """Return the request with a valid service token replaced by the guard's secret, else None.

        serveradmin's auth driver accepts only that secret. Tokens are exchanged only on the socket
        of the web services.
        """
        return self.token_exchange.exchange(body) if self.token_exchange else None

    def validate(self, call: Call, *, is_relayed: bool) -> Call:
        """Return the call as oned should get it, after all checks of the filter.

        An admin's call that fails a check is passed on unchanged.

        :param is_relayed: whether it comes from OneGate or OneFlow. They pass on a guest's values
            with the rights of its owner, so these calls never count as an admin's.
        :raises RejectionError: the call is refused.
        :raises OneError: oned cannot be queried.
        """
        check_termination(call, self._as_caller)
        call = with_empty_sections(call)
        has_token = call.login.startswith(f"{serveradmin.NAME}:")
        is_relayed = is_relayed or (has_token and call.method == _CALL_OF_ONEGATE)
        if is_relayed and _claimed_user(call) == serveradmin.NAME:
            _check_read_only(call)
        caller = Caller(partial(self._as_caller, call), may_be_admin=not is_relayed)
        if self.token_exchange and call.method == "one.user.info" and not (has_token or is_relayed):
            check_web_login(call, caller)
        call_filter = CallFilter(
            self._table, call, caller, self._as_oneadmin, is_restore=self._is_for_restores
        )
        try:
            return call_filter.filtered()
        except RejectionError:
            if self._is_for_restores or not caller.is_admin():
                raise
        if has_token:
            check_storable(self._table, call)
        return call

    def login_error(self, call: Call) -> str:
        """Return oned's error message if it refuses the call's credentials; else ``""``."""
        try:
            self._as_caller(call).call("one.system.version")
        except OneError as error:
            raise_unless_refusal(error)
            return error.reason.rpartition("] ")[2]
        return ""

    def _as_caller(self, call: Call) -> Client:
        """Return an oned client that is logged in as the sender of the call."""
        # Without credentials, ``Client`` would fall back to oneadmin's auth file.
        if not call.login:
            raise RejectionError("the first parameter must be the credentials", AUTHENTICATION)
        exchanged = self.exchange_token(write_call(call._replace(arguments=())))
        return Client(self.endpoint, login=read_call(exchanged).login if exchanged else call.login)


class _CallHandler(BaseHTTPRequestHandler):
    """Handles one HTTP request: filters the XML-RPC call, and relays oned's response."""

    server: Relay
    raw_requestline: bytes
    timeout = 60
    disable_nagle_algorithm = True
    #: Whether the caller may still be sending.
    _has_unread_input = False
    #: Holds the driver lock and the connection to oned, until the call is answered.
    _resources: contextlib.ExitStack

    def handle(self) -> None:
        """Handle the request, then drain any input that the caller is still sending."""
        # Either side may hang up; the caller then gets a truncated response.
        with contextlib.suppress(OSError):
            super().handle()
            if self._has_unread_input:
                self._discard_rest()

    def parse_request(self) -> bool:
        """Parse only the method and Content-Length; the base class's parser is too slow."""
        command, _, target = self.raw_requestline[:200].decode("latin-1").partition(" ")
        self.command = command[:20]
        self.path = target.partition(" ")[0]
        self.requestline = ""
        self.request_version = "HTTP/1.0"
        self._content_length = b""
        for _ in range(_MAX_HEADERS):
            name, colon, value = self.rfile.readline(_MAX_HEADER_BYTES).partition(b":")
            if not colon:
                return True
            if name.lower() == b"content-length":
                self._content_length = value.strip()
        self.send_error(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        return False

    def do_GET(self) -> None:
        """Tell nginx whether an upload fits, or rOCCI's health check whether oned runs."""
        question = ROOM_QUESTION.match(self.raw_requestline)
        if question:
            fits = has_room(*question.groups())
            self.send_response(HTTPStatus.NO_CONTENT if fits else HTTPStatus.FORBIDDEN)
            self.end_headers()
            return
        try:
            socket.create_connection(self.server.oned, self.timeout).close()
        except OSError:
            self.send_error(HTTPStatus.BAD_GATEWAY, "oned does not answer")
        else:
            self.send_error(HTTPStatus.METHOD_NOT_ALLOWED)

    def do_POST(self) -> None:
        """Check the size of an XML-RPC call, forward it to oned, and relay the response."""
        if not (self._content_length.isdigit() and len(self._content_length) < 20):
            self.send_error(HTTPStatus.LENGTH_REQUIRED)
            return
        length = int(self._content_length)
        if length > MAX_CALL_BYTES:
            print(f"refused a call of {length} bytes", file=sys.stderr)
            large.delay_refusal()
            self.send_error(413, f"A call may have at most {MAX_CALL_BYTES >> 20} MiB")
            return
        with contextlib.ExitStack() as self._resources, self._reporting_errors():
            if length <= large.SMALL_CALL_BYTES:
                respond = self._forward(self.rfile.read(length))
            else:
                respond = self._forward_large(length)
            if respond:
                respond()

    @contextlib.contextmanager
    def _reporting_errors(self) -> "Iterator[None]":
        """Turn a rejection, or a failure to query oned, into an error response."""
        try:
            yield
        except RejectionError as rejection:
            self._refuse(f"{REFUSAL_MARKER}: {rejection}", rejection.code)
        except OneError as error:
            message = f"b2ct-guard cannot ask oned: {printable(error.reason, 300)}"
            print(message, file=sys.stderr)
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, "oned cannot be asked", message)

    def _forward_large(self, length: int) -> "Callable[[], None] | None":
        """Spool a large call to disk, and forward it through the large work queue.

        The credentials are checked first, so an anonymous caller uses neither disk nor queue.
        """
        self._has_unread_input = True
        head = self.rfile.read(min(length, large.CHUNK_BYTES))
        try:
            call = read_login(head)
            with large.LOGIN_CHECK_SLOTS:
                refusal = self.server.login_error(call)
        except (RejectionError, OneError):
            large.delay_refusal()
            raise
        if refusal:
            large.delay_refusal()
            self._refuse(f"[{call.method}] {refusal}", AUTHENTICATION)
            return None
        with large.spooled(self.rfile, length, head) as file:
            self._has_unread_input = False
            file.seek(0)
            return _LARGE_WORK.run_in_turn(_claimed_user(call), lambda: self._forward(file.read()))

    def _forward(self, body: bytes) -> "Callable[[], None] | None":
        """Filter a call and send it to oned; return a function that relays the response.

        That function does not keep the call in memory. Return None if the call was refused.
        """
        with self._reporting_errors():
            call = read_call(body)
            try:
                if call.method in ("one.user.passwd", "one.user.chauth"):
                    self._lock_drivers(call)
                checked = self.server.validate(call, is_relayed=self.path == _RELAYED_PATH)
                if _starts_persistent_vm(call):
                    PERSISTENT_STARTS.add(self)
                    self._resources.callback(PERSISTENT_STARTS.remove, self)
                return self._send_to_oned(checked)
            except RejectionError as rejection:
                message = f"[{call.method}] {REFUSAL_MARKER}: {rejection}"
                print(f"{_claimed_user(call)}: {printable(message)}", file=sys.stderr)
                self._refuse(message, rejection.code)
        return None

    def _lock_drivers(self, call: Call) -> None:
        """Take the driver lock until the call is answered. A stranger must not hold it."""
        refusal = self.server.login_error(call)
        if refusal:
            raise RejectionError(refusal, AUTHENTICATION)
        self._resources.enter_context(_DRIVER_LOCK)

    def _send_to_oned(self, call: Call) -> "Callable[[], None]":
        """Send a filtered call to oned, and return a function that relays the response."""
        body = write_call(call)
        exchanged = self.server.exchange_token(body)
        # With HTTP 1.0, the answer has no chunks, and ends with the connection.
        head = b"POST /RPC2 HTTP/1.0\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n"
        try:
            connection = self._resources.enter_context(
                socket.create_connection(self.server.oned, _ONED_TIMEOUT_S)
            )
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.sendall(head % len(exchanged or body) + (exchanged or body))
        except OSError as error:
            raise OneError(f"it does not answer ({error.strerror or error})") from None
        if self.server.token_exchange and call.method == "one.user.info":
            return partial(
                self._relay_account, connection, _claimed_user(call), is_login=not exchanged
            )
        return partial(self._relay_response, connection)

    def _first_response_chunk(self, oned: socket.socket) -> bytes:
        """Return the first bytes of oned's response; if none come, send the caller an error."""
        with contextlib.suppress(OSError):
            chunk = oned.recv(large.CHUNK_BYTES)
            if chunk:
                return chunk
        message = "oned has not answered; it may have made the call or not"
        self.send_error(HTTPStatus.BAD_GATEWAY, "oned does not answer", message)
        return b""

    def _relay_response(self, oned: socket.socket) -> None:
        """Stream oned's response to the caller."""
        chunk = self._first_response_chunk(oned)
        while chunk:
            self.connection.sendall(chunk)
            chunk = oned.recv(_CHUNK_BYTES)

    def _relay_account(self, oned: socket.socket, account: str, *, is_login: bool) -> None:
        """Relay a one.user.info response to a web service, or refuse it if it is unsafe.

        The service creates its tokens for the name in the response, so the account's attributes
        must not be able to fake that name. ``is_login`` is whether the call came without a valid
        service token.
        """
        head = self._first_response_chunk(oned)
        if not head:
            return
        with oned.makefile("rb") as stream, large.spooled(stream, _MAX_ACCOUNT_BYTES, head) as file:
            validate = partial(_account_rejection, file, is_login=is_login)
            rejection = (
                validate()
                if file.tell() <= large.CHUNK_BYTES
                else _LARGE_WORK.run_in_turn(account, validate)
            )
            if not rejection:
                file.seek(0)
                shutil.copyfileobj(file, self.wfile, large.CHUNK_BYTES)
                return
        print(f"refused to describe an account: {rejection}", file=sys.stderr)
        self._refuse(rejection, AUTHENTICATION)

    def send_error(
        self, code: int, message: "str | None" = None, explain: "str | None" = None
    ) -> None:
        """Send an XML-RPC error, not HTML: FireEdge reads only the body, and would hang."""
        self._has_unread_input = True
        self._refuse(explain or message or HTTPStatus(code).phrase, INTERNAL, code, message)

    def _refuse(
        self, message: str, code: int, status: int = HTTPStatus.OK, reason: "str | None" = None
    ) -> None:
        """Send an XML-RPC error response in oned's format, with oned's error ``code``."""
        refusal = _REFUSAL_XML % (escape(message).encode(), code)
        self.send_response(status, reason)
        self.send_header("Content-Type", "text/xml")
        self.send_header("Content-Length", str(len(refusal)))
        self.end_headers()
        self.wfile.write(refusal)

    def _discard_rest(self) -> None:
        """Read and discard input until the caller hangs up.

        Most clients send the whole call before they read the response, and would otherwise miss the
        refusal.
        """
        self.connection.shutdown(socket.SHUT_WR)
        remaining = _MAX_DISCARDED_BYTES
        while remaining > 0:
            remaining -= len(self.connection.recv(_CHUNK_BYTES)) or remaining

    def log_message(self, *_: object) -> None:
        """Log nothing: oned logs the calls."""


def _starts_persistent_vm(call: Call) -> bool:
    return call.method == "one.template.instantiate" and any(call.arguments[4:5])


def _check_read_only(call: Call) -> None:
    """Refuse a change that OneFlow would make with serveradmin's rights, for a user's service."""
    if call.method.rpartition(".")[2] not in _READ_ONLY_ACTIONS:
        raise RejectionError("OneFlow and OneGate may change objects only in a user's name")


def _account_rejection(file: "IO[bytes]", *, is_login: bool) -> str:
    """Return why a spooled one.user.info response must be withheld; ``""`` if it is safe."""
    if file.tell() == _MAX_ACCOUNT_BYTES:
        return "The attributes of this account are too large."
    file.seek(0)
    return why_account_unsafe(file.read().partition(b"\r\n\r\n")[2], is_login=is_login)


def _claimed_user(call: Call) -> str:
    """Return the user name that the call's credentials claim, without password or token.

    A service's credentials are ``serveradmin:USER:TOKEN``; for those, return USER.
    """
    names = call.login.split(":")[:-1] or ["?"]
    return printable(names[1] if names[0] == "serveradmin" and names[1:] else names[0], 128)


def serve() -> None:
    """Create the guard's secret, and relay calls on systemd's sockets for ever.

    The guard puts this secret in place of a valid service token; serveradmin's auth driver reads it
    from ``SECRET_FILE``.
    """
    # A short GIL switch interval: after each system call, a small call waits this long for a large
    # one.
    sys.setswitchinterval(0.0005)
    table = installed_table()
    secret = secrets.token_hex(32)
    token_exchange = TokenExchange(DEFAULT_ENDPOINT, Tokens(DEFAULT_AUTH_FILE), secret)
    with os.fdopen(os.open(SECRET_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        print(secret, file=file)
    for descriptor in range(
        _FIRST_LISTEN_FD, _FIRST_LISTEN_FD + int(os.environ.get("LISTEN_FDS", "1"))
    ):
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM, fileno=descriptor)
        port = listener.getsockname()[1]
        is_for_restores = port == urlsplit(serveradmin.RESTORE_ENDPOINT).port
        takes_tokens = is_for_restores or port == urlsplit(serveradmin.GUARD_ENDPOINT).port
        exchange = token_exchange if takes_tokens else None
        Relay(listener, DEFAULT_ENDPOINT, table, exchange, is_for_restores=is_for_restores).start()
    threading.Event().wait()
