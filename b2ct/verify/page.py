"""The acceptance report: a self-contained HTML page with SVG charts, and its GPG signature."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import replace
from html import escape
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.opennebula.trial.report import Step
from b2ct.show import picture, svg
from b2ct.show.page import page_template
from b2ct.text.console import human_time
from b2ct.verify.model import Check, HostResult, Outcome, Report
from iso_builder.atomic import atomic_output

#: Sizes in the charts, in pixels.
_WIDTH: Final = 1000
_ROW_HEIGHT: Final = 26
_TOP_MARGIN: Final = 8
_AXIS_HEIGHT: Final = 30
#: A generous estimate of a letter's width at 12 px.
_LETTER_WIDTH: Final = 7.6
_SLOWEST_COUNT: Final = 8
#: The time axis of a VM's start chart spans at least this many seconds.
_MIN_START_AXIS_S: Final = 60.0
#: Possible tick intervals of the time axis in seconds, and the largest number of ticks.
_TICK_INTERVALS_S: Final = (0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600)
_MAX_TICKS: Final = 8
_VERDICTS: Final = {
    Outcome.PASSED: "passed",
    Outcome.FAILED: "FAILED",
    Outcome.SKIPPED: "skipped",
}


def html(report: Report, site: Site) -> str:
    """Return the acceptance report as an HTML page."""
    return page_template("b2ct.verify").render(
        report=replace(report, hosts=tuple(map(_with_causes, report.hosts))),
        picture=picture(site),
        networks=svg(picture(site), titled=False),
        timeline=timeline(report),
        slowest=slowest_checks_chart(report),
        first_minutes=[vm_start_chart(check.steps) for check in report.checks if check.steps],
        outcomes=list(Outcome),
        verdicts=_VERDICTS,
        took=human_time(report.seconds),
    )


def _with_causes(host: HostResult) -> HostResult:
    """Return a host's result with each failure's cause appended to its detail."""
    checks = (
        replace(check, detail=f"{check.detail}\ncause: {check.cause_text}")
        if check.cause_text
        else check
        for check in host.checks
    )
    return replace(host, checks=tuple(checks))


def timeline(report: Report) -> str:
    """Return an SVG chart with a row for each host, and a bar for each check's duration."""
    left = 16 + max((len(host.host) for host in report.hosts), default=0) * _LETTER_WIDTH
    ends = [check.begun + check.seconds for check in report.checks]
    total_s = max([*ends, report.seconds, 0.1])
    scale = (_WIDTH - left - 20) / total_s
    bottom = _TOP_MARGIN + _ROW_HEIGHT * len(report.hosts)
    parts = list(_time_axis(total_s, left, scale, bottom))
    for row_index, host in enumerate(report.hosts):
        parts += _timeline_row(host, _TOP_MARGIN + _ROW_HEIGHT * row_index, left, scale)
    return _svg(parts, bottom + _AXIS_HEIGHT, "When each check ran on each host")


def slowest_checks_chart(report: Report) -> str:
    """Return an SVG chart with a bar for each of the slowest checks."""
    checks = sorted(report.checks, key=lambda check: -check.seconds)[:_SLOWEST_COUNT]
    longest_s = max([check.seconds for check in checks], default=0) or 1
    parts = []
    for row_index, check in enumerate(checks):
        y = _TOP_MARGIN + 42 * row_index
        label = f"{check.host} · {check.area}: {check.title}"
        bar_width = max((_WIDTH - 110) * check.seconds / longest_s, 2)
        parts.append(f'<text x="0" y="{y + 12}">{escape(label[:120])}</text>')
        parts.append(
            f'<rect class="v-{check.outcome.value}" x="0" y="{y + 18}" rx="3"'
            f' width="{bar_width:.1f}" height="12"/>'
        )
        parts.append(
            f'<text class="v-quiet" x="{bar_width + 8:.1f}" y="{y + 29}">'
            f"{check.seconds:.2f} s</text>"
        )
    return _svg(parts, _TOP_MARGIN + 42 * len(checks), "The checks that took longest")


def vm_start_chart(steps: Sequence[Step]) -> str:
    """Return an SVG chart of a VM's start, with a bar for each step on a time axis."""
    left = 16 + max(len(step.title) for step in steps) * _LETTER_WIDTH
    total_s = max(sum(step.seconds for step in steps), _MIN_START_AXIS_S)
    scale = (_WIDTH - left - 70) / total_s
    bottom = _TOP_MARGIN + _ROW_HEIGHT * len(steps)
    parts = list(_time_axis(total_s, left, scale, bottom))
    elapsed_s = 0.0
    for row_index, step in enumerate(steps):
        x = left + elapsed_s * scale
        y = _TOP_MARGIN + _ROW_HEIGHT * row_index
        width = max(step.seconds * scale, 1.5)
        parts.append(f'<text x="0" y="{y + 17}">{escape(step.title)}</text>')
        parts.append(
            f'<rect class="v-passed" x="{x:.1f}" y="{y + 5}" rx="2" width="{width:.1f}"'
            f' height="{_ROW_HEIGHT - 10}"/>'
        )
        label_x = x + width + 8
        parts.append(
            f'<text class="v-quiet" x="{label_x:.1f}" y="{y + 17}">{step.seconds:.1f} s</text>'
        )
        elapsed_s += step.seconds
    return _svg(parts, bottom + _AXIS_HEIGHT, "How long each step of the start took")


def _time_axis(total_s: float, left: float, scale: float, bottom: int) -> Iterator[str]:
    """Yield the SVG grid lines and labels of a time axis; ``scale`` is pixels per second."""
    interval_s = next(
        (interval_s for interval_s in _TICK_INTERVALS_S if total_s / interval_s <= _MAX_TICKS),
        _TICK_INTERVALS_S[-1],
    )
    for tick in range(int(total_s / interval_s) + 1):
        x = left + tick * interval_s * scale
        yield (
            f'<line class="v-grid" x1="{x:.1f}" y1="{_TOP_MARGIN}" x2="{x:.1f}" y2="{bottom + 4}"/>'
        )
        label = f"{tick * interval_s:g} s"
        yield f'<text class="v-quiet" x="{x:.1f}" y="{bottom + 20}">{label}</text>'


def _timeline_row(host: HostResult, y: int, left: float, scale: float) -> Iterator[str]:
    """Yield the SVG elements of a host's timeline row: its name, and a bar per check."""
    yield f'<text x="0" y="{y + 17}" class="v-name">{escape(host.host)}</text>'
    for check in host.checks:
        x = left + check.begun * scale
        width = max(check.seconds * scale, 1.5)
        yield (
            f'<rect class="v-{check.outcome.value}" x="{x:.1f}" y="{y + 5}" rx="2"'
            f' width="{width:.1f}" height="{_ROW_HEIGHT - 10}">'
            f"<title>{_tooltip(check)}</title></rect>"
        )


def _tooltip(check: Check) -> str:
    return escape(f"{check.area}: {check.title}: {check.outcome.value}, {check.seconds:.2f} s")


def _svg(parts: list[str], height: int, label: str) -> str:
    """Wrap elements in an ``<svg>`` of the page's width, with ``label`` for screen readers."""
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}"'
        f' width="{_WIDTH}" height="{height}" role="img" aria-label="{escape(label)}">\n'
        + "\n".join(parts)
        + "\n</svg>\n"
    )


def sign(file: Path, key: str) -> Path:
    """Sign a file with a key of the admin's keyring; return the path of the signature.

    :raises B2ctError: gpg is not there, or cannot sign with this key.
    """
    signature_file = file.with_name(f"{file.name}.asc")
    with atomic_output(signature_file) as temporary_file:
        argv = ["gpg", "--yes", "--armor", "--local-user", key]
        argv += ["--output", str(temporary_file), "--detach-sign", "--", str(file)]
        try:
            result = subprocess.run(argv, capture_output=True, text=True, check=False)
        except FileNotFoundError:
            raise B2ctError("gpg is not installed", "install the package gpg") from None
        if result.returncode:
            output = result.stderr.strip().splitlines()
            raise B2ctError(
                f"gpg cannot sign with {key}: {output[-1] if output else 'no reason is given'}",
                "name one of your keys, see: gpg --list-secret-keys",
            )
    return signature_file
