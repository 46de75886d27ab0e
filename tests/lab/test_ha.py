"""The failover pair on real kernels: DRBD, Heartbeat or Pacemaker, fencing, pulled plugs, cables.

The tests build on each other and run in their order: each leaves a whole pair to the next one.
``-k heartbeat`` and ``-k pacemaker`` choose an engine; ``B2CT_LAB_DRILLS`` says how many drills
are done in a row. ``B2CT_LAB_DRBD9`` names a folder with modules of DRBD 9 that were built for the
guests' kernel; the Pacemaker pair then uses them, as on Enterprise Linux. With
``B2CT_LAB_DEBIAN=13``, the nodes have Debian 13.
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
from tests.lab.maintenance import life_of
from tests.lab.pairs import (
    MOUNT,
    PATIENCE_S,
    LabPair,
    install_drbd9,
    install_unit,
    open_lab_pair,
    pair_lab,
)
from tests.lab.runs import SITES, b2ct, unplugged

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-ha")]

DEADTIME_S = 20.0
DRILLS = int(os.environ.get("B2CT_LAB_DRILLS", "3"))
DRBD9 = os.environ.get("B2CT_LAB_DRBD9")


def _progress(*_: object) -> None:
    pass


@pytest.fixture(
    scope="module",
    params=[pytest.param("ha2", id="heartbeat"), pytest.param("ha2p", id="pacemaker")],
)
def pair(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LabPair]:
    with pair_lab(SITES / request.param, tmp_path_factory.mktemp("pair")) as lab:
        install_unit(lab)
        options = install_drbd9(lab, Path(DRBD9)) if DRBD9 and request.param == "ha2p" else ()
        with open_lab_pair(lab, *options) as found:
            yield found


def test_the_roles_make_a_pair(pair: LabPair) -> None:
    pair.play()
    pair.wait_whole()
    assert pair.active() == "control1"
    assert pair.nodes.run("control1", f"echo one > {MOUNT}/name").code == 0
    assert pair.answer() == "one"


def has_drbd9(pair: LabPair) -> bool:
    return bool(DRBD9) and pair.nodes.pair.engine is HaEngine.PACEMAKER


def test_the_expected_drbd_version_is_loaded(pair: LabPair) -> None:
    for name in pair.nodes.names:
        version = pair.nodes.run(name, "cat /sys/module/drbd/version").text
        assert version.startswith("9." if has_drbd9(pair) else "8.4."), version


def test_a_second_run_changes_nothing_in_check_mode_or_for_real(pair: LabPair) -> None:
    for arguments in (("--check", "--diff"), ()):
        said = pair.play(*arguments)
        changed = re.findall(r"changed=(\d+)", said)
        assert changed == ["0", "0"], said[-6000:]


def test_a_planned_switch_and_back_loses_nothing(pair: LabPair) -> None:
    for target in ("control2", "control1"):
        report = drills.run_drill(
            pair.nodes, "switch", drills.disruption_of(drills.DrillKind.SWITCH), _progress
        )
        print(report.as_text())
        assert report.good, report
        assert pair.active() == target
        assert pair.answer() == "one"


def test_the_active_node_s_plug_is_pulled_under_load(pair: LabPair) -> None:
    """The other node fences, takes over, and nothing acknowledged is lost; the node returns."""
    source = pair.active()
    starts = pair.starts(source)
    report = drills.run_drill(pair.nodes, "kill -9", pair.killed, _progress, limit_s=PATIENCE_S)
    print(report.as_text())
    assert report.good, report
    assert report.target == pair.nodes.other(source)
    # Fenced before anything of it was taken over, though it was off already.
    assert report.phases["detected"] < report.phases["fenced"]
    assert report.phases["fenced"] < report.phases["promoting"] < report.phases["mounting"]
    if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
        assert report.phases["detected"] > DEADTIME_S - 5
    assert report.returned is not None
    assert pair.starts(source) == starts + 1, "the fencing has switched it on again, once"
    assert pair.active() == report.target, "nothing moves back by itself"
    assert pair.answer() == "one"


def test_nightly_updates_move_nothing(pair: LabPair) -> None:
    active = pair.active()
    nightly.set_up_firewall(pair.inventory, active)
    pair.wait_whole()
    process = "systemctl show --property=MainPID answer.service"
    before = pair.nodes.run(active, process).text
    with Recorder(pair.nodes, pair.nodes.other(active), "nightly", 2) as recorder:
        assert recorder.wait(2, PATIENCE_S), recorder.error
        nightly.reinstall(pair.lab, active, held=pair.nodes.pair.engine.value)
        assert recorder.wait(2, PATIENCE_S), recorder.error
    assert pair.nodes.run(active, process).text == before
    assert pair.active() == active
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("nightly")


def test_a_lost_vip_is_restored(pair: LabPair) -> None:
    active = pair.active()
    vip = pair.nodes.pair.address
    assert pair.nodes.run(active, f"ip address delete {vip} dev lan0").code == 0
    pair.wait_whole(300)
    assert pair.active() == active
    assert pair.answer() == "one"


def test_a_vip_that_cannot_be_restored_moves(pair: LabPair) -> None:
    active = pair.active()
    vip = vip_query_command(pair.nodes.pair.address.ip)
    standby = pair.nodes.other(active)
    assert pair.nodes.run(active, "ip address flush dev lan0; ip link set lan0 down").code == 0
    pair.wait("the standby has the VIP", lambda: bool(pair.nodes.run(standby, vip).text), 300)
    pair.nodes.run(
        active, "ip link set lan0 up; networkctl reconfigure lan0; crm_resource --cleanup"
    )
    pair.wait_whole()
    assert pair.active() == standby
    assert not pair.nodes.run(active, vip).text


def test_a_broken_replication_moves_nothing(pair: LabPair) -> None:
    """The other copy is outdated over the second link, and the active node goes on."""
    active = pair.active()
    standby = pair.nodes.other(active)
    starts = pair.starts(standby)
    heartbeat = pair.nodes.pair.engine is HaEngine.HEARTBEAT
    with Recorder(pair.nodes, active, "replication") as recorder:
        assert recorder.wait(10, 60), recorder.error
        with unplugged(pair.lab, standby, "lan1"):
            pair.wait_volume(active, r"UpToDate/Outdated")
            assert recorder.wait(10, PATIENCE_S), "writes go on"
            assert pair.active() == active
            found = query_pair_status(pair.nodes)
            # Heartbeat's copy is told so itself; Pacemaker is told who may be active.
            why = "Outdated" if heartbeat else f"{standby} cannot take over"
            assert any(why in problem for problem in found.problems), found.as_text()
            with pytest.raises(B2ctError, match="not ready for a switch"):
                switch_over(pair.nodes, None, _progress)
        pair.wait_whole()
    assert pair.starts(standby) == starts, "nobody was fenced"
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("replication")


def test_with_both_links_pulled_one_node_is_fenced(pair: LabPair) -> None:
    """The active one wins, the other one is switched off: there is no split brain."""
    active = pair.active()
    standby = pair.nodes.other(active)
    starts = {name: pair.starts(name) for name in pair.nodes.names}
    with unplugged(pair.lab, standby, "lan0", "lan1"):
        # The cables of a machine that is switched on anew are still pulled: it waits.
        pair.wait(f"{standby} is fenced", lambda: pair.starts(standby) > starts[standby])
        assert pair.nodes.run(active, f"echo two > {MOUNT}/name && sync -f {MOUNT}").code == 0
        assert pair.active() == active
        pair.lab.await_ssh(pair.lab.running.guest(standby), PATIENCE_S)
        if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
            asked = "systemctl is-active heartbeat"
            pair.wait(
                f"{standby} waits for the other node",
                lambda: pair.nodes.run(standby, asked).text == "activating",
            )
        # Longer than it takes a lone node to give the other one up.
        time.sleep(2 * DEADTIME_S)
        assert pair.nodes.run(standby, f"mountpoint -q {MOUNT}").code != 0, (
            "it does not start alone"
        )
        assert pair.starts(active) == starts[active], "the active node is left alone"
        assert pair.starts(standby) == starts[standby] + 1, "it was switched off once"
    pair.wait_whole()
    assert pair.active() == active
    assert pair.answer() == "two"
    for name in pair.nodes.names:
        said = pair.nodes.run(name, "journalctl --no-pager -t b2ct-drbd | grep -c split.brain")
        assert said.text == "0", f"{name} has seen a split brain"


def test_links_that_break_one_after_the_other_leave_the_active_node_alone(pair: LabPair) -> None:
    """The other copy is outdated when the second link breaks: it could not take over, and waits."""
    active = pair.active()
    standby = pair.nodes.other(active)
    starts = pair.starts(active)
    with Recorder(pair.nodes, active, "one-by-one") as recorder:
        assert recorder.wait(10, 60), recorder.error
        with unplugged(pair.lab, standby, "lan1"):
            pair.wait_volume(active, r"UpToDate/Outdated")
            if pair.nodes.pair.engine is HaEngine.HEARTBEAT:
                pair.wait_volume(standby, r"Outdated/DUnknown")
            with unplugged(pair.lab, standby, "lan0"):
                # Longer than it takes a node to give the other one up.
                time.sleep(3 * DEADTIME_S)
                assert pair.active() == active
                assert recorder.wait(10, PATIENCE_S), "writes go on"
        pair.wait_whole()
    assert pair.active() == active
    assert pair.starts(active) == starts, "the active node is left alone"
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("one-by-one")


def test_a_disk_that_fails_is_left_and_the_active_node_goes_on(pair: LabPair) -> None:
    """The active node reads and writes the other one's copy until its disk is mended."""
    active = pair.active()
    with Recorder(pair.nodes, pair.nodes.other(active), "disk") as recorder:
        assert recorder.wait(10, 60), recorder.error
        pair.lab.break_disk(active, "own")
        pair.wait_volume(active, r"Diskless/UpToDate")
        assert recorder.wait(20, PATIENCE_S), "writes go on"
    assert pair.active() == active
    found = query_pair_status(pair.nodes)
    assert f"{active}: its copy of database is Diskless" in found.problems
    told = pair.nodes.run(active, "journalctl --no-pager -t b2ct-drbd -o cat").text
    assert "this machine's disk failed" in told
    pair.lab.mend_disk(active, "own")
    assert pair.nodes.run(active, "drbdadm attach database").code == 0
    pair.wait_whole()
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("disk")


def test_a_full_volume_refuses_writes_and_moves_nothing(pair: LabPair) -> None:
    active = pair.active()
    starts = {name: pair.starts(name) for name in pair.nodes.names}
    # Most of it at once, without writing it.
    pair.nodes.run(active, f"fallocate -l $(df -B1 --output=avail {MOUNT} | tail -1) {MOUNT}/full")
    pair.nodes.run(active, f"dd if=/dev/zero of={MOUNT}/full-rest bs=64k; sync -f {MOUNT}")
    # Down to the last block: a record needs one.
    small = f"dd if=/dev/zero of={MOUNT}/full-$n bs=1k count=1 conv=fsync"
    asked = f"n=0; while {small} && [ $n -lt 2000 ]; do n=$((n+1)); done; {small}"
    told = pair.nodes.run(active, asked, timeout_s=PATIENCE_S)
    assert "No space left" in told.text
    with Recorder(pair.nodes, pair.nodes.other(active), "full") as recorder:
        assert not recorder.wait(1, 30), "nothing is acknowledged that has no room"
        assert query_pair_status(pair.nodes).good
        assert pair.nodes.run(active, f"rm {MOUNT}/full*").code == 0
        assert recorder.wait(10, PATIENCE_S), recorder.error
    assert pair.active() == active
    assert {name: pair.starts(name) for name in pair.nodes.names} == starts
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("full")


def test_the_weekly_verification_waits_and_differing_blocks_are_repaired(pair: LabPair) -> None:
    """The repair is the one that docs/guides/repair-the-ha-pair.md gives for this version."""
    active = pair.active()
    standby = pair.nodes.other(active)

    def run(name: str, command: str) -> str:
        done = pair.nodes.run(name, command, timeout_s=PATIENCE_S)
        assert done.code == 0, done.reason
        return done.text

    # A block near the end, which the verification reaches last.
    block = int(run(active, "blockdev --getsize64 /dev/drbd0")) // 4096 - 2
    disk = "$(drbdadm sh-ll-dev database)"
    checksum = f"dd if={disk} bs=4k skip={block} count=1 iflag=direct status=none | sha256sum"
    run(standby, f"dd if=/dev/urandom of={disk} bs=4k seek={block} count=1 oflag=direct")
    assert run(standby, checksum) != run(active, checksum)
    # So that it lasts longer than the script's first pause.
    command = "peer-device-options" if has_drbd9(pair) else "disk-options"
    rate = block * 4 // 40
    run(active, f"drbdadm {command} --c-plan-ahead=0 --resync-rate={rate}k database")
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
    pair.wait("the block is copied", lambda: run(standby, checksum) == run(active, checksum))
    pair.wait_whole()
    assert pair.active() == active


def test_a_service_that_dies_is_started_again_where_it_was(pair: LabPair) -> None:
    active = pair.active()
    before = pair.nodes.run(active, "systemctl show -P MainPID answer.service").text
    # Heartbeat leaves it to systemd; Pacemaker starts also what was stopped behind its back.
    heartbeat = pair.nodes.pair.engine is HaEngine.HEARTBEAT
    strike = "kill --signal KILL" if heartbeat else "stop"
    assert pair.nodes.run(active, f"systemctl {strike} answer.service").code == 0
    took = pair.wait(
        "it answers again",
        lambda: pair.nodes.run(active, "systemctl is-active answer.service").text == "active",
        120,
    )
    print(f"answer.service ran again after {took:.0f} s")
    assert pair.nodes.run(active, "systemctl show -P MainPID answer.service").text != before
    assert pair.answer() == "two"
    assert pair.active() == active
    pair.wait_whole()


@pytest.mark.parametrize("kind", ["power", "crash"])
def test_drills_in_a_row_lose_nothing(pair: LabPair, kind: str) -> None:
    """As an admin does them: with the command."""
    count = str(DRILLS)
    site = str(pair.inventory)
    done = b2ct("ha", "drill", site, "--kind", kind, "--consent", "--count", count, "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads(done.stdout)["drills"]
    assert len(found) == DRILLS
    print(f"{kind}:", ", ".join(f"{one['outage_s']} s" for one in found))
    for before, after in itertools.pairwise(found):
        assert before["to"] == after["from"], "nothing moves back by itself"
    assert all(one["acknowledged"] >= 40 and not one["lost"] for one in found)


def test_the_checks_of_verify_hold(pair: LabPair) -> None:
    done = b2ct("verify", str(pair.inventory), "--only", "ha")
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout)


def test_both_nodes_are_updated_under_load(pair: LabPair, tmp_path: Path) -> None:
    active = pair.active()
    # The writer reaches the address through a node, which must not be the one that restarts.
    for name in (pair.nodes.other(active), active):
        with (
            life_of(pair.lab, tmp_path, "ha") as life,
            Recorder(pair.nodes, pair.nodes.other(name), f"update-{name}", 0.5) as recorder,
        ):
            assert recorder.wait(5, PATIENCE_S), recorder.error
            life.update(name)
            assert recorder.wait(5, PATIENCE_S), recorder.error
        assert pair.active() == pair.nodes.other(name)
        assert {number for number, _ in recorder.acknowledged} <= pair.kept(f"update-{name}")


def test_the_pair_is_shut_down_under_load_and_started(pair: LabPair, tmp_path: Path) -> None:
    """The node that was active boots late, and the other one has never taken over."""
    active = pair.active()
    standby = pair.nodes.other(active)
    since = pair.nodes.run(standby, "date +%s").text
    with life_of(pair.lab, tmp_path, "ha") as life:
        with Recorder(pair.nodes, standby, "shutdown", 0.5) as recorder:
            assert recorder.wait(5, PATIENCE_S), recorder.error
            life.shutdown()
        life.startup(active, pair.nodes.pair.engine.value)
        before = f"journalctl --boot=-1 --since=@{since} --dmesg | grep -o 'role([^)]*)'"
        of_active, of_standby = life.said(before, [active, standby])
    assert "Primary -> Secondary" in of_active and "Primary" not in of_standby
    assert query_pair_status(pair.nodes).good
    assert {number for number, _ in recorder.acknowledged} <= pair.kept("shutdown")


def cut_the_power(pair: LabPair, survivor: str) -> None:
    """Both nodes lose their power, and one boots again."""
    for name in filter(pair.lab.process, pair.nodes.names):
        pair.nodes.run(name, "sync")
    for name in pair.nodes.names:
        pair.lab.power(name, "off")
    pair.lab.power(survivor, "on")
    pair.lab.await_ssh(pair.lab.running.guest(survivor), PATIENCE_S)
    pair.wait(
        "its network is up", lambda: "inet" in pair.nodes.run(survivor, "ip -4 a show lan1").text
    )


def discard_copy(pair: LabPair, name: str) -> None:
    """As in docs/guides/repair-the-ha-pair.md, Split brain."""
    discard = "drbdadm disconnect database; drbdadm connect --discard-my-data database"
    assert pair.nodes.run(name, discard).code == 0
    pair.nodes.run(pair.nodes.other(name), "drbdadm connect database")


def test_an_outdated_copy_never_starts_alone(pair: LabPair, tmp_path: Path) -> None:
    active = pair.active()
    standby = pair.nodes.other(active)
    with unplugged(pair.lab, standby, "lan1"):
        pair.wait_volume(active, r"UpToDate/Outdated")
        cut_the_power(pair, standby)
    with life_of(pair.lab, tmp_path, "ha") as life:
        before = life.switched()
        assert "has newer data" in life.b2ct("startup", "--is-off", active, "--consent", code=1)
        assert life.switched() == before
        assert pair.nodes.run(standby, f"mountpoint -q {MOUNT}").code != 0
        pair.lab.power(active, "on")
        life.b2ct("startup", "--timeout", "15")
    pair.wait_whole()


def test_one_node_starts_alone_after_a_power_cut(pair: LabPair, tmp_path: Path) -> None:
    dead = pair.active()
    survivor = pair.nodes.other(dead)
    assert pair.nodes.run(dead, f"echo last >{MOUNT}/name").code == 0
    cut_the_power(pair, survivor)
    starts = pair.starts(dead)
    # Fencing switches it on again, so it must not reach the survivor.
    with life_of(pair.lab, tmp_path, "ha") as life, unplugged(pair.lab, survivor, "lan0", "lan1"):
        life.b2ct("startup", "--is-off", dead, "--consent", "--timeout", "15")
        assert pair.starts(dead) > starts, "it was fenced"
        assert pair.nodes.run(survivor, f"cat {MOUNT}/name").text == "last"
        assert pair.nodes.run(survivor, f"echo alone >{MOUNT}/name && sync").code == 0
    pair.wait_whole()
    assert pair.active() == survivor
    assert pair.answer() == "alone"


def test_an_abandoned_newer_copy_does_not_take_over(pair: LabPair, tmp_path: Path) -> None:
    """The survivor has lost its power first, and does not know that its peer went on."""
    dead = pair.active()
    survivor = pair.nodes.other(dead)
    pair.lab.power(survivor, "off")
    with unplugged(pair.lab, dead, "lan0", "lan1"):
        pair.wait_volume(dead, r"UpToDate/Outdated")
        assert pair.nodes.run(dead, f"echo abandoned >{MOUNT}/name && sync").code == 0
        pair.lab.power(survivor, "off")
    cut_the_power(pair, survivor)
    with life_of(pair.lab, tmp_path, "ha") as life, unplugged(pair.lab, survivor, "lan0", "lan1"):
        life.b2ct("startup", "--is-off", dead, "--consent", "--timeout", "15")
        assert pair.nodes.run(survivor, f"echo kept >{MOUNT}/name && sync").code == 0
    pair.wait_volume(dead, "StandAlone")
    time.sleep(2 * DEADTIME_S)
    assert pair.nodes.run(survivor, f"cat {MOUNT}/name").text == "kept"
    discard_copy(pair, dead)
    pair.wait_whole()
    assert pair.answer() == "kept"
