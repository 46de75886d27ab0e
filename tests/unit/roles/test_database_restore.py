"""Tests of the database restore playbook, run by the real Ansible on simulated nodes.

A fake ssh runs each node's commands locally, with fakes for the node's programs.
"""

from __future__ import annotations

import gzip
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy import playbook
from tests.support.doubles.oned import Oned, database
from tests.support.doubles.oned.stage import OnedStage
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
FAKE_PROGRAMS = {
    "ssh": 'for last; do :; done; exec env "NODE=$B2CT_NODE" sh -c "$last"',
    "ip": 'case " $ACTIVE " in *" $NODE "*) echo "2: lan0 inet 10.0.0.5/24" ;; esac',
    "systemctl": """
        case " $RUNS " in *" $NODE "*) state=active ;; *) state=inactive ;; esac
        [ ! -e "$NODE.state" ] || state=$(cat "$NODE.state")
        case $1/$2 in
            is-active/*) echo $state; [ $state = active ]; exit ;;
            list-unit-files/*) [ "$4" = --state=enabled ] || echo opennebula.service disabled ;;
            mask/*) : > "$NODE.masked" ;;
            unmask/*) rm -f "$NODE.masked" ;;
            stop/opennebula*) [ $state != active ] || echo "$NODE: stop opennebula" >> calls
                echo inactive > "$NODE.state" ;;
            start/opennebula) [ ! -e "$NODE.masked" ] || exit 1
                echo active > "$NODE.state"; echo "$NODE: $*" >> calls ;;
        esac
    """,
    "pgrep": "false",
    "runuser": "",
    "crm_resource": """
        case $* in
            *--query-xml) [ "$ENGINE/$2" = pacemaker/b2ct-unit-opennebula ]; exit ;;
            --list-raw | --wait*) exit ;;
        esac
        case " $ACTIVE " in *" $NODE "*) echo "$NODE: crm_resource $*" >> calls ;; esac
        case $* in
            *Stopped) echo inactive > "$NODE.state" ;;
            *delete-parameter*) echo active > "$NODE.state" ;;
        esac
    """,
    "b2ct-database-restore": 'echo "$NODE: restore $1 ${2##*/}" >> calls; [ ! -e broken ]',
}
RESTORE_CALL = "restore --replace-database a.sql.gz"
RECEIPTS = {"base/base": {"hash": "1"}, "opennebula/opennebula_objects": {"hash": "2"}}
PACEMAKER_STOP = "crm_resource --resource b2ct-unit-opennebula --meta --set-parameter target-role"
PACEMAKER_START = (
    "crm_resource --resource b2ct-unit-opennebula --meta --delete-parameter target-role"
)


@dataclass(frozen=True)
class ControlNodes:
    """The simulated nodes control1 and control2, with a log of the commands run on them."""

    folder: Path

    @property
    def path_overrides(self) -> dict[str, str]:
        """Return Ansible variables that keep all files of a restore inside ``folder``."""
        services = (ROOT / "roles/opennebula_frontend/files/services.sh").read_text()
        return {
            "database_restore_services": re.sub(
                "/(var/lib|var/lock|run|etc/systemd)/", f"{self.folder}/$NODE/", services
            ),
            "mariadb_backup_folder": str(self.folder),
            "__mariadb_restore_program": str(self.folder / "b2ct-database-restore"),
            "__mariadb_receipts": f"{self.folder}/{{{{ inventory_hostname }}}}.json",
            "database_restore_mark": f"{self.folder}/{{{{ inventory_hostname }}}}.stopped",
        }

    def receipt_names(self) -> list[list[str]]:
        """Return, for each node, the names of the roles that still have a receipt."""
        return [list(json.loads(file.read_text())) for file in self.folder.glob("control?.json")]

    def restore(
        self,
        engine: str,
        *,
        active: str,
        runs: str,
        mariadb_failover: bool = True,
        file: str = "a.sql.gz",
        plays: Path = ROOT / "playbooks/database_restore.yml",
    ) -> tuple[int, str, list[str]]:
        """Run the playbook; return its exit code, its output and the logged commands.

        ``active`` names the nodes that have the virtual IP, and ``runs`` those on which OpenNebula
        is running.
        """
        ha_variables = {
            f"pair_{engine}_address": "10.0.0.5/24",
            "opennebula_frontend_failover_address": "10.0.0.5",
            "pair_pacemaker_units": ["mariadb.service", "opennebula.service"],
        }
        hosts = {
            name: {
                "ansible_ssh_executable": str(self.folder / f"ssh-{name}"),
                "ansible_python_interpreter": sys.executable,
                "ansible_become": False,
                "mariadb_failover": mariadb_failover and engine != "none",
                **(ha_variables if engine != "none" else {}),
            }
            for name in ("control1", "control2")
        }
        both_nodes = {"hosts": {name: {} for name in hosts}}
        groups = {
            "control": both_nodes,
            "database": both_nodes,
            "pair_heartbeat": both_nodes if engine == "heartbeat" else {},
            "pair_pacemaker": both_nodes if engine == "pacemaker" else {},
            "ha": {"children": {"pair_heartbeat": {}, "pair_pacemaker": {}}},
        }
        inventory = self.folder / "inventory.json"
        inventory.write_text(json.dumps({"all": {"hosts": hosts, "children": groups}}))
        extra_vars = {
            "mariadb_restore_consent": True,
            "mariadb_restore_file": file,
            **self.path_overrides,
        }
        result = subprocess.run(
            [
                str(Path(sys.executable).with_name("ansible-playbook")),
                *("-i", str(inventory), "-e", json.dumps(extra_vars)),
                str(plays),
            ],
            env=os.environ
            | {
                "ACTIVE": active,
                "ENGINE": engine,
                "RUNS": runs,
                "PATH": f"{self.folder}:{os.environ['PATH']}",
                "ANSIBLE_NOCOLOR": "1",
                "ANSIBLE_PIPELINING": "1",
                "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
                "ANSIBLE_REMOTE_TEMP": str(self.folder / "remote"),
                "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
                "ANSIBLE_HOME": str(self.folder / "ansible"),
            },
            cwd=self.folder,
            capture_output=True,
            text=True,
            check=False,
        )
        calls_file = self.folder / "calls"
        calls = calls_file.read_text().splitlines() if calls_file.exists() else []
        calls_file.unlink(missing_ok=True)
        return result.returncode, " ".join((result.stdout + result.stderr).split()), calls


@pytest.fixture
def control_nodes(tmp_path: Path) -> ControlNodes:
    for name, text in FAKE_PROGRAMS.items():
        file = tmp_path / name
        file.write_text(f"#!/bin/sh\ncd {tmp_path}\n{text}\n")
        file.chmod(0o755)
    for name in ("control1", "control2"):
        file = tmp_path / f"ssh-{name}"
        file.write_text(f'#!/bin/sh\nB2CT_NODE={name} exec {tmp_path}/ssh "$@"\n')
        file.chmod(0o755)
        (tmp_path / f"{name}.json").write_text(json.dumps(RECEIPTS))
    (tmp_path / "a.sql.gz").write_bytes(gzip.compress(b"-- Dump completed\n"))
    return ControlNodes(tmp_path)


@pytest.mark.parametrize(
    ("ha_engine", "vip_node", "oned_node"),
    [("none", "", "control1"), ("heartbeat", "control2", "control2")],
    ids=["without a pair the first machine's database", "a pair of Heartbeat where it is active"],
)
def test_without_pacemaker_systemd_stops_and_starts_opennebula(
    control_nodes: ControlNodes, ha_engine: str, vip_node: str, oned_node: str
) -> None:
    """A receipt lets a deployment skip an unchanged role. OpenNebula's receipts must be gone."""
    exit_code, output, calls = control_nodes.restore(ha_engine, active=vip_node, runs=oned_node)
    assert exit_code == 0, output
    assert calls == [
        f"{oned_node}: stop opennebula",
        f"{oned_node}: {RESTORE_CALL}",
        f"{oned_node}: start opennebula",
    ]
    assert control_nodes.receipt_names() == [["base/base"]] * 2


def test_opennebula_is_started_only_where_it_ran(control_nodes: ControlNodes) -> None:
    """Without HA, the database is on control1, while OpenNebula was running on control2."""
    exit_code, output, calls = control_nodes.restore("none", active="", runs="control2")
    assert (exit_code, calls[1:]) == (
        0,
        [f"control1: {RESTORE_CALL}", "control2: start opennebula"],
    ), output


def test_with_pacemaker_only_crm_resource_stops_and_starts_opennebula(
    control_nodes: ControlNodes,
) -> None:
    exit_code, output, calls = control_nodes.restore(
        "pacemaker", active="control2", runs="control2"
    )
    assert exit_code == 0, output
    assert calls == [
        f"control2: {PACEMAKER_STOP} --parameter-value Stopped",
        f"control2: {RESTORE_CALL}",
        f"control2: {PACEMAKER_START}",
    ]


def test_database_without_failover_is_restored_on_its_own_node(control_nodes: ControlNodes) -> None:
    """control2 has the virtual IP and runs OpenNebula, but the database stays on control1."""
    exit_code, output, calls = control_nodes.restore(
        "heartbeat", active="control2", runs="control2", mariadb_failover=False
    )
    assert exit_code == 0, output
    assert f"control1: {RESTORE_CALL}" in calls
    assert calls[0] == "control2: stop opennebula"


@pytest.mark.parametrize(
    ("vip_nodes", "expected"), [("", "no node"), ("control1 control2", "control1 and control2")]
)
def test_restore_is_refused_unless_exactly_one_node_has_the_vip(
    control_nodes: ControlNodes, vip_nodes: str, expected: str
) -> None:
    exit_code, output, calls = control_nodes.restore("heartbeat", active=vip_nodes, runs="control1")
    assert exit_code != 0
    assert f"10.0.0.5, the address of the failover pair, is on {expected}: see how" in output
    assert calls == []


@pytest.mark.parametrize(
    ("ha_engine", "node", "start_call"),
    [
        ("none", "control1", "start opennebula"),
        ("heartbeat", "control2", "start opennebula"),
        ("pacemaker", "control2", PACEMAKER_START),
    ],
)
def test_rerun_after_failed_restore_starts_opennebula(
    control_nodes: ControlNodes, ha_engine: str, node: str, start_call: str
) -> None:
    """The file ``broken`` makes the first restore fail, which leaves OpenNebula stopped.

    The rerun must start it, although it finds it running nowhere. In an HA pair, the services fail
    over to control2 between the two runs.
    """
    (control_nodes.folder / "broken").touch()
    exit_code, output, calls = control_nodes.restore(ha_engine, active="control1", runs="control1")
    assert (exit_code, calls[-1]) == (2, f"control1: {RESTORE_CALL}")
    assert "OpenNebula stays stopped" in output
    assert len(list(control_nodes.folder.glob("*.masked"))) == 2, "a restart would start oned"
    (control_nodes.folder / "broken").unlink()
    exit_code, output, calls = control_nodes.restore(ha_engine, active=node, runs="")
    assert (exit_code, calls[-2:]) == (0, [f"{node}: {RESTORE_CALL}", f"{node}: {start_call}"]), (
        output
    )
    assert not [*control_nodes.folder.glob("*.stopped"), *control_nodes.folder.glob("*.masked")]


def test_damaged_dump_is_refused_before_opennebula_is_stopped(control_nodes: ControlNodes) -> None:
    (control_nodes.folder / "a.sql.gz").write_bytes(gzip.compress(b"CREATE TA"))
    exit_code, output, calls = control_nodes.restore("none", active="", runs="control2")
    assert (exit_code, calls, "is damaged or incomplete" in output) == (2, [], True)
    assert not list(control_nodes.folder.glob("*.stopped"))


@pytest.mark.parametrize("file", ["", "b.sql.gz"])
def test_missing_dump_lists_available_dumps_and_changes_nothing(
    control_nodes: ControlNodes, file: str
) -> None:
    """Only a.sql.gz exists. The nodes keep their receipts, the records of deployed roles."""
    exit_code, output, calls = control_nodes.restore("none", active="", runs="control2", file=file)
    assert (exit_code, calls) == (2, [])
    assert "UTC a.sql.gz machines: 0, users: 0" in output
    assert control_nodes.receipt_names() == [list(RECEIPTS)] * 2


def test_restore_command_lists_dumps_needs_consent_and_reports_unknown_vms(
    control_nodes: ControlNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run `b2ct database restore` with no dump, then without consent, then with consent.

    It restores only once virsh can list the running VMs, here from the file ``guests``. VM 7 runs
    but is not in the dump, so it is reported, and its ID is never given out again.
    """
    folder = control_nodes.folder
    (folder / "site/group_vars").mkdir(parents=True)
    (folder / "site/site.yml").write_text(BASE)
    group_vars = {"ansible_connection": "local", "ansible_become": False}
    group_vars |= {"ansible_python_interpreter": sys.executable, **control_nodes.path_overrides}
    # the program treats a path as an SQLite database
    group_vars["mariadb_database"] = str(folder / "one.db")
    (folder / "site/group_vars/all.yml").write_text(json.dumps(group_vars))
    (folder / "site/host_vars").mkdir()
    (folder / "site/host_vars/control1.yml").write_text(json.dumps(control_nodes.path_overrides))
    for name, value in {
        **{"PATH": f"{folder}:{os.environ['PATH']}", "NODE": "control1"},
        **{"XDG_STATE_HOME": str(folder), "B2CT_LOCK_FILE": str(folder / "lock")},
    }.items():
        monkeypatch.setenv(name, value)
    # The nodes are simulated on the test host, so do not write the record of unfinished work.
    monkeypatch.setattr("b2ct.remote.record._WRITE_COMMAND", "cat >/dev/null")
    # Only extra variables override those of a role or a play. A local task runs in its playbook's
    # folder.
    original_argv = playbook._build_argv
    extra_vars = ["-e", json.dumps(control_nodes.path_overrides)]
    monkeypatch.setattr(
        playbook, "_build_argv", lambda *given: [*extra_vars, *original_argv(*given)]
    )
    (folder / "b2ct-database-restore").write_text(f'#!/bin/sh\necho "$*" > {folder}/calls\n')
    command = ["database", "restore", str(folder / "site")]
    (folder / "one_auth").write_text("oneadmin:correct-horse\n")
    with Oned(folder / "one_auth") as oned:
        database.save(oned, folder / "one.db")
    for name, text in {"virsh": f"cat {folder}/guests", "lvs": ""}.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)

    listed = CliRunner().invoke(main, [*command, "--json"])
    assert (listed.exit_code, "no dump is named" in listed.stderr) == (2, True), listed.output
    (dump,) = json.loads(listed.stdout)["dumps"]
    assert (dump["node"], dump["file"]) == ("control1", str(folder / "a.sql.gz"))
    assert " UTC  a.sql.gz  machines: 0, " in CliRunner().invoke(main, command).stdout
    refused = CliRunner().invoke(main, [*command, "a.sql.gz"])
    assert (refused.exit_code, "add --consent" in refused.stderr) == (2, True)
    assert not (folder / "calls").exists()

    without_virsh_list = CliRunner().invoke(main, [*command, "a.sql.gz", "--consent"])
    assert (without_virsh_list.exit_code, (folder / "calls").exists()) == (1, False), (
        without_virsh_list.output
    )

    (folder / "guests").write_text("one-7\n")
    restored = CliRunner().invoke(main, [*command, "a.sql.gz", "--consent", "--discard-current"])
    assert restored.exit_code == 0, restored.output
    assert "VM 7 is unknown to OpenNebula: it runs on " in restored.stderr
    with Oned(folder / "one_auth") as oned:
        database.load(oned, folder / "one.db")
        assert oned.world.next_id("vm") > 7
    calls = (folder / "calls").read_text()
    assert calls == f"--replace-database --discard-current {folder}/a.sql.gz\n"
    assert (
        "control1: OpenNebula is stopped, as it was before the restore. Start it" in restored.stderr
    )


def test_restore_changes_nothing_while_a_vm_backup_is_running(control_nodes: ControlNodes) -> None:
    """A copy of the playbook asks the simulated oned, and does not wait for the backup to end."""
    auth_file = control_nodes.folder / "one_auth"
    playbook_copy = control_nodes.folder / "plays.json"
    auth_file.write_text("oneadmin:correct-horse\n")
    plays = yaml.safe_load((ROOT / "playbooks/database_restore.yml").read_text())
    with Oned(auth_file) as oned:
        OnedStage(oned, "node1").add_vm("node1", state="backup")
        options = {"endpoint": oned.endpoint, "auth_file": str(auth_file)}
        plays[1]["module_defaults"] = {"b2ct.cloud.wait_for_transfers": options}
        plays[1]["vars"]["opennebula_frontend_transfer_timeout"] = 0
        playbook_copy.write_text(json.dumps(plays))
        exit_code, output, calls = control_nodes.restore(
            "none", active="", runs="control1", plays=playbook_copy
        )
    assert exit_code != 0 and "busy with VM 0" in output, output
    assert not calls and not list(control_nodes.folder.glob("*.stopped"))
