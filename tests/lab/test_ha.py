"""The HA pair on real kernels: DRBD, Heartbeat or Pacemaker, fencing, power cuts, pulled cables.

The tests depend on each other and run in order: each leaves a healthy pair for the next. ``-k
heartbeat`` and ``-k pacemaker`` select an engine; ``B2CT_LAB_DRILLS`` sets the number of
consecutive drills. ``B2CT_LAB_DRBD9`` names a folder with DRBD 9 modules built for the guests'
kernel; the Pacemaker pair then uses them, as on Enterprise Linux. With ``B2CT_LAB_DEBIAN=13``, the
nodes run Debian 13.
"""

from __future__ import annotations

import itertools
import json
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.clusters import drill as drills
from b2ct.clusters.pair import query_pair_status
from b2ct.clusters.recorder import Recorder
from b2ct.clusters.switch import switch_over
from b2ct.derived.pair import vip_query_command
from b2ct.errors import B2ctError
from b2ct.model import HaEngine
from tests.lab import nightly
from tests.lab.maintenance import maintenance_runner
from tests.lab.pairs import (
    MOUNT,
    TIMEOUT_S,
    LabPair,
    install_answer_unit,
    install_drbd9,
    open_lab_pair,
    pair_lab,
)
from tests.lab.runs import SITES, b2ct, unplugged

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-ha")]

DEADTIME_S = 20.0
DRILL_COUNT = int(os.environ.get("B2CT_LAB_DRILLS", "3"))
DRBD9_MODULES = os.environ.get("B2CT_LAB_DRBD9")


def _ignore_progress(*_: object) -> None:
    pass


@pytest.fixture(
    scope="module",
    params=[pytest.param("ha2", id="heartbeat"), pytest.param("ha2p", id="pacemaker")],
)
def pair(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LabPair]:
    """Return a pair in a fresh lab, once for each cluster engine."""
    with pair_lab(SITES / request.param, tmp_path_factory.mktemp("pair")) as lab:
        install_answer_unit(lab)
        options = (
            install_drbd9(lab, Path(DRBD9_MODULES))
            if DRBD9_MODULES and request.param == "ha2p"
            else ()
        )
        with open_lab_pair(lab, *options) as lab_pair:
            yield lab_pair


def test_ha_stage_creates_a_healthy_pair_that_serves_the_vip(pair: LabPair) -> None:
    """``pair.answer()`` asks a test service at the VIP for the file ``name`` on the volume."""
    pair.play()
    pair.wait_healthy()
    assert pair.active() == "control1"
    assert pair.nodes.run("control1", f"echo one > {MOUNT}/name").code == 0
    assert pair.answer() == "one"


@pytest.mark.parametrize("pair", [pytest.param("ha2", id="heartbeat")], indirect=True)
def test_a_slow_script_sends_its_message_in_one_piece(pair: LabPair) -> None:
    """Heartbeat's reader gives up on a half-written message within a second."""
    script = (
        ". /etc/ha.d/shellfuncs; HA_FIFO=$(mktemp);"
        " { echo t=first; sleep 2; echo written=$(wc -c <$HA_FIFO); } | ha_clustermsg;"
        " cat $HA_FIFO; rm $HA_FIFO"
    )
    message = pair.nodes.run("control1", script).text
    assert message.split() == [">>>", "t=first", "written=0", "<<<"]


def has_drbd9(pair: LabPair) -> bool:
    return bool(DRBD9_MODULES) and pair.nodes.pair.engine is HaEngine.PACEMAKER


def test_the_expected_drbd_version_is_loaded(pair: LabPair) -> None:
    for name in pair.nodes.names:
        version = pair.nodes.run(name, "cat /sys/module/drbd/version").text
        assert version.startswith("9." if has_drbd9(pair) else "8.4."), version


def test_second_run_changes_nothing_with_or_without_check_mode(pair: LabPair) -> None:
    for arguments in (("--check", "--diff"), ()):
        output = pair.play(*arguments)
        changed = re.findall(r"changed=(\d+)", output)
        assert changed == ["0", "0"], output[-6000:]


def test_planned_switchover_and_switch_back_lose_no_write(pair: LabPair) -> None:
    """A drill writes through the VIP during the switch; "one" is from an earlier test."""
    for target in ("control2", "control1"):
        report = drills.run_drill(
            pair.nodes, "switch", drills.DISRUPTIONS["switch"], _ignore_progress
        )
        print(report.as_text())
        assert report.good, report
        assert pair.active() == target
        assert pair.answer() == "one"


def test_power_loss_of_active_node_fails_over_without_data_loss(pair: LabPair) -> None:
    """The standby fences the failed node and takes over; the failed node then rejoins."""
    source = pair.active()
    power_ons = pair.power_on_count(source)
    report = drills.run_drill(
        pair.nodes, "kill -9", pair.kill_active, _ignore_progress, limit_s=TIMEOUT_S
    )
    print(report.as_text())
    assert report.good, report
    assert report.target == pair.nodes.other(source)
    # The node is fenced before any resource is taken over, even though it is already off.
    assert report.phases["detected"] < report.phases["fenced"]
    assert report.phases["fenced"] < report.phases["promoting"] < report.phases["mounting"]
    if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
        assert report.phases["detected"] > DEADTIME_S - 5
    assert report.returned is not None
    assert pair.power_on_count(source) == power_ons + 1, (
        "the fencing has switched it on again, once"
    )
    assert pair.active() == report.target, "nothing moves back by itself"
    assert pair.answer() == "one"


def test_nightly_updates_cause_no_failover_or_service_restart(pair: LabPair) -> None:
    """Reinstall packages on the active node, while a recorder writes through the VIP."""
    active = pair.active()
    nightly.set_up_firewall(pair.inventory, active)
    pair.wait_healthy()
    show_main_pid = "systemctl show --property=MainPID answer.service"
    pid_before = pair.nodes.run(active, show_main_pid).text
    with Recorder(pair.nodes, pair.nodes.other(active), "nightly", 2) as recorder:
        assert recorder.wait(2, TIMEOUT_S), recorder.error
        nightly.reinstall(pair.lab, active, held=pair.nodes.pair.engine.value)
        assert recorder.wait(2, TIMEOUT_S), recorder.error
    assert pair.nodes.run(active, show_main_pid).text == pid_before
    assert pair.active() == active
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("nightly")


def test_deleted_vip_is_restored_on_the_active_node(pair: LabPair) -> None:
    """The test service at the VIP must again answer "one", as written by an earlier test."""
    active = pair.active()
    vip = pair.nodes.pair.address
    assert pair.nodes.run(active, f"ip address delete {vip} dev lan0").code == 0
    pair.wait_healthy(300)
    assert pair.active() == active
    assert pair.answer() == "one"


def test_pair_fails_over_when_the_vip_cannot_be_restored(pair: LabPair) -> None:
    active = pair.active()
    query_vip_command = vip_query_command(pair.nodes.pair.address.ip)
    standby = pair.nodes.other(active)
    assert pair.nodes.run(active, "ip address flush dev lan0; ip link set lan0 down").code == 0
    pair.wait(
        "the standby has the VIP",
        lambda: bool(pair.nodes.run(standby, query_vip_command).text),
        300,
    )
    pair.nodes.run(
        active, "ip link set lan0 up; networkctl reconfigure lan0; crm_resource --cleanup"
    )
    pair.wait_healthy()
    assert pair.active() == standby
    assert not pair.nodes.run(active, query_vip_command).text


def test_broken_replication_link_causes_no_failover_or_fencing(pair: LabPair) -> None:
    """The standby's copy is marked outdated over the second link, and writes continue."""
    active = pair.active()
    standby = pair.nodes.other(active)
    power_ons = pair.power_on_count(standby)
    is_heartbeat = pair.nodes.pair.engine is HaEngine.HEARTBEAT
    with Recorder(pair.nodes, active, "replication") as recorder:
        assert recorder.wait(10, 60), recorder.error
        with unplugged(pair.lab, standby, "lan1"):
            pair.wait_volume(active, r"UpToDate/Outdated")
            assert recorder.wait(10, TIMEOUT_S), "writes go on"
            assert pair.active() == active
            pair_status = query_pair_status(pair.nodes)
            # With Heartbeat the standby's copy is marked outdated; Pacemaker is told which node may
            # be active.
            expected_problem = "Outdated" if is_heartbeat else f"{standby} cannot take over"
            assert any(expected_problem in problem for problem in pair_status.problems), (
                pair_status.as_text()
            )
            with pytest.raises(B2ctError, match="not ready for a switch"):
                switch_over(pair.nodes, None, _ignore_progress)
        pair.wait_healthy()
    assert pair.power_on_count(standby) == power_ons, "nobody was fenced"
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("replication")


def test_losing_both_links_fences_standby_without_split_brain(pair: LabPair) -> None:
    """The active node wins, and the standby does not start alone after it reboots."""
    active = pair.active()
    standby = pair.nodes.other(active)
    power_ons = {name: pair.power_on_count(name) for name in pair.nodes.names}
    with unplugged(pair.lab, standby, "lan0", "lan1"):
        # The standby's cables are still pulled when it is powered on again, so it must wait.
        pair.wait(f"{standby} is fenced", lambda: pair.power_on_count(standby) > power_ons[standby])
        assert pair.nodes.run(active, f"echo two > {MOUNT}/name && sync -f {MOUNT}").code == 0
        assert pair.active() == active
        pair.lab.await_ssh(pair.lab.running.guest(standby), TIMEOUT_S)
        if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
            command = "systemctl is-active heartbeat"
            pair.wait(
                f"{standby} waits for the other node",
                lambda: pair.nodes.run(standby, command).text == "activating",
            )
        # Longer than a lone node needs to declare its peer dead.
        time.sleep(2 * DEADTIME_S)
        assert pair.nodes.run(standby, f"mountpoint -q {MOUNT}").code != 0, (
            "it does not start alone"
        )
        assert pair.power_on_count(active) == power_ons[active], "the active node is left alone"
        assert pair.power_on_count(standby) == power_ons[standby] + 1, "it was switched off once"
    pair.wait_healthy()
    assert pair.active() == active
    assert pair.answer() == "two"
    for name in pair.nodes.names:
        output = pair.nodes.run(name, "journalctl --no-pager -t b2ct-drbd | grep -c split.brain")
        assert output.text == "0", f"{name} has seen a split brain"


def test_links_failing_in_sequence_do_not_fence_the_active_node(pair: LabPair) -> None:
    """The standby is already outdated when the second link fails, so it must not take over.

    lan1 is the replication link, and lan0 the service network.
    """
    active = pair.active()
    standby = pair.nodes.other(active)
    power_ons = pair.power_on_count(active)
    with Recorder(pair.nodes, active, "one-by-one") as recorder:
        assert recorder.wait(10, 60), recorder.error
        with unplugged(pair.lab, standby, "lan1"):
            pair.wait_volume(active, r"UpToDate/Outdated")
            if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
                pair.wait_volume(standby, r"Outdated/DUnknown")
            with unplugged(pair.lab, standby, "lan0"):
                # Longer than a node needs to declare its peer dead.
                time.sleep(3 * DEADTIME_S)
                assert pair.active() == active
                assert recorder.wait(10, TIMEOUT_S), "writes go on"
        pair.wait_healthy()
    assert pair.active() == active
    assert pair.power_on_count(active) == power_ons, "the active node is left alone"
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("one-by-one")


def test_active_node_keeps_writing_diskless_after_its_disk_fails(pair: LabPair) -> None:
    """The active node reads and writes its peer's copy until its own disk is repaired."""
    active = pair.active()
    with Recorder(pair.nodes, pair.nodes.other(active), "disk") as recorder:
        assert recorder.wait(10, 60), recorder.error
        pair.lab.break_disk(active, "own")
        pair.wait_volume(active, r"Diskless/UpToDate")
        assert recorder.wait(20, TIMEOUT_S), "writes go on"
    assert pair.active() == active
    pair_status = query_pair_status(pair.nodes)
    assert f"{active}: its copy of database is Diskless" in pair_status.problems
    journal = pair.nodes.run(active, "journalctl --no-pager -t b2ct-drbd -o cat").text
    assert "this machine's disk failed" in journal
    pair.lab.mend_disk(active, "own")
    assert pair.nodes.run(active, "drbdadm attach database").code == 0
    pair.wait_healthy()
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("disk")


def test_full_volume_rejects_writes_but_causes_no_failover(pair: LabPair) -> None:
    """Fill the replicated volume to its last block; writes resume once the space is freed."""
    active = pair.active()
    power_ons = {name: pair.power_on_count(name) for name in pair.nodes.names}
    # Allocate most of the space at once, without writing to it.
    pair.nodes.run(active, f"fallocate -l $(df -B1 --output=avail {MOUNT} | tail -1) {MOUNT}/full")
    pair.nodes.run(active, f"dd if=/dev/zero of={MOUNT}/full-rest bs=64k; sync -f {MOUNT}")
    # Use up the last block, too, since one block is enough for a record.
    write_one_block = f"dd if=/dev/zero of={MOUNT}/full-$n bs=1k count=1 conv=fsync"
    command = (
        f"n=0; while {write_one_block} && [ $n -lt 2000 ]; do n=$((n+1)); done; {write_one_block}"
    )
    fill_result = pair.nodes.run(active, command, timeout_s=TIMEOUT_S)
    assert "No space left" in fill_result.text
    with Recorder(pair.nodes, pair.nodes.other(active), "full") as recorder:
        assert not recorder.wait(1, 30), "nothing is acknowledged that has no room"
        assert query_pair_status(pair.nodes).good
        assert pair.nodes.run(active, f"rm {MOUNT}/full*").code == 0
        assert recorder.wait(10, TIMEOUT_S), recorder.error
    assert pair.active() == active
    assert {name: pair.power_on_count(name) for name in pair.nodes.names} == power_ons
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("full")


def test_drbd_verify_reports_differing_block_and_repair_fixes_it(pair: LabPair) -> None:
    """Corrupt a block on the standby's disk, bypassing DRBD, and run the weekly verify script.

    The script must wait for the result, although the comparison is throttled to about 40 seconds.
    The repair is the one that docs/guides/repair-the-ha-pair.md gives for this DRBD version.
    """
    active = pair.active()
    standby = pair.nodes.other(active)

    def run(name: str, command: str) -> str:
        result = pair.nodes.run(name, command, timeout_s=TIMEOUT_S)
        assert result.code == 0, result.reason
        return result.text

    # A block near the end, which the verification reaches last.
    block = int(run(active, "blockdev --getsize64 /dev/drbd0")) // 4096 - 2
    disk = "$(drbdadm sh-ll-dev database)"
    checksum_command = (
        f"dd if={disk} bs=4k skip={block} count=1 iflag=direct status=none | sha256sum"
    )
    run(standby, f"dd if=/dev/urandom of={disk} bs=4k seek={block} count=1 oflag=direct")
    assert run(standby, checksum_command) != run(active, checksum_command)
    # Slow the verification down, so that it outlasts the script's first pause.
    command = "peer-device-options" if has_drbd9(pair) else "disk-options"
    rate_kib_s = block * 4 // 40
    run(active, f"drbdadm {command} --c-plan-ahead=0 --resync-rate={rate_kib_s}k database")
    state = run(active, "b2ct-drbd-verify && drbdadm status database")
    run(active, "drbdadm adjust database")
    assert "database: compared" in state and "Verify" not in state
    pair.wait(
        "the difference is reported",
        lambda: "the copies differ" in run(active, "journalctl --no-pager -t b2ct-drbd -o cat"),
    )
    if has_drbd9(pair):
        run(standby, "drbdadm invalidate --reset-bitmap=no database")
    else:
        run(standby, "drbdadm disconnect database && drbdadm connect database")
    pair.wait(
        "the block is copied",
        lambda: run(standby, checksum_command) == run(active, checksum_command),
    )
    pair.wait_healthy()
    assert pair.active() == active


def test_dead_service_is_restarted_on_the_same_node(pair: LabPair) -> None:
    """The test service at the VIP must again answer "two", as written by an earlier test."""
    active = pair.active()
    pid_before = pair.nodes.run(active, "systemctl show -P MainPID answer.service").text
    # Heartbeat relies on systemd to restart a killed service; Pacemaker also restarts one that was
    # stopped.
    is_heartbeat = pair.nodes.pair.engine is HaEngine.HEARTBEAT
    systemctl_verb = "kill --signal KILL" if is_heartbeat else "stop"
    assert pair.nodes.run(active, f"systemctl {systemctl_verb} answer.service").code == 0
    elapsed_s = pair.wait(
        "it answers again",
        lambda: pair.nodes.run(active, "systemctl is-active answer.service").text == "active",
        120,
    )
    print(f"answer.service ran again after {elapsed_s:.0f} s")
    assert pair.nodes.run(active, "systemctl show -P MainPID answer.service").text != pid_before
    assert pair.answer() == "two"
    assert pair.active() == active
    pair.wait_healthy()


@pytest.mark.parametrize("kind", ["power", "crash"])
def test_drills_in_a_row_lose_nothing(pair: LabPair, kind: str) -> None:
    """Run consecutive failover drills with `b2ct ha drill`, as an admin would."""
    count = str(DRILL_COUNT)
    site = str(pair.inventory)
    result = b2ct("ha", "drill", site, "--kind", kind, "--consent", "--count", count, "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    reports = json.loads(result.stdout)["drills"]
    assert len(reports) == DRILL_COUNT
    print(f"{kind}:", ", ".join(f"{report['outage_s']} s" for report in reports))
    for before, after in itertools.pairwise(reports):
        assert before["to"] == after["from"], "nothing moves back by itself"
    assert all(report["acknowledged"] >= 40 and not report["lost"] for report in reports)


def test_verify_passes_the_ha_checks(pair: LabPair) -> None:
    result = b2ct("verify", str(pair.inventory), "--only", "ha")
    assert result.returncode == 0, result.stdout + result.stderr
    print(result.stdout)


def test_updating_both_nodes_under_load_loses_no_write(pair: LabPair, tmp_path: Path) -> None:
    active = pair.active()
    # The recorder reaches the VIP through a node, which must not be the node that reboots.
    for name in (pair.nodes.other(active), active):
        with (
            maintenance_runner(pair.lab, tmp_path, "ha") as maintenance,
            Recorder(pair.nodes, pair.nodes.other(name), f"update-{name}", 0.5) as recorder,
        ):
            assert recorder.wait(5, TIMEOUT_S), recorder.error
            maintenance.update(name)
            assert recorder.wait(5, TIMEOUT_S), recorder.error
        assert pair.active() == pair.nodes.other(name)
        assert {number for number, _ in recorder.acknowledged} <= pair.stored_records(
            f"update-{name}"
        )


def test_shutdown_under_load_and_startup_lose_no_write(pair: LabPair, tmp_path: Path) -> None:
    """The formerly active node boots late; the standby never took over during the shutdown."""
    active = pair.active()
    standby = pair.nodes.other(active)
    since = pair.nodes.run(standby, "date +%s").text
    with maintenance_runner(pair.lab, tmp_path, "ha") as maintenance:
        with Recorder(pair.nodes, standby, "shutdown", 0.5) as recorder:
            assert recorder.wait(5, TIMEOUT_S), recorder.error
            maintenance.shutdown()
        maintenance.startup(active, pair.nodes.pair.engine.value)
        show_role_changes = f"journalctl --boot=-1 --since=@{since} --dmesg | grep -o 'role([^)]*)'"
        active_roles, standby_roles = maintenance.outputs(show_role_changes, [active, standby])
    assert "Primary -> Secondary" in active_roles and "Primary" not in standby_roles
    assert query_pair_status(pair.nodes).good
    assert {number for number, _ in recorder.acknowledged} <= pair.stored_records("shutdown")


def power_cut_and_boot_one(pair: LabPair, survivor: str) -> None:
    """Cut the power of both nodes, then boot only ``survivor``."""
    for name in filter(pair.lab.process, pair.nodes.names):
        pair.nodes.run(name, "sync")
    for name in pair.nodes.names:
        pair.lab.power(name, "off")
    pair.lab.power(survivor, "on")
    pair.lab.await_ssh(pair.lab.running.guest(survivor), TIMEOUT_S)
    pair.wait(
        "its network is up", lambda: "inet" in pair.nodes.run(survivor, "ip -4 a show lan1").text
    )


def discard_copy(pair: LabPair, name: str) -> None:
    """Discard a node's DRBD data, as in docs/guides/repair-the-ha-pair.md, Split brain."""
    discard = "drbdadm disconnect database; drbdadm connect --discard-my-data database"
    assert pair.nodes.run(name, discard).code == 0
    pair.nodes.run(pair.nodes.other(name), "drbdadm connect database")


def test_startup_refuses_to_start_outdated_node_alone(pair: LabPair, tmp_path: Path) -> None:
    """The standby misses writes, both nodes lose power, and only the standby boots again.

    Even with ``--is-off`` and ``--consent``, it must neither fence its peer nor mount its old data.
    """
    active = pair.active()
    standby = pair.nodes.other(active)
    with unplugged(pair.lab, standby, "lan1"):
        pair.wait_volume(active, r"UpToDate/Outdated")
        power_cut_and_boot_one(pair, standby)
    with maintenance_runner(pair.lab, tmp_path, "ha") as maintenance:
        events_before = maintenance.power_events()
        assert "has newer data" in maintenance.b2ct(
            "startup", "--is-off", active, "--consent", code=1
        )
        assert maintenance.power_events() == events_before
        assert pair.nodes.run(standby, f"mountpoint -q {MOUNT}").code != 0
        pair.lab.power(active, "on")
        maintenance.b2ct("startup", "--timeout", "15")
    pair.wait_healthy()


def test_up_to_date_node_starts_alone_after_a_power_cut(pair: LabPair, tmp_path: Path) -> None:
    """Both nodes lose power, and only the standby, whose copy is current, boots again.

    ``startup --is-off`` fences the peer and takes over. The data written alone survives the peer's
    return.
    """
    dead = pair.active()
    survivor = pair.nodes.other(dead)
    assert pair.nodes.run(dead, f"echo last >{MOUNT}/name").code == 0
    power_cut_and_boot_one(pair, survivor)
    power_ons = pair.power_on_count(dead)
    # Fencing powers the dead node on again, so unplug the survivor to keep the two apart.
    with (
        maintenance_runner(pair.lab, tmp_path, "ha") as maintenance,
        unplugged(pair.lab, survivor, "lan0", "lan1"),
    ):
        maintenance.b2ct("startup", "--is-off", dead, "--consent", "--timeout", "15")
        assert pair.power_on_count(dead) > power_ons, "it was fenced"
        assert pair.nodes.run(survivor, f"cat {MOUNT}/name").text == "last"
        assert pair.nodes.run(survivor, f"echo alone >{MOUNT}/name && sync").code == 0
    pair.wait_healthy()
    assert pair.active() == survivor
    assert pair.answer() == "alone"


def test_returning_node_with_abandoned_newer_data_does_not_take_over(
    pair: LabPair, tmp_path: Path
) -> None:
    """The survivor lost power first, so it does not know that its peer kept writing.

    The admin starts the survivor alone, which abandons those writes. The returning peer must stay
    disconnected (StandAlone) until its copy is discarded.
    """
    dead = pair.active()
    survivor = pair.nodes.other(dead)
    pair.lab.power(survivor, "off")
    with unplugged(pair.lab, dead, "lan0", "lan1"):
        pair.wait_volume(dead, r"UpToDate/Outdated")
        assert pair.nodes.run(dead, f"echo abandoned >{MOUNT}/name && sync").code == 0
        pair.lab.power(survivor, "off")
    power_cut_and_boot_one(pair, survivor)
    with (
        maintenance_runner(pair.lab, tmp_path, "ha") as maintenance,
        unplugged(pair.lab, survivor, "lan0", "lan1"),
    ):
        maintenance.b2ct("startup", "--is-off", dead, "--consent", "--timeout", "15")
        assert pair.nodes.run(survivor, f"echo kept >{MOUNT}/name && sync").code == 0
    pair.wait_volume(dead, "StandAlone")
    time.sleep(2 * DEADTIME_S)
    assert pair.nodes.run(survivor, f"cat {MOUNT}/name").text == "kept"
    discard_copy(pair, dead)
    pair.wait_healthy()
    assert pair.answer() == "kept"
