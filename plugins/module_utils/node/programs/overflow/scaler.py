"""Scales the VMs in one remote cloud to match their Slurm nodes.

Each launch is recorded in the ledger before the cloud API is called, and a VM with the site's mark
that is not in the ledger is removed. So a kill at any step leaves no untracked VM.
"""

import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import slurm
from ...causes import Cause, Problem
from ...client import OneError
from ...slurm import NodeStates, log
from ...vms import MAX_PENDING
from .backoff import JOIN_TIMEOUT_S, Backoff
from .cloud import VM_OFF, VM_PENDING, VM_RUNNING, CloudFullError, ListedVm, NotStartedError
from .ec2 import Ec2
from .ledger import CloudState, Instance, Ledger
from .opennebula import OpenNebula
from .tunnel import TRUSTED_S, Tunnel

FOLDER = "/etc/b2ct/batch"
CLOUD_CLASSES = {"opennebula": OpenNebula, "ec2": Ec2}
#: For this long, a listing may lack a VM that was just launched.
SETTLE_S = 300
#: How often a cloud without VMs is listed; and how long a round may spend on removals, and on
#: launches.
_IDLE_INTERVAL_S = 300
_WORK_BUDGET_S = 60
#: OpenNebula cannot terminate a VM while it copies or boots it.
_REMOVAL_TIMEOUT_S = 900
#: Unless a worker joins, a problem is reported this long after its pause ends, because the alert
#: waits for ten minutes.
_REPORT_FOR_S = 1800
_PROBING = "a worker has failed, so one VM is tried first"


class Scaler:
    """Launches and removes the VMs in one remote cloud, to match its Slurm nodes.

    With ``is_former``, the cloud is no longer in the settings, and is only emptied.
    """

    def __init__(
        self,
        cloud_state: CloudState,
        ledger: Ledger,
        tunnel: Tunnel,
        settings: "dict[str, Any]",
        *,
        is_former: bool,
    ) -> None:
        self.cloud_state = cloud_state
        self.ledger = ledger
        self.tunnel = tunnel
        self.is_former = is_former
        self.name: str = cloud_state.cloud["name"]  # novermin
        self.cloud = CLOUD_CLASSES[cloud_state.cloud["kind"]](cloud_state.cloud)
        self.lifetime_s: int = cloud_state.cloud["lifetime_hours"] * 3600  # novermin
        #: A worker powers itself off this long after the site last told it to stay.
        self.grace_s = settings["lost_minutes"] * 60 + TRUSTED_S
        self.next_listing = self.next_check = 0.0
        #: Why the cloud's VMs cannot be listed, and why no VM can be launched.
        self.listing_error = self.check_error = ""
        #: By cloud ID: since when each VM has been due for removal.
        self.removing_since: dict[str, float] = {}  # novermin

    def adjust(self, all_nodes: "NodeStates | None") -> "Iterator[str]":
        """Remove unneeded VMs, launch needed VMs, and yield the problems.

        :param all_nodes: None if Slurm does not answer, so that its needs are unknown.
        """
        nodes = all_nodes and slurm.nodes_with_prefix(all_nodes, self.cloud_state.cloud["nodes"])
        nodes = {} if self.is_former else nodes
        now = time.time()
        listed = self._list_vms(
            now, is_needed=any("POWERING_UP" in node_state for node_state in (nodes or {}).values())
        )
        self._account_usage(listed, nodes, now)
        running = (
            self.cloud_state.starts[token]
            for token, vm in (listed or {}).items()
            if vm.state == VM_RUNNING
        )
        wait_s = slurm.longest_wait_s(
            others_boot=any(other.key and not other.has_joined for other in running)
        )
        for token, instance in self.cloud_state.starts.items():
            reason = instance.node and self._removal_reason(
                instance, (listed or {}).get(token), nodes, now, wait_s
            )
            if reason:
                log(f"{instance.node}: its machine must go: {reason}")
                instance.node = instance.key = instance.address = ""
        yield from self._remove_unneeded(listed or {}, now)
        if self.is_former and not self.cloud_state.starts:
            self.ledger.forget(self.cloud_state)
            self.ledger.save()
            return
        self.ledger.save()
        if nodes:
            self._launch_needed(nodes, listed or {}, now)
            self.ledger.save()
        problem = self._current_problem(now)
        if problem:
            yield f"{self.name}: {problem}"
        if self._hours_left(now) < 1:
            yield Problem(f"{self.name}: the hours of this month are used up", Cause.LIMIT)

    def _current_problem(self, now: float) -> str:
        """Return the cloud's most important current or recent problem; ``""`` if none."""
        until, reason, is_problem = self.cloud_state.pause
        pause_reason = reason if is_problem and now < until + _REPORT_FOR_S else ""
        backoff = self.cloud_state.backoff
        is_recent = now < max(backoff.since, backoff.until) + _REPORT_FOR_S or self._is_probing()
        failure_reason = backoff.reason if is_recent else ""
        return self.listing_error or self.check_error or failure_reason or pause_reason

    def _is_probing(self) -> bool:
        """Return whether a trial VM is under way after a failure.

        That is so if a round has failed, and a VM exists that has not yet joined Slurm.
        """
        unproven = (
            instance for instance in self.cloud_state.starts.values() if not instance.has_joined
        )
        return bool(self.cloud_state.backoff.rounds) and any(unproven)

    def _record_failure(self, started_at: float, reason: str) -> None:
        """Record a failed worker, which pauses launches with a growing back-off."""
        now = time.time()
        self.cloud_state.backoff = self.cloud_state.backoff.after_failure(started_at, now, reason)
        minutes = (self.cloud_state.backoff.until - now) / 60
        log(f"{self.name} is paused for {minutes:.0f} minutes, and then tries one VM: {reason}")

    def _pause(self, reason: str, *, is_problem: bool) -> None:
        """Pause launches for a fixed time; ``is_problem`` says whether an admin must act."""
        if reason != self.cloud_state.pause[1] or self.cloud_state.pause[0] < time.time():
            log(f"{self.name} is left alone for {slurm.FULL_CLOUD_PAUSE_S // 60} minutes: {reason}")
        self.cloud_state.pause = (time.time() + slurm.FULL_CLOUD_PAUSE_S, reason, is_problem)

    def _hours_left(self, now: float) -> float:
        """Return how many VM hours remain in this month's budget."""
        return float(self.cloud_state.cloud["hours_per_month"] - self.ledger.hours(self.name, now))

    def _list_vms(self, now: float, *, is_needed: bool) -> "dict[str, ListedVm] | None":
        """List the cloud's VMs by their token in the ledger; None if skipped or failed.

        A cloud without known VMs is listed only now and then, unless Slurm needs a node
        (``is_needed``). A VM that the ledger lacks is added without a node, so that it will be
        removed. The second failure in a row pauses launches.
        """
        if not self.cloud_state.starts and (
            self.is_former or (now < self.next_listing and not is_needed)
        ):
            return None
        self.next_listing = now + _IDLE_INTERVAL_S
        try:
            vms = self.cloud.list_vms()
        except OneError as error:
            failed_before = bool(self.listing_error)
            self.listing_error = f"its machines cannot be listed: {error.reason}"
            if failed_before:
                self._pause(self.listing_error, is_problem=False)
            else:
                self.next_listing = now
            return None
        self.listing_error = ""
        listed = {}
        for vm in vms:
            token = vm.token
            instance = self.cloud_state.starts.get(vm.token)
            if instance is None or instance.ident not in ("", vm.ident):
                if self.is_former and instance is None and vm.ident not in self.cloud_state.starts:
                    continue  # a current cloud in the settings may be the same account
                token = vm.ident
                instance = self.cloud_state.starts.setdefault(token, Instance(now))
            if not instance.ident:
                self.ledger.count_launch(self.name, now)
            instance.ident = vm.ident
            listed[token] = vm
        if not self.is_former and (self.check_error or now >= self.next_check):
            self._check_cloud(now)
        return listed

    def _check_cloud(self, now: float) -> None:
        """Check that the cloud has the template and image, before a job needs them.

        Once a missing one exists again, end the pause or back-off that its absence has caused.
        """
        self.next_check = now + _IDLE_INTERVAL_S
        try:
            self.cloud.check()
        except OneError as error:
            self.check_error = f"no machine starts: {error.reason}"
            self.next_listing = now + _WORK_BUDGET_S
        else:
            if self.check_error == self.cloud_state.pause[1]:
                self.cloud_state.pause = (0, "", False)
            if self.check_error and self.check_error == self.cloud_state.backoff.reason:
                self.cloud_state.backoff = self.cloud_state.backoff._replace(until=0, reason="")
            self.check_error = ""

    def _was_kept_alive(self, instance: Instance, nodes: "NodeStates | None", now: float) -> bool:
        """Return whether a worker probably still runs, for when its cloud cannot be listed.

        Its Slurm node must be in use, and it must have been alive within ``grace_s``. After a
        longer gap in the site's keepalives, a worker powers itself off.
        """
        is_awake = not (nodes or {}).get(instance.node, slurm.UNUSED_STATES) & {
            "DOWN",
            *slurm.UNUSED_STATES,
        }
        return is_awake and now <= instance.alive + self.grace_s

    def _account_usage(
        self, listed: "dict[str, ListedVm] | None", nodes: "NodeStates | None", now: float
    ) -> None:
        """Add the VMs' running time to the ledger, and forget the VMs that are gone.

        A VM is gone if the listing lacks it, unless it was only just launched. Without a listing
        (``listed`` is None), only a former cloud's VMs are forgotten, after their lifetime.
        ``instance.key`` is set as long as a VM is still wanted.
        """
        for token, instance in list(self.cloud_state.starts.items()):
            state = listed[token].state if listed and token in listed else ""
            if state in (VM_RUNNING, VM_PENDING) or (
                listed is None and self._was_kept_alive(instance, nodes, now)
            ):
                instance.alive = now
            if state == VM_PENDING:  # it costs nothing yet
                instance.counted = now
            self.ledger.add_running_time(
                self.name, instance, min(now, instance.alive + self.grace_s)
            )
            if listed is None:
                is_gone = self.is_former and now > instance.begun + self.lifetime_s + self.grace_s
            else:
                is_awaited = now < instance.begun + SETTLE_S and (
                    instance.key or not instance.ident
                )
                is_gone = token not in listed and not is_awaited
            if is_gone:
                if instance.key and not instance.has_joined:
                    self._record_failure(
                        instance.begun, "a machine has ended before it joined the queue"
                    )
                del self.cloud_state.starts[token]

    def _removal_reason(
        self,
        instance: Instance,
        listed_vm: "ListedVm | None",
        nodes: "NodeStates | None",
        now: float,
        wait_s: int,
    ) -> str:
        """Return why a VM must be removed; ``""`` if it stays.

        ``wait_s`` is how long it may wait for a host. This also records that a worker has joined
        Slurm, or has failed to join. A joined worker whose node is powering up again belongs to an
        earlier use of that node.
        """
        reason = ""
        is_unneeded = False
        state = listed_vm.state if listed_vm else ""
        if self._hours_left(now) <= 0:
            return "the hours of this month are used up"
        if state == VM_PENDING and now > instance.begun + wait_s:
            self._pause("it is full", is_problem=False)
            return "the cloud is full"
        if state == VM_OFF or now > instance.begun + self.lifetime_s:
            reason = "it is off, or its lifetime is over"
        elif nodes is not None:
            node_state = nodes.get(instance.node, {*slurm.UNUSED_STATES})
            if self._is_refused(instance, node_state):
                reason = f"Slurm refuses a worker: {slurm.reason_of(instance.node)}"
                self._record_failure(instance.begun, reason)
                return reason
            if node_state & slurm.UNUSED_STATES or (
                instance.has_joined and "POWERING_UP" in node_state
            ):
                reason = "Slurm does not need it"
                is_unneeded = True
            elif slurm.is_usable(node_state) and not instance.has_joined:
                instance.has_joined = True
                self.cloud_state.pause = (*self.cloud_state.pause[:2], False)
                self.cloud_state.backoff = Backoff()
        if not reason and not instance.has_joined and now >= instance.begun + JOIN_TIMEOUT_S:
            reason = "it has not joined in time"
        if reason and not instance.has_joined and instance.node in (nodes or {}):
            guess = "has it failed to boot, or" if state == VM_OFF else "is it slow, or"
            if is_unneeded:
                guess = "was its node powered down in Slurm, is it slow, or"
            message = (
                f"a worker has not joined the queue; {guess} is the controller out of its reach?"
            )
            self._record_failure(instance.begun, message)
        return reason

    @staticmethod
    def _is_refused(instance: Instance, node_state: "set[str]") -> bool:
        """Return whether Slurm will not use a worker: its node is invalid, or blocked on arrival.

        A worker that has already joined may be drained; that is no refusal.
        """
        if node_state & slurm.UNUSED_STATES or slurm.is_usable(node_state):
            return False
        is_new = not instance.has_joined and not node_state & {"POWERING_UP", "POWER_DOWN"}
        return slurm.INVALID in node_state or (is_new and bool(node_state & slurm.BLOCKED_STATES))

    def _remove_unneeded(self, listed: "dict[str, ListedVm]", now: float) -> "Iterator[str]":
        """Terminate the VMs that are no longer wanted; yield a problem for each that lingers.

        Those are the VMs without a Slurm node and VPN key in the ledger.
        """
        unneeded_ids = (
            vm.ident for token, vm in listed.items() if not self.cloud_state.starts[token].key
        )
        self.removing_since = {vm_id: self.removing_since.get(vm_id, now) for vm_id in unneeded_ids}
        deadline = time.time() + _WORK_BUDGET_S
        # Use another order each round, so that a few hanging removals do not block the others.
        for vm_id, since in sorted(self.removing_since.items(), key=lambda item: hash((item, now))):
            reason = "it is still listed"
            try:
                if time.time() < deadline:
                    self.cloud.remove(vm_id)
            except OneError as error:
                reason = error.reason
            if now > since + _REMOVAL_TIMEOUT_S:
                yield f"{self.name}: machine {vm_id} cannot be removed: {reason}"

    def _launch_obstacle(self, now: float) -> str:
        """Return why no VM may be launched now, or ``""``.

        The month's budget must have an hour left for each wanted VM (one with a VPN key), and for
        the new one. The setting ``number`` is the cloud's limit on VMs.
        """
        if (
            self._hours_left(now)
            < sum(bool(instance.key) for instance in self.cloud_state.starts.values()) + 1
        ):
            return "too few hours are left this month"
        is_stuck = any(now > since + slurm.MAX_PENDING_S for since in self.removing_since.values())
        if is_stuck and len(self.cloud_state.starts) >= self.cloud_state.cloud["number"]:
            return "machines that must go take up its room"
        return self.cloud_state.paused(now) or (_PROBING if self._is_probing() else "")

    def _launch_needed(self, nodes: NodeStates, listed: "dict[str, ListedVm]", now: float) -> None:
        """Launch a VM for each Slurm node that is powering up.

        If launches are blocked, the node is powered down instead, so that its jobs go elsewhere.
        Nodes whose VM is gone, or is past half of its lifetime, are powered down too.
        """
        by_node = {instance.node: instance for instance in self.cloud_state.starts.values()}
        free_slots = self.cloud_state.cloud["number"] - len(self.cloud_state.starts)
        free_slots = min(
            free_slots, MAX_PENDING - sum(vm.state == VM_PENDING for vm in listed.values())
        )
        for name, state in nodes.items():
            if name in by_node:
                is_old = now - by_node[name].begun > self.lifetime_s / 2 - slurm.LIFETIME_MARGIN_S
                if is_old and not state & slurm.LEAVING_STATES:
                    slurm.set_node_state(name, "power_down_asap", "half of its lifetime is over")
            elif "POWERING_UP" in state:
                may_start = not self.listing_error and not self._launch_obstacle(now)
                if may_start and free_slots > 0 and time.time() < now + _WORK_BUDGET_S:
                    free_slots -= 1
                    if self._launch(name):
                        continue
                if self._launch_obstacle(now):
                    slurm.set_node_state(name, "power_down_force", self._launch_obstacle(now))
            elif not state & slurm.OFF_STATES:
                slurm.set_node_state(name, "power_down_force", "its machine is gone")
        self._offer_nodes(nodes, self._launch_obstacle(now))

    def _offer_nodes(self, nodes: NodeStates, obstacle: str) -> None:
        """Make the cloud's nodes available in Slurm, or drain them with ``obstacle`` as the reason.

        After a failure, offer only one node, so that jobs are not assigned only to be requeued.
        """
        if obstacle or not self.cloud_state.backoff.rounds:
            slurm.set_availability(nodes, drain_reason=obstacle)
            return
        powered_down = [name for name, state in nodes.items() if "POWERED_DOWN" in state]
        slurm.set_availability({name: nodes[name] for name in powered_down[:1]})
        slurm.set_availability(
            {name: nodes[name] for name in powered_down[1:]}, drain_reason=_PROBING
        )

    def _launch(self, node: str) -> bool:
        """Launch a VM for a Slurm node, and return whether the VM may exist now.

        Only the VM gets its private VPN key; the ledger keeps the public key.
        """
        token = uuid.uuid4().hex
        try:
            private_key, public_key, address = self.tunnel.new_peer(self.ledger.peers().values())
            cloud_config = Path(FOLDER, f"{self.name}.cloud-config").read_text(encoding="utf-8")
            values = {"NODE": node, "ADDRESS": address, "KEY": private_key}
            for name, value in {**values, "CONTROLLER_KEY": self.tunnel.public_key()}.items():
                cloud_config = cloud_config.replace(f"@{name}@", value)
            self.cloud_state.starts[token] = Instance(
                time.time(), node=node, key=public_key, address=address
            )
            self.ledger.save()
            self.cloud.start(token, cloud_config.encode())
        except OneError as error:
            reason = f"no machine starts: {error.reason}"
            is_full = isinstance(error, CloudFullError)
            if isinstance(error, NotStartedError) and not is_full:
                self._record_failure(time.time(), reason)
            else:
                self._pause(reason, is_problem=not is_full)
            if isinstance(error, NotStartedError):
                self.cloud_state.starts.pop(token, None)
        else:
            log(f"{node}: its machine starts in {self.name}")
        return token in self.cloud_state.starts
