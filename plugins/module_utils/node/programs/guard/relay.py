"""Passes filtered calls on to oned, and its answers back, piece by piece."""

import contextlib
import os
import secrets
import socket
import sys
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from urllib.parse import urlsplit
from xml.sax.saxutils import escape

from ...client import AUTHENTICATION, DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT, Client, OneError
from ...serveradmin import GUARD
from ...user_text import printable, text_of
from .calls import Call, read_call, write_call
from .devices import with_safe_devices
from .filtering import filtered
from .methods import FOR_ADMINS
from .publishing import check_appliance
from .tokens import Tokens
from .values import ObjectionError
from .voucher import Voucher, objection_to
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
_MOST_HEADERS, _LONGEST_HEADER = 100, 1 << 16
_PIECE = 1 << 18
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


class Relay(Workers):
    """Takes one call on each connection to a socket that listens already.

    :param voucher: only the socket of the web services has one.
    """

    def __init__(self, listening: socket.socket, oned: str, voucher: "Voucher | None") -> None:
        super().__init__(listening, _Request)
        parts = urlsplit(oned)
        self.endpoint, self.voucher = oned, voucher
        self.oned = parts.hostname, parts.port or 0

    def vouched(self, body: bytes) -> "bytes | None":
        """Return a call with the secret in place of its token; None if it goes on as it is."""
        return self.voucher.vouch(body) if self.voucher else None

    def passed(self, call: Call) -> Call:
        """Return what oned gets of a call, or refuse it."""
        try:
            check_appliance(call, self._as_caller)
            checked = with_safe_devices(call, self._as_caller)
            return filtered(checked, lambda account: self._driver_of(call, account))
        except ObjectionError:
            if self._is_of_admin(call):
                return call
            raise

    def _as_caller(self, call: Call) -> Client:
        vouched = self.vouched(write_call(call._replace(arguments=())))
        return Client(self.endpoint, login=read_call(vouched).login if vouched else call.login)

    def _driver_of(self, call: Call, account: object) -> str:
        if not call.login or not isinstance(account, int):
            return ""
        try:
            return text_of(self._as_caller(call).info("one.user.info", account), "AUTH_DRIVER")
        except OneError:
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
        except OneError:
            return False
        return True


class _Request(BaseHTTPRequestHandler):
    server: Relay
    raw_requestline: bytes
    timeout = 60
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Either side may hang up; the caller then has an answer that is cut short.
        with contextlib.suppress(OSError):
            super().handle()

    def parse_request(self) -> bool:
        """Read only the method and the length: the parent's mail parser is slow beside oned."""
        self.command = self.raw_requestline.partition(b" ")[0][:20].decode("latin-1")
        self.requestline, self.request_version, self._length = "", "HTTP/1.0", b""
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
        length = self._length
        if not (length.isdigit() and len(length) < 20):
            self.send_error(HTTPStatus.LENGTH_REQUIRED)
            return
        if int(length) > LARGEST_CALL:
            self.send_error(413, f"A call may have at most {LARGEST_CALL >> 20} MiB")
            return
        try:
            call = read_call(self.rfile.read(int(length)))
        except ObjectionError as objection:
            self._refuse(f"{SIGNATURE}: {objection}", _WRONG_PARAMETER)
            return
        with contextlib.ExitStack() as held:
            if call.method in ("one.user.passwd", "one.user.chauth"):
                held.enter_context(_DRIVER_LOCK)
            try:
                self._relay(self.server.passed(call))
            except ObjectionError as objection:
                message = f"[{call.method}] {SIGNATURE}: {objection}"
                print(f"{_claimed_user(call)}: {printable(message)}", file=sys.stderr)
                self._refuse(message, _WRONG_PARAMETER)

    def _relay(self, call: Call) -> None:
        body = write_call(call)
        vouched = self.server.vouched(body)
        try:
            oned = socket.create_connection(self.server.oned, _ANSWER_S)
        except OSError:
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, "oned does not answer")
            return
        with oned:
            oned.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # With HTTP 1.0, the answer has no chunks, and ends with the connection.
            head = b"POST /RPC2 HTTP/1.0\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n"
            oned.sendall(head % len(vouched or body) + (vouched or body))
            if self.server.voucher and call.method == "one.user.info":
                self._answer_account(oned, login=not vouched)
            else:
                self._answer(oned)

    def _answer(self, oned: socket.socket) -> None:
        for piece in iter(lambda: oned.recv(_PIECE), b""):
            self.connection.sendall(piece)

    def _answer_account(self, oned: socket.socket, *, login: bool) -> None:
        with oned.makefile("rb") as stream:
            answer = stream.read(_LARGEST_ACCOUNT)
        if len(answer) == _LARGEST_ACCOUNT:
            objection = "The attributes of this account are too large."
        else:
            objection = objection_to(answer.partition(b"\r\n\r\n")[2], login=login)
        if not objection:
            self.connection.sendall(answer)
            return
        print(f"refused to describe an account: {objection}", file=sys.stderr)
        self._refuse(objection, AUTHENTICATION)

    def _refuse(self, message: str, code: int) -> None:
        refusal = _REFUSAL % (escape(message).encode(), code)
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/xml")
        self.send_header("Content-Length", str(len(refusal)))
        self.end_headers()
        self.wfile.write(refusal)

    def log_message(self, *_: object) -> None:
        """Log nothing: oned logs the calls."""


def _claimed_user(call: Call) -> str:
    """Return the name in a login, and never its password or token."""
    names = call.login.split(":")[:-1] or ["?"]
    return printable(names[1] if names[0] == "serveradmin" and names[1:] else names[0], 128)


def serve() -> None:
    """Make the secret, and relay calls for ever."""
    secret = secrets.token_hex(32)
    voucher = Voucher(DEFAULT_ENDPOINT, Tokens(DEFAULT_AUTH_FILE), secret)
    with os.fdopen(os.open(SECRET_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        print(secret, file=file)
    for descriptor in range(_LISTENING, _LISTENING + int(os.environ.get("LISTEN_FDS", "1"))):
        listening = socket.socket(socket.AF_INET, socket.SOCK_STREAM, fileno=descriptor)
        of_services = listening.getsockname()[1] == urlsplit(GUARD).port
        Relay(listening, DEFAULT_ENDPOINT, voucher if of_services else None).start()
    threading.Event().wait()
