"""Keeps the machines in one cloud in step with their nodes in Slurm.

A start is in the ledger before the cloud hears of it, and a machine with the mark that the ledger
lacks is removed. So a kill at any step leaves no machine that is neither known nor removed.
"""

import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import slurm
from ...causes import Cause, Problem
from ...client import OneError
from ...slurm import Nodes, log
from ...vms import MOST_PENDING
from .backoff import JOINING_S, Backoff
from .cloud import IS_OFF, RUNS, WAITS, Found, FullError, NotStartedError
from .ec2 import Ec2
from .ledger import Book, Ledger, Start
from .opennebula import OpenNebula
from .tunnel import TRUSTED_S, Tunnel

FOLDER = "/etc/b2ct/batch"
KINDS = {"opennebula": OpenNebula, "ec2": Ec2}
#: For so long, a listing may lack a machine that was asked for.
SETTLE_S = 300
#: A cloud without machines is listed so often; a round removes, and starts, for so long.
_IDLE_S = 300
_WORKING_S = 60
_NOT_NEEDED = "Slurm does not need it"
#: OpenNebula cannot remove a machine while it copies or boots it.
_REMOVING_S = 900
#: Unless a worker joins, a problem outlasts its pause so long: the alert waits for ten minutes.
_REPORTED_S = 1800
_PROBING = "a worker has failed, so one VM is tried first"


class Keeper:
    """Starts and removes the machines of one book."""

    def __init__(
        self,
        book: Book,
        ledger: Ledger,
        tunnel: Tunnel,
        settings: "dict[str, Any]",
        *,
        is_former: bool,
    ) -> None:
        self.book = book
        self.ledger = ledger
        self.tunnel = tunnel
        self.is_former = is_former
        self.name: str = book.cloud["name"]  # novermin
        self.cloud = KINDS[book.cloud["kind"]](book.cloud)
        self.lifetime_s: int = book.cloud["lifetime_hours"] * 3600  # novermin
        #: So long after the site last let it stay, a worker has switched itself off.
        self.grace_s = settings["lost_minutes"] * 60 + TRUSTED_S
        self.next_listing = self.next_look = 0.0
        #: Why its machines are unknown, and why none can start.
        self.unlisted = self.lack = ""
        #: Since when machines should be gone, by their ID.
        self.doomed: dict[str, float] = {}  # novermin

    def adjust(self, all_nodes: "Nodes | None") -> "Iterator[str]":
        """Do one round, and yield the problems.

        :param all_nodes: None if Slurm does not answer; then nobody knows what it needs.
        """
        nodes = all_nodes and slurm.of_partition(all_nodes, self.book.cloud["nodes"])
        nodes = {} if self.is_former else nodes
        now = time.time()
        listed = self._list(
            now, is_needed=any("POWERING_UP" in it for it in (nodes or {}).values())
        )
        self._count(listed, nodes, now)
        running = (
            self.book.starts[token] for token, it in (listed or {}).items() if it.state == RUNS
        )
        wait_s = slurm.longest_wait_s(
            others_boot=any(it.key and not it.has_joined for it in running)
        )
        for token, start in self.book.starts.items():
            reason = start.node and self._end(start, (listed or {}).get(token), nodes, now, wait_s)
            if reason:
                log(f"{start.node}: its machine must go: {reason}")
                start.node = start.key = start.address = ""
        yield from self._remove(listed or {}, now)
        if self.is_former and not self.book.starts:
            self.ledger.forget(self.book)
            self.ledger.save()
            return
        self.ledger.save()
        if nodes:
            self._supply(nodes, listed or {}, now)
            self.ledger.save()
        problem = self._problem(now)
        if problem:
            yield f"{self.name}: {problem}"
        if self._hours_left(now) < 1:
            yield Problem(f"{self.name}: the hours of this month are used up", Cause.LIMIT)

    def _problem(self, now: float) -> str:
        until, reason, is_problem = self.book.pause
        paused = reason if is_problem and now < until + _REPORTED_S else ""
        backoff = self.book.backoff
        is_recent = now < max(backoff.since, backoff.until) + _REPORTED_S or self._is_probing()
        failed = backoff.reason if is_recent else ""
        return self.unlisted or self.lack or failed or paused

    def _is_probing(self) -> bool:
        """Return whether a round has failed, and a VM exists that has not joined."""
        unproven = (start for start in self.book.starts.values() if not start.has_joined)
        return bool(self.book.backoff.rounds) and any(unproven)

    def _fail(self, begun: float, reason: str) -> None:
        now = time.time()
        self.book.backoff = self.book.backoff.after_failure(begun, now, reason)
        minutes = (self.book.backoff.until - now) / 60
        log(f"{self.name} is paused for {minutes:.0f} minutes, and then tries one VM: {reason}")

    def _pause(self, reason: str, *, is_problem: bool) -> None:
        if reason != self.book.pause[1] or self.book.pause[0] < time.time():
            log(f"{self.name} is left alone for {slurm.PAUSE_S // 60} minutes: {reason}")
        self.book.pause = (time.time() + slurm.PAUSE_S, reason, is_problem)

    def _hours_left(self, now: float) -> float:
        return float(self.book.cloud["hours_per_month"] - self.ledger.hours(self.name, now))

    def _list(self, now: float, *, is_needed: bool) -> "dict[str, Found] | None":
        """Return the machines by their tokens in the book; None if they are unknown."""
        if not self.book.starts and (self.is_former or (now < self.next_listing and not is_needed)):
            return None
        self.next_listing = now + _IDLE_S
        try:
            machines = self.cloud.machines()
        except OneError as error:
            is_lasting = bool(self.unlisted)
            self.unlisted = f"its machines cannot be listed: {error.reason}"
            if is_lasting:
                self._pause(self.unlisted, is_problem=False)
            else:
                self.next_listing = now
            return None
        self.unlisted = ""
        listed = {}
        for one in machines:
            token = one.token
            start = self.book.starts.get(one.token)
            if start is None or start.ident not in ("", one.ident):
                if self.is_former and start is None and one.ident not in self.book.starts:
                    continue  # today's settings may lead to the same cloud
                token = one.ident
                start = self.book.starts.setdefault(token, Start(now))
            if not start.ident:
                self.ledger.count_start(self.name, now)
            start.ident = one.ident
            listed[token] = one
        if not self.is_former and (self.lack or now >= self.next_look):
            self._look_ahead(now)
        return listed

    def _look_ahead(self, now: float) -> None:
        """Find a missing template or image before a job does, and notice when it is there."""
        self.next_look = now + _IDLE_S
        try:
            self.cloud.check()
        except OneError as error:
            self.lack = f"no machine starts: {error.reason}"
            self.next_listing = now + _WORKING_S
        else:
            if self.lack == self.book.pause[1]:
                self.book.pause = (0, "", False)
            if self.lack and self.lack == self.book.backoff.reason:
                self.book.backoff = self.book.backoff._replace(until=0, reason="")
            self.lack = ""

    def _was_kept(self, start: Start, nodes: "Nodes | None", now: float) -> bool:
        """Return whether a worker was told to stay, without a gap in which it has switched off."""
        is_awake = not (nodes or {}).get(start.node, slurm.UNUSED) & {"DOWN", *slurm.UNUSED}
        return is_awake and now <= start.alive + self.grace_s

    def _count(self, listed: "dict[str, Found] | None", nodes: "Nodes | None", now: float) -> None:
        """Count the hours, and forget machines that are gone."""
        for token, start in list(self.book.starts.items()):
            state = listed[token].state if listed and token in listed else ""
            if state in (RUNS, WAITS) or (listed is None and self._was_kept(start, nodes, now)):
                start.alive = now
            if state == WAITS:  # it costs nothing yet
                start.counted = now
            self.ledger.count(self.name, start, min(now, start.alive + self.grace_s))
            if listed is None:
                is_gone = self.is_former and now > start.begun + self.lifetime_s + self.grace_s
            else:
                is_awaited = now < start.begun + SETTLE_S and (start.key or not start.ident)
                is_gone = token not in listed and not is_awaited
            if is_gone:
                if start.key and not start.has_joined:
                    self._fail(start.begun, "a machine has ended before it joined the queue")
                del self.book.starts[token]

    def _end(
        self, start: Start, found: "Found | None", nodes: "Nodes | None", now: float, wait_s: int
    ) -> str:
        """Return why a machine must go; empty if it stays."""
        reason = ""
        state = found.state if found else ""
        if self._hours_left(now) <= 0:
            return "the hours of this month are used up"
        if state == WAITS and now > start.begun + wait_s:
            self._pause("it is full", is_problem=False)
            return "the cloud is full"
        if state == IS_OFF or now > start.begun + self.lifetime_s:
            reason = "it is off, or its lifetime is over"
        elif nodes is not None:
            node = nodes.get(start.node, {*slurm.UNUSED})
            if self._is_refused(start, node):
                reason = f"Slurm refuses a worker: {slurm.reason_of(start.node)}"
                self._fail(start.begun, reason)
                return reason
            if node & slurm.UNUSED or (start.has_joined and "POWERING_UP" in node):
                reason = _NOT_NEEDED
            elif slurm.is_usable(node) and not start.has_joined:
                start.has_joined = True
                self.book.pause = (*self.book.pause[:2], False)
                self.book.backoff = Backoff()
        if not reason and not start.has_joined and now >= start.begun + JOINING_S:
            reason = "it has not joined in time"
        if reason and not start.has_joined and start.node in (nodes or {}):
            why = "has it failed to boot, or" if state == IS_OFF else "is it slow, or"
            if reason == _NOT_NEEDED:
                why = "was its node powered down in Slurm, is it slow, or"
            words = f"a worker has not joined the queue; {why} is the controller out of its reach?"
            self._fail(start.begun, words)
        return reason

    @staticmethod
    def _is_refused(start: Start, node: "set[str]") -> bool:
        """Return whether Slurm will not use a worker. One that has joined may be drained."""
        if node & slurm.UNUSED or slurm.is_usable(node):
            return False
        is_new = not start.has_joined and not node & {"POWERING_UP", "POWER_DOWN"}
        return slurm.INVALID in node or (is_new and bool(node & slurm.REFUSED))

    def _remove(self, listed: "dict[str, Found]", now: float) -> "Iterator[str]":
        going = (one.ident for token, one in listed.items() if not self.book.starts[token].key)
        self.doomed = {ident: self.doomed.get(ident, now) for ident in going}
        end = time.time() + _WORKING_S
        # In another order each time, so that a few that hang do not keep the others.
        for ident, since in sorted(self.doomed.items(), key=lambda one: hash((one, now))):
            why = "it is still listed"
            try:
                if time.time() < end:
                    self.cloud.remove(ident)
            except OneError as error:
                why = error.reason
            if now > since + _REMOVING_S:
                yield f"{self.name}: machine {ident} cannot be removed: {why}"

    def _obstacle(self, now: float) -> str:
        """Return why no machine is started now. Each one should get an hour at least."""
        if self._hours_left(now) < sum(bool(one.key) for one in self.book.starts.values()) + 1:
            return "too few hours are left this month"
        is_stuck = any(now > since + slurm.WAIT_S for since in self.doomed.values())
        if is_stuck and len(self.book.starts) >= self.book.cloud["number"]:
            return "machines that must go take up its room"
        return self.book.paused(now) or (_PROBING if self._is_probing() else "")

    def _supply(self, nodes: Nodes, listed: "dict[str, Found]", now: float) -> None:
        """Start the machines that nodes wait for, or send their jobs elsewhere."""
        own = {one.node: one for one in self.book.starts.values()}
        room = self.book.cloud["number"] - len(self.book.starts)
        room = min(room, MOST_PENDING - sum(one.state == WAITS for one in listed.values()))
        for name, state in nodes.items():
            if name in own:
                is_old = now - own[name].begun > self.lifetime_s / 2 - slurm.MARGIN_S
                if is_old and not state & slurm.LEAVING:
                    slurm.update(name, "power_down_asap", "half of its lifetime is over")
            elif "POWERING_UP" in state:
                may_start = not self.unlisted and not self._obstacle(now)
                if may_start and room > 0 and time.time() < now + _WORKING_S:
                    room -= 1
                    if self._start(name):
                        continue
                if self._obstacle(now):
                    slurm.update(name, "power_down_force", self._obstacle(now))
            elif not state & slurm.OFF:
                slurm.update(name, "power_down_force", "its machine is gone")
        self._offer(nodes, self._obstacle(now))

    def _offer(self, nodes: Nodes, obstacle: str) -> None:
        """After a failure, offer one node, so that no further jobs come only to be sent away."""
        if obstacle or not self.book.backoff.rounds:
            slurm.offer(nodes, unless=obstacle)
            return
        off = [name for name, state in nodes.items() if "POWERED_DOWN" in state]
        slurm.offer({name: nodes[name] for name in off[:1]})
        slurm.offer({name: nodes[name] for name in off[1:]}, unless=_PROBING)

    def _start(self, node: str) -> bool:
        """Ask for a machine, and return whether there may be one. Only it gets its private key."""
        token = uuid.uuid4().hex
        try:
            private, public, address = self.tunnel.new_peer(self.ledger.peers().values())
            text = Path(FOLDER, f"{self.name}.cloud-config").read_text(encoding="utf-8")
            values = {"NODE": node, "ADDRESS": address, "KEY": private}
            for name, value in {**values, "CONTROLLER_KEY": self.tunnel.public_key()}.items():
                text = text.replace(f"@{name}@", value)
            self.book.starts[token] = Start(time.time(), node=node, key=public, address=address)
            self.ledger.save()
            self.cloud.start(token, text.encode())
        except OneError as error:
            reason = f"no machine starts: {error.reason}"
            is_full = isinstance(error, FullError)
            if isinstance(error, NotStartedError) and not is_full:
                self._fail(time.time(), reason)
            else:
                self._pause(reason, is_problem=not is_full)
            if isinstance(error, NotStartedError):
                self.book.starts.pop(token, None)
        else:
            log(f"{node}: its machine starts in {self.name}")
        return token in self.book.starts
