"""The playbook that puts a database back, by Ansible itself on machines that are played here.

ssh is a stand-in that runs each machine's commands on this one, with stand-ins for its programs.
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
PROGRAMS = {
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
RESTORE = "restore --replace-database a.sql.gz"
RECEIPTS = {"base/base": {"hash": "1"}, "opennebula/opennebula_objects": {"hash": "2"}}
STOP = "crm_resource --resource b2ct-unit-opennebula --meta --set-parameter target-role"
START = "crm_resource --resource b2ct-unit-opennebula --meta --delete-parameter target-role"


@dataclass(frozen=True)
class Machines:
    """control1 and control2, and what is called on them."""

    folder: Path

    @property
    def places(self) -> dict[str, str]:
        """Variables that keep a restore inside the folder."""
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

    def receipts(self) -> list[list[str]]:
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
        """Run the playbook; give its exit code, its words, and what was called."""
        pair = {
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
                **(pair if engine != "none" else {}),
            }
            for name in ("control1", "control2")
        }
        both = {"hosts": {name: {} for name in hosts}}
        groups = {
            "control": both,
            "database": both,
            "pair_heartbeat": both if engine == "heartbeat" else {},
            "pair_pacemaker": both if engine == "pacemaker" else {},
            "ha": {"children": {"pair_heartbeat": {}, "pair_pacemaker": {}}},
        }
        inventory = self.folder / "inventory.json"
        inventory.write_text(json.dumps({"all": {"hosts": hosts, "children": groups}}))
        given = {"mariadb_restore_consent": True, "mariadb_restore_file": file, **self.places}
        done = subprocess.run(
            [
                str(Path(sys.executable).with_name("ansible-playbook")),
                *("-i", str(inventory), "-e", json.dumps(given)),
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
        calls = self.folder / "calls"
        called = calls.read_text().splitlines() if calls.exists() else []
        calls.unlink(missing_ok=True)
        return done.returncode, " ".join((done.stdout + done.stderr).split()), called


@pytest.fixture
def machines(tmp_path: Path) -> Machines:
    for name, text in PROGRAMS.items():
        file = tmp_path / name
        file.write_text(f"#!/bin/sh\ncd {tmp_path}\n{text}\n")
        file.chmod(0o755)
    for name in ("control1", "control2"):
        file = tmp_path / f"ssh-{name}"
        file.write_text(f'#!/bin/sh\nB2CT_NODE={name} exec {tmp_path}/ssh "$@"\n')
        file.chmod(0o755)
        (tmp_path / f"{name}.json").write_text(json.dumps(RECEIPTS))
    (tmp_path / "a.sql.gz").write_bytes(gzip.compress(b"-- Dump completed\n"))
    return Machines(tmp_path)


@pytest.mark.parametrize(
    ("pair", "active", "runs"),
    [("none", "", "control1"), ("heartbeat", "control2", "control2")],
    ids=["without a pair the first machine's database", "a pair of Heartbeat where it is active"],
)
def test_opennebula_is_stopped_and_started_by_systemd(
    machines: Machines, pair: str, active: str, runs: str
) -> None:
    code, told, called = machines.restore(pair, active=active, runs=runs)
    assert code == 0, told
    assert called == [
        f"{runs}: stop opennebula",
        f"{runs}: {RESTORE}",
        f"{runs}: start opennebula",
    ]
    assert machines.receipts() == [["base/base"]] * 2


def test_opennebula_is_started_only_where_it_ran(machines: Machines) -> None:
    code, told, called = machines.restore("none", active="", runs="control2")
    assert (code, called[1:]) == (0, [f"control1: {RESTORE}", "control2: start opennebula"]), told


def test_pacemaker_is_told_and_nothing_is_done_behind_its_back(machines: Machines) -> None:
    code, told, called = machines.restore("pacemaker", active="control2", runs="control2")
    assert code == 0, told
    assert called == [
        f"control2: {STOP} --parameter-value Stopped",
        f"control2: {RESTORE}",
        f"control2: {START}",
    ]


def test_a_database_that_does_not_move_is_restored_where_it_is(machines: Machines) -> None:
    code, told, called = machines.restore(
        "heartbeat", active="control2", runs="control2", mariadb_failover=False
    )
    assert code == 0, told
    assert f"control1: {RESTORE}" in called
    assert called[0] == "control2: stop opennebula"


@pytest.mark.parametrize(
    ("active", "where"), [("", "no node"), ("control1 control2", "control1 and control2")]
)
def test_a_pair_that_is_not_whole_is_refused(machines: Machines, active: str, where: str) -> None:
    code, told, called = machines.restore("heartbeat", active=active, runs="control1")
    assert code != 0
    assert f"10.0.0.5, the address of the failover pair, is on {where}: see how" in told
    assert called == []


@pytest.mark.parametrize(
    ("pair", "node", "start"),
    [
        ("none", "control1", "start opennebula"),
        ("heartbeat", "control2", "start opennebula"),
        ("pacemaker", "control2", START),
    ],
)
def test_a_restore_that_failed_and_is_run_again_starts_opennebula(
    machines: Machines, pair: str, node: str, start: str
) -> None:
    """In a pair, the services have moved in between."""
    (machines.folder / "broken").touch()
    code, told, called = machines.restore(pair, active="control1", runs="control1")
    assert (code, called[-1]) == (2, f"control1: {RESTORE}")
    assert "OpenNebula stays stopped" in told
    assert len(list(machines.folder.glob("*.masked"))) == 2, "a restart would start oned"
    (machines.folder / "broken").unlink()
    code, told, called = machines.restore(pair, active=node, runs="")
    assert (code, called[-2:]) == (0, [f"{node}: {RESTORE}", f"{node}: {start}"]), told
    assert not [*machines.folder.glob("*.stopped"), *machines.folder.glob("*.masked")]


def test_a_damaged_dump_stops_nothing(machines: Machines) -> None:
    (machines.folder / "a.sql.gz").write_bytes(gzip.compress(b"CREATE TA"))
    code, told, called = machines.restore("none", active="", runs="control2")
    assert (code, called, "is damaged or incomplete" in told) == (2, [], True)
    assert not list(machines.folder.glob("*.stopped"))


@pytest.mark.parametrize("file", ["", "b.sql.gz"])
def test_without_a_dump_nothing_is_changed(machines: Machines, file: str) -> None:
    code, told, called = machines.restore("none", active="", runs="control2", file=file)
    assert (code, called) == (2, [])
    assert "UTC a.sql.gz machines: 0, users: 0" in told
    assert machines.receipts() == [list(RECEIPTS)] * 2


def test_the_command(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = machines.folder
    (folder / "site/group_vars").mkdir(parents=True)
    (folder / "site/site.yml").write_text(BASE)
    here = {"ansible_connection": "local", "ansible_become": False}
    here |= {"ansible_python_interpreter": sys.executable, **machines.places}
    here["mariadb_database"] = str(folder / "one.db")  # the program takes a path for SQLite's
    (folder / "site/group_vars/all.yml").write_text(json.dumps(here))
    (folder / "site/host_vars").mkdir()
    (folder / "site/host_vars/control1.yml").write_text(json.dumps(machines.places))
    for name, value in {
        **{"PATH": f"{folder}:{os.environ['PATH']}", "NODE": "control1"},
        **{"XDG_STATE_HOME": str(folder), "B2CT_LOCK_FILE": str(folder / "lock")},
    }.items():
        monkeypatch.setenv(name, value)
    # The nodes are this machine.
    monkeypatch.setattr("b2ct.remote.record._WRITE_COMMAND", "cat >/dev/null")
    # Only extra variables replace those of a role or a play; a local task runs beside its playbook.
    argv = playbook._build_argv
    places = ["-e", json.dumps(machines.places)]
    monkeypatch.setattr(playbook, "_build_argv", lambda *given: [*places, *argv(*given)])
    (folder / "b2ct-database-restore").write_text(f'#!/bin/sh\necho "$*" > {folder}/calls\n')
    words = ["database", "restore", str(folder / "site")]
    (folder / "one_auth").write_text("oneadmin:correct-horse\n")
    with Oned(folder / "one_auth") as oned:
        database.save(oned, folder / "one.db")
    for name, text in {"virsh": f"cat {folder}/guests", "lvs": ""}.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)

    listed = CliRunner().invoke(main, [*words, "--json"])
    assert (listed.exit_code, "no dump is named" in listed.stderr) == (2, True), listed.output
    (dump,) = json.loads(listed.stdout)["dumps"]
    assert (dump["node"], dump["file"]) == ("control1", str(folder / "a.sql.gz"))
    assert " UTC  a.sql.gz  machines: 0, " in CliRunner().invoke(main, words).stdout
    refused = CliRunner().invoke(main, [*words, "a.sql.gz"])
    assert (refused.exit_code, "add --consent" in refused.stderr) == (2, True)
    assert not (folder / "calls").exists()

    unasked = CliRunner().invoke(main, [*words, "a.sql.gz", "--consent"])
    assert (unasked.exit_code, (folder / "calls").exists()) == (1, False), unasked.output

    (folder / "guests").write_text("one-7\n")
    done = CliRunner().invoke(main, [*words, "a.sql.gz", "--consent", "--discard-current"])
    assert done.exit_code == 0, done.output
    assert "VM 7 is unknown to OpenNebula: it runs on " in done.stderr
    with Oned(folder / "one_auth") as oned:
        database.load(oned, folder / "one.db")
        assert oned.world.next_id("vm") > 7
    called = (folder / "calls").read_text()
    assert called == f"--replace-database --discard-current {folder}/a.sql.gz\n"
    assert "control1: OpenNebula is stopped, as it was before the restore. Start it" in done.stderr


def test_nothing_changes_while_oned_is_busy(machines: Machines) -> None:
    auth_file = machines.folder / "one_auth"
    copy = machines.folder / "plays.json"
    auth_file.write_text("oneadmin:correct-horse\n")
    plays = yaml.safe_load((ROOT / "playbooks/database_restore.yml").read_text())
    with Oned(auth_file) as oned:
        OnedStage(oned, "node1").add_vm("node1", state="backup")
        options = {"endpoint": oned.endpoint, "auth_file": str(auth_file)}
        plays[1]["module_defaults"] = {"b2ct.cloud.wait_for_transfers": options}
        plays[1]["vars"]["opennebula_frontend_transfer_timeout"] = 0
        copy.write_text(json.dumps(plays))
        code, output, calls = machines.restore("none", active="", runs="control1", plays=copy)
    assert code != 0 and "busy with VM 0" in output, output
    assert not calls and not list(machines.folder.glob("*.stopped"))
