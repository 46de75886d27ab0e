"""The site's VMs and hours in other clouds, as counted by the bursting controller."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from b2ct.derived.vpn import workers_vpn_node
from b2ct.errors import B2ctError
from b2ct.remote.hosts import Hosts
from b2ct.shared.node.user_text import printable
from b2ct.text.console import human_count

REPORT_COMMAND: Final = "/usr/local/sbin/b2ct-overflow report"


@dataclass(frozen=True)
class RemoteCloudUsage:
    """This month's use of a remote cloud. ``paused`` says why no VM is started there now."""

    machines: int
    hours: float
    hours_per_month: int | None
    paused: str

    def __str__(self) -> str:
        limit = f" of {self.hours_per_month}" if self.hours_per_month else ""
        text = f"{human_count(self.machines, 'VM')}, {self.hours:.1f}{limit} hours this month"
        return f"{text}; left alone: {self.paused}" if self.paused else text


def _fetch_report(hosts: Hosts) -> dict[str, Any]:
    """Run the bursting controller's ``report`` command, and return its parsed output."""
    node = workers_vpn_node(hosts.site) or ""
    result = hosts.run(node, REPORT_COMMAND)
    if result.code != 0:
        raise B2ctError(
            f"{node} cannot tell the hours in other clouds: {result.reason}",
            f"if the section clouds is new, run: b2ct deploy {hosts.site.site.name}",
        )
    return dict(json.loads(result.text))


def read_remote_usage(hosts: Hosts) -> dict[str, RemoteCloudUsage]:
    """Return this month's use of each remote cloud, as the bursting controller counted it.

    A cloud that is no longer in site.yml is included only if it still has VMs, or hours in this
    month.
    """
    report = _fetch_report(hosts)
    usage_by_cloud = {}
    for name, counters in report["clouds"].items():
        hours = counters["hours"].get(report["month"], 0)
        cloud = hosts.site.clouds.get(name)
        if cloud or hours or counters["machines"]:
            hours_limit = cloud.hours_per_month if cloud else None
            usage_by_cloud[name] = RemoteCloudUsage(
                counters["machines"], round(hours, 2), hours_limit, printable(counters["paused"])
            )
    return usage_by_cloud


def remote_usage_by_month(hosts: Hosts) -> dict[tuple[str, str], tuple[int, float]]:
    """Return ``(VMs started, hours)`` for each ``(month, remote cloud)`` of cloud bursting."""
    usage = {}
    for name, counters in _fetch_report(hosts)["clouds"].items():
        for month, hours in counters["hours"].items():
            started_count = counters.get("started", {}).get(month, 0)
            usage[month, name] = (started_count, hours)
    return usage
