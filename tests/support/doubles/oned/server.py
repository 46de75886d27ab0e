"""The fake oned daemon: XML-RPC over HTTP on one address, with its state in a JSON file."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import socket
import threading
import time
import xmlrpc.client
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from xml.sax.saxutils import escape

from .core import AUTHENTICATION, INTERNAL, RefusalError, World, sha256
from .faults import Fault
from .lifecycle import VmBehaviour, advance_vms, run_hooks
from .methods import METHODS
from .people import create_built_in_objects
from .vms import vm_xml

_SIGNATURE_TYPES = {
    "s": (str, "a string"),
    "i": (int, "integer"),
    "b": (bool, "boolean"),
    "A": (list, "array"),
}
_XML_ENTITY_BOMB = (
    '<?xml version="1.0"?><!DOCTYPE b [<!ENTITY a "ha"><!ENTITY b "&a;&a;&a;&a;">]>'
    "<methodResponse><params><param><value><string>&b;</string></value></param></params>"
    "</methodResponse>"
)

#: The methods that a disabled zone still serves. It refuses all others, even for oneadmin
#: (RequestXRPC.cc).
_ALLOWED_WHILE_DISABLED = (
    ".info",
    ".infoextended",
    ".monitoring",
    ".version",
    ".config",
    "zone.enable",
)


class StartError(Exception):
    """The fake oned cannot start, because its auth file is unreadable or malformed."""


class Oned:
    """A fake OpenNebula daemon; use it in a ``with`` to serve XML-RPC in a thread.

    ``auth_file`` holds ``user:password`` and is read only when there is no state yet. ``state`` is
    the file that stores all objects; without it nothing is stored. The credentials of Sunstone,
    OneFlow and OneGate are written to ``auth_folder`` at the first start. ``hooks`` is the folder
    of the hook commands.

    ``host_delay`` is the time in seconds until a new host is monitored, and ``image_delay`` the
    time until a new image is ready or a deleted image is gone.
    """

    def __init__(
        self,
        auth_file: str | os.PathLike[str],
        port: int = 0,
        address: str = "127.0.0.1",
        state: str | os.PathLike[str] | None = None,
        auth_folder: str | os.PathLike[str] | None = None,
        version: str = "7.4.0",
        host_delay: float = 0.0,
        image_delay: float = 0.0,
        log: Any = None,
        hooks: str | os.PathLike[str] | None = None,
    ) -> None:
        self.version = version
        self.hooks = hooks
        #: The hooks that ran, as (hook name, VM ID, exit code, output).
        self.hook_runs: list[tuple[str, int, int, str]] = []
        #: Returns the scripted behaviour of a new VM, given the VM's record.
        self.fate: Callable[[Any], VmBehaviour] = lambda vm: VmBehaviour()
        #: Called with a copy of a VM whenever it enters a new state; must return quickly.
        self.entered: Callable[[Any], None] = lambda vm: None
        self.events: list[Any] = []
        self.faults: list[Fault] = []
        #: Every call as (method, arguments without the session string, whether it succeeded).
        self.calls: list[tuple[str, tuple[Any, ...], bool]] = []
        self._state = Path(state) if state else None
        self._lock = threading.Lock()
        self._log = log
        saved_state = None
        if self._state is not None and self._state.exists():
            saved_state = json.loads(self._state.read_text())
        self.world = World(saved_state, version, host_delay, image_delay)
        if saved_state is None:
            self._first_start(Path(auth_file), Path(auth_folder) if auth_folder else None)
        self._http = _Server((address, port), self)
        self._thread: threading.Thread | None = None

    def _first_start(self, auth_file: Path, auth_folder: Path | None) -> None:
        """Create the built-in objects, and write the serveradmin auth files of the services."""
        try:
            user, colon, password = auth_file.read_text().split("\n")[0].partition(":")
        except OSError as error:
            raise StartError(f"Could not open {auth_file}: {error.strerror}") from None
        if not (user and colon and password):
            raise StartError(f"Wrong format in {auth_file}: user:password expected")
        server_password = secrets.token_hex(32)
        create_built_in_objects(self.world, user, password, sha256(server_password))
        if auth_folder is not None:
            for service in ("sunstone", "oneflow", "onegate"):
                file = auth_folder / f"{service}_auth"
                if not file.exists():
                    file.touch(mode=0o600)
                    file.write_text(f"serveradmin:{server_password}\n")
        self.save()

    @property
    def port(self) -> int:
        return int(self._http.server_address[1])

    @property
    def endpoint(self) -> str:
        host = str(self._http.server_address[0])
        return f"http://{host}:{self.port}/RPC2"

    def serve(self) -> None:
        """Serve requests until ``stop`` is called."""
        self._http.serve_forever(poll_interval=0.05)

    def stop(self) -> None:
        self._http.shutdown()
        self._http.server_close()
        if self._thread is not None:
            self._thread.join()

    def __enter__(self) -> Oned:
        self._thread = threading.Thread(target=self.serve, daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_ignored: object) -> None:
        self.stop()

    def changes(self) -> list[str]:
        """Return the names of the successful calls that are not read-only, in order."""
        return [
            method
            for method, _, succeeded in self.calls
            if succeeded
            and not method.endswith(
                (".info", ".infoextended", ".monitoring", ".version", ".config")
            )
        ]

    def save(self) -> None:
        """Write all objects atomically to the state file, if there is a state file."""
        if self._state is None:
            return
        temp_path = self._state.with_name(self._state.name + ".part")
        with temp_path.open("w") as file:
            temp_path.chmod(0o600)
            file.write(json.dumps(self.world.data))  # json.dump is five times slower
            file.flush()
            os.fsync(file.fileno())
        temp_path.replace(self._state)

    def tick(self) -> None:
        """Advance the VMs, then run the ``entered`` callback and hooks for each new state.

        ``events`` holds a copy of the VM for each state change. The callback and the hooks run
        after the lock is released.
        """
        with self._lock:
            if not self.events and not self.world.live_vms():
                return
            advance_vms(self.world, self.events)
            events = self.events
            self.events = []
            notifications = [(vm, vm_xml(self.world, vm)) for vm in events]
            if events:
                self.save()
        for vm, xml in notifications:
            self.entered(vm)
            run_hooks(self, vm, xml)

    def triggered_fault(self, method: str) -> Fault | None:
        """Return the first injected fault that applies to this call, or None."""
        return next((fault for fault in self.faults if fault.triggers(method)), None)

    def call(self, method: str, arguments: list[Any]) -> str:
        """Authenticate and run an XML-RPC call; return the body of the response.

        The first argument is the ``user:password`` session string. An unknown method or a wrong
        argument type is an XML-RPC fault, whereas a refusal is a normal response whose success flag
        is false.
        """
        if method not in METHODS:
            return _fault_xml(-506, f"Method '{method}' not defined")
        signature, handler = METHODS[method]
        if not arguments:
            return _fault_xml(-501, "Not enough parameters")
        if not isinstance(arguments[0], str):
            return _fault_xml(-501, "Parameter that is supposed to be a string is not")
        with self._lock:
            user = self.world.authenticate(arguments[0])
            if user is None:
                return self._refusal_xml(
                    method,
                    RefusalError(AUTHENTICATION, "User couldn't be authenticated, aborting call."),
                )
            type_error = _signature_error(signature, arguments[1:])
            if type_error:
                return _fault_xml(-501, type_error)
            succeeded = False
            try:
                if self.world.data.get("closed") and not method.endswith(_ALLOWED_WHILE_DISABLED):
                    raise RefusalError(INTERNAL, "Cannot process request, zone disabled")
                result = handler(self, user, *arguments[1:])
                succeeded = True
                return _response_xml([True, result, 0])
            except RefusalError as refusal:
                return self._refusal_xml(method, refusal)
            finally:
                self.calls.append((method, tuple(arguments[1:]), succeeded))
                if self._log is not None:
                    self._log(f"{method} {'done' if succeeded else 'refused'}")
                if not method.endswith(".info"):
                    self.save()

    def _refusal_xml(self, method: str, refusal: RefusalError) -> str:
        """Return oned's failure response: false, message, error code, object ID and -1."""
        text = f"[{method}] {refusal.text}"
        return _response_xml([False, text, refusal.code, refusal.oid, _Long(-1)])


class _Long(int):
    """An integer that is sent as an XML-RPC ``i8``."""


def _signature_error(signature: str, arguments: list[Any]) -> str | None:
    """Return oned's error for arguments that do not match a signature, or None."""
    required, _, optional = signature.partition("?")
    if len(arguments) < len(required):
        return "Not enough parameters"
    # Like oned, ignore any arguments beyond the signature.
    for index, letter in enumerate(required + optional):
        if index >= len(arguments):
            break
        expected_type, type_name = _SIGNATURE_TYPES[letter]
        value = arguments[index]
        if not isinstance(value, expected_type) or (
            expected_type is int and isinstance(value, bool)
        ):
            return f"Parameter that is supposed to be {type_name} is not"
    return None


def _value_xml(value: Any) -> str:
    if isinstance(value, bool):
        return f"<value><boolean>{int(value)}</boolean></value>"
    if isinstance(value, _Long):
        return f"<value><i8>{int(value)}</i8></value>"
    if isinstance(value, int):
        return f"<value><i4>{value}</i4></value>"
    return f"<value><string>{escape(value)}</string></value>"


def _response_xml(values: list[Any]) -> str:
    data = "".join(_value_xml(value) for value in values)
    return (
        '<?xml version="1.0" encoding="UTF-8"?>\r\n<methodResponse>\r\n<params>\r\n<param><value>'
        f"<array><data>{data}</data></array></value></param>\r\n</params>\r\n</methodResponse>\r\n"
    )


def _fault_xml(code: int, message: str) -> str:
    return xmlrpc.client.dumps(xmlrpc.client.Fault(code, message))


class _Server(ThreadingHTTPServer):
    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, address: tuple[str, int], oned: Oned) -> None:
        self.oned = oned
        super().__init__(address, _Handler)

    def service_actions(self) -> None:
        """Advance the VMs; called between requests, at least 20 times a second."""
        self.oned.tick()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Do not log errors from clients that disconnected."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"

    def log_message(self, format: str, *args: Any) -> None:
        """Do not log requests."""

    def do_POST(self) -> None:
        """Answer an XML-RPC request, or apply the fault that a test injected for its method."""
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        if self.path != "/RPC2":
            self._reply(404, "not found")
            return
        try:
            arguments, method = xmlrpc.client.loads(body, use_builtin_types=True)
        except Exception:
            self._reply(200, _fault_xml(-503, "Call XML not a proper XML-RPC call."))
            return
        oned = self.server.oned
        fault = oned.triggered_fault(str(method))
        if fault is None:
            self._reply(200, oned.call(str(method), list(arguments)))
            return
        self._apply_fault(oned, fault, str(method), list(arguments))

    def _apply_fault(self, oned: Oned, fault: Fault, method: str, arguments: list[Any]) -> None:
        """Answer a call badly, or not at all, as the injected fault's ``kind`` says.

        ``drop-before`` and ``drop-after`` both close the connection; only the latter runs the call
        first.
        """
        if fault.kind == "refuse":
            self._reply(
                200, _response_xml([False, f"[{method}] {fault.words}", fault.code, -1, _Long(-1)])
            )
        elif fault.kind == "502":
            self._reply(502, "Bad Gateway")
        elif fault.kind == "garbage":
            self._reply(200, "<html><body>Welcome</body>")
        elif fault.kind == "bomb":
            self._reply(200, _XML_ENTITY_BOMB)
        elif fault.kind == "silence":
            time.sleep(fault.seconds)
            self._hang_up()
        else:
            if fault.kind == "drop-after":
                oned.call(method, arguments)
            self._hang_up()

    def _hang_up(self) -> None:
        self.close_connection = True
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)
        self.connection.close()

    def _reply(self, status: int, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/xml; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)
