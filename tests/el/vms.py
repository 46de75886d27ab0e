"""Site nodes as QEMU VMs, and monitoring of the installer that runs in them."""

from __future__ import annotations

import os
import re
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TextIO, get_args

from b2ct.model import ResolvedNode
from b2ct.text.console import human_time
from tests.boot.qemu import Bus, Drive, Firmware, Network, QemuVm, VmError, VmSpec
from tests.el.site import MEMORY_MIB, NAME_SERVER

#: The memory that Anaconda needs for a network installation.
INSTALLER_MIB = 4096
FIRMWARE: dict[str, Firmware] = {"control1": "bios", "node1": "uefi"}
#: EL 9 and 10 need x86-64-v2 and v3 CPUs. The firmware does not support five-level page tables.
_CPU = "max,la57=off"
#: Anaconda sends all its logs to the virtio port of this name, if it exists.
_LOG_PORT = "org.fedoraproject.anaconda.log.0"
#: The limit for no console output, no log output and no disk writes. An emulated VM may compute for
#: a long time.
IDLE_TIMEOUT_S = 3600
#: How long to wait for the remaining console output after a failure.
_LAST_WORDS_S = 10
#: For %onerror, which probes the repositories and saves the logs.
_REPORT_S = 600
_POLL_INTERVAL_S = 2
#: More characters than the console prints between two polls.
_TAIL_CHARS = 100_000

_FAILURES = re.compile(
    r"b2ct has stopped the installation|installation was stopped due to|exact error message is"
    r"|error running the kickstart|unknown error has occur|Entering emergency mode|Kernel panic"
    r"|b2ct: the installation (?:of \S+ )?has failed|Media check failed"
    r"|Pane is dead \(status [1-9]"
    # After a crash in its exit handler, Anaconda ends with status 0 and does not reboot.
    r"|, in exitHandler"
)
#: A cursor movement counts as the start of a new screen line.
_LINE_BREAK = re.compile(r"\x1b\[[\d;]*[ABEFHdf]|[\r\n]")
_CONTROL_CODES = re.compile(r"\x1b\[[?>=\d;]*[ -/]*[@-~]|\x1b[ -/]*[0-~]|[\x00-\x1f\x7f]")


@dataclass(frozen=True)
class ServerVm:
    """A node as a QEMU VM, whose SSH is forwarded to ``port`` on the loopback interface.

    ``firmware`` and ``address`` override those of the example site. ``cds`` stay attached after the
    installation. ``user`` is the account for SSH logins.
    """

    node: ResolvedNode
    folder: Path
    port: int
    firmware: Firmware | None = None
    address: str = ""
    cds: tuple[Path, ...] = ()
    user: str = "ada"

    @property
    def disk(self) -> Path:
        """The image file of the installation disk."""
        return self.folder / f"{self.node.name}.disk"

    @property
    def installer_log(self) -> Path:
        """The file that receives Anaconda's logs."""
        return self.folder / f"{self.node.name}-anaconda.log"

    def make_disk(self) -> None:
        """Create a sparse disk image of the size given in site.yml."""
        assert self.node.disk and self.node.disk.size
        with self.disk.open("xb") as disk:
            disk.truncate(self.node.disk.size)

    def spec(self, installer: Path | None = None) -> VmSpec:
        """Return the VM spec that boots from a USB key or ISO if given, or else from the disk.

        An installer VM gets more memory, and a virtio port that saves Anaconda's logs to
        ``installer_log``.
        """
        node = self.node
        name = self.node.name
        assert node.disk
        disk_type = node.disk.rule.type if node.disk.rule else "nvme"
        (bus,) = (bus for bus in get_args(Bus) if bus == disk_type)
        drives = [
            Drive(self.disk, bus, boot=installer is None, serial=f"B2CT-{name}", keep_writes=True)
        ]
        drives += [Drive(cd, "ahci-cd") for cd in self.cds]
        extra = ["-smbios", f"type=1,serial={node.serial}"] if node.serial else []
        if installer:
            installer_bus: Bus = "usb" if installer.suffix == ".img" else "ahci-cd"
            drives.insert(
                0, Drive(installer, installer_bus, boot=True, keep_writes=installer_bus == "usb")
            )
            extra += ["-device", "virtio-serial-pci"]
            extra += ["-chardev", f"file,id=anaconda,path={self.installer_log}"]
            extra += ["-device", f"virtserialport,chardev=anaconda,name={_LOG_PORT}"]
        return VmSpec(
            f"{name}-installer" if installer else name,
            firmware=self.firmware or FIRMWARE[name],
            drives=tuple(drives),
            networks=self._networks(),
            memory_mib=INSTALLER_MIB if installer else MEMORY_MIB,
            cpus=min(4, len(os.sched_getaffinity(0))),
            cpu=_CPU,
            efi_variables=self.folder / f"{name}-efi-variables.fd",
            extra=tuple(extra),
        )

    @property
    def idle_cables(self) -> tuple[str, ...]:
        """The QEMU link names of the service bond's NICs that do not carry SSH."""
        _, *other_nics = self._service_nics
        return tuple(f"net{self.node.nics.index(nic)}" for nic in other_nics)

    @property
    def _service_nics(self) -> tuple[str, ...]:
        """The NICs on the service network; SSH is forwarded to the first of them."""
        assert self.node.service_link
        device = self.node.service_link.device
        bond = self.node.bonds.get(device)
        return bond.members if bond else (device,)

    def _networks(self) -> tuple[Network, ...]:
        """Return a separate QEMU network for each NIC, all with the same addresses."""
        service = self.node.service_link
        assert service and service.network.ipv4 and service.ipv4 and service.ipv4 != "dhcp"
        ipv4_network = service.network.ipv4
        return tuple(
            Network(
                restrict=False,
                mac=self.node.macs[nic],
                forwards=((self.port, 22),) if nic == self._service_nics[0] else (),
                address=self.address or str(service.ipv4.ip),
                options=f"net={ipv4_network.subnet},host={ipv4_network.gateway},dns={NAME_SERVER},ipv6=off",
            )
            for nic in self.node.nics
        )


class StatusLine:
    """A one-line progress display: updated in place on a terminal, once a minute in a log."""

    def __init__(self, stream: TextIO | None = None) -> None:
        self._stream = stream or sys.stdout
        self._started_at = time.monotonic()
        self._last_logged = ("", 0.0)

    def __call__(self, text: str) -> None:
        """Show the current activity with the elapsed time."""
        now = time.monotonic()
        line = f"  {human_time(now - self._started_at):>7}  {text}"
        if self._stream.isatty():
            self._stream.write(f"\r{line[:79]:<79}")
        elif text != self._last_logged[0] and now - self._last_logged[1] >= 60:
            self._last_logged = (text, now)
            self._stream.write(f"{line}\n")
        self._stream.flush()

    def end(self, text: str) -> None:
        """Print the final status and end the line."""
        carriage_return = "\r" if self._stream.isatty() else ""
        elapsed = human_time(time.monotonic() - self._started_at)
        self._stream.write(f"{carriage_return}{f'  {elapsed:>7}  {text}':<79}\n")
        self._stream.flush()


def last_line(console: str) -> str:
    """Return the last console line with text, ignoring Anaconda's tmux bar; "" if none."""
    for part in reversed(_LINE_BREAK.split(console)):
        line = " ".join(_CONTROL_CODES.sub("", part).split())
        if re.search(r"[A-Za-z]{3}", line) and not line.startswith("[anaconda"):
            return line
    return ""


def follow_installer(vm: QemuVm, server: ServerVm, status: StatusLine) -> None:
    """Show the installer's progress until its VM reboots.

    :raises VmError: the installer failed, stalled, or left the disk empty.
    """
    last_activity: tuple[int, ...] = ()
    idle_deadline = vm.deadline(IDLE_TIMEOUT_S)
    while True:
        ended = vm.ended()  # before reading, to get the final output
        console = vm.console
        status(last_line(console[-_TAIL_CHARS:]))
        failure = _FAILURES.search(_CONTROL_CODES.sub("", console[-_TAIL_CHARS:]))
        if failure:
            raise _installer_error(vm, failure[0])
        if ended:
            break
        log = server.installer_log
        activity = (len(console), log.stat().st_size, server.disk.stat().st_blocks)
        if activity != last_activity:
            last_activity = activity
            idle_deadline = vm.deadline(IDLE_TIMEOUT_S)
        elif idle_deadline.over:
            raise VmError(f"the installer did nothing for {human_time(IDLE_TIMEOUT_S)}")
        vm.run_for(_POLL_INTERVAL_S)
    vm.wait_exit(limit_s=60)
    with server.disk.open("rb") as disk:
        if disk.read(512)[-2:] != b"\x55\xaa":
            raise VmError("the installer ended and has installed nothing: the disk is empty")


def wait_for_installer(vm: QemuVm, pattern: str) -> None:
    """Wait until the installer prints ``pattern``.

    :raises VmError: the installer failed or exited first.
    """
    match = vm.wait_for(f"{pattern}|(?P<failure>{_FAILURES.pattern})", limit_s=IDLE_TIMEOUT_S)
    if match["failure"]:
        raise _installer_error(vm, match["failure"])


def wait_for_failure_report(vm: QemuVm) -> None:
    """Wait until the installer fails, and b2ct has reported that."""
    vm.wait_for(_FAILURES.pattern, limit_s=IDLE_TIMEOUT_S)
    vm.wait_for("Press Enter to leave the installer and restart", limit_s=_REPORT_S)


def _installer_error(vm: QemuVm, error_text: str) -> VmError:
    """Return an error that quotes the console, starting at the line with ``error_text``."""
    vm.run_for(_LAST_WORDS_S)
    return VmError(
        f"the installer failed: {_console_excerpt(vm.console[-_TAIL_CHARS:], error_text)}"
    )


def _console_excerpt(console: str, error_text: str) -> str:
    """Return up to 12 console lines, starting at the first that contains ``error_text``."""
    lines = [" ".join(_CONTROL_CODES.sub("", part).split()) for part in _LINE_BREAK.split(console)]
    lines = [line for line in lines if line]
    first = next((index for index, line in enumerate(lines) if error_text in line), 0)
    return "\n  ".join(lines[first : first + 12])
