"""The collectors of failed units, held updates, certificates, backups and helper services."""

import contextlib
import glob
import ssl
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from ... import causes, rounds
from .cloud import is_standby
from .probe import CONFIG_FILE, run
from .samples import Sample

#: b2ct-held-packages writes a checksum, and then a package on each line.
HELD_UPDATES = Path("/var/cache/b2ct-held-updates")


def collect_failed_units(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the number of failed systemd units, and a sample for each with its cause."""
    listing = run("systemctl", "list-units", "--failed", "--plain", "--no-legend", "--all")
    names = [line.split()[0] for line in listing.splitlines() if line.strip()]
    yield "failed_units", {}, len(names)
    for name in names:
        yield "failed_unit", {"unit": name, "cause": causes.of_unit(name).value}, 1


def collect_held_updates(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield how many held packages have a security update."""
    if HELD_UPDATES.exists():
        _checksum, _newline, names = HELD_UPDATES.read_text("utf-8").partition("\n")
        yield "held_security_updates", {}, len(names.split())


def collect_helper_services(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the number of problems of each helper service that should run on this node.

    Each service publishes its problems in a state file. On a standby, only the stationary services
    count: the others run beside the active oned.
    """
    for name in (*rounds.FRONTEND_SERVICES, *rounds.STATIONARY_SERVICES):
        is_configured = Path(rounds.SETTINGS_PATH.format(name)).exists()
        if is_configured and (name in rounds.STATIONARY_SERVICES or not is_standby()):
            state = ""
            with contextlib.suppress(OSError):
                state = Path(rounds.STATE.format(name)).read_text(encoding="utf-8")
            problems = rounds.problems_from_state(name, state, time.time())
            cause = causes.worst(problem.cause for problem in problems)
            yield "companion_problems", {"name": name, "cause": cause.value}, len(problems)


def collect_certificates(settings: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the expiry of certificates."""
    for file in sorted(Path(settings["certificates"]).glob("*/cert.pem")):
        line = run("openssl", "x509", "-noout", "-enddate", "-in", str(file))
        expires_at = ssl.cert_time_to_seconds(line.strip().partition("=")[2])
        yield "certificate_expiry_seconds", {"name": file.parent.name}, expires_at


def collect_backups(settings: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the time and size of each backup's newest file, and its age limit.

    Without any file, the time is that of the configuration file.
    """
    configured_at = CONFIG_FILE.stat().st_mtime if CONFIG_FILE.exists() else 0
    for backup in settings["backups"]:
        stats = []
        for name in glob.glob(backup["files"]):  # noqa: PTH207 - an absolute pattern
            with contextlib.suppress(OSError):
                stats.append(Path(name).stat())
        newest = max(stats, key=lambda stat: stat.st_mtime, default=None)
        labels = {"name": backup["name"]}
        yield "backup_newest_seconds", labels, newest.st_mtime if newest else configured_at
        yield "backup_newest_bytes", labels, newest.st_size if newest else 0
        yield "backup_limit_seconds", labels, backup.get("hours", 26) * 3600
