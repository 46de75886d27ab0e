"""Tests of the verify engine on the local host: outcomes, reports and hidden secrets.

The hosts and their variables come from Ansible's own inventory.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_site
from b2ct.remote.connection import LineProgram
from b2ct.verify import Limits, Outcome, Report, find_areas, fleet, json_text, junit, text, verify
from b2ct.verify.engine import run_areas
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "inventories" / "example"
VAULT = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
SECRET = "example-root-7f3kq9wz"

SAMPLE_CHECKS = '''
import time
import pytest

GROUPS = ("hypervisor",)
UNITS = ("b2ct-no-such.service",)


def test_good(host, variables):
    """The table of accounts is there."""
    assert host.file(variables["accounts"]).exists
    assert variables["b2ct_domain"] == "example.org"


def test_bad(host):
    """A unit that does not exist runs."""
    assert host.service("b2ct-no-such").is_running


def test_leaks(host, variables):
    """A failure that shows a password"""
    assert host.check_output("echo %s", "x") == variables["my_password"]


def test_command(host):
    """A command that fails"""
    host.check_output("ls /b2ct-no-such")


def test_remedy(host):
    """A command that fails, and a message"""
    done = host.run("ls /b2ct-no-such")
    assert done.rc == 0, "it is missing: make it"


def test_content(host):
    """A file that is not there"""
    assert "x" in host.file("/b2ct-no-such").content_string


def test_mode(host):
    """The mode of a file that is not there"""
    assert host.file("/b2ct-no-such").mode == 0o644


def test_refused():
    """An error of b2ct's own"""
    from b2ct.errors import B2ctError
    raise B2ctError("oned does not answer", "start it")


def test_left_out():
    """A check that does not apply"""
    pytest.skip("nothing here")


@pytest.mark.parametrize("size", ["small", "large"])
def test_alike(size, warn):
    """Alike checks"""
    if size == "large": warn("mind the size")


def test_broken(host):
    """A check with a fault of its own"""
    {}["nothing"]


def test_slow(host):
    """A command that does not end"""
    host.run("sleep 20")
'''


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide a site folder with local connections and ``SAMPLE_CHECKS`` as its checks."""
    folder = tmp_path_factory.mktemp("site")
    (folder / "site.yml").write_text(BASE)
    shutil.copy(EXAMPLE / "vault.yml", folder)
    (folder / "group_vars").mkdir()
    (folder / "group_vars" / "all.yml").write_text(
        "ansible_connection: local\n"
        "accounts: '{{ where }}/passwd'\n"
        "where: /etc\n"
        "my_password: '{{ vault_root_password }}'\n"
    )
    (folder / "checks").mkdir()
    (folder / "checks" / "test_own.py").write_text(SAMPLE_CHECKS)
    return folder


@pytest.fixture(scope="module")
def report(site: Path) -> Report:
    """Provide the report of the sample checks on node1, with a command timeout of 2 s."""
    hosts = fleet(site / "site.yml", ["node1"], VAULT)
    return verify(load_site(site), hosts, find_areas(site, ["own"]), Limits(command_s=2))


def test_each_kind_of_check_result_has_its_outcome_and_detail(report: Report) -> None:
    """``report`` is a run of ``SAMPLE_CHECKS``, which has one check for each way of ending."""
    (host,) = report.hosts
    results = {check.name: (check.outcome.value, check.detail) for check in host.checks}
    assert results.pop("test_broken") == ("failed", "KeyError: 'nothing'\n(test_own.py:65)")
    assert results.pop("test_leaks")[0] == "failed"
    assert results == {
        "reachable": ("passed", ""),
        "test_good": ("passed", ""),
        "test_bad": ("failed", "<service b2ct-no-such>.is_running is False"),
        "test_command": (
            "failed",
            "'ls /b2ct-no-such' ended with code 2: ls: cannot access '/b2ct-no-such':"
            " No such file or directory",
        ),
        "test_remedy": (
            "failed",
            "it is missing: make it\n'ls /b2ct-no-such' ended with code 2: ls: cannot access"
            " '/b2ct-no-such': No such file or directory",
        ),
        "test_content": ("failed", "/b2ct-no-such does not exist"),
        "test_mode": ("failed", "/b2ct-no-such does not exist"),
        "test_left_out": ("skipped", "nothing here"),
        "test_alike[small]": ("passed", ""),
        "test_alike[large]": ("passed", "mind the size"),
        "test_slow": ("failed", "no answer within 2 s to: sleep 20"),
        "test_refused": ("failed", "oned does not answer; start it"),
    }
    assert not report.good


def test_check_titles_come_from_docstrings(report: Report) -> None:
    titles = [check.title for check in report.checks]
    assert "The table of accounts is there" in titles
    assert "Alike checks (small)" in titles


def test_no_report_format_shows_a_secret(report: Report) -> None:
    """One of the sample checks fails with the vault's root password in its message."""
    for output in (text(report), json_text(report), junit(report)):
        assert SECRET not in output
        assert "[secret]" in output


def test_text_report_shows_host_checks_and_verdict(report: Report) -> None:
    output = text(report)
    assert output.startswith("node1 (localhost; el, el9, hardware_box, hypervisor)\n")
    assert "  FAILED  own: A unit that does not exist runs\n" in output
    assert "  skipped  own: A check that does not apply: nothing here\n" in output
    assert output.splitlines()[-1].startswith("unit: NOT accepted: 14 checks on 1 host in ")
    assert "4 passed, 9 failed, 1 skipped" in output


def test_json_and_junit_reports_have_the_same_counts(report: Report) -> None:
    data = json.loads(json_text(report))
    assert data["counts"] == {"passed": 4, "failed": 9, "skipped": 1}
    assert data["accepted"] is False
    suite = ElementTree.fromstring(junit(report)).find("testsuite")
    assert suite is not None
    assert (suite.get("tests"), suite.get("failures"), suite.get("skipped")) == ("14", "9", "1")
    assert len(suite.findall("testcase/failure")) == 9


@pytest.mark.parametrize(("is_lab", "expected"), [(False, "within 2 s"), (True, "within 20 s")])
def test_lab_server_gets_ten_times_the_command_timeout(
    site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_lab: bool, expected: str
) -> None:
    shutil.copytree(site, tmp_path / "s")
    (tmp_path / "s/group_vars/hypervisor.yml").write_text(f"b2ct_lab: {is_lab}\n")
    monkeypatch.setattr(LineProgram, "read", Mock(side_effect=TimeoutError))
    hosts = fleet(tmp_path / "s/site.yml", ["node1"], VAULT)
    report = verify(load_site(site), hosts, find_areas(site, ["own"]), Limits(command_s=2))
    assert expected in report.failed[0].detail


def test_a_host_without_checks_is_not_accepted(site: Path) -> None:
    """The sample checks apply only to hypervisors. control1 passes only the connection check."""
    hosts = fleet(site / "site.yml", [], VAULT)
    own_areas = find_areas(site, ["own"])
    report = verify(load_site(site), hosts, own_areas, Limits(command_s=2))
    control = next(host for host in report.hosts if host.host == "control1")
    assert [check.outcome for check in control.checks] == [Outcome.PASSED, Outcome.FAILED]
    assert "no check applies to this host" in control.checks[1].detail


def test_narrow_run_omits_hosts_to_which_chosen_areas_do_not_apply(site: Path) -> None:
    hosts = fleet(site / "site.yml", [], VAULT)
    limits = Limits(command_s=2, narrow=True)
    report = verify(load_site(site), hosts, find_areas(site, ["own"]), limits)
    assert [host.host for host in report.hosts] == ["node1"]


@pytest.mark.parametrize("count", [1, 5])
def test_duplicate_plan_entries_split_the_checks_between_them(
    site: Path, tmp_path: Path, count: int
) -> None:
    """A plan lists (host, areas of checks). If a host is in it twice, each check runs once."""
    names = [f"test_{index}" for index in range(count)]
    (tmp_path / "checks").mkdir()
    (tmp_path / "checks/test_own.py").write_text(
        'GROUPS = ("all",)\n' + "".join(f"def {name}(): pass\n" for name in names)
    )
    hosts = fleet(site / "site.yml", ["node1"], VAULT)
    plan = [(hosts.targets[0], find_areas(tmp_path, ["own"]))] * 2
    results = run_areas(load_site(site), hosts, plan, Limits())
    checks_run = [
        [check.name for check in result.checks if check.name != "reachable"] for result in results
    ]
    assert checks_run == [names[: count // 2], names[count // 2 :]]


def test_area_that_applies_to_no_selected_host_is_an_error(site: Path) -> None:
    hosts = fleet(site / "site.yml", ["control1"], VAULT)
    with pytest.raises(B2ctError, match="these checks do not apply to any of the hosts: own"):
        verify(load_site(site), hosts, find_areas(site, ["own"]))


def test_unreachable_host_is_a_failed_connection_check(site: Path, tmp_path: Path) -> None:
    shutil.copytree(site, tmp_path / "s")
    (tmp_path / "s" / "host_vars").mkdir()
    (tmp_path / "s" / "host_vars" / "node1.yml").write_text(
        "ansible_connection: ssh\nansible_host: 127.0.0.1\nansible_port: 9\n"
    )
    own_areas = find_areas(tmp_path / "s", ["own"])
    report = verify(
        load_site(site), fleet(tmp_path / "s" / "site.yml", ["node1"], VAULT), own_areas
    )
    (check,) = report.checks
    assert (check.area, check.outcome) == ("connection", Outcome.FAILED)
    assert "Connection refused" in check.detail


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("def test_x():\n    pass\n", "does not name the groups that it checks"),
        ("GROUPS = 'cache'\n", "GROUPS must be a tuple of strings"),
        ("GROUPS = (\n", "cannot read the checks"),
    ],
)
def test_check_file_with_syntax_error_or_bad_groups_is_refused(
    tmp_path: Path, content: str, message: str
) -> None:
    (tmp_path / "checks").mkdir()
    (tmp_path / "checks" / "test_x.py").write_text(content)
    with pytest.raises(B2ctError, match=message):
        find_areas(tmp_path, [])


def test_check_file_with_import_error_is_a_failed_check(site: Path, tmp_path: Path) -> None:
    shutil.copytree(site, tmp_path / "s")
    (tmp_path / "s/checks/test_own.py").write_text("GROUPS = ('all',)\nimport b2ct_no_such\n")
    own_areas = find_areas(tmp_path / "s", ["own"])
    report = verify(
        load_site(site), fleet(tmp_path / "s" / "site.yml", ["node1"], VAULT), own_areas
    )
    last_check = report.checks[-1]
    assert (last_check.area, last_check.outcome) == ("own", Outcome.FAILED)
    assert "b2ct_no_such" in last_check.detail


def test_unknown_host_name_is_refused_with_a_suggestion(site: Path) -> None:
    with pytest.raises(B2ctError) as caught:
        fleet(site / "site.yml", ["nodee1"], VAULT)
    assert caught.value.hint == "did you mean 'node1'?"


def run_verify(site: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [Path(sys.executable).parent / "b2ct", "verify", site, *arguments],
        capture_output=True,
        text=True,
        check=False,
        cwd=site,
    )


def test_verify_exits_0_if_accepted_1_on_failures_2_on_bad_input(
    site: Path, tmp_path: Path
) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    shutil.copytree(site / "group_vars", tmp_path / "group_vars")
    (tmp_path / "checks").mkdir()
    (tmp_path / "checks/test_own.py").write_text(
        'GROUPS = ("all",)\ndef test_x(host):\n    """Something true"""\n'
        '    assert host.file("/flag").exists or True\n'
    )
    only_own = ("--only", "own")
    accepted = run_verify(tmp_path, *only_own, "--junit", str(tmp_path / "j.xml"))
    assert accepted.returncode == 0, accepted.stdout + accepted.stderr
    assert "unit: accepted: 4 checks on 2 hosts" in accepted.stdout
    assert ElementTree.parse(tmp_path / "j.xml").getroot().get("failures") == "0"
    (tmp_path / "checks/test_own.py").write_text(
        'GROUPS = ("all",)\ndef test_x(host):\n    """Something true"""\n    assert not host\n'
    )
    failed = run_verify(tmp_path, *only_own, "--json")
    assert failed.returncode == 1
    assert json.loads(failed.stdout)["counts"]["failed"] == 2
    bad_input = run_verify(tmp_path, "--only", "owl")
    assert bad_input.returncode == 2
    assert "unknown area of checks 'owl'" in bad_input.stderr


@pytest.mark.parametrize("relative_path", ["torino", "torino/../torino"])
def test_sites_own_checks_run_when_site_path_is_relative(
    relative_path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    folder = Path("torino")
    for name in ("checks", "group_vars"):
        (folder / name).mkdir(parents=True)
    (folder / "site.yml").write_text(BASE)
    (folder / "group_vars/all.yml").write_text("ansible_connection: local\nansible_become: false\n")
    (folder / "checks/test_own.py").write_text('GROUPS = ("all",)\ndef test_x(host): pass\n')
    file = Path(relative_path, "site.yml")
    hosts = fleet(file, ("node1",), VaultOptions())
    report = verify(load_site(file), hosts, find_areas(file.parent, ("own",)), Limits(narrow=True))
    assert report.good, text(report)


ADVISING_CHECKS = """
from b2ct.verify.checks.test_opennebula_frontend import active, test_objects_are_untampered
from b2ct.verify.checks.test_opennebula_objects import cloud, test_guests_are_managed
from b2ct.verify.checks.test_tls import test_authority_is_limited

GROUPS = ("all",)
"""


@pytest.mark.parametrize(("advice", "left_out"), [(True, 0), (False, 3)])
def test_only_a_deployment_leaves_out_the_checks_that_give_advice(site, tmp_path, advice, left_out):
    (tmp_path / "checks").mkdir()
    (tmp_path / "checks/test_own.py").write_text(ADVISING_CHECKS)
    hosts = fleet(site / "site.yml", ["node1"], VAULT)
    report = verify(load_site(site), hosts, find_areas(tmp_path, ["own"]), Limits(advice=advice))
    details = [check.detail for check in report.checks if check.area == "own"]
    assert len(details) == 3
    assert sum("a deployment does not ask" in detail for detail in details) == left_out
