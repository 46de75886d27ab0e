"""Which failed checks stop a deployment or a step of maintenance."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from b2ct.errors import B2ctError
from b2ct.node.causes import Cause
from b2ct.text.suggest import did_you_mean
from b2ct.verify.areas import Area
from b2ct.verify.model import CAUSE_TEXT, Check, Outcome


def refuse_unknown(ignored: Iterable[str], areas: Iterable[Area]) -> None:
    """Refuse a name given to ``--ignore-check`` that no check has."""
    known = [f"{area.name}.{name}" for area in areas for name in area.checks]
    for name in ignored:
        if name.partition("[")[0] not in known:
            qualified = [check for check in known if check.partition(".")[2] == name]
            hint = did_you_mean(next(iter(qualified), name), known, at_most=0)
            form = "write AREA.NAME, with area and name as in: b2ct verify SITE --json -"
            raise B2ctError(f"--ignore-check: unknown check {name!r}", hint or form)


def is_named(check: Check, idents: Collection[str]) -> bool:
    """Whether a check is among some names of the form ``AREA.NAME``."""
    return check.ident in idents or check.ident.partition("[")[0] in idents


def not_failing(checks: Collection[Check]) -> set[tuple[str, str]]:
    """Return host and name of the checks whose later failure would be a new one.

    A standby skips what the active node fails, and inherits that failure with the services.
    """
    failing = {check.ident for check in checks if check.outcome is Outcome.FAILED}
    return {
        (check.host, check.ident)
        for check in checks
        if check.outcome is Outcome.PASSED or check.ident not in failing
    }


def excuse(check: Check, ignored: Collection[str]) -> str:
    """Return why a failed check neither stops anything nor runs a role; empty if it does."""
    if check.cause is not Cause.SITE:
        return CAUSE_TEXT[check.cause]
    if is_named(check, ignored):
        return "ignored, as requested"
    return ""


def excuse_in_step(
    check: Check, area: Area | None, ignored: Collection[str], needs: Collection[str]
) -> str:
    """Return why a failed check does not stop a step of maintenance; empty if it does.

    :param area: None if the host could not be checked, which nothing excuses.
    :param needs: the areas that the step needs; all if it names none.
    """
    if area is None:
        return ""
    is_needed = not needs or area.name in needs
    if is_needed and not check.is_among(area.not_needed):
        return excuse(check, ignored)
    return excuse(check, ignored) or "this operation does not depend on it"
