"""Print a plan as text or as JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict
from textwrap import indent

from b2ct.collection.stages import PRECHECK
from b2ct.compat.aliases import with_old_keys
from b2ct.deploy.plan import Change, Plan, Risk
from b2ct.leftovers import report
from b2ct.text.console import human_count

_MEANING = {
    Risk.NONE: "no service is interrupted",
    Risk.RESTART: "services restart",
    Risk.NETWORK: "connections may be cut",
    Risk.DATA: "data may be lost",
}


def text(plan: Plan, *, diffs: bool = False) -> str:
    """Return a plan as text, host by host; with the diffs of files if ``diffs``."""
    # After an early end, a host without changes may still have some: leave it out.
    hosts = [host for host in plan.hosts if plan.of(host) or not plan.stopped]
    lines = [line for host in hosts for line in _host(plan, host, diffs=diffs)]
    lines += [f"Not planned: {one.host}: {one.message.strip()}" for one in plan.unfinished]
    lines += [f"note: {note}" for note in plan.notes]
    lines += [f"{changed.problem}  [{changed.risk}]" for changed in plan.settings]
    if any(changed.is_fixed for changed in plan.settings):
        return "\n".join([*lines, f"A deployment is refused. {_highest_risk(plan)}"]) + "\n"
    if plan.stopped:
        return "\n".join([*lines, *_stopped(plan)]) + "\n"
    for unknown in plan.unknown:
        if not unknown.host:
            lines += [
                f"The stage {unknown.stage} cannot be foreseen:",
                indent(unknown.message, "  "),
            ]
    lines += report.text(plan.leftovers, plan.not_searched).splitlines()
    lines.append(summary(plan))
    return "\n".join(lines) + "\n"


def summary(plan: Plan) -> str:
    """Return a summary of the plan in one line."""
    sure = sum(change.certain for change in plan.changes)
    unsure = len(plan.changes) - sure
    touched = {change.host for change in plan.changes if change.certain}
    hosts = human_count(len(plan.hosts), "host")
    if not plan.changes and not plan.unknown:
        return f"Nothing to change on {hosts}."
    parts = [f"{human_count(sure, 'change')} on {len(touched)} of {hosts}"]
    if unsure:
        parts.append(f"{human_count(unsure, 'command')} whose effect only a real run shows")
    if plan.unknown:
        parts.append(f"{len(plan.unknown)} that cannot be foreseen")
    if not plan.changes:
        return f"{'; '.join(parts)}."
    return f"{'; '.join(parts)}. {_highest_risk(plan)}"


def _highest_risk(plan: Plan) -> str:
    risk = plan.risk()
    return f"Highest risk: {risk.word} ({_MEANING[risk]})."


def _stopped(plan: Plan) -> Iterator[str]:
    """Iterate over the lines that explain why the plan ended early, and what to do."""
    yield f"The plan ends at the stage {plan.stopped}, as a deployment would:"
    for found in plan.unknown:
        if found.stage == plan.stopped and found not in plan.unfinished:
            # The precheck's report names the nodes itself.
            where = f"{found.host}: " if found.host and found.stage != PRECHECK else ""
            yield indent(f"{where}{found.message.strip()}", "  ")
    yield "Fix this and run the plan again, or leave out a node: b2ct plan SITE 'all:!NODE'"


def json_text(plan: Plan) -> str:
    """Write a plan as JSON."""
    shown = {
        "stopped": plan.stopped or None,
        "risk": None if plan.stopped and not plan.settings else plan.risk().word,
        "settings": [asdict(changed) for changed in plan.settings],
        "hosts": [
            {
                "host": host,
                "risk": None if plan.stopped else plan.risk(host).word,
                "changes": [_row(change) for change in plan.of(host)],
                "unknown": [asdict(found) for found in plan.unknown if found.host == host],
            }
            for host in plan.hosts
        ],
        "unknown": [asdict(found) for found in plan.unknown if not found.host],
        "notes": plan.notes,
        **report.as_json(plan.leftovers, plan.not_searched),
    }
    return json.dumps(with_old_keys("plan", shown), indent=2, ensure_ascii=False) + "\n"


def _row(change: Change) -> dict[str, object]:
    row = asdict(change) | {"risk": change.risk.word}
    del row["host"]
    return row


def _host(plan: Plan, host: str, *, diffs: bool) -> Iterator[str]:
    changes = plan.of(host)
    unknown = [found for found in plan.unknown if found.host == host]
    if not changes and not unknown:
        yield f"{host}: nothing to change"
    unknown = [found for found in unknown if found not in plan.unfinished]
    if not changes and not unknown:
        return
    risk = plan.risk(host)
    sure = sum(change.certain for change in changes)
    yield f"{host}: {human_count(sure, 'change')}, risk {risk.word} ({_MEANING[risk]})"
    stage = ""
    for change in changes:
        if change.stage != stage:
            stage = change.stage
            yield f"  {stage}"
        then = f", then {', '.join(change.handlers)}" if change.handlers else ""
        tag = f"  [{change.risk.word}]" if change.risk else ""
        yield f"    {change.description}{then}{tag}"
        if diffs and change.diff:
            yield indent(change.diff, "      | ", lambda _: True)
    for found in unknown:
        why = f"{found.task!r} fails in check mode"
        yield f"  {found.stage}: the rest cannot be foreseen, because {why}:"
        yield indent(found.message.strip(), "      ")
