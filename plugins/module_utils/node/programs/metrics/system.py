"""The collectors of failed units, updates, certificates, backups and the programs beside oned."""

import calendar
import contextlib
import glob
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from ... import causes, rounds
from .cloud import stands_by
from .probe import CONFIGURATION, run
from .samples import Sample

#: b2ct-held-packages writes a checksum, and then a package on each line.
HELD_UPDATES = Path("/var/cache/b2ct-held-updates")


def units(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the failed units."""
    listing = run("systemctl", "list-units", "--failed", "--plain", "--no-legend", "--all")
    names = [line.split()[0] for line in listing.splitlines() if line.strip()]
    yield "failed_units", {}, len(names)
    for name in names:
        yield "failed_unit", {"unit": name, "cause": causes.of_unit(name).value}, 1


def held_updates(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield how many held packages have a security update."""
    if HELD_UPDATES.exists():
        _checksum, _newline, names = HELD_UPDATES.read_text("utf-8").partition("\n")
        yield "held_security_updates", {}, len(names.split())


def companions(_: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield how many problems each program has that should run beside oned."""
    for name in (*rounds.NAMES, *rounds.STATIONARY):
        is_wanted = Path(rounds.SETTINGS.format(name)).exists()
        if is_wanted and (name in rounds.STATIONARY or not stands_by()):
            state = ""
            with contextlib.suppress(OSError):
                state = Path(rounds.STATE.format(name)).read_text(encoding="utf-8")
            problems = rounds.problems_of(name, state, time.time())
            cause = causes.worst(problem.cause for problem in problems)
            yield "companion_problems", {"name": name, "cause": cause.value}, len(problems)


def certificates(wishes: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield the expiry of certificates."""
    for file in sorted(Path(wishes["certificates"]).glob("*/cert.pem")):
        line = run("openssl", "x509", "-noout", "-enddate", "-in", str(file))
        moment = line.strip().partition("=")[2].replace(" GMT", "")
        end = calendar.timegm(time.strptime(moment, "%b %d %H:%M:%S %Y"))
        yield "certificate_expiry_seconds", {"name": file.parent.name}, end


def backups(wishes: "dict[str, Any]") -> "Iterable[Sample]":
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
