"""Turns the last measurement into the result of a Nagios plugin."""

from typing import Any

from .samples import parse_samples

MAX_AGE_S = 300  # age in seconds after which metrics are outdated


def nagios_status(settings: "dict[str, Any]", content: str, now: float) -> "tuple[int, str]":
    """Return a Nagios exit code (0 to 3) and status line for the text of the metrics file.

    A failed collector, an expiring certificate or an outdated backup is CRITICAL. A failed unit or
    a request that Squid refused is a WARNING.
    """
    samples = parse_samples(content)
    age = now - samples.get("metrics_time_seconds", [({}, 0.0)])[0][1]
    if age > MAX_AGE_S:
        return 3, "UNKNOWN: nothing was measured for 5 minutes; systemctl status b2ct-metrics"
    critical = [
        f"{labels['collector']} does not answer"
        for labels, value in samples.get("collector_success", [])
        if not value
    ]
    critical += [
        f"the certificate {labels['name']} ends in {(value - now) / 86400:.1f} days"
        for labels, value in samples.get("certificate_expiry_seconds", [])
        if value - now < settings["certificate_days"] * 86400
    ]
    limits = {labels["name"]: value for labels, value in samples.get("backup_limit_seconds", [])}
    critical += [
        f"the backup {labels['name']} is too old, or missing"
        for labels, value in samples.get("backup_newest_seconds", [])
        if now - value > limits.get(labels["name"], 0)
    ]
    warnings = [f"{labels['unit']} has failed" for labels, _ in samples.get("failed_unit", [])]
    warnings += [
        f"squid refuses {labels['server']}" for labels, _ in samples.get("squid_refusals", [])
    ]
    if critical:
        return 2, "CRITICAL: " + "; ".join(critical + warnings)
    if warnings:
        return 1, "WARNING: " + "; ".join(warnings)
    names = [labels["collector"] for labels, _ in samples.get("collector_success", [])]
    return 0, "OK: " + ", ".join(names)
