"""On a whole deployed site, plan finds nothing to do and `b2ct verify` finds injected faults."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from b2ct.declarations.stages import STAGES
from tests.containers.ordinary_admin import b2ct, site_folder

SITE = site_folder()


def run_in_container(host: str, script: str) -> str:
    """Run a script in a container with podman, independently of ssh and b2ct."""
    argv = ["podman", "exec", "--interactive", host, "sh", "-eu"]
    return subprocess.run(argv, input=script, capture_output=True, text=True, check=True).stdout


@contextmanager
def injected_fault(host: str, break_script: str, repair_script: str) -> Iterator[None]:
    """Break something on a host for the duration of the block, and repair it afterwards."""
    try:
        run_in_container(host, break_script)
        yield
    finally:
        run_in_container(host, repair_script)


def failed_checks(*args: str) -> list[dict[str, Any]]:
    """Run `b2ct verify`, and return the JSON of each failed check, with its ``host`` added."""
    result = b2ct("verify", str(SITE), *args, "--json")
    assert result.returncode in {0, 1}, result.stderr
    report = json.loads(result.stdout)
    failed = [
        {"host": host["host"], **check}
        for host in report["hosts"]
        for check in host["checks"]
        if check["outcome"] == "failed"
    ]
    assert bool(failed) == bool(result.returncode)
    return failed


@pytest.mark.parametrize(("host", "limit"), [("control1", 3), ("node2", 2), ("cache1", 2)])
def test_a_new_node_needs_few_package_transactions(host: str, limit: int) -> None:
    """One brings the firewall and gpg, and each service that needs them has one more."""
    history = run_in_container(host, "cat /var/log/apt/history.log")
    transactions = re.findall(r"(?m)^Commandline: /usr/bin/apt-get .*force-confold.*", history)
    assert 0 < len(transactions) <= limit, transactions


def test_the_plan_of_a_deployed_site_is_empty() -> None:
    result = b2ct("plan", str(SITE), "--full", "--exit-code")
    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.splitlines()[-1] == "Nothing to change on 4 hosts."


def deploy(site: Path, *args: str) -> tuple[set[str], set[str]]:
    """Deploy a site, and return (changed tasks as "host: task", roles that ran).

    The precheck always runs, so it is left out of the roles.
    """
    result = b2ct("deploy", str(site), "--json", *args)
    assert result.returncode == 0, result.stdout + result.stderr
    events = [json.loads(line) for line in result.stdout.splitlines()]
    assert tuple(event["stage"] for event in events if event["event"] == "end") == tuple(STAGES)
    results = [event for event in events if event["event"] == "result"]
    changed = {
        f"{event['host']}: {event['task']}" for event in results if event["status"] == "changed"
    }
    return changed, {event["role"] for event in results} - {"", "precheck"}


def test_deploy_of_unchanged_site_runs_no_role() -> None:
    assert deploy(SITE) == (set(), set())


#: By role: an edit of site.yml (old text, new text) that must make the role run.
EDITS_BY_ROLE = {
    "base": ("    - name: ada", "    - name: ada\n      full_name: Ada"),
    "tls": ("squid:", "tls: {renew_days: 25}\nsquid:"),
    "mariadb": ("squid:", "mariadb: {backup: {keep: 13}}\nsquid:"),
    "opennebula_frontend": ("  names:", "  settings: {MANAGER_TIMER: 20}\n  names:"),
    "opennebula_objects": ("  names:", "  groups: {physics: {}}\n  names:"),
    "squid": ("memory: 64MiB", "memory: 65MiB"),
    "wpad": ("  memory:", "  images: [images.example.org]\n  memory:"),
}


def test_incremental_deploys_leave_nothing_for_a_full_run(tmp_path: Path) -> None:
    """Deploy one edit of site.yml at a time. Each must run its role, but not the role network.

    If `--full` then changes nothing, no needed role was skipped.
    """
    site = shutil.copytree(SITE, tmp_path / "inventory")
    for role, (old, new) in EDITS_BY_ROLE.items():
        text = (site / "site.yml").read_text()
        assert old in text
        (site / "site.yml").write_text(text.replace(old, new, 1))
        changed, roles_run = deploy(site)
        assert changed, f"the line of {role} changed nothing"
        assert role in roles_run
        assert "network" not in roles_run
    assert deploy(site, "--full")[0] == set()
    # Revert all edits in one deployment.
    assert deploy(SITE)[0]
    assert deploy(SITE, "--full")[0] == set()


def test_base_logs_in_anew_only_where_the_access_has_changed() -> None:
    run_in_container("node1", "echo >>/etc/ssh/sshd_config.d/01-b2ct.conf")
    run_in_container("node2", "echo >>~ada/.ssh/authorized_keys")
    result = b2ct("deploy", str(SITE), "--json", "--stage", "base")
    assert result.returncode == 0, result.stdout + result.stderr
    events = [json.loads(line) for line in result.stdout.splitlines()]
    logins = [event for event in events if event.get("task") == "Check that the login works"]
    assert {event["host"] for event in logins} == {"node1", "node2"}


def test_deploy_repairs_manual_changes_with_only_affected_roles() -> None:
    run_in_container(
        "cache1", "echo 'http_access allow all' >> /etc/squid/squid.conf; systemctl reload squid"
    )
    run_in_container("node1", "systemctl disable --now chronyd")
    changed, roles_run = deploy(SITE)
    assert {"cache1: Configure squid", "node1: Start chrony and enable it at boot"} <= changed
    assert roles_run == {"base", "squid"}
    assert deploy(SITE, "--full")[0] == set()


def test_verify_accepts_site_and_writes_html_report(tmp_path: Path) -> None:
    """The scenario has a failed mcelog.service. verify must mention it, but accept the site."""
    page = tmp_path / "the report.html"
    result = b2ct("verify", str(SITE), "--html", str(page))
    assert result.returncode == 0, result.stdout
    assert "scenario: accepted: " in result.stdout
    assert "mcelog.service" in result.stdout
    assert ">Accepted<" in page.read_text()


def test_verify_reports_stopped_service_with_its_journal() -> None:
    with injected_fault("cache1", "systemctl stop squid", "systemctl start squid"):
        failures = failed_checks("cache1", "--only", "squid")
    stopped = [failure for failure in failures if "runs" in failure["title"]]
    assert stopped, failures
    assert stopped[0]["host"] == "cache1"
    assert "squid" in stopped[0]["journal"]
    assert failed_checks("cache1", "--only", "squid") == []


def test_verify_reports_squid_rule_that_allows_everyone() -> None:
    file = "/etc/squid/squid.conf"
    allow_all = f"cp -p {file} /root/squid.conf; sed -i '1i http_access allow all' {file}"
    repair = f"cp -p /root/squid.conf {file}; systemctl reload squid"
    with injected_fault("cache1", f"{allow_all}; systemctl reload squid", repair):
        failures = failed_checks("cache1", "--only", "squid")
    assert any(
        "allow all" in failure["detail"]
        or "stranger" in failure["title"].lower()
        or "nobody" in failure["title"].lower()
        for failure in failures
    ), failures
    assert failed_checks("cache1", "--only", "squid") == []


def test_verify_reports_full_file_system() -> None:
    fill_disk = "dd if=/dev/zero of=/var/spool/squid/full bs=1M 2>/dev/null || true"
    with injected_fault("cache1", fill_disk, "rm /var/spool/squid/full"):
        failures = failed_checks("--only", "system")
    assert [(failure["host"], failure["title"]) for failure in failures] == [
        ("cache1", "No file system is full (space)")
    ]
    assert "/var/spool/squid is 100 % full" in failures[0]["detail"]


def test_verify_reports_unreachable_node_and_checks_the_others() -> None:
    with injected_fault("node2", "systemctl stop ssh.socket ssh", "systemctl start ssh"):
        # Ansible's shared ssh connection would still be open, but verify opens its own.
        failures = failed_checks("--only", "system")
    assert {failure["host"] for failure in failures} == {"node2"}
    assert failures[0]["area"] == "connection"


def test_verify_reports_failed_unit() -> None:
    fail_unit = "systemd-run --unit=b2ct-fault --wait false || true"
    with injected_fault("node1", fail_unit, "systemctl reset-failed b2ct-fault"):
        failures = failed_checks("node1", "--only", "system")
    assert [failure["title"] for failure in failures] == ["No systemd unit has failed"]
    assert "b2ct-fault.service" in failures[0]["detail"]


def test_precheck_reports_foreign_program_on_needed_port() -> None:
    listen = (
        "systemctl stop squid; systemd-run --unit=b2ct-foreign python3 -m http.server 3128; sleep 1"
    )
    with injected_fault("cache1", listen, "systemctl stop b2ct-foreign; systemctl start squid"):
        result = b2ct("deploy", str(SITE), "--stage", "precheck")
    assert result.returncode == 1
    assert "cache1: port tcp/3128 is taken by python3" in result.stdout
