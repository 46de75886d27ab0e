"""b2ct-status: write a status page of the site from Prometheus, or one line for Nagios.

The page is one HTML file without scripts, and fits a telephone.
"""

import argparse
import time
from pathlib import Path

from ...atomic import replace_file
from ...user_text import printable
from .layout import render_page
from .prometheus import PASSWORD_FILE, Prometheus, StatusError, severity, summary


def nagios_status(prometheus: Prometheus) -> "tuple[int, str]":
    """Return Nagios's exit code and status line for the whole site."""
    try:
        alerts = prometheus.alerts()
        targets = prometheus.by_host('up{job="node"}')
    except StatusError as error:
        return 3, f"UNKNOWN: {printable(error)}"
    if not targets:
        return 3, "UNKNOWN: Prometheus scrapes no node"
    summaries = "; ".join(summary(alert) for alert in alerts)
    if any(severity(alert) == "critical" for alert in alerts):
        return 2, f"CRITICAL: {summaries}"
    if alerts:
        return 1, f"WARNING: {summaries}"
    return 0, f"OK: {len(targets)} nodes, no alert"


def main() -> int:
    """Write the page, or print Nagios's status line.

    While Prometheus does not answer, the page is rendered again for up to ``--wait`` seconds. After
    that it is written with the error, and the exit code is 1.
    """
    parser = argparse.ArgumentParser(prog="b2ct-status", description=(__doc__ or "").split("\n")[0])
    commands = parser.add_subparsers(dest="command")
    commands.required = True
    for name in ("page", "nagios"):
        command = commands.add_parser(name)
        command.add_argument("--url", required=True)
        command.add_argument("--password-file", type=Path, default=PASSWORD_FILE)
        if name == "page":
            command.add_argument("--folder", type=Path, required=True)
            command.add_argument("--title", required=True)
            command.add_argument(
                "--wait", type=float, default=0, help="seconds to wait for a starting Prometheus"
            )
    options = parser.parse_args()
    prometheus = Prometheus(options.url, options.password_file)
    if options.command == "nagios":
        code, line = nagios_status(prometheus)
        print(line)
        return code
    deadline = time.monotonic() + options.wait
    while True:
        page_html, prometheus_answered = render_page(prometheus, options.title, time.time())
        if prometheus_answered or time.monotonic() >= deadline:
            break
        time.sleep(1)
    replace_file(options.folder / "index.html", page_html, 0o644)
    # The page shows the error; the unit must fail, too.
    return 0 if prometheus_answered else 1
