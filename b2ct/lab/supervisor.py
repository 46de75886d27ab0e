"""The supervisor: a lab's main process, which starts the guests and is their power switch.

``python -m b2ct.lab.supervisor FOLDER`` runs it. Every guest is its child and ends with it. It
accepts requests at a TCP port on the loopback for fence agents (10.0.2.2 for the guests), as lines
``TOKEN ACTION NODE``; and at a Unix socket that only the lab's owner can use, as lines
``ACTION NODE``. The answer is ``OK TEXT`` or ``ERROR TEXT``.

The supervisor has a single thread, because the kernel ends a guest together with the thread that
started it.
"""

from __future__ import annotations

import contextlib
import hmac
import selectors
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.lab import running as lab_state
from b2ct.lab.cables import restore_pulled_cables
from b2ct.lab.monitor import qmp
from b2ct.lab.qemu import QMP
from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.system.process import process, tied

#: The actions of fence agents.
FENCE_ACTIONS: Final = ("on", "off", "reboot", "status", "monitor", "list")
#: The lab's owner may also start a guest for the first time (begin), and end the lab (end).
OWNER_ACTIONS: Final = (*FENCE_ACTIONS, "begin", "end")
_MAX_REQUEST_BYTES: Final = 512
_POLL_INTERVAL_S: Final = 1.0
PROCESS_FILE: Final = "qemu.json"


class PowerSwitch:
    """The power switch of all guests."""

    def __init__(self, running: LabDescription, log: Callable[[str], None]) -> None:
        self._running = running
        self._log = log
        self._qemu_processes: dict[str, subprocess.Popen[bytes]] = {}
        #: For each guest in its simulated firmware self-test, the time at which that ends.
        self._self_test_ends: dict[str, float] = {}

    def status(self, name: str) -> str:
        """Return a guest's power state: ``on`` or ``off``."""
        self.reap_exited()
        return "on" if self._running.guest(name).name in self._qemu_processes else "off"

    def on(self, name: str, *, first_start: bool = False) -> str:
        """Start a guest's QEMU, unless it is already running.

        With ``first_start``, the guest resumes from its saved VM or boots the installer USB key.
        Later starts simulate a server's firmware self-test if lab.yml sets one: QEMU starts paused
        (``-S``), and :meth:`resume_after_self_test` unpauses it. Return the new power state,
        ``on``.
        """
        guest = self._running.guest(name)
        if self.status(name) == "on":
            return "on"
        argv = [*guest.argv]
        if first_start and guest.resume is not None:
            argv += ["-incoming", f"exec:zstd -dcq {guest.resume}"]
        if first_start:
            argv += guest.install
        needs_self_test = not first_start and self._running.self_test_s > 0
        if needs_self_test:
            argv.append("-S")
        with (guest.folder / "qemu.err").open("wb") as error_log:
            child = subprocess.Popen(
                tied(argv), stdin=subprocess.DEVNULL, stdout=error_log, stderr=error_log
            )
        self._qemu_processes[name] = child
        qemu_process = process(child.pid)
        if qemu_process is not None:
            lab_state.write_process_file(guest.folder / PROCESS_FILE, qemu_process)
        self._log(f"{name}: on (process {child.pid})")
        if needs_self_test:
            self._self_test_ends[name] = time.monotonic() + self._running.self_test_s
        restore_pulled_cables(guest)
        return "on"

    def off(self, name: str) -> str:
        """Cut a guest's power; it may be off already."""
        guest = self._running.guest(name)
        if self.status(name) == "on":
            child = self._qemu_processes.pop(name)
            self._self_test_ends.pop(name, None)
            child.kill()
            child.wait()
            self._log(f"{name}: off")
        else:
            self._log(f"{name}: already off")
        (guest.folder / PROCESS_FILE).unlink(missing_ok=True)
        return "off"

    def reap_exited(self) -> None:
        """Log guests whose QEMU ended by itself, and count them as off."""
        for name, child in list(self._qemu_processes.items()):
            exit_code = child.poll()
            if exit_code is not None:
                del self._qemu_processes[name]
                self._self_test_ends.pop(name, None)
                guest = self._running.guest(name)
                (guest.folder / PROCESS_FILE).unlink(missing_ok=True)
                self._log(f"{name}: ended by itself ({exit_code}){_qemu_error_suffix(guest)}")

    def resume_after_self_test(self) -> None:
        """Unpause the guests whose simulated firmware self-test has ended."""
        now = time.monotonic()
        for name in [name for name, ends_at in self._self_test_ends.items() if ends_at <= now]:
            del self._self_test_ends[name]
            try:
                qmp(self._running.guest(name).sockets / QMP, "cont")
                self._log(f"{name}: starts after its self-test")
            except B2ctError as error:
                self._log(f"{name}: does not start after its self-test: {error}")

    def all_off(self) -> None:
        """Cut the power of every guest."""
        for child in self._qemu_processes.values():
            child.kill()
        for name in list(self._qemu_processes):
            self._qemu_processes[name].wait()
            del self._qemu_processes[name]


def _qemu_error_suffix(guest: RunningGuest) -> str:
    """Return ": " and the last line of the guest's QEMU error log; "" if that is empty."""
    errors = (guest.folder / "qemu.err").read_text(errors="replace").strip()
    return f": {errors.splitlines()[-1]}" if errors else ""


def run_action(switch: PowerSwitch, running: LabDescription, action: str, name: str) -> str:
    """Run a power action on the guest ``name`` of the lab ``running``, and return the reply.

    ``list`` returns all guests' names, and ``monitor`` is a fence agent's health check. The other
    actions return the guest's resulting power state. ``begin`` is ``on`` for a guest's first start.

    :raises B2ctError: the lab has no such node.
    """
    if action == "list":
        return " ".join(guest.name for guest in running.guests)
    if action == "monitor":
        return "ready"
    if action == "status":
        return switch.status(name)
    if action in ("off", "reboot"):
        switch.off(name)
    if action in ("on", "reboot", "begin"):
        switch.on(name, first_start=action == "begin")
    return switch.status(name)


class Supervisor:
    """Serves power requests from fence agents (TCP) and the lab's owner (Unix socket)."""

    def __init__(self, folder: Path) -> None:
        running = lab_state.read_description(folder)
        if running is None:
            raise B2ctError(f"{folder} is not the folder of a lab")
        self._running = running
        self._log_stream = (folder / "keeper.log").open("a", encoding="utf-8")
        self._switch = PowerSwitch(running, self._log)
        self._stopping = False
        self._selector = selectors.DefaultSelector()
        #: What was received from each client so far.
        self._received: dict[socket.socket, bytes] = {}

    def _log(self, text: str) -> None:
        now = datetime.now().astimezone().isoformat(timespec="milliseconds")
        self._log_stream.write(f"{now} {text}\n")
        self._log_stream.flush()

    def serve(self) -> None:
        """Answer requests until the lab ends; then cut the power of every guest."""
        for signal_number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(signal_number, self._request_stop)
        fence_listener = socket.create_server(("127.0.0.1", self._running.power_port))
        owner_listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        control_path = self._running.sockets / lab_state.CONTROL_SOCKET
        control_path.unlink(missing_ok=True)  # left behind by a killed supervisor
        owner_listener.bind(str(control_path))
        owner_listener.listen(16)
        gateway = self._start_gateway()
        try:
            for listener, from_owner in ((fence_listener, False), (owner_listener, True)):
                listener.setblocking(False)
                self._selector.register(listener, selectors.EVENT_READ, ("listener", from_owner))
            self._log(f"the lab {self._running.name} begins")
            while not self._stopping:
                for key, _ in self._selector.select(_POLL_INTERVAL_S):
                    kind, from_owner = key.data
                    assert isinstance(key.fileobj, socket.socket)
                    if kind == "listener":
                        self._accept(key.fileobj, from_owner=from_owner)
                    else:
                        self._receive(key.fileobj, from_owner=from_owner)
                self._switch.reap_exited()
                self._switch.resume_after_self_test()
        finally:
            self._switch.all_off()
            if gateway is not None:
                gateway.kill()
                gateway.wait()
            self._log(f"the lab {self._running.name} ends")

    def _start_gateway(self) -> subprocess.Popen[bytes] | None:
        """Start the network gateway if the lab is a rehearsal; other labs have none."""
        if not self._running.gateway:
            return None
        return subprocess.Popen(tied([*self._running.gateway]), stdin=subprocess.DEVNULL)

    def _request_stop(self, *_: object) -> None:
        self._stopping = True

    def _accept(self, listener: socket.socket, *, from_owner: bool) -> None:
        """Accept a client and watch its socket; ``from_owner`` means it is no fence agent."""
        with contextlib.suppress(OSError):
            client, _ = listener.accept()
            client.setblocking(False)
            self._received[client] = b""
            self._selector.register(client, selectors.EVENT_READ, ("client", from_owner))

    def _receive(self, client: socket.socket, *, from_owner: bool) -> None:
        """Read from a client; once its request line is complete, reply and disconnect."""
        chunk = b""
        with contextlib.suppress(OSError):
            chunk = client.recv(_MAX_REQUEST_BYTES)
        self._received[client] += chunk
        line, newline, _ = self._received[client].partition(b"\n")
        if newline:
            with contextlib.suppress(OSError):
                client.sendall(
                    self._handle_request(line.decode(errors="replace"), from_owner=from_owner)
                )
        if newline or not chunk or len(self._received[client]) > _MAX_REQUEST_BYTES:
            del self._received[client]
            self._selector.unregister(client)
            client.close()

    def _handle_request(self, line: str, *, from_owner: bool) -> bytes:
        """Run a request line ``[TOKEN] ACTION NODE``, and return the ``OK`` or ``ERROR`` reply.

        Fence agents connect over TCP and must send the lab's token. The owner's Unix socket
        (``from_owner``) needs none, and allows more actions.
        """
        fields = line.split()
        if not from_owner:
            token = fields.pop(0) if fields else ""
            if not hmac.compare_digest(token.encode(), self._running.token.encode()):
                self._log("refused: wrong token")
                return b"ERROR wrong token\n"
        action, name = (*fields, "", "")[:2]
        if action not in (OWNER_ACTIONS if from_owner else FENCE_ACTIONS):
            return f"ERROR unknown action {action}\n".encode()
        if action == "end":
            self._stopping = True
            return b"OK ending\n"
        started_at = time.monotonic()
        try:
            result = run_action(self._switch, self._running, action, name)
        except (B2ctError, OSError) as error:
            self._log(f"{action} {name}: {error}")
            return f"ERROR {error}\n".encode()
        if action not in ("status", "monitor", "list"):
            elapsed_s = time.monotonic() - started_at
            self._log(
                f"{name}: {action} by {'the owner' if from_owner else 'a fence agent'},"
                f" {elapsed_s:.2f} s"
            )
        return f"OK {result}\n".encode()


def main() -> None:
    """Record this process in the lab's folder, and supervise the lab until it ends."""
    folder = Path(sys.argv[1])
    this_process = process(int(Path("/proc/self").readlink().name))
    assert this_process is not None
    lab_state.write_process_file(folder / lab_state.SUPERVISOR_FILE, this_process)
    Supervisor(folder).serve()


if __name__ == "__main__":
    main()
