"""Test that ``status`` and ``verify`` report root causes first and honour accepted failures.

The scenarios ``first_cloud`` and ``site`` test the same with real units, volumes and services.
"""

from __future__ import annotations

import json
import shutil

import pytest

from b2ct.verify import engine
from b2ct.verify.areas import BUILTIN_CHECKS

pytestmark = pytest.mark.integration

#: Checks that fail only as symptoms of another fault on the same node.
SYMPTOM_CHECKS = '''\
GROUPS = ("all",)
UNITS = ("opennebula",)

def test_login(host):
    """Users can log in"""
    assert not host.file("/run/symptom").exists, "the login is refused; change the password"

def test_list(host):
    """Users can list VMs"""
    assert not host.file("/run/symptom").exists, "no list; change the password"
'''
LATE_CLOCK = '#!/bin/sh\nexec /usr/bin/date --date="3 hours ago" "$@"\n'
#: For each fault: the node, the file that simulates it, that file's text, and the cause that both
#: commands must report first.
FAULTS = {
    "database": (
        "control1",
        "stopped",
        "opennebula.service\nmariadb.service",
        "mariadb.service is",
    ),
    "guard": ("control1", "stopped", "b2ct-guard.socket", "b2ct-guard.socket is stopped"),
    "libvirt": ("node2", "stopped", "libvirtd.service", "libvirtd.service is stopped"),
    "root volume": ("control1", "disks", "100% /\n", "/ is 100 % full"),
    "image volume": ("node1", "disks", "1% /\n99% /srv/my images\n", "/srv/my images is 99 % full"),
    "inodes": ("node1", "inodes", "100% /var\n", "inodes"),
    "clock": ("control1", "bin/date", LATE_CLOCK, "behind this workstation's"),
}


@pytest.fixture
def site(bench, monkeypatch, tmp_path):
    """Return the test site, limited to the built-in checks that need no real service."""
    folder = tmp_path / "checks"
    folder.mkdir()
    for area in ("system", "units", "opennebula_release"):
        shutil.copy(BUILTIN_CHECKS / f"test_{area}.py", folder)
    monkeypatch.setattr(engine, "BUILTIN_CHECKS", folder)
    bench.write(bench.folder / "checks/test_users.py", SYMPTOM_CHECKS)
    # The fake nodes' /etc is a read-only overlay, so exclude it from the check.
    system = folder / "test_system.py"
    system.write_text(system.read_text().replace('("/etc", "/var", "/var/log")', '("/var",)'))
    for node in bench.data["nodes"]:
        bench.put(node, "journal", "a line of the journal\n")
    return bench


def break_node(site, fault):
    """Simulate a fault of ``FAULTS`` on its node, and make the symptom checks fail there."""
    node, file, text, _ = FAULTS[fault]
    site.program(site.nodes / node / file, text)
    site.put(node, "run/symptom")


def status_json(site, code):
    """Run ``b2ct status --json``, assert its exit code, and return the parsed report."""
    return json.loads(site.b2ct("status", "--json", code=code).stdout)


@pytest.mark.parametrize("fault", FAULTS)
def test_status_names_the_cause_first(site, fault):
    """The fault is listed first, and the VM in state unknown, a mere symptom, last."""
    node, *_, cause = FAULTS[fault]
    break_node(site, fault)
    site.stage.add_vm("node3", state="unknown")
    first, *others = status_json(site, code=1)["problems"]
    assert first.startswith(f"{node}: ") and cause in first
    assert others[-1] == "1 VM in the state unknown; see: onevm list"


@pytest.mark.parametrize("fault", FAULTS)
def test_verify_names_the_cause_first_and_each_symptom_in_one_line(site, fault):
    """The symptoms' own remedy, "change the password", would mislead, so it is left out."""
    node, *_, cause = FAULTS[fault]
    break_node(site, fault)
    report = site.b2ct("verify", node, "--quiet", code=1).stdout
    heading, first, *other_lines = report.splitlines()
    assert heading.startswith("Fix this first")
    assert first.startswith(f"  {node}: ") and cause in first
    assert (
        "  FAILED  users: Users can log in: the login is refused (users.test_login)" in other_lines
    )
    assert "change the password" not in report


def test_failure_on_other_node_keeps_remedy_and_one_journal(site):
    """node2's fault does not explain node3's two failures, so those are reported in full."""
    break_node(site, "libvirt")
    site.put("node3", "run/symptom")
    report = site.b2ct("verify", "node2", "node3", "--quiet", code=1).stdout
    node3_section = report.partition("\nnode3 (")[2]
    assert "the login is refused; change the password" in node3_section
    assert "check: users.test_list" in node3_section
    assert node3_section.count("a line of the journal") == 1


@pytest.mark.parametrize(
    ("failure", "is_symptom"),
    [
        ('AssertionError("node2 is silent; replace it")', True),
        ('CheckError("a peer is silent; replace it", nodes=["node2"])', True),
        ('CheckError("node1, unlike node2, is silent; replace it", nodes=["node1"])', False),
    ],
)
def test_failure_about_a_broken_node_is_a_symptom_on_any_node(site, failure, is_symptom):
    """A site's own check may just name the node; the nodes that it states win over its text."""
    checks = "from b2ct.verify.failure import CheckError\nGROUPS = ('control',)\n"
    site.write(site.folder / "checks/test_peer.py", f"{checks}def test_peer(): raise {failure}\n")
    break_node(site, "libvirt")
    report = site.b2ct("verify", "control1", "node2", "--quiet", code=1).stdout
    assert "is silent" in report
    assert ("replace it" not in report) is is_symptom


def test_wrong_workstation_clock_is_only_a_note(site):
    """All nodes agree on the time, so the three-hour difference is blamed on the workstation."""
    site.program(site.nodes / "bin/date", LATE_CLOCK)
    (note,) = [note for note in status_json(site, code=0)["notes"] if "clock" in note]
    assert note.startswith("this workstation: its clock is") and "ahead of the nodes'" in note
    assert "ahead of the nodes'" in site.b2ct("verify", "node1").stdout


def test_node_whose_systemctl_fails_is_not_healthy(site):
    site.program(site.nodes / "node1/bin/systemctl", "#!/bin/sh\nexit 1\n")
    assert status_json(site, code=1)["problems"] == ["node1: its failed units are unknown"]


def test_the_installed_release_is_shown_with_a_note_if_it_is_untested(site, tmp_path):
    assert not [note for note in status_json(site, code=0)["notes"] if "tested" in note]
    site.put("node1", "opennebula", "7.4.1-1\n")
    note = "b2ct was tested with OpenNebula 7.4.0, not with 7.4.1"
    assert note in status_json(site, code=0)["notes"]
    page = tmp_path / "report.html"
    text = site.b2ct("verify", "control1", "node1", "--html", str(page)).stdout
    for report in (text, page.read_text()):
        assert "(7.4.0)" in report and "(7.4.1)" in report and report.count(note) == 1


def accept_check(site, check, *nodes):
    """Accept failures of a check on these nodes, through ``verify.accept`` in site.yml."""
    entry = {"check": check, "nodes": list(nodes), "reason": "ticket 17 <b>"}
    site.data["verify"] = {"accept": [entry]}
    site.save()


def test_site_yml_accepts_a_check_only_on_the_named_nodes(site, tmp_path):
    accept_check(site, "system.test_file_systems_have_room", "node1")
    site.put("node1", "disks", "99% /scratch\n")
    html_report = tmp_path / "report.html"
    json_report = tmp_path / "report.json"
    report = site.b2ct(
        "verify", "node1", "-q", "--html", str(html_report), "--json", str(json_report)
    ).stdout
    assert "site.yml accepts it: ticket 17 <b>" in report and "/scratch is 99 % full" in report
    assert "ticket 17 &lt;b&gt;" in html_report.read_text()
    rows = json.loads(json_report.read_text())["hosts"][0]["checks"]
    assert [row["name"] for row in rows if row["accepted_because"]] == [
        "test_file_systems_have_room[space]"
    ]
    assert any("ticket 17" in note for note in status_json(site, code=0)["notes"])

    site.put("node2", "disks", "99% /scratch\n")
    site.b2ct("verify", "node2", code=1)
    assert status_json(site, code=1)["problems"] == ["node2: /scratch is 99 % full"]


def test_an_accepted_check_stops_no_update_but_an_unreachable_node_does(site):
    accept_check(site, "users.test_login", "node1")
    site.write(site.folder / "checks/test_users.py", SYMPTOM_CHECKS.partition("def test_list")[0])
    site.put("node1", "run/symptom")
    site.put("node1", "pending", "openssl\n")
    site.b2ct("update", "node1")
    assert site.log() == ["node1 updates", "node1 restarts"]
    site.put("node1", "down")
    site.b2ct("verify", "node1", "node2", code=1)


@pytest.mark.parametrize(
    ("check", "node", "error"),
    [
        ("base.test_selinuks", "node1", "unknown check 'base.test_selinuks'; did you mean"),
        ("users.test_login", "node7", "unknown node 'node7'"),
        ("test_selinux", "node1", "AREA.NAME, such as base.test_selinux"),
        ("connection.reachable", "node1", "unknown check"),
    ],
)
def test_accept_entry_with_unknown_check_or_node_is_refused(site, check, node, error):
    accept_check(site, check, node)
    lines = site.b2ct("check", code=2).output.splitlines()
    (line,) = [line for line in lines if "verify.accept" in line]
    assert "site.yml:" in line and error in line


@pytest.mark.parametrize("unit", ["chrony", "chrony.service"])
def test_accepting_one_stopped_unit_does_not_accept_others(site, unit):
    accept_check(site, f"units.test_needed_units_run[{unit}]", "node1")
    site.put("node1", "stopped", "chrony.service\n")
    status_json(site, code=0)
    assert (
        "chrony.service is stopped, but site.yml accepts it" in site.b2ct("verify", "node1").stdout
    )
    site.put("node1", "stopped", "chrony.service\nnftables.service\n")
    status_json(site, code=1)
    site.b2ct("verify", "node1", code=1)


@pytest.mark.parametrize("unit", ["b2ct-guard.socket", "b2ct-local-ports.service"])
def test_unit_that_an_earlier_release_did_not_install_is_only_a_note(site, unit):
    """0.3.0 had no guard, and 0.4.0 no b2ct-local-ports."""
    for file in ("stopped", "missing"):
        site.put("control1", file, f"{unit}\n")
    message = f"{unit} is not installed; run: b2ct deploy"
    assert f"control1: {message}" in status_json(site, code=0)["notes"]
    assert message in site.b2ct("verify", "control1").stdout


def test_missing_unit_that_all_releases_installed_is_a_problem(site):
    for file in ("stopped", "missing"):
        site.put("control1", file, "nginx.service\n")
    assert "nginx.service is not installed" in status_json(site, code=1)["problems"][0]
    site.b2ct("verify", "control1", code=1)


def test_variables_that_need_facts_or_the_vault_do_not_fail_a_healthy_site(site):
    """``b2ct status`` has no Ansible facts or vault, but must still notice a stopped service."""
    site.data["monitoring"] = {"enabled": True, "webhook": "vault_alert_webhook"}
    site.save()
    variable = "base_firewall: '{{ ansible_facts.os_family is defined }}'\n"
    site.write(site.folder / "group_vars/control.yml", variable)
    status_json(site, code=0)
    site.put("control1", "stopped", "prometheus-alertmanager.service\n")
    assert "alertmanager" in status_json(site, code=1)["problems"][0]
