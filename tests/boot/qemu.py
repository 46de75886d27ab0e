"""QEMU VMs for tests: start them, follow their serial console, and always stop them.

Describe a VM with a ``VmSpec``, and run it in a ``with QemuVm(spec, folder) as vm`` block. There,
``vm.wait_for`` waits for console output, ``vm.send`` types on the console, and ``vm.wait_exit``
waits for the VM to power off.

Emulation (TCG) is the default: /dev/kvm may exist and yet run no guest. ``B2CT_TEST_ACCEL=kvm``
uses it where it works.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Self

from b2ct.errors import B2ctError
from b2ct.lab import monitor
from b2ct.lab.make import free_ports
from b2ct.system.process import Deadline, process, tied

#: "uefi-secure" enforces Secure Boot with the keys that servers are delivered with.
Firmware = Literal["bios", "uefi", "uefi-secure"]
#: "ssd" is a SATA disk that reports itself as non-rotational.
Bus = Literal["ahci-cd", "scsi-cd", "usb", "virtio", "ahci", "ssd", "nvme"]

OVMF = Path("/usr/share/OVMF")
_PLAIN_OVMF = ("OVMF_CODE_4M.fd", "OVMF_VARS_4M.fd")
#: How often the console log is polled, in seconds.
_POLL_INTERVAL_S = 0.2
_START_LIMIT_S = 120
#: Callbacks for each VM that has ended; a test run uses them to add up its VMs' CPU time.
on_end: list[Callable[[QemuVm], None]] = []
#: The emulated CPU model. Features that programs prefer because they are fast on real CPUs (AVX,
#: fast string moves) are slow here. Without RDRAND, an installer can wait minutes for entropy.
#: CMPXCHG16B is off for the reason given in b2ct/lab/qemu.py.
_CPU = "qemu64,+rdrand,+rdseed,-cx16"
_CLOCK_TICKS = os.sysconf("SC_CLK_TCK")


class VmError(Exception):
    """A VM did not start, did not print the expected output, or did not stop."""


@dataclass(frozen=True)
class Drive:
    """A medium or disk. ``boot`` makes it boot first; writes are lost unless ``keep_writes``."""

    path: Path
    bus: Bus
    boot: bool = False
    serial: str = ""
    format: Literal["raw", "qcow2"] = "raw"
    keep_writes: bool = False


@dataclass(frozen=True)
class Network:
    """A NIC on a user-mode network. ``restrict`` blocks all traffic except ``forwards``.

    ``forwards`` are pairs of a port on the host's loopback and a TCP port of the guest at
    ``address`` (default: the first address of QEMU's DHCP). ``options`` are extra options of the
    network, such as ``net=…``.
    """

    restrict: bool = True
    forwards: tuple[tuple[int, int], ...] = ()
    mac: str = "52:54:00:b2:c7:01"
    address: str = ""
    options: str = ""


@dataclass(frozen=True)
class VmSpec:
    """The configuration of a VM; ``extra`` holds additional QEMU arguments.

    ``cpu`` is the emulated CPU model, if the default does not suffice. ``efi_variables`` is the
    file that keeps the UEFI variables for a VM that is started again.
    """

    name: str
    firmware: Firmware = "bios"
    drives: tuple[Drive, ...] = ()
    networks: tuple[Network, ...] = ()
    memory_mib: int = 512
    cpus: int = 1
    kernel: Path | None = None
    initrd: Path | None = None
    append: str = ""
    cpu: str = _CPU
    efi_variables: Path | None = None
    extra: tuple[str, ...] = ()


class QemuVm:
    """A running QEMU VM. Leaving the ``with`` block always kills its process.

    ``folder`` receives ``console.log``, ``qemu.pid``, ``qemu.err`` and, when a wait fails,
    ``screen.png``.
    """

    def __init__(self, spec: VmSpec, folder: Path) -> None:
        self.spec = spec
        self.folder = folder / spec.name
        self.console_log = self.folder / "console.log"
        #: CPU seconds that the VM used; set when it has ended.
        self.cpu_s = 0.0
        self.wall_s = 0.0
        self._process: subprocess.Popen[bytes] | None = None
        self._sockets: Path | None = None
        self._serial: socket.socket | None = None
        self._started = 0.0

    # --- life cycle ---------------------------------------------------------------------

    def __enter__(self) -> Self:
        self.folder.mkdir(parents=True, exist_ok=True)
        # Socket names are limited to 107 bytes, which a test's folder may exceed.
        self._sockets = Path(tempfile.mkdtemp(prefix="b2ct-vm-"))
        try:
            self._start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.kill()

    def _start(self) -> None:
        """Start QEMU, and wait until its monitor answers."""
        # The VM must not outlive a killed test run.
        argv = tied(self._command_line())
        self._started = time.monotonic()
        with (self.folder / "qemu.err").open("wb") as errors:
            self._process = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=errors, stderr=errors
            )
        deadline = self.deadline(_START_LIMIT_S)
        while True:
            # The sockets exist before the devices are created; the monitor answers only afterwards.
            if self._socket_path("serial").exists() and self._socket_path("qmp").exists():
                with contextlib.suppress(VmError):
                    self.qmp("query-status")
                    return
            if self.ended() or deadline.over:
                raise VmError(f"QEMU did not start: {self._qemu_errors()}")
            time.sleep(0.05)

    def kill(self) -> None:
        """Kill QEMU if it is still running, and remove its sockets."""
        if self._serial:
            with contextlib.suppress(OSError):
                self._serial.shutdown(socket.SHUT_RDWR)
            self._serial.close()
            self._serial = None
        if self._process and self._process.returncode is None:
            if not self.ended():
                self._process.send_signal(signal.SIGKILL)
            self._reap()
        if self._sockets:
            shutil.rmtree(self._sockets, ignore_errors=True)
            self._sockets = None

    def ended(self) -> bool:
        """Return whether the process has ended; it stays a zombie until :meth:`_reap`."""
        if self._process is None or self._process.returncode is not None:
            return True
        options = os.WEXITED | os.WNOWAIT | os.WNOHANG
        return os.waitid(os.P_PID, self._process.pid, options) is not None

    def _reap(self) -> None:
        """Record the CPU and wall time of the ended process, reap it, and call ``on_end``.

        The times are read from /proc while the process is still a zombie; the two fields are utime
        and stime.
        """
        assert self._process
        if self._process.returncode is not None:
            return
        os.waitid(os.P_PID, self._process.pid, os.WEXITED | os.WNOWAIT)
        stat = Path(f"/proc/{self._process.pid}/stat").read_text().rpartition(")")[2].split()
        self.cpu_s = (int(stat[11]) + int(stat[12])) / _CLOCK_TICKS
        self.wall_s = time.monotonic() - self._started
        self._process.wait()
        for listener in on_end:
            listener(self)

    # --- time ---------------------------------------------------------------------------

    def deadline(self, limit_s: float) -> Deadline:
        """Return the end of a time limit that starts now."""
        assert self._process
        return Deadline(limit_s, functools.partial(process, self._process.pid))

    def run_for(self, seconds: float) -> None:
        """Let the guest run for some seconds, for work that it does not report."""
        deadline = self.deadline(seconds)
        while not deadline.over and not self.ended():
            time.sleep(0.05)

    # --- console ------------------------------------------------------------------------

    @property
    def console(self) -> str:
        """Everything printed on the first serial port so far."""
        if not self.console_log.exists():
            return ""
        return self.console_log.read_bytes().decode("utf-8", "replace")

    def wait_for(self, pattern: str, *, limit_s: float) -> re.Match[str]:
        """Wait until the console matches ``pattern`` (re.MULTILINE) and return the match.

        The whole console output is searched, also a last time after the VM has ended. While a
        client is connected (after ``send``), QEMU's serial port sometimes sends a character twice,
        so repeated characters are then collapsed in both the pattern and the output.
        """
        expression = re.compile(pattern, re.MULTILINE)
        collapsed_pattern = re.compile(_collapse_repeats(pattern), re.MULTILINE)
        deadline = self.deadline(limit_s)
        while True:
            ended = self.ended()
            match = expression.search(self.console)
            if match is None and self._serial:
                match = collapsed_pattern.search(_collapse_repeats(self.console))
            if match:
                return match
            if ended:
                raise VmError(self._failure_message(f"ended without printing {pattern!r}"))
            if deadline.over:
                self._save_screenshot()
                raise VmError(
                    self._failure_message(f"did not print {pattern!r} in {limit_s:.0f} s")
                )
            time.sleep(_POLL_INTERVAL_S)

    def wait_exit(self, *, limit_s: float) -> None:
        """Wait until the VM has powered itself off, and check QEMU's exit code."""
        deadline = self.deadline(limit_s)
        while not self.ended():
            if deadline.over:
                self._save_screenshot()
                raise VmError(self._failure_message(f"was still running after {limit_s:.0f} s"))
            time.sleep(_POLL_INTERVAL_S)
        self._reap()
        assert self._process
        if self._process.returncode != 0:
            raise VmError(self._failure_message(f"QEMU ended with {self._process.returncode}"))

    def send(self, text: str) -> None:
        """Type ``text`` on the serial console."""
        if self._serial is None:
            self._serial = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            self._serial.connect(str(self._socket_path("serial")))
            # QEMU sends byte by byte, and about 280 unread bytes block the guest's output.
            threading.Thread(target=_discard_input, args=(self._serial,), daemon=True).start()
        self._serial.sendall(text.encode())

    # --- monitor ------------------------------------------------------------------------

    def qmp(self, command: str, **arguments: Any) -> Any:
        """Run one QMP command and return its result."""
        try:
            return monitor.qmp(self._socket_path("qmp"), command, **arguments)
        except B2ctError as error:
            raise VmError(f"{command}: {error.message}") from error

    def screenshot(self, target: Path) -> Path:
        """Save the first screen as PNG."""
        self.qmp("screendump", filename=str(target.absolute()), format="png")
        return target

    # --- details ------------------------------------------------------------------------

    def _save_screenshot(self) -> None:
        with contextlib.suppress(VmError):
            self.screenshot(self.folder / "screen.png")

    def _failure_message(self, problem: str) -> str:
        """Return an error message with QEMU's errors and the end of the console output."""
        tail = "\n".join(self.console.splitlines()[-25:])
        return (
            f"{self.spec.name}: {problem}\n{self._qemu_errors()}\nend of"
            f" {self.console_log}:\n{tail}"
        )

    def _qemu_errors(self) -> str:
        return (self.folder / "qemu.err").read_text(errors="replace").strip()

    def _socket_path(self, name: str) -> Path:
        assert self._sockets
        return self._sockets / name

    def _command_line(self) -> list[str]:
        """Return QEMU's command line for the VM, with sockets for the serial console and QMP."""
        spec = self.spec
        accel = os.environ.get("B2CT_TEST_ACCEL", "tcg")
        argv = ["qemu-system-x86_64", "-name", spec.name, "-nodefaults", "-no-reboot"]
        emulated = accel == "tcg"
        argv += ["-machine", "q35", "-cpu", spec.cpu if emulated else "max", "-smp", str(spec.cpus)]
        argv += ["-accel", "tcg,thread=multi" if emulated else accel]
        argv += ["-m", str(spec.memory_mib), "-display", "none", "-device", "VGA"]
        argv += ["-device", "virtio-rng-pci", "-pidfile", str(self.folder / "qemu.pid")]
        for name in ("serial", "qmp"):
            channel = f"socket,id={name},path={self._socket_path(name)},server=on,wait=off"
            argv += ["-chardev", channel + f",logfile={self.console_log}" * (name == "serial")]
        argv += ["-serial", "chardev:serial", "-mon", "chardev=qmp,mode=control"]
        argv += self._firmware_arguments()
        # Controllers must be declared before the devices attached to them.
        if any(drive.bus == "usb" for drive in spec.drives):
            argv += ["-device", "qemu-xhci,id=xhci"]
        if any(drive.bus == "scsi-cd" for drive in spec.drives):
            argv += ["-device", "virtio-scsi-pci,id=scsi"]
        for index, drive in enumerate(spec.drives):
            argv += _drive_arguments(index, drive)
        for index, network in enumerate(spec.networks):
            argv += _network_arguments(index, network)
        if spec.kernel:
            argv += ["-kernel", str(spec.kernel), "-append", spec.append]
            argv += ["-initrd", str(spec.initrd)] if spec.initrd else []
        return [*argv, *spec.extra]

    def _firmware_arguments(self) -> list[str]:
        """Return QEMU's arguments for UEFI, and create the VM's variables file if needed."""
        if self.spec.firmware == "bios":
            return []
        secure = self.spec.firmware == "uefi-secure"
        code, variables_template = (
            ("OVMF_CODE_4M.secboot.fd", "OVMF_VARS_4M.ms.fd") if secure else _PLAIN_OVMF
        )
        variables = self.spec.efi_variables or self.folder / "efi-variables.fd"
        if self.spec.efi_variables is None or not variables.exists():
            shutil.copyfile(OVMF / variables_template, variables)
        flash = "if=pflash,format=raw,unit="
        argv = ["-drive", f"{flash}0,readonly=on,file={OVMF / code}"]
        argv += ["-drive", f"{flash}1,file={variables}"]
        if secure:
            argv += ["-machine", "smm=on"]
            argv += ["-global", "driver=cfi.pflash01,property=secure,value=on"]
        return argv


def _collapse_repeats(text: str) -> str:
    """Collapse each run of a repeated character into a single character, unless escaped.

    QEMU's serial port sometimes sends a character twice. This is applied to both the console output
    and the regular expression, in which a character after a backslash is kept.
    """
    return re.sub(r"(?<!\\)([^\\\n])\1+", r"\1", text)


def _discard_input(serial: socket.socket) -> None:
    """Drain the serial socket until it closes; the console log has the same output."""
    with contextlib.suppress(OSError):
        while serial.recv(65536):
            pass


def free_port() -> int:
    """Return a TCP port of the loopback that was free a moment ago."""
    return free_ports(1)[0]


def _drive_arguments(index: int, drive: Drive) -> list[str]:
    """Return QEMU's arguments for a drive; ``snapshot=on`` discards the guest's writes."""
    name = f"drive{index}"
    drive_options = f"if=none,id={name},format={drive.format},cache=unsafe,file={drive.path}"
    if drive.bus.endswith("-cd"):
        drive_options += ",media=cdrom,readonly=on"
    elif not drive.keep_writes:
        drive_options += ",snapshot=on"
    device = {
        "ahci-cd": f"ide-cd,bus=ide.{index}",
        "scsi-cd": "scsi-cd,bus=scsi.0",
        "usb": "usb-storage,bus=xhci.0,removable=on",
        "virtio": "virtio-blk-pci",
        "ahci": f"ide-hd,bus=ide.{index}",
        "ssd": f"ide-hd,bus=ide.{index},rotation_rate=1",
        "nvme": "nvme",
    }[drive.bus] + f",drive={name}"
    if drive.serial:
        device += f",serial={drive.serial}"
    device += f",bootindex={0 if drive.boot else index + 1}"
    return ["-drive", drive_options, "-device", device]


def _network_arguments(index: int, network: Network) -> list[str]:
    """Return QEMU's arguments for a virtio NIC without boot ROM, on a user-mode network."""
    backend = f"user,id=net{index},restrict={'on' if network.restrict else 'off'}"
    backend += f",{network.options}" if network.options else ""
    for host_port, guest_port in network.forwards:
        backend += f",hostfwd=tcp:127.0.0.1:{host_port}-{network.address}:{guest_port}"
    nic = f"virtio-net-pci,netdev=net{index},mac={network.mac},romfile="
    return ["-netdev", backend, "-device", nic]
