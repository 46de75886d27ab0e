"""The helper services on the front-end: what their last rounds report, and backfill."""

from __future__ import annotations

import contextlib
import io
from types import SimpleNamespace

from b2ct.node import causes, rounds
from b2ct.node.causes import Cause, Problem
from b2ct.node.client import Client, RefusedError
from b2ct.node.programs import dispatcher
from b2ct.verify import Check, Outcome, companions
from b2ct.verify.worker import cause_of
from tests.simulation.sites import WORKERS
from tests.support.doubles.oned import vms as machines

_LAST_ROUND = "test_last_round_has_no_problems"
#: By program: the area and the name of the check that reads its last round.
_CHECKS = {
    "vpn": ("vpn", "test_sites_answer"),
    "overflow": ("overflow", _LAST_ROUND),
    "ban-list": ("ban_list", _LAST_ROUND),
    "jail": ("jail", _LAST_ROUND),
    "machine-secrets": ("machine_secrets", _LAST_ROUND),
}
#: No step of maintenance needs these to end, and the admin does not end them.
_TROUBLES = (
    ("vpn", "the tunnel to milano is down: no answer from 192.0.2.7:51820"),
    ("overflow", "far: its machines cannot be listed: timed out"),
    ("overflow", Problem("far: the hours of this month are used up", Cause.LIMIT)),
    ("ban-list", "the list cannot be fetched (timed out); no ban is lifted"),
    ("jail", Problem("the mirror has no IPv4 address", Cause.OUTSIDE)),
    ("machine-secrets", "VM 0 lacks its secrets: its guest agent does not answer"),
)


class _Oned(Client):
    """The node programs' client, without a socket."""

    def __init__(self, cloud):
        self._cloud = cloud

    def call(self, method, *arguments):
        good, value = self._cloud.call(method, *arguments)
        if not good:
            raise RefusedError(value, "", 0, value)
        return value


class Services:
    """They have dice of their own, so that a life without them tells its earlier story."""

    def __init__(self, life, dice):
        self.life = life
        self.dice = dice
        self.world = life.world
        self.troubles = []
        self.crashed = ""
        self._worker_mib = dice.choice((7680, 15360))
        self._cloud = dispatcher.DispatcherClient()
        self._cloud.oned = _Oned(self.world.cloud)
        self._backfill = dispatcher.Backfill(self._cloud, [WORKERS])

    def day(self):
        dice = self.dice
        tell = self.life.tell
        if dice.random() < 0.5:
            self.troubles = dice.sample(_TROUBLES, dice.randint(0, 2))
            told = "; ".join(f"{name}: {text}" for name, text in self.troubles)
            tell(f"the helper services report: {told or 'nothing'}")
        if dice.random() < 0.1:
            self.crashed = dice.choice(("vpn", "overflow", "ban-list", "jail"))
            tell(f"b2ct-{self.crashed} has crashed")
        self.backfill()

    def mend(self):
        if self.crashed:
            self.life.tell(f"b2ct-{self.crashed} is started again")
        self.crashed = ""

    def backfill(self):
        """Let the workers' user keep its queue full, and the real dispatcher do a round."""
        cloud = self.world.cloud
        if not self.world.serves or cloud.data.get("closed") or cloud.data["birth"] != 1:
            return
        pools = cloud.oned.world
        if not pools.named("user", WORKERS):
            cloud.call("one.user.allocate", WORKERS, "a-long-password", "core", [1])
        user = pools.named("user", WORKERS)
        text = f"CPU=1\nMEMORY={self._worker_mib}"
        waiting = [it for it in pools.live_vms() if it["uid"] == user["id"] and not it["history"]]
        for _ in range(3 - len(waiting)):
            cloud.add_worker(
                machines.vm_allocate(cloud.oned, user, f"{text}\nB2CT_EPHEMERAL=YES", True)
            )
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            is_busy = dispatcher.dispatch(self._cloud, [WORKERS], self._backfill)
        for _ in range(4 * is_busy):
            self.world.now += 1
            cloud.settle()

    def are_broken(self, names):
        """Whether the site itself is at fault on one of these nodes."""
        return bool(self.crashed) and self._node in names

    @property
    def _node(self):
        return self.world.front.name if self.world.serves else None

    def failed_checks(self, name, areas):
        """Iterate over the failures that the real checks find in the programs' states."""
        if name != self._node:
            return
        for program, (area, check) in _CHECKS.items():
            answer = SimpleNamespace(stdout=f"{self.world.now}\n{self._state(program)}")
            host = SimpleNamespace(run=lambda _, answer=answer: answer)
            try:
                companions.last_round_is_good(host, program)
            except AssertionError as error:
                found = {"detail": str(error), "cause": cause_of(areas[area], check, error)}
                yield Check(name, area, check, program, Outcome.FAILED, 0, 0, **found)
                alert = "monitoring", "test_no_alert_is_raised", f"alert of {program}"
                yield Check(name, *alert, Outcome.FAILED, 0, 0, **found)

    def _state(self, program):
        texts = [text for name, text in self.troubles if name == program]
        problems = [Problem(text, causes.of_program(program, text)) for text in texts]
        return "" if program == self.crashed else rounds.encode_state(problems, 60)
