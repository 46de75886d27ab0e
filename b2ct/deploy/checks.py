"""Run the checks of `b2ct verify` during a deployment.

A failed check makes its roles run. They may not fix it, so the check is repeated at the end. No
role can fix an outage of an external service, or an exhausted limit: such failures only produce a
note.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from b2ct.deploy.due import FailedChecks
from b2ct.deploy.reasons import Cause, DueRoles
from b2ct.deploy.results import Failure
from b2ct.load import LoadedSite
from b2ct.remote.fleet import Fleet
from b2ct.text.console import human_time, say

if TYPE_CHECKING:
    from b2ct.verify import Check
    from b2ct.verify.areas import Area

#: How long a service that a role has just started may take to pass its check.
RECHECK_TIMEOUT_S: float = 60.0
RECHECK_INTERVAL_S: float = 5.0
#: This area takes twice as long as all other areas of its host together, so it is split into two
#: halves that run in parallel with them.
_SLOW_AREA: Final = "opennebula_frontend"


class DeployChecks:
    """The checks of one deployment: they select the roles to run, and are repeated at the end.

    ``unreachable`` names the unreachable hypervisors. A check that fails because of them runs no
    role; ``note`` is called with its host and a message instead. ``ignored`` are the checks that
    the admin has overridden with ``--ignore-check``.
    """

    def __init__(
        self,
        loaded: LoadedSite,
        fleet: Fleet,
        unreachable: Collection[str],
        note: Callable[[str, str], object],
        ignored: Collection[str] = (),
    ) -> None:
        self._loaded = loaded
        self._fleet = fleet
        self._unreachable = unreachable
        self._add_note = note
        self._ignored = ignored
        self._areas: dict[str, Area] = {}
        #: The names of the areas that were checked on each host.
        self._areas_by_host: dict[str, set[str]] = defaultdict(set)
        #: The checks that failed before the roles ran, by host and role.
        self._initial_failures: dict[tuple[str, str], list[Check]] = {}

    def failed(
        self, sockets: Path | None, roles_by_host: Mapping[str, Collection[str]]
    ) -> FailedChecks:
        """Run the checks of the given roles on each host, to find the roles that must run again.

        Map each (host, role) that could repair a failure to the title of its first failed check. A
        failure that no role can fix, or that the admin ignores, only produces a note. An area is a
        file of checks, and ``sockets`` is the directory of ssh connections to reuse.
        """
        from b2ct import verify
        from b2ct.verify.gate import excuse

        self._areas = {area.name: area for area in verify.find_areas(self._loaded.path.parent, ())}
        areas_by_host = {}
        for host, roles in roles_by_host.items():
            areas_by_host[host] = {
                name for name, area in self._areas.items() if {*area.roles} & {*roles}
            }
            self._areas_by_host[host] |= areas_by_host[host]
        failures: dict[tuple[str, str], list[Check]] = {}
        for check in self._run_areas(areas_by_host, sockets):
            if self._needs_unreachable_host(check):
                self._add_note(
                    check.host, f"a check does not pass yet: {check.title}: {check.detail}"
                )
                continue
            if exemption := excuse(check, self._ignored):
                self._add_note(check.host, f"a check fails ({exemption}): {check.summary}")
                continue
            # The failure for a host that became unreachable belongs to no area.
            area = self._areas.get(check.area)
            checked_roles = {*roles_by_host[check.host]}
            repair_roles = (
                checked_roles & {*area.repair_roles(check.name)} if area else checked_roles
            )
            for role in repair_roles:
                failures.setdefault((check.host, role), []).append(check)
        self._initial_failures |= failures
        return {host_and_role: checks[0].title for host_and_role, checks in failures.items()}

    def recheck(
        self, due: DueRoles, skipped_hosts: Collection[str], *, all_stages: bool
    ) -> tuple[list[Failure], list[Failure]]:
        """Repeat the checks that made roles run, except on ``skipped_hosts``.

        Return two lists: the checks that still fail, and the checks that this run cannot make pass.
        Only a run of ``all_stages`` waits for failing checks, and reports any in the first list.
        """
        stage_by_check = {}
        for role, hosts in due.items():
            for host, reason in hosts.items():
                if reason.cause is Cause.CHECK_FAILS and host not in skipped_hosts:
                    for check in self._initial_failures[host, role.name]:
                        stage_by_check[_check_key(check)] = role.stage
        if not stage_by_check:
            return [], []
        say("Repeating the checks that have failed.")
        failed, must_pass = self._wait_for(stage_by_check, all_stages=all_stages)
        last_stage = next(reversed(stage_by_check.values()))

        def as_failure(check: Check, verdict: str) -> Failure:
            """Blame the stage that should have fixed the check; for a new failure, the last one."""
            stage = stage_by_check.get(_check_key(check), last_stage)
            return Failure(stage, check.host, check.title, f"a check {verdict}: {check.summary}")

        deferred = [
            as_failure(check, "does not pass yet") for check in failed if check not in must_pass
        ]
        return [as_failure(check, "still fails") for check in must_pass], deferred

    def _wait_for(
        self, check_keys: Collection[tuple[str, str, str]], *, all_stages: bool
    ) -> tuple[list[Check], list[Check]]:
        """Repeat checks until the timeout; return the failed ones, and those that had to pass."""
        deadline = time.monotonic() + RECHECK_TIMEOUT_S
        while True:
            failed = self._still_failed(check_keys)
            must_pass = [
                check for check in failed if all_stages and not self._may_still_fail(check)
            ]
            if not must_pass or time.monotonic() >= deadline:
                return failed, must_pass
            say(f"  waiting up to {human_time(deadline - time.monotonic())}: {must_pass[0].title}")
            time.sleep(RECHECK_INTERVAL_S)

    def _still_failed(self, check_keys: Collection[tuple[str, str, str]]) -> list[Check]:
        """Rerun the checks given as (host, area, name), and return those that still fail.

        A failure to reach a host is returned too. It belongs to no area (file of checks), so
        repeating one means running all areas that were checked on that host.
        """
        areas_by_host: dict[str, set[str]] = defaultdict(set)
        for host, area, _ in check_keys:
            areas_by_host[host] |= {area} if area in self._areas else self._areas_by_host[host]
        # Use new connections, because the run may have changed the network.
        failed = self._run_areas(areas_by_host)
        return [
            check
            for check in failed
            if _check_key(check) in check_keys or check.area not in self._areas
        ]

    def _needs_unreachable_host(self, check: Check) -> bool:
        """Return whether a check fails because a hypervisor is down, which no role can fix.

        Only the checks in their area's ``of_hypervisors`` list qualify. If the failure is about
        certain nodes, all of them must be unreachable. Otherwise, one unreachable hypervisor in the
        area's inventory groups is enough.
        """
        area = self._areas.get(check.area)
        if area is None or not check.is_among(area.of_hypervisors):
            return False
        if check.nodes:
            return check.nodes.issubset(self._unreachable)
        groups = (self._fleet.groups.get(group, ()) for group in area.groups if group != "all")
        return any(name in members for members in groups for name in self._unreachable)

    def _may_still_fail(self, check: Check) -> bool:
        """Return whether a check's failure is acceptable at the end of this deployment.

        It is if the check is exempt, or waits for a timer, a reboot or a user (``area.later``). A
        check that depends on other nodes (``area.of_others``) may also fail if the run leaves nodes
        out.
        """
        from b2ct.verify.gate import excuse

        area = self._areas.get(check.area)
        if area is None:
            return False
        if excuse(check, self._ignored) or check.is_among(area.later):
            return True
        is_partial_run = len(self._fleet.targets) < len(self._loaded.site.nodes)
        return is_partial_run and check.is_among(area.of_others)

    def _run_areas(
        self, areas_by_host: Mapping[str, set[str]], sockets: Path | None = None
    ) -> Sequence[Check]:
        """Run the named areas (files of checks) on each host, and return the failed checks.

        The slowest area is split into two halves, which run in parallel with the other areas.
        ``sockets`` is the directory of ssh connections to reuse. Without it, new ones are opened.
        """
        from b2ct.verify.engine import Limits, run_areas
        from b2ct.verify.model import Outcome

        plan = []
        for target in self._fleet.targets:
            area_names = areas_by_host.get(target.name, ())
            host_areas = [
                area
                for area in self._areas.values()
                if area.name in area_names and area.concerns(target.groups)
            ]
            slow_areas = tuple(area for area in host_areas if area.name == _SLOW_AREA)
            other_areas = tuple(area for area in host_areas if area not in slow_areas)
            # The slow area is listed twice, once for each of its halves.
            batches = slow_areas, slow_areas, other_areas
            plan += [(target, batch) for batch in batches if batch]
        limits = Limits(explain=False, advice=False)
        results = run_areas(self._loaded.site, self._fleet, plan, limits, shared=sockets)
        checks = (check for result in results for check in result.checks)
        return [check for check in checks if check.outcome is Outcome.FAILED]


def _check_key(check: Check) -> tuple[str, str, str]:
    return check.host, check.area, check.name
