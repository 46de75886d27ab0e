"""The checks of `b2ct verify` in a deployment.

A failed check makes its roles run. They may not mend it, so it is asked again at the end.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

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


class Checks:
    """The checks of one deployment."""

    def __init__(self, loaded: LoadedSite, fleet: Fleet) -> None:
        self._loaded = loaded
        self._fleet = fleet
        self._areas: dict[str, Area] = {}
        #: The checks that have failed at the beginning, by host and role.
        self._failed: dict[tuple[str, str], list[Check]] = {}

    def failed(
        self, sockets: Path, roles: Mapping[str, Collection[str]]
    ) -> Mapping[tuple[str, str], str]:
        """Check some roles of each host; return the title of a failed check by host and role."""
        from b2ct import verify

        all_roles = frozenset(role for mine in roles.values() for role in mine)
        found = verify.find_areas(self._loaded.path.parent, ())
        self._areas = {area.name: area for area in found if not all_roles.isdisjoint(area.roles)}
        for check in self._run([name for name in roles if roles[name]], self._areas, sockets):
            # A host that stops answering is in no area.
            area = self._areas.get(check.area)
            for role in all_roles.intersection(
                roles[check.host], area.roles if area else all_roles
            ):
                self._failed.setdefault((check.host, role), []).append(check)
        return {key: checks[0].title for key, checks in self._failed.items()}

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
        end, failed = time.monotonic() + PATIENCE_S, self._still_failed(stages)
        while urgent := [one for one in failed if all_stages and not self._can_wait(one)]:
            if time.monotonic() >= end:
                break
            say(f"  waiting up to {human_time(end - time.monotonic())}: {urgent[0].title}")
            time.sleep(PAUSE_S)
            failed = self._still_failed(stages)

        def failure(check: Check, words: str) -> Failure:
            stage = stages.get(_key(check)) or next(reversed(stages.values()))
            message = f"a check {words}: {check.title}: {' '.join(check.detail.split())}"
            return Failure(stage, check.host, check.title, message)

        later = [failure(one, "does not pass yet") for one in failed if one not in urgent]
        return [failure(one, "still fails") for one in urgent], later

    def _still_failed(self, keys: Collection[tuple[str, str, str]]) -> list[Check]:
        """Return those of some checks that fail, and the hosts that cannot be checked."""
        areas = {area for _, area, _ in keys}
        # New connections: the run may have changed the network.
        failed = self._run(
            {host for host, _, _ in keys}, areas if areas <= self._areas.keys() else self._areas
        )
        return [one for one in failed if _key(one) in keys or one.area not in self._areas]

    def _can_wait(self, check: Check) -> bool:
        """Whether a check may fail although the run has done all that it can."""
        area, name = self._areas.get(check.area), check.name.partition("[")[0]
        if area is None:
            return False
        limited = len(self._fleet.targets) < len(self._loaded.site.nodes)
        return bool({name, check.name} & {*area.later}) or (limited and name in area.of_others)

    def _run(
        self, hosts: Collection[str], names: Collection[str], sockets: Path | None = None
    ) -> Sequence[Check]:
        """Run some areas on some hosts, and return the failed checks."""
        from b2ct import verify

        areas = tuple(area for name, area in self._areas.items() if name in names)
        targets = tuple(
            target
            for target in self._fleet.targets
            if target.name in hosts and any(area.concerns(target.groups) for area in areas)
        )
        if not targets:
            return ()
        limits = verify.Limits(narrow=True, explain=False, old_checks=False)
        fleet = replace(self._fleet, targets=targets)
        return verify.verify(self._loaded.site, fleet, areas, limits, shared=sockets).failed


def _key(check: Check) -> tuple[str, str, str]:
    return check.host, check.area, check.name
