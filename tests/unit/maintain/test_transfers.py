"""Test that no command and no role stops oned while a VM or an image is being copied."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shutil
import subprocess
import sys
from itertools import dropwhile, takewhile
from pathlib import Path
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest
import yaml

from b2ct.data import collection_folder
from b2ct.deploy.playbook import _OutputReader
from b2ct.deploy.view import view
from b2ct.errors import B2ctError
from b2ct.maintain.services import stop_opennebula
from b2ct.maintain.switching.power import PowerControl
from b2ct.shared.node.programs import transfers
from tests.support.deploy.folder_node import Node
from tests.support.maintain.control import active_units, install_units, make_ha_pair

pytestmark = pytest.mark.integration

BUSY_MESSAGE = "busy with VM 0 (one-0)"
NO_WAIT = {"opennebula_frontend_transfer_timeout": 0}
IGNORE_VM_0 = {"opennebula_frontend_ignored_transfers": ["vm 0"]}


@pytest.mark.parametrize(
    ("kind", "busy_site", "idle_states"),
    [
        (
            "vm",
            [(3, lcm) for lcm in (1, 4, 7, 8, 11, 26, 30, 31, 43, 57, 60, 69, 71)],
            [(1, 0), (8, 0), (9, 0), (3, 3), (3, 16), (3, 38), (3, 44), (3, 61)],
        ),
        ("image", [(4, 0), (7, 0), (9, 0), (10, 0)], [(1, 0), (2, 0), (3, 0), (5, 0), (8, 0)]),
        ("marketapp", [(2, 0)], [(1, 0), (3, 0), (4, 0)]),
    ],
)
def test_only_objects_in_transfer_states_count_as_busy(kind, busy_site, idle_states):
    """``busy_site`` lists the busy states here; each state is a pair of STATE and LCM_STATE."""
    pool = "".join(
        f"<X><ID>{object_id}</ID><STATE>{state}</STATE><LCM_STATE>{lcm}</LCM_STATE></X>"
        for object_id, (state, lcm) in enumerate(busy_site + idle_states)
    )

    def fake_call(method, *_):
        return fromstring(f"<POOL>{pool if method == f'one.{kind}pool.info' else ''}</POOL>")

    busy_ids = [int(label.split()[1]) for label, _ in transfers.busy_objects(fake_call, print)]
    assert busy_ids == list(range(len(busy_site)))


def test_wait_ends_with_last_transfer_and_reports_each_change(monkeypatch):
    monkeypatch.setattr(transfers, "PAUSE_S", 0)
    polls = [{"VM 1": "a", "image 2": "b"}, {"VM 1": "a"}, {"VM 1": "a"}, {}]
    lines = []
    transfers.wait(lambda: polls.pop(0), lines.append, 600, ())
    assert not polls
    assert [line.partition(": ")[2] for line in lines] == ["VM 1 (a) and image 2 (b)", "VM 1 (a)"]


def test_an_oned_that_refuses_logins_is_busy_only_while_a_driver_runs(bench, tmp_path, monkeypatch):
    """Without the API, /proc decides: only a transfer script in oned's own unit counts."""
    monkeypatch.setattr(transfers, "_is_oned_active", lambda: True)
    monkeypatch.setattr(transfers, "_PROC", tmp_path)
    wrong_auth_file = str(bench.write(tmp_path / "wrong", "oneadmin:wrong"))

    def add_fake_process(pid, unit, script):
        bench.write(tmp_path / f"{pid}/cgroup", f"0::/system.slice/{unit}.service\n")
        bench.write(tmp_path / f"{pid}/cmdline", f"bash\0/var/lib/one/remotes/{script}\0")

    add_fake_process(1, "opennebula", "datastore/fs/monitor")
    add_fake_process(2, "ssh", "tm/local/mv")
    assert not transfers.find(bench.oned.endpoint, wrong_auth_file)
    add_fake_process(3, "opennebula", "tm/local/mv")
    assert transfers.find(bench.oned.endpoint, wrong_auth_file) == {"process 3": "tm/local/mv"}


def set_control_vars(bench, variables):
    bench.write(bench.folder / "group_vars/control.yml", json.dumps(variables))


@pytest.fixture
def busy_site(bench):
    """Return a site whose VM 0 is being backed up, with a transfer timeout of zero."""
    install_units(bench, "control1")
    bench.stage.add_vm("node1", state="backup")
    set_control_vars(bench, NO_WAIT)
    return bench


@pytest.mark.parametrize(
    ("driver", "script", "is_busy"),
    [
        ("one_tm.rb", "echo; read line", False),
        ("one_tm.rb", "(echo; read line); :", True),
        ("one_vmm_exec.rb", "(echo; read line); :", True),
        ("unknown.rb", "echo; read line", True),
    ],
)
def test_a_busy_state_counts_unless_the_drivers_are_seen_idle(
    busy_site, tmp_path, monkeypatch, driver, script, is_busy
):
    """A VM's busy state is ignored only if oned's known drivers have no child process.

    The parentheses in ``script`` give the fake driver a child.
    """
    # The test process plays oned, so the driver is its child.
    busy_site.program(tmp_path / "systemd/systemctl", f"#!/bin/sh\necho {os.getpid()}\n")
    monkeypatch.setenv("PATH", f"{tmp_path}/systemd:{os.defpath}")
    monkeypatch.setattr(transfers, "_IDLE_SAMPLES", 2)
    argv = ["sh", "-c", script, f"/usr/lib/one/mads/{driver}"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert bool(transfers.find(busy_site.oned.endpoint, str(tmp_path / "one_auth"))) == is_busy


def test_busy_oned_is_stopped_only_if_its_vm_is_listed_as_ignored(busy_site):
    with busy_site.running() as running_site, pytest.raises(B2ctError, match="busy with VM 0"):
        stop_opennebula(running_site)
    assert "opennebula" in active_units(busy_site, "control1")
    set_control_vars(busy_site, NO_WAIT | IGNORE_VM_0)
    with busy_site.running() as running_site:
        stop_opennebula(running_site)
    assert not active_units(busy_site, "control1")


def test_a_stopped_oned_is_idle_but_an_unreachable_node_is_not(busy_site):
    (busy_site.nodes / "control1/active/opennebula.service").unlink()
    with busy_site.running() as running_site:
        running_site.wait_for_transfers(["control1"])
        busy_site.put("control1", "down")
        with pytest.raises(B2ctError, match="cannot list oned's transfers"):
            running_site.wait_for_transfers(["control1"])


def test_non_numeric_transfer_timeout_is_refused(busy_site):
    set_control_vars(busy_site, dict.fromkeys(NO_WAIT, "2h"))
    with (
        busy_site.running() as running_site,
        pytest.raises(B2ctError, match="transfer_timeout is '2h'"),
    ):
        stop_opennebula(running_site)


def test_update_leaves_a_busy_front_end_alone(busy_site, failing_checks):
    busy_site.put("control1", "pending", "mariadb-server\n")
    assert BUSY_MESSAGE in busy_site.b2ct("update", "--timeout=0.1s", code=1).output
    assert not busy_site.log()


def test_shutdown_waits_before_it_stops_the_services(busy_site, monkeypatch):
    stopped = []
    monkeypatch.setattr("b2ct.maintain.switching.shutdown._shut_down_vms", lambda *_: [])
    monkeypatch.setattr("b2ct.maintain.evacuation.drain.check_empty", lambda *_: [])
    monkeypatch.setattr(PowerControl, "run", lambda _, role, __: stopped.append(role) or [])
    assert BUSY_MESSAGE in busy_site.b2ct("shutdown", "--consent", "--timeout=0.1s", code=1).output
    assert "opennebula_frontend" not in stopped


@pytest.mark.main_path
@pytest.mark.parametrize("command", ["ha switch", "ha drill", "fence test"])
def test_planned_failover_is_refused_while_oned_is_busy(busy_site, monkeypatch, command):
    """If the HA pair also has a problem, a switch or drill reports that problem instead."""
    make_ha_pair(busy_site, "heartbeat")

    @contextlib.contextmanager
    def open_nodes(*_):
        with busy_site.running() as running:
            names = ("control2", "control1")
            monkeypatch.setattr(type(running.hosts), "names", names, raising=False)
            yield running.hosts

    monkeypatch.setattr("b2ct.clusters.pair_nodes.open_pair", open_nodes)
    monkeypatch.setattr("b2ct.clusters.cluster.open_members", open_nodes)
    monkeypatch.setattr("b2ct.clusters.fencing.refuse_unless_ready", lambda *_: None)
    options = ["--consent"] if command == "fence test" else []
    nodes = [SimpleNamespace(name=name) for name in ("control2", "control1")]
    pair = SimpleNamespace(site="site", nodes=nodes, active=nodes[0], problems=[])
    monkeypatch.setattr("b2ct.clusters.pair.query_pair_status", lambda _: pair)
    assert BUSY_MESSAGE in busy_site.b2ct(command, *options, code=2).output
    if command != "fence test":
        pair.problems = ["control1 is down"]
        assert "not ready for a switch" in busy_site.b2ct(command, code=2).output


#: Just enough systemctl for Ansible's systemd_service module and the ``restart`` program. It
#: reports every unit as active.
FAKE_SYSTEMCTL = """#!/bin/sh
case $1 in
is-active) shift; for unit; do echo active; done ;;
show) case $2 in --property=*) echo active; exit ;; esac
    printf 'LoadState=loaded\\nActiveState=active\\n' ;;
restart | stop) echo "$*" >>$B2CT_NODE_ROOT/log ;;
esac
"""
FRONT_END_TASKS = ("opennebula_frontend", "start.yml", "List the running services")
DATABASE_TASKS = ("mariadb", "run.yml", "Start MariaDB and enable it at boot, unless the pair does")


@pytest.fixture
def run_role_tasks(busy_site, tmp_path):
    """Return a function that runs a role from a named task until its handlers have run.

    The function returns Ansible's output and the logged systemctl restart and stop calls.
    """
    node = Node(tmp_path / "front-end")
    node.write("bin/systemctl", FAKE_SYSTEMCTL)
    node.write("bin/crm_resource", "#!/bin/sh\nexit 1\n").chmod(0o755)
    oned_options = {"endpoint": busy_site.oned.endpoint, "auth_file": str(tmp_path / "one_auth")}

    def run(role, file, first_task, *options, notify=(), **variables):
        role_copy = tmp_path / "roles" / role
        shutil.copytree(collection_folder("roles") / role, role_copy, dirs_exist_ok=True)
        tasks = yaml.safe_load((role_copy / "tasks" / file).read_text())
        tasks = tasks[0].get("block", tasks) if len(tasks) == 1 else tasks
        tasks = dropwhile(lambda task: task["name"] != first_task, tasks)
        tasks = takewhile(lambda task: "ansible.builtin.meta" not in task, tasks)
        notifying_task = {"debug": {}, "changed_when": True, "notify": notify}
        tasks = [notifying_task, *tasks, {"meta": "flush_handlers"}]
        (role_copy / "tasks/main.yml").write_text(json.dumps(tasks))
        plays = [{"hosts": "all", "gather_facts": False, "roles": [role]}]
        plays[0]["module_defaults"] = {"b2ct.cloud.wait_for_transfers": oned_options}
        playbook = busy_site.write(tmp_path / "play.json", json.dumps(plays))
        variables = NO_WAIT | variables | {
            "ansible_python_interpreter": node.python,
            f"__{role}_pending_file": str(tmp_path / "pending"),
            "__opennebula_frontend_installed": {"stat": {"exists": True}},
            "__mariadb_service": "mariadb",
        }  # fmt: skip
        argv = [Path(sys.executable).with_name("ansible-playbook"), "-i", "front,", "-c", "local"]
        node.write("log", "")
        result = subprocess.run(
            [*argv, "-e", json.dumps(variables), *options, playbook],
            env=os.environ
            | {"ANSIBLE_HOME": str(tmp_path / "ansible"), "ANSIBLE_PIPELINING": "true"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        output = result.stdout + result.stderr
        assert (result.returncode != 0) == (BUSY_MESSAGE in output), output
        return output, node.read("log").splitlines()

    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tasks", "handlers", "variables", "units"),
    [
        (FRONT_END_TASKS, ["oned", "opennebula-gate"], {}, ["opennebula", "opennebula-gate"]),
        (DATABASE_TASKS, ["MariaDB"], {}, ["mariadb"]),
        (DATABASE_TASKS, ["MariaDB"], {"mariadb_failover": True}, ["mariadb", "opennebula"]),
    ],
)
def test_restart_blocked_by_transfer_happens_in_next_run(
    run_role_tasks, tasks, handlers, variables, units
):
    """Four runs: blocked, check mode, the postponed restart with VM 0 ignored, and no restart."""
    output, log = run_role_tasks(
        *tasks, notify=[f"Restart {name}" for name in handlers], **variables
    )
    assert BUSY_MESSAGE in output and not log
    output, log = run_role_tasks(*tasks, "--check", **variables)
    assert BUSY_MESSAGE not in output and not log
    _, log = run_role_tasks(*tasks, **variables, **IGNORE_VM_0)
    assert {f"restart {unit}" for unit in units} <= set(log)
    _, log = run_role_tasks(*tasks, **variables, **IGNORE_VM_0)
    assert not log


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tasks", "service"), [(FRONT_END_TASKS, "oned"), (DATABASE_TASKS, "MariaDB")]
)
def test_forced_handlers_leave_the_restart_pending(run_role_tasks, tmp_path, tasks, service):
    """Even with ``--force-handlers`` a busy oned is not restarted; a file records what is due."""
    handlers = [f"Restart {service}"]
    output, log = run_role_tasks(*tasks, "--force-handlers", notify=handlers, mariadb_failover=True)
    assert BUSY_MESSAGE in output and not log
    assert (tmp_path / "pending").exists()


@pytest.mark.slow
def test_role_waits_before_stopping_oned_and_shows_the_busy_vm(run_role_tasks):
    """Ansible's output is replayed into the progress view of ``b2ct deploy``, which names VM 0."""
    variables = {"opennebula_frontend_active": False, "opennebula_frontend_transfer_timeout": 15}
    output, log = run_role_tasks(*FRONT_END_TASKS, **variables)
    assert BUSY_MESSAGE in output and not log
    screen = io.StringIO()
    reader = _OutputReader(io.StringIO(), str, view(screen, (), as_json=False).event)
    for line in output.splitlines():
        reader._handle_line(line, is_event=False)
    assert screen.getvalue().endswith(" s: VM 0 (one-0)\n")


@pytest.mark.slow
def test_single_mariadb_does_not_join_galera_while_oned_is_busy(run_role_tasks):
    tasks = ("mariadb", "cluster.yml", "Set facts about this server's state")
    single_server_facts = {
        name: {"stdout": ""} for name in ("__mariadb_status", "__mariadb_grastate")
    }
    output, log = run_role_tasks(
        *tasks, **single_server_facts, __mariadb_seed="other", __mariadb_client=["echo", "Synced"]
    )
    assert BUSY_MESSAGE in output and not log


@pytest.mark.slow
def test_conversion_to_galera_is_refused_while_oned_is_busy(run_role_tasks):
    tasks = ("mariadb", "convert.yml", "Start the single server")
    output, log = run_role_tasks(*tasks, __mariadb_converted={"rc": 0})
    assert BUSY_MESSAGE in output and not log
