"""A large site is deployed in waves; plays that prepare roles run only with them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from functools import partial
from unittest.mock import Mock

import pytest
from ansible_collections.b2ct.cloud.plugins.action import precheck

from b2ct.collection import stages as real
from b2ct.deploy.events import PlayStarted, Result, Status, Task, TaskStarted
from b2ct.deploy.playbook import forks_for
from b2ct.deploy.run import _PlaybookRun
from b2ct.deploy.waves import Waves
from b2ct.remote.hosts import MAX_CONNECTIONS
from tests.support.deploy.receipts import ROOT, read


@pytest.fixture(scope="module")
def example(tmp_path_factory):
    return read(tmp_path_factory.mktemp("example"))


def hosts_of(plays):
    return [play["hosts"] for play in real.read_plays(plays)]


def test_each_host_is_in_one_wave_and_control_nodes_come_first(example):
    backwards = example.__class__(example.targets[::-1], example.groups, None, example.matching)
    plays = Waves(backwards, 4)(real.restricted_playbook("base", ()))
    assert hosts_of(plays) == ["control2,control1,cache1", "node3,node2,node1"]
    closing = [play["post_tasks"][-1]["ansible.builtin.meta"] for play in real.read_plays(plays)]
    assert closing == ["reset_connection"] * 2
    assert Waves(example, 6)(real.playbook("base")) == real.playbook("base")


def test_larger_sites_get_fewer_forks():
    assert [*map(forks_for, (1, 17, 25, 42, 60, 61))] == [17, 17, 11, 6, 6, 4]


def test_hosts_that_are_left_out_are_in_no_wave(example):
    plays = Waves(example, 2)(real.restricted_playbook("network", ["node1", "cache1"]))
    assert hosts_of(plays) == ["control1,control2", "node2,node3"]


@pytest.mark.parametrize("role", ["precheck", "cluster", "san", "drbd", "mariadb", "nfs_client"])
def test_roles_that_need_all_their_hosts_are_not_divided(example, role):
    def hosts(change):
        plays = [play for it in real.STAGES for play in real.read_plays(change(real.playbook(it)))]
        return [play["hosts"] for play in plays if role in real.role_names(play)]

    assert hosts(Waves(example, 1)) == hosts(lambda plays: plays) != []


def test_a_host_whose_wave_never_came_still_owes_its_reloads():
    role = real.StageRole("base", "base", 0, "all")
    task = Task("Write", "base")
    played = _PlaybookRun("base", roles=frozenset({"base"}))
    for event in (
        *(PlayStarted("wave 1"), TaskStarted(task), Result("first", task, Status.CHANGED, 0)),
        *(PlayStarted("wave 2"), Result("second", Task("Gathering Facts"), Status.FAILED, 0)),
    ):
        played.add(event)
    hosts = dict.fromkeys(("first", "second", "third", "clean"), "")
    owing = {"watched": [], "written": ["/etc/nftables.conf"], "finished": []}
    before = dict.fromkeys(("first", "second", "third"), owing)
    assert [*played.settled_roles({role: hosts}, before)[role]] == ["first", "clean"]


def test_files_count_for_the_role_of_their_host():
    played = _PlaybookRun("opennebula", roles=frozenset({"front", "node"}))
    for host, role, paths in (("a", "front", ()), ("b", "node", ()), ("a", "shared", ("/key",))):
        played.add(Result(host, Task("Any", role, "copy"), Status.OK, 0, paths=paths))
    assert played.paths[("a", "front")] == {"/key"}


def test_opennebula_is_installed_side_by_side_only_where_its_roles_run():
    def free(hosts, steps=None):
        plays = real.read_plays(
            real.with_mitogen(real.restricted_playbook("opennebula", (), hosts, steps))
        )
        return [play["hosts"] for play in plays if play.get("strategy") == "mitogen_free"]

    assert free({"opennebula_objects": ["control1"]}) == []
    stepping = {("opennebula_frontend", "peers.yml"): ["control1"]}
    assert free({"opennebula_node": ["node4"]}, stepping) == ["control1,node4"]


@pytest.mark.slow
def test_a_node_that_dies_in_its_wave_does_not_keep_the_next_from_running(
    b2ct, scratch, site, stages, monkeypatch
):
    monkeypatch.setattr("b2ct.deploy.session.Waves", partial(Waves, size=1))
    text = (site / "site.yml").read_text()
    other = text[text.index("  node1:") :].replace("node1", "node2").replace("SN0002", "SN0003")
    (site / "site.yml").write_text(text + other.replace(":01:", ":02:").replace(".21", ".22"))
    (site / "host_vars").mkdir()
    (site / "host_vars/node1.yml").write_text(
        "{ansible_connection: ssh, ansible_host: 127.0.0.1, ansible_port: 9}"
    )
    done = b2ct("deploy", "--stage", "base")
    assert done.exit_code == 1, done.output
    assert "Not finished: node1." in done.output
    assert (scratch / "runs").read_text().split() == ["control1", "node2"]


@pytest.mark.slow
@pytest.mark.parametrize("fails", ["", "front", "kvm"])
def test_a_failed_installation_stops_what_it_stopped_in_the_role_s_own_play(tmp_path, fails):
    """The real plays, with roles that only note their parts."""
    roles = tmp_path / "ansible_collections/b2ct/cloud/roles"
    note = "- shell: me={{{{ inventory_hostname }}}}; echo {0} $me >>{1}; test $me != '{2}'\n"
    for role in ("opennebula_frontend", "opennebula_node"):
        (roles / role / "tasks").mkdir(parents=True)
        (roles / role / "tasks/install.yml").write_text(
            note.format("install", tmp_path / "log", fails)
        )
        rest = note.format("rest", tmp_path / "log", "")
        (roles / role / "tasks/main.yml").write_text(f"- import_tasks: install.yml\n{rest}")
    due = {"opennebula_frontend": ["front"], "opennebula_node": ["kvm"]}
    text = real.restricted_playbook("opennebula", (), due).replace("- oneadmin", "- b2ct-nobody")
    (tmp_path / "play.yml").write_text(text.replace("become: true", "gather_facts: false"))
    python = f"[all:vars]\nansible_python_interpreter={sys.executable}\n"
    (tmp_path / "hosts").write_text(f"[control]\nfront\n[hypervisor]\nkvm\n{python}")
    done = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "-c", "local", "play.yml"],
        cwd=tmp_path,
        env=os.environ | {"ANSIBLE_COLLECTIONS_PATH": str(tmp_path), "ANSIBLE_STRATEGY": "linear"},
        capture_output=True,
        text=True,
        check=False,
    )
    lines = (tmp_path / "log").read_text().splitlines()
    assert sorted(lines[:2]) == ["install front", "install kvm"], done.stdout + done.stderr
    finished = {"": ["rest front", "rest kvm"], "front": [], "kvm": ["rest front"]}
    assert [line for line in lines if line.startswith("rest")] == finished[fails]
    assert bool(done.returncode) == bool(fails)


def test_nothing_that_runs_with_the_strategy_free_notifies_a_handler():
    """All hosts would get the handler that was included last, with the conditions of its block."""
    roles = ROOT / "roles"
    files = [roles / f"opennebula_{it}/tasks/install.yml" for it in ("frontend", "node")]
    for file in files:  # it grows
        text = file.read_text()
        assert "notify:" not in text, file
        files += [file.parent / it for it in re.findall(r"_tasks: (\w+\.yml)", text)]
        for role in re.findall(r"name: b2ct\.cloud\.(\w+)", text):
            files += [it for it in (roles / role).glob("tasks/*.yml") if it not in files]
    assert roles / "opennebula_repository/tasks/source.yml" in files


@pytest.mark.parametrize(("count", "closed"), [(MAX_CONNECTIONS, 0), (MAX_CONNECTIONS + 1, 1)])
def test_the_precheck_of_more_nodes_than_a_wave_keeps_no_connection(count, closed, monkeypatch):
    connection = Mock()
    action = precheck.ActionModule(Mock(args={}), connection, *[Mock()] * 4)
    monkeypatch.setattr(precheck.ActionBase, "run", lambda *_: {})
    monkeypatch.setattr(action, "_find_node_problems", lambda *_: ())
    action.run(task_vars={"ansible_play_hosts_all": ["node"] * count})
    assert connection.reset.call_count == closed
