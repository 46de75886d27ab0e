"""Decide which failed checks stop a deployment or a maintenance step."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from b2ct.errors import B2ctError
from b2ct.shared.node.causes import Cause
from b2ct.shared.suggest import did_you_mean
from b2ct.verify.areas import Area
from b2ct.verify.model import CAUSE_TEXT, Check, Outcome


def refuse_unknown(ignored: Iterable[str], areas: Iterable[Area]) -> None:
    """Raise B2ctError if a name given to ``--ignore-check`` matches no check."""
    known_checks = [f"{area.name}.{name}" for area in areas for name in area.checks]
    for name in ignored:
        if name.partition("[")[0] not in known_checks:
            qualified = [check for check in known_checks if check.partition(".")[2] == name]
            hint = did_you_mean(next(iter(qualified), name), known_checks, at_most=0)
            syntax_hint = "write AREA.NAME, with area and name as in: b2ct verify SITE --json -"
            raise B2ctError(f"--ignore-check: unknown check {name!r}", hint or syntax_hint)


def is_named(check: Check, idents: Collection[str]) -> bool:
    """Return whether ``idents`` lists a check as ``AREA.NAME``, with or without parameters."""
    return check.ident in idents or check.ident.partition("[")[0] in idents


def not_failing(checks: Collection[Check]) -> set[tuple[str, str]]:
    """Return (host, check ID) for each check that is fine now, to detect new failures later.

    A skipped check is left out if it fails on another host: a standby skips checks that the active
    node fails, and inherits those failures when it takes over the services.
    """
    failing = {check.ident for check in checks if check.outcome is Outcome.FAILED}
    return {
        (check.host, check.ident)
        for check in checks
        if check.outcome is Outcome.PASSED or check.ident not in failing
    }


def excuse(check: Check, ignored: Collection[str]) -> str:
    """Return why a failed check is tolerated, or "" if it stops work and reruns roles.

    It is tolerated if the site itself is not at fault, or if ``--ignore-check`` (``ignored``) names
    it.
    """
    if check.cause is not Cause.SITE:
        return CAUSE_TEXT[check.cause]
    if is_named(check, ignored):
        return "ignored, as requested"
    return ""


def excuse_in_step(
    check: Check, area: Area | None, ignored: Collection[str], needs: Collection[str]
) -> str:
    """Return why a maintenance step tolerates a failed check, or "" if it must stop.

    ``area`` is the check's file, or None if the host could not be checked, which is never
    tolerated. ``ignored`` has the names given to ``--ignore-check``. ``needs`` has the areas that
    the step depends on; if it is empty, the step depends on all.
    """
    if area is None:
        return ""
    is_needed = not needs or area.name in needs
    if is_needed and not check.is_among(area.not_needed):
        return excuse(check, ignored)
    return excuse(check, ignored) or "this operation does not depend on it"
