"""A hypervisor that does not answer: deploy, plan and ansible-playbook go on with the others."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.deploy.fixtures import PASSWORD, ROOT, Run
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.slow

NODE2 = """\
  node2:
    roles: [hypervisor]
    hardware: box
    serial: SN0003
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.22}
"""
#: This machine passes the precheck with these.
MODEST = {
    **{f"precheck_{name}": [] for name in ("names", "repositories", "mounts", "ports", "secrets")},
    **{"precheck_family": "", "precheck_major": 0, "precheck_virtualization": False},
    **{"precheck_memory_mb": 0, "precheck_free_mb": {}, "precheck_clock_limit": 600},
    "ansible_become": False,
}
#: Nothing listens on that port.
DEAD = {"ansible_connection": "ssh", "ansible_host": "127.0.0.1", "ansible_port": 9}
#: A role that needs something of every hypervisor, as those with their host keys do.
LEARNER = """\
- b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: "{{ groups.hypervisor }}"
  register: asked
- ansible.builtin.copy:
    content: "{{ asked.results | selectattr('answers') | map(attribute='item') | join(' ') }}"
    dest: "{{ scratch }}/peers"
"""


def switch(site: Path, name: str, *, on: bool) -> None:
    file = site / "host_vars" / f"{name}.yml"
    file.write_text(yaml.safe_dump(MODEST if on else MODEST | DEAD))


@pytest.fixture(autouse=True)
def three_nodes(site: Path, stages: Path, scratch: Path, tmp_path: Path) -> None:
    """Add a hypervisor that is off, the real precheck, and a role that asks other nodes."""
    (site / "site.yml").write_text(BASE + NODE2)
    (site / "host_vars").mkdir()
    for name in ("control1", "node1", "node2"):
        switch(site, name, on=name != "node2")
    (scratch / "flag").touch()
    shutil.copy(ROOT / "playbooks" / "precheck.yml", stages)
    (tmp_path / "roles/learner/tasks").mkdir(parents=True)
    (tmp_path / "roles/learner/tasks/main.yml").write_text(LEARNER)
    play = "- {hosts: control, gather_facts: false, roles: [learner]}\n"
    (stages / "opennebula.yml").write_text(play)


def deployed(scratch: Path) -> set[str]:
    return {file.stem for file in scratch.glob("*.conf")}


def ansible(site: Path, stages: Path, *names: str) -> subprocess.CompletedProcess[str]:
    """Run stages as playbooks/site.yml does."""
    play = stages / "site.yml"
    play.write_text("".join(f"- import_playbook: {name}.yml\n" for name in names))
    argv = [sys.executable, "-m", "ansible", "playbook", "-i", site / "site.yml", play]
    return subprocess.run(
        [*argv, "--vault-password-file", PASSWORD],
        env=os.environ | {"ANSIBLE_NOCOLOR": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


def test_the_others_are_deployed_and_the_rest_follows_when_it_is_back(
    b2ct: Run, site: Path, scratch: Path
) -> None:
    first = b2ct("deploy")
    assert first.exit_code == 1, first.output
    assert deployed(scratch) == {"control1", "node1"}
    assert (scratch / "peers").read_text() == "node1"
    assert "Not done: node2: it does not answer: " in first.stderr
    assert "Not finished: node2.\nContinue with: b2ct deploy" in first.stderr

    excluded = b2ct("deploy", "--limit", "all:!node2")
    assert excluded.exit_code == 0, excluded.output
    assert "base: nothing to do" in excluded.output

    switch(site, "node2", on=True)
    back = b2ct("deploy")
    assert back.exit_code == 0, back.output
    assert "base: writer runs on node2: " in back.output
    assert (scratch / "peers").read_text() == "node1 node2"


def test_its_death_in_an_unchanged_site_neither_stops_the_run_nor_reruns_a_role(
    b2ct: Run, site: Path, stages: Path, tmp_path: Path
) -> None:
    shutil.copytree(tmp_path / "roles/idler", tmp_path / "roles/precheck")  # for its receipts
    (tmp_path / "roles/writer/meta/b2ct.yml").write_text("hosts: together\n")
    for stage in ("network", "opennebula"):
        shutil.copy(stages / "cache.yml", stages / f"{stage}.yml")
    variables = site / "host_vars/node2.yml"
    variables.write_text(yaml.safe_dump(MODEST | DEAD | {"ansible_connection": "local"}))
    assert b2ct("deploy").exit_code == 0
    switch(site, "node2", on=False)
    done = b2ct("deploy", "--json")
    assert "Not finished: node2.\n" in done.stderr, done.output
    rows = map(json.loads, done.stdout.splitlines())
    assert {row["host"] for row in rows if row["event"] == "result"} == {"node2"}


def test_a_plan_goes_on_and_names_it(b2ct: Run) -> None:
    plan = b2ct("plan")
    assert plan.exit_code == 1, plan.output
    assert "node1: 3 changes" in plan.stdout
    assert "Not planned: node2: it does not answer: " in plan.stdout
    assert "node2: nothing to change" not in plan.stdout


def test_ansible_playbook_goes_on_too(site: Path, stages: Path, scratch: Path) -> None:
    done = ansible(site, stages, "precheck", "base", "opennebula")
    assert done.returncode == 4, done.stdout
    assert deployed(scratch) == {"control1", "node1"}
    assert (scratch / "peers").read_text() == "node1"


def test_a_run_for_the_dead_node_alone_fails(b2ct: Run) -> None:
    done = b2ct("deploy", "--limit", "node2")
    assert done.exit_code == 1, done.output
    assert "The stage precheck failed" in done.stderr


def test_a_playbook_that_its_loss_ends_runs_again_for_the_others(
    b2ct: Run, stages: Path, scratch: Path
) -> None:
    (stages / "base.yml").write_text(
        "- {hosts: node2, gather_facts: false, tasks: [ansible.builtin.ping: {}]}\n"
        "- {hosts: all, gather_facts: false, roles: [writer]}\n"
    )
    done = b2ct("deploy", "--stage", "base", "--json")
    assert done.exit_code == 1, done.output
    assert deployed(scratch) == {"control1", "node1"}
    (end,) = (row for row in map(json.loads, done.stdout.splitlines()) if row["event"] == "end")
    assert (end["good"], [one["host"] for one in end["unfinished"]]) == (True, ["node2"])


def test_the_site_s_playbooks_go_on_without_it(b2ct: Run, site: Path, scratch: Path) -> None:
    text = (BASE + NODE2).replace("site:\n", "site:\n  playbooks: {after: [own.yml]}\n")
    (site / "site.yml").write_text(text)
    task = f"{{file: {{path: '{scratch}/{{{{ inventory_hostname }}}}.own', state: touch}}}}"
    plays = (
        f"- {{hosts: {one}, gather_facts: false, tasks: [{task}]}}\n"
        for one in ("node2", "all", "localhost")
    )
    (site / "own.yml").write_text("".join(plays))
    done = b2ct("deploy", "--stage", "after")
    assert done.exit_code == 1 and "Not finished: node2." in done.stderr, done.output
    assert {file.stem for file in scratch.glob("*.own")} == {"control1", "node1", "localhost"}


def test_a_node_is_not_blamed_for_the_one_that_it_asks(b2ct: Run, stages: Path) -> None:
    task = "{ansible.builtin.ping: {}, delegate_to: node2}"
    (stages / "base.yml").write_text(f"- {{hosts: node1, gather_facts: false, tasks: [{task}]}}\n")
    assert "The stage base failed" in b2ct("deploy", "--stage", "base").stderr


@pytest.fixture
def cluster(site: Path, stages: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Let the hypervisors share GFS2; return their findmnt, which finds it mounted.

    The stage storage is the real one, but its roles would only leave a mark.
    """
    fence = "    fence: [{agent: fence_ipmilan, options: {ip: 'bmc-{node}', username: b2ct}}]\n"
    text = (BASE + NODE2).replace("  box:\n", f"  box:\n{fence}")
    text += "cluster: {name: unit, nodes: [node1, node2]}\n"
    example = yaml.safe_load((ROOT / "inventories/example/site.yml").read_text())
    (site / "site.yml").write_text(text + yaml.safe_dump({"san": example["san"]}))
    plays = (ROOT / "playbooks" / "storage.yml").read_text()
    for role in ("cluster", "san"):
        plays = plays.replace(f"role: b2ct.cloud.{role}", "role: marker")
    (stages / "storage.yml").write_text(plays)
    (tmp_path / "roles/marker/tasks").mkdir(parents=True)
    (tmp_path / "roles/marker/tasks/main.yml").write_text(
        "- ansible.builtin.copy: {content: '', dest: '{{ scratch }}/storage'}\n"
    )
    shutil.copy(stages / "base.yml", stages / "monitoring.yml")
    findmnt = tmp_path / "bin" / "findmnt"
    findmnt.parent.mkdir()
    findmnt.symlink_to("/bin/true")
    monkeypatch.setenv("PATH", f"{findmnt.parent}:{os.environ['PATH']}")
    return findmnt


STAGES = ("--stage", "storage", "--stage", "monitoring")


def test_a_cluster_is_left_as_it_is_until_all_members_answer(
    b2ct: Run, site: Path, scratch: Path, cluster: Path
) -> None:
    for limit, code in (("all", 1), ("all:!node2", 0)):
        done = b2ct("deploy", *STAGES, "--limit", limit)
        assert done.exit_code == code, done.output
        assert "Not done: node2: the cluster and its shared disks are left as" in done.stderr
        assert not (scratch / "storage").exists()
    assert deployed(scratch) == {"control1", "node1"}
    switch(site, "node2", on=True)
    assert b2ct("deploy", "--stage", "storage", "--limit", "node1").exit_code == 0
    assert (scratch / "storage").exists()


def test_members_without_their_shared_file_system_wait(
    b2ct: Run, site: Path, stages: Path, scratch: Path, cluster: Path
) -> None:
    cluster.unlink()
    cluster.symlink_to("/bin/false")
    done = b2ct("deploy", *STAGES)
    assert done.exit_code == 1, done.output
    assert "Not done: node1: /var/lib/one/datastores is not mounted" in done.stderr
    assert "Not finished: node1, node2." in done.stderr
    assert deployed(scratch) == {"control1"}
    (scratch / "control1.conf").unlink()
    assert ansible(site, stages, "precheck", "storage", "monitoring").returncode != 0
    assert deployed(scratch) == {"control1"}


def test_a_rescued_failure_stays_so_when_another_node_is_lost(
    b2ct: Run, site: Path, stages: Path
) -> None:
    switch(site, "node2", on=True)
    rescued = {"block": [{"fail": {}}], "rescue": [{"debug": {}}]}
    lost = {"ping": {}, "vars": DEAD}
    plays = [
        {"hosts": hosts, "gather_facts": False, "tasks": [task]}
        for hosts, task in (("control", rescued), ("node2", lost), ("control", {"ping": {}}))
    ]
    (stages / "opennebula.yml").write_text(yaml.safe_dump(plays))
    done = b2ct("deploy", "--full", "--plain-ssh")
    assert "Not finished: node2.\n" in done.stderr, done.output
    assert "The stage opennebula failed" not in done.stderr
