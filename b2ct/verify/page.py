"""The acceptance report: one self-contained HTML page with its pictures, and its signature."""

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

#: Sizes in the pictures, in pixels.
_WIDTH: Final = 1000
_ROW: Final = 26
_TOP: Final = 8
_AXIS: Final = 30
#: Width of a letter at 12 px, generously.
_LETTER: Final = 7.6
_SLOWEST: Final = 8
#: The least seconds that the picture of a virtual machine's start shows.
_AIM_S: Final = 60.0
#: Possible steps of the time axis in seconds, and the largest number of steps.
_STEPS: Final = (0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600)
_TICKS: Final = 8
_VERDICTS: Final = {
    Outcome.PASSED: "passed",
    Outcome.FAILED: "FAILED",
    Outcome.SKIPPED: "skipped",
}


def html(report: Report, site: Site) -> str:
    """Return the page."""
    return page_template("b2ct.verify").render(
        report=replace(report, hosts=tuple(map(_with_causes, report.hosts))),
        picture=picture(site),
        networks=svg(picture(site), titled=False),
        timeline=timeline(report),
        slowest=slowest(report),
        first_minutes=[first_minute(check.steps) for check in report.checks if check.steps],
        outcomes=list(Outcome),
        verdicts=_VERDICTS,
        took=human_time(report.seconds),
    )


def _with_causes(host: HostResult) -> HostResult:
    checks = (
        replace(check, detail=f"{check.detail}\ncause: {check.cause_text}")
        if check.cause_text
        else check
        for check in host.checks
    )
    return replace(host, checks=tuple(checks))


def timeline(report: Report) -> str:
    """Return a picture with a row for each host, and a bar for the duration of each check."""
    left = 16 + max((len(host.host) for host in report.hosts), default=0) * _LETTER
    ends = [check.begun + check.seconds for check in report.checks]
    total = max([*ends, report.seconds, 0.1])
    scale = (_WIDTH - left - 20) / total
    bottom = _TOP + _ROW * len(report.hosts)
    parts = list(_axis(total, left, scale, bottom))
    for number, host in enumerate(report.hosts):
        parts += _row(host, _TOP + _ROW * number, left, scale)
    return _svg(parts, bottom + _AXIS, "When each check ran on each host")


def slowest(report: Report) -> str:
    """Return a picture with a bar for each of the slowest checks."""
    checks = sorted(report.checks, key=lambda check: -check.seconds)[:_SLOWEST]
    most = max([check.seconds for check in checks], default=0) or 1
    parts = []
    for number, check in enumerate(checks):
        y = _TOP + 42 * number
        words = f"{check.host} · {check.area}: {check.title}"
        length = max((_WIDTH - 110) * check.seconds / most, 2)
        parts.append(f'<text x="0" y="{y + 12}">{escape(words[:120])}</text>')
        parts.append(
            f'<rect class="v-{check.outcome.value}" x="0" y="{y + 18}" rx="3"'
            f' width="{length:.1f}" height="12"/>'
        )
        parts.append(
            f'<text class="v-quiet" x="{length + 8:.1f}" y="{y + 29}">{check.seconds:.2f} s</text>'
        )
    return _svg(parts, _TOP + 42 * len(checks), "The checks that took longest")


def first_minute(steps: Sequence[Step]) -> str:
    """Return a picture of a virtual machine's start: a row for each step, on a scale in seconds."""
    left = 16 + max(len(step.title) for step in steps) * _LETTER
    total = max(sum(step.seconds for step in steps), _AIM_S)
    scale = (_WIDTH - left - 70) / total
    bottom = _TOP + _ROW * len(steps)
    parts = list(_axis(total, left, scale, bottom))
    begun = 0.0
    for number, step in enumerate(steps):
        x = left + begun * scale
        y = _TOP + _ROW * number
        width = max(step.seconds * scale, 1.5)
        parts.append(f'<text x="0" y="{y + 17}">{escape(step.title)}</text>')
        parts.append(
            f'<rect class="v-passed" x="{x:.1f}" y="{y + 5}" rx="2" width="{width:.1f}"'
            f' height="{_ROW - 10}"/>'
        )
        after = x + width + 8
        parts.append(
            f'<text class="v-quiet" x="{after:.1f}" y="{y + 17}">{step.seconds:.1f} s</text>'
        )
        begun += step.seconds
    return _svg(parts, bottom + _AXIS, "How long each step of the start took")


def _axis(total: float, left: float, scale: float, bottom: int) -> Iterator[str]:
    step = next((step for step in _STEPS if total / step <= _TICKS), _STEPS[-1])
    for number in range(int(total / step) + 1):
        x = left + number * step * scale
        yield f'<line class="v-grid" x1="{x:.1f}" y1="{_TOP}" x2="{x:.1f}" y2="{bottom + 4}"/>'
        label = f"{number * step:g} s"
        yield f'<text class="v-quiet" x="{x:.1f}" y="{bottom + 20}">{label}</text>'


def _row(host: HostResult, y: int, left: float, scale: float) -> Iterator[str]:
    yield f'<text x="0" y="{y + 17}" class="v-name">{escape(host.host)}</text>'
    for check in host.checks:
        x = left + check.begun * scale
        width = max(check.seconds * scale, 1.5)
        yield (
            f'<rect class="v-{check.outcome.value}" x="{x:.1f}" y="{y + 5}" rx="2"'
            f' width="{width:.1f}" height="{_ROW - 10}"><title>{_title(check)}</title></rect>'
        )


def _title(check: Check) -> str:
    return escape(f"{check.area}: {check.title}: {check.outcome.value}, {check.seconds:.2f} s")


def _svg(parts: list[str], height: int, label: str) -> str:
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
    target = file.with_name(f"{file.name}.asc")
    with atomic_output(target) as part:
        argv = ["gpg", "--yes", "--armor", "--local-user", key]
        argv += ["--output", str(part), "--detach-sign", "--", str(file)]
        try:
            done = subprocess.run(argv, capture_output=True, text=True, check=False)
        except FileNotFoundError:
            raise B2ctError("gpg is not installed", "install the package gpg") from None
        if done.returncode:
            output = done.stderr.strip().splitlines()
            raise B2ctError(
                f"gpg cannot sign with {key}: {output[-1] if output else 'no reason is given'}",
                "name one of your keys, see: gpg --list-secret-keys",
            )
    return target
