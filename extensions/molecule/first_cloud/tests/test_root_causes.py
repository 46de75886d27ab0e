"""`b2ct status` and `b2ct verify` tell the truth about the real OpenNebula, with a console open.

These tests run after those of test_first_cloud.py, on its site.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml

from b2ct.verify import find_areas
from tests.opennebula.first_site import FRONT, SITE, attempt, on, oneadmin, run
from tests.support.browser import chromium
from tests.support.waiting import until

#: Each unit that the site needs, with those that would start it again.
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
    ("control1", "nginx.service"),
    ("node1", "b2ct-guests.service"),
    ("node1", "chrony.service"),
    ("node1", "libvirtd.service libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket"),
    ("node1", "nftables.service"),
]
#: The containers have no volumes, so a small file system takes the place of each.
VOLUMES = [
    ("control1", "/var/lib/mysql", "mariadb.service"),
    ("control1", "/var/lib/one/datastores/1", ""),
    ("control1", "/var/tmp", ""),
    ("node1", "/var/lib/one/datastores", ""),
]
#: The test VM takes minutes, and fails after all other checks have named the cause.
WITHOUT_TEST_VM = [f"--only={area.name}" for area in find_areas(SITE, ()) if area.name != "vm"]


def problems() -> list[str]:
    done = attempt("b2ct", "status", "torino", "--json")
    found = json.loads(done.stdout)["problems"]
    assert done.returncode == (1 if found else 0)
    return found


def running_units(node: str) -> list[str]:
    listed = on(node, "systemctl list-units --state=active --plain --no-legend")
    return [line.split()[0] for line in listed.splitlines()]


@contextmanager
def repaired_afterwards(node: str, repair: str = "true") -> Iterator[None]:
    """Also start the units that have stopped together with another one."""
    before = running_units(node)
    try:
        yield
    finally:
        on(node, repair)
        stopped = set(before) - set(running_units(node))
        for kind in ("socket", "service", "timer"):
            names = [name for name in stopped if name.endswith(f".{kind}") and "@" not in name]
            if names:
                on(node, f"systemctl start {' '.join(names)}")
        until("the site is healthy again", lambda: not problems(), pause_s=3)


def assert_named_first(node: str, cause: str) -> None:
    first, *_ = problems()
    assert first.startswith(f"{node}: ") and cause in first.partition(",")[0], first
    done = attempt("b2ct", "verify", "torino", node, "--quiet", *WITHOUT_TEST_VM)
    print(done.stdout)
    assert done.returncode == 1
    causes, _, rest = done.stdout.partition("\n\n")
    heading, first, *_ = causes.splitlines()
    assert heading.startswith("Fix this first")
    assert first.startswith(f"  {node}: ") and cause in first.partition(",")[0], first
    assert "from the journal" not in rest and "oneuser passwd" not in rest


def test_the_site_is_healthy_and_shows_its_release() -> None:
    shown = run("b2ct", "status", "torino")
    release = oneadmin("oned --version").partition("OpenNebula ")[2].split()[0]
    assert release in shown and shown.endswith("torino is healthy.\n")
    report = run("b2ct", "verify", "torino", "--only", "opennebula_release")
    assert report.count(f"({release})") == 3


@pytest.mark.parametrize("node", ["control1", "node1"])
def test_the_table_has_each_unit_of_b2ct_and_opennebula(node: str) -> None:
    listed = {name for _, units in UNITS for name in units.split()}
    own = {name for name in running_units(node) if name.startswith(("b2ct-", "opennebula"))}
    # Nothing fails while OpenNebula's own timers are stopped.
    assert {name for name in own - listed if not name.endswith(".timer")} == set()
    assert {name for name in own - listed if name.startswith("b2ct-")} == set()


def test_an_open_console_and_an_unrelated_failed_unit_are_no_faults(tmp_path) -> None:
    def tunnels() -> str:
        command = "ss --no-header --listening --tcp --numeric --processes"
        return "".join(line for line in oneadmin(command).splitlines() if '"ssh"' in line)

    vault = yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))
    authority = tmp_path / "ca.pem"
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", authority)
    number = oneadmin("onetemplate instantiate debian-13").split()[-1]
    try:
        on("node1", "systemd-run --unit=unrelated false")
        until("the VM runs", lambda: "<LCM_STATE>3<" in oneadmin(f"onevm show -x {number}"), 600, 2)
        with chromium(tmp_path, authority) as browser:
            browser.open(f"https://{FRONT}/")
            browser.type("[data-cy=login-user]", "oneadmin")
            browser.type("[data-cy=login-token]", vault["vault_oneadmin_password"])
            browser.click("[data-cy=login-button]")
            until("the dashboard", lambda: "Dashboard" in browser.text, 120, pause_s=1)
            browser.open(f"https://{FRONT}/fireedge/sunstone/guacamole/{number}/vnc")
            until("FireEdge opens a tunnel", lambda: bool(tunnels()), 120, pause_s=1)
            opened = tunnels()
            assert problems() == []
            run("b2ct", "verify", "torino", "--quiet", *WITHOUT_TEST_VM)
            assert tunnels() == opened
    finally:
        oneadmin(f"onevm terminate --hard {number}")
        on("node1", "systemctl reset-failed unrelated")
        until("it is gone", lambda: "<STATE>6<" in oneadmin(f"onevm show -x {number}"), 600, 2)


@pytest.mark.parametrize(("node", "units"), UNITS, ids=[units.split()[0] for _, units in UNITS])
def test_a_stopped_unit_is_named_first(node: str, units: str) -> None:
    with repaired_afterwards(node):
        on(node, f"systemctl stop {units}")
        assert_named_first(node, units.split(maxsplit=1)[0])


@pytest.mark.parametrize(("node", "folder", "unit"), VOLUMES, ids=[row[1] for row in VOLUMES])
def test_a_full_volume_is_named_first(node: str, folder: str, unit: str) -> None:
    def in_mounts_of_node(script: str) -> None:
        pid = run("podman", "inspect", "--format={{.State.Pid}}", node).strip()
        run("nsenter", "--mount", "--pid", f"--target={pid}", "sh", "-ec", script)

    def systemctl(verb: str) -> None:
        if unit:
            on(node, f"systemctl {verb} {unit}")

    with repaired_afterwards(node):
        systemctl("stop")
        in_mounts_of_node(
            f"cd {folder}; size=$(($(du -sm . | cut -f1) + 150));"
            f" mount --no-canonicalize -t tmpfs -o size=${{size}}m volume {folder};"
            f" cp -a . {folder}"
        )
        try:
            systemctl("start")
            on(node, f"cat /dev/zero >{folder}/filler || true")
            assert_named_first(node, f"{folder} is 100 % full")
        finally:
            on(node, f"rm -f {folder}/filler")
            systemctl("stop")
            in_mounts_of_node(f"umount --lazy {folder}")


def test_a_wrong_clock_is_named_first() -> None:
    """Containers share the kernel's clock, so only the program date is late."""
    late = '#!/bin/sh\nexec /usr/bin/date --date="3 hours ago" "$@"\n'
    with repaired_afterwards("control1", "rm /usr/local/bin/date"):
        on("control1", "install -m 755 /dev/stdin /usr/local/bin/date", feed=late)
        assert_named_first("control1", "behind this workstation's")


def test_a_guard_that_runs_but_does_not_answer_is_found() -> None:
    with repaired_afterwards("control1", "systemctl kill --signal=CONT b2ct-guard"):
        on("control1", "systemctl kill --signal=STOP b2ct-guard")
        assert problems()[0].startswith("users cannot use XML-RPC: ")


def test_deploy_shows_a_typing_error_in_oned_conf() -> None:
    with repaired_afterwards("control1", "sed -i '$d' /etc/one/oned.conf"):
        on("control1", "echo 'MAX_CONN_BACKLOG 30' >>/etc/one/oned.conf")
        options = ("--stage", "opennebula", "--limit", "control1", "--full")
        done = attempt("b2ct", "deploy", "torino", *options)
        assert done.returncode == 1
        assert "an = is expected after MAX_CONN_BACKLOG" in done.stdout + done.stderr
        on("control1", "sed -i '$s/.*/# repaired/' /etc/one/oned.conf")
        run("b2ct", "deploy", "torino")
