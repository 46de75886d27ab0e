"""The site's machines and hours in other clouds, as the controller has counted them."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from b2ct.derived.vpn import workers_vpn_node
from b2ct.errors import B2ctError
from b2ct.node.user_text import printable
from b2ct.remote.hosts import Hosts
from b2ct.text.console import human_count

REPORT: Final = "/usr/local/sbin/b2ct-overflow report"


@dataclass(frozen=True)
class Abroad:
    """A cloud in this month. ``paused`` is why no machine is started there now."""

    machines: int
    hours: float
    hours_per_month: int | None
    paused: str

    def __str__(self) -> str:
        limit = f" of {self.hours_per_month}" if self.hours_per_month else ""
        text = f"{human_count(self.machines, 'VM')}, {self.hours:.1f}{limit} hours this month"
        return f"{text}; left alone: {self.paused}" if self.paused else text


def _report(hosts: Hosts) -> dict[str, Any]:
    node = workers_vpn_node(hosts.site) or ""
    answer = hosts.run(node, REPORT)
    if answer.code != 0:
        raise B2ctError(
            f"{node} cannot tell the hours in other clouds: {answer.reason}",
            f"if the section clouds is new, run: b2ct deploy {hosts.site.site.name}",
        )
    return dict(json.loads(answer.text))


def read_abroad(hosts: Hosts) -> dict[str, Abroad]:
    """Return the clouds of site.yml, and former ones with machines or hours in this month."""
    report = _report(hosts)
    found = {}
    for name, one in report["clouds"].items():
        hours = one["hours"].get(report["month"], 0)
        cloud = hosts.site.clouds.get(name)
        if cloud or hours or one["machines"]:
            limit = cloud.hours_per_month if cloud else None
            found[name] = Abroad(one["machines"], round(hours, 2), limit, printable(one["paused"]))
    return found


def use_by_month(hosts: Hosts) -> dict[tuple[str, str], tuple[int, float]]:
    """Return the machines that were started, and the hours, by month and cloud."""
    usage = {}
    for name, counters in _report(hosts)["clouds"].items():
        for month, hours in counters["hours"].items():
            started_count = counters.get("started", {}).get(month, 0)
            usage[month, name] = (started_count, hours)
    return usage
