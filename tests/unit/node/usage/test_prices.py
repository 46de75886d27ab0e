"""Prices in site.yml, and the costs in each format of `b2ct usage`."""

import csv
import json
import re
from decimal import Decimal
from pathlib import Path

import jsonschema
import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import check_text
from b2ct.schema import schema_text
from tests.support.sites.site_texts import BASE, problems_of

JANUARY_PRICES = "2025-01: {core_hour: 0.1, memory_gib_hour: 0.005}"
MARCH_PRICES = "2025-03: {core_hour: 1000, memory_gib_hour: 0}"


def site_text_with_prices(*entries, currency="EUR"):
    months = "".join(f"      {entry}\n" for entry in entries)
    return f"{BASE}usage:\n  prices:\n    currency: {currency}\n    since:\n{months}"


def set_prices(*entries):
    Path("site.yml").write_text(site_text_with_prices(*entries))


def costs(usage, *options):
    """Return the cost of each row of ``b2ct usage --json``, followed by the total."""
    report = json.loads(usage("--json", *options).stdout)
    return [row["cost"] for row in (*report["rows"], report["total"])]


def store_one_hour_each(store, *owners):
    """Replace the usage with one hour of one core and 1 GiB in January per (group, user)."""
    store.db.execute("DELETE FROM span")
    for vm, owner in enumerate(owners):
        span = "INSERT INTO span VALUES(?, 0, 3600, 0, '2025-01', 0, ?, 0, ?, 1, 1024, 0, 0)"
        store.db.execute(span, (vm, *reversed(owner)))


def test_table_json_csv_and_html_all_show_the_costs(run_usage):
    """A VM-hour has 2 cores and 4 GiB. January and February have one each, March has two."""
    set_prices(JANUARY_PRICES, MARCH_PRICES)
    table = run_usage("--by", "month").stdout.splitlines()[2:]
    assert table[0].endswith("COST EUR")
    assert [line.split()[-1] for line in table[1:]] == ["0.22", "0.22", "4,000.00", "4,000.44"]
    result = run_usage("--by", "user", "--json", "--csv", "u.csv", "--html", "u.html")
    (row,) = json.loads(result.stdout)["rows"]
    assert (row["user"], row["cost"], row["currency"]) == ("dirac", "4000.44", "EUR")
    csv_header, line = Path("u.csv").read_text().splitlines()
    assert csv_header.endswith('"measured","cost","currency"') and line.endswith(',4000.44,"EUR"')
    html = Path("u.html").read_text()
    assert "<dt>cost EUR</dt><dd>4,000.44</dd>" in html
    assert "cost EUR</th></tr>" in html and "4,000.44</td></tr>" in html
    assert "no price" not in html + result.stderr


def test_without_prices_no_format_mentions_costs(run_usage):
    json_output = run_usage("--json", "--csv", "u.csv", "--html", "u.html").stdout
    outputs = (
        run_usage().stdout,
        json_output,
        Path("u.csv").read_text(),
        Path("u.html").read_text(),
    )
    assert re.findall("(?i)cost|currency|price", "".join(outputs)) == []


def test_a_new_price_changes_no_earlier_month(run_usage):
    """The second VM runs from February into March. The order of the entries does not matter.

    ``costs`` lists January, February, March and the total.
    """
    set_prices(JANUARY_PRICES)
    assert costs(run_usage) == ["0.22", "0.22", "0.44", "0.88"]
    set_prices(MARCH_PRICES, "2025-04: {core_hour: 7, memory_gib_hour: 7}", JANUARY_PRICES)
    assert costs(run_usage) == ["0.22", "0.22", "4000.00", "4000.44"]
    assert costs(run_usage, "--from", "2025-02", "--to", "2025-02") == ["0.22", "0.22"]


def test_month_before_the_first_price_has_unknown_cost_and_a_warning(run_usage):
    """``costs`` lists January, February, March and the total. Prices start in February."""
    set_prices("2025-02: {core_hour: 0, memory_gib_hour: 0}", MARCH_PRICES)
    assert costs(run_usage) == [None, "0.00", "4000.00", "4000.00"]
    assert costs(run_usage, "--from", "2030") == ["0.00"]
    result = run_usage("--csv", "u.csv", "--html", "u.html")
    assert next(csv.DictReader(Path("u.csv").read_text().splitlines()))["cost"] == ""
    warning = "Usage before 2025-02 has no price"
    assert warning in result.stderr and warning in Path("u.html").read_text()
    result = run_usage("--to", "2025-01")
    assert result.stdout.endswith(" –\n")
    assert warning not in run_usage("--from", "2025-02").stderr


@pytest.mark.parametrize(
    ("price", "cost"),
    [
        ("1.005", "1.01"),  # as a float, it is just below 1.005
        ("0.125", "0.13"),  # half up, not to even
        ("0.00499999999999999999", "0.00"),  # as a float, it equals 0.005
        ("999999999.00499999999999999999", "999999999.00"),  # beyond Decimal's default precision
        ("010", "10.00"),  # YAML would read this as octal 8
        ("'.5'", "0.50"),
    ],
)
def test_costs_use_the_exact_decimal_price_and_round_half_up(run_usage, store, price, cost):
    store_one_hour_each(store, ("belle", "ada"))
    set_prices(f"2025-01: {{core_hour: {price}, memory_gib_hour: 0}}")
    assert costs(run_usage) == [cost, cost]


def test_rows_add_up_to_the_same_total_in_each_grouping(run_usage, store):
    """Each (organisation, user) costs 0.104, which is rounded before any sum is taken.

    ``costs`` lists the rows, and then the total.
    """
    store_one_hour_each(store, ("alice", "ada"), ("belle", "ada"), ("belle", "emmy"))
    set_prices("2025-01: {core_hour: 0.1, memory_gib_hour: 0.004}")
    assert costs(run_usage, "--by", "organisation") == ["0.10", "0.20", "0.30"]
    assert costs(run_usage, "--by", "user") == ["0.20", "0.10", "0.30"]
    assert costs(run_usage, "--by", "user", "--organisation", "alice") == ["0.10", "0.10"]


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("2025-03: {core_hour: 0,02, memory_gib_hour: 0}", "has a comma; write 0.02"),
        ("2025-03: {core_hour: '0,02', memory_gib_hour: 0}", "has a comma; write 0.02"),
        *(
            (f"2025-03: {{core_hour: {price}, memory_gib_hour: 0}}", "write it like 0.025")
            for price in ("-1", "0.02 EUR", ".nan", "1.0e+99", "yes", "1:30", "[1]")
        ),
        ("2025-03: {core_hour: , memory_gib_hour: 0}", "is empty; give a value"),
        ("2025-03: {core_hour: 1}", "memory_gib_hour: is missing; add it"),
        (MARCH_PRICES.replace("2025-03", "2025-03-15"), "write a month such as 2027-01"),
        (JANUARY_PRICES, "is given twice"),
    ],
)
def test_a_bad_entry_is_reported_with_line_and_remedy(tmp_path, entry, error):
    text = site_text_with_prices(JANUARY_PRICES, entry)
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{len(text.splitlines())}:") and error in problem


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (site_text_with_prices(JANUARY_PRICES, currency="€"), "write a currency code such as EUR"),
        (site_text_with_prices("{}"), "has no entries"),
        (
            site_text_with_prices(JANUARY_PRICES).replace("since:", "from:"),
            "write since in its place",
        ),
        (f"{BASE}usage:\n  prices:\n", "write currency and since below it"),
    ],
    ids=["currency", "no month", "from", "empty"],
)
def test_invalid_prices_section_is_reported(tmp_path, text, error):
    (problem,) = problems_of(tmp_path, text)
    assert error in problem


def test_prices_are_parsed_but_do_not_change_the_inventory():
    priced = check_text(site_text_with_prices(JANUARY_PRICES, currency="eur"), Path("site.yml"))
    assert priced.usage.prices.currency == "EUR"
    assert priced.usage.prices.rates_in("2025-01").core_hour == Decimal("0.1")
    assert inventory(priced) == inventory(check_text(f"{BASE}usage: {{}}\n", Path("site.yml")))


def test_json_schema_accepts_prices_written_as_numbers():
    validator = jsonschema.Draft202012Validator(json.loads(schema_text()))
    assert (
        list(
            validator.iter_errors(
                yaml.safe_load(site_text_with_prices(JANUARY_PRICES, MARCH_PRICES))
            )
        )
        == []
    )
