"""Write the report of a verification as text, as JSON, or as JUnit XML for CI servers."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from textwrap import indent, shorten, wrap
from xml.etree import ElementTree as Xml

from b2ct.inventory.groups import NODES_GROUP
from b2ct.leftovers import report as leftovers
from b2ct.opennebula.trial.report import step_lines
from b2ct.text.console import human_count, human_time
from b2ct.verify.model import CONNECTION, Check, HostResult, Outcome, Report

_OUTCOME_LABELS = {Outcome.PASSED: "ok    ", Outcome.FAILED: "FAILED", Outcome.SKIPPED: "skipped"}


def text(
    report: Report, *, verbose: bool = True, all_details: bool = False, lists_skips: bool = True
) -> str:
    """Return the report as text; without ``verbose``, passed checks are only counted.

    :param all_details: also explain the failures that may follow from a root cause.
    :param lists_skips: if false, skipped checks are only counted.
    """
    same_failures = {check: checks for checks in report.failures for check in checks}
    root_causes = [check for check in report.failed if check.is_root_cause and not all_details]
    lines = list(_root_cause_lines(root_causes))
    for host in report.hosts:
        lines += _host_lines(
            host, same_failures, root_causes, verbose=verbose, lists_skips=lists_skips
        )
    lines += leftovers.format_report(report.leftovers, report.not_searched).splitlines()
    lines += _reach_lines(report, verbose=verbose)
    lines.append(summary(report))
    return "\n".join(lines) + "\n"


def summary(report: Report) -> str:
    """Return the verdict in one line."""
    passed = report.count(Outcome.PASSED)
    failed = report.count(Outcome.FAILED)
    skipped = report.count(Outcome.SKIPPED)
    causes = Counter(check.cause_text for check in report.failed if check.cause_text)
    cause_counts = "; ".join(f"{count} because {cause}" for cause, count in causes.items())
    counts = [
        f"{passed} passed",
        f"{failed} failed" + (f" ({cause_counts})" if cause_counts else ""),
    ]
    if skipped:
        counts.append(f"{skipped} skipped")
    if warning_count := sum(check.warns for check in report.checks):
        counts.append(f"{warning_count} with a warning")
    verdict = "accepted" if report.good else "NOT accepted"
    return (
        f"{report.site}: {verdict}: {human_count(len(report.checks), 'check')} on"
        f" {human_count(len(report.hosts), 'host')} in {human_time(report.seconds)}:"
        f" {', '.join(counts)}"
    )


def _reach_lines(report: Report, *, verbose: bool) -> Iterator[str]:
    """Yield the report's lines on what the VMs of each virtual network can reach.

    Ports that site.yml opens are listed only if ``verbose``. Ports that answered although they
    should be closed are always listed, as ``OPEN``.
    """
    for reach in report.reach:
        yield f"virtual machines on the network {reach.network}"
        yield from wrap(
            f"{reach.summary} {reach.evidence}", 100, initial_indent="  ", subsequent_indent="  "
        )
        if verbose:
            for opening in reach.open:
                hosts = ", ".join(opening.hosts)
                yield f"  open    {opening.service}, {opening.ports_text}: {hosts}"
        yield from (
            f"  OPEN    {trial}" for trial in reach.tried if trial.reached and not trial.listed
        )
        yield ""


def _root_cause_lines(checks: Sequence[Check]) -> Iterator[str]:
    """Yield the "Fix this first" section, which explains each root cause."""
    if not checks:
        return
    yield "Fix this first; other failures may follow from it (--html and --json explain each):"
    shown_journals: set[str] = set()
    for check in checks:
        yield f"  {check.host}: {check.detail}"
        yield from _explanation_lines(check, shown_journals)
    yield ""


def _may_be_symptom(check: Check, root_causes: Iterable[Check]) -> bool:
    """Return whether a failed check may merely follow from one of the ``root_causes``.

    That is assumed if a root cause is on the check's host, or on a node that the failure is about.
    """
    return any(cause.host in {check.host, *check.nodes} for cause in root_causes)


def _host_lines(
    host: HostResult,
    same_failures: Mapping[Check, Sequence[Check]],
    root_causes: Sequence[Check],
    *,
    verbose: bool,
    lists_skips: bool,
) -> Iterator[str]:
    """Yield a host's section of the text report: a heading, then its checks.

    ``same_failures`` maps each failed check to all checks that failed alike, on any host. A failure
    that may follow from one of the ``root_causes`` gets only one short line.
    """
    roles = ", ".join(group for group in host.groups if group not in ("all", NODES_GROUP))
    yield f"{host.host} ({host.address}; {roles})" if roles else f"{host.host} ({host.address})"
    passed = host.count(Outcome.PASSED)
    shown_journals: set[str] = set()
    for check in host.checks:
        if check.outcome is Outcome.SKIPPED and not lists_skips:
            continue
        if check.outcome is Outcome.FAILED and _may_be_symptom(check, root_causes):
            # Show the symptom without its remedy, which would not fix the root cause.
            symptom = shorten(re.split(r"; |\n", check.detail)[0], 100, placeholder=" …")
            yield f"  FAILED  {check.area}: {check.title}: {symptom} ({check.ident})"
        elif verbose or check.warns or check.outcome is not Outcome.PASSED:
            group = [
                other
                for other in same_failures.get(check, (check,))
                if other is check or not _may_be_symptom(other, root_causes)
            ]
            yield from _check_lines(check, group, shown_journals)
    if not verbose:
        yield f"  {passed} of {human_count(len(host.checks), 'check')} passed"
    if not passed and not host.count(Outcome.FAILED):
        yield "  FAILED  nothing was checked on this host"
    yield ""


def _check_lines(
    check: Check, same_failures: Sequence[Check], shown_journals: set[str]
) -> Iterator[str]:
    """Yield a check's lines; a failure on several hosts is explained only at the first.

    ``same_failures`` are the checks that failed alike, including this one. ``shown_journals``
    collects the journal excerpts that were printed, so that none is repeated.
    """
    duration = f" ({check.seconds:.1f} s)" if check.seconds >= 1 else ""
    skip_reason = f": {check.detail}" if check.outcome is Outcome.SKIPPED and check.detail else ""
    other_hosts = ", ".join(
        dict.fromkeys(other.host for other in same_failures if other.host != check.host)
    )
    hosts_note = ""
    if other_hosts:
        hosts_note = (
            f" (also on {other_hosts})"
            if check is same_failures[0]
            else f" (as on {same_failures[0].host})"
        )
    label = "warning" if check.warns else _OUTCOME_LABELS[check.outcome]
    yield f"  {label}  {check.area}: {check.title}{skip_reason}{duration}{hosts_note}"
    if check.warns:
        yield indent(check.detail, "            ")
    for line in step_lines(check.steps):
        yield f"            {line}"
    if check.outcome is not Outcome.FAILED or check is not same_failures[0]:
        return
    if check.detail:
        yield indent(check.detail, "            ")
    yield from _explanation_lines(check, shown_journals)


def _explanation_lines(check: Check, shown_journals: set[str]) -> Iterator[str]:
    """Yield a failure's check name and cause, and its journal unless already shown."""
    if check.area != CONNECTION:
        yield f"          check: {check.ident}"
    if check.cause_text:
        yield f"          cause: {check.cause_text}"
    if check.journal and check.journal not in shown_journals:
        shown_journals.add(check.journal)
        yield "          from the journal:"
        yield indent(check.journal, "          | ", lambda _: True)


def json_text(report: Report) -> str:
    """Return the whole report as JSON; durations are in seconds."""
    document = {
        "site": report.site,
        "accepted": report.good,
        "begun": report.started_at.isoformat(timespec="seconds"),
        "seconds": round(report.seconds, 3),
        "b2ct": report.version,
        "counts": {outcome.value: report.count(outcome) for outcome in Outcome},
        "hosts": [_host_as_json(host) for host in report.hosts],
        **leftovers.as_json(report.leftovers, report.not_searched),
        "reach": [asdict(reach) for reach in report.reach],
    }
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _host_as_json(host: HostResult) -> dict[str, object]:
    return {
        "host": host.host,
        "address": host.address,
        "groups": host.groups,
        "accepted": host.good,
        "checks": [_check_as_json(check) for check in host.checks],
    }


def _check_as_json(check: Check) -> dict[str, object]:
    """Return a check's entry in the JSON report."""
    cause = check.cause.value if check.outcome is Outcome.FAILED else None
    row: dict[str, object] = {}
    for key, value in (asdict(check) | {"cause": cause}).items():
        if key not in {"host", "nodes"}:
            row[key] = round(value, 3) if isinstance(value, float) else value
    return row


#: Characters that are not allowed in XML 1.0, not even escaped.
_XML_FORBIDDEN = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def junit(report: Report) -> str:
    """Return the report as JUnit XML."""
    root = Xml.Element("testsuites", {"name": report.site, **_junit_counts(report.checks)})
    for host in report.hosts:
        root.append(_junit_suite(host, report))
    Xml.indent(root)
    return '<?xml version="1.0" encoding="utf-8"?>\n' + Xml.tostring(root, "unicode") + "\n"


def _junit_suite(host: HostResult, report: Report) -> Xml.Element:
    """Return the ``testsuite`` element of one host."""
    suite = Xml.Element(
        "testsuite",
        {
            "name": host.host,
            "hostname": host.host,
            "timestamp": report.started_at.strftime("%Y-%m-%dT%H:%M:%S"),
            **_junit_counts(host.checks),
        },
    )
    for check in host.checks:
        case = Xml.SubElement(
            suite,
            "testcase",
            {
                "classname": f"{host.host}.{check.area}",
                "name": _xml_safe(check.title),
                "time": f"{check.seconds:.3f}",
            },
        )
        if check.outcome is Outcome.FAILED:
            first_line = check.detail.partition("\n")[0]
            attributes = {"message": _xml_safe(first_line), "type": check.cause.value}
            failure = Xml.SubElement(case, "failure", attributes)
            failure.text = _xml_safe(check.detail)
            if check.journal:
                Xml.SubElement(case, "system-out").text = _xml_safe(check.journal)
        elif check.outcome is Outcome.SKIPPED:
            Xml.SubElement(case, "skipped", {"message": _xml_safe(check.detail)})
        elif check.warns:
            Xml.SubElement(case, "system-out").text = _xml_safe(check.detail)
    return suite


def _junit_counts(checks: Sequence[Check]) -> dict[str, str]:
    """Return the JUnit attributes that count these checks and sum their durations."""
    outcomes = [check.outcome for check in checks]
    return {
        "tests": str(len(checks)),
        "failures": str(outcomes.count(Outcome.FAILED)),
        "errors": "0",
        "skipped": str(outcomes.count(Outcome.SKIPPED)),
        "time": f"{sum(check.seconds for check in checks):.3f}",
    }


def _xml_safe(text: str) -> str:
    """Replace the characters that XML 1.0 forbids with U+FFFD."""
    return _XML_FORBIDDEN.sub("\N{REPLACEMENT CHARACTER}", text)
