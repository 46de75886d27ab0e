"""Simulated helper services on the front-end: the problems that they report, and backfill."""

from __future__ import annotations

import contextlib
import io
from types import SimpleNamespace

from b2ct.shared.node import causes, rounds
from b2ct.shared.node.causes import Cause, Problem
from b2ct.shared.node.client import Client, RefusedError
from b2ct.shared.node.programs import dispatcher
from b2ct.verify import Check, Outcome, companions
from b2ct.verify.worker import cause_of
from tests.simulation.sites import WORKER_USER
from tests.support.doubles.oned import vms as oned_vms

_LAST_ROUND = "test_last_round_has_no_problems"
#: For each program, the area and name of the check that reads the result of its last round.
_CHECKS = {
    "vpn": ("vpn", "test_sites_answer"),
    "overflow": ("overflow", _LAST_ROUND),
    "ban-list": ("ban_list", _LAST_ROUND),
    "jail": ("jail", _LAST_ROUND),
    "machine-secrets": ("machine_secrets", _LAST_ROUND),
}
#: Problems that must not block any maintenance step, and that the admin does not fix.
_EXTERNAL_PROBLEMS = (
    ("vpn", "the tunnel to milano is down: no answer from 192.0.2.7:51820"),
    ("overflow", "far: its machines cannot be listed: timed out"),
    ("overflow", Problem("far: the hours of this month are used up", Cause.LIMIT)),
    ("ban-list", "the list cannot be fetched (timed out); no ban is lifted"),
    ("jail", Problem("the mirror has no IPv4 address", Cause.OUTSIDE)),
    ("machine-secrets", "VM 0 lacks its secrets: its guest agent does not answer"),
)


class _DirectClient(Client):
    """The node programs' oned client, calling the simulated cloud without a socket."""

    def __init__(self, cloud):
        self._cloud = cloud

    def call(self, method, *arguments):
        succeeded, value = self._cloud.call(method, *arguments)
        if not succeeded:
            raise RefusedError(value, "", 0, value)
        return value


class HelperServices:
    """The helper services of a simulated site.

    They have their own random generator, so that they do not change the events of a seed that is
    run without them.
    """

    def __init__(self, simulation, rng):
        self.simulation = simulation
        self.rng = rng
        self.world = simulation.world
        self.problems = []
        self.crashed = ""
        self._worker_mib = rng.choice((7680, 15360))
        self._cloud = dispatcher.DispatcherClient()
        self._cloud.oned = _DirectClient(self.world.cloud)
        self._backfill = dispatcher.Backfill(self._cloud, [WORKER_USER])

    def simulate_day(self):
        """Maybe change the reported problems, maybe crash a service, and run a backfill round."""
        rng = self.rng
        log = self.simulation.log
        if rng.random() < 0.5:
            self.problems = rng.sample(_EXTERNAL_PROBLEMS, rng.randint(0, 2))
            summary = "; ".join(f"{name}: {text}" for name, text in self.problems)
            log(f"the helper services report: {summary or 'nothing'}")
        if rng.random() < 0.1:
            self.crashed = rng.choice(("vpn", "overflow", "ban-list", "jail"))
            log(f"b2ct-{self.crashed} has crashed")
        self.backfill()

    def restart_crashed(self):
        if self.crashed:
            self.simulation.log(f"b2ct-{self.crashed} is started again")
        self.crashed = ""

    def backfill(self):
        """Top up the queue to three waiting workers, and run one round of the real dispatcher.

        Nothing happens unless the site's original cloud (``birth`` 1) is running and enabled. If
        the dispatcher has changed anything, four seconds pass so that the VMs can advance.
        """
        cloud = self.world.cloud
        if not self.world.oned_runs or cloud.data.get("closed") or cloud.data["birth"] != 1:
            return
        pools = cloud.oned.world
        if not pools.named("user", WORKER_USER):
            cloud.call("one.user.allocate", WORKER_USER, "a-long-password", "core", [1])
        user = pools.named("user", WORKER_USER)
        worker_template = f"CPU=1\nMEMORY={self._worker_mib}"
        waiting = [vm for vm in pools.live_vms() if vm["uid"] == user["id"] and not vm["history"]]
        for _ in range(3 - len(waiting)):
            cloud.add_worker(
                oned_vms.vm_allocate(
                    cloud.oned, user, f"{worker_template}\nB2CT_EPHEMERAL=YES", True
                )
            )
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            is_busy = dispatcher.dispatch(self._cloud, [WORKER_USER], self._backfill)
        for _ in range(4 * is_busy):
            self.world.now += 1
            cloud.settle()

    def has_crashed_on(self, names):
        """Return whether a helper service has crashed on one of these nodes."""
        return bool(self.crashed) and self._active_frontend in names

    @property
    def _active_frontend(self):
        return self.world.frontend.name if self.world.oned_runs else None

    def failed_checks(self, name, areas):
        """Run the real checks on the helper services' state, and yield a ``Check`` per failure.

        Only the active front-end has these services. Each failure also raises a monitoring alert,
        which is yielded as a second failed check.
        """
        if name != self._active_frontend:
            return
        for program, (area, check) in _CHECKS.items():
            result = SimpleNamespace(stdout=f"{self.world.now}\n{self._published_state(program)}")
            host = SimpleNamespace(run=lambda _, result=result: result)
            try:
                companions.last_round_is_good(host, program)
            except AssertionError as error:
                details = {"detail": str(error), "cause": cause_of(areas[area], check, error)}
                yield Check(name, area, check, program, Outcome.FAILED, 0, 0, **details)
                alert = "monitoring", "test_no_alert_is_raised", f"alert of {program}"
                yield Check(name, *alert, Outcome.FAILED, 0, 0, **details)

    def _published_state(self, program):
        """Return the state that a program publishes after a round, or "" if it has crashed."""
        texts = [text for name, text in self.problems if name == program]
        problems = [Problem(text, causes.of_program(program, text)) for text in texts]
        return "" if program == self.crashed else rounds.encode_state(problems, 60)
