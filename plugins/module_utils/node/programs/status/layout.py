"""Render the HTML status page from Prometheus's alerts and metrics."""

import html
import time
from typing import Any

from ...user_text import printable
from .prometheus import Prometheus, StatusError, severity, summary

#: Age in minutes after which the page is outdated.
STALE_MINUTES = 5
_DISK_FILESYSTEMS = '{fstype!~"tmpfs|ramfs|squashfs|iso9660|autofs|fuse.*"}'
_CPU_COUNT = "count by(host) (node_cpu_seconds_total{mode='idle'})"
_FREE_RATIO = (
    f"node_filesystem_avail_bytes{_DISK_FILESYSTEMS} /"
    f" (node_filesystem_size_bytes{_DISK_FILESYSTEMS} > 0)"
)
_SQUID_REQUEST_RATE = "(rate(b2ct_squid_requests_total[1h]) > 0)"
_DATASTORE_METRIC = "b2ct_opennebula_datastore"
#: Columns of the node table: title, PromQL query, format of the result.
NODE_COLUMNS = (
    ("load", f"node_load5 / on(host) {_CPU_COUNT}", "{:.2f}"),
    (
        "memory",
        "100 * (1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes)",
        "{:.0f} %",
    ),
    ("fullest disk", f"max by(host) (100 * (1 - {_FREE_RATIO}))", "{:.0f} %"),
    ("up for", "(time() - node_boot_time_seconds) / 86400", "{:.0f} d"),
    ("VMs", "sum by(host) (b2ct_libvirt_domains{state='running'})", "{:.0f}"),
    ("hits", f"100 * rate(b2ct_squid_hits_total[1h]) / {_SQUID_REQUEST_RATE}", "{:.0f} %"),
)
#: Rows of the OpenNebula table: title, PromQL query, format of the result.
CLOUD_ROWS = (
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
        f"max(100 * {_DATASTORE_METRIC}_used_bytes / ({_DATASTORE_METRIC}_total_bytes > 0))",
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


def escape_html(text: object) -> str:
    """Return a value as printable, HTML-escaped text."""
    return html.escape(printable(text))


def format_number(template: str, value: float) -> str:
    """Return a formatted number; empty for NaN and infinity."""
    return template.format(value) if abs(value) < float("inf") else ""


def render_page(prometheus: Prometheus, title: str, now: float) -> "tuple[str, bool]":
    """Return the status page's HTML, and whether Prometheus answered."""
    try:
        alerts = prometheus.alerts()
        sections = [
            render_banner(alerts),
            render_alerts(alerts),
            render_node_table(prometheus),
            render_cloud_table(prometheus),
        ]
        answered = True
    except StatusError as error:
        sections = [
            f'<p class="state critical">Nothing is known: {escape_html(error)}</p>',
            "<p>On the control node: <code>systemctl status prometheus</code></p>",
        ]
        answered = False
    timestamp = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(now))
    safe_title = escape_html(title)
    return (
        '<!DOCTYPE html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        '<meta http-equiv="refresh" content="60">\n'
        f"<title>{safe_title}</title>\n<style>{STYLE}</style>\n</head>\n<body>\n<h1>{safe_title}</h1>\n"
        + "\n".join(section for section in sections if section)
        + f"\n<p><small>As of {timestamp}. If that is more than {STALE_MINUTES} minutes ago, nobody"
        " writes this page any more: <code>systemctl status b2ct-status</code>.</small></p>\n"
        "</body>\n</html>\n"
    ), answered


def render_banner(alerts: "list[dict[str, Any]]") -> str:
    """Return the coloured banner that says "healthy" or counts the alerts by severity."""
    severities = [severity(alert) for alert in alerts]
    critical_count = severities.count("critical")
    if not alerts:
        return '<p class="state ok">Everything is healthy.</p>'
    if critical_count:
        warnings_text = (
            f", {len(alerts) - critical_count} to look at" if len(alerts) > critical_count else ""
        )
        return f'<p class="state critical">{critical_count} critical{warnings_text}</p>'
    return f'<p class="state warning">{len(alerts)} to look at</p>'


def render_alerts(alerts: "list[dict[str, Any]]") -> str:
    """Return an HTML list of the alerts, each with its start time and suggested action."""
    items = []
    for alert in alerts:
        since = escape_html(alert["activeAt"][:16].replace("T", " "))
        action = escape_html(alert["annotations"].get("action", ""))
        items.append(
            f'<li class="{severity(alert)}"><strong>{escape_html(summary(alert))}</strong><br>'
            f"{action}<br><small>{escape_html(alert['labels'].get('alertname', ''))},"
            f" since {since} UTC</small></li>"
        )
    return f"<ul>\n{chr(10).join(items)}\n</ul>" if items else ""


def render_node_table(prometheus: Prometheus) -> str:
    """Return an HTML table with a row of metrics per node. Empty columns are omitted."""
    targets = prometheus.get("query", query='up{job="node"}')["result"]
    if not targets:
        return "<h2>Nodes</h2>\n<p>Prometheus scrapes no node yet.</p>"
    columns = [
        (title, prometheus.by_host(query), template) for title, query, template in NODE_COLUMNS
    ]
    columns = [column for column in columns if column[1]]
    header_cells = "".join(f"<th>{escape_html(title)}</th>" for title, _, _ in columns)
    rows = []
    for target in sorted(targets, key=lambda target: str(target["metric"].get("host", ""))):
        host = target["metric"].get("host", "")
        is_down = target["value"][1] != "1"
        cells = ""
        for _, values_by_host, template in columns:
            text = (
                format_number(template, values_by_host[host])
                if host in values_by_host and not is_down
                else ""
            )
            cells += f"<td>{escape_html(text)}</td>"
        roles = escape_html(target["metric"].get("roles", ""))
        rows.append(
            ('<tr class="down">' if is_down else "<tr>")
            + f"<td>{escape_html(host)} <small>{roles}</small></td>{cells}</tr>"
        )
    return (
        f'<h2>Nodes</h2>\n<div class="wide"><table>\n<tr><th>node</th>{header_cells}</tr>\n'
        + "\n".join(rows)
        + "\n</table></div>"
    )


def render_cloud_table(prometheus: Prometheus) -> str:
    """Return an HTML table of OpenNebula's metrics; empty if Prometheus has none."""
    rows = []
    for title, query, template in CLOUD_ROWS:
        for value in prometheus.by_host(query).values():
            rows.append(
                f"<tr><td>{escape_html(title)}</td><td>{format_number(template, value)}</td></tr>"
            )
    return f"<h2>Cloud</h2>\n<table>\n{chr(10).join(rows)}\n</table>" if rows else ""
