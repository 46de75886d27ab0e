"""Write the report of a verification as text, as JSON, or as JUnit XML for CI servers."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from textwrap import indent, shorten, wrap
from xml.etree import ElementTree as Xml

from b2ct.compat.aliases import with_old_keys
from b2ct.compat.old_names import successor_checks
from b2ct.leftovers import report as leftovers
from b2ct.opennebula.trial.report import step_lines
from b2ct.text.console import human_count, human_time
from b2ct.verify.model import CONNECTION, Check, HostResult, Outcome, Report

_MARKS = {Outcome.PASSED: "ok    ", Outcome.FAILED: "FAILED", Outcome.SKIPPED: "skipped"}


def text(report: Report, *, verbose: bool = True, all_details: bool = False) -> str:
    """Return a line for each check; unless ``verbose``, only the number of the passed ones.

    :param all_details: also for failures that may follow from another one.
    """
    alike = {check: checks for checks in report.failures for check in checks}
    root_causes = [check for check in report.failed if check.is_root_cause and not all_details]
    lines = list(_root_causes(root_causes))
    for host in report.hosts:
        lines += _host(host, alike, root_causes, verbose=verbose)
    lines += leftovers.format_report(report.leftovers, report.not_searched).splitlines()
    lines += _reach(report, verbose=verbose)
    lines.append(summary(report))
    return "\n".join(lines) + "\n"


def summary(report: Report) -> str:
    """Return the verdict in one line."""
    passed = report.count(Outcome.PASSED)
    failed = report.count(Outcome.FAILED)
    skipped = report.count(Outcome.SKIPPED)
    causes = Counter(check.cause_text for check in report.failed if check.cause_text)
    because = "; ".join(f"{count} because {cause}" for cause, count in causes.items())
    counts = [f"{passed} passed", f"{failed} failed" + (f" ({because})" if because else "")]
    if skipped:
        counts.append(f"{skipped} skipped")
    if warned := sum(check.warns for check in report.checks):
        counts.append(f"{warned} with a warning")
    verdict = "accepted" if report.good else "NOT accepted"
    return (
        f"{report.site}: {verdict}: {human_count(len(report.checks), 'check')} on"
        f" {human_count(len(report.hosts), 'host')} in {human_time(report.seconds)}:"
        f" {', '.join(counts)}"
    )


def _reach(report: Report, *, verbose: bool) -> Iterator[str]:
    """Iterate over the lines about who reaches what; unless ``verbose``, without the ports."""
    for one in report.reach:
        yield f"virtual machines on the network {one.network}"
        yield from wrap(
            f"{one.summary} {one.evidence}", 100, initial_indent="  ", subsequent_indent="  "
        )
        if verbose:
            for opened in one.open:
                hosts = ", ".join(opened.hosts)
                yield f"  open    {opened.service}, {opened.ports_text}: {hosts}"
        yield from (
            f"  OPEN    {trial}" for trial in one.tried if trial.reached and not trial.listed
        )
        yield ""


def _root_causes(checks: Sequence[Check]) -> Iterator[str]:
    if not checks:
        return
    yield "Fix this first; other failures may follow from it (--html and --json explain each):"
    journals: set[str] = set()
    for check in checks:
        yield f"  {check.host}: {check.detail}"
        yield from _explanation(check, journals)
    yield ""


def _may_follow(check: Check, root_causes: Iterable[Check]) -> bool:
    """Whether a root cause is on the host of a failure, or on one that its message names."""
    hosts = {check.host, *re.findall(r"[\w-]+", check.detail)}
    return any(cause.host in hosts for cause in root_causes)


def _host(
    host: HostResult,
    alike: Mapping[Check, Sequence[Check]],
    root_causes: Sequence[Check],
    *,
    verbose: bool,
) -> Iterator[str]:
    roles = ", ".join(group for group in host.groups if group != "all")
    yield f"{host.host} ({host.address}; {roles})" if roles else f"{host.host} ({host.address})"
    passed = host.count(Outcome.PASSED)
    journals: set[str] = set()
    for check in host.checks:
        if check.outcome is Outcome.FAILED and _may_follow(check, root_causes):
            # Without its remedy, which would not fix the cause.
            symptom = shorten(re.split(r"; |\n", check.detail)[0], 100, placeholder=" …")
            yield f"  FAILED  {check.area}: {check.title}: {symptom} ({check.ident})"
        elif verbose or check.warns or check.outcome is not Outcome.PASSED:
            group = [
                other
                for other in alike.get(check, (check,))
                if other is check or not _may_follow(other, root_causes)
            ]
            yield from _check(check, group, journals)
    if not verbose:
        yield f"  {passed} of {human_count(len(host.checks), 'check')} passed"
    if not passed and not host.count(Outcome.FAILED):
        yield "  FAILED  nothing was checked on this host"
    yield ""


def _check(check: Check, alike: Sequence[Check], journals: set[str]) -> Iterator[str]:
    """Iterate over the lines of a check; explain a failure of several hosts at the first one."""
    took = f" ({check.seconds:.1f} s)" if check.seconds >= 1 else ""
    skipped = f": {check.detail}" if check.outcome is Outcome.SKIPPED and check.detail else ""
    others = ", ".join(dict.fromkeys(one.host for one in alike if one.host != check.host))
    where = ""
    if others:
        where = f" (also on {others})" if check is alike[0] else f" (as on {alike[0].host})"
    mark = "warning" if check.warns else _MARKS[check.outcome]
    yield f"  {mark}  {check.area}: {check.title}{skipped}{took}{where}"
    if check.warns:
        yield indent(check.detail, "            ")
    for line in step_lines(check.steps):
        yield f"            {line}"
    if check.outcome is not Outcome.FAILED or check is not alike[0]:
        return
    if check.detail:
        yield indent(check.detail, "            ")
    yield from _explanation(check, journals)


def _explanation(check: Check, journals: set[str]) -> Iterator[str]:
    """Iterate over a failure's name, cause and journal; ``journals`` are those already shown."""
    if check.area != CONNECTION:
        yield f"          check: {check.ident}"
    if check.cause_text:
        yield f"          cause: {check.cause_text}"
    if check.journal and check.journal not in journals:
        journals.add(check.journal)
        yield "          from the journal:"
        yield indent(check.journal, "          | ", lambda _: True)


def json_text(report: Report) -> str:
    """Return the whole report as JSON; durations are in seconds."""
    shown = {
        "site": report.site,
        "accepted": report.good,
        "begun": report.begun.isoformat(timespec="seconds"),
        "seconds": round(report.seconds, 3),
        "b2ct": report.version,
        "counts": {outcome.value: report.count(outcome) for outcome in Outcome},
        "hosts": [
            {
                "host": host.host,
                "address": host.address,
                "groups": host.groups,
                "accepted": host.good,
                "checks": [_row(check) for check in host.checks + host.old_checks],
            }
            for host in report.hosts
        ],
        **leftovers.as_json(report.leftovers, report.not_searched),
        "reach": [asdict(one) for one in report.reach],
    }
    return json.dumps(with_old_keys("verify", shown), indent=2, ensure_ascii=False) + "\n"


def _row(check: Check) -> dict[str, object]:
    same_as = successor_checks(check.area, check.name)
    cause = check.cause.value if check.outcome is Outcome.FAILED else None
    row: dict[str, object] = {}
    for key, value in (asdict(check) | {"cause": cause}).items():
        if key != "host":
            row[key] = round(value, 3) if isinstance(value, float) else value
    if same_as:
        row["same_as"] = same_as
    return row


#: Characters that are not allowed in XML 1.0, not even escaped.
_FORBIDDEN = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def junit(report: Report) -> str:
    """Return the report as JUnit XML."""
    cases = (check for host in report.hosts for check in host.checks + host.old_checks)
    root = Xml.Element("testsuites", {"name": report.site, **_counts(cases)})
    for host in report.hosts:
        root.append(_suite(host, report))
    Xml.indent(root)
    return '<?xml version="1.0" encoding="utf-8"?>\n' + Xml.tostring(root, "unicode") + "\n"


def _suite(host: HostResult, report: Report) -> Xml.Element:
    cases = host.checks + host.old_checks
    suite = Xml.Element(
        "testsuite",
        {
            "name": host.host,
            "hostname": host.host,
            "timestamp": report.begun.strftime("%Y-%m-%dT%H:%M:%S"),
            **_counts(cases),
        },
    )
    for check in cases:
        case = Xml.SubElement(
            suite,
            "testcase",
            {
                "classname": f"{host.host}.{check.area}",
                "name": _clean(check.title),
                "time": f"{check.seconds:.3f}",
            },
        )
        if check.outcome is Outcome.FAILED:
            first = check.detail.partition("\n")[0]
            attributes = {"message": _clean(first), "type": check.cause.value}
            failure = Xml.SubElement(case, "failure", attributes)
            failure.text = _clean(check.detail)
            if check.journal:
                Xml.SubElement(case, "system-out").text = _clean(check.journal)
        elif check.outcome is Outcome.SKIPPED:
            Xml.SubElement(case, "skipped", {"message": _clean(check.detail)})
        elif check.warns:
            Xml.SubElement(case, "system-out").text = _clean(check.detail)
    return suite


def _counts(checks: Iterable[Check]) -> dict[str, str]:
    found = tuple(checks)
    outcomes = [check.outcome for check in found]
    return {
        "tests": str(len(found)),
        "failures": str(outcomes.count(Outcome.FAILED)),
        "errors": "0",
        "skipped": str(outcomes.count(Outcome.SKIPPED)),
        "time": f"{sum(check.seconds for check in found):.3f}",
    }


def _clean(text: str) -> str:
    return _FORBIDDEN.sub("\N{REPLACEMENT CHARACTER}", text)
