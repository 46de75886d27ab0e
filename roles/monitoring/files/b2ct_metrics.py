#!/usr/bin/python3
"""b2ct-metrics: write metrics that node_exporter does not have, for its textfile collector.

There is one collector each for squid, libvirt, OpenNebula, certificates, backups and failed units;
/etc/b2ct/metrics.json enables them. If one fails, ``b2ct_collector_success`` shows it, and the
others go on. ``--nagios`` prints the state of the last measurement as a Nagios plugin does.
Requires only Python 3.9.
"""

from __future__ import annotations

import argparse
import calendar
import contextlib
import glob
import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.client import (
    Client,
    OneError,
    RefusedError,
    number_of,
    text_of,
)

CONFIGURATION = Path(os.environ.get("B2CT_METRICS", "/etc/b2ct/metrics.json"))
PATIENCE = 12  # timeout for one answer in seconds
STALE = 300  # age in seconds after which metrics are outdated
OPENNEBULA_VMS = {
    0: "pending", 1: "pending", 2: "hold", 3: "active", 4: "stopped", 5: "suspended",
    8: "poweroff", 9: "undeployed", 10: "pending", 11: "failed",
}  # fmt: skip
#: LCM states of an active machine in which something went wrong (OpenNebula's states reference).
OPENNEBULA_FAILURES = {36, 37, 38, 39, 40, 41, 42, 44, 46, 47, 48, 49, 50, 61}
LIBVIRT_STATES = {
    0: "none", 1: "running", 2: "blocked", 3: "paused", 4: "shutdown", 5: "shutoff",
    6: "crashed", 7: "suspended",
}  # fmt: skip

#: Name without ``b2ct_``, labels, value.
Sample = tuple[str, dict[str, str], float]


class MetricsError(Exception):
    """A collector has failed; the message is one line."""


def run(*arguments: str) -> str:
    """Return the output of a program, in English."""
    try:
        done = subprocess.run(
            arguments,
            env={**os.environ, "LC_ALL": "C"},
            capture_output=True,
            timeout=PATIENCE,
            check=False,
            text=True,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise MetricsError(f"{arguments[0]}: {error}") from None
    if done.returncode:
        errors = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
        raise MetricsError(f"{arguments[0]}: {errors[-1]}")
    return done.stdout


# --- collectors --------------------------------------------------------------------------------


def units(_: dict[str, Any]) -> Iterable[Sample]:
    """Yield the failed units."""
    listing = run("systemctl", "list-units", "--failed", "--plain", "--no-legend", "--all")
    names = [line.split()[0] for line in listing.splitlines() if line.strip()]
    yield "failed_units", {}, len(names)
    for name in names:
        yield "failed_unit", {"unit": name}, 1


def certificates(wishes: dict[str, Any]) -> Iterable[Sample]:
    """Yield the expiry of certificates."""
    for file in sorted(Path(wishes["certificates"]).glob("*/cert.pem")):
        line = run("openssl", "x509", "-noout", "-enddate", "-in", str(file))
        moment = line.strip().partition("=")[2].replace(" GMT", "")
        end = calendar.timegm(time.strptime(moment, "%b %d %H:%M:%S %Y"))
        yield "certificate_expiry_seconds", {"name": file.parent.name}, end


def backups(wishes: dict[str, Any]) -> Iterable[Sample]:
    """Yield the time of each backup's newest file; without files, that of the configuration."""
    begin = CONFIGURATION.stat().st_mtime if CONFIGURATION.exists() else 0
    for backup in wishes["backups"]:
        files = []
        for name in glob.glob(backup["files"]):  # noqa: PTH207 - an absolute pattern
            with contextlib.suppress(OSError):
                files.append(Path(name).stat())
        newest = max(files, key=lambda one: one.st_mtime, default=None)
        labels = {"name": backup["name"]}
        yield "backup_newest_seconds", labels, newest.st_mtime if newest else begin
        yield "backup_newest_bytes", labels, newest.st_size if newest else 0
        yield "backup_limit_seconds", labels, backup.get("hours", 26) * 3600


def squid(wishes: dict[str, Any]) -> Iterable[Sample]:
    """Yield squid's own statistics, which it returns only to this machine."""
    port = int(wishes["squid_port"])
    if not port:
        return
    lines = re.findall(r"^([a-z_.]+) = ([0-9.]+)$", squid_page(port, "counters"), re.MULTILINE)
    counters = {name: float(value) for name, value in lines}
    names = {
        "client_http.requests": "squid_requests_total",
        "client_http.hits": "squid_hits_total",
        "client_http.errors": "squid_errors_total",
        "client_http.kbytes_out": "squid_sent_kibibytes_total",
        "client_http.hit_kbytes_out": "squid_hits_sent_kibibytes_total",
        "server.all.kbytes_in": "squid_fetched_kibibytes_total",
        "server.all.errors": "squid_fetch_errors_total",
    }
    if "client_http.requests" not in counters:
        raise MetricsError("squid's statistics have another form than expected")
    for theirs, ours in names.items():
        if theirs in counters:
            yield ours, {}, counters[theirs]
    storage = re.search(
        r"Storage Swap capacity:\s*([0-9.]+)% used", squid_page(port, "info"), re.IGNORECASE
    )
    if storage:
        yield "squid_disk_used_percent", {}, float(storage[1])


def squid_page(port: int, page: str) -> str:
    """Return a page of squid's cache manager, whose URL differs before squid 5."""
    trouble = ""
    for path in (f"/squid-internal-mgr/{page}", f"cache_object://127.0.0.1/{page}"):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            text = answer.read().decode("utf-8", "replace")
            if answer.status == http.client.OK:
                return text
            trouble = f"squid answers {answer.status} on {path}"
        except (OSError, http.client.HTTPException) as error:
            raise MetricsError(f"squid on port {port}: {error}") from None
        finally:
            connection.close()
    raise MetricsError(trouble)


def libvirt(wishes: dict[str, Any]) -> Iterable[Sample]:
    """Yield the states of this machine's virtual machines, from virsh in read-only mode."""
    if not wishes["libvirt"]:
        return
    text = run(
        "virsh", "--readonly", "--connect", "qemu:///system", "domstats", "--raw",
        "--state", "--cpu-total", "--balloon", "--vcpu",
    )  # fmt: skip
    states = dict.fromkeys(LIBVIRT_STATES.values(), 0)
    for part in re.split(r"^Domain: ", text, flags=re.MULTILINE)[1:]:
        name = part.splitlines()[0].strip().strip("'")
        statistics = dict(re.findall(r"^\s*([a-z0-9.]+)=(.*)$", part, re.MULTILINE))
        state = LIBVIRT_STATES.get(int(statistics.get("state.state", 0)), "none")
        states[state] += 1
        labels = {"domain": name}
        yield "libvirt_domain_cpu_seconds_total", labels, int(statistics.get("cpu.time", 0)) / 1e9
        yield (
            "libvirt_domain_memory_bytes",
            labels,
            int(statistics.get("balloon.current", 0)) * 1024,
        )
        yield "libvirt_domain_vcpus", labels, int(statistics.get("vcpu.current", 0))
    for state, number in states.items():
        yield "libvirt_domains", {"state": state}, number


def opennebula(wishes: dict[str, Any]) -> Iterable[Sample]:
    """Yield oned's hosts, virtual machines and datastores; nothing on a standby machine."""
    settings = wishes["opennebula"]
    if not settings["enabled"]:
        return
    if stands_by():
        yield "opennebula_active", {}, 0
        return
    oned = Client(settings["endpoint"], settings["auth"], timeout=PATIENCE)

    def pool(kind: str, *arguments: int) -> list[Element]:
        method = f"one.{kind.lower()}pool.info"
        try:
            return oned.info(method, *arguments).findall(kind)
        except RefusedError as error:
            first_line = error.reason.partition("\n")[0]
            raise MetricsError(f"oned refuses {method}: {first_line}") from None

    yield "opennebula_active", {}, 1
    for host in pool("HOST"):
        labels = {"node": text_of(host, "NAME")}
        yield "opennebula_host_state", labels, number_of(host, "STATE", 0)
        yield "opennebula_host_vms", labels, number_of(host, "HOST_SHARE/RUNNING_VMS", 0)
    states: dict[str, int] = dict.fromkeys([*OPENNEBULA_VMS.values(), "unknown"], 0)
    for vm in pool("VM", -2, -1, -1, -1):
        state = OPENNEBULA_VMS.get(number_of(vm, "STATE"), "pending")
        lcm = number_of(vm, "LCM_STATE")
        if state == "active" and lcm in OPENNEBULA_FAILURES:
            state = "failed"
        elif state == "active" and lcm == 16:
            state = "unknown"
        states[state] += 1
    for state, number in states.items():
        yield "opennebula_vms", {"state": state}, number
    for store in pool("DATASTORE"):
        labels = {"datastore": text_of(store, "NAME")}
        for key in ("TOTAL", "USED", "FREE"):
            value = number_of(store, key + "_MB", 0) * 1048576
            yield f"opennebula_datastore_{key.lower()}_bytes", labels, value


def stands_by() -> bool:
    """Return whether oned is stopped on purpose: not running, and not enabled at boot."""
    states = []
    for question in ("is-active", "is-enabled"):
        done = subprocess.run(
            ["systemctl", "--quiet", question, "opennebula.service"],
            check=False,
            stderr=subprocess.DEVNULL,
        )
        states.append(done.returncode == 0)
    return not any(states)


COLLECTORS: dict[str, Callable[[dict[str, Any]], Iterable[Sample]]] = {
    "units": units,
    "certificates": certificates,
    "backups": backups,
    "squid": squid,
    "libvirt": libvirt,
    "opennebula": opennebula,
}


# --- writing and reading -----------------------------------------------------------------------


def is_wanted(name: str, wishes: dict[str, Any]) -> bool:
    """Return whether a collector has anything to measure on this machine."""
    return {
        "squid": bool(wishes["squid_port"]),
        "libvirt": bool(wishes["libvirt"]),
        "opennebula": bool(wishes["opennebula"]["enabled"]),
    }.get(name, True)


def measured(wishes: dict[str, Any]) -> tuple[list[Sample], list[str]]:
    """Return all samples, and the errors of the collectors."""
    samples: list[Sample] = []
    troubles: list[str] = []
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


def text(samples: Iterable[Sample]) -> str:
    """Return samples in Prometheus's text format."""
    by_name: dict[str, list[str]] = {}
    for name, labels, value in samples:
        inner = ",".join(f'{key}="{escaped(text)}"' for key, text in labels.items())
        braces = f"{{{inner}}}" if inner else ""
        by_name.setdefault(name, []).append(f"b2ct_{name}{braces} {value:.15g}")
    lines: list[str] = []
    for name, these in by_name.items():
        kind = "counter" if name.endswith("_total") else "gauge"
        lines += [f"# TYPE b2ct_{name} {kind}", *these]
    return "\n".join(lines) + "\n"


def escaped(value: str) -> str:
    """Escape a label's value."""
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


def write(path: Path, content: str) -> None:
    """Replace a file atomically: node_exporter may read it at any moment."""
    descriptor, temporary = tempfile.mkstemp(dir=str(path.parent), prefix=".b2ct-")
    try:
        with os.fdopen(descriptor, "w") as stream:
            os.fchmod(descriptor, 0o644)
            stream.write(content)
        Path(temporary).replace(path)
    except BaseException:
        with contextlib.suppress(OSError):
            Path(temporary).unlink()
        raise


def values(content: str) -> dict[str, list[tuple[dict[str, str], float]]]:
    """Return the samples of a file by name."""
    samples: dict[str, list[tuple[dict[str, str], float]]] = {}
    for line in content.splitlines():
        match = re.fullmatch(r"b2ct_(\w+)(?:\{(.*)\})? (\S+)", line)
        if match:
            labels = dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', match[2] or ""))
            samples.setdefault(match[1], []).append((labels, float(match[3])))
    return samples


def judged(wishes: dict[str, Any], content: str, now: float) -> tuple[int, str]:
    """Return Nagios's exit code and status line for the samples."""
    samples = values(content)
    age = now - samples.get("metrics_time_seconds", [({}, 0.0)])[0][1]
    if age > STALE:
        return 3, "UNKNOWN: nothing was measured for 5 minutes; systemctl status b2ct-metrics"
    critical = [
        f"{labels['collector']} does not answer"
        for labels, value in samples.get("collector_success", [])
        if not value
    ]
    critical += [
        f"the certificate {labels['name']} ends in {(value - now) / 86400:.1f} days"
        for labels, value in samples.get("certificate_expiry_seconds", [])
        if value - now < wishes["certificate_days"] * 86400
    ]
    limits = {labels["name"]: value for labels, value in samples.get("backup_limit_seconds", [])}
    critical += [
        f"the backup {labels['name']} is too old, or missing"
        for labels, value in samples.get("backup_newest_seconds", [])
        if now - value > limits.get(labels["name"], 0)
    ]
    warnings = [f"{labels['unit']} has failed" for labels, _ in samples.get("failed_unit", [])]
    if critical:
        return 2, "CRITICAL: " + "; ".join(critical + warnings)
    if warnings:
        return 1, "WARNING: " + "; ".join(warnings)
    names = [labels["collector"] for labels, _ in samples.get("collector_success", [])]
    return 0, "OK: " + ", ".join(names)


def main() -> int:
    """Write the metrics, or print Nagios's status line."""
    parser = argparse.ArgumentParser(
        prog="b2ct-metrics", description=(__doc__ or "").split("\n")[0]
    )
    parser.add_argument("--nagios", action="store_true", help="judge the last measurement")
    options = parser.parse_args()
    wishes: dict[str, Any] = json.loads(CONFIGURATION.read_text())
    output = Path(wishes["output"])
    if options.nagios:
        code, line = judged(wishes, output.read_text() if output.exists() else "", time.time())
        print(line)
        return code
    samples, troubles = measured(wishes)
    write(output, text(samples))
    for trouble in troubles:
        print(f"b2ct-metrics: {trouble}", file=sys.stderr)
    # A failed collector raises its own alert; the unit itself has not failed.
    return 0


if __name__ == "__main__":
    sys.exit(main())
