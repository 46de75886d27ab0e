"""Nodes of the site as virtual machines, and what their installer is doing."""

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

#: What Anaconda needs when it installs over the network.
INSTALLER_MIB = 4096
FIRMWARE: dict[str, Firmware] = {"control1": "bios", "node1": "uefi"}
#: EL 9 and 10 want processors of x86-64-v2 and v3. Firmware does not bear five-level page tables.
_CPU = "max,la57=off"
#: Anaconda sends all of its logs to a port of this name, where there is one.
_LOG_PORT = "org.fedoraproject.anaconda.log.0"
#: Without a word on console or log, and without a write to the disk: an emulated machine may
#: compute for long.
SILENCE_S = 3600
#: After a failure the last words are still on their way.
_LAST_WORDS_S = 10
#: For %onerror, which probes the repositories and saves the logs.
_REPORT_S = 600
_LOOK_EVERY_S = 2
#: So many letters of a console are more than it writes between two looks.
_RECENT = 100_000

_FAILURES = re.compile(
    r"b2ct has stopped the installation|installation was stopped due to|exact error message is"
    r"|error running the kickstart|unknown error has occur|Entering emergency mode|Kernel panic"
    r"|b2ct: the installation (?:of \S+ )?has failed|Media check failed"
    r"|Pane is dead \(status [1-9]"
    # After a crash in its exit handler, Anaconda ends with status 0 and does not reboot.
    r"|, in exitHandler"
)
#: What moves a terminal's cursor begins another line of the screen.
_MOVE = re.compile(r"\x1b\[[\d;]*[ABEFHdf]|[\r\n]")
_CONTROL = re.compile(r"\x1b\[[?>=\d;]*[ -/]*[@-~]|\x1b[ -/]*[0-~]|[\x00-\x1f\x7f]")


@dataclass(frozen=True)
class Server:
    """A node as a virtual machine. ``port`` of the loopback leads to its ssh.

    ``firmware`` and ``address`` are for a server that differs from the example's. ``cds`` stay in
    it after the installation. ``user`` logs in.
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
        """The disk that is installed on."""
        return self.folder / f"{self.node.name}.disk"

    @property
    def installer_log(self) -> Path:
        """Where Anaconda's logs arrive."""
        return self.folder / f"{self.node.name}-anaconda.log"

    def make_disk(self) -> None:
        """Make the disk, as large as the site says; it takes room only for what is written."""
        assert self.node.disk and self.node.disk.size
        with self.disk.open("xb") as disk:
            disk.truncate(self.node.disk.size)

    def spec(self, key: Path | None = None) -> VmSpec:
        """Return the machine that starts from a key or ISO, or without one from its disk."""
        node = self.node
        name = self.node.name
        assert node.disk
        disk_type = node.disk.rule.type if node.disk.rule else "nvme"
        (bus,) = (bus for bus in get_args(Bus) if bus == disk_type)
        drives = [Drive(self.disk, bus, boot=key is None, serial=f"B2CT-{name}", keep_writes=True)]
        drives += [Drive(cd, "ahci-cd") for cd in self.cds]
        extra = ["-smbios", f"type=1,serial={node.serial}"] if node.serial else []
        if key:
            key_bus: Bus = "usb" if key.suffix == ".img" else "ahci-cd"
            drives.insert(0, Drive(key, key_bus, boot=True, keep_writes=key_bus == "usb"))
            extra += ["-device", "virtio-serial-pci"]
            extra += ["-chardev", f"file,id=anaconda,path={self.installer_log}"]
            extra += ["-device", f"virtserialport,chardev=anaconda,name={_LOG_PORT}"]
        return VmSpec(
            f"{name}-installer" if key else name,
            firmware=self.firmware or FIRMWARE[name],
            drives=tuple(drives),
            networks=self._networks(),
            memory_mib=INSTALLER_MIB if key else MEMORY_MIB,
            cpus=min(4, len(os.sched_getaffinity(0))),
            cpu=_CPU,
            efi_variables=self.folder / f"{name}-efi-variables.fd",
            extra=tuple(extra),
        )

    @property
    def idle_cables(self) -> tuple[str, ...]:
        """Names of the cables, in QEMU, of the bond's cards through which ssh does not come."""
        _, *others = self._entrances
        return tuple(f"net{self.node.nics.index(card)}" for card in others)

    @property
    def _entrances(self) -> tuple[str, ...]:
        """The cards to the service network; ssh comes in over the first one."""
        assert self.node.service_link
        device = self.node.service_link.device
        bond = self.node.bonds.get(device)
        return bond.members if bond else (device,)

    def _networks(self) -> tuple[Network, ...]:
        """Return the node's cards; each has a network of its own, with the same addresses."""
        service = self.node.service_link
        assert service and service.network.ipv4 and service.ipv4 and service.ipv4 != "dhcp"
        around = service.network.ipv4
        return tuple(
            Network(
                restrict=False,
                mac=self.node.macs[card],
                forwards=((self.port, 22),) if card == self._entrances[0] else (),
                address=self.address or str(service.ipv4.ip),
                options=f"net={around.subnet},host={around.gateway},dns={NAME_SERVER},ipv6=off",
            )
            for card in self.node.nics
        )


class Status:
    """What goes on, in one line: renewed at a terminal, once a minute in a log."""

    def __init__(self, stream: TextIO | None = None) -> None:
        self._stream = stream or sys.stdout
        self._begun = time.monotonic()
        self._told = ("", 0.0)

    def __call__(self, text: str) -> None:
        """Tell what goes on now."""
        now = time.monotonic()
        line = f"  {human_time(now - self._begun):>7}  {text}"
        if self._stream.isatty():
            self._stream.write(f"\r{line[:79]:<79}")
        elif text != self._told[0] and now - self._told[1] >= 60:
            self._told = (text, now)
            self._stream.write(f"{line}\n")
        self._stream.flush()

    def end(self, text: str) -> None:
        """Tell how it ended."""
        renewed = "\r" if self._stream.isatty() else ""
        took = human_time(time.monotonic() - self._begun)
        self._stream.write(f"{renewed}{f'  {took:>7}  {text}':<79}\n")
        self._stream.flush()


def last_line(console: str) -> str:
    """Return what a console shows last, without the bar of Anaconda's tmux; empty if nothing."""
    for part in reversed(_MOVE.split(console)):
        line = " ".join(_CONTROL.sub("", part).split())
        if re.search(r"[A-Za-z]{3}", line) and not line.startswith("[anaconda"):
            return line
    return ""


def follow_installer(machine: QemuVm, server: Server, status: Status) -> None:
    """Tell what the installer does until its machine restarts.

    :raises MachineError: it failed, fell silent, or left the disk as it was.
    """
    seen: tuple[int, ...] = ()
    silence = machine.deadline(SILENCE_S)
    while True:
        ended = machine.ended()  # first: an ended machine is looked at a last time
        console = machine.console
        status(last_line(console[-_RECENT:]))
        failure = _FAILURES.search(_CONTROL.sub("", console[-_RECENT:]))
        if failure:
            raise _installer_error(machine, failure[0])
        if ended:
            break
        log = server.installer_log
        now = (len(console), log.stat().st_size, server.disk.stat().st_blocks)
        if now != seen:
            seen = now
            silence = machine.deadline(SILENCE_S)
        elif silence.over:
            raise VmError(f"the installer did nothing for {human_time(SILENCE_S)}")
        machine.run_for(_LOOK_EVERY_S)
    machine.wait_exit(limit_s=60)
    with server.disk.open("rb") as disk:
        if disk.read(512)[-2:] != b"\x55\xaa":
            raise VmError("the installer ended and has installed nothing: the disk is empty")


def wait_for_installer(machine: QemuVm, pattern: str) -> None:
    """Wait until the installer prints ``pattern``.

    :raises MachineError: it failed or ended first.
    """
    match = machine.wait_for(f"{pattern}|(?P<failure>{_FAILURES.pattern})", limit_s=SILENCE_S)
    if match["failure"]:
        raise _installer_error(machine, match["failure"])


def wait_for_failure_report(machine: QemuVm) -> None:
    """Wait until the installer fails, and b2ct has reported that."""
    machine.wait_for(_FAILURES.pattern, limit_s=SILENCE_S)
    machine.wait_for("Press Enter to leave the installer and restart", limit_s=_REPORT_S)


def _installer_error(machine: QemuVm, words: str) -> VmError:
    """Return an error that quotes the console from these words on."""
    machine.run_for(_LAST_WORDS_S)
    return VmError(f"the installer failed: {_around(machine.console[-_RECENT:], words)}")


def _around(console: str, words: str) -> str:
    """Return the line of a console that has these words, and those after it."""
    lines = [" ".join(_CONTROL.sub("", part).split()) for part in _MOVE.split(console)]
    lines = [line for line in lines if line]
    first = next((number for number, line in enumerate(lines) if words in line), 0)
    return "\n  ".join(lines[first : first + 12])
