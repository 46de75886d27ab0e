"""Control a running lab: power, cables and disks of its guests, and commands on them."""

from __future__ import annotations

import contextlib
import json
import secrets
import shlex
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.lab import inventory, running, supervisor
from b2ct.lab.cables import set_cable
from b2ct.lab.make import IDENTITY_FILE
from b2ct.lab.monitor import qmp
from b2ct.lab.port import ask
from b2ct.lab.qemu import PORT, QMP
from b2ct.lab.running import Running, RunningGuest
from b2ct.remote.sudo import sudo_reader, sudo_refusal
from b2ct.system.process import Deadline, Process, tied
from b2ct.text import debug
from iso_builder import aliases
from iso_builder.progress import Progress

#: Time limit for a boot, without the time for which the machine waits for a processor.
BOOT_LIMIT_S: Final = 900.0
_TELL_LIMIT_S: Final = 300.0
_KEEPER_LIMIT_S: Final = 60.0
#: Options of a connection that many commands share, because a new one takes an emulated guest a
#: second. A guest that hangs is noticed within a minute.
_SSH_OPTIONS: Final = (
    *("-o", "BatchMode=yes", "-o", "ConnectTimeout=60", "-o", "LogLevel=ERROR"),
    *("-o", "ControlMaster=auto", "-o", "ControlPersist=600"),
    *("-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=4"),
)
_SSH_FAILED: Final = 255
_NO_SESSION: Final = "mux_client_request_session"
#: A file in the folder of each guest that has its identity as a node of the site.
_BECAME: Final = "became"
#: The same for a server that has installed itself.
INSTALLED: Final = "installed"


class Lab:
    """The lab in a folder."""

    def __init__(self, folder: Path, running: Running) -> None:
        self.folder = folder
        self.running = running
        #: For nodes on which a deployment has made sudo ask for a password.
        self.sudo_password: str | None = None

    @classmethod
    def at(cls, folder: Path) -> Lab | None:
        """Return the lab of a folder, whether it runs or not; None if there is none."""
        description = running.read(folder)
        return cls(folder, description) if description is not None else None

    # --- start and end ---------------------------------------------------------------------

    @property
    def keeper(self) -> Process | None:
        """The main process of the lab, if it runs."""
        process = running.noted_process(self.folder / running.KEEPER_FILE)
        return process if process is not None and process.alive else None

    def start_keeper(self, *, with_me: bool = False) -> None:
        """Start the main process of the lab; all guests are still off.

        :param with_me: end it with the calling thread.
        """
        command = [sys.executable, "-m", supervisor.__name__, str(self.folder)]
        with (self.folder / "keeper.err").open("wb") as errors:
            child = subprocess.Popen(
                tied(command) if with_me else command,
                stdin=subprocess.DEVNULL,
                stdout=errors,
                stderr=errors,
                start_new_session=True,
                cwd="/",
            )
        deadline = time.monotonic() + _KEEPER_LIMIT_S
        while True:
            with contextlib.suppress(B2ctError):
                self._keeper("monitor")
                return
            if child.poll() is not None or time.monotonic() > deadline:
                errors_text = (self.folder / "keeper.err").read_text(errors="replace").strip()
                last = errors_text.splitlines()[-1] if errors_text else "it gave no reason"
                raise B2ctError(
                    f"the lab's keeper did not start: {last}",
                    "if another program uses its port now: b2ct lab down, then b2ct lab up",
                )
            time.sleep(0.1)

    def begin(self, progress: Progress) -> tuple[str, ...]:
        """Start all guests that are off, and give each new guest its identity.

        :return: the nodes that were started.
        """
        off = [one for one in self.running.guests if self.power(one.name, "status") == "off"]
        if self.running.gateway:
            return self._begin_installed(off, progress)
        new = [one for one in self.running.guests if not (one.folder / _BECAME).exists()]
        for guest in off:
            self._keeper("begin" if guest in new else "on", guest.name)
        started = [guest for guest in self.running.guests if guest in off or guest in new]
        if started:
            self._each("booting", started, self.greet, progress)
            self._each("becoming the nodes", new, self._become, progress)
            self._each("waiting for ssh", started, self.await_ssh, progress)
            self._each("opening the journals", new, self._open_journal, progress)
        return tuple(guest.name for guest in off)

    def _begin_installed(self, off: list[RunningGuest], progress: Progress) -> tuple[str, ...]:
        """Start servers that have installed themselves: the lab has no program in them."""
        missing = [guest.name for guest in off if not (guest.folder / INSTALLED).exists()]
        if missing:
            raise B2ctError(
                f"{' and '.join(missing)} is not installed yet", "continue with: b2ct rehearse SITE"
            )
        for guest in off:
            self.power(guest.name, "on")
        self._each("waiting for ssh", list(self.running.guests), self._await_installed, progress)
        return tuple(guest.name for guest in off)

    def _await_installed(self, guest: RunningGuest) -> None:
        """Wait until a server accepts ssh logins, with the host key that it has made itself."""
        known = self.folder / inventory.KNOWN_HOSTS
        lines = known.read_text().splitlines() if known.exists() else []
        if not any(line.startswith(f"{guest.name} ") for line in lines):
            with known.open("a") as stream:
                stream.write(f"{guest.name} {self._host_key(guest)}\n")
        self.await_ssh(guest)

    def _host_key(self, guest: RunningGuest) -> str:
        """Return the ssh host key of a server. Its port on the loopback identifies it."""
        scan = ["ssh-keyscan", "-T", "60", "-t", "ed25519", "-p", str(guest.ssh_port), "127.0.0.1"]
        deadline = self.deadline(guest, BOOT_LIMIT_S)
        while not deadline.over:
            done = subprocess.run(scan, capture_output=True, text=True, check=False)
            for line in done.stdout.splitlines():
                if not line.startswith("#"):
                    return line.partition(" ")[2]
            time.sleep(0.5)
        raise B2ctError(
            f"{guest.name} is installed, but does not answer over ssh",
            f"see its console: {guest.folder}/console.log",
        )

    def _each(
        self,
        what: str,
        guests: list[RunningGuest],
        work: Callable[[RunningGuest], None],
        progress: Progress,
    ) -> None:
        if not guests:
            return
        progress(what, 0, len(guests))
        with ThreadPoolExecutor(len(guests)) as pool:
            for done, _ in enumerate(pool.map(work, guests), 1):
                progress(what, done, len(guests))

    def greet(self, guest: RunningGuest) -> None:
        """Wait until a guest has booted."""
        self._resumed(guest)
        deadline = self.deadline(guest, BOOT_LIMIT_S)
        ask(guest.sockets / PORT, {"do": "hello"}, deadline, what=f"{guest.name} boots")

    def deadline(self, guest: RunningGuest, limit_s: float) -> Deadline:
        """Return a time limit for a guest, which a busy host makes longer."""
        return Deadline(limit_s, lambda: self.process(guest.name))

    def _resumed(self, guest: RunningGuest) -> None:
        """Wait for QEMU's monitor, and continue a machine that was saved."""
        deadline = time.monotonic() + _KEEPER_LIMIT_S
        while True:
            try:
                state = qmp(guest.sockets / QMP, "query-status")["status"]
            except B2ctError as error:
                if self.power(guest.name, "status") == "off":
                    errors = (guest.folder / "qemu.err").read_text(errors="replace").strip()
                    raise B2ctError(f"{guest.name}: QEMU ended: {errors}") from None
                state = f"not answering ({error.message})"
            if state == "running":
                return
            if state == "paused" and guest.resume is not None:
                qmp(guest.sockets / QMP, "cont")
            elif time.monotonic() > deadline:
                raise B2ctError(f"{guest.name} does not start: it is {state}")
            time.sleep(0.1)

    def _become(self, guest: RunningGuest) -> None:
        identity = json.loads((guest.folder / IDENTITY_FILE).read_text())
        identity["seed"] = secrets.token_hex(64)
        identity["clock"] = time.time()
        request = {"do": "become", "identity": identity}
        what = f"{guest.name} becomes a node of the lab"
        ask(guest.sockets / PORT, request, self.deadline(guest, _TELL_LIMIT_S), what=what)
        (guest.folder / _BECAME).touch()

    def _open_journal(self, guest: RunningGuest) -> None:
        """Start a new journal on a new node: the old one belongs to the machine that was saved."""
        done = self.run(guest.name, "systemctl restart systemd-journald")
        if done.returncode != 0:
            raise B2ctError(f"{guest.name}: its journal cannot be opened: {done.stderr.strip()}")

    def await_ssh(self, guest: RunningGuest, limit_s: float = BOOT_LIMIT_S) -> None:
        """Wait until a guest accepts ssh logins."""
        deadline = self.deadline(guest, limit_s)
        while True:
            try:
                done = self.run(guest.name, "true", limit_s=min(limit_s, _TELL_LIMIT_S))
                reason = done.stderr.strip()
            except B2ctError as error:
                reason = error.message
            else:
                if done.returncode == 0:
                    return
            if refusal := sudo_refusal(reason):
                hint = "use -K with b2ct rehearse; b2ct lab needs base_sudo_nopasswd: true"
                raise B2ctError(f"{guest.name}: {refusal[0]}", hint)
            if deadline.over:
                raise B2ctError(f"{guest.name} does not answer over ssh: {reason}")
            time.sleep(0.5)

    def down(self) -> None:
        """End every process of the lab, and delete its files."""
        main_process = self.keeper
        if main_process is not None:
            with contextlib.suppress(B2ctError):
                self._keeper("end")
            deadline = time.monotonic() + 20
            while main_process.alive and time.monotonic() < deadline:
                time.sleep(0.05)
            main_process.kill()
        for guest in self.running.guests:
            left = running.noted_process(guest.folder / supervisor.PROCESS_FILE)
            if left is not None:
                left.kill()
        shutil.rmtree(self.running.sockets, ignore_errors=True)
        shutil.rmtree(self.folder, ignore_errors=True)

    # --- power and cables --------------------------------------------------------------------

    def power(self, name: str, action: str) -> str:
        """Switch a guest ``on``, ``off`` (at once) or ``reboot`` it; or return its ``status``.

        ``begin`` is its first start; see :mod:`b2ct.lab.keeper`.
        """
        self.running.guest(name)
        return self._keeper(action, name)

    def pull(self, name: str, card: str) -> None:
        """Pull the cable of a network card; it stays pulled when the guest is powered on again."""
        self._link(name, card, up=False)

    def plug(self, name: str, card: str) -> None:
        """Plug in the cable of a network card again."""
        self._link(name, card, up=True)

    def _link(self, name: str, card: str, *, up: bool) -> None:
        set_cable(self.running.guest(name), card, up=up)

    def freeze(self, name: str) -> None:
        """Stop a guest's processors: its power is on, but it does nothing."""
        self.monitor(name, "stop")

    def thaw(self, name: str) -> None:
        """Start the processors of a frozen guest again."""
        self.monitor(name, "cont")

    def break_disk(self, name: str, disk: str) -> None:
        """Make every read and write of a disk fail; its name is ``own`` or ``LUN-pathN``.

        To break a single path of a LUN is like pulling one cable of the SAN.
        """
        bad = {
            "driver": "blkdebug",
            "node-name": f"{disk}-bad",
            "image": f"{disk}-file",
            "inject-error": [
                {"event": "none", "iotype": kind, "errno": 5, "once": False, "immediately": True}
                # Not "flush": QEMU must flush the disk before it can be repaired again.
                for kind in ("read", "write", "discard", "write-zeroes")
            ],
        }
        self.monitor(name, "blockdev-add", **bad)
        self._reopen(name, disk, f"{disk}-bad")

    def mend_disk(self, name: str, disk: str) -> None:
        """Let a broken disk work again."""
        self._reopen(name, disk, f"{disk}-file")
        self.monitor(name, "blockdev-del", **{"node-name": f"{disk}-bad"})

    def _reopen(self, name: str, disk: str, below: str) -> None:
        option = {"driver": "raw", "node-name": disk, "file": below}
        self.monitor(name, "blockdev-reopen", options=[option])

    def monitor(self, name: str, command: str, **arguments: Any) -> Any:  # noqa: ANN401 - JSON
        """Run a command of QEMU's monitor."""
        return qmp(self.running.guest(name).sockets / QMP, command, **arguments)

    def process(self, name: str) -> Process | None:
        """Return the process of a guest's QEMU, if it runs."""
        file = self.running.guest(name).folder / supervisor.PROCESS_FILE
        process = running.noted_process(file)
        return process if process is not None and process.alive else None

    # --- ssh, and requests to the keeper -----------------------------------------------------

    def ssh_argv(self, name: str, user: str | None = None) -> list[str]:
        """Return the ssh command for a node; a remote command may be appended."""
        guest = self.running.guest(name)
        key = str(self.folder / inventory.KEY_FILE)
        options = inventory.ssh_options(self.folder, guest)
        return ["ssh", *options, "-i", key, "-l", user or self.running.user, name]

    def run(
        self, name: str, command: str, *, limit_s: float = 300, stdin: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a shell command on a node as root; ``stdin`` is its input.

        :raises B2ctError: it did not end in time.
        """
        argv = self.ssh_argv(name)
        argv[1:1] = [*_SSH_OPTIONS, "-o", f"ControlPath={self.running.sockets / name}.ssh"]
        script, password_lines = sudo_reader(command, self.sudo_password)
        if password_lines:
            stdin = password_lines + (stdin or "")
        try:
            for _ in range(2):
                with debug.timed("ssh", name, command) as call:
                    done = subprocess.run(
                        [*argv, "--", shlex.join(script)],
                        input=stdin,
                        stdin=subprocess.DEVNULL if stdin is None else None,
                        capture_output=True,
                        text=True,
                        timeout=limit_s,
                        check=False,
                    )
                    call.outcome = f"exit code {done.returncode}"
                # Try again if the shared connection has just ended: the command did not run.
                if done.returncode != _SSH_FAILED or _NO_SESSION not in done.stderr:
                    break
            return done
        except subprocess.TimeoutExpired:
            raise B2ctError(f"{name}: still running after {limit_s:.0f} s: {command}") from None

    def _keeper(self, action: str, name: str = "") -> str:
        """Send a request to the lab's keeper, and return its answer."""
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as link:
                link.settimeout(60)
                link.connect(str(self.running.sockets / running.CONTROL))
                link.sendall(f"{action} {name}\n".encode())
                with link.makefile("r", encoding="utf-8") as stream:
                    verdict, _, answer = stream.readline().strip().partition(" ")
        except OSError as error:
            raise B2ctError(
                f"the lab {self.running.name} does not run ({error.strerror or error})",
                "start it with: b2ct lab up SITE",
            ) from error
        if verdict != "OK":
            raise B2ctError(answer or "the lab's keeper gave no answer")
        return answer


# Written by tools/old-names: change b2ct/compat/old_names.py.
aliases.old_argument(Lab, "run", "typed", "stdin")
