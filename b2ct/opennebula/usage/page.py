"""Render the usage report as one self-contained HTML page with charts and no scripts."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from b2ct.opennebula.usage.report import UsageReport
from b2ct.show.page import page_template

#: The Okabe-Ito palette, for colour-blind readers. All further organisations share the last colour.
_COLOURS: Final = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#94a3b8")
_CHART_TITLES: Final = {
    "core_hours": "Core hours",
    "cpu_hours": "CPU hours",
    "memory_gib_hours": "Memory in GiB hours",
}


class Chart(NamedTuple):
    """A stacked column chart: each organisation's value per month, and the axis ticks."""

    title: str
    columns: dict[str, dict[str, float]]
    ticks: list[float]


def html(report: UsageReport) -> str:
    """Return the HTML page of a usage report, with a chart for each figure that has data."""
    totals = {name: amount for (name,), amount in report.grouped("organisation").items()}
    ranked_names = sorted(totals, key=lambda name: -totals[name].core_s)
    organisations = {name: totals[name] for name in ranked_names}
    colours = {
        name: _COLOURS[min(rank, len(_COLOURS) - 1)] for rank, name in enumerate(organisations)
    }
    months = _month_range(report)
    amounts = report.grouped("month", "organisation")
    charts = []
    for figure, title in _CHART_TITLES.items():
        values = {key: amount.figures()[figure] or 0 for key, amount in amounts.items()}
        columns = {}
        for month in months:
            columns[month] = {name: values.get((month, name), 0) for name in colours}
        highest = max((sum(column.values()) for column in columns.values()), default=0)
        if highest:
            charts.append(Chart(title, columns, _axis_ticks(highest)))
    return page_template("b2ct.opennebula.usage").render(
        report=report,
        months=months,
        charts=charts,
        organisations=organisations,
        colours=colours,
        heads=report.heads,
    )


def _month_range(report: UsageReport) -> list[str]:
    """Return every month from the report's first to its last, including those without usage."""
    # Number the months consecutively, from January of year 0.
    indexes = [int(month[:4]) * 12 + int(month[5:]) - 1 for (month,) in report.grouped("month")]
    if not indexes:
        return []
    return [f"{index // 12}-{index % 12 + 1:02}" for index in range(indexes[0], indexes[-1] + 1)]


def _axis_ticks(highest: float) -> list[float]:
    """Return round axis values from 0 to at least ``highest``, in at most five intervals."""
    magnitude = 10.0 ** math.floor(math.log10(highest / 5))
    step = next(
        factor * magnitude for factor in (1, 2, 5, 10, 20) if highest <= 5 * factor * magnitude
    )
    return [index * step for index in range(math.ceil(highest / step) + 1)]
