"""The status page."""

import html
import time
from typing import Any

from ...user_text import printable
from .prometheus import Prometheus, StatusError, severity, summary

#: Age in minutes after which the page is outdated.
STALE_MINUTES = 5
_FILES = '{fstype!~"tmpfs|ramfs|squashfs|iso9660|autofs|fuse.*"}'
_CPUS = "count by(host) (node_cpu_seconds_total{mode='idle'})"
_FREE = f"node_filesystem_avail_bytes{_FILES} / (node_filesystem_size_bytes{_FILES} > 0)"
_REQUESTS = "(rate(b2ct_squid_requests_total[1h]) > 0)"
_STORES = "b2ct_opennebula_datastore"
#: Columns of the table of machines: title, query, format of the result.
COLUMNS = (
    ("load", f"node_load5 / on(host) {_CPUS}", "{:.2f}"),
    (
        "memory",
        "100 * (1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes)",
        "{:.0f} %",
    ),
    ("fullest disk", f"max by(host) (100 * (1 - {_FREE}))", "{:.0f} %"),
    ("up for", "(time() - node_boot_time_seconds) / 86400", "{:.0f} d"),
    ("VMs", "sum by(host) (b2ct_libvirt_domains{state='running'})", "{:.0f}"),
    ("hits", f"100 * rate(b2ct_squid_hits_total[1h]) / {_REQUESTS}", "{:.0f} %"),
)
#: Lines about the cloud: title, query, format of the result.
CLOUD = (
    ("hosts that OpenNebula can use", "count(b2ct_opennebula_host_state <= 2)", "{:.0f}"),
    (
        "hosts in error",
        "count(b2ct_opennebula_host_state == 3 or b2ct_opennebula_host_state == 5)",
        "{:.0f}",
    ),
    ("active virtual machines", "sum(b2ct_opennebula_vms{state='active'})", "{:.0f}"),
    ("failed virtual machines", "sum(b2ct_opennebula_vms{state='failed'})", "{:.0f}"),
    (
        "fullest datastore",
        f"max(100 * {_STORES}_used_bytes / ({_STORES}_total_bytes > 0))",
        "{:.0f} %",
    ),
)
STYLE = """
:root{color-scheme:light dark}
body{font:16px/1.5 system-ui,sans-serif;margin:0 auto;max-width:60rem;padding:1rem}
h1{font-size:1.4rem;margin:0 0 .5rem}h2{font-size:1.1rem;margin:1.5rem 0 .5rem}
.state{border-radius:.5rem;color:#fff;font-weight:600;padding:.75rem 1rem}
.ok{background:#1b6e37}.warning{background:#8a5a00}.critical{background:#a11c1c}
ul{list-style:none;margin:0;padding:0}
li{border-left:.4rem solid #8a5a00;margin:.5rem 0;padding:.25rem .75rem}
li.critical{background:none;border-color:#a11c1c}li.warning{background:none}
small{opacity:.75}
.wide{overflow-x:auto}table{border-collapse:collapse;width:100%}
th,td{border-bottom:1px solid #8885;padding:.3rem .6rem;text-align:right;white-space:nowrap}
th:first-child,td:first-child{text-align:left}
.down td:first-child::after{color:#c33;content:" \\2716 down"}
"""


def shown(text: object) -> str:
    """Return a text for the page."""
    return html.escape(printable(text))


def number(template: str, value: float) -> str:
    """Return a formatted number; empty for NaN and infinity."""
    return template.format(value) if abs(value) < float("inf") else ""


def page(prometheus: Prometheus, title: str, now: float) -> "tuple[str, bool]":
    """Return the page, and whether Prometheus answered."""
    try:
        alerts = prometheus.alerts()
        parts = [
            state(alerts), listed(alerts), machines(prometheus), cloud(prometheus),
        ]  # fmt: skip
        good = True
    except StatusError as error:
        parts = [
            f'<p class="state critical">Nothing is known: {shown(error)}</p>',
            "<p>On the control node: <code>systemctl status prometheus</code></p>",
        ]
        good = False
    moment = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(now))
    safe = shown(title)
    return (
        '<!DOCTYPE html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        '<meta http-equiv="refresh" content="60">\n'
        f"<title>{safe}</title>\n<style>{STYLE}</style>\n</head>\n<body>\n<h1>{safe}</h1>\n"
        + "\n".join(part for part in parts if part)
        + f"\n<p><small>As of {moment}. If that is more than {STALE_MINUTES} minutes ago, nobody"
        " writes this page any more: <code>systemctl status b2ct-status</code>.</small></p>\n"
        "</body>\n</html>\n"
    ), good


def state(alerts: "list[dict[str, Any]]") -> str:
    """Return the summary at the top of the page."""
    worst = [severity(one) for one in alerts]
    number_critical = worst.count("critical")
    if not alerts:
        return '<p class="state ok">Everything is healthy.</p>'
    if number_critical:
        rest = (
            f", {len(alerts) - number_critical} to look at" if len(alerts) > number_critical else ""
        )
        return f'<p class="state critical">{number_critical} critical{rest}</p>'
    return f'<p class="state warning">{len(alerts)} to look at</p>'


def listed(alerts: "list[dict[str, Any]]") -> str:
    """Return the list of alerts, with their start and what to do."""
    items = []
    for one in alerts:
        since = shown(one["activeAt"][:16].replace("T", " "))
        action = shown(one["annotations"].get("action", ""))
        items.append(
            f'<li class="{severity(one)}"><strong>{shown(summary(one))}</strong><br>'
            f"{action}<br><small>{shown(one['labels'].get('alertname', ''))},"
            f" since {since} UTC</small></li>"
        )
    return f"<ul>\n{chr(10).join(items)}\n</ul>" if items else ""


def machines(prometheus: Prometheus) -> str:
    """Return the table of machines."""
    result = prometheus.get("query", query='up{job="node"}')["result"]
    if not result:
        return "<h2>Nodes</h2>\n<p>Prometheus scrapes no node yet.</p>"
    columns = [(title, prometheus.by_host(question), form) for title, question, form in COLUMNS]
    columns = [column for column in columns if column[1]]
    heads = "".join(f"<th>{shown(title)}</th>" for title, _, _ in columns)
    rows = []
    for one in sorted(result, key=lambda one: str(one["metric"].get("host", ""))):
        host = one["metric"].get("host", "")
        down = one["value"][1] != "1"
        cells = ""
        for _, answers, form in columns:
            text = number(form, answers[host]) if host in answers and not down else ""
            cells += f"<td>{shown(text)}</td>"
        roles = shown(one["metric"].get("roles", ""))
        rows.append(
            ('<tr class="down">' if down else "<tr>")
            + f"<td>{shown(host)} <small>{roles}</small></td>{cells}</tr>"
        )
    return (
        f'<h2>Nodes</h2>\n<div class="wide"><table>\n<tr><th>node</th>{heads}</tr>\n'
        + "\n".join(rows)
        + "\n</table></div>"
    )


def cloud(prometheus: Prometheus) -> str:
    """Return the section about OpenNebula; empty without its metrics."""
    lines = []
    for title, question, form in CLOUD:
        for value in prometheus.by_host(question).values():
            lines.append(f"<tr><td>{shown(title)}</td><td>{number(form, value)}</td></tr>")
    return f"<h2>Cloud</h2>\n<table>\n{chr(10).join(lines)}\n</table>" if lines else ""
