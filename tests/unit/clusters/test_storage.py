"""`b2ct fence` and `b2ct san`: what members answer becomes a report, a proof or a refusal."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.clusters import fencing, san
from b2ct.errors import B2ctError
from b2ct.model import SanDriver
from b2ct.remote.hosts import CommandResult
from b2ct.verify.checks import test_cluster, test_san
from tests.support.clusters.san_answers import (
    CLUSTER,
    CRM_MON_TEMPLATE,
    GROUP,
    HEALTHY_CRM_MON,
    MULTIPATH_PATHS,
    SHARED,
    SITE,
    UNREACHABLE,
    Reply,
    ScriptedMembers,
    member,
    no_progress,
)
from tests.support.doubles.node_commands import failures, run_with_fake_programs

assert SITE.san is not None and SITE.cluster is not None
SECTION = SITE.san


def answers(mon: str = HEALTHY_CRM_MON, device: CommandResult | None = None) -> Reply:
    def reply(_name: str, line: str) -> CommandResult:
        if line.startswith("crm_mon"):
            return CommandResult(0, mon)
        if line.startswith("crm_attribute"):
            return CommandResult(0, "true")
        if line.startswith("stonith_admin --query fence-node2") and device is not None:
            return device
        return CommandResult(0, "")

    return reply


def test_every_device_is_asked_where_it_is_watched() -> None:
    members = ScriptedMembers(answers())
    found = fencing.query_fence_status(members, no_progress)
    assert found.problems == ()
    assert [(one.name, one.watched_by) for one in found.devices] == [
        ("fence-node1-1", "node2"),
        ("fence-node2-1", "node1"),
    ]
    assert ("node2", "stonith_admin --query fence-node1-1") in members.told
    assert found.as_json()["good"] is True


def test_a_silent_device_is_told_with_its_reason() -> None:
    failure = (
        '<failure op_key="fence-node2-1_monitor_60000" node="node1" task="monitor"'
        ' exitreason="timed out"/>'
    )
    reply = answers(
        CRM_MON_TEMPLATE.format(one="true", failures=failure), CommandResult(1, "failed")
    )
    found = fencing.query_fence_status(ScriptedMembers(reply), no_progress)
    assert found.problems == (
        "fence-node2-1 does not answer: fence-node2-1: monitor on node1 failed: timed out",
    )


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        (answers(), ""),
        (answers(device=CommandResult(1, "no such host")),
         "fence-node2-1 does not answer: no such host"),
        (lambda name, line: CommandResult(0, "false") if line.startswith("crm_attribute")
         else answers()(name, line), "fencing is switched off: set stonith-enabled=true"),
    ],
)  # fmt: skip
def test_status_and_verify_judge_fencing_alike(reply: Reply, problem: str) -> None:
    members = ScriptedMembers(reply)
    assert "\n".join(fencing.query_fence_status(members, no_progress).problems) == problem
    own = fencing.query_fence_status(members, names=["node2"])
    assert [device.node for device in own.devices] == ["node2"]
    assert failures(test_cluster.test_fencing, fencing.CHECKS, own) == problem


def test_silence_does_not_mean_that_fencing_is_switched_off() -> None:
    whole = answers()
    gone = ScriptedMembers(
        lambda name, line: UNREACHABLE if line.startswith("crm_attribute") else whole(name, line)
    )
    found = fencing.query_fence_status(gone, no_progress)
    assert found.enabled is None
    assert found.problems == ("the cluster does not say whether fencing is switched on",)


def test_a_device_that_nobody_runs_yet_is_told_as_that() -> None:
    found = fencing.query_fence_status(
        ScriptedMembers(answers(device=CommandResult(1, ""))), no_progress
    )
    (told,) = found.problems
    assert told.startswith("fence-node2-1 does not answer: no member runs it")


def test_a_member_that_answers_speaks_for_the_cluster() -> None:
    members = ScriptedMembers(
        lambda name, _line: UNREACHABLE if name == "node1" else CommandResult(0, HEALTHY_CRM_MON)
    )
    speaker, state = members.cluster()
    assert (speaker, state.online) == ("node2", ("node1", "node2"))
    with pytest.raises(B2ctError, match="no member of the cluster answers: node2: no route"):
        ScriptedMembers(lambda _name, _line: UNREACHABLE).cluster()


@pytest.mark.parametrize(
    ("reply", "nodes", "why"),
    [
        (answers(), ["nodde1"], "'nodde1' is not a member of the cluster"),
        (answers(CRM_MON_TEMPLATE.format(one="false", failures="")), ["node2"],
         "the cluster is incomplete: node1 is not in the cluster"),
        (answers(device=CommandResult(1, "no such host")), ["node1"],
         "fence-node2-1 does not answer: no such host"),
    ],
)  # fmt: skip
def test_a_power_cycle_is_refused(reply: Reply, nodes: list[str], why: str) -> None:
    members = ScriptedMembers(reply)
    with pytest.raises(B2ctError) as caught:
        fencing.refuse_unless_ready(members, nodes, no_progress)
    assert caught.value.message == why
    assert not [line for _, line in members.told if "--reboot" in line]


def test_a_power_cycle_waits_until_all_runs_as_before(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fencing, "_POLL_INTERVAL_S", 0.0)
    away = CRM_MON_TEMPLATE.format(one="false", failures="")
    views = [HEALTHY_CRM_MON, away, away, HEALTHY_CRM_MON]

    def reply(_name: str, line: str) -> CommandResult:
        return (
            CommandResult(0, views.pop(0)) if line.startswith("crm_mon") else CommandResult(0, "")
        )

    members = ScriptedMembers(reply)
    done = fencing.run_fence_test(members, "node1", no_progress)
    assert (done.node, done.by) == ("node1", "node2")
    assert views == []
    assert {name for name, _ in members.told} == {"node2"}, "the victim is not asked"
    assert ("node2", "stonith_admin --reboot node1 --timeout 240") in members.told


def test_a_power_cycle_that_fails_is_told() -> None:
    def reply(_name: str, line: str) -> CommandResult:
        return (
            CommandResult(0, HEALTHY_CRM_MON)
            if line.startswith("crm_mon")
            else CommandResult(1, "Timer expired")
        )

    with pytest.raises(B2ctError, match="node2 could not switch node1 off: Timer expired"):
        fencing.run_fence_test(ScriptedMembers(reply), "node1", no_progress)


def test_a_san_that_is_well() -> None:
    found = san.query_san_status(ScriptedMembers(lambda _name, _line: member()))
    assert found.problems == ()
    assert found.members[0].paths == {"disk1": 4, "disk2": 4}
    assert "node1: paths: disk1 on 4, disk2 on 4; 10 B of 976.6 KiB used" in found.as_text()
    assert found.as_text().endswith("no problems\n")


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (UNREACHABLE, "node2 does not answer: no route to host"),
        (member(disk2_paths=MULTIPATH_PATHS[: len(MULTIPATH_PATHS) // 4]), (
"node2 sees disk2 on 1 of 4 paths"
)),
        (member(options="ro"),
         "node2 has /var/lib/one/datastores read-only: see its kernel log (dmesg)"),
        (member(used=950000),
         "/var/lib/one/datastores is full: 927.7 KiB of 976.6 KiB are used; see"
         " docs/guides/repair-the-san.md, Full datastore"),
        (member(mount=""), "node2 has not mounted /var/lib/one/datastores"),
        (member(group=" "), f"node2 does not see the volume group {SECTION.volume_group}"),
        (member(group=GROUP.format(missing=1, lock=f"dlm,1.0.0:{CLUSTER.name}")),
         f"node2: 1 disks of {SECTION.volume_group} are missing"),
        (member(group=SHARED.format(cluster="other")),
         f"node2: {SECTION.volume_group} belongs to other, not to {CLUSTER.name}"),
    ],
)  # fmt: skip
def test_status_and_verify_find_the_same_trouble(answer: CommandResult, problem: str) -> None:
    members = ScriptedMembers(lambda name, _line: answer if name == "node2" else member())
    found = san.query_san_status(members)
    assert found.problems == (problem,)
    assert f"problem: {problem}" in found.as_text()
    assert found.as_json()["good"] is False
    well, bad = (san.query_san_status(members, [name]).members[0] for name in ("node1", "node2"))
    job = SimpleNamespace(site=members.site)
    assert failures(test_san.test_member, san.CHECKS, well, job) == ""
    assert failures(test_san.test_member, san.CHECKS, bad, job) == problem


def test_the_question_is_answered_by_a_shell(tmp_path: Path) -> None:
    """With stand-ins for all programs it gives what is read."""
    programs = {
        "multipath": f"printf '%s' '{MULTIPATH_PATHS}'",
        "vgs": f"[ $9 = {SECTION.volume_group} ] && echo '{SHARED.format(cluster=CLUSTER.name)}'",
        "findmnt": "echo 'gfs2   rw,noatime'",
        "df": "printf '1B-blocks Used\\n1000000 10\\n'",
    }
    answer = run_with_fake_programs(san._status_script(SECTION), tmp_path, programs)
    found = san.query_san_status(ScriptedMembers(lambda _name, _line: answer))
    assert found.problems == ()
    assert (found.members[0].size, found.members[0].used) == (1000000, 10)


def test_a_san_of_volumes_tells_how_full_the_group_is() -> None:
    section = SECTION.model_copy(update={"driver": SanDriver.LVM, "volume_group": "vg-one-100"})
    site = SITE.model_copy(update={"san": section})

    def status(group: str) -> san.SanStatus:
        said = f"@@disk disk1\n{MULTIPATH_PATHS}@@disk disk2\n{MULTIPATH_PATHS}@@group\n{group}"
        members = ScriptedMembers(lambda _name, _line: CommandResult(0, said))
        object.__setattr__(members, "site", site)
        return san.query_san_status(members)

    found = status("  1000000,600000,0,,")
    assert found.problems == ()
    assert "node1: paths: disk1 on 4, disk2 on 4; 390.6 KiB of 976.6 KiB used" in found.as_text()
    (full,) = status("  1000000,50000,0,,").problems
    assert full.startswith("the volume group vg-one-100 is full: 927.7 KiB of 976.6 KiB are used")
    assert status("").problems[0] == "node1 does not see the volume group vg-one-100"


def test_a_member_without_quorum_says_why_it_has_no_mount() -> None:
    quorum = "@@quorum\nQuorum:           1 Activity blocked\nFlags:            2Node WaitForAll\n"
    waiting = CommandResult(0, member(mount="").text + quorum)
    found = san.query_san_status(
        ScriptedMembers(lambda name, _line: waiting if name == "node2" else member())
    )
    (problem,) = found.problems
    assert problem.startswith("node2 has not mounted /var/lib/one/datastores, because it waits")
