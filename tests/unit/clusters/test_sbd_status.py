"""`b2ct fence status` where the site has SBD: disks, pills and watchdogs as members tell them."""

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

#: Makes members of a site.
Ask = Callable[..., ScriptedMembers]


@pytest.fixture
def ask(tmp_path: Path) -> Ask:
    """Give a function that makes members of a site's text, who answer by a function."""

    def made(reply: Reply, text: str = VALID_SBD_SITE) -> ScriptedMembers:
        (tmp_path / "site.yml").write_text(text)
        found = ScriptedMembers(reply)
        object.__setattr__(found, "site", load_site(tmp_path))
        return found

    return made


def test_members_that_are_well(ask: Ask) -> None:
    members = ask(lambda _name, _line: member())
    found = sbd.query_sbd_status(members)
    assert [sbd.find_problems(members.site, one) for one in found] == [[], []]
    assert found[0].as_text() == f"node1: SBD runs, reads {DISK}; i6300ESB timer, 30 s"
    assert asdict(found[0])["disks"] == (
        {"device": DISK, "watchdog": 30, "msgwait": 60,
         "slots": {"node1": "clear", "node2": "clear"}},
    )  # fmt: skip
    soft = member(dogs="watchdog0|active|30|Software Watchdog\n")
    assert sbd.query_sbd_status(ask(lambda _name, _line: soft))[0].software


@pytest.mark.parametrize(
    ("answer", "problem"),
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
def test_status_and_verify_find_the_same_trouble(
    answer: CommandResult, problem: str, ask: Ask
) -> None:
    members = ask(lambda name, _line: answer if name == "node2" else member())
    well, bad = sbd.query_sbd_status(members)
    assert sbd.find_problems(members.site, well) == []
    assert sbd.find_problems(members.site, bad) == [problem]
    job = SimpleNamespace(site=members.site)
    assert failures(test_sbd.test_member, sbd.CHECKS, well, job) == ""
    assert failures(test_sbd.test_member, sbd.CHECKS, bad, job) == problem


def test_the_report_of_fencing_has_both(
    ask: Ask,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mon = HEALTHY_CRM_MON.replace("fence-node1-1", "fence-node1-2")

    def reply(_name: str, line: str) -> CommandResult:
        if line.startswith("crm_mon"):
            return CommandResult(0, mon)
        if line.startswith("crm_attribute"):
            return CommandResult(0, "true")
        return member(held="") if "@@held" in line else CommandResult(0, "")

    asked = ask(reply)
    found = fencing.query_fence_status(asked, no_progress)
    assert [(one.agent, one.level) for one in found.devices][:2] == [
        ("fence_ipmilan", 1),
        ("fence_sbd", 2),
    ]
    assert found.problems == tuple(
        f"SBD on {name} uses no watchdog; see: journalctl -u sbd" for name in ("node1", "node2")
    )
    assert found.as_json()["good"] is False

    class Opened:
        def __enter__(self) -> ScriptedMembers:
            return asked

        def __exit__(self, *_: object) -> None: ...

    monkeypatch.setattr(cluster, "open_members", lambda *_: Opened())
    done = CliRunner().invoke(main, ["fence", "status", str(tmp_path / "site.yml")])
    assert done.exit_code == 1, done.output
    assert f"node1: SBD runs, reads {DISK}; no watchdog" in done.stdout


def test_a_site_without_it_is_not_asked() -> None:
    assert sbd.query_sbd_status(ScriptedMembers(lambda _name, _line: UNREACHABLE)) == ()


def test_a_power_cycle_waits_for_the_pill(ask: Ask) -> None:
    text = VALID_SBD_SITE.replace("    disks:\n", "    watchdog_timeout: 90\n    disks:\n", 1)
    members_of_slow_disks = ask(lambda _name, _line: CommandResult(0, HEALTHY_CRM_MON), text)
    fencing.run_fence_test(members_of_slow_disks, "node1", no_progress)
    told = [line for _, line in members_of_slow_disks.told if "--reboot" in line]
    assert told == ["stonith_admin --reboot node1 --timeout 540"]


def test_the_question_is_answered_by_a_shell(tmp_path: Path) -> None:
    """The command that members run, with stand-ins for SBD and its file, gives what is read."""
    programs = {
        "sbd": f"[ $3 = dump ] && printf '%s' '{HEADER.format(watchdog=30)}' ||"
        f" printf '0\\tnode1\\tclear\\t\\n'",
        # No process has this number: the pattern stays as it is.
        "systemctl": "[ $1 = show ] && echo 4194305 || echo active",
        "readlink": "[ \"$1\" = '/proc/4194305/fd/*' ] && echo /dev/watchdog1",
    }
    (tmp_path / "file").write_text(f'# managed\nSBD_DEVICE="{DISK};/dev/b"\nSBD_OPTS="-n node1"\n')
    dog = tmp_path / "class" / "watchdog1"
    dog.mkdir(parents=True)
    for name, content in {"state": "active", "timeout": "30", "identity": "A Timer"}.items():
        (dog / name).write_text(f"{content}\n")
    line = sbd._STATUS_SCRIPT.replace("/etc/default/sbd", str(tmp_path / "file"))
    line = line.replace("/sys/class/watchdog/", f"{tmp_path}/class/")
    found = sbd._parse_status("node1", run_with_fake_programs(line, tmp_path, programs))
    assert found.running
    assert (found.watchdog, found.armed, found.timeout) == ("A Timer", True, 30)
    assert [disk.device for disk in found.disks] == [DISK, "/dev/b"]
    assert found.disks[0] == sbd.SbdDisk(DISK, 30, 60, {"node1": "clear"})
