"""With one hypervisor unreachable, deploy, plan and ansible-playbook handle the other nodes."""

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
#: Variables with which the local host passes the precheck.
LAX_PRECHECK = {
    **{f"precheck_{name}": [] for name in ("names", "repositories", "mounts", "ports", "secrets")},
    **{"precheck_family": "", "precheck_major": 0, "precheck_virtualization": False},
    **{"precheck_memory_mb": 0, "precheck_free_mb": {}, "precheck_clock_limit": 600},
    "ansible_become": False,
}
#: Host variables that make a node unreachable: nothing listens on this port.
UNREACHABLE = {"ansible_connection": "ssh", "ansible_host": "127.0.0.1", "ansible_port": 9}
#: A role that needs data from every hypervisor, like the roles that collect host keys.
PEER_QUERY_TASKS = """\
- b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: "{{ groups.hypervisor }}"
  register: asked
- ansible.builtin.copy:
    content: "{{ asked.results | selectattr('answers') | map(attribute='item') | join(' ') }}"
    dest: "{{ scratch }}/peers"
"""


def set_node_power(site: Path, name: str, *, on: bool) -> None:
    """Make a node reachable or unreachable by rewriting its host variables."""
    file = site / "host_vars" / f"{name}.yml"
    file.write_text(yaml.safe_dump(LAX_PRECHECK if on else LAX_PRECHECK | UNREACHABLE))


@pytest.fixture(autouse=True)
def three_nodes(site: Path, stages: Path, scratch: Path, tmp_path: Path) -> None:
    """Add an unreachable hypervisor, the real precheck, and a role that queries peers."""
    (site / "site.yml").write_text(BASE + NODE2)
    (site / "host_vars").mkdir()
    for name in ("control1", "node1", "node2"):
        set_node_power(site, name, on=name != "node2")
    (scratch / "flag").touch()
    shutil.copy(ROOT / "playbooks" / "precheck.yml", stages)
    (tmp_path / "roles/learner/tasks").mkdir(parents=True)
    (tmp_path / "roles/learner/tasks/main.yml").write_text(PEER_QUERY_TASKS)
    play = "- {hosts: control, gather_facts: false, roles: [learner]}\n"
    (stages / "opennebula.yml").write_text(play)


def deployed_nodes(scratch: Path) -> set[str]:
    """Return the names of the nodes on which the writer role has written its file."""
    return {file.stem for file in scratch.glob("*.conf")}


def run_ansible_playbook(
    site: Path, stages: Path, *stage_names: str
) -> subprocess.CompletedProcess[str]:
    """Run stages as playbooks/site.yml does."""
    play = stages / "site.yml"
    play.write_text("".join(f"- import_playbook: {name}.yml\n" for name in stage_names))
    argv = [sys.executable, "-m", "ansible", "playbook", "-i", site / "site.yml", play]
    return subprocess.run(
        [*argv, "--vault-password-file", PASSWORD],
        env=os.environ | {"ANSIBLE_NOCOLOR": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


def test_deploy_skips_unreachable_node_and_completes_when_it_returns(
    b2ct: Run, site: Path, scratch: Path
) -> None:
    """node2 is down at first. The file ``peers`` lists the hypervisors that a role reached."""
    first = b2ct("deploy")
    assert first.exit_code == 1, first.output
    assert deployed_nodes(scratch) == {"control1", "node1"}
    assert (scratch / "peers").read_text() == "node1"
    assert "Not done: node2: it does not answer: " in first.stderr
    assert "Not finished: node2.\nContinue with: b2ct deploy" in first.stderr

    excluded = b2ct("deploy", "all:!node2")
    assert excluded.exit_code == 0, excluded.output
    assert "base: nothing to do" in excluded.output

    set_node_power(site, "node2", on=True)
    after_return = b2ct("deploy")
    assert after_return.exit_code == 0, after_return.output
    assert "base: writer runs on node2: " in after_return.output
    assert (scratch / "peers").read_text() == "node1 node2"


def test_losing_node_of_unchanged_site_neither_aborts_nor_reruns_roles(
    b2ct: Run, site: Path, stages: Path, tmp_path: Path
) -> None:
    """After a complete deploy, node2 goes down. No task may then run on the other nodes.

    That holds even for a role that runs on all its hosts together. The stages network and
    opennebula are replaced with the empty cache playbook.
    """
    # so that the precheck gets receipts
    shutil.copytree(tmp_path / "roles/idler", tmp_path / "roles/precheck")
    (tmp_path / "roles/writer/meta/b2ct.yml").write_text("hosts: together\n")
    for stage in ("network", "opennebula"):
        shutil.copy(stages / "cache.yml", stages / f"{stage}.yml")
    variables = site / "host_vars/node2.yml"
    variables.write_text(
        yaml.safe_dump(LAX_PRECHECK | UNREACHABLE | {"ansible_connection": "local"})
    )
    assert b2ct("deploy").exit_code == 0
    set_node_power(site, "node2", on=False)
    result = b2ct("deploy", "--json")
    assert "Not finished: node2.\n" in result.stderr, result.output
    rows = map(json.loads, result.stdout.splitlines())
    assert {row["host"] for row in rows if row["event"] == "result"} == {"node2"}


def test_plan_covers_other_nodes_and_reports_unreachable_node(b2ct: Run) -> None:
    plan = b2ct("plan")
    assert plan.exit_code == 1, plan.output
    assert "node1: 3 changes" in plan.stdout
    assert "Not planned: node2: it does not answer: " in plan.stdout
    assert "node2: nothing to change" not in plan.stdout


def test_plain_ansible_playbook_continues_without_unreachable_node(
    site: Path, stages: Path, scratch: Path
) -> None:
    """node2 is down, and 4 is ansible-playbook's exit code for unreachable hosts."""
    result = run_ansible_playbook(site, stages, "precheck", "base", "opennebula")
    assert result.returncode == 4, result.stdout
    assert deployed_nodes(scratch) == {"control1", "node1"}
    assert (scratch / "peers").read_text() == "node1"


def test_deploy_limited_to_unreachable_node_fails(b2ct: Run) -> None:
    result = b2ct("deploy", "node2")
    assert result.exit_code == 1, result.output
    assert "The stage precheck failed" in result.stderr


def test_playbook_aborted_by_unreachable_node_is_rerun_for_other_nodes(
    b2ct: Run, stages: Path, scratch: Path
) -> None:
    """Ansible ends a playbook when a play loses all its hosts, as the first play does here."""
    (stages / "base.yml").write_text(
        "- {hosts: node2, gather_facts: false, tasks: [ansible.builtin.ping: {}]}\n"
        "- {hosts: all, gather_facts: false, roles: [writer]}\n"
    )
    result = b2ct("deploy", "--stage", "base", "--json")
    assert result.exit_code == 1, result.output
    assert deployed_nodes(scratch) == {"control1", "node1"}
    (end_event,) = (
        row for row in map(json.loads, result.stdout.splitlines()) if row["event"] == "end"
    )
    assert (end_event["good"], [entry["host"] for entry in end_event["unfinished"]]) == (
        True,
        ["node2"],
    )


def test_custom_site_playbooks_continue_without_unreachable_node(
    b2ct: Run, site: Path, scratch: Path
) -> None:
    text = (BASE + NODE2).replace("site:\n", "site:\n  playbooks: {after: [own.yml]}\n")
    (site / "site.yml").write_text(text)
    task = f"{{file: {{path: '{scratch}/{{{{ inventory_hostname }}}}.own', state: touch}}}}"
    plays = (
        f"- {{hosts: {pattern}, gather_facts: false, tasks: [{task}]}}\n"
        for pattern in ("node2", "all", "localhost")
    )
    (site / "own.yml").write_text("".join(plays))
    result = b2ct("deploy", "--stage", "after")
    assert result.exit_code == 1 and "Not finished: node2." in result.stderr, result.output
    assert {file.stem for file in scratch.glob("*.own")} == {"control1", "node1", "localhost"}


def test_unreachable_delegate_fails_stage_instead_of_skipping_node(b2ct: Run, stages: Path) -> None:
    """node1 is up, but its task is delegated to node2, which is down."""
    task = "{ansible.builtin.ping: {}, delegate_to: node2}"
    (stages / "base.yml").write_text(f"- {{hosts: node1, gather_facts: false, tasks: [{task}]}}\n")
    assert "The stage base failed" in b2ct("deploy", "--stage", "base").stderr


@pytest.fixture
def gfs2_findmnt(site: Path, stages: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Configure GFS2 on the hypervisors; return a fake findmnt that reports it mounted.

    The storage stage is the real playbook, but its roles only write a marker file.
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


STAGE_OPTIONS = ("--stage", "storage", "--stage", "monitoring")


def test_storage_roles_are_skipped_until_all_cluster_members_answer(
    b2ct: Run, site: Path, scratch: Path, gfs2_findmnt: Path
) -> None:
    """node2 is down at first. The file ``storage`` shows that the storage roles have run."""
    for limit, code in (("all", 1), ("all:!node2", 0)):
        result = b2ct("deploy", *STAGE_OPTIONS, limit)
        assert result.exit_code == code, result.output
        assert "Not done: node2: the cluster and its shared disks are left as" in result.stderr
        assert not (scratch / "storage").exists()
    assert deployed_nodes(scratch) == {"control1", "node1"}
    set_node_power(site, "node2", on=True)
    assert b2ct("deploy", "--stage", "storage", "node1").exit_code == 0
    assert (scratch / "storage").exists()


def test_members_without_mounted_gfs2_skip_later_stages(
    b2ct: Run, site: Path, stages: Path, scratch: Path, gfs2_findmnt: Path
) -> None:
    """With node2 down, the storage stage cannot mount GFS2 on node1.

    So only control1 gets the monitoring stage, with `b2ct deploy` and with ansible-playbook.
    """
    gfs2_findmnt.unlink()
    gfs2_findmnt.symlink_to("/bin/false")
    result = b2ct("deploy", *STAGE_OPTIONS)
    assert result.exit_code == 1, result.output
    assert "Not done: node1: /var/lib/one/datastores is not mounted" in result.stderr
    assert "Not finished: node1, node2." in result.stderr
    assert deployed_nodes(scratch) == {"control1"}
    (scratch / "control1.conf").unlink()
    assert run_ansible_playbook(site, stages, "precheck", "storage", "monitoring").returncode != 0
    assert deployed_nodes(scratch) == {"control1"}


def test_rescued_task_does_not_fail_stage_when_other_node_is_lost(
    b2ct: Run, site: Path, stages: Path
) -> None:
    set_node_power(site, "node2", on=True)
    rescued_task = {"block": [{"fail": {}}], "rescue": [{"debug": {}}]}
    unreachable_task = {"ping": {}, "vars": UNREACHABLE}
    plays = [
        {"hosts": hosts, "gather_facts": False, "tasks": [task]}
        for hosts, task in (
            ("control", rescued_task),
            ("node2", unreachable_task),
            ("control", {"ping": {}}),
        )
    ]
    (stages / "opennebula.yml").write_text(yaml.safe_dump(plays))
    result = b2ct("deploy", "--full", "--plain-ssh")
    assert "Not finished: node2.\n" in result.stderr, result.output
    assert "The stage opennebula failed" not in result.stderr
