"""Tests of the scripts that DRBD and Heartbeat call, from the roles drbd and pair_heartbeat.

The programs that these scripts call are fakes.
"""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from b2ct.maintain.switching.alone import OUTDATED_ANSWER
from tests.support.clusters.drbd import ROLE, rendered
from tests.support.waiting import until

STONITH_PLUGIN = ROLE.parent / "pair_heartbeat/templates/usr/lib/stonith/plugins/external/b2ct.j2"
RESOURCE_AGENT = ROLE.parent / "pair_heartbeat/templates/etc/ha.d/resource.d/b2ct-agent.j2"
HA_ALONE_SCRIPT = ROLE.parent / "pair_heartbeat/templates/usr/local/sbin/b2ct-ha-alone.j2"
HA_WAIT_SCRIPT = ROLE.parent / "pair_heartbeat/templates/usr/local/sbin/b2ct-ha-wait.j2"
HA_ALONE_UNIT = ROLE.parent / "pair_heartbeat/templates/etc/systemd/system/b2ct-ha-alone.service.j2"
DRBDADM_WRAPPER = ROLE.parent / "pair_heartbeat/templates/usr/local/lib/b2ct-ha/drbdadm.j2"
NODES = [
    {"name": "control1.example.org", "host": "control1", "address": "10.0.0.1"},
    {"name": "control2.example.org", "host": "control2", "address": "10.0.0.2"},
]
#: Prints the node names that DRBD's handlers rely on.
FAKE_HANDLER = """\
#!/bin/bash
echo "$(uname -n) ${DRBD_NODE_ID_0-} ${DRBD_NODE_ID_1-} ${DRBD_PEER-} $(uname -s)"
exit 4
"""


def test_drbd_unit_starts_after_its_backing_devices() -> None:
    disks = ["/dev/b2ct/database", "/dev/data-1/images+old"]
    variables = {"__drbd_resources": [{"disk": disk} for disk in disks], "ansible_managed": ""}
    drop_in = rendered(ROLE / "templates/etc/systemd/system/backing-devices.conf.j2", variables)
    for unit in ("dev-b2ct-database.device", r"dev-data\x2d1-images\x2bold.device"):
        assert f"\nWants={unit}\nAfter={unit}\n" in drop_in


@pytest.mark.parametrize(
    ("local_node", "peer_fqdn"), [("control1", ""), ("control2", "control1.example.org")]
)
def test_handler_wrapper_translates_fqdns_to_pacemaker_node_names(
    tmp_path: Path, local_node: str, peer_fqdn: str
) -> None:
    """DRBD knows the nodes by FQDN, but Pacemaker knows them by short name.

    The fake handler prints ``uname -n``, both node names, DRBD_PEER (set only by DRBD 8.4) and
    ``uname -s``, and exits with 4.
    """
    program = tmp_path / "crm-fence-peer.9.sh"
    program.write_text(FAKE_HANDLER)
    program.chmod(0o755)
    variables = {
        "drbd_nodes": NODES,
        "inventory_hostname": local_node,
        "__drbd_peer": next(node for node in NODES if node["host"] != local_node),
        "ansible_managed": "managed",
    }
    script = rendered(ROLE / "templates/usr/local/sbin/b2ct-drbd-cluster.j2", variables)
    script = script.replace("/usr/lib/drbd/", f"{tmp_path}/")
    result = subprocess.run(
        ["bash", "-c", script, "b2ct-drbd-cluster", program.name],
        env={
            "PATH": "/usr/bin:/bin",
            "DRBD_NODE_ID_0": "control1.example.org",
            "DRBD_NODE_ID_1": "control2.example.org",
            "DRBD_PEER": peer_fqdn,
        },
        capture_output=True,
        text=True,
        check=False,
    )
    peer_name = "control1" if peer_fqdn else ""
    assert result.stdout == f"{local_node} control1 control2 {peer_name} Linux\n", result.stderr
    assert result.returncode == 4, "DRBD judges by the exit code"


@pytest.mark.parametrize("family", ["Debian", "RedHat"])
def test_every_pacemaker_handler_runs_through_b2ct_drbd_cluster(family: str) -> None:
    handlers = yaml.safe_load((ROLE / f"vars/{family}.yml").read_text())[
        "__drbd_handlers_pacemaker"
    ]
    assert len(handlers) == 2
    for command in handlers.values():
        assert shlex.split(command)[0] == "/usr/local/sbin/b2ct-drbd-cluster"


@dataclass
class StandbyNode:
    """A simulated HA node whose peer is control1, with fakes for the programs it calls.

    DRBD's fence-peer handler exits with 7 if the peer is fenced, and with 4 if the peer's replica
    is outdated.
    """

    folder: Path

    def fake_program(self, program: str, exit_code: int, output: str = "") -> None:
        """Install a fake program that logs its call, prints ``output`` and exits."""
        file = self.folder / program
        file.write_text(
            f'#!/bin/sh\necho "{program} $*" >> {self.folder}/calls\n'
            f'echo "{output}"\nexit {exit_code}\n'
        )
        file.chmod(0o755)

    def set_drbd_state(
        self, role: str, state: str, state_after_outdate: str = "", connected_polls: int = 0
    ) -> None:
        """Install a fake drbdadm that reports this role and disk state.

        ``state_after_outdate`` is the disk state after ``drbdadm outdate``. ``connected_polls`` is
        how many times ``cstate`` reports Connected before DRBD notices the lost connection.
        """
        file = self.folder / "drbdadm"
        file.write_text(
            f"""#!/bin/bash
state={self.folder}/state
case $1 in
    role) echo {role} ;;
    dstate) cat $state ;;
    cstate)
        echo x >> {self.folder}/asked
        [ $(wc -l < {self.folder}/asked) -gt {connected_polls} ] \
&& echo WFConnection || echo Connected
        ;;
    *)
        echo "drbdadm $*" >> {self.folder}/calls
        if [ "$1" = outdate ]; then
            [ -z "{state_after_outdate}" ] || echo "{state_after_outdate}" > $state
        fi
        ;;
esac
"""
        )
        file.chmod(0o755)
        (self.folder / "state").write_text(f"{state}\n")

    def set_network(self, route: str, local_address: str = "") -> None:
        """Install a fake ``ip`` that prints the route to the VIP, and the VIP if it is local."""
        file = self.folder / "ip"
        file.write_text(
            f'#!/bin/sh\ncase $* in *addr*) echo "{local_address}" ;; *) echo "{route}" ;; esac\n'
        )
        file.chmod(0o755)

    def pop_calls(self) -> list[str]:
        """Return the calls logged since the last time, except ``logger`` and ``cl_status``."""
        file = self.folder / "calls"
        lines = file.read_text().splitlines() if file.exists() else []
        file.unlink(missing_ok=True)
        return [line for line in lines if not line.startswith(("logger", "cl_status"))]

    def render_script(self, template: Path, **variables: object) -> str:
        """Render a template and redirect its system paths into ``folder``."""
        text = rendered(template, {"ansible_managed": "managed", **variables})
        text = text.replace("/run/b2ct-ha", str(self.folder / "run"))
        for folder in ("/usr/libexec/heartbeat/", "/usr/local/sbin/", "/sbin/"):
            text = text.replace(folder, f"{self.folder}/")
        return text

    def run(self, template: Path, *arguments: str, **variables: object) -> int:
        return subprocess.run(
            ["bash", "-c", self.render_script(template, **variables), template.stem, *arguments],
            env={"PATH": f"{self.folder}:/usr/bin:/bin", "DRBD_RESOURCE": "database",
                 "hostlist": "control1,control2"},
            check=False,
        ).returncode  # fmt: skip

    def run_drbd_fence_peer(self) -> int:
        """Run DRBD's fence-peer handler and return its exit code."""
        program = ROLE / "templates/usr/local/sbin/b2ct-drbd-fence-peer.j2"
        return self.run(
            program, __drbd_peer={"name": "control1", "host": "control1"}, __drbd_ask_s=10
        )

    def run_stonith_plugin(self) -> int:
        """Run Heartbeat's STONITH plugin to reset the peer, and return its exit code."""
        volumes = [{"resource": "database"}]
        return self.run(
            STONITH_PLUGIN, "reset", "control1", pair_heartbeat_volumes=volumes,
            pair_heartbeat_deadtime=20,
            pair_heartbeat_address="10.77.0.5/24",
        )  # fmt: skip

    def run_ha_alone(self, *arguments: str) -> int:
        """Run b2ct-ha-alone, with a fake systemctl that runs its unit; return the exit code."""
        variables = {
            "pair_heartbeat_volumes": [{"resource": "database"}],
            "__pair_heartbeat_peer": {"name": "control1", "host": "control1"},
        }
        program = self.folder / "b2ct-ha-wait"
        program.write_text(self.render_script(HA_WAIT_SCRIPT, **variables))
        program.chmod(0o755)
        unit = dict(
            line.split("=", 1)
            for line in self.render_script(HA_ALONE_UNIT, **variables).splitlines()
            if "=" in line
        )
        assert unit["RuntimeDirectory"] == "b2ct-ha-alone"
        systemctl = self.folder / "systemctl"
        systemctl.write_text(
            f"""#!/bin/sh
[ "$*" = "restart b2ct-ha-alone.service" ] || exit 1
mkdir {self.declaration_folder}
touch {self.folder}/watched
{{ {unit["ExecStart"]}; rm -r {self.declaration_folder} {self.folder}/watched; }} > /dev/null 2>&1 &
"""
        )
        systemctl.chmod(0o755)
        return self.run(HA_ALONE_SCRIPT, *arguments, **variables)

    @property
    def declaration_folder(self) -> Path:
        """Return the folder that holds the admin's declaration that the peer is off."""
        return self.folder / "run-alone"

    def run_dopd_outdate(self) -> int:
        """Run the drbdadm wrapper as dopd does when the peer wants this replica outdated."""
        return self.run(DRBDADM_WRAPPER, "outdate", "database")


CLIENT_ROUTE = "10.77.0.0/24 dev lan0 proto kernel scope link src 10.77.0.12"


@pytest.fixture
def standby(tmp_path: Path) -> Iterator[StandbyNode]:
    """Provide a DRBD secondary that has lost its peer, and whose fencing works."""
    node = StandbyNode(tmp_path)
    for program in ("logger", "b2ct-fence"):
        node.fake_program(program, 0)
    node.fake_program("drbd-peer-outdater", 5)
    node.fake_program("cl_status", 0, "dead")
    node.fake_program("sleep", 0)
    node.fake_program("systemd-run", 0)
    node.set_network(CLIENT_ROUTE)
    node.set_drbd_state("Secondary/Unknown", "UpToDate/DUnknown")
    yield node
    node.fake_program("cl_status", 0, "active")
    until("nothing runs any more", lambda: not (tmp_path / "watched").exists())


OUTDATE_PEER = "drbd-peer-outdater -r database -p control1 -t 10"
FENCE_PEER = "b2ct-fence control1 reboot"


def test_drbd_skips_fencing_once_after_heartbeat_fenced_the_peer(standby: StandbyNode) -> None:
    """DRBD's fence-peer handler exits with 7 if the peer is fenced."""
    assert standby.run_stonith_plugin() == 0
    assert standby.pop_calls() == [FENCE_PEER]
    assert standby.run_drbd_fence_peer() == 7
    assert standby.pop_calls() == []
    assert standby.run_drbd_fence_peer() == 7
    assert standby.pop_calls() == [OUTDATE_PEER, FENCE_PEER]


def test_peer_that_returned_after_fencing_is_fenced_again(standby: StandbyNode) -> None:
    """``cl_status`` shows that the peer is back. The handler's exit code 7 means "fenced"."""
    assert standby.run_stonith_plugin() == 0
    standby.pop_calls()
    standby.fake_program("cl_status", 0, "active")
    assert standby.run_drbd_fence_peer() == 7
    assert standby.pop_calls() == [OUTDATE_PEER, FENCE_PEER]


def test_reachable_peer_is_outdated_instead_of_fenced(standby: StandbyNode) -> None:
    """Exit code 4 tells DRBD that the peer has marked its replica as outdated."""
    standby.fake_program("drbd-peer-outdater", 4)
    assert standby.run_drbd_fence_peer() == 4
    assert standby.pop_calls() == [OUTDATE_PEER]


def test_heartbeat_skips_fencing_once_after_drbd_fenced_the_peer(standby: StandbyNode) -> None:
    """Success is exit code 7 for DRBD's fence-peer handler, and 0 for Heartbeat's plugin."""
    assert standby.run_drbd_fence_peer() == 7
    assert standby.pop_calls() == [OUTDATE_PEER, FENCE_PEER]
    assert standby.run_stonith_plugin() == 0
    assert standby.pop_calls() == []
    assert standby.run_stonith_plugin() == 0
    assert standby.pop_calls() == [FENCE_PEER]


def test_old_fencing_timestamp_does_not_prevent_new_fencing(standby: StandbyNode) -> None:
    """The records of the last fencing are backdated by 400 s. Exit code 7 means "fenced"."""
    assert standby.run_stonith_plugin() == 0
    assert standby.run_drbd_fence_peer() == 7
    for stamp in (standby.folder / "run").iterdir():
        os.utime(stamp, (stamp.stat().st_atime - 400, stamp.stat().st_mtime - 400))
    standby.pop_calls()
    assert standby.run_drbd_fence_peer() == 7
    assert standby.pop_calls() == [OUTDATE_PEER, FENCE_PEER]


def test_failed_fencing_blocks_takeover_until_admin_declares_peer_off(standby: StandbyNode) -> None:
    """Both programs exit with 1 on failure. Success is 7 for DRBD's, and 0 for Heartbeat's."""
    standby.fake_program("b2ct-fence", 1)
    assert standby.run_drbd_fence_peer() == 1
    assert standby.run_stonith_plugin() == 1
    standby.declaration_folder.mkdir()
    (standby.declaration_folder / "peer-is-off").touch()
    assert standby.run_drbd_fence_peer() == 7
    assert standby.run_stonith_plugin() == 0


def test_peer_is_off_declaration_is_ignored_on_primary_node(
    standby: StandbyNode,
) -> None:
    """On a primary, DRBD calls the handler only for a lost connection, so the peer was up.

    The admin's declaration is therefore stale. Fencing fails here, so both programs must exit with
    1.
    """
    standby.fake_program("b2ct-fence", 1)
    standby.declaration_folder.mkdir()
    (standby.declaration_folder / "peer-is-off").touch()
    standby.set_drbd_state("Primary/Unknown", "UpToDate/DUnknown")
    assert standby.run_drbd_fence_peer() == 1
    assert standby.run_stonith_plugin() == 1


@pytest.mark.parametrize("sign_of_peer", ["its copy is connected", "Heartbeat hears it"])
def test_peer_is_off_declaration_expires_when_peer_reappears(
    standby: StandbyNode, sign_of_peer: str
) -> None:
    """With fencing broken, ``b2ct-ha-alone --peer-is-off`` lets the node take over.

    Success is exit code 7 for DRBD's handler and 0 for Heartbeat's plugin. Once the peer has been
    seen again, both fail with 1.
    """
    (standby.folder / "sleep").unlink()
    standby.fake_program("b2ct-fence", 1)
    assert standby.run_ha_alone("--peer-is-off") == 0
    assert standby.run_drbd_fence_peer() == 7
    assert standby.run_stonith_plugin() == 0
    if sign_of_peer == "Heartbeat hears it":
        standby.fake_program("cl_status", 0, "active")
    else:
        standby.set_drbd_state("Secondary/Secondary", "UpToDate/UpToDate", connected_polls=1000000)
    until("the word is gone", lambda: not standby.declaration_folder.exists())
    # Weeks later, the peer is lost again.
    standby.fake_program("cl_status", 0, "dead")
    standby.set_drbd_state("Secondary/Unknown", "UpToDate/DUnknown")
    (standby.folder / "run/fenced-control1").unlink()
    assert standby.run_drbd_fence_peer() == 1
    assert standby.run_stonith_plugin() == 1


def test_outdated_copy_is_refused_with_the_answer_that_b2ct_knows(
    standby: StandbyNode, capfd: pytest.CaptureFixture[str]
) -> None:
    standby.set_drbd_state("Secondary/Unknown", "Outdated/DUnknown")
    assert standby.run_ha_alone() == 1
    assert OUTDATED_ANSWER in capfd.readouterr().err
    assert not standby.declaration_folder.exists()


def test_peer_is_off_is_refused_while_drbd_is_connected(standby: StandbyNode) -> None:
    standby.set_drbd_state("Secondary/Secondary", "UpToDate/UpToDate", connected_polls=1000000)
    assert standby.run_ha_alone("--peer-is-off") == 1
    assert not standby.declaration_folder.exists()


@pytest.mark.parametrize("route", ["", f"{CLIENT_ROUTE} linkdown"])
def test_node_without_link_to_clients_does_not_fence_peer(standby: StandbyNode, route: str) -> None:
    """Heartbeat retries the plugin until the link is back."""
    standby.set_network(route)
    assert standby.run_stonith_plugin() == 1
    assert standby.pop_calls() == ["sleep 5"]


def test_after_link_returns_node_waits_and_fences_still_missing_peer(standby: StandbyNode) -> None:
    """With the link to the clients back, the plugin polls DRBD five times before it fences."""
    standby.set_network("")
    assert standby.run_stonith_plugin() == 1
    standby.pop_calls()
    standby.set_network(CLIENT_ROUTE)
    assert standby.run_stonith_plugin() == 0
    assert standby.pop_calls() == ["sleep 3"] * 5 + [FENCE_PEER]


def test_after_link_returns_node_restarts_heartbeat_if_peer_is_alive(standby: StandbyNode) -> None:
    """Without a restart, each Heartbeat would still take the other node for dead and fence it."""
    standby.set_network("")
    assert standby.run_stonith_plugin() == 1
    standby.pop_calls()
    standby.set_network(CLIENT_ROUTE)
    standby.set_drbd_state("Secondary/Primary", "UpToDate/UpToDate", connected_polls=1000)
    assert standby.run_stonith_plugin() == 1
    assert standby.pop_calls() == [RESTART_HEARTBEAT, "sleep 10"]


def test_node_with_outdated_replica_restarts_heartbeat_instead_of_fencing(
    standby: StandbyNode,
) -> None:
    """The replication link fails first, and the other link fails later.

    The peer has marked this replica as outdated and carries on, so fencing it would only stop the
    services.
    """
    standby.set_drbd_state("Secondary/Unknown", "Outdated/DUnknown")
    assert standby.run_stonith_plugin() == 1
    assert standby.pop_calls() == [RESTART_HEARTBEAT, "sleep 10"]


def test_node_with_the_vip_does_not_restart_heartbeat(standby: StandbyNode) -> None:
    """An outdated replica normally restarts Heartbeat, but not while a resource is active here."""
    standby.set_drbd_state("Secondary/Unknown", "Outdated/DUnknown")
    standby.set_network(CLIENT_ROUTE, local_address="2: lan0 inet 10.77.0.5/24")
    assert standby.run_stonith_plugin() == 1
    assert standby.pop_calls() == []


RESTART_HEARTBEAT = (
    "systemd-run --quiet --collect sh -c"
    " systemctl kill --signal KILL heartbeat; systemctl --no-block restart heartbeat"
)
FENCE_DELAY = "sleep 20"


@pytest.mark.parametrize(
    ("role", "state", "waits"),
    [
        ("Secondary/Unknown", "DUnknown/DUnknown", True),
        ("Secondary/Unknown", "Inconsistent/DUnknown", True),
        ("Secondary/Unknown", "Consistent/DUnknown", False),
        ("Primary/Unknown", "UpToDate/Outdated", False),
    ],
)
def test_node_without_usable_replica_delays_fencing_so_active_node_wins(
    standby: StandbyNode, role: str, state: str, *, waits: bool
) -> None:
    """The node's replica was still resyncing when the two nodes lost contact."""
    standby.set_drbd_state(role, state)
    assert standby.run_stonith_plugin() == 0
    assert standby.pop_calls() == [*([FENCE_DELAY] if waits else []), FENCE_PEER]


OUTDATE_LOCAL = "drbdadm outdate database"


def test_outdate_waits_until_drbd_notices_the_lost_connection(standby: StandbyNode) -> None:
    """DRBD reports Connected for three more polls, and ``outdate`` would do nothing until then."""
    standby.set_drbd_state(
        "Secondary/Primary", "UpToDate/UpToDate", "Outdated/DUnknown", connected_polls=3
    )
    assert standby.run_dopd_outdate() == 0
    assert standby.pop_calls() == ["sleep 1", "sleep 1", "sleep 1", OUTDATE_LOCAL]


def test_outdate_fails_if_replica_is_still_up_to_date_afterwards(standby: StandbyNode) -> None:
    """``drbdadm outdate`` exits with 0 but does nothing while DRBD seems connected."""
    standby.set_drbd_state("Secondary/Primary", "UpToDate/UpToDate", connected_polls=1000)
    assert standby.run_dopd_outdate() == 1
    assert standby.pop_calls() == ["sleep 1"] * 8 + [OUTDATE_LOCAL]


def test_primary_replica_is_not_outdated(standby: StandbyNode) -> None:
    """dopd, DRBD's outdate daemon, expects exit code 17 if the volume is in use here."""
    standby.set_drbd_state("Primary/Unknown", "UpToDate/DUnknown")
    assert standby.run_dopd_outdate() == 17
    assert standby.pop_calls() == []


def test_peer_that_returns_during_fencing_delay_is_not_fenced(standby: StandbyNode) -> None:
    """The inconsistent replica causes the delay, after which Heartbeat sees the peer as active."""
    standby.set_drbd_state("Secondary/Unknown", "Inconsistent/DUnknown")
    standby.fake_program("cl_status", 0, "active")
    assert standby.run_stonith_plugin() == 1
    assert standby.pop_calls() == [FENCE_DELAY]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["Filesystem", "proc", "/proc", "proc", "status"], "running"),
        (["Filesystem", "/dev/drbd0", "/proc", "ext4", "status"], "stopped"),
        (["IPaddr2", "127.0.0.1/8", "status"], "running"),
        (["IPaddr2", "192.0.2.1/24", "status"], "stopped"),
        (["Filesystem", "/dev/drbd0", "/m", "ext4", "start"], "agent: /dev/drbd0 /m ext4 start"),
        (["IPaddr2", "192.0.2.1/24", "stop"], "agent: 192.0.2.1/24 stop"),
    ],
)
def test_agent_wrapper_gets_status_from_kernel_and_delegates_start_stop(
    tmp_path: Path, arguments: list[str], expected: str
) -> None:
    for name in ("Filesystem", "IPaddr2"):
        (tmp_path / name).write_text('#!/bin/sh\necho "agent: $*"\n')
        (tmp_path / name).chmod(0o755)
    script = rendered(RESOURCE_AGENT, {"ansible_managed": "managed"})
    script = script.replace("/etc/ha.d/resource.d", str(tmp_path))
    result = subprocess.run(
        ["sh", "-c", script, "b2ct-agent", *arguments],
        env={"PATH": "/usr/bin:/bin:/usr/sbin:/sbin"},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.stdout.strip() == expected, result.stderr
    # 3 is the LSB exit code for a service that is not running.
    assert result.returncode == (3 if expected == "stopped" else 0)


@pytest.mark.parametrize(
    ("reported", "expected"),
    [
        ('in_ccm="0" crmd="0"', 'in_ccm="false" crmd="offline"'),
        ('in_ccm="1798940010" crmd="1798940012"', 'in_ccm="true" crmd="online"'),
        ('in_ccm="true" crmd="offline"', 'in_ccm="true" crmd="offline"'),
    ],
)
def test_wrapper_converts_numeric_cib_node_states_for_fence_handler(tmp_path, reported, expected):
    """Since Pacemaker 2.1.7, a node's state is a timestamp or 0.

    The handlers of drbd-utils before 9.28 know only the former words. The wrapper must also pass on
    cibadmin's exit code, here 7.
    """
    (tmp_path / "handler").write_text("cibadmin -Ql")
    (tmp_path / "cibadmin").write_text(f"#!/bin/sh\necho '<node_state {reported}>'; exit 7")
    (tmp_path / "cibadmin").chmod(0o755)
    variables = {"drbd_nodes": NODES, "inventory_hostname": "control1", "__drbd_peer": NODES[1]}
    template = ROLE / "templates/usr/local/sbin/b2ct-drbd-cluster.j2"
    script = rendered(template, variables | {"ansible_managed": ""})
    argv = ["bash", "-c", script.replace("/usr/lib/drbd", str(tmp_path)), "wrapper", "handler"]
    result = subprocess.run(
        argv, env={"PATH": f"{tmp_path}:/usr/bin"}, capture_output=True, text=True, check=False
    )
    assert (result.stdout, result.returncode) == (f"<node_state {expected}>\n", 7)


@pytest.mark.parametrize(
    ("handler", "is_locked", "exit_code"),
    [
        ("crm-fence-peer.sh", True, 7),
        ("crm-fence-peer.sh", False, 5),
        ("crm-unfence-peer.sh", True, 5),
    ],
)
def test_peer_counts_as_fenced_only_while_peer_fenced_lock_is_held(
    tmp_path, handler, is_locked, exit_code
):
    """b2ct-ha-alone holds this lock after it has fenced the peer.

    Exit code 7 tells DRBD that the peer is fenced. 5 shows that the fake handler ran instead.
    """
    (tmp_path / handler).write_text("exit 5")
    lock = tmp_path / "b2ct-peer-fenced"
    lock.touch()
    variables = {
        "drbd_nodes": NODES,
        "inventory_hostname": "control1",
        "__drbd_peer": NODES[1],
        "ansible_managed": "managed",
    }
    script = rendered(ROLE / "templates/usr/local/sbin/b2ct-drbd-cluster.j2", variables)
    for folder in ("/usr/lib/drbd/", "/run/"):
        script = script.replace(folder, f"{tmp_path}/")
    flock_prefix = ["flock", lock] if is_locked else []
    assert (
        subprocess.call([*flock_prefix, "bash", "-c", script, "b2ct-drbd-cluster", handler])
        == exit_code
    )
