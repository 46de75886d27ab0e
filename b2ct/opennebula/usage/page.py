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
    totals = {name: amount for (name,), amount in report.grouped("organisation").items()}
    ranked_names = sorted(totals, key=lambda name: -totals[name].core_s)
    organisations = {name: totals[name] for name in ranked_names}
    colours = {name: _COLOURS[min(n, len(_COLOURS) - 1)] for n, name in enumerate(organisations)}
    months = _months(report)
    amounts = report.grouped("month", "organisation")
    charts = []
    for figure, title in _CHARTS.items():
        values = {key: amount.figures()[figure] or 0 for key, amount in amounts.items()}
        columns = {}
        for month in months:
            columns[month] = {name: values.get((month, name), 0) for name in colours}
        highest = max((sum(column.values()) for column in columns.values()), default=0)
        if highest:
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
    # Number the months consecutively, from January of year 0.
    indexes = [int(month[:4]) * 12 + int(month[5:]) - 1 for (month,) in report.grouped("month")]
    if not indexes:
        return []
    return [f"{index // 12}-{index % 12 + 1:02}" for index in range(indexes[0], indexes[-1] + 1)]


def _ticks(highest: float) -> list[float]:
    power = 10.0 ** math.floor(math.log10(highest / 5))
    step = next(one * power for one in (1, 2, 5, 10, 20) if highest <= 5 * one * power)
    return [n * step for n in range(math.ceil(highest / step) + 1)]
