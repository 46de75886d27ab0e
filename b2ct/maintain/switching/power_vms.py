"""Shut all virtual machines down, and start the same ones again.

Each host notes in an attribute whether it is to be enabled again, and which machines ran on it. The
hosts are only disabled: OpenNebula never puts such a host into ERROR, so its hook fences none.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from b2ct.errors import B2ctError
from b2ct.maintain.site import until_none
from b2ct.opennebula.accounts import keeps_memory_off_disks
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms import locks
from b2ct.opennebula.vms.measured import MEASURED_S, Measurements
from b2ct.opennebula.vms.state import AT_REST, Host, Machine, State, read_hosts, read_machines
from b2ct.text.console import human_count, human_time, say

NOTE: Final = "B2CT_SHUTDOWN"
_ENABLE = "enable"
_KEEP = "keep"
#: Arguments of one.host.status and one.host.update.
_ENABLED = 0
_DISABLED = 1
_MERGE = 1
#: b2ct makes no federations.
_ZONE: Final = 0
_AT_WORK: Final = (State.RUNNING, State.BUSY)


class ShutdownNote(NamedTuple):
    """What a shutdown has recorded on a host, for the next startup."""

    #: "enable" to enable the host, "keep" to leave its status; empty if nothing is recorded.
    action: str
    #: The VMs to start.
    vm_ids: set[int]


def noted(host: Host) -> ShutdownNote:
    """Return what is to be done with a host's status, and the machines that are to start."""
    action, *id_texts = host.element.findtext(f"TEMPLATE/{NOTE}", "").split() or [""]
    return ShutdownNote(action, {int(text) for text in id_texts if text.isdecimal()})


def is_shut_down(host: Host) -> bool:
    """Whether a shutdown has disabled it, and nobody has enabled it since."""
    return noted(host).action == _ENABLE and host.state == "disabled"


def _note(oned: Oned, host: Host, word: str, numbers: set[int]) -> None:
    if (word, numbers) != noted(host):
        text = " ".join([word, *map(str, sorted(numbers))])
        oned.call("one.host.update", host.number, f'{NOTE}="{text}"', _MERGE)


def is_closed(oned: Oned) -> bool:
    """Whether oned refuses all changes, even those of oneadmin."""
    return oned.info("one.zonepool.info").findtext(f"ZONE[ID='{_ZONE}']/STATE") == "1"


def placed(oned: Oned) -> tuple[dict[int, Host], list[Machine]]:
    """Return the hosts, and the machines that are on them."""
    hosts = read_hosts(oned)
    numbers = {number for host in hosts.values() for number in host.machines}
    return hosts, list(read_machines(oned, numbers))


def is_removed(machine: Machine) -> bool:
    """Whether it is a worker that would be terminated by the hook as soon as it is off."""
    return machine.is_worker and not machine.locked


def about_locks(machines: Iterable[Machine]) -> list[str]:
    """Return what a plan must say about the locked ones among the machines that are shut down."""
    notes = []
    for vm in machines:
        if vm.locked and vm.state is State.RUNNING:
            if vm.own_lock:
                outcome = "startup starts it, and locks it again as oneadmin"
            else:
                outcome = "a restore has set that lock, so startup leaves it off"
            notes.append(f"{vm} is locked, and is shut down all the same; {outcome}")
    return notes


@dataclass(frozen=True)
class Patience:
    """Guests get ``grace_s`` to shut down; then these ``actions`` of oned are tried in turn."""

    grace_s: float
    actions: Sequence[str]


@dataclass
class Closer:
    """Shuts the machines down and disables the zone, while users and the scheduler go on working.

    ``press`` presses the power buttons of guests, which it gets by host. Once a plan has been
    shown, ``named`` are the only workers that are terminated; others are shut down.
    """

    oned: Oned
    press: Callable[[Mapping[str, Sequence[str]]], object]
    patience: Patience
    named: Collection[int] | None = None
    _since: dict[int, float] = field(default_factory=dict)
    _tried: dict[int, list[str]] = field(default_factory=lambda: defaultdict(list))

    def run(self, limit_s: float) -> list[str]:
        """Return what still runs when the time is over.

        :raises B2ctError: only machines are left with which nothing more may be done.
        """
        return until_none(self._advance, self.patience.grace_s + limit_s)

    def only(self, name: str, numbers: Collection[int]) -> list[str]:
        """Shut down some machines of one host; return those that still run after their time."""

        def advance() -> list[str]:
            (host,) = (one for one in read_hosts(self.oned).values() if one.name == name)
            machines = read_machines(self.oned, host.machines & set(numbers))
            left = [one for one in machines if one.state in _AT_WORK]
            buttons: list[str] = []
            if running := [one for one in left if one.state is State.RUNNING]:
                word, before = noted(host)
                _note(self.oned, host, word or _KEEP, before | {one.number for one in running})
            for one in running:
                self._stop(one, buttons)
            self.press({name: buttons} if buttons else {})
            return [f"{one} is not off yet; you may shut it down yourself" for one in left]

        return until_none(advance, self.patience.grace_s)

    def _advance(self) -> list[str]:
        closed = is_closed(self.oned)
        hosts, machines = placed(self.oned)
        left = [one for one in machines if one.state in _AT_WORK]
        enabled = [one for one in hosts.values() if one.state not in {"disabled", "offline"}]
        if closed and not left and not enabled:
            return []
        if closed:
            self.oned.call("one.zone.enable", _ZONE, True)
        locks.set_again(self.oned, hosts.values())
        running = [one for one in left if one.state is State.RUNNING]
        self._record_and_disable_hosts(hosts.values(), enabled, running)
        if not left:
            self.oned.call("one.zone.enable", _ZONE, False)
            return ["making sure that no VM was started at the last moment"]
        buttons: dict[str, list[str]] = defaultdict(list)
        stubborn = []
        for vm in running:
            host_name = hosts[vm.host].name
            if not self._stop(vm, buttons[host_name]):
                stubborn.append(vm)
        self.press({name: guests for name, guests in buttons.items() if guests})
        if len(stubborn) == len(left):
            can_suspend = "suspend" in self.patience.actions
            options = "--force-off" if can_suspend else "--suspend or --force-off"
            raise B2ctError(
                f"still running after {human_time(self.patience.grace_s)}: "
                + ", ".join(map(str, stubborn)),
                f"shut them down yourself, or add {options}",
            )
        return [f"{human_count(len(left), 'VM')} not off yet", *map(str, left)]

    def _record_and_disable_hosts(
        self, hosts: Iterable[Host], enabled_hosts: Sequence[Host], running_vms: Sequence[Machine]
    ) -> None:
        """Record on each host what the next startup must restore, then disable the host."""
        for host in hosts:
            action, vm_ids = noted(host)
            vm_ids |= {
                vm.number for vm in running_vms if vm.host == host.number and not is_removed(vm)
            }
            if host in enabled_hosts:
                _note(self.oned, host, _ENABLE, vm_ids)
                self.oned.call("one.host.status", host.number, _DISABLED)
            else:
                _note(self.oned, host, action or _KEEP, vm_ids)

    def _stop(self, machine: Machine, buttons: list[str]) -> bool:
        """Do the next thing that stops a machine; return False if there is none."""
        number = machine.number
        now = time.monotonic()
        if is_removed(machine) and (self.named is None or number in self.named):
            return self._try(machine, ["terminate-hard"])
        if now - self._since.setdefault(number, now) > self.patience.grace_s:
            return self._try(machine, self.patience.actions)
        if machine.has_tpm:
            # Only OpenNebula's own poweroff saves the state of a TPM.
            self._try(machine, ["poweroff"])
        else:
            # Again and again: a guest that is booting misses it.
            buttons.append(f"one-{number}")
        return True

    def _try(self, machine: Machine, actions: Iterable[str]) -> bool:
        tried = self._tried[machine.number]
        for action in actions:
            if action in tried:
                continue
            tried.append(action)
            if action == "suspend" and keeps_memory_off_disks(self.oned, machine.owner):
                say(f"  {machine}: is not suspended, because it may have secrets in its memory")
                continue
            say(f"  {machine}: {action}")
            try:
                locks.act(self.oned, machine, action)
            except RefusedError as error:
                say(f"  {machine}: {error.message}")
            return True
        return False


def open_zone(oned: Oned) -> None:
    """Enable the zone, if a shutdown has disabled it."""
    if any(noted(host).action for host in read_hosts(oned).values()) and is_closed(oned):
        oned.call("one.zone.enable", _ZONE, True)


def start_machines(
    oned: Oned, without: Collection[str], limit_s: float, nodes: Collection[str]
) -> list[str]:
    """Enable the hosts that were enabled, and start the noted machines, by priority.

    Each host begins as soon as OpenNebula has measured it. Return the hosts and machines that do
    not work; they stay noted.

    :param nodes: those of site.yml. Another host is not awaited, unless it has such machines.
    """
    locks.set_again(oned, read_hosts(oned).values())
    starter = _Starter(oned, without, nodes, time.monotonic() + MEASURED_S)
    waiting = until_none(starter.advance, limit_s)
    # The first line is only the progress summary.
    return [*waiting[1:], *starter.failed]


@dataclass
class _Starter:
    oned: Oned
    without: Collection[str]
    nodes: Collection[str]
    #: Until when hosts are awaited.
    end: float
    failed: list[str] = field(default_factory=list)
    _measurements: Measurements = field(default_factory=Measurements)
    #: The machines that were resumed, and why oned has refused that.
    _begun: dict[int, str] = field(default_factory=dict)

    def advance(self) -> list[str]:
        hosts = read_hosts(self.oned)
        noted_hosts = [
            host for host in hosts.values() if host.name not in self.without and noted(host).action
        ]
        ready_hosts, waiting = self._check_hosts(noted_hosts)
        noted_ids = {vm_id for host in ready_hosts for vm_id in noted(host).vm_ids}
        vms = read_machines(self.oned, noted_ids)
        pending_vms = [vm for vm in vms if vm.state not in {State.RUNNING, State.GONE}]
        for host in ready_hosts:
            if is_shut_down(host):
                self.oned.call("one.host.status", host.number, _ENABLED)
            # Drop started VMs at once: a later run must not start one that its owner has stopped.
            pending_ids = noted(host).vm_ids & {vm.number for vm in pending_vms}
            _note(self.oned, host, _KEEP if pending_ids else "", pending_ids)
        starting = []
        for vm in sorted(pending_vms, key=lambda vm: -vm.priority):
            if self._start(vm, hosts[vm.host]):
                starting.append(f"{vm} is still starting")
        if not waiting and not starting:
            return []
        summary = waiting[0] if waiting else f"{human_count(len(starting), 'VM')} starting"
        return [summary, *waiting, *starting]

    def _check_hosts(self, hosts: Sequence[Host]) -> tuple[list[Host], list[str]]:
        """Return the hosts that can start their VMs, and a line for each host still awaited.

        Offline hosts with VMs, and hosts that miss the deadline, become this round's failures.
        """
        needed_hosts = [
            host
            for host in hosts
            if noted(host).vm_ids or (host.name in self.nodes and noted(host).action == _ENABLE)
        ]
        unmonitored = self._measurements.missing(self.oned, needed_hosts)
        offline = {host.name for host in needed_hosts if host.state == "offline"}
        self.failed = [
            f"{host.name} is offline, so its VMs stay off; see: onehost enable {host.name}"
            for host in needed_hosts
            if host.name in offline and noted(host).vm_ids
        ]
        waiting = [line for name, line in unmonitored.items() if name not in offline]
        if time.monotonic() > self.end:
            self.failed = [*self.failed, *waiting]
            waiting = []
        # An offline host without VMs counts as ready, so that its note is cleared.
        ready_hosts = [
            host
            for host in hosts
            if host.name not in unmonitored or (host.name in offline and not noted(host).vm_ids)
        ]
        return ready_hosts, waiting

    def _start(self, one: Machine, host: Host) -> bool:
        """Start a machine, unless that was tried; return whether it is on its way."""
        is_off = one.state in AT_REST
        if is_off and one.number not in self._begun and host.name not in self.without:
            self._begun[one.number] = ""
            try:
                locks.act(self.oned, one, "resume")
            except RefusedError as error:
                is_held = one.locked and not one.own_lock
                held = f"a restore has locked it; see its report, then: onevm unlock {one.number}"
                self._begun[one.number] = held if is_held else error.message
        elif one.state is not State.BUSY:
            why = self._begun.get(one.number) or one.error or f"see: onevm show {one.number}"
            self.failed.append(f"{one} has not started: {why}")
            return False
        return True
