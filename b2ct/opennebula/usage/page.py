"""The usage as one HTML page with charts, which loads nothing and has no script."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from b2ct.opennebula.usage.report import UsageReport
from b2ct.show.page import page_template

#: After Okabe and Ito, for colour-blind readers. The last is for all further organisations.
_COLOURS: Final = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#94a3b8")
_CHARTS: Final = {
    "core_hours": "Core hours",
    "cpu_hours": "CPU hours",
    "memory_gib_hours": "Memory in GiB hours",
}


class Chart(NamedTuple):
    """Stacked columns: the value of each organisation in each month, and the axis."""

    title: str
    columns: dict[str, dict[str, float]]
    ticks: list[float]


def html(report: UsageReport) -> str:
    """Return the page."""
    ranked = sorted(report.grouped("organisation").items(), key=lambda one: -one[1].core_s)
    organisations = {name: amount for (name,), amount in ranked}
    colours = {name: _COLOURS[min(n, len(_COLOURS) - 1)] for n, name in enumerate(organisations)}
    months = _months(report)
    amounts = report.grouped("month", "organisation")
    charts = []
    for figure, title in _CHARTS.items():
        values = {key: amount.figures()[figure] or 0 for key, amount in amounts.items()}
        columns = {one: {name: values.get((one, name), 0) for name in colours} for one in months}
        if highest := max((sum(one.values()) for one in columns.values()), default=0):
            charts.append(Chart(title, columns, _ticks(highest)))
    return page_template("b2ct.opennebula.usage").render(
        report=report,
        months=months,
        charts=charts,
        organisations=organisations,
        colours=colours,
        heads=report.heads,
    )


def _months(report: UsageReport) -> list[str]:
    """Return the months from the first to the last, also those without usage."""
    used = [int(month[:4]) * 12 + int(month[5:]) - 1 for (month,) in report.grouped("month")]
    return [f"{n // 12}-{n % 12 + 1:02}" for n in range(used[0], used[-1] + 1)] if used else []


def _ticks(highest: float) -> list[float]:
    power = 10.0 ** math.floor(math.log10(highest / 5))
    step = next(one * power for one in (1, 2, 5, 10, 20) if highest <= 5 * one * power)
    return [n * step for n in range(math.ceil(highest / step) + 1)]
