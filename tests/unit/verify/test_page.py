"""Tests of the acceptance report: its content, its HTML safety, and its GPG signature."""

from __future__ import annotations

import json
import re
import subprocess
from datetime import UTC, datetime
from html.parser import HTMLParser
from pathlib import Path
from xml.etree import ElementTree

import pytest

from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.verify import Check, HostResult, Outcome, Report, html, json_text, junit, sign, text
from b2ct.verify.page import slowest_checks_chart, timeline
from b2ct.verify.worker import clean_assertion_message, command_failure

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories" / "example"


def make_check(
    host: str, area: str, title: str, outcome: Outcome, start_s: float, **fields: str
) -> Check:
    return Check(host, area, "test_x", title, outcome, start_s, 0.5, **fields)


def sample_report() -> Report:
    """Return a report on two hosts; one check is skipped, and one fails with HTML in it."""
    passed = Outcome.PASSED
    failed = Outcome.FAILED
    skipped = Outcome.SKIPPED
    html_injection = "<script>alert('x')</script> & co"
    cache_checks = (
        make_check("cache1", "connection", "The host answers", passed, 0.0),
        make_check(
            "cache1",
            "squid",
            html_injection,
            failed,
            0.5,
            detail="got <b>200</b>",
            journal="squid: no",
        ),
        make_check("cache1", "cvmfs", "Left out", skipped, 1.0, detail="no client here"),
    )
    node_checks = (make_check("node1", "connection", "The host answers", passed, 0.2),)
    hosts = (
        HostResult("cache1", ("all", "cache"), "10.20.0.31", cache_checks),
        HostResult("node1", ("all", "hypervisor"), "10.20.0.21", node_checks),
    )
    return Report("example", datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC), 1.5, "0.1.0", hosts)


class TagCollector(HTMLParser):
    """Collect every tag, and assert that end tags match the open tags."""

    void = frozenset({"meta", "br", "link", "img"})

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.all_tags: list[tuple[str, dict[str, str | None]]] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.all_tags.append((tag, dict(attrs)))
        if tag not in self.void:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.all_tags.append((tag, dict(attrs)))

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


def test_html_report_is_well_formed_and_loads_no_external_resources() -> None:
    page = html(sample_report(), load_site(EXAMPLE))
    tags = TagCollector()
    tags.feed(page)
    assert tags.open == []
    assert not {tag for tag, _ in tags.all_tags} & {"script", "link", "img", "iframe"}
    assert not [attrs for _, attrs in tags.all_tags if {"src", "href"} & set(attrs)]
    assert not re.search(r"url\(|@import", page)


def test_html_report_shows_verdict_counts_failures_and_journal() -> None:
    page = html(sample_report(), load_site(EXAMPLE))
    assert ">Not accepted<" in page
    assert "2026-01-02 03:04 UTC" in page
    assert "got &lt;b&gt;200&lt;/b&gt;" in page
    assert "squid: no" in page
    assert '<td class="v-cell-failed" title="failed">0/1</td>' in page
    assert '<td class="v-cell-none" title="does not apply to this host">–</td>' in page
    assert "control1" in page, "the picture of the site is missing"


def test_charts_are_valid_svg_with_one_bar_per_check() -> None:
    svg_namespace = "{http://www.w3.org/2000/svg}"
    timeline_svg = ElementTree.fromstring(timeline(sample_report()))
    bars = timeline_svg.findall(f".//{svg_namespace}rect")
    assert [bar.get("class") for bar in bars] == ["v-passed", "v-failed", "v-skipped", "v-passed"]
    assert float(bars[1].get("x") or 0) > float(bars[0].get("x") or 0)
    assert (
        len(
            ElementTree.fromstring(slowest_checks_chart(sample_report())).findall(
                f".//{svg_namespace}rect"
            )
        )
        == 4
    )


def test_non_verbose_text_report_omits_passed_checks() -> None:
    output = text(sample_report(), verbose=False)
    assert "The host answers" not in output
    assert "got <b>200</b>" in output
    assert "          | squid: no" in output


def test_same_failure_on_several_hosts_is_shown_once_in_text_and_html() -> None:
    def failed_host(host: str, detail: str) -> HostResult:
        failed_check = make_check(
            host, "squid", "It runs", Outcome.FAILED, 0, detail=detail, journal=f"of {host}"
        )
        return HostResult(host, ("all",), host, (failed_check,))

    hosts = (
        failed_host("a", "start it"),
        failed_host("b", "start it"),
        failed_host("c", "else"),
        failed_host("d", "start it"),
    )
    shared_failure = Report("x", datetime.now(UTC), 0, "0", hosts)
    output = text(shared_failure)
    assert output.count("start it") == 1
    assert "  FAILED  squid: It runs (also on b, d)\n            start it\n" in output
    assert output.count("  FAILED  squid: It runs (as on a)\n\n") == 2
    assert "  FAILED  squid: It runs\n            else\n" in output
    assert "0 passed, 4 failed" in output
    page = html(shared_failure, load_site(EXAMPLE))
    assert page.count('<div class="v-failure">') == 2
    assert "a, b, d · squid" in page
    for host in "abd":
        assert f"The journal of its unit on {host}</summary><pre>of {host}</pre>" in page
    assert len(json.loads(json_text(shared_failure))["hosts"]) == 4
    assert junit(shared_failure).count("<failure") == 4


def test_a_report_without_hosts_or_checks_is_not_accepted() -> None:
    empty = Report("x", datetime.now(UTC), 0, "0", ())
    assert not empty.good
    skipped = make_check("a", "b", "c", Outcome.SKIPPED, 0)
    assert not HostResult("a", ("all",), "a", (skipped,)).good


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("it is closed\nassert False", "it is closed"),
        ("assert 'a' == 'b'", "assert 'a' == 'b'"),
        (
            "assert False\n +  where False = <service x>.is_running",
            "<service x>.is_running is False",
        ),
    ],
)
def test_assertion_message_is_simplified_for_the_report(message: str, expected: str) -> None:
    assert clean_assertion_message(message) == expected


@pytest.mark.parametrize(
    ("command", "stderr", "expected"),
    [
        (r"b'ls \'a\''", r"'no\nway'", "'ls 'a'' ended with code 3: no\nway"),
        ("b'cat -- /a b'", "b'cat: /a b: No such file or directory'", "/a b does not exist"),
        (
            "b'cat -- /a'",
            "b'cat: /a: Permission denied'",
            "'cat -- /a' ended with code 3: cat: /a:",
        ),
    ],
)
def test_testinfra_command_error_is_simplified_for_the_report(
    command: str, stderr: str, expected: str
) -> None:
    message = (
        "Unexpected output CommandResult(backend=<x>, exit_status=3,"
        f" command={command}, _stdout='', _stderr={stderr})"
    )
    assert command_failure(message).startswith(expected)


def test_a_signed_report_is_verified_by_gpg(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path / "gpg"
    home.mkdir(mode=0o700)
    monkeypatch.setenv("GNUPGHOME", str(home))
    file = tmp_path / "report.html"
    file.write_text("accepted")
    with pytest.raises(B2ctError, match="gpg cannot sign with ada@example"):
        sign(file, "ada@example.org")
    assert not (tmp_path / "report.html.asc").exists()
    generate_key = ["--quick-generate-key", "ada@example.org", "ed25519", "sign", "1d"]
    subprocess.run(
        ["gpg", "--batch", "--passphrase", "", *generate_key], check=True, capture_output=True
    )
    try:
        signature = sign(file, "ada@example.org")
        verify_argv = ["gpg", "--verify", str(signature), str(file)]
        assert subprocess.run(verify_argv, capture_output=True, check=False).returncode == 0
        file.write_text("Accepted")
        assert subprocess.run(verify_argv, capture_output=True, check=False).returncode == 1
    finally:
        subprocess.run(["gpgconf", "--kill", "all"], check=False)


def test_warning_appears_in_every_format_and_site_is_still_accepted() -> None:
    warned_check = make_check(
        "node1", "consents", "No consent", Outcome.PASSED, 0.0, detail="take it back"
    )
    host = HostResult("node1", ("all",), "10.20.0.21", (warned_check,))
    warned_report = Report("example", sample_report().started_at, 1.5, "0.1.0", (host,))
    short_text = text(warned_report, verbose=False)
    assert "  warning  consents: No consent\n" in short_text and "1 with a warning" in short_text
    assert warned_report.good
    for output in (
        short_text,
        json_text(warned_report),
        junit(warned_report),
        html(warned_report, load_site(EXAMPLE)),
    ):
        assert "take it back" in output
