"""Group the usage totals from the front-end, and format them as a table, JSON or CSV."""

from __future__ import annotations

import csv
import io
import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from decimal import ROUND_HALF_UP, Decimal, localcontext
from typing import Any, Final, NamedTuple

from b2ct.errors import B2ctError
from b2ct.model.services.usage import Prices, Rates
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import run_on_reachable
from b2ct.shared.node.user_text import printable
from b2ct.text.console import table

PROGRAM: Final = "runuser -u oneadmin -- /usr/local/sbin/b2ct-usage"
#: The accounting timer runs every two minutes.
STALE_S: Final = 900
KEYS: Final = ("month", "organisation", "user")
HEADINGS: Final = ("wall h", "core h", "CPU h", "memory GiB h", "efficiency", "measured")
_CENT: Final = Decimal("0.01")
_SPREADSHEET_VALUE: Final = re.compile(
    r"(?i)true|false|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)"
    r"(r?uary|ch|il|e|y|t|ust|t?ember|ober)?[ .-]?\d+"
)


class Amount(NamedTuple):
    """Accumulated usage: run time, and run time weighted by cores and by memory.

    ``measured_core_s`` is the part of ``core_s`` for which the CPU time, ``cpu_s``, is known.
    """

    wall_s: float = 0
    core_s: float = 0
    measured_core_s: float = 0
    cpu_s: float = 0
    memory_mib_s: float = 0
    #: The part of ``wall_s`` in months that have prices, and its cost.
    priced_s: float = 0
    cost: Decimal = Decimal("0.00")

    @classmethod
    def total(cls, amounts: Iterable[Amount]) -> Amount:
        """Return the field-by-field sum of several amounts."""
        values_by_field = zip(cls(), *amounts, strict=True)
        return cls._make(map(sum, values_by_field))

    def priced(self, rates: Rates | None) -> Amount:
        """Return the amount with its cost at these rates, or unchanged if there are no rates.

        The cost is rounded to cents here, so that all later sums of costs agree.
        """
        if rates is None:
            return self
        # The seconds are integers, so at this precision only the division is inexact.
        with localcontext(prec=80):
            core_cost = Decimal(self.core_s) * rates.core_hour
            memory_cost = Decimal(self.memory_mib_s) / 1024 * rates.memory_gib_hour
            cost = ((core_cost + memory_cost) / 3600).quantize(_CENT, ROUND_HALF_UP)
        return self._replace(priced_s=self.wall_s, cost=cost)

    @property
    def known_cost(self) -> Decimal | None:
        """The cost; None, not zero, if VMs ran only in months without prices."""
        return None if self.wall_s and not self.priced_s else self.cost

    def figures(self) -> dict[str, float | None]:
        """Return the report's columns by name. A value that was not measured is None, not 0.

        ``efficiency`` is the CPU time used per allocated core time. ``measured`` is the fraction of
        the core time for which the CPU time is known.
        """
        measured = self.measured_core_s
        unrounded = {
            "wall_hours": self.wall_s / 3600,
            "core_hours": self.core_s / 3600,
            "cpu_hours": self.cpu_s / 3600 if measured else None,
            "memory_gib_hours": self.memory_mib_s / 1024 / 3600,
            "efficiency": self.cpu_s / measured if measured else None,
            "measured": measured / self.core_s if self.core_s else None,
        }
        return {key: value and round(value, 4) for key, value in unrounded.items()}

    def cells(self) -> list[str]:
        """Return the figures as table cells, in the order of ``HEADINGS``."""
        cells = []
        for key, value in self.figures().items():
            number_format = ",.1f" if key.endswith("hours") else ".0%"
            cells.append("–" if value is None else format(value, number_format))
        return cells


@dataclass(frozen=True)
class UsageReport:
    """A site's usage, counted until the time ``counted``.

    ``amounts`` is keyed by (month, organisation, user). ``by`` names those of the three by which
    the output is grouped.
    """

    site: str
    counted: datetime
    amounts: dict[tuple[str, ...], Amount]
    by: Sequence[str] = KEYS
    #: The number of VMs started in other clouds and their hours, by month and cloud.
    abroad: dict[tuple[str, str], tuple[int, float]] = field(default_factory=dict)
    prices: Prices | None = None

    @classmethod
    def of(cls, site: str, output: str) -> UsageReport:
        """Build a report from the output of ``b2ct-usage sums``."""
        sums = json.loads(output)
        if sums["format"] != 1:
            raise B2ctError("a newer b2ct has deployed this site", "use that version")
        if not sums["counted"]:
            raise B2ctError("the first count is not finished", "see: journalctl -u b2ct-usage")
        amounts: dict[tuple[str, ...], Amount] = {}
        for month, organisation, user, *figures in sums["rows"]:
            amounts[month, organisation, user] = Amount(*figures)
        return cls(site, datetime.fromtimestamp(sums["counted"], UTC), amounts)

    def select(
        self, by: Sequence[str], first: str, last: str, organisations: Sequence[str]
    ) -> UsageReport:
        """Return the report for the months ``first`` to ``last``, to be grouped by the keys ``by``.

        If ``organisations`` are given, only their usage is kept, and the usage in other clouds
        (``abroad``) is dropped.
        """
        counted_organisations = sorted({organisation for _, organisation, _ in self.amounts})
        for name in organisations:
            if name not in counted_organisations:
                hint = f"there are: {', '.join(counted_organisations) or 'none'}"
                raise B2ctError(f"no usage of an organisation {name!r} was counted", hint)
        amounts = {}
        for key, amount in self.amounts.items():
            month, organisation, _ = key
            if first <= month <= last and organisation in (organisations or counted_organisations):
                amounts[key] = amount
        # Remote VMs belong to no organisation; Slurm knows whose jobs ran on them.
        remote_usage = {
            (month, cloud): usage
            for (month, cloud), usage in self.abroad.items()
            if first <= month <= last
        }
        return replace(self, amounts=amounts, by=by, abroad={} if organisations else remote_usage)

    def priced(self, prices: Prices) -> UsageReport:
        """Return the report with costs, each at the prices of its month."""
        amounts = {}
        for key, amount in self.amounts.items():
            month, _, _ = key
            amounts[key] = amount.priced(prices.rates_in(month))
        return replace(self, amounts=amounts, prices=prices)

    @property
    def unpriced(self) -> str:
        """A warning if the costs omit usage from months without prices; otherwise empty."""
        if self.prices is None or self.total.priced_s == self.total.wall_s:
            return ""
        return f"Usage before {min(self.prices.since)} has no price, and is not in the costs."

    @property
    def heads(self) -> tuple[str, ...]:
        """The column headings that match ``cells``."""
        return (*HEADINGS, f"cost {self.prices.currency}") if self.prices else HEADINGS

    def cells(self, amount: Amount) -> list[str]:
        """Return an amount's figures as table cells, with its cost if there are prices."""
        cost = "–" if amount.known_cost is None else f"{amount.cost:,}"
        return [*amount.cells(), cost] if self.prices else amount.cells()

    def _figures(self, amount: Amount) -> dict[str, Any]:
        """Return an amount's figures by name, with cost and currency if there are prices."""
        if self.prices is None:
            return amount.figures()
        return amount.figures() | {"cost": amount.known_cost, "currency": self.prices.currency}

    def _json_figures(self, amount: Amount) -> dict[str, Any]:
        """Return the figures with the cost as a string, so JSON parsers do not make it a float."""
        figures = self._figures(amount).items()
        return {key: str(value) if isinstance(value, Decimal) else value for key, value in figures}

    @property
    def total(self) -> Amount:
        """The sum of all amounts in the report."""
        return Amount.total(self.amounts.values())

    def grouped(self, *by: str) -> dict[tuple[str, ...], Amount]:
        """Return the amounts summed by the given keys, in sorted order."""
        groups: dict[tuple[str, ...], list[Amount]] = {}
        for key, amount in self.amounts.items():
            group = tuple(key[KEYS.index(column)] for column in by)
            groups.setdefault(group, []).append(amount)
        return {key: Amount.total(groups[key]) for key in sorted(groups)}

    def as_json(self) -> dict[str, Any]:
        """Return the report for ``--json``, with any usage in other clouds under ``abroad``."""
        rows = [
            dict(zip(self.by, key, strict=True)) | self._json_figures(amount)
            for key, amount in self.grouped(*self.by).items()
        ]
        counted = self.counted.isoformat()
        total = self._json_figures(self.total)
        local_report = {
            "format": 1,
            "site": self.site,
            "counted": counted,
            "rows": rows,
            "total": total,
        }
        remote_rows = [
            {"month": month, "cloud": cloud, "started": started, "wall_hours": round(hours, 4)}
            for (month, cloud), (started, hours) in sorted(self.abroad.items())
        ]
        return local_report | ({"abroad": remote_rows} if remote_rows else {})

    def as_text(self) -> str:
        """Return the site's usage table, followed by a table for other clouds if any were used."""
        rows = [
            [*key, f"{started:,}", f"{hours:,.1f}"]
            for key, (started, hours) in sorted(self.abroad.items())
        ]
        headings = ["month", "cloud", "VMs started", HEADINGS[0]]
        remote_table = f"\nIn other clouds\n\n{table(headings, rows)}\n"
        return self._local_usage_text() + (remote_table if rows else "")

    def _local_usage_text(self) -> str:
        """Return the title and the table of the site's own usage, with a row of totals."""
        title = f"Usage of {self.site}, counted until {self.counted:%Y-%m-%d %H:%M} UTC"
        if not self.amounts:
            return f"{title}\nNo VM ran in this period.\n"
        groups = self.grouped(*self.by)
        total_label = ("total", "", "")[: len(self.by)]
        labels = [self.by, *groups, total_label]
        cells = [self.heads, *map(self.cells, groups.values()), self.cells(self.total)]
        widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
        rows = []
        for label, figures in zip(labels, cells, strict=True):
            rows.append([*map(printable, label), *map(str.rjust, figures, widths)])
        headings, *body = rows
        return f"{title}\n\n{table(headings, body)}\n"

    def as_csv(self) -> str:
        """Return the report as CSV, starting with the BOM by which Excel recognises UTF-8."""
        output = io.StringIO()
        writer = csv.writer(output, quoting=csv.QUOTE_NONNUMERIC)
        writer.writerow([*self.by, *self._figures(Amount())])
        for key, amount in self.grouped(*self.by).items():
            key_columns = zip(self.by, key, strict=True)
            names = [
                name if column == "month" else _escape_for_spreadsheet(name)
                for column, name in key_columns
            ]
            writer.writerow([*names, *self._figures(amount).values()])
        return f"\ufeff{output.getvalue()}"


def _escape_for_spreadsheet(name: str) -> str:
    """Put an apostrophe before a name that a spreadsheet would take for a formula or a value."""
    return name if name[:1].isalpha() and not _SPREADSHEET_VALUE.fullmatch(name) else f"'{name}"


def fetch_usage(hosts: RemoteHosts, frontend: str) -> UsageReport:
    """Fetch the usage totals from the active front-end; oned need not be running."""
    site_name = hosts.site.site.name
    result = run_on_reachable(hosts, frontend, f"{PROGRAM} sums", timeout_s=300)
    if result.code:
        raise B2ctError(
            f"{frontend} cannot tell the usage: {result.reason}",
            f"if the section usage is new, run: b2ct deploy {site_name}",
        )
    return UsageReport.of(site_name, result.text)
