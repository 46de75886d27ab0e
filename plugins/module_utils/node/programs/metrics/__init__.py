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
from .cloud import libvirt, opennebula
from .nagios import judged
from .probe import CONFIGURATION, MetricsError, complain
from .proxy import squid, squid_log
from .samples import Sample, text
from .system import backups, certificates, companions, held_updates, units

COLLECTORS: "dict[str, Callable[[dict[str, Any]], Iterable[Sample]]]" = {
    "units": units,
    "certificates": certificates,
    "backups": backups,
    "companions": companions,
    "held_updates": held_updates,
    "squid": squid,
    "squid_log": squid_log,
    "libvirt": libvirt,
    "opennebula": opennebula,
}


def is_wanted(name: str, wishes: "dict[str, Any]") -> bool:
    """Return whether a collector has anything to measure on this machine."""
    return {
        "squid": bool(wishes["squid_port"]),
        "squid_log": bool(wishes["squid_port"]),
        "libvirt": bool(wishes["libvirt"]),
        "opennebula": bool(wishes["opennebula"]["enabled"]),
    }.get(name, True)


def measured(wishes: "dict[str, Any]") -> "tuple[list[Sample], list[str]]":
    """Return all samples, and the errors of the collectors."""
    samples: list[Sample] = []  # novermin
    troubles: list[str] = []  # novermin
    for name, collector in COLLECTORS.items():
        if not is_wanted(name, wishes):
            continue
        success = 1
        try:
            # All samples of a collector, or none.
            samples += list(collector(wishes))
        except (MetricsError, OneError, ValueError, KeyError) as error:
            success = 0
            troubles.append(f"{name}: {error}")
        samples.append(("collector_success", {"collector": name}, success))
    samples.append(("metrics_time_seconds", {}, time.time()))
    return samples, troubles


def main() -> int:
    """Write the metrics, or print Nagios's status line."""
    parser = argparse.ArgumentParser(
        prog="b2ct-metrics", description=(__doc__ or "").split("\n")[0]
    )
    parser.add_argument("--nagios", action="store_true", help="judge the last measurement")
    options = parser.parse_args()
    wishes: dict[str, Any] = json.loads(CONFIGURATION.read_text("utf-8"))  # novermin
    output = Path(wishes["output"])
    if options.nagios:
        content = output.read_text("utf-8") if output.exists() else ""
        code, line = judged(wishes, content, time.time())
        print(line)
        return code
    samples, troubles = measured(wishes)
    replace_file(output, text(samples), 0o644)
    for trouble in troubles:
        complain(trouble)
    # A failed collector raises its own alert; the unit itself has not failed.
    return 0
