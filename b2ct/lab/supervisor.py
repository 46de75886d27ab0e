"""The keeper: the main process of a lab, which starts the guests and acts as their power switch.

``python -m b2ct.lab.keeper FOLDER`` runs it. Every guest is its child and ends with it. It accepts
requests at a TCP port on the loopback for fence agents (10.0.2.2 for the guests), as lines ``TOKEN
ACTION NODE``; and at a Unix socket that only the lab's owner can use, as lines ``ACTION NODE``. The
answer is ``OK TEXT`` or ``ERROR TEXT``.

It has a single thread, because the kernel ends a guest together with the thread that started it.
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
from b2ct.lab import running as runs
from b2ct.lab.cables import keep_pulled
from b2ct.lab.monitor import qmp
from b2ct.lab.qemu import QMP
from b2ct.lab.running import Running, RunningGuest
from b2ct.system.process import process, tied

#: The actions of fence agents.
FENCE_ACTIONS: Final = ("on", "off", "reboot", "status", "monitor", "list")
#: The actions of the lab's owner: also to start a guest for the first time, and to end the lab.
OWN_ACTIONS: Final = (*FENCE_ACTIONS, "begin", "end")
_LONGEST_LINE: Final = 512
_LOOK_EVERY_S: Final = 1.0
PROCESS_FILE: Final = "qemu.json"


class Switch:
    """The power switch of all guests."""

    def __init__(self, running: Running, log: Callable[[str], None]) -> None:
        self._running = running
        self._log = log
        self._alive: dict[str, subprocess.Popen[bytes]] = {}
        #: When the simulated self-test of a guest's firmware ends; only for guests that are in it.
        self._self_tests: dict[str, float] = {}

    def status(self, name: str) -> str:
        """Return ``on`` or ``off``."""
        self.forget_ended()
        return "on" if self._running.guest(name).name in self._alive else "off"

    def on(self, name: str, *, begin: bool = False) -> str:
        """Start a guest unless it runs already.

        :param begin: it is the first start: resume from a saved machine, or install from the key,
            without a self-test.
        """
        guest = self._running.guest(name)
        if self.status(name) == "on":
            return "on"
        argv = [*guest.argv]
        if begin and guest.resume is not None:
            argv += ["-incoming", f"exec:zstd -dcq {guest.resume}"]
        if begin:
            argv += guest.install
        tests = not begin and self._running.self_test_s > 0
        if tests:
            argv.append("-S")
        with (guest.folder / "qemu.err").open("wb") as errors:
            child = subprocess.Popen(
                tied(argv), stdin=subprocess.DEVNULL, stdout=errors, stderr=errors
            )
        self._alive[name] = child
        qemu = process(child.pid)
        if qemu is not None:
            runs.note_process(guest.folder / PROCESS_FILE, qemu)
        self._log(f"{name}: on (process {child.pid})")
        if tests:
            self._self_tests[name] = time.monotonic() + self._running.self_test_s
        keep_pulled(guest)
        return "on"

    def off(self, name: str) -> str:
        """Cut a guest's power; it may be off already."""
        guest = self._running.guest(name)
        if self.status(name) == "on":
            child = self._alive.pop(name)
            self._self_tests.pop(name, None)
            child.kill()
            child.wait()
            self._log(f"{name}: off")
        else:
            self._log(f"{name}: already off")
        (guest.folder / PROCESS_FILE).unlink(missing_ok=True)
        return "off"

    def forget_ended(self) -> None:
        """Log guests whose QEMU ended by itself, and count them as off."""
        for name, child in list(self._alive.items()):
            code = child.poll()
            if code is not None:
                del self._alive[name]
                self._self_tests.pop(name, None)
                guest = self._running.guest(name)
                (guest.folder / PROCESS_FILE).unlink(missing_ok=True)
                self._log(
                    f"{name}: ended by itself ({code}){_last_error(self._running.guest(name))}"
                )

    def start_tested(self) -> None:
        """Start the guests whose self-test has ended."""
        now = time.monotonic()
        for name in [name for name, due in self._self_tests.items() if due <= now]:
            del self._self_tests[name]
            try:
                qmp(self._running.guest(name).sockets / QMP, "cont")
                self._log(f"{name}: starts after its self-test")
            except B2ctError as error:
                self._log(f"{name}: does not start after its self-test: {error}")

    def all_off(self) -> None:
        """Cut the power of every guest."""
        for child in self._alive.values():
            child.kill()
        for name in list(self._alive):
            self._alive[name].wait()
            del self._alive[name]


def _last_error(guest: RunningGuest) -> str:
    errors = (guest.folder / "qemu.err").read_text(errors="replace").strip()
    return f": {errors.splitlines()[-1]}" if errors else ""


def run_action(switch: Switch, running: Running, action: str, name: str) -> str:
    """Run one action and return the answer.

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
        switch.on(name, begin=action == "begin")
    return switch.status(name)


class Keeper:
    """The server for requests, at the TCP port and at the socket."""

    def __init__(self, folder: Path) -> None:
        running = runs.read(folder)
        if running is None:
            raise B2ctError(f"{folder} is not the folder of a lab")
        self._running = running
        self._log_stream = (folder / "keeper.log").open("a", encoding="utf-8")
        self._switch = Switch(running, self._log)
        self._ending = False
        self._selector = selectors.DefaultSelector()
        #: What was received from each client so far.
        self._received: dict[socket.socket, bytes] = {}

    def _log(self, text: str) -> None:
        now = datetime.now().astimezone().isoformat(timespec="milliseconds")
        self._log_stream.write(f"{now} {text}\n")
        self._log_stream.flush()

    def serve(self) -> None:
        """Answer requests until the lab ends; then cut the power of every guest."""
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, self._end)
        fence = socket.create_server(("127.0.0.1", self._running.power_port))
        own = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        control = self._running.sockets / runs.CONTROL
        control.unlink(missing_ok=True)  # a killed keeper leaves it
        own.bind(str(control))
        own.listen(16)
        gateway = self._start_gateway()
        try:
            for listener, is_own in ((fence, False), (own, True)):
                listener.setblocking(False)
                self._selector.register(listener, selectors.EVENT_READ, ("listener", is_own))
            self._log(f"the lab {self._running.name} begins")
            while not self._ending:
                for key, _ in self._selector.select(_LOOK_EVERY_S):
                    kind, is_own = key.data
                    assert isinstance(key.fileobj, socket.socket)
                    if kind == "listener":
                        self._accept(key.fileobj, is_own=is_own)
                    else:
                        self._receive(key.fileobj, is_own=is_own)
                self._switch.forget_ended()
                self._switch.start_tested()
        finally:
            self._switch.all_off()
            if gateway is not None:
                gateway.kill()
                gateway.wait()
            self._log(f"the lab {self._running.name} ends")

    def _start_gateway(self) -> subprocess.Popen[bytes] | None:
        if not self._running.gateway:
            return None
        return subprocess.Popen(tied([*self._running.gateway]), stdin=subprocess.DEVNULL)

    def _end(self, *_: object) -> None:
        self._ending = True

    def _accept(self, listener: socket.socket, *, is_own: bool) -> None:
        with contextlib.suppress(OSError):
            client, _ = listener.accept()
            client.setblocking(False)
            self._received[client] = b""
            self._selector.register(client, selectors.EVENT_READ, ("client", is_own))

    def _receive(self, client: socket.socket, *, is_own: bool) -> None:
        chunk = b""
        with contextlib.suppress(OSError):
            chunk = client.recv(_LONGEST_LINE)
        self._received[client] += chunk
        line, newline, _ = self._received[client].partition(b"\n")
        if newline:
            with contextlib.suppress(OSError):
                client.sendall(self._answer(line.decode(errors="replace"), is_own=is_own))
        if newline or not chunk or len(self._received[client]) > _LONGEST_LINE:
            del self._received[client]
            self._selector.unregister(client)
            client.close()

    def _answer(self, line: str, *, is_own: bool) -> bytes:
        words = line.split()
        if not is_own:
            token = words.pop(0) if words else ""
            if not hmac.compare_digest(token.encode(), self._running.token.encode()):
                self._log("refused: wrong token")
                return b"ERROR wrong token\n"
        action, name = (*words, "", "")[:2]
        if action not in (OWN_ACTIONS if is_own else FENCE_ACTIONS):
            return f"ERROR unknown action {action}\n".encode()
        if action == "end":
            self._ending = True
            return b"OK ending\n"
        begun = time.monotonic()
        try:
            result = run_action(self._switch, self._running, action, name)
        except (B2ctError, OSError) as error:
            self._log(f"{action} {name}: {error}")
            return f"ERROR {error}\n".encode()
        if action not in ("status", "monitor", "list"):
            took = time.monotonic() - begun
            self._log(
                f"{name}: {action} by {'the owner' if is_own else 'a fence agent'}, {took:.2f} s"
            )
        return f"OK {result}\n".encode()


def main() -> None:
    """Run the keeper of a lab until the lab ends."""
    folder = Path(sys.argv[1])
    own = process(int(Path("/proc/self").readlink().name))
    assert own is not None
    runs.note_process(folder / runs.KEEPER_FILE, own)
    Keeper(folder).serve()


if __name__ == "__main__":
    main()
