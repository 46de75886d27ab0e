"""Format a deployment plan as text or as JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict
from textwrap import indent

from b2ct.declarations.stages import PRECHECK
from b2ct.deploy.plan import Change, Plan, Risk
from b2ct.leftovers import report
from b2ct.text.console import human_count

_RISK_EXPLANATIONS = {
    Risk.NONE: "no service is interrupted",
    Risk.RESTART: "services restart",
    Risk.NETWORK: "connections may be cut",
    Risk.DATA: "data may be lost",
}


def text(plan: Plan, *, diffs: bool = False) -> str:
    """Return a plan as text, host by host; include file diffs if ``diffs`` is true."""
    lines: list[str] = []
    for host in plan.hosts:
        # If the plan ended early, omit hosts without changes: later stages may still change them.
        if plan.changes_of(host) or not plan.stopped:
            lines += _host_lines(plan, host, diffs=diffs)
    lines += [
        f"Not planned: {skipped.host}: {skipped.message.strip()}" for skipped in plan.unfinished
    ]
    lines += [f"note: {note}" for note in plan.notes]
    lines += [f"{setting.problem}  [{setting.risk}]" for setting in plan.settings]
    if any(setting.is_fixed for setting in plan.settings):
        return "\n".join([*lines, f"A deployment is refused. {_risk_sentence(plan)}"]) + "\n"
    if plan.stopped:
        return "\n".join([*lines, *_early_end_lines(plan)]) + "\n"
    for unknown in plan.unknown:
        if not unknown.host:
            lines += [
                f"The stage {unknown.stage} cannot be foreseen:",
                indent(unknown.message, "  "),
            ]
    lines += report.format_report(plan.leftovers, plan.not_searched).splitlines()
    lines.append(summary(plan))
    return "\n".join(lines) + "\n"


def summary(plan: Plan) -> str:
    """Return a summary of the plan in one line."""
    certain_count = sum(change.certain for change in plan.changes)
    uncertain_count = len(plan.changes) - certain_count
    changed_hosts = {change.host for change in plan.changes if change.certain}
    host_count = human_count(len(plan.hosts), "host")
    if not plan.changes and not plan.unknown:
        return f"Nothing to change on {host_count}."
    parts = [f"{human_count(certain_count, 'change')} on {len(changed_hosts)} of {host_count}"]
    if uncertain_count:
        parts.append(
            f"{human_count(uncertain_count, 'command')} whose effect only a real run shows"
        )
    if plan.unknown:
        parts.append(f"{len(plan.unknown)} that cannot be foreseen")
    if not plan.changes:
        return f"{'; '.join(parts)}."
    return f"{'; '.join(parts)}. {_risk_sentence(plan)}"


def _risk_sentence(plan: Plan) -> str:
    risk = plan.risk()
    return f"Highest risk: {risk.word} ({_RISK_EXPLANATIONS[risk]})."


def _early_end_lines(plan: Plan) -> Iterator[str]:
    """Yield the lines that explain why the plan ended early, and what to do."""
    yield f"The plan ends at the stage {plan.stopped}, as a deployment would:"
    for gap in plan.unknown:
        if gap.stage == plan.stopped and gap not in plan.unfinished:
            # The precheck's report names the nodes itself.
            host_prefix = f"{gap.host}: " if gap.host and gap.stage != PRECHECK else ""
            yield indent(f"{host_prefix}{gap.message.strip()}", "  ")
    yield "Fix this and run the plan again, or leave out a node: b2ct plan SITE 'all:!NODE'"


def json_text(plan: Plan) -> str:
    """Return a plan as JSON text.

    If the plan ended early, the risks are unknown and so null. The overall risk is still given if
    settings have changed.
    """
    host_entries = []
    for host in plan.hosts:
        changes = [_change_as_json(change) for change in plan.changes_of(host)]
        unknown = [asdict(gap) for gap in plan.unknown if gap.host == host]
        risk = None if plan.stopped else plan.risk(host).word
        host_entries.append({"host": host, "risk": risk, "changes": changes, "unknown": unknown})
    document = {
        "stopped": plan.stopped or None,
        "risk": None if plan.stopped and not plan.settings else plan.risk().word,
        "settings": [asdict(setting) for setting in plan.settings],
        "hosts": host_entries,
        "unknown": [asdict(gap) for gap in plan.unknown if not gap.host],
        "notes": plan.notes,
        **report.as_json(plan.leftovers, plan.not_searched),
    }
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _change_as_json(change: Change) -> dict[str, object]:
    row = asdict(change) | {"risk": change.risk.word}
    del row["host"]
    return row


def _host_lines(plan: Plan, host: str, *, diffs: bool) -> Iterator[str]:
    """Yield one host's part of the plan: its changes by stage, and what cannot be foreseen.

    Work that a deployment would skip (``plan.unfinished``) is left to the caller to list. A host
    with only such entries yields no line.
    """
    changes = plan.changes_of(host)
    unknown = [gap for gap in plan.unknown if gap.host == host]
    if not changes and not unknown:
        yield f"{host}: nothing to change"
    unknown = [gap for gap in unknown if gap not in plan.unfinished]
    if not changes and not unknown:
        return
    risk = plan.risk(host)
    certain_count = sum(change.certain for change in changes)
    yield (
        f"{host}: {human_count(certain_count, 'change')}, risk {risk.word}"
        f" ({_RISK_EXPLANATIONS[risk]})"
    )
    stage = ""
    for change in changes:
        if change.stage != stage:
            stage = change.stage
            yield f"  {stage}"
        handlers_note = f", then {', '.join(change.handlers)}" if change.handlers else ""
        risk_tag = f"  [{change.risk.word}]" if change.risk else ""
        yield f"    {change.description}{handlers_note}{risk_tag}"
        if diffs and change.diff:
            yield indent(change.diff, "      | ", lambda _: True)
    for gap in unknown:
        reason = f"{gap.task!r} fails in check mode"
        yield f"  {gap.stage}: the rest cannot be foreseen, because {reason}:"
        yield indent(gap.message.strip(), "      ")
