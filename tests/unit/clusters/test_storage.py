"""`b2ct fence` and `b2ct san`: members' outputs become a status, a fence test or a refusal."""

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
SAN_SECTION = SITE.san
IPMI_HINT = (
    "; check the BMC at bmc-node2.cloud.example.org: IPMI over LAN may be off, UDP port 623 closed,"
    " or the user's password or privilege wrong, or it needs the options lanplus: true and"
    " cipher: 17"
)


def cluster_replies(
    crm_mon_xml: str = HEALTHY_CRM_MON, device: CommandResult | None = None
) -> Reply:
    """Return a reply function for a cluster with this ``crm_mon`` XML and fencing enabled.

    ``device``, if given, is the result of querying node2's fence device.
    """

    def reply(_name: str, line: str) -> CommandResult:
        if line.startswith("crm_mon"):
            return CommandResult(0, crm_mon_xml)
        if line.startswith("crm_attribute"):
            return CommandResult(0, "true")
        if line.startswith("stonith_admin --query fence-node2") and device is not None:
            return device
        return CommandResult(0, "")

    return reply


def test_each_fence_device_is_queried_on_the_member_that_monitors_it() -> None:
    members = ScriptedMembers(cluster_replies())
    status = fencing.query_fence_status(members, no_progress)
    assert status.problems == ()
    assert [(device.name, device.watched_by) for device in status.devices] == [
        ("fence-node1-1", "node2"),
        ("fence-node2-1", "node1"),
    ]
    assert ("node2", "stonith_admin --query fence-node1-1") in members.commands
    assert status.as_json()["good"] is True


def test_unreachable_fence_device_is_reported_with_pacemakers_reason() -> None:
    failure = (
        '<failure op_key="fence-node2-1_monitor_60000" node="node1" task="monitor"'
        ' exitreason="timed out"/>'
    )
    reply = cluster_replies(
        CRM_MON_TEMPLATE.format(one="true", failures=failure), CommandResult(1, "failed")
    )
    status = fencing.query_fence_status(ScriptedMembers(reply), no_progress)
    assert status.problems == (
        "fence-node2-1 does not answer: fence-node2-1: monitor on node1 failed: timed out"
        + IPMI_HINT,
    )


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        (cluster_replies(), ""),
        (cluster_replies(device=CommandResult(1, "no such host")),
         "fence-node2-1 does not answer: no such host" + IPMI_HINT),
        (lambda name, line: CommandResult(0, "false") if line.startswith("crm_attribute")
         else cluster_replies()(name, line), "fencing is switched off: set stonith-enabled=true"),
    ],
)  # fmt: skip
def test_status_and_verify_report_the_same_fencing_problem(reply: Reply, problem: str) -> None:
    """`b2ct fence status` and `b2ct verify` use the same words; "" means no problem."""
    members = ScriptedMembers(reply)
    assert "\n".join(fencing.query_fence_status(members, no_progress).problems) == problem
    node2_status = fencing.query_fence_status(members, names=["node2"])
    assert [device.node for device in node2_status.devices] == ["node2"]
    assert failures(test_cluster.test_fencing, fencing.CHECKS, node2_status) == problem


def test_failed_stonith_enabled_query_means_unknown_not_disabled() -> None:
    healthy_reply = cluster_replies()
    members = ScriptedMembers(
        lambda name, line: (
            UNREACHABLE if line.startswith("crm_attribute") else healthy_reply(name, line)
        )
    )
    status = fencing.query_fence_status(members, no_progress)
    assert status.enabled is None
    assert status.problems == ("the cluster does not say whether fencing is switched on",)


def test_fence_device_that_no_member_runs_is_reported_as_such() -> None:
    """The query of node2's device fails without output, and Pacemaker lists no failure."""
    status = fencing.query_fence_status(
        ScriptedMembers(cluster_replies(device=CommandResult(1, ""))), no_progress
    )
    (problem,) = status.problems
    assert problem.startswith("fence-node2-1 does not answer: no member runs it")


def test_cluster_state_is_read_from_the_first_reachable_member() -> None:
    members = ScriptedMembers(
        lambda name, _line: UNREACHABLE if name == "node1" else CommandResult(0, HEALTHY_CRM_MON)
    )
    queried_member, state = members.cluster()
    assert (queried_member, state.online) == ("node2", ("node1", "node2"))
    with pytest.raises(B2ctError, match="no member of the cluster answers: node2: no route"):
        ScriptedMembers(lambda _name, _line: UNREACHABLE).cluster()


@pytest.mark.parametrize(
    ("reply", "nodes", "reason"),
    [
        (cluster_replies(), ["nodde1"], "'nodde1' is not a member of the cluster"),
        (cluster_replies(CRM_MON_TEMPLATE.format(one="false", failures="")), ["node2"],
         "the cluster is incomplete: node1 is not in the cluster"),
        (cluster_replies(device=CommandResult(1, "no such host")), ["node1"],
         "fence-node2-1 does not answer: no such host" + IPMI_HINT),
    ],
)  # fmt: skip
def test_fence_test_is_refused_for_non_member_or_unhealthy_cluster(
    reply: Reply, nodes: list[str], reason: str
) -> None:
    members = ScriptedMembers(reply)
    with pytest.raises(B2ctError) as caught:
        fencing.refuse_unless_ready(members, nodes, no_progress)
    assert caught.value.message == reason
    assert not [line for _, line in members.commands if "--reboot" in line]


def test_fence_test_waits_until_the_fenced_node_has_rejoined(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """node1 is online before it is fenced, offline for two polls, and then online again."""
    monkeypatch.setattr(fencing, "_POLL_INTERVAL_S", 0.0)
    node1_offline = CRM_MON_TEMPLATE.format(one="false", failures="")
    crm_mon_outputs = [HEALTHY_CRM_MON, node1_offline, node1_offline, HEALTHY_CRM_MON]

    def reply(_name: str, line: str) -> CommandResult:
        return (
            CommandResult(0, crm_mon_outputs.pop(0))
            if line.startswith("crm_mon")
            else CommandResult(0, "")
        )

    members = ScriptedMembers(reply)
    result = fencing.run_fence_test(members, "node1", no_progress)
    assert (result.node, result.by) == ("node1", "node2")
    assert crm_mon_outputs == []
    assert {name for name, _ in members.commands} == {"node2"}, "the victim is not asked"
    assert ("node2", "stonith_admin --reboot node1 --timeout 240") in members.commands


def test_failed_fence_test_raises_with_the_reason() -> None:
    def reply(_name: str, line: str) -> CommandResult:
        return (
            CommandResult(0, HEALTHY_CRM_MON)
            if line.startswith("crm_mon")
            else CommandResult(1, "Timer expired")
        )

    with pytest.raises(B2ctError, match="node2 could not switch node1 off: Timer expired"):
        fencing.run_fence_test(ScriptedMembers(reply), "node1", no_progress)


def test_healthy_san_reports_paths_and_usage_without_problems() -> None:
    status = san.query_san_status(ScriptedMembers(lambda _name, _line: member()))
    assert status.problems == ()
    assert status.members[0].paths == {"disk1": 4, "disk2": 4}
    assert "node1: paths: disk1 on 4, disk2 on 4; 10 B of 976.6 KiB used" in status.as_text()
    assert status.as_text().endswith("no problems\n")


@pytest.mark.parametrize(
    ("node2_output", "problem"),
    [
        (UNREACHABLE, "node2 does not answer: no route to host"),
        (member(disk2_paths=MULTIPATH_PATHS[: len(MULTIPATH_PATHS) // 4]),
         "node2 sees disk2 on 1 of 4 paths"),
        (member(options="ro"),
         "node2 has /var/lib/one/datastores read-only: see its kernel log (dmesg)"),
        (member(used=950000),
         "/var/lib/one/datastores is full: 927.7 KiB of 976.6 KiB are used; see"
         " docs/guides/repair-the-san.md, Full datastore"),
        (member(mount=""), "node2 has not mounted /var/lib/one/datastores"),
        (member(group=" "), f"node2 does not see the volume group {SAN_SECTION.volume_group}"),
        (member(group=GROUP.format(missing=1, lock=f"dlm,1.0.0:{CLUSTER.name}")),
         f"node2: 1 disks of {SAN_SECTION.volume_group} are missing"),
        (member(group=SHARED.format(cluster="other")),
         f"node2: {SAN_SECTION.volume_group} belongs to other, not to {CLUSTER.name}"),
    ],
)  # fmt: skip
def test_status_and_verify_report_the_same_san_problem(
    node2_output: CommandResult, problem: str
) -> None:
    """`b2ct san status` and `b2ct verify` use the same words for a fault on node2.

    ``member()`` returns the status output of a healthy member; its arguments add a fault.
    """
    members = ScriptedMembers(lambda name, _line: node2_output if name == "node2" else member())
    status = san.query_san_status(members)
    assert status.problems == (problem,)
    assert f"problem: {problem}" in status.as_text()
    assert status.as_json()["good"] is False
    healthy, unhealthy = (
        san.query_san_status(members, [name]).members[0] for name in ("node1", "node2")
    )
    job = SimpleNamespace(site=members.site)
    assert failures(test_san.test_member, san.CHECKS, healthy, job) == ""
    assert failures(test_san.test_member, san.CHECKS, unhealthy, job) == problem


def test_san_status_script_run_in_real_shell_yields_parsable_output(tmp_path: Path) -> None:
    """Run the members' real status script with mocks of all programs that it calls."""
    programs = {
        "multipath": f"printf '%s' '{MULTIPATH_PATHS}'",
        "vgs": (
            f"[ $9 = {SAN_SECTION.volume_group} ] && echo '{SHARED.format(cluster=CLUSTER.name)}'"
        ),
        "findmnt": "echo 'gfs2   rw,noatime'",
        "df": "printf '1B-blocks Used\\n1000000 10\\n'",
    }
    result = run_with_fake_programs(san._status_script(SAN_SECTION), tmp_path, programs)
    status = san.query_san_status(ScriptedMembers(lambda _name, _line: result))
    assert status.problems == ()
    assert (status.members[0].size, status.members[0].used) == (1000000, 10)


def test_lvm_san_reports_the_usage_of_its_volume_group() -> None:
    """The ``vgs`` columns are: size, free bytes, missing disks, lock type, lock arguments."""
    section = SAN_SECTION.model_copy(update={"driver": SanDriver.LVM, "volume_group": "vg-one-100"})
    site = SITE.model_copy(update={"san": section})

    def status_with(vgs_output: str) -> san.SanStatus:
        output = (
            f"@@disk disk1\n{MULTIPATH_PATHS}@@disk disk2\n{MULTIPATH_PATHS}@@group\n{vgs_output}"
        )
        members = ScriptedMembers(lambda _name, _line: CommandResult(0, output))
        object.__setattr__(members, "site", site)
        return san.query_san_status(members)

    healthy = status_with("  1000000,600000,0,,")
    assert healthy.problems == ()
    assert "node1: paths: disk1 on 4, disk2 on 4; 390.6 KiB of 976.6 KiB used" in healthy.as_text()
    (full_problem,) = status_with("  1000000,50000,0,,").problems
    assert full_problem.startswith(
        "the volume group vg-one-100 is full: 927.7 KiB of 976.6 KiB are used"
    )
    assert status_with("").problems[0] == "node1 does not see the volume group vg-one-100"


def test_missing_mount_is_attributed_to_waiting_for_quorum() -> None:
    quorum = "@@quorum\nQuorum:           1 Activity blocked\nFlags:            2Node WaitForAll\n"
    waiting = CommandResult(0, member(mount="").text + quorum)
    status = san.query_san_status(
        ScriptedMembers(lambda name, _line: waiting if name == "node2" else member())
    )
    (problem,) = status.problems
    assert problem.startswith("node2 has not mounted /var/lib/one/datastores, because it waits")
