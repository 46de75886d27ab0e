"""Shut down all VMs, and later start the same VMs again.

An attribute on each host records whether to enable the host again, and which VMs ran on it. The
hosts are only disabled: OpenNebula never puts a disabled host into ERROR, so its hook fences none
of them.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from b2ct.errors import B2ctError
from b2ct.maintain.site import wait_until_ok
from b2ct.opennebula.accounts import is_suspend_forbidden
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms import locks
from b2ct.opennebula.vms.measured import MONITORING_TIMEOUT_S, MonitoringWatch
from b2ct.opennebula.vms.state import (
    AT_REST,
    Host,
    PlacedVm,
    VmState,
    hosts_named,
    read_hosts,
    read_vms,
)
from b2ct.text.console import human_count, human_time, say

NOTE_ATTRIBUTE: Final = "B2CT_SHUTDOWN"
_ENABLE = "enable"
_KEEP = "keep"
#: Arguments of one.host.status and one.host.update.
_ENABLED = 0
_DISABLED = 1
_MERGE = 1
#: The only zone: b2ct sets up no federations.
_ZONE_ID: Final = 0
_ACTIVE_STATES: Final = (VmState.RUNNING, VmState.BUSY)


class ShutdownNote(NamedTuple):
    """What a shutdown has recorded on a host, for the next startup."""

    #: "enable" to enable the host, "keep" to leave its status; empty if nothing is recorded.
    action: str
    #: The VMs to start.
    vm_ids: set[int]


def shutdown_note(host: Host) -> ShutdownNote:
    """Return what a shutdown has recorded on a host: its next status, and the VMs to start."""
    action, *id_texts = host.element.findtext(f"TEMPLATE/{NOTE_ATTRIBUTE}", "").split() or [""]
    return ShutdownNote(action, {int(text) for text in id_texts if text.isdecimal()})


def is_shut_down(host: Host) -> bool:
    """Return whether a shutdown has disabled a host, and nobody has enabled it since."""
    return shutdown_note(host).action == _ENABLE and host.state == "disabled"


def _write_shutdown_note(oned: Oned, host: Host, action: str, vm_ids: set[int]) -> None:
    """Store the startup action and the VMs to start in a host's template, if they changed."""
    if (action, vm_ids) != shutdown_note(host):
        text = " ".join([action, *map(str, sorted(vm_ids))])
        oned.call("one.host.update", host.number, f'{NOTE_ATTRIBUTE}="{text}"', _MERGE)


def is_zone_disabled(oned: Oned) -> bool:
    """Return whether the zone is disabled, so that oned refuses even oneadmin's changes."""
    return oned.info("one.zonepool.info").findtext(f"ZONE[ID='{_ZONE_ID}']/STATE") == "1"


def read_hosts_and_vms(oned: Oned) -> tuple[dict[int, Host], list[PlacedVm]]:
    """Return the hosts by ID, and the VMs that are on them."""
    hosts = read_hosts(oned)
    vm_ids = {vm_id for host in hosts.values() for vm_id in host.vm_ids}
    return hosts, list(read_vms(oned, vm_ids))


def is_disposable_worker(vm: PlacedVm) -> bool:
    """Return whether a VM is an unlocked worker: a batch VM that is not restarted.

    b2ct's OpenNebula hook terminates such a VM as soon as it is off.
    """
    return vm.is_worker and not vm.locked


def locked_vm_notes(vms: Iterable[PlacedVm]) -> list[str]:
    """Return a note for each locked VM that the shutdown will stop despite its lock.

    ``own_lock`` is false for a lock that a restore has set, which the startup does not lift.
    """
    notes = []
    for vm in vms:
        if vm.locked and vm.state is VmState.RUNNING:
            if vm.own_lock:
                outcome = "startup starts it, and locks it again as oneadmin"
            else:
                outcome = "a restore has set that lock, so startup leaves it off"
            notes.append(f"{vm} is locked, and is shut down all the same; {outcome}")
    return notes


@dataclass(frozen=True)
class ShutdownPolicy:
    """Guests get ``grace_s`` to shut down; then oned's ``actions`` are tried in order."""

    grace_s: float
    actions: Sequence[str]


@dataclass
class VmShutdown:
    """Shuts down the VMs and disables the zone, while users and the scheduler are active.

    ``press_buttons`` presses the power buttons of guests, which it takes by host. Once a plan has
    been shown, only the workers in ``announced_workers`` are terminated; other workers are shut
    down.
    """

    oned: Oned
    press_buttons: Callable[[Mapping[str, Sequence[str]]], object]
    policy: ShutdownPolicy
    announced_workers: Collection[int] | None = None
    _first_asked_at: dict[int, float] = field(default_factory=dict)
    _tried_actions: dict[int, list[str]] = field(default_factory=lambda: defaultdict(list))

    def run(self, limit_s: float) -> list[str]:
        """Shut down all VMs; return messages about those that still run at the time limit.

        :raises B2ctError: all permitted actions have failed for the remaining VMs.
        """
        return wait_until_ok(self._advance, self.policy.grace_s + limit_s)

    def stop_on_host(self, host_name: str, vm_ids: Collection[int]) -> list[str]:
        """Shut down some VMs of one host; return a problem for each that outlasts its grace.

        The VMs are recorded on the host first, so that they can be started again later. Other VMs,
        the host's status and the zone stay as they are.
        """

        def advance() -> list[str]:
            """Record and stop the VMs that still run; return a line for each that is not off."""
            (host,) = hosts_named(self.oned, [host_name])
            vms = read_vms(self.oned, host.vm_ids & set(vm_ids))
            active_vms = [vm for vm in vms if vm.state in _ACTIVE_STATES]
            guests_to_press: list[str] = []
            if running_vms := [vm for vm in active_vms if vm.state is VmState.RUNNING]:
                action, noted_ids = shutdown_note(host)
                _write_shutdown_note(
                    self.oned, host, action or _KEEP, noted_ids | {vm.number for vm in running_vms}
                )
            for vm in running_vms:
                self._stop_vm(vm, guests_to_press)
            self.press_buttons({host_name: guests_to_press} if guests_to_press else {})
            return [f"{vm} is not off yet; you may shut it down yourself" for vm in active_vms]

        return wait_until_ok(advance, self.policy.grace_s)

    def _advance(self) -> list[str]:
        """Do one round of the shutdown; return what is still pending, or nothing when done.

        Each round disables the enabled hosts, and takes the next measure against each running VM.
        Once no VM is active, the zone is disabled, and one more round confirms that none was
        started meanwhile. If one was, the zone is enabled again, because a disabled zone refuses
        all changes.
        """
        zone_disabled = is_zone_disabled(self.oned)
        hosts, vms = read_hosts_and_vms(self.oned)
        active_vms = [vm for vm in vms if vm.state in _ACTIVE_STATES]
        enabled_hosts = [
            host for host in hosts.values() if host.state not in {"disabled", "offline"}
        ]
        if zone_disabled and not active_vms and not enabled_hosts:
            return []
        if zone_disabled:
            self.oned.call("one.zone.enable", _ZONE_ID, True)
        locks.restore_lifted_locks(self.oned, hosts.values())
        running_vms = [vm for vm in active_vms if vm.state is VmState.RUNNING]
        self._record_and_disable_hosts(hosts.values(), enabled_hosts, running_vms)
        if not active_vms:
            self.oned.call("one.zone.enable", _ZONE_ID, False)
            return ["making sure that no VM was started at the last moment"]
        guests_by_host: dict[str, list[str]] = defaultdict(list)
        unstoppable_vms = []
        for vm in running_vms:
            host_name = hosts[vm.host].name
            if not self._stop_vm(vm, guests_by_host[host_name]):
                unstoppable_vms.append(vm)
        self.press_buttons({name: guests for name, guests in guests_by_host.items() if guests})
        if len(unstoppable_vms) == len(active_vms):
            can_suspend = "suspend" in self.policy.actions
            options = "--force-off" if can_suspend else "--suspend or --force-off"
            raise B2ctError(
                f"still running after {human_time(self.policy.grace_s)}: "
                + ", ".join(map(str, unstoppable_vms)),
                f"shut them down yourself, or add {options}",
            )
        return [f"{human_count(len(active_vms), 'VM')} not off yet", *map(str, active_vms)]

    def _record_and_disable_hosts(
        self, hosts: Iterable[Host], enabled_hosts: Sequence[Host], running_vms: Sequence[PlacedVm]
    ) -> None:
        """Record on each host what the next startup must restore, then disable the host."""
        for host in hosts:
            action, vm_ids = shutdown_note(host)
            vm_ids |= {
                vm.number
                for vm in running_vms
                if vm.host == host.number and not is_disposable_worker(vm)
            }
            if host in enabled_hosts:
                _write_shutdown_note(self.oned, host, _ENABLE, vm_ids)
                self.oned.call("one.host.status", host.number, _DISABLED)
            else:
                _write_shutdown_note(self.oned, host, action or _KEEP, vm_ids)

    def _stop_vm(self, vm: PlacedVm, guests_to_press: list[str]) -> bool:
        """Take the next measure to stop a VM; return False if none is left.

        A disposable worker is terminated, if the plan announced that. Any other VM is asked to shut
        down until its grace period ends, and then gets the policy's actions. A guest whose power
        button is to be pressed is appended to ``guests_to_press``.
        """
        vm_id = vm.number
        now = time.monotonic()
        if is_disposable_worker(vm) and (
            self.announced_workers is None or vm_id in self.announced_workers
        ):
            return self._try(vm, ["terminate-hard"])
        if now - self._first_asked_at.setdefault(vm_id, now) > self.policy.grace_s:
            return self._try(vm, self.policy.actions)
        if vm.has_tpm:
            # Only OpenNebula's own poweroff saves the state of a TPM.
            self._try(vm, ["poweroff"])
        else:
            # Press the button in every round: a guest that is still booting misses it.
            guests_to_press.append(f"one-{vm_id}")
        return True

    def _try(self, vm: PlacedVm, actions: Iterable[str]) -> bool:
        """Apply the first of the oned actions not yet tried on a VM; return False if none."""
        tried = self._tried_actions[vm.number]
        for action in actions:
            if action in tried:
                continue
            tried.append(action)
            if action == "suspend" and is_suspend_forbidden(self.oned, vm.owner):
                say(f"  {vm}: is not suspended, because it may have secrets in its memory")
                continue
            say(f"  {vm}: {action}")
            try:
                locks.act_despite_lock(self.oned, vm, action)
            except RefusedError as error:
                say(f"  {vm}: {error.message}")
            return True
        return False


def reenable_zone(oned: Oned) -> None:
    """Enable the zone, if a shutdown has disabled it."""
    was_shut_down = any(shutdown_note(host).action for host in read_hosts(oned).values())
    if was_shut_down and is_zone_disabled(oned):
        oned.call("one.zone.enable", _ZONE_ID, True)


def start_noted_vms(
    oned: Oned, skipped_hosts: Collection[str], limit_s: float, nodes: Collection[str]
) -> list[str]:
    """Re-enable the hosts, and start the VMs that a shutdown recorded, by priority.

    Each host starts its VMs as soon as OpenNebula has monitored it. Return a problem for each host
    or VM that fails; these stay recorded for the next run.

    ``nodes`` are the nodes of site.yml. Any other host is awaited only if it has recorded VMs.
    """
    locks.restore_lifted_locks(oned, read_hosts(oned).values())
    startup = _VmStartup(oned, skipped_hosts, nodes, time.monotonic() + MONITORING_TIMEOUT_S)
    waiting = wait_until_ok(startup.advance, limit_s)
    # The first line is only the progress summary.
    return [*waiting[1:], *startup.failed]


@dataclass
class _VmStartup:
    """Starts the VMs that a shutdown recorded, one polling round at a time."""

    oned: Oned
    skipped_hosts: Collection[str]
    nodes: Collection[str]
    #: The monotonic time until which unmonitored hosts are awaited.
    host_deadline: float
    failed: list[str] = field(default_factory=list)
    _measurements: MonitoringWatch = field(default_factory=MonitoringWatch)
    #: For each VM that a resume was tried on: why oned refused it, or "".
    _resume_errors: dict[int, str] = field(default_factory=dict)

    def advance(self) -> list[str]:
        """Enable the ready hosts and start their VMs; return a summary and what is pending.

        This is one polling round, and the result is empty when nothing is left to wait for. A
        host's shutdown note lists the VMs to start, and is cleared once they all run. Higher
        priorities start first.
        """
        hosts = read_hosts(self.oned)
        noted_hosts = [
            host
            for host in hosts.values()
            if host.name not in self.skipped_hosts and shutdown_note(host).action
        ]
        ready_hosts, waiting = self._check_hosts(noted_hosts)
        noted_ids = {vm_id for host in ready_hosts for vm_id in shutdown_note(host).vm_ids}
        vms = read_vms(self.oned, noted_ids)
        pending_vms = [vm for vm in vms if vm.state not in {VmState.RUNNING, VmState.GONE}]
        for host in ready_hosts:
            if is_shut_down(host):
                self.oned.call("one.host.status", host.number, _ENABLED)
            # Drop started VMs at once: a later run must not start one that its owner has stopped.
            pending_ids = shutdown_note(host).vm_ids & {vm.number for vm in pending_vms}
            _write_shutdown_note(self.oned, host, _KEEP if pending_ids else "", pending_ids)
        starting = []
        for vm in sorted(pending_vms, key=lambda vm: -vm.priority):
            if self._start_vm(vm, hosts[vm.host]):
                starting.append(f"{vm} is still starting")
        if not waiting and not starting:
            return []
        summary = waiting[0] if waiting else f"{human_count(len(starting), 'VM')} starting"
        return [summary, *waiting, *starting]

    def _check_hosts(self, hosts: Sequence[Host]) -> tuple[list[Host], list[str]]:
        """Return the hosts that can start their VMs, and a line for each host still awaited.

        A host is awaited until OpenNebula has monitored it, but only if it has VMs to start, or is
        a node of site.yml that must be enabled. Offline hosts with VMs, and hosts that miss the
        deadline, become this round's failures.
        """
        needed_hosts = [
            host
            for host in hosts
            if shutdown_note(host).vm_ids
            or (host.name in self.nodes and shutdown_note(host).action == _ENABLE)
        ]
        unmonitored = self._measurements.missing(self.oned, needed_hosts)
        offline = {host.name for host in needed_hosts if host.state == "offline"}
        self.failed = [
            f"{host.name} is offline, so its VMs stay off; see: onehost enable {host.name}"
            for host in needed_hosts
            if host.name in offline and shutdown_note(host).vm_ids
        ]
        waiting = [line for name, line in unmonitored.items() if name not in offline]
        if time.monotonic() > self.host_deadline:
            self.failed = [*self.failed, *waiting]
            waiting = []
        # An offline host without VMs counts as ready, so that its note is cleared.
        ready_hosts = [
            host
            for host in hosts
            if host.name not in unmonitored
            or (host.name in offline and not shutdown_note(host).vm_ids)
        ]
        return ready_hosts, waiting

    def _start_vm(self, vm: PlacedVm, host: Host) -> bool:
        """Resume a VM, unless that was tried before; return whether it is still starting.

        A VM that is neither resumed now nor busy booting is added to ``failed``. So a refused
        resume is reported in the next round.
        """
        is_off = vm.state in AT_REST
        if is_off and vm.number not in self._resume_errors and host.name not in self.skipped_hosts:
            self._resume_errors[vm.number] = ""
            try:
                locks.act_despite_lock(self.oned, vm, "resume")
            except RefusedError as error:
                reason = error.message
                if vm.locked and not vm.own_lock:
                    reason = (
                        f"a restore has locked it; see its report, then: onevm unlock {vm.number}"
                    )
                self._resume_errors[vm.number] = reason
        elif vm.state is not VmState.BUSY:
            reason = (
                self._resume_errors.get(vm.number) or vm.error or f"see: onevm show {vm.number}"
            )
            self.failed.append(f"{vm} has not started: {reason}")
            return False
        return True
