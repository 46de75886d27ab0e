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
from b2ct.lab.port import send_request
from b2ct.lab.qemu import PORT, QMP
from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.remote.sudo import sudo_reader, sudo_refusal
from b2ct.system.process import Deadline, Process, tied
from b2ct.text import debug
from iso_builder.progress import Progress

#: Time limit for a boot, not counting the time that the VM waits for a CPU.
BOOT_LIMIT_S: Final = 900.0
_REQUEST_TIMEOUT_S: Final = 300.0
_STARTUP_TIMEOUT_S: Final = 60.0
#: Commands share one ssh connection, because a new one takes an emulated guest a second. A hung
#: guest is noticed within a minute.
_SSH_OPTIONS: Final = (
    *("-o", "BatchMode=yes", "-o", "ConnectTimeout=60", "-o", "LogLevel=ERROR"),
    *("-o", "ControlMaster=auto", "-o", "ControlPersist=600"),
    *("-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=4"),
)
_SSH_FAILED: Final = 255
_NO_SESSION: Final = "mux_client_request_session"
#: A marker file in the folder of each guest that has received its identity as a node.
_IDENTITY_APPLIED: Final = "became"
#: A marker file in the folder of each rehearsal server that has installed itself.
INSTALLED_MARKER: Final = "installed"


class Lab:
    """Controls the lab in a folder: its supervisor, and its guests' power, cables and disks."""

    def __init__(self, folder: Path, running: LabDescription) -> None:
        self.folder = folder
        self.running = running
        #: For nodes on which a deployment has made sudo ask for a password.
        self.sudo_password: str | None = None

    @classmethod
    def at(cls, folder: Path) -> Lab | None:
        """Return the lab of a folder, whether it runs or not; None if there is none."""
        description = running.read_description(folder)
        return cls(folder, description) if description is not None else None

    # --- start and end ---------------------------------------------------------------------

    @property
    def supervisor(self) -> Process | None:
        """The lab's supervisor process, or None if it is not running."""
        return running.live_process(self.folder / running.SUPERVISOR_FILE)

    def start_supervisor(self, *, end_with_caller: bool = False) -> None:
        """Start the lab's supervisor process, and wait until it answers. No guest is started.

        :param end_with_caller: end the supervisor when the calling thread ends.
        """
        command = [sys.executable, "-m", supervisor.__name__, str(self.folder)]
        with (self.folder / "keeper.err").open("wb") as error_log:
            child = subprocess.Popen(
                tied(command) if end_with_caller else command,
                stdin=subprocess.DEVNULL,
                stdout=error_log,
                stderr=error_log,
                start_new_session=True,
                cwd="/",
            )
        deadline = time.monotonic() + _STARTUP_TIMEOUT_S
        while True:
            with contextlib.suppress(B2ctError):
                self._ask_supervisor("monitor")
                return
            if child.poll() is not None or time.monotonic() > deadline:
                errors_text = (self.folder / "keeper.err").read_text(errors="replace").strip()
                last_error = errors_text.splitlines()[-1] if errors_text else "it gave no reason"
                raise B2ctError(
                    f"the lab's keeper did not start: {last_error}",
                    "if another program uses its port now: b2ct lab down, then b2ct lab up",
                )
            time.sleep(0.1)

    def start_guests(self, progress: Progress) -> tuple[str, ...]:
        """Power on the guests that are off, wait for ssh, and return those guests' names.

        A new guest is a generic VM, which first gets its node's identity (name, network, accounts).
        The supervisor's ``begin`` is that first start, which may resume a saved VM. A lab with a
        ``gateway`` is a rehearsal, whose servers were installed and need no identity.
        """
        guests = self.running.guests
        powered_off = [guest for guest in guests if self.power(guest.name, "status") == "off"]
        if self.running.gateway:
            return self._start_installed(powered_off, progress)
        new_guests = [guest for guest in guests if not (guest.folder / _IDENTITY_APPLIED).exists()]
        for guest in powered_off:
            self._ask_supervisor("begin" if guest in new_guests else "on", guest.name)
        started = [guest for guest in guests if guest in powered_off or guest in new_guests]
        if started:
            self._run_for_each("booting", started, self.await_boot, progress)
            self._run_for_each("becoming the nodes", new_guests, self._apply_identity, progress)
            self._run_for_each("waiting for ssh", started, self.await_ssh, progress)
            self._run_for_each("opening the journals", new_guests, self._restart_journal, progress)
        return tuple(guest.name for guest in powered_off)

    def _start_installed(
        self, powered_off: list[RunningGuest], progress: Progress
    ) -> tuple[str, ...]:
        """Power on a rehearsal's servers, wait for ssh, and return the names of those started.

        They were installed like real servers, so they have no lab agent that could report the boot.
        Raise an error if one of them is not installed yet.
        """
        not_installed = [
            guest.name for guest in powered_off if not (guest.folder / INSTALLED_MARKER).exists()
        ]
        if not_installed:
            raise B2ctError(
                f"{' and '.join(not_installed)} is not installed yet",
                "continue with: b2ct rehearse SITE",
            )
        for guest in powered_off:
            self.power(guest.name, "on")
        self._run_for_each(
            "waiting for ssh", list(self.running.guests), self._await_installed, progress
        )
        return tuple(guest.name for guest in powered_off)

    def _await_installed(self, guest: RunningGuest) -> None:
        """Record the host key that a server generated, and wait until it accepts ssh logins."""
        known_hosts = self.folder / inventory.KNOWN_HOSTS
        lines = known_hosts.read_text().splitlines() if known_hosts.exists() else []
        if not any(line.startswith(f"{guest.name} ") for line in lines):
            with known_hosts.open("a") as stream:
                stream.write(f"{guest.name} {self._scan_host_key(guest)}\n")
        self.await_ssh(guest)

    def _scan_host_key(self, guest: RunningGuest) -> str:
        """Return a server's ssh host key, trusting whatever answers on its loopback port."""
        keyscan_argv = [
            "ssh-keyscan",
            "-T",
            "60",
            "-t",
            "ed25519",
            "-p",
            str(guest.ssh_port),
            "127.0.0.1",
        ]
        deadline = self.deadline(guest, BOOT_LIMIT_S)
        while not deadline.over:
            result = subprocess.run(keyscan_argv, capture_output=True, text=True, check=False)
            for line in result.stdout.splitlines():
                if not line.startswith("#"):
                    return line.partition(" ")[2]
            time.sleep(0.5)
        raise B2ctError(
            f"{guest.name} is installed, but does not answer over ssh",
            f"see its console: {guest.folder}/console.log",
        )

    def _run_for_each(
        self,
        label: str,
        guests: list[RunningGuest],
        action: Callable[[RunningGuest], None],
        progress: Progress,
    ) -> None:
        """Run ``action`` for all guests in parallel, and report progress under ``label``."""
        if not guests:
            return
        progress(label, 0, len(guests))
        with ThreadPoolExecutor(len(guests)) as pool:
            for finished, _ in enumerate(pool.map(action, guests), 1):
                progress(label, finished, len(guests))

    def await_boot(self, guest: RunningGuest) -> None:
        """Wait until a guest has booted."""
        self._await_running(guest)
        deadline = self.deadline(guest, BOOT_LIMIT_S)
        send_request(
            guest.sockets / PORT, {"do": "hello"}, deadline, activity=f"{guest.name} boots"
        )

    def deadline(self, guest: RunningGuest, limit_s: float) -> Deadline:
        """Return a deadline for a guest that is extended while its QEMU waits for a CPU."""
        return Deadline(limit_s, lambda: self.process(guest.name))

    def _await_running(self, guest: RunningGuest) -> None:
        """Wait until QEMU reports the guest as running, and raise if it exits or times out.

        A guest that resumes from a saved VM comes up paused, and is unpaused here.
        """
        deadline = time.monotonic() + _STARTUP_TIMEOUT_S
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

    def _apply_identity(self, guest: RunningGuest) -> None:
        """Turn a generic guest into its node, by sending its name, network files and accounts.

        It also gets a random seed and the time, because it may have resumed from a saved VM. A
        marker file records that this was done.
        """
        identity = json.loads((guest.folder / IDENTITY_FILE).read_text())
        identity["seed"] = secrets.token_hex(64)
        identity["clock"] = time.time()
        request = {"do": "become", "identity": identity}
        deadline = self.deadline(guest, _REQUEST_TIMEOUT_S)
        activity = f"{guest.name} becomes a node of the lab"
        send_request(guest.sockets / PORT, request, deadline, activity=activity)
        (guest.folder / _IDENTITY_APPLIED).touch()

    def _restart_journal(self, guest: RunningGuest) -> None:
        """Restart journald on a new node: the open journal belongs to the saved VM."""
        result = self.run(guest.name, "systemctl restart systemd-journald")
        if result.returncode != 0:
            raise B2ctError(f"{guest.name}: its journal cannot be opened: {result.stderr.strip()}")

    def await_ssh(self, guest: RunningGuest, limit_s: float = BOOT_LIMIT_S) -> None:
        """Wait until a guest accepts ssh logins and runs a command as root.

        If sudo refuses, raise at once, because waiting would not help.
        """
        deadline = self.deadline(guest, limit_s)
        while True:
            try:
                result = self.run(guest.name, "true", limit_s=min(limit_s, _REQUEST_TIMEOUT_S))
                reason = result.stderr.strip()
            except B2ctError as error:
                reason = error.message
            else:
                if result.returncode == 0:
                    return
            if refusal := sudo_refusal(reason):
                hint = "use -K with b2ct rehearse; b2ct lab needs base_sudo_nopasswd: true"
                raise B2ctError(f"{guest.name}: {refusal.reason}", hint)
            if deadline.over:
                raise B2ctError(f"{guest.name} does not answer over ssh: {reason}")
            time.sleep(0.5)

    def down(self) -> None:
        """End every process of the lab, and delete its files."""
        supervisor_process = self.supervisor
        if supervisor_process is not None:
            with contextlib.suppress(B2ctError):
                self._ask_supervisor("end")
            deadline = time.monotonic() + 20
            while supervisor_process.alive and time.monotonic() < deadline:
                time.sleep(0.05)
            supervisor_process.kill()
        for guest in self.running.guests:
            if leftover_qemu := self.process(guest.name):
                leftover_qemu.kill()
        shutil.rmtree(self.running.sockets, ignore_errors=True)
        shutil.rmtree(self.folder, ignore_errors=True)

    # --- power and cables --------------------------------------------------------------------

    def power(self, name: str, action: str) -> str:
        """Send a power ``action`` for a guest to the lab's supervisor, and return its reply.

        The actions are ``on``, ``off`` (at once, without a shutdown), ``reboot`` and ``status``. A
        guest's first start is ``begin``, which :meth:`start_guests` sends. An unknown ``name``
        raises an error.
        """
        self.running.guest(name)
        return self._ask_supervisor(action, name)

    def pull(self, name: str, card: str) -> None:
        """Pull the cable of a NIC; it stays pulled when the guest is powered on again."""
        set_cable(self.running.guest(name), card, up=False)

    def plug(self, name: str, card: str) -> None:
        """Plug the cable of a NIC back in."""
        set_cable(self.running.guest(name), card, up=True)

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
        failing_node = {
            "driver": "blkdebug",
            "node-name": f"{disk}-bad",
            "image": f"{disk}-file",
            "inject-error": [
                {"event": "none", "iotype": io_type, "errno": 5, "once": False, "immediately": True}
                # Not "flush": QEMU must flush the disk before it can be repaired again.
                for io_type in ("read", "write", "discard", "write-zeroes")
            ],
        }
        self.monitor(name, "blockdev-add", **failing_node)
        self._set_backing_node(name, disk, f"{disk}-bad")

    def mend_disk(self, name: str, disk: str) -> None:
        """Repair a disk that :meth:`break_disk` has broken."""
        self._set_backing_node(name, disk, f"{disk}-file")
        self.monitor(name, "blockdev-del", **{"node-name": f"{disk}-bad"})

    def _set_backing_node(self, name: str, disk: str, block_node: str) -> None:
        """Reopen a guest's disk on top of another QEMU block node."""
        option = {"driver": "raw", "node-name": disk, "file": block_node}
        self.monitor(name, "blockdev-reopen", options=[option])

    def monitor(self, name: str, command: str, **arguments: Any) -> Any:  # noqa: ANN401 - JSON
        """Run a command of QEMU's monitor."""
        return qmp(self.running.guest(name).sockets / QMP, command, **arguments)

    def process(self, name: str) -> Process | None:
        """Return the process of a guest's QEMU, if it runs."""
        return running.live_process(self.running.guest(name).folder / supervisor.PROCESS_FILE)

    # --- ssh, and requests to the supervisor -------------------------------------------------

    def ssh_argv(self, name: str) -> list[str]:
        """Return the ssh command for a node; a remote command may be appended."""
        guest = self.running.guest(name)
        key = str(self.folder / inventory.KEY_FILE)
        options = inventory.ssh_options(self.folder, guest)
        return ["ssh", *options, "-i", key, "-l", self.running.user, name]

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
                    result = subprocess.run(
                        [*argv, "--", shlex.join(script)],
                        input=stdin,
                        stdin=subprocess.DEVNULL if stdin is None else None,
                        capture_output=True,
                        text=True,
                        timeout=limit_s,
                        check=False,
                    )
                    call.outcome = f"exit code {result.returncode}"
                # Try again if the shared connection has just ended: the command did not run.
                if result.returncode != _SSH_FAILED or _NO_SESSION not in result.stderr:
                    break
            return result
        except subprocess.TimeoutExpired:
            raise B2ctError(f"{name}: still running after {limit_s:.0f} s: {command}") from None

    def _ask_supervisor(self, action: str, name: str = "") -> str:
        """Send an action, for the guest ``name`` if given, to the lab's supervisor process.

        Return the reply's text after ``OK``, and raise :class:`B2ctError` for any other reply.
        """
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
                connection.settimeout(60)
                connection.connect(str(self.running.sockets / running.CONTROL_SOCKET))
                connection.sendall(f"{action} {name}\n".encode())
                with connection.makefile("r", encoding="utf-8") as stream:
                    status, _, answer = stream.readline().strip().partition(" ")
        except OSError as error:
            raise B2ctError(
                f"the lab {self.running.name} does not run ({error.strerror or error})",
                "start it with: b2ct lab up SITE",
            ) from error
        if status != "OK":
            raise B2ctError(answer or "the lab's keeper gave no answer")
        return answer
