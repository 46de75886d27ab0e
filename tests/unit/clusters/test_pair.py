"""The pair in operation: what its answers mean, when a switch is refused, what a drill finds."""

from __future__ import annotations

import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from b2ct.clusters import drill, pair, recorder, switch
from b2ct.clusters.pair_nodes import PairNodes, parse_node_status, status_script
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.model import HaEngine, Site
from b2ct.remote.connection import Connection
from b2ct.remote.hosts import CommandResult
from b2ct.verify.checks import test_ha as checks
from tests.support.clusters.pair_answers import ACTIVE, UNITS, answer, unit_properties
from tests.support.doubles.node_commands import failures, run_with_fake_programs
from tests.support.sites.ha import SITE
from tests.support.waiting import LONG_TIMEOUT_S


def cluster(one: str = 'online="true"', two: str = 'online="true" pending="false"') -> str:
    """What crm_mon says of two nodes."""
    nodes = f'<node name="control1" {one}/><node name="control2" {two}/>'
    return f"<pacemaker-result><nodes>{nodes}</nodes></pacemaker-result>"


PACEMAKER = {
    "cluster": cluster(),
    "constraints": "<constraints/>",
    "links": "Local node ID 1, transport knet\n"
    "LINK ID 0 udp\n\taddr\t= 10.40.0.11\n\tstatus:\n"
    "\t\tnodeid:          1:\tlocalhost\n\t\tnodeid:          2:\tconnected\n",
}


def units(position: int, state: str, *, active: bool = True) -> str:
    """What systemctl shows of engine and services where one is otherwise."""
    blocks = [
        unit_properties("active", "enabled"),
        *[unit_properties("active" if active else "inactive")] * len(UNITS),
    ]
    blocks[position] = state
    return "\n".join(blocks)


STANDBY = answer(False)
SILENT = CommandResult(-1, "", "Connection refused")
ON = CommandResult(0, "on")


class Scripted(PairNodes):
    """Nodes that give the same answers whenever they are asked."""

    def __init__(
        self, site: Site, folder: Path, answers: Sequence[CommandResult], power: CommandResult
    ) -> None:
        connections = {name: Connection(name) for name in site.ha_nodes}
        super().__init__(site, connections, folder)
        object.__setattr__(self, "answers", dict(zip(site.ha_nodes, answers, strict=True)))
        object.__setattr__(self, "power", power)

    def run(self, name: str, command: str, *args: str, **_: object) -> CommandResult:
        return self.power if "b2ct-fence" in command else self.answers[name]


Ask = Callable[..., Scripted]


@pytest.fixture
def ask(tmp_path: Path) -> Ask:
    """Return a function that makes nodes that give these answers."""

    def made(
        one: CommandResult = ACTIVE,
        two: CommandResult = STANDBY,
        power: CommandResult = ON,
        engine: str = "heartbeat",
    ) -> Scripted:
        text = SITE.replace("ha:\n", f"ha:\n  engine: {engine}\n")
        (tmp_path / "site.yml").write_text(text)
        return Scripted(load_site(tmp_path), tmp_path, (one, two), power)

    return made


@pytest.fixture
def nodes(ask: Ask) -> PairNodes:
    return ask()


def test_a_pair_that_is_well(ask: Ask) -> None:
    found = pair.query_pair_status(ask(), fencing=True)
    assert found.problems == ()
    assert found.active is not None and found.active.name == "control1"
    assert found.as_json()["nodes"]["control2"]["volumes"]["database"]["role"] == "Secondary"
    assert "10.20.0.5 is on control1" in found.as_text()
    assert "links: eno2 up, eno1 up" in found.as_text()
    active, standby = switch.refuse_unless_ready(found, None)
    assert (active.name, standby.name) == ("control1", "control2")


def test_a_pair_on_pacemaker_that_is_well(ask: Ask) -> None:
    found = pair.query_pair_status(
        ask(answer(True, PACEMAKER), answer(False, PACEMAKER), engine="pacemaker"), fencing=True
    )
    assert found.problems == ()
    assert found.nodes[0].links == {"0": "connected"}
    assert found.nodes[0].sees_peer == "active"


def test_what_is_not_installed_is_not_missed(ask: Ask) -> None:
    gone = unit_properties("inactive", "", "not-found")
    found = pair.query_pair_status(ask(answer(True, units=units(4, gone))))
    assert found.problems == ()
    assert "opennebula-gate.service" not in found.nodes[0].units


#: Both nodes' answers, the other one's power, and what is wrong.
TROUBLES = [
    (ACTIVE, SILENT, "control2 does not answer: Connection refused"),
    (ACTIVE, ACTIVE, "both nodes have the VIP or volumes of the HA pair"),
    (STANDBY, STANDBY, "the services run on no node"),
    (answer(True, volume_database="Primary StandAlone UpToDate/DUnknown mounted"), STANDBY,
     "refuses the other copy"),
    (answer(True, volume_database="Primary WFConnection UpToDate/DUnknown mounted"), STANDBY,
     "is WFConnection"),
    (ACTIVE, answer(False, volume_database="Secondary Connected Inconsistent/UpToDate"),
     "copy of database is Inconsistent"),
    (answer(True, link_eno2="dead"), STANDBY, "the link eno2 is dead"),
    (ACTIVE, answer(False, units=units(0, unit_properties("activating"), active=False)),
     "waits for the other"),
    (ACTIVE, answer(False, units=units(0, unit_properties("failed"), active=False)),
     "engine does not run (failed)"),
    (ACTIVE, answer(False, units=units(0, unit_properties("active"), active=False)),
     "control2 has wrong settings for the next boot; run: systemctl enable heartbeat"),
    (ACTIVE, answer(False, peer="dead"), "sees the other node as dead"),
    (ACTIVE, answer(False, units=units(1, unit_properties("active"), active=False)), (
"mariadb.service runs"
)),
    (answer(True, units=units(1, unit_properties("failed"))), STANDBY, "mariadb.service is failed"),
    (answer(True, units=units(1, unit_properties("active", "enabled"))), STANDBY,
     "control1 has wrong settings for the next boot; run: systemctl disable mariadb.service"),
    (answer(True, notes="alone"), STANDBY, "control1 runs without the other node: set with"),
    (answer(True, notes="alone\npeer-is-off"), STANDBY,
     "control1 assumes the other node is off, even if fencing fails: set with b2ct-ha-alone"),
]  # fmt: skip


@pytest.mark.parametrize(("one", "two", "problem"), TROUBLES)
def test_status_and_verify_find_the_same_trouble(
    ask: Ask, one: CommandResult, two: CommandResult, problem: str
) -> None:
    found = pair.query_pair_status(ask(one, two), fencing=True)
    assert any(problem in line for line in found.problems), found.problems
    assert failures(checks.test_pair, pair.CHECKS, found) == "\n".join(found.problems)
    with pytest.raises(B2ctError, match="not ready for a switch"):
        switch.refuse_unless_ready(found, None)


ENGINES = {
    "heartbeat": {
        "cl_status": "case $* in rscstatus) echo all ;; 'nodestatus control2') echo active ;;"
        " 'hblinkstatus control2 eno'[12]) echo up ;; *) exit 1 ;; esac",
    },
    "pacemaker": {
        "crm_mon": f"echo '{cluster()}'",
        "cibadmin": "echo '<constraints/>'",
        "corosync-cfgtool": f"printf '%s' '{PACEMAKER['links']}'",
    },
}


@pytest.mark.parametrize("engine", ENGINES)
def test_the_question_is_answered_by_a_shell(ask: Ask, tmp_path: Path, engine: str) -> None:
    """With stand-ins for all programs it gives what is read."""
    shown_units = "\n".join(
        [unit_properties("active", "enabled"), *[unit_properties("active")] * len(UNITS)]
    )
    programs = ENGINES[engine] | {
        "drbdadm": "case $1 in role) echo Primary ;; cstate) echo Connected ;;"
        " dstate) echo UpToDate/UpToDate ;; esac",
        "mountpoint": "[ \"$*\" = '-q /var/lib/mysql' ]",
        "ip": "[ \"$*\" = '-oneline address show to 10.20.0.5' ] && echo '2: eno1 inet 10.20.0.5'",
        "systemctl": f"[ $# = {len(UNITS) + 3} ] && printf '%s' '{shown_units}'",
    }
    nodes = ask(engine=engine)
    answer = run_with_fake_programs(status_script(nodes, "control1"), tmp_path, programs)
    node = parse_node_status(nodes, "control1", answer)
    assert (node.engine, node.sees_peer, node.active, node.boot) == ("active", "active", True, ())
    assert set(node.units.values()) == {"active"} and len(node.units) == len(UNITS)
    assert set(node.links.values()) <= {"up", "connected"} and node.links
    assert node.volumes["database"].peer_disk == "UpToDate"


def test_fencing_that_fails_is_told_where_it_is_asked_for(ask: Ask) -> None:
    asked = ask(power=CommandResult(1, "b2ct-fence: control2: status by fence_ipmilan failed"))
    assert pair.query_pair_status(asked).problems == ()
    found = pair.query_pair_status(asked, fencing=True)
    assert found.problems[0].startswith("control1 cannot fence the other node: b2ct-fence:")
    assert failures(checks.test_pair, pair.CHECKS, found) == "\n".join(found.problems)


@pytest.mark.parametrize(
    ("listing", "seen"),
    [
        (cluster(), "active"),
        (cluster(two='online="true" pending="true"'), "dead"),
        (cluster(two='online="false" pending="false"'), "dead"),
        ("", "unknown"),
    ],
)
def test_pacemaker_s_peer_is_seen_where_its_controller_has_joined(
    ask: Ask, listing: str, seen: str
) -> None:
    one = answer(True, {**PACEMAKER, "cluster": listing})
    found = pair.query_pair_status(ask(one, answer(False, PACEMAKER), engine="pacemaker"))
    assert found.nodes[0].sees_peer == seen


def test_a_switch_to_where_the_services_are_is_refused(nodes: PairNodes) -> None:
    found = pair.query_pair_status(nodes)
    with pytest.raises(B2ctError, match="already on control1"):
        switch.refuse_unless_ready(found, "control1")
    with pytest.raises(B2ctError, match="not a node of the HA pair"):
        switch.refuse_unless_ready(found, "node1")


def test_both_engines_have_a_command_that_moves(ask: Ask) -> None:
    assert switch.hand_over_command(ask(), "control2") == "/usr/share/heartbeat/hb_standby all"
    assert "--move --node control2" in switch.hand_over_command(ask(engine="pacemaker"), "control2")


def test_the_gap_is_the_longest_silence_after_the_strike() -> None:
    times = [(1, 10.0), (2, 15.0), (3, 15.1), (4, 15.2), (5, 45.2), (6, 45.3)]
    assert drill._longest_gap(times, 3) == (15.2, 45.2)


def test_lost_records_are_told() -> None:
    report = drill.DrillReport("power", "a", "b", 5, (3, 4), (6,), 31.5, {"fenced": 22.0}, 80.0)
    assert not report.good
    words = report.as_text()
    assert "2 WERE LOST: 3, 4" in words
    assert "1 were sent and got no answer" in words
    assert report.as_json()["lost"] == [3, 4]
    whole = drill.DrillReport("power", "a", "b", 5, (), (), 30.5)
    assert "none was lost" in whole.as_text()
    assert "2 drills: outage from 30.5 s to" in drill.summarize_outages([report, whole])


STEPS = ["detected", "fenced", "promoting", "mounting", "address", "starting"]
JOURNAL = """\
1000.1 control2 heartbeat[412]: [412]: WARN: node control1: is dead
1001.0 control2 b2ct-fence[999]: control1 is off (level 1: fence_ipmilan)
1001.9 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/drbddisk database start
1003.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-agent Filesystem /dev/drbd0 /m ext4 start
1004.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-agent IPaddr2 10.20.0.5/24 start
1005.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-unit mariadb.service start
1006.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-unit opennebula.service start
"""  # noqa: E501 - as the journal writes it


def test_the_steps_are_read_from_the_journal() -> None:
    found = drill.parse_phases(JOURNAL, HaEngine.HEARTBEAT, 980.0)
    assert list(found) == STEPS
    assert found["detected"] == pytest.approx(20.1)
    assert found["starting"] == pytest.approx(25.0)
    assert drill.parse_phases(JOURNAL, HaEngine.HEARTBEAT, 2000.0) == {}


PACEMAKER_JOURNAL = """\
994.5 control2 pacemaker-attrd[285]:  notice: Node control1 state is now lost
1001.1 control2 pacemaker-fenced[283]:  notice: Operation 'reboot' targeting control1 by control2: OK
1003.0 control2 pacemaker-controld[287]:  notice: Requesting local execution of promote operation for b2ct-drbd-database on control2
1004.0 control2 pacemaker-controld[287]:  notice: Requesting local execution of start operation for b2ct-fs-database on control2
1005.0 control2 pacemaker-controld[287]:  notice: Requesting local execution of start operation for b2ct-address on control2
1006.0 control2 pacemaker-controld[287]:  notice: Requesting local execution of start operation for b2ct-unit-mariadb on control2
1007.0 control2 pacemaker-controld[287]:  notice: Result of start operation for b2ct-unit-mariadb on control2: ok
1009.0 control2 pacemaker-controld[287]:  notice: Result of start operation for b2ct-unit-opennebula on control2: ok
"""  # noqa: E501 - as the journal writes it


def test_pacemaker_s_steps_are_read_from_the_journal() -> None:
    found = drill.parse_phases(PACEMAKER_JOURNAL, HaEngine.PACEMAKER, 980.0)
    assert list(found) == [*STEPS, "complete"]
    assert found["starting"] == pytest.approx(26.0)
    assert found["complete"] == pytest.approx(29.0), "the last one counts"


def test_a_recorder_goes_through_the_address(
    nodes: PairNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, "_ssh_answers", lambda *_: False)
    monkeypatch.setattr(
        PairNodes,
        "run_each",
        lambda *_a, **_k: {"control1": CommandResult(0, "ssh-ed25519 AAAA root@x")},
    )
    argv, typed = recorder._writer_command(nodes, "control2", "drill-1")
    assert argv[0] == "ssh" and typed is None
    assert "10.20.0.5" in argv
    assert argv.index("StrictHostKeyChecking=yes") < argv.index("10.20.0.5")
    assert any(word.startswith("ProxyCommand=ssh ") and "10.20.0.5 22 16" in word for word in argv)
    assert (nodes.sockets / "known_hosts").read_text() == "b2ct-pair ssh-ed25519 AAAA\n"


@pytest.mark.parametrize(("word", "there"), [(b"SSH-2.0-x\r\n", True), (b"", False)])
def test_an_address_is_reached_where_ssh_answers(word: bytes, there: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as door:

        def answer() -> None:
            link = door.accept()[0]
            link.sendall(word)
            link.close()

        thread = threading.Thread(target=answer, daemon=True)
        thread.start()
        assert recorder._ssh_answers("127.0.0.1", door.getsockname()[1]) is there
        thread.join()


def test_the_relay_waits_until_ssh_answers() -> None:
    """Nobody, then one that is silent at once, then an echo: the words sent first arrive."""
    with socket.create_server(("127.0.0.1", 0)) as first:
        port = first.getsockname()[1]
    argv = [
        sys.executable,
        "-c",
        recorder._RELAY_PROGRAM,
        "127.0.0.1",
        str(port),
        "16",
        recorder._CONNECTED_MARKER,
    ]
    with subprocess.Popen(
        argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as relay:
        assert relay.stdin and relay.stdout
        relay.stdin.write(b"first\n")
        relay.stdin.flush()
        time.sleep(0.5)
        with socket.create_server(("127.0.0.1", port)) as door:
            door.accept()[0].close()
            link = door.accept()[0]
            with link, link.makefile("rwb") as words:
                words.write(b"SSH-2.0-x\n")
                words.flush()
                assert relay.stdout.readline() == b"SSH-2.0-x\n"
                assert words.readline() == b"first\n"
                relay.stdin.write(b"second\n")
                relay.stdin.flush()
                assert words.readline() == b"second\n"
        assert relay.wait(10) == 0, "it ends with the other side"
        assert relay.stderr
        assert relay.stderr.read().decode() == recorder._CONNECTED_MARKER, "told when it was there"


def test_the_relay_ends_with_its_ssh() -> None:
    with socket.create_server(("127.0.0.1", 0)) as first:
        port = first.getsockname()[1]
    argv = [
        sys.executable,
        "-c",
        recorder._RELAY_PROGRAM,
        "127.0.0.1",
        str(port),
        "16",
        recorder._CONNECTED_MARKER,
    ]
    done = subprocess.run(argv, input=b"", capture_output=True, timeout=LONG_TIMEOUT_S, check=True)
    assert done.stdout == b""


def test_pacemaker_moves_and_forgets_why(ask: Ask) -> None:
    """crm_resource does one action a call; what --move leaves behind is taken away."""
    command = switch.hand_over_command(ask(engine="pacemaker"), "control2")
    calls = [part.strip() for part in command.split(";")]
    assert calls[0] == "crm_resource --resource b2ct-services --move --node control2 || exit"
    assert calls[1] == "crm_resource --wait --timeout=600"
    assert "crm_resource --resource b2ct-services --clear" in calls
    assert calls[-1] == "exit $code"


CONSTRAINTS = """\
<constraints>
  <rsc_location id="location-b2ct-services-control1" rsc="b2ct-services" node="control1" score="9"/>
  <rsc_location rsc="b2ct-drbd-database-clone" id="drbd-fence-by-handler-database-b2ct-drbd">
    <rule role="Master" score="-INFINITY" id="drbd-fence-by-handler-database-rule-b2ct-drbd">
      <expression attribute="#uname" operation="ne" value="control1" id="drbd-fence-by-expr"/>
    </rule>
  </rsc_location>
</constraints>
"""


@pytest.mark.parametrize(("constraints", "barred"), [(CONSTRAINTS, True), ("", False)])
def test_a_node_that_drbd_keeps_out_is_told(ask: Ask, constraints: str, barred: bool) -> None:
    both = [answer(active, {**PACEMAKER, "constraints": constraints}) for active in (True, False)]
    found = pair.query_pair_status(ask(*both, engine="pacemaker"))
    assert [node.barred for node in found.nodes] == [False, barred]
    assert any("control2 cannot take over" in problem for problem in found.problems) is barred
    assert failures(checks.test_pair, pair.CHECKS, found) == "\n".join(found.problems)


def test_a_drill_that_takes_a_node_down_needs_consent(tmp_path: Path) -> None:
    from click.testing import CliRunner

    from b2ct.cli import main

    (tmp_path / "site.yml").write_text(SITE)
    done: Any = CliRunner().invoke(main, ["ha", "drill", str(tmp_path), "--kind", "power"])
    assert done.exit_code == 2
    assert "add --consent" in done.output
