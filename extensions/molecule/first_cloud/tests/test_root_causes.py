"""`b2ct status` and `b2ct verify` report root causes, and no false alarms, on real OpenNebula.

These tests run after those of test_first_cloud.py, on its site.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml

from b2ct.verify import find_areas
from tests.opennebula.first_site import FRONTEND_IP, SITE, oneadmin, run, run_on, run_unchecked
from tests.support.browser import chromium
from tests.support.waiting import until

#: Each unit that the site needs, together with the units that would reactivate it.
UNITS = [
    ("control1", "mariadb.service"),
    ("control1", "opennebula.service"),
    ("control1", "opennebula-flow.service"),
    ("control1", "opennebula-gate.service"),
    ("control1", "opennebula-fireedge.service"),
    ("control1", "opennebula-guacd.service"),
    ("control1", "opennebula-hem.service"),
    ("control1", "opennebula-ssh-agent.service"),
    ("control1", "b2ct-guard.socket b2ct-guard.service"),
    ("control1", "b2ct-local-ports.service"),
    ("control1", "b2ct-database-backup.timer"),
    ("control1", "b2ct-tls-renew.timer"),
    ("control1", "b2ct-uploads.timer"),
    ("control1", "b2ct-vm-gateway.service"),
    ("control1", "nginx.service"),
    ("node1", "b2ct-guests.service"),
    ("node1", "b2ct-port-filter.service"),
    ("node1", "b2ct-vm-network.service"),
    ("node1", "chrony.service"),
    ("node1", "libvirtd.service libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket"),
    ("node1", "nftables.service"),
]
#: Node, mount point, and the unit to stop while mounting. The containers have no volumes, so a
#: small tmpfs replaces each.
VOLUMES = [
    ("control1", "/var/lib/mysql", "mariadb.service"),
    ("control1", "/var/lib/one/datastores/1", ""),
    ("control1", "/var/tmp", ""),
    ("node1", "/var/lib/one/datastores", ""),
]
#: Options that skip the test VM: it takes minutes, and fails only after the other checks have
#: reported the cause.
WITHOUT_TEST_VM = [f"--only={area.name}" for area in find_areas(SITE, ()) if area.name != "vm"]


def status_problems() -> list[str]:
    """Return the problems that `b2ct status` reports, and check that its exit code matches."""
    result = run_unchecked("b2ct", "status", "torino", "--json")
    problems = json.loads(result.stdout)["problems"]
    assert result.returncode == (1 if problems else 0)
    return problems


def running_units(node: str) -> list[str]:
    output = run_on(node, "systemctl list-units --state=active --plain --no-legend")
    return [line.split()[0] for line in output.splitlines()]


@contextmanager
def repaired_afterwards(node: str, repair: str = "true") -> Iterator[None]:
    """After the block, run ``repair``, start all stopped units, and wait for a healthy site."""
    active_before = running_units(node)
    try:
        yield
    finally:
        run_on(node, repair)
        # opennebula-hem starts only after opennebula, which has the shorter name.
        stopped = sorted(set(active_before) - set(running_units(node)), key=len)
        for kind in ("socket", "service", "timer"):
            names = [name for name in stopped if name.endswith(f".{kind}") and "@" not in name]
            if names:
                run_on(node, f"systemctl start {' '.join(names)}")
        until("the site is healthy again", lambda: not status_problems(), pause_s=3)


def assert_reported_first(node: str, cause: str) -> None:
    """Assert that both `b2ct status` and `b2ct verify` list ``cause`` on ``node`` first.

    verify must not add misleading details, such as journal excerpts or advice to reset a password.
    """
    first_problem, *_ = status_problems()
    assert first_problem.startswith(f"{node}: ") and cause in first_problem.partition(",")[0], (
        first_problem
    )
    result = run_unchecked("b2ct", "verify", "torino", node, "--quiet", *WITHOUT_TEST_VM)
    print(result.stdout)
    assert result.returncode == 1
    causes, _, details = result.stdout.partition("\n\n")
    heading, first_problem, *_ = causes.splitlines()
    assert heading.startswith("Fix this first")
    assert first_problem.startswith(f"  {node}: ") and cause in first_problem.partition(",")[0], (
        first_problem
    )
    assert "from the journal" not in details and "oneuser passwd" not in details


def test_the_site_is_healthy_and_shows_its_release() -> None:
    """verify must report the OpenNebula release for each of the three nodes."""
    status_output = run("b2ct", "status", "torino")
    release = oneadmin("oned --version").partition("OpenNebula ")[2].split()[0]
    assert release in status_output and status_output.endswith("torino is healthy.\n")
    report = run("b2ct", "verify", "torino", "--only", "opennebula_release")
    assert report.count(f"({release})") == 3


@pytest.mark.parametrize("node", ["control1", "node1"])
def test_units_constant_lists_every_b2ct_and_opennebula_unit(node: str) -> None:
    """UNITS must be complete, so that the test of stopped units covers every required unit."""
    listed = {name for _, units in UNITS for name in units.split()}
    active = {name for name in running_units(node) if name.startswith(("b2ct-", "opennebula"))}
    # Nothing fails while OpenNebula's own timers are stopped.
    assert {name for name in active - listed if not name.endswith(".timer")} == set()
    assert {name for name in active - listed if name.startswith("b2ct-")} == set()


def test_open_console_and_unrelated_failed_unit_are_not_reported(tmp_path) -> None:
    """For a VNC console, FireEdge opens an ssh tunnel that listens on a port of the front-end.

    status and verify must neither report nor close it. They must also ignore a failed unit that is
    not the site's.
    """

    def ssh_tunnels() -> set[tuple[str, ...]]:
        command = "ss --no-header --listening --tcp --numeric --processes"
        sockets = run_on("control1", command).splitlines()
        return {tuple(line.split()) for line in sockets if '"ssh"' in line}

    vault = yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))
    ca_file = tmp_path / "ca.pem"
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", ca_file)
    vm_id = oneadmin("onetemplate instantiate debian-13").split()[-1]
    try:
        run_on("node1", "systemd-run --unit=unrelated false")
        until("the VM runs", lambda: "<LCM_STATE>3<" in oneadmin(f"onevm show -x {vm_id}"), 600, 2)
        with chromium(tmp_path, ca_file) as browser:
            browser.open(f"https://{FRONTEND_IP}/")
            browser.type("[data-cy=login-user]", "oneadmin")
            browser.type("[data-cy=login-token]", vault["vault_oneadmin_password"])
            browser.click("[data-cy=login-button]")
            until("the dashboard", lambda: "Dashboard" in browser.text, 120, pause_s=1)
            browser.open(f"https://{FRONTEND_IP}/fireedge/sunstone/guacamole/{vm_id}/vnc")
            until("FireEdge opens a tunnel", lambda: bool(ssh_tunnels()), 120, pause_s=1)
            tunnels_before = ssh_tunnels()
            assert status_problems() == []
            run("b2ct", "verify", "torino", "--quiet", *WITHOUT_TEST_VM)
            assert ssh_tunnels() == tunnels_before
    finally:
        oneadmin(f"onevm terminate --hard {vm_id}")
        run_on("node1", "systemctl reset-failed unrelated")
        until("it is gone", lambda: "<STATE>6<" in oneadmin(f"onevm show -x {vm_id}"), 600, 2)


@pytest.mark.parametrize(("node", "units"), UNITS, ids=[units.split()[0] for _, units in UNITS])
def test_stopped_unit_is_reported_as_first_problem(node: str, units: str) -> None:
    with repaired_afterwards(node):
        run_on(node, f"systemctl stop {units}")
        assert_reported_first(node, units.split(maxsplit=1)[0])


@pytest.mark.parametrize(("node", "folder", "unit"), VOLUMES, ids=[row[1] for row in VOLUMES])
def test_full_volume_is_reported_as_first_problem(node: str, folder: str, unit: str) -> None:
    """Mount a small tmpfs with a copy of ``folder`` over it, and fill it.

    ``unit``, if any, uses the folder and is stopped during the mount and the unmount.
    """

    def run_in_mount_namespace(script: str) -> None:
        pid = run("podman", "inspect", "--format={{.State.Pid}}", node).strip()
        run("nsenter", "--mount", "--pid", f"--target={pid}", "sh", "-ec", script)

    def systemctl(verb: str) -> None:
        if unit:
            run_on(node, f"systemctl {verb} {unit}")

    with repaired_afterwards(node):
        systemctl("stop")
        run_in_mount_namespace(
            f"cd {folder}; size=$(($(du -sm . | cut -f1) + 150));"
            f" mount --no-canonicalize -t tmpfs -o size=${{size}}m volume {folder};"
            f" cp -a . {folder}"
        )
        try:
            systemctl("start")
            run_on(node, f"cat /dev/zero >{folder}/filler || true")
            assert_reported_first(node, f"{folder} is 100 % full")
        finally:
            run_on(node, f"rm -f {folder}/filler")
            systemctl("stop")
            run_in_mount_namespace(f"umount --lazy {folder}")


def test_wrong_clock_is_reported_as_first_problem() -> None:
    """Containers share the kernel's clock, so a wrapper makes `date` three hours late."""
    late_date_script = '#!/bin/sh\nexec /usr/bin/date --date="3 hours ago" "$@"\n'
    with repaired_afterwards("control1", "rm /usr/local/bin/date"):
        run_on("control1", "install -m 755 /dev/stdin /usr/local/bin/date", stdin=late_date_script)
        assert_reported_first("control1", "behind this workstation's")


def test_status_reports_running_but_unresponsive_guard() -> None:
    """SIGSTOP freezes the guard, b2ct's proxy in front of oned, while its unit stays active."""
    with repaired_afterwards("control1", "systemctl kill --signal=CONT b2ct-guard"):
        run_on("control1", "systemctl kill --signal=STOP b2ct-guard")
        assert status_problems()[0].startswith("users cannot use XML-RPC: ")


def test_deploy_reports_syntax_error_in_oned_conf() -> None:
    """Append a line without "=". Once the line is repaired, the deployment succeeds."""
    with repaired_afterwards("control1", "sed -i '$d' /etc/one/oned.conf"):
        run_on("control1", "echo 'MAX_CONN_BACKLOG 30' >>/etc/one/oned.conf")
        options = ("--stage", "opennebula", "control1", "--full")
        result = run_unchecked("b2ct", "deploy", "torino", *options)
        assert result.returncode == 1
        assert "an = is expected after MAX_CONN_BACKLOG" in result.stdout + result.stderr
        run_on("control1", "sed -i '$s/.*/# repaired/' /etc/one/oned.conf")
        run("b2ct", "deploy", "torino")
