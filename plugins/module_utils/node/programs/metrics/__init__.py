"""b2ct-metrics: write metrics that node_exporter does not have, for its textfile collector.

There is one collector each for squid, libvirt, OpenNebula, certificates, backups and failed units;
/etc/b2ct/metrics.json enables them. If one fails, ``b2ct_collector_success`` shows it, and the
others go on. ``--nagios`` prints the state of the last measurement as a Nagios plugin does.
"""

import argparse
import json
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from ...client import OneError
from .cloud import collect_libvirt, opennebula
from .nagios import nagios_status
from .probe import CONFIG_FILE, MetricsError, log_error
from .proxy import collect_squid, collect_squid_log
from .samples import Sample, format_samples
from .system import (
    collect_backups,
    collect_certificates,
    collect_failed_units,
    collect_held_updates,
    collect_helper_services,
)

COLLECTORS: "dict[str, Callable[[dict[str, Any]], Iterable[Sample]]]" = {
    "units": collect_failed_units,
    "certificates": collect_certificates,
    "backups": collect_backups,
    "companions": collect_helper_services,
    "held_updates": collect_held_updates,
    "squid": collect_squid,
    "squid_log": collect_squid_log,
    "libvirt": collect_libvirt,
    "opennebula": opennebula,
}


def is_enabled(name: str, settings: "dict[str, Any]") -> bool:
    """Return whether a collector has anything to measure on this node."""
    return {
        "squid": bool(settings["squid_port"]),
        "squid_log": bool(settings["squid_port"]),
        "libvirt": bool(settings["libvirt"]),
        "opennebula": bool(settings["opennebula"]["enabled"]),
    }.get(name, True)


def collect_all(settings: "dict[str, Any]") -> "tuple[list[Sample], list[str]]":
    """Run the enabled collectors; return their samples and their error messages."""
    samples: list[Sample] = []  # novermin
    errors: list[str] = []  # novermin
    for name, collector in COLLECTORS.items():
        if not is_enabled(name, settings):
            continue
        success = 1
        try:
            # list() keeps all samples of a collector, or none if it fails.
            samples += list(collector(settings))
        except (MetricsError, OneError, ValueError, KeyError) as error:
            success = 0
            errors.append(f"{name}: {error}")
        samples.append(("collector_success", {"collector": name}, success))
    samples.append(("metrics_time_seconds", {}, time.time()))
    return samples, errors


def main() -> int:
    """Write the metrics, or print Nagios's status line."""
    parser = argparse.ArgumentParser(
        prog="b2ct-metrics", description=(__doc__ or "").split("\n")[0]
    )
    parser.add_argument("--nagios", action="store_true", help="judge the last measurement")
    options = parser.parse_args()
    settings: dict[str, Any] = json.loads(CONFIG_FILE.read_text("utf-8"))  # novermin
    output = Path(settings["output"])
    if options.nagios:
        content = output.read_text("utf-8") if output.exists() else ""
        exit_code, line = nagios_status(settings, content, time.time())
        print(line)
        return exit_code
    samples, errors = collect_all(settings)
    replace_file(output, format_samples(samples), 0o644)
    for message in errors:
        log_error(message)
    # A failed collector raises its own alert; the unit itself has not failed.
    return 0
