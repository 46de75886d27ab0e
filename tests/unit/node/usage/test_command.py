"""The ``usage`` section of site.yml, and the reports that ``b2ct usage`` writes from the store."""

import csv
import json
import re
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from tests.support.doubles import remote_clouds
from tests.support.sites.site_texts import BASE, problems_of

ROOT = Path(__file__).parents[4]
APEL_SECTION = """usage:
  apel: {site: EXAMPLE, server: ams.example.net, since: 2027-01, organisations: {belle: belle}}
"""


def test_time_without_samples_does_not_lower_the_efficiency(run_usage):
    """The columns are wall, core, CPU and GiB hours, the efficiency and the measured share.

    January's VM ran before counting began, so it has no CPU samples.
    """
    result = run_usage("--by", "month")
    assert [" ".join(line.split()) for line in result.stdout.splitlines()[3:]] == [
        "2025-01 1.0 2.0 – 4.0 – 0%",
        "2025-02 1.0 2.0 1.0 4.0 50% 100%",
        "2025-03 2.0 4.0 2.0 8.0 50% 100%",
        "total 4.0 8.0 3.0 16.0 50% 75%",
    ]


def test_report_fails_if_the_counting_stopped_before_the_periods_end(run_usage):
    result = run_usage("--to", "2025-03", "--csv", "u.csv")
    assert (result.exit_code, "the counting has stopped" in result.stderr) == (1, True)
    assert "2025-03" in Path("u.csv").read_text()
    complete = run_usage("--to", "2025-02")
    assert (complete.exit_code, complete.stderr) == (0, "")


def test_json_report_sums_only_the_requested_period(run_usage):
    """From March on, one VM of 2 cores and 4 GiB ran for two hours at half load."""
    result = run_usage("--json", "--by", "user", "--from", "2025-03", "--to", "2025")
    hours = {"wall_hours": 2, "core_hours": 4, "cpu_hours": 2, "memory_gib_hours": 8}
    row = {"user": "dirac", **hours, "efficiency": 0.5, "measured": 1}
    assert json.loads(result.stdout)["rows"] == [row]


@pytest.mark.parametrize("cell", ["'=1+1", "'@a", "'007", "'1e5", "'MARCH1", "marco1", 'Zoë,"<b>'])
def test_user_names_are_escaped_for_spreadsheets_and_html(run_usage, store, cell):
    """A leading apostrophe keeps a spreadsheet from reading a formula, number or date."""
    store.db.execute("UPDATE span SET user = :it, organisation = :it", {"it": cell.lstrip("'")})
    assert run_usage("--csv", "u.csv", "--html", "u.html").exit_code == 1  # counting has stopped
    row = next(csv.DictReader(Path("u.csv").read_text("utf-8-sig").splitlines()))
    assert (row["month"], row["user"], row["cpu_hours"]) == ("2025-01", cell, "")
    assert "<b>" not in Path("u.html").read_text()


def test_html_chart_bars_are_to_scale_and_an_empty_period_says_so(run_usage):
    """The VMs ran for one hour in January, one in February and two in March."""
    run_usage("--html", "u.html")
    heights = re.findall(r'<rect .*?height="(\d+)', Path("u.html").read_text())
    assert heights[:3] == ["100", "100", "200"]
    run_usage("--html", "u.html", "--from", "2030")
    assert "No VM ran" in Path("u.html").read_text()


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--from 03/2025", "write it like 2027-03"),
        ("--from 2026 --to 2025", "is after"),
        ("--organisation bele", "there are: belle"),
        ("--csv a --html a", "the same file"),
        ("", "has no section usage"),
    ],
)
def test_invalid_options_or_missing_usage_section_exit_with_code_2(run_usage, options, error):
    if not options:
        Path("site.yml").write_text(BASE)
    result = run_usage(*options.split())
    assert (result.exit_code, error in result.stderr) == (2, True)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("usage:\n", "write usage: {}"),
        ("usage: {purge_after_days: 0}\n", "purge_after_days"),
        (APEL_SECTION.replace("2027-01", "2027-13"), "a month such as 2027-01"),
        (APEL_SECTION.replace("EXAMPLE", "'A%%B'"), "a name of letters"),
    ],
)
def test_invalid_usage_section_is_reported(tmp_path, text, error):
    (problem,) = problems_of(tmp_path, BASE + text)
    assert error in str(problem)


def test_ha_pair_needs_the_usage_database_on_a_replicated_volume(tmp_path):
    """The database is below /var/lib/one/b2ct. The first site replicates no volume for it."""
    text = (ROOT / "inventories/example/site.yml").read_text() + "usage: {}\n"
    text = text.replace("    images: {mount: /var/lib/one}\n", "")
    assert "a failover would lose the sums" in str(problems_of(tmp_path, text))
    text = text.replace("{mount: /var/lib/mysql}", "{mount: /var/lib/one/b2ct}")
    assert "a failover would lose the sums" not in str(problems_of(tmp_path, text))


def test_lab_copy_of_the_site_drops_the_apel_server(tmp_path):
    text = (ROOT / "extensions/molecule/batch/inventory/site.yml").read_text()
    (tmp_path / "site.yml").write_text(text + APEL_SECTION)
    assert "ams.example" not in lab_site(read_site(tmp_path), ("control1",), rehearsal=False).text


def test_remote_cloud_hours_follow_the_period_and_have_no_organisation(run_usage, monkeypatch):
    """``hours`` maps (month, cloud) to the number of started VMs and their hours."""
    hours = {("2025-02", "padova"): (7, 1234.56), ("2024-12", "padova"): (2, 1.0)}
    monkeypatch.setattr("b2ct.opennebula.workers.bursting.remote_usage_by_month", lambda _: hours)
    Path("site.yml").write_text(remote_clouds.SITE + "usage: {}\n")
    assert run_usage("--from", "2025").stdout.split()[-4:] == ["2025-02", "padova", "7", "1,234.6"]
    remote_rows = json.loads(run_usage("--json", "--to", "2024").stdout)["abroad"]
    assert remote_rows == [{"month": "2024-12", "cloud": "padova", "started": 2, "wall_hours": 1}]
    assert "padova" not in run_usage("--organisation", "belle").stdout


def test_local_usage_is_reported_if_the_batch_controller_is_unreachable(run_usage, monkeypatch):
    def raise_unreachable(_hosts):
        raise B2ctError("control1 does not answer", "")

    monkeypatch.setattr("b2ct.opennebula.workers.bursting.remote_usage_by_month", raise_unreachable)
    Path("site.yml").write_text(remote_clouds.SITE + "usage: {}\n")
    result = run_usage("--to", "2025-02")
    assert result.exit_code == 1 and "belle" in result.stdout
    assert "other clouds are left out: control1 does not answer" in result.stderr
