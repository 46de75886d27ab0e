"""A large site is deployed in waves; preparatory plays run only if their roles run."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from functools import partial
from unittest.mock import Mock

import pytest
from ansible_collections.b2ct.cloud.plugins.action import precheck

from b2ct.declarations import stages as real_stages
from b2ct.deploy.events import PlayStarted, Result, Status, Task, TaskStarted
from b2ct.deploy.playbook import forks_for
from b2ct.deploy.reasons import Cause, Reason
from b2ct.deploy.stage_run import StageRun
from b2ct.deploy.waves import Waves
from b2ct.remote.hosts import MAX_CONNECTIONS
from tests.support.deploy.receipts import ROOT, read


@pytest.fixture(scope="module")
def example_fleet(tmp_path_factory):
    return read(tmp_path_factory.mktemp("example"))


def host_patterns(plays):
    return [play["hosts"] for play in real_stages.read_plays(plays)]


def test_each_host_is_in_one_wave_and_control_nodes_come_first(example_fleet):
    """A wave is a batch of hosts that runs a play, and then closes its connections.

    With a limit of 4, the six hosts form two equal waves. With 6, the playbook stays unchanged.
    """
    reversed_fleet = example_fleet.__class__(
        example_fleet.targets[::-1], example_fleet.groups, None, example_fleet.matching
    )
    plays = Waves(reversed_fleet, 4)(real_stages.restricted_playbook("base", ()))
    assert host_patterns(plays) == ["control2,control1,cache1", "node3,node2,node1"]
    last_actions = [
        play["post_tasks"][-1]["ansible.builtin.meta"] for play in real_stages.read_plays(plays)
    ]
    assert last_actions == ["reset_connection"] * 2
    assert Waves(example_fleet, 6)(real_stages.playbook("base")) == real_stages.playbook("base")


def test_larger_sites_get_fewer_forks():
    """``forks_for`` takes the number of hosts. Above 60, the site is deployed in waves."""
    assert [*map(forks_for, (1, 17, 25, 42, 60, 61))] == [17, 17, 11, 6, 6, 4]


def test_hosts_that_are_left_out_are_in_no_wave(example_fleet):
    """The playbook excludes node1 and cache1; the other hosts run in waves (batches) of two."""
    plays = Waves(example_fleet, 2)(real_stages.restricted_playbook("network", ["node1", "cache1"]))
    assert host_patterns(plays) == ["control1,control2", "node2,node3"]


@pytest.mark.parametrize("role", ["precheck", "cluster", "san", "drbd", "mariadb", "nfs_client"])
def test_roles_that_need_all_their_hosts_are_not_split_into_waves(example_fleet, role):
    """Even with waves (batches) of one host, the plays of these roles keep their host patterns."""

    def role_host_patterns(transform):
        plays = [
            play
            for stage in real_stages.STAGES
            for play in real_stages.read_plays(transform(real_stages.playbook(stage)))
        ]
        return [play["hosts"] for play in plays if role in real_stages.role_names(play)]

    assert (
        role_host_patterns(Waves(example_fleet, 1)) == role_host_patterns(lambda plays: plays) != []
    )


def test_host_whose_wave_never_ran_keeps_its_pending_reloads():
    """Wave 2 fails, so "third" never runs. "clean" had no pending reloads to begin with.

    ``settled_roles`` returns the hosts on which a role has no service reload left to make up.
    """
    role = real_stages.StageRole("base", "base", 0, "all")
    task = Task("Write", "base")
    pending = {"watched": [], "written": ["/etc/nftables.conf"], "finished": []}
    pending_by_host = dict.fromkeys(("first", "second", "third"), pending)
    played = StageRun("base", frozenset({"base"}), pending_by_host)
    for event in (
        *(PlayStarted("wave 1"), TaskStarted(task), Result("first", task, Status.CHANGED, 0)),
        *(PlayStarted("wave 2"), Result("second", Task("Gathering Facts"), Status.FAILED, 0)),
    ):
        played.add(event)
    hosts = dict.fromkeys(("first", "second", "third", "clean"), Reason(Cause.NEW))
    assert [*played.settled_roles({role: hosts})[role]] == ["first", "clean"]


def test_file_of_included_role_is_credited_to_calling_role_of_same_host():
    """The included role "shared" writes /key on host a, just after a task of "node" on b."""
    played = StageRun("opennebula", roles=frozenset({"front", "node"}))
    for host, role, paths in (("a", "front", ()), ("b", "node", ()), ("a", "shared", ("/key",))):
        played.add(Result(host, Task("Any", role, "copy"), Status.OK, 0, paths=paths))
    assert played.paths[("a", "front")] == {"/key"}


def test_parallel_opennebula_install_covers_only_hosts_whose_roles_run():
    """The install play is the one with the free strategy. It covers front-ends and hypervisors.

    A host also counts if only one task file of its role runs, such as peers.yml.
    """

    def free_strategy_hosts(hosts, steps=None):
        plays = real_stages.read_plays(
            real_stages.with_mitogen(
                real_stages.restricted_playbook("opennebula", (), hosts, steps)
            )
        )
        return [play["hosts"] for play in plays if play.get("strategy") == "mitogen_free"]

    assert free_strategy_hosts({"opennebula_objects": ["control1"]}) == []
    single_steps = {("opennebula_frontend", "peers.yml"): ["control1"]}
    assert free_strategy_hosts({"opennebula_node": ["node4"]}, single_steps) == ["control1,node4"]


@pytest.mark.slow
def test_unreachable_node_does_not_block_the_next_wave(b2ct, scratch, site, stages, monkeypatch):
    """Each host is its own wave (batch). node1 is down, and node2, a copy of it, comes next."""
    monkeypatch.setattr("b2ct.deploy.session.Waves", partial(Waves, size=1))
    text = (site / "site.yml").read_text()
    node2_text = (
        text[text.index("  node1:") :].replace("node1", "node2").replace("SN0002", "SN0003")
    )
    (site / "site.yml").write_text(text + node2_text.replace(":01:", ":02:").replace(".21", ".22"))
    (site / "host_vars").mkdir()
    (site / "host_vars/node1.yml").write_text(
        "{ansible_connection: ssh, ansible_host: 127.0.0.1, ansible_port: 9}"
    )
    result = b2ct("deploy", "--stage", "base")
    assert result.exit_code == 1, result.output
    assert "Not finished: node1." in result.output
    assert (scratch / "runs").read_text().split() == ["control1", "node2"]


@pytest.mark.slow
@pytest.mark.parametrize("failing_host", ["", "front", "kvm"])
def test_failed_parallel_install_stops_same_hosts_as_failed_role_would(tmp_path, failing_host):
    """A failure on the front-end stops both hosts; one on the hypervisor stops only that host.

    The plays are real. The stub roles only log "install", and "rest" for their remaining tasks.
    """
    roles = tmp_path / "ansible_collections/b2ct/cloud/roles"
    log_task = "- shell: me={{{{ inventory_hostname }}}}; echo {0} $me >>{1}; test $me != '{2}'\n"
    for role in ("opennebula_frontend", "opennebula_node"):
        (roles / role / "tasks").mkdir(parents=True)
        (roles / role / "tasks/install.yml").write_text(
            log_task.format("install", tmp_path / "log", failing_host)
        )
        later_task = log_task.format("rest", tmp_path / "log", "")
        (roles / role / "tasks/main.yml").write_text(f"- import_tasks: install.yml\n{later_task}")
    due = {"opennebula_frontend": ["front"], "opennebula_node": ["kvm"]}
    text = real_stages.restricted_playbook("opennebula", (), due).replace(
        "- oneadmin", "- b2ct-nobody"
    )
    (tmp_path / "play.yml").write_text(text.replace("become: true", "gather_facts: false"))
    python = f"[all:vars]\nansible_python_interpreter={sys.executable}\n"
    (tmp_path / "hosts").write_text(f"[control]\nfront\n[hypervisor]\nkvm\n{python}")
    result = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "-c", "local", "play.yml"],
        cwd=tmp_path,
        env=os.environ | {"ANSIBLE_COLLECTIONS_PATH": str(tmp_path), "ANSIBLE_STRATEGY": "linear"},
        capture_output=True,
        text=True,
        check=False,
    )
    lines = (tmp_path / "log").read_text().splitlines()
    assert sorted(lines[:2]) == ["install front", "install kvm"], result.stdout + result.stderr
    expected_by_failure = {"": ["rest front", "rest kvm"], "front": [], "kvm": ["rest front"]}
    assert [line for line in lines if line.startswith("rest")] == expected_by_failure[failing_host]
    assert bool(result.returncode) == bool(failing_host)


def test_tasks_under_free_strategy_notify_no_handler():
    """The OpenNebula install tasks, and all that they include, run under the free strategy.

    There, all hosts would get the handler that was included last, with the conditions of its block.
    """
    roles = ROOT / "roles"
    files = [roles / f"opennebula_{suffix}/tasks/install.yml" for suffix in ("frontend", "node")]
    for file in files:  # the loop appends included files
        text = file.read_text()
        assert "notify:" not in text, file
        files += [file.parent / included for included in re.findall(r"_tasks: (\w+\.yml)", text)]
        for role in re.findall(r"name: b2ct\.cloud\.(\w+)", text):
            files += [
                task_file
                for task_file in (roles / role).glob("tasks/*.yml")
                if task_file not in files
            ]
    assert roles / "opennebula_repository/tasks/source.yml" in files


@pytest.mark.parametrize(
    ("node_count", "expected_resets"), [(MAX_CONNECTIONS, 0), (MAX_CONNECTIONS + 1, 1)]
)
def test_precheck_closes_connection_only_if_nodes_exceed_one_wave(
    node_count, expected_resets, monkeypatch
):
    """A wave is the batch of hosts that are connected at once: ``MAX_CONNECTIONS`` at most."""
    connection = Mock()
    action = precheck.ActionModule(Mock(args={}), connection, *[Mock()] * 4)
    monkeypatch.setattr(precheck.ActionBase, "run", lambda *_: {})
    monkeypatch.setattr(action, "_find_node_problems", lambda *_: ())
    host = {"inventory_hostname": "node", "hostvars": {"node": {}}}
    action.run(task_vars=host | {"ansible_play_hosts_all": ["node"] * node_count})
    assert connection.reset.call_count == expected_resets
