"""The running HA pair: parsing its status, refusing a switchover, and evaluating a drill."""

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


def crm_mon_xml(
    control1: str = 'online="true"', control2: str = 'online="true" pending="false"'
) -> str:
    """Return the XML of ``crm_mon`` for two nodes with these attributes."""
    node_elements = f'<node name="control1" {control1}/><node name="control2" {control2}/>'
    return f"<pacemaker-result><nodes>{node_elements}</nodes></pacemaker-result>"


PACEMAKER_OUTPUTS = {
    "cluster": crm_mon_xml(),
    "constraints": "<constraints/>",
    "links": "Local node ID 1, transport knet\n"
    "LINK ID 0 udp\n\taddr\t= 10.40.0.11\n\tstatus:\n"
    "\t\tnodeid:          1:\tlocalhost\n\t\tnodeid:          2:\tconnected\n",
}


def unit_states(position: int, state: str, *, active: bool = True) -> str:
    """Return a node's ``systemctl show`` output, with one unit's block replaced by ``state``.

    Position 0 is the cluster engine, and the services in ``UNITS`` follow. ``active`` says whether
    the other services run.
    """
    blocks = [
        unit_properties("active", "enabled"),
        *[unit_properties("active" if active else "inactive")] * len(UNITS),
    ]
    blocks[position] = state
    return "\n".join(blocks)


STANDBY = answer(False)
UNREACHABLE = CommandResult(-1, "", "Connection refused")
POWER_ON = CommandResult(0, "on")


class ScriptedNodes(PairNodes):
    """An HA pair whose nodes return a fixed result for every command, and another for fencing."""

    def __init__(
        self, site: Site, folder: Path, answers: Sequence[CommandResult], power: CommandResult
    ) -> None:
        connections = {name: Connection(name) for name in site.ha_nodes}
        super().__init__(site, connections, folder)
        object.__setattr__(self, "answers", dict(zip(site.ha_nodes, answers, strict=True)))
        object.__setattr__(self, "power", power)

    def run(self, name: str, command: str, *args: str, **_: object) -> CommandResult:
        return self.power if "b2ct-fence" in command else self.answers[name]


MakePair = Callable[..., ScriptedNodes]


@pytest.fixture
def make_pair(tmp_path: Path) -> MakePair:
    """Return a factory for an HA pair whose two nodes give the specified status outputs."""

    def build(
        control1: CommandResult = ACTIVE,
        control2: CommandResult = STANDBY,
        power: CommandResult = POWER_ON,
        engine: str = "heartbeat",
    ) -> ScriptedNodes:
        text = SITE.replace("ha:\n", f"ha:\n  engine: {engine}\n")
        (tmp_path / "site.yml").write_text(text)
        return ScriptedNodes(load_site(tmp_path), tmp_path, (control1, control2), power)

    return build


@pytest.fixture
def healthy_pair(make_pair: MakePair) -> PairNodes:
    return make_pair()


def test_healthy_heartbeat_pair_has_no_problems_and_may_switch(make_pair: MakePair) -> None:
    status = pair.query_pair_status(make_pair(), fencing=True)
    assert status.problems == ()
    assert status.active is not None and status.active.name == "control1"
    assert status.as_json()["nodes"]["control2"]["volumes"]["database"]["role"] == "Secondary"
    assert "10.20.0.5 is on control1" in status.as_text()
    assert "links: eno2 up, eno1 up" in status.as_text()
    active, standby = switch.refuse_unless_ready(status, None)
    assert (active.name, standby.name) == ("control1", "control2")


def test_healthy_pacemaker_pair_has_no_problems(make_pair: MakePair) -> None:
    status = pair.query_pair_status(
        make_pair(
            answer(True, PACEMAKER_OUTPUTS), answer(False, PACEMAKER_OUTPUTS), engine="pacemaker"
        ),
        fencing=True,
    )
    assert status.problems == ()
    assert status.nodes[0].links == {"0": "connected"}
    assert status.nodes[0].sees_peer == "active"


def test_unit_that_is_not_installed_is_not_a_problem(make_pair: MakePair) -> None:
    """The unit at position 4, opennebula-gate, is missing on the active node."""
    not_installed = unit_properties("inactive", "", "not-found")
    status = pair.query_pair_status(make_pair(answer(True, units=unit_states(4, not_installed))))
    assert status.problems == ()
    assert "opennebula-gate.service" not in status.nodes[0].units


#: The status outputs of control1 and control2, and the expected problem.
UNHEALTHY_CASES = [
    (ACTIVE, UNREACHABLE, "control2 does not answer: Connection refused"),
    (ACTIVE, ACTIVE, "both nodes have the VIP or volumes of the HA pair"),
    (STANDBY, STANDBY, "the services run on no node"),
    (answer(True, volume_database="Primary StandAlone UpToDate/DUnknown mounted"), STANDBY,
     "refuses the other copy"),
    (answer(True, volume_database="Primary WFConnection UpToDate/DUnknown mounted"), STANDBY,
     "is WFConnection"),
    (ACTIVE, answer(False, volume_database="Secondary Connected Inconsistent/UpToDate"),
     "copy of database is Inconsistent"),
    (answer(True, link_eno2="dead"), STANDBY, "the link eno2 is dead"),
    (ACTIVE, answer(False, units=unit_states(0, unit_properties("activating"), active=False)),
     "waits for the other"),
    (ACTIVE, answer(False, units=unit_states(0, unit_properties("failed"), active=False)),
     "engine does not run (failed)"),
    (ACTIVE, answer(False, units=unit_states(0, unit_properties("active"), active=False)),
     "control2 has wrong settings for the next boot; run: systemctl enable heartbeat"),
    (ACTIVE, answer(False, peer="dead"), "sees the other node as dead"),
    (ACTIVE, answer(False, units=unit_states(1, unit_properties("active"), active=False)),
     "mariadb.service runs"),
    (answer(True, units=unit_states(1, unit_properties("failed"))), STANDBY,
     "mariadb.service is failed"),
    (answer(True, units=unit_states(1, unit_properties("active", "enabled"))), STANDBY,
     "control1 has wrong settings for the next boot; run: systemctl disable mariadb.service"),
    (answer(True, notes="alone"), STANDBY, "control1 runs without the other node: set with"),
    (answer(True, notes="alone\npeer-is-off"), STANDBY,
     "control1 assumes the other node is off, even if fencing fails: set with b2ct-ha-alone"),
]  # fmt: skip


@pytest.mark.parametrize(("control1", "control2", "problem"), UNHEALTHY_CASES)
def test_status_verify_and_switch_all_detect_an_unhealthy_pair(
    make_pair: MakePair, control1: CommandResult, control2: CommandResult, problem: str
) -> None:
    """Each case has the canned status output of both nodes, and a part of the problem found."""
    status = pair.query_pair_status(make_pair(control1, control2), fencing=True)
    assert any(problem in line for line in status.problems), status.problems
    assert failures(checks.test_pair, pair.CHECKS, status) == "\n".join(status.problems)
    with pytest.raises(B2ctError, match="not ready for a switch"):
        switch.refuse_unless_ready(status, None)


ENGINE_MOCKS = {
    "heartbeat": {
        "cl_status": "case $* in rscstatus) echo all ;; 'nodestatus control2') echo active ;;"
        " 'hblinkstatus control2 eno'[12]) echo up ;; *) exit 1 ;; esac",
    },
    "pacemaker": {
        "crm_mon": f"echo '{crm_mon_xml()}'",
        "cibadmin": "echo '<constraints/>'",
        "corosync-cfgtool": f"printf '%s' '{PACEMAKER_OUTPUTS['links']}'",
    },
}


@pytest.mark.parametrize("engine", ENGINE_MOCKS)
def test_status_script_run_in_real_shell_yields_parsable_output(
    make_pair: MakePair, tmp_path: Path, engine: str
) -> None:
    """Run the real status script with mocks of all programs that it calls, and parse its output."""
    systemctl_output = "\n".join(
        [unit_properties("active", "enabled"), *[unit_properties("active")] * len(UNITS)]
    )
    programs = ENGINE_MOCKS[engine] | {
        "drbdadm": "case $1 in role) echo Primary ;; cstate) echo Connected ;;"
        " dstate) echo UpToDate/UpToDate ;; esac",
        "mountpoint": "[ \"$*\" = '-q /var/lib/mysql' ]",
        "ip": "[ \"$*\" = '-oneline address show to 10.20.0.5' ] && echo '2: eno1 inet 10.20.0.5'",
        "systemctl": f"[ $# = {len(UNITS) + 3} ] && printf '%s' '{systemctl_output}'",
    }
    nodes = make_pair(engine=engine)
    result = run_with_fake_programs(status_script(nodes, "control1"), tmp_path, programs)
    node = parse_node_status(nodes, "control1", result)
    assert (node.engine, node.sees_peer, node.active, node.boot) == ("active", "active", True, ())
    assert set(node.units.values()) == {"active"} and len(node.units) == len(UNITS)
    assert set(node.links.values()) <= {"up", "connected"} and node.links
    assert node.volumes["database"].peer_disk == "UpToDate"


def test_broken_fencing_is_reported_only_if_fencing_is_checked(make_pair: MakePair) -> None:
    pair_nodes = make_pair(
        power=CommandResult(1, "b2ct-fence: control2: status by fence_ipmilan failed")
    )
    assert pair.query_pair_status(pair_nodes).problems == ()
    status = pair.query_pair_status(pair_nodes, fencing=True)
    assert status.problems[0].startswith("control1 cannot fence the other node: b2ct-fence:")
    assert "IPMI over LAN may be off" in status.problems[0]
    assert failures(checks.test_pair, pair.CHECKS, status) == "\n".join(status.problems)


@pytest.mark.parametrize(
    ("cluster_xml", "expected"),
    [
        (crm_mon_xml(), "active"),
        (crm_mon_xml(control2='online="true" pending="true"'), "dead"),
        (crm_mon_xml(control2='online="false" pending="false"'), "dead"),
        ("", "unknown"),
    ],
)
def test_pacemaker_peer_is_active_only_if_online_and_not_pending(
    make_pair: MakePair, cluster_xml: str, expected: str
) -> None:
    control1 = answer(True, {**PACEMAKER_OUTPUTS, "cluster": cluster_xml})
    status = pair.query_pair_status(
        make_pair(control1, answer(False, PACEMAKER_OUTPUTS), engine="pacemaker")
    )
    assert status.nodes[0].sees_peer == expected


def test_switch_to_active_node_or_to_non_member_is_refused(healthy_pair: PairNodes) -> None:
    status = pair.query_pair_status(healthy_pair)
    with pytest.raises(B2ctError, match="already on control1"):
        switch.refuse_unless_ready(status, "control1")
    with pytest.raises(B2ctError, match="not a node of the HA pair"):
        switch.refuse_unless_ready(status, "node1")


def test_heartbeat_and_pacemaker_each_have_a_switchover_command(make_pair: MakePair) -> None:
    assert (
        switch.hand_over_command(make_pair(), "control2") == "/usr/share/heartbeat/hb_standby all"
    )
    assert "--move --node control2" in switch.hand_over_command(
        make_pair(engine="pacemaker"), "control2"
    )


def test_drill_outage_is_longest_gap_between_records_after_failure() -> None:
    """A failover drill measures the outage as the longest pause in a client's writes.

    The pairs are (record number, time), and the failure is injected at record 3.
    """
    times = [(1, 10.0), (2, 15.0), (3, 15.1), (4, 15.2), (5, 45.2), (6, 45.3)]
    assert drill._longest_gap(times, 3) == (15.2, 45.2)


def test_drill_report_lists_lost_and_unanswered_records() -> None:
    """In the first failover drill, records 3 and 4 were lost, and record 6 got no answer."""
    report = drill.DrillReport("power", "a", "b", 5, (3, 4), (6,), 31.5, {"fenced": 22.0}, 80.0)
    assert not report.good
    text = report.as_text()
    assert "2 WERE LOST: 3, 4" in text
    assert "1 were sent and got no answer" in text
    assert report.as_json()["lost"] == [3, 4]
    lossless_report = drill.DrillReport("power", "a", "b", 5, (), (), 30.5)
    assert "none was lost" in lossless_report.as_text()
    assert "2 drills: outage from 30.5 s to" in drill.summarize_outages([report, lossless_report])


FAILOVER_PHASES = ["detected", "fenced", "promoting", "mounting", "address", "starting"]
HEARTBEAT_JOURNAL = """\
1000.1 control2 heartbeat[412]: [412]: WARN: node control1: is dead
1001.0 control2 b2ct-fence[999]: control1 is off (level 1: fence_ipmilan)
1001.9 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/drbddisk database start
1003.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-agent Filesystem /dev/drbd0 /m ext4 start
1004.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-agent IPaddr2 10.20.0.5/24 start
1005.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-unit mariadb.service start
1006.0 control2 ResourceManager(default)[1]: info: Running /etc/ha.d/resource.d/b2ct-unit opennebula.service start
"""  # noqa: E501 - as the journal writes it


def test_heartbeat_failover_phases_are_read_from_the_journal() -> None:
    """Phase times are seconds since the given start, and earlier journal lines are ignored."""
    phases = drill.parse_phases(HEARTBEAT_JOURNAL, HaEngine.HEARTBEAT, 980.0)
    assert list(phases) == FAILOVER_PHASES
    assert phases["detected"] == pytest.approx(20.1)
    assert phases["starting"] == pytest.approx(25.0)
    assert drill.parse_phases(HEARTBEAT_JOURNAL, HaEngine.HEARTBEAT, 2000.0) == {}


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


def test_pacemaker_failover_phases_are_read_from_the_journal() -> None:
    """Phase times are seconds since 980. The failover is complete when the last unit starts."""
    phases = drill.parse_phases(PACEMAKER_JOURNAL, HaEngine.PACEMAKER, 980.0)
    assert list(phases) == [*FAILOVER_PHASES, "complete"]
    assert phases["starting"] == pytest.approx(26.0)
    assert phases["complete"] == pytest.approx(29.0), "the last one counts"


def test_recorder_reaches_the_vip_via_proxy_with_pinned_host_key(
    healthy_pair: PairNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The drill's writing client uses a ProxyCommand if the workstation cannot reach the VIP.

    The proxy's arguments are the VIP, the port and an idle timeout in seconds. The nodes' host keys
    are pinned under the alias b2ct-pair.
    """
    monkeypatch.setattr(recorder, "_ssh_answers", lambda *_: False)
    monkeypatch.setattr(
        PairNodes,
        "run_each",
        lambda *_a, **_k: {"control1": CommandResult(0, "ssh-ed25519 AAAA root@x")},
    )
    argv, stdin = recorder._writer_command(healthy_pair, "control2", "drill-1")
    assert argv[0] == "ssh" and stdin is None
    assert "10.20.0.5" in argv
    assert argv.index("StrictHostKeyChecking=yes") < argv.index("10.20.0.5")
    assert any(
        argument.startswith("ProxyCommand=ssh ") and "10.20.0.5 22 16" in argument
        for argument in argv
    )
    assert (healthy_pair.sockets / "known_hosts").read_text() == "b2ct-pair ssh-ed25519 AAAA\n"


@pytest.mark.parametrize(("banner", "is_reachable"), [(b"SSH-2.0-x\r\n", True), (b"", False)])
def test_address_is_reachable_only_if_it_sends_an_ssh_banner(
    banner: bytes, is_reachable: bool
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def send_banner() -> None:
            connection = listener.accept()[0]
            connection.sendall(banner)
            connection.close()

        thread = threading.Thread(target=send_banner, daemon=True)
        thread.start()
        assert recorder._ssh_answers("127.0.0.1", listener.getsockname()[1]) is is_reachable
        thread.join()


def test_relay_retries_until_ssh_answers_and_loses_no_input() -> None:
    """The relay, the drill's ssh ProxyCommand, reconnects until it gets an ssh banner.

    The port first refuses, then closes at once, and then answers. Input sent in the meantime still
    arrives. The argument 16 is the relay's idle timeout.
    """
    with socket.create_server(("127.0.0.1", 0)) as port_finder:
        port = port_finder.getsockname()[1]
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
        with socket.create_server(("127.0.0.1", port)) as listener:
            listener.accept()[0].close()
            connection = listener.accept()[0]
            with connection, connection.makefile("rwb") as stream:
                stream.write(b"SSH-2.0-x\n")
                stream.flush()
                assert relay.stdout.readline() == b"SSH-2.0-x\n"
                assert stream.readline() == b"first\n"
                relay.stdin.write(b"second\n")
                relay.stdin.flush()
                assert stream.readline() == b"second\n"
        assert relay.wait(10) == 0, "it ends with the other side"
        assert relay.stderr
        assert relay.stderr.read().decode() == recorder._CONNECTED_MARKER, "told when it was there"


def test_waiting_relay_exits_when_its_stdin_is_closed() -> None:
    """The drill's ssh ProxyCommand stops retrying a closed port once ssh has gone."""
    with socket.create_server(("127.0.0.1", 0)) as port_finder:
        port = port_finder.getsockname()[1]
    argv = [
        sys.executable,
        "-c",
        recorder._RELAY_PROGRAM,
        "127.0.0.1",
        str(port),
        "16",
        recorder._CONNECTED_MARKER,
    ]
    result = subprocess.run(
        argv, input=b"", capture_output=True, timeout=LONG_TIMEOUT_S, check=True
    )
    assert result.stdout == b""


def test_pacemaker_switch_moves_waits_and_clears_the_constraint(make_pair: MakePair) -> None:
    """crm_resource does one action per call; ``--clear`` removes the constraint of ``--move``."""
    command = switch.hand_over_command(make_pair(engine="pacemaker"), "control2")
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
def test_node_barred_by_drbd_fence_constraint_is_reported(
    make_pair: MakePair, constraints: str, barred: bool
) -> None:
    """DRBD's fence handler has left a constraint that lets only control1 become primary."""
    outputs = [
        answer(active, {**PACEMAKER_OUTPUTS, "constraints": constraints})
        for active in (True, False)
    ]
    status = pair.query_pair_status(make_pair(*outputs, engine="pacemaker"))
    assert [node.barred for node in status.nodes] == [False, barred]
    assert any("control2 cannot take over" in problem for problem in status.problems) is barred
    assert failures(checks.test_pair, pair.CHECKS, status) == "\n".join(status.problems)


def test_power_drill_needs_consent(tmp_path: Path) -> None:
    from click.testing import CliRunner

    from b2ct.cli import main

    (tmp_path / "site.yml").write_text(SITE)
    result: Any = CliRunner().invoke(main, ["ha", "drill", str(tmp_path), "--kind", "power"])
    assert result.exit_code == 2
    assert "add --consent" in result.output


def test_fence_device_that_reports_a_running_peer_as_off_is_a_problem(make_pair):
    status = pair.query_pair_status(make_pair(power=CommandResult(2, "off")), fencing=True)
    assert status.problems[0].endswith("reports that it is off, although it runs")


def test_power_drill_names_the_fence_program_with_its_path(make_pair, monkeypatch):
    """On Enterprise Linux, sudo's PATH lacks /usr/local/sbin."""
    commands = []
    monkeypatch.setattr(
        ScriptedNodes,
        "run",
        lambda _self, _name, command, **_: commands.append(command) or POWER_ON,
    )
    drill._cut_power(make_pair(), "control1", "control2")
    assert commands[0] == "/usr/local/sbin/b2ct-fence control1 off"
