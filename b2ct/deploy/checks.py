"""The checks of `b2ct verify` in a deployment.

A failed check makes its roles run. They may not fix it, so it is asked again at the end. No role
can fix the failure of an outside party, or a limit that is reached: these are only noted.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from b2ct.deploy.receipts import CHECK_FAILS, Due
from b2ct.deploy.run import Failure
from b2ct.load import LoadedSite
from b2ct.remote.fleet import Fleet
from b2ct.text.console import human_time, say

if TYPE_CHECKING:
    from b2ct.verify import Check
    from b2ct.verify.areas import Area

#: How long a service that a role has just started may take to pass its check.
PATIENCE_S: float = 60.0
PAUSE_S: float = 5.0
#: An area that takes twice as long as all others of its host: its halves run beside them.
_SLOW: Final = "opennebula_frontend"


class Checks:
    """The checks of one deployment.

    :param unreachable: hypervisors. A check that fails because of them runs no role.
    :param note: gets the host of such a check, and a message.
    :param ignored: the checks that the admin has overridden.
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
        self._note = note
        self._ignored = ignored
        self._areas: dict[str, Area] = {}
        #: The areas that were asked on each host.
        self._asked: dict[str, set[str]] = {}
        #: The checks that have failed at the beginning, by host and role.
        self._failed: dict[tuple[str, str], list[Check]] = {}

    def failed(
        self, sockets: Path | None, roles: Mapping[str, Collection[str]]
    ) -> Mapping[tuple[str, str], str]:
        """Check some roles of each host; return the title of a failed check by host and role."""
        from b2ct import verify

        self._areas = {it.name: it for it in verify.find_areas(self._loaded.path.parent, ())}
        asked = {
            host: {name for name, area in self._areas.items() if {*area.roles} & {*mine}}
            for host, mine in roles.items()
        }
        self._asked |= {host: self._asked.get(host, set()) | mine for host, mine in asked.items()}
        found: dict[tuple[str, str], list[Check]] = {}
        for check in self._run(asked, sockets):
            if self._needs_unreachable_host(check):
                self._note(check.host, f"a check does not pass yet: {check.title}: {check.detail}")
                continue
            if excuse := self._excuse(check):
                self._note(check.host, f"a check fails ({excuse}): {check.summary}")
                continue
            # A host that stops answering is in no area.
            area = self._areas.get(check.area)
            checked_roles = {*roles[check.host]}
            repair_roles = checked_roles & {*area.menders(check.name)} if area else checked_roles
            for role in repair_roles:
                found.setdefault((check.host, role), []).append(check)
        self._failed |= found
        return {key: checks[0].title for key, checks in found.items()}

    def again(
        self, due: Due, without: Collection[str], *, all_stages: bool
    ) -> tuple[list[Failure], list[Failure]]:
        """Ask the checks again that have made roles run, except on the hosts ``without``.

        :return: those that still fail; and apart from them those that this run cannot make pass.
        """
        stages = {
            _key(check): role.stage
            for role, hosts in due.items()
            for host, why in hosts.items()
            if why.startswith(CHECK_FAILS) and host not in without
            for check in self._failed[host, role.name]
        }
        if not stages:
            return [], []
        say("Repeating the checks that have failed.")
        end = time.monotonic() + PATIENCE_S
        failed = self._still_failed(stages)
        while urgent := [one for one in failed if all_stages and not self._can_wait(one)]:
            if time.monotonic() >= end:
                break
            say(f"  waiting up to {human_time(end - time.monotonic())}: {urgent[0].title}")
            time.sleep(PAUSE_S)
            failed = self._still_failed(stages)

        def failure(check: Check, words: str) -> Failure:
            stage = stages.get(_key(check)) or next(reversed(stages.values()))
            message = f"a check {words}: {check.summary}"
            return Failure(stage, check.host, check.title, message)

        later = [failure(one, "does not pass yet") for one in failed if one not in urgent]
        return [failure(one, "still fails") for one in urgent], later

    def _still_failed(self, keys: Collection[tuple[str, str, str]]) -> list[Check]:
        """Return those of some checks that fail, and the hosts that cannot be checked."""
        asked: dict[str, set[str]] = {}
        for host, area, _ in keys:
            names = {area} if area in self._areas else self._asked[host]
            asked[host] = asked.get(host, set()) | names
        # New connections: the run may have changed the network.
        failed = self._run(asked)
        return [one for one in failed if _key(one) in keys or one.area not in self._areas]

    def _excuse(self, check: Check) -> str:
        from b2ct.verify.gate import excuse

        return excuse(check, self._ignored)

    def _needs_unreachable_host(self, check: Check) -> bool:
        """Whether a check fails for a hypervisor that is down, which no role can fix."""
        area = self._areas.get(check.area)
        if area is None or check.name.partition("[")[0] not in area.of_hypervisors:
            return False
        named = self._loaded.site.nodes.keys() & re.findall(r"[\w-]+", check.detail)
        if named:
            return named.issubset(self._unreachable)
        groups = (self._fleet.groups.get(group, ()) for group in area.groups if group != "all")
        return any(name in members for members in groups for name in self._unreachable)

    def _can_wait(self, check: Check) -> bool:
        """Whether a check may fail although the run has done all that it can."""
        area = self._areas.get(check.area)
        if area is None:
            return False
        if self._excuse(check) or check.is_among(area.later):
            return True
        limited = len(self._fleet.targets) < len(self._loaded.site.nodes)
        return limited and check.is_among(area.of_others)

    def _run(self, asked: Mapping[str, set[str]], sockets: Path | None = None) -> Sequence[Check]:
        """Run some areas on each host, and return the failed checks."""
        from b2ct.verify.engine import Limits, run_areas
        from b2ct.verify.model import Outcome

        plan = []
        for target in self._fleet.targets:
            area_names = asked.get(target.name, ())
            host_areas = [
                area
                for area in self._areas.values()
                if area.name in area_names and area.concerns(target.groups)
            ]
            slow_areas = tuple(area for area in host_areas if area.name == _SLOW)
            other_areas = tuple(area for area in host_areas if area not in slow_areas)
            # The slow area is listed twice, once for each of its halves.
            batches = slow_areas, slow_areas, other_areas
            plan += [(target, batch) for batch in batches if batch]
        limits = Limits(explain=False, old_checks=False, advice=False)
        results = run_areas(self._loaded.site, self._fleet, plan, limits, shared=sockets)
        checks = (check for result in results for check in result.checks)
        return [check for check in checks if check.outcome is Outcome.FAILED]


def _key(check: Check) -> tuple[str, str, str]:
    return check.host, check.area, check.name
