"""`b2ct fence status` with SBD: the disks, poison pills and watchdogs that members report."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.clusters import cluster, fencing, sbd
from b2ct.load import load_site
from b2ct.remote.hosts import CommandResult
from b2ct.verify.checks import test_sbd
from tests.support.clusters.san_answers import (
    HEALTHY_CRM_MON,
    UNREACHABLE,
    Reply,
    ScriptedMembers,
    no_progress,
)
from tests.support.clusters.sbd_answers import DISK, HEADER, member
from tests.support.doubles.node_commands import failures, run_with_fake_programs
from tests.support.sites.sbd import VALID_SBD_SITE

#: The type of the fixture ``make_members``.
MakeMembers = Callable[..., ScriptedMembers]


@pytest.fixture
def make_members(tmp_path: Path) -> MakeMembers:
    """Return a factory for cluster members whose command results come from ``reply``."""

    def build(reply: Reply, text: str = VALID_SBD_SITE) -> ScriptedMembers:
        (tmp_path / "site.yml").write_text(text)
        members = ScriptedMembers(reply)
        object.__setattr__(members, "site", load_site(tmp_path))
        return members

    return build


def test_healthy_members_report_disks_and_watchdog_without_problems(
    make_members: MakeMembers,
) -> None:
    members = make_members(lambda _name, _line: member())
    statuses = sbd.query_sbd_status(members)
    assert [sbd.find_problems(members.site, status) for status in statuses] == [[], []]
    assert statuses[0].as_text() == f"node1: SBD runs, reads {DISK}; i6300ESB timer, 30 s"
    assert asdict(statuses[0])["disks"] == (
        {"device": DISK, "watchdog": 30, "msgwait": 60,
         "slots": {"node1": "clear", "node2": "clear"}},
    )  # fmt: skip
    with_software_watchdog = member(dogs="watchdog0|active|30|Software Watchdog\n")
    assert sbd.query_sbd_status(make_members(lambda _name, _line: with_software_watchdog))[
        0
    ].software


@pytest.mark.parametrize(
    ("node2_output", "problem"),
    [
        (UNREACHABLE, "node2 does not answer: no route to host"),
        (member(state="inactive", held=""),
         "SBD does not run on node2; it starts with Corosync only: restart the member"),
        (member(held=""), "SBD on node2 uses no watchdog; see: journalctl -u sbd"),
        (member(dogs="watchdog0|inactive|30|Software Watchdog\n"),
         "the watchdog of node2 (Software Watchdog) is not armed"),
        (member(dogs="watchdog0|active|60|Software Watchdog\n"),
         "the watchdog of node2 has a timeout of 60 s, not 30"),
        (member(disk=""), "SBD on node2 does not use the disk sbd1"),
        (member(header="==Header on disk /dev/mapper/sbd1 NOT dumped\n", slots=""),
         f"node2 cannot read {DISK}"),
        (member(header=HEADER.format(watchdog=5)),
         f"{DISK} says watchdog 5 s and msgwait 60 s, the site 30 and 60"),
        (member(slots="0\tnode1\tclear\t\n1\tnode2\treset\tnode1\n"),
         f"{DISK} has the message 'reset' for node2"),
        (member(slots="0\tnode1\tclear\t\n"),
         f"node2 has no slot on {DISK}: SBD never ran there"),
    ],
)  # fmt: skip
def test_status_and_verify_report_the_same_sbd_problem(
    node2_output: CommandResult, problem: str, make_members: MakeMembers
) -> None:
    """node1 is healthy, and node2's canned output has one defect. Only node2 is reported."""
    members = make_members(lambda name, _line: node2_output if name == "node2" else member())
    healthy, unhealthy = sbd.query_sbd_status(members)
    assert sbd.find_problems(members.site, healthy) == []
    assert sbd.find_problems(members.site, unhealthy) == [problem]
    job = SimpleNamespace(site=members.site)
    assert failures(test_sbd.test_member, sbd.CHECKS, healthy, job) == ""
    assert failures(test_sbd.test_member, sbd.CHECKS, unhealthy, job) == problem


def test_fence_status_reports_both_fence_devices_and_sbd_problems(
    make_members: MakeMembers,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The fence devices work, but sbd holds no watchdog device open on either member."""
    crm_mon_xml = HEALTHY_CRM_MON.replace("fence-node1-1", "fence-node1-2")

    def reply(_name: str, line: str) -> CommandResult:
        if line.startswith("crm_mon"):
            return CommandResult(0, crm_mon_xml)
        if line.startswith("crm_attribute"):
            return CommandResult(0, "true")
        return member(held="") if "@@held" in line else CommandResult(0, "")

    members = make_members(reply)
    status = fencing.query_fence_status(members, no_progress)
    assert [(device.agent, device.level) for device in status.devices][:2] == [
        ("fence_ipmilan", 1),
        ("fence_sbd", 2),
    ]
    assert status.problems == tuple(
        f"SBD on {name} uses no watchdog; see: journalctl -u sbd" for name in ("node1", "node2")
    )
    assert status.as_json()["good"] is False

    class MembersContext:
        def __enter__(self) -> ScriptedMembers:
            return members

        def __exit__(self, *_: object) -> None: ...

    monkeypatch.setattr(cluster, "open_members", lambda *_: MembersContext())
    result = CliRunner().invoke(main, ["fence", "status", str(tmp_path / "site.yml")])
    assert result.exit_code == 1, result.output
    assert f"node1: SBD runs, reads {DISK}; no watchdog" in result.stdout


def test_site_without_sbd_has_empty_sbd_status() -> None:
    assert sbd.query_sbd_status(ScriptedMembers(lambda _name, _line: UNREACHABLE)) == ()


def test_fence_test_timeout_grows_with_the_sbd_watchdog_timeout(make_members: MakeMembers) -> None:
    """With a watchdog timeout of 90 s, `b2ct fence test` lets the reboot take up to 540 s."""
    text = VALID_SBD_SITE.replace("    disks:\n", "    watchdog_timeout: 90\n    disks:\n", 1)
    members_of_slow_disks = make_members(
        lambda _name, _line: CommandResult(0, HEALTHY_CRM_MON), text
    )
    fencing.run_fence_test(members_of_slow_disks, "node1", no_progress)
    reboot_commands = [line for _, line in members_of_slow_disks.commands if "--reboot" in line]
    assert reboot_commands == ["stonith_admin --reboot node1 --timeout 540"]


def test_sbd_status_script_run_in_real_shell_yields_parsable_output(tmp_path: Path) -> None:
    """Run the members' real status script with mocks of sbd, its configuration and sysfs."""
    programs = {
        "sbd": f"[ $3 = dump ] && printf '%s' '{HEADER.format(watchdog=30)}' ||"
        f" printf '0\\tnode1\\tclear\\t\\n'",
        # No process has this PID, so the glob /proc/PID/fd/* stays unexpanded.
        "systemctl": "[ $1 = show ] && echo 4194305 || echo active",
        "readlink": "[ \"$1\" = '/proc/4194305/fd/*' ] && echo /dev/watchdog1",
    }
    (tmp_path / "file").write_text(f'# managed\nSBD_DEVICE="{DISK};/dev/b"\nSBD_OPTS="-n node1"\n')
    watchdog_dir = tmp_path / "class" / "watchdog1"
    watchdog_dir.mkdir(parents=True)
    for name, content in {"state": "active", "timeout": "30", "identity": "A Timer"}.items():
        (watchdog_dir / name).write_text(f"{content}\n")
    script = sbd._STATUS_SCRIPT.replace("/etc/default/sbd", str(tmp_path / "file"))
    script = script.replace("/sys/class/watchdog/", f"{tmp_path}/class/")
    status = sbd._parse_status("node1", run_with_fake_programs(script, tmp_path, programs))
    assert status.running
    assert (status.watchdog, status.armed, status.timeout) == ("A Timer", True, 30)
    assert [disk.device for disk in status.disks] == [DISK, "/dev/b"]
    assert status.disks[0] == sbd.SbdDisk(DISK, 30, 60, {"node1": "clear"})
