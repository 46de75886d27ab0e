"""Passes filtered calls on to oned, and its answers back, piece by piece."""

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

from ...client import AUTHENTICATION, DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT, Client, OneError
from ...serveradmin import GUARD
from ...user_text import printable, text_of
from . import large
from .calls import Call, read_call, read_login, write_call
from .devices import with_safe_devices
from .filtering import filtered
from .methods import FOR_ADMINS
from .publishing import check_appliance
from .questions import INTERNAL, raise_unless_no
from .token_exchange import Voucher, objection_to
from .tokens import Tokens
from .values import ObjectionError
from .workers import Workers

#: The driver reads it. Each start makes a new one, and systemd removes it when the guard stops.
SECRET_FILE = "/run/b2ct-guard/secret"  # noqa: S105 - its path
#: In bytes. nginx has the same limit.
LARGEST_CALL = 4 << 20
#: Each refusal of the filter has these words.
SIGNATURE = "Refused by b2ct-guard"
#: oned's error code for a wrong parameter.
_WRONG_PARAMETER = 0x1000
#: The description of an account is the only answer that is read whole.
_LARGEST_ACCOUNT = 1 << 22
_MOST_HEADERS = 100
_LONGEST_HEADER = 1 << 16
_PIECE = 1 << 18
_MOST_DISCARDED = 256 << 20
_ANSWER_S = 900
#: The first socket that systemd passes: sd_listen_fds(3).
_LISTENING = 3
_REFUSAL = (
    b'<?xml version="1.0"?><methodResponse><params><param><value><array><data>'
    b"<value><boolean>0</boolean></value><value><string>%b</string></value>"
    b"<value><i4>%d</i4></value></data></array></value></param></params></methodResponse>"
)
#: An account must keep its driver between the filter's question and the change of its password.
_DRIVER_LOCK = threading.Lock()
_TURNS = large.Turns()


class Relay(Workers):
    """Takes one call on each connection to a socket that listens already.

    :param voucher: only the socket of the web services has one.
    """

    def __init__(self, listening: socket.socket, oned: str, voucher: "Voucher | None") -> None:
        super().__init__(listening, _Request)
        parts = urlsplit(oned)
        self.endpoint = oned
        self.voucher = voucher
        self.oned = parts.hostname, parts.port or 0

    def vouched(self, body: bytes) -> "bytes | None":
        """Return a call with the secret in place of its token; None if it goes on as it is."""
        return self.voucher.vouch(body) if self.voucher else None

    def passed(self, call: Call) -> Call:
        """Return what oned gets of a call, or refuse it.

        :raises OneError: oned cannot be asked.
        """
        try:
            check_appliance(call, self._as_caller)
            checked = with_safe_devices(call, self._as_caller)
            return filtered(checked, lambda account: self._driver_of(call, account))
        except ObjectionError:
            if self._is_of_admin(call):
                return call
            raise

    def refusal_of_login(self, call: Call) -> str:
        """Return oned's words if it does not accept the login of a call; else nothing."""
        try:
            self._as_caller(call).call("one.system.version")
        except OneError as error:
            raise_unless_no(error)
            return error.reason.rpartition("] ")[2]
        return ""

    def _as_caller(self, call: Call) -> Client:
        vouched = self.vouched(write_call(call._replace(arguments=())))
        return Client(self.endpoint, login=read_call(vouched).login if vouched else call.login)

    def _driver_of(self, call: Call, account: object) -> str:
        if not call.login or not isinstance(account, int):
            return ""
        try:
            return text_of(self._as_caller(call).info("one.user.info", account), "AUTH_DRIVER")
        except OneError as error:
            raise_unless_no(error)
            return ""

    def _is_of_admin(self, call: Call) -> bool:
        # Without a login, the client would read oneadmin's.
        if ":" not in call.login:
            return False
        # With an admin's token, OneGate passes on what a guest has written. So a token does not
        # excuse a value, and oned refuses it here.
        caller = Client(self.endpoint, login=call.login)
        if call.method in FOR_ADMINS:
            caller = self._as_caller(call)
        try:
            caller.call("one.acl.info")  # whoever may manage the rules can grant any right
        except OneError as error:
            raise_unless_no(error)
            return False
        return True


class _Request(BaseHTTPRequestHandler):
    server: Relay
    raw_requestline: bytes
    timeout = 60
    disable_nagle_algorithm = True
    #: Whether the caller may still be sending.
    _is_unread = False
    #: The lock and the connection to oned, until the call is answered.
    _held: contextlib.ExitStack

    def handle(self) -> None:
        # Either side may hang up; the caller then has an answer that is cut short.
        with contextlib.suppress(OSError):
            super().handle()
            if self._is_unread:
                self._discard_rest()

    def parse_request(self) -> bool:
        """Read only the method and the length: the parent's mail parser is slow beside oned."""
        self.command = self.raw_requestline.partition(b" ")[0][:20].decode("latin-1")
        self.requestline = ""
        self.request_version = "HTTP/1.0"
        self._length = b""
        for _ in range(_MOST_HEADERS):
            name, colon, value = self.rfile.readline(_LONGEST_HEADER).partition(b":")
            if not colon:
                return True
            if name.lower() == b"content-length":
                self._length = value.strip()
        self.send_error(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        return False

    def do_GET(self) -> None:
        """Tell rOCCI's health check whether oned runs."""
        try:
            socket.create_connection(self.server.oned, self.timeout).close()
        except OSError:
            self.send_error(HTTPStatus.BAD_GATEWAY, "oned does not answer")
        else:
            self.send_error(HTTPStatus.METHOD_NOT_ALLOWED)

    def do_POST(self) -> None:
        if not (self._length.isdigit() and len(self._length) < 20):
            self.send_error(HTTPStatus.LENGTH_REQUIRED)
            return
        length = int(self._length)
        if length > LARGEST_CALL:
            print(f"refused a call of {length} bytes", file=sys.stderr)
            large.wait_to_refuse()
            self.send_error(413, f"A call may have at most {LARGEST_CALL >> 20} MiB")
            return
        with contextlib.ExitStack() as self._held, self._explaining():
            if length <= large.SMALL_CALL:
                answer = self._pass_on(self.rfile.read(length))
            else:
                answer = self._pass_on_large(length)
            if answer:
                answer()

    @contextlib.contextmanager
    def _explaining(self) -> "Iterator[None]":
        """Tell the caller of a refusal, or that the guard has failed."""
        try:
            yield
        except ObjectionError as objection:
            self._refuse(f"{SIGNATURE}: {objection}", _WRONG_PARAMETER)
        except OneError as error:
            message = f"b2ct-guard cannot ask oned: {printable(error.reason, 300)}"
            print(message, file=sys.stderr)
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, "oned cannot be asked", message)

    def _pass_on_large(self, length: int) -> "Callable[[], None] | None":
        """Check the login first, so that a stranger gets neither space nor a turn."""
        self._is_unread = True
        start = self.rfile.read(min(length, large.PIECE))
        try:
            call = read_login(start)
            with large.CHECKING:
                refusal = self.server.refusal_of_login(call)
        except (ObjectionError, OneError):
            large.wait_to_refuse()
            raise
        if refusal:
            large.wait_to_refuse()
            self._refuse(f"[{call.method}] {refusal}", AUTHENTICATION)
            return None
        with large.spooled(self.rfile, length, start) as file:
            self._is_unread = False
            file.seek(0)
            return _TURNS.take(_claimed_user(call), lambda: self._pass_on(file.read()))

    def _pass_on(self, body: bytes) -> "Callable[[], None] | None":
        """Send a call to oned, or refuse it. Return what relays the answer, without the call."""
        with self._explaining():
            call = read_call(body)
            if call.method in ("one.user.passwd", "one.user.chauth"):
                self._held.enter_context(_DRIVER_LOCK)
            try:
                return self._send(self.server.passed(call))
            except ObjectionError as objection:
                message = f"[{call.method}] {SIGNATURE}: {objection}"
                print(f"{_claimed_user(call)}: {printable(message)}", file=sys.stderr)
                self._refuse(message, _WRONG_PARAMETER)
        return None

    def _send(self, call: Call) -> "Callable[[], None]":
        body = write_call(call)
        vouched = self.server.vouched(body)
        # With HTTP 1.0, the answer has no chunks, and ends with the connection.
        head = b"POST /RPC2 HTTP/1.0\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n"
        try:
            oned = self._held.enter_context(socket.create_connection(self.server.oned, _ANSWER_S))
            oned.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            oned.sendall(head % len(vouched or body) + (vouched or body))
        except OSError as error:
            raise OneError(f"it does not answer ({error.strerror or error})") from None
        if self.server.voucher and call.method == "one.user.info":
            return partial(self._answer_account, oned, _claimed_user(call), login=not vouched)
        return partial(self._answer, oned)

    def _start_of_answer(self, oned: socket.socket) -> bytes:
        """Return oned's first bytes. Without any, tell the caller."""
        with contextlib.suppress(OSError):
            start = oned.recv(large.PIECE)
            if start:
                return start
        message = "oned has not answered; it may have made the call or not"
        self.send_error(HTTPStatus.BAD_GATEWAY, "oned does not answer", message)
        return b""

    def _answer(self, oned: socket.socket) -> None:
        piece = self._start_of_answer(oned)
        while piece:
            self.connection.sendall(piece)
            piece = oned.recv(_PIECE)

    def _answer_account(self, oned: socket.socket, account: str, *, login: bool) -> None:
        start = self._start_of_answer(oned)
        if not start:
            return
        with oned.makefile("rb") as stream, large.spooled(stream, _LARGEST_ACCOUNT, start) as file:
            judge = partial(_objection_to_account, file, login=login)
            objection = judge() if file.tell() <= large.PIECE else _TURNS.take(account, judge)
            if not objection:
                file.seek(0)
                shutil.copyfileobj(file, self.wfile, large.PIECE)
                return
        print(f"refused to describe an account: {objection}", file=sys.stderr)
        self._refuse(objection, AUTHENTICATION)

    def send_error(
        self, code: int, message: "str | None" = None, explain: "str | None" = None
    ) -> None:
        """Send no web page: FireEdge reads only the body, and would wait for ever after one."""
        self._is_unread = True
        self._refuse(explain or message or HTTPStatus(code).phrase, INTERNAL, code, message)

    def _refuse(
        self, message: str, code: int, status: int = HTTPStatus.OK, reason: "str | None" = None
    ) -> None:
        refusal = _REFUSAL % (escape(message).encode(), code)
        self.send_response(status, reason)
        self.send_header("Content-Type", "text/xml")
        self.send_header("Content-Length", str(len(refusal)))
        self.end_headers()
        self.wfile.write(refusal)

    def _discard_rest(self) -> None:
        """Read until the caller hangs up. Most send the whole call before they look at answers."""
        self.connection.shutdown(socket.SHUT_WR)
        left = _MOST_DISCARDED
        while left > 0:
            left -= len(self.connection.recv(_PIECE)) or left

    def log_message(self, *_: object) -> None:
        """Log nothing: oned logs the calls."""


def _objection_to_account(file: "IO[bytes]", *, login: bool) -> str:
    if file.tell() == _LARGEST_ACCOUNT:
        return "The attributes of this account are too large."
    file.seek(0)
    return objection_to(file.read().partition(b"\r\n\r\n")[2], login=login)


def _claimed_user(call: Call) -> str:
    """Return the name in a login, and never its password or token."""
    names = call.login.split(":")[:-1] or ["?"]
    return printable(names[1] if names[0] == "serveradmin" and names[1:] else names[0], 128)


def serve() -> None:
    """Make the secret, and relay calls for ever."""
    # A small call waits so long for a large one, after each of its system calls.
    sys.setswitchinterval(0.0005)
    secret = secrets.token_hex(32)
    voucher = Voucher(DEFAULT_ENDPOINT, Tokens(DEFAULT_AUTH_FILE), secret)
    with os.fdopen(os.open(SECRET_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        print(secret, file=file)
    for descriptor in range(_LISTENING, _LISTENING + int(os.environ.get("LISTEN_FDS", "1"))):
        listening = socket.socket(socket.AF_INET, socket.SOCK_STREAM, fileno=descriptor)
        of_services = listening.getsockname()[1] == urlsplit(GUARD).port
        Relay(listening, DEFAULT_ENDPOINT, voucher if of_services else None).start()
    threading.Event().wait()
