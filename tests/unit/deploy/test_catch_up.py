"""A deployment after a failed or killed one makes up for the reloads that were left out."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
import yaml
from ansible.inventory.host import Host
from ansible.playbook.task import Task
from ansible.plugins.loader import callback_loader

from b2ct.collection.stages import stage_roles
from b2ct.deploy import receipts
from b2ct.deploy.catch_up import FILE_WRITING_MODULES
from tests.support.deploy.fixtures import EMPTY_PLAYBOOK, ROOT, Run

PLAYS = """\
- {name: Early, hosts: node1, gather_facts: false, roles: [early]}
- {name: Late, hosts: node1, gather_facts: false, roles: [late]}
"""
ROLES = {
    "late/rule": "{{ rule }}\n",
    "early/tasks": """\
- name: Write early
  ansible.builtin.copy: {content: "{{ rule }}", dest: "{{ scratch }}/early.conf", mode: "0600"}
  notify: early
""",
    "late/tasks": """\
- name: Write two files
  ansible.builtin.copy: {content: "{{ item.1 }}", dest: "{{ scratch }}/{{ item.0 }}", mode: "0600"}
  loop: [[firewall, "{{ rule }}"], [same, same]]
  notify: firewall
- name: Write a file that never changes
  ansible.builtin.copy: {content: same, dest: "{{ scratch }}/database", mode: "0600"}
  notify: database
- name: Remove a file
  ansible.builtin.file: {path: "{{ scratch }}/door", state: absent}
  notify: door
- name: Write a unit
  b2ct.cloud.config_file: {src: ../rule/main.yml, dest: "{{ scratch }}/unit", mode: "0600"}
  register: unit
- name: Fail on demand
  ansible.builtin.command: {argv: [test, "!", -e, "{{ scratch }}/fail"]}
  changed_when: false
- name: Restart the unit
  ansible.builtin.shell: echo unit >> {{ scratch }}/reloads
  when: unit is changed
""",
}
HANDLER = '- {name: NAME, ansible.builtin.shell: "echo NAME >> {{ scratch }}/reloads"}\n'
HANDLERS = {"early": ["early"], "late": ["firewall", "database", "door"]}


def reloads(scratch: Path) -> list[str]:
    file = scratch / "reloads"
    names = file.read_text().split() if file.exists() else []
    file.unlink(missing_ok=True)
    return sorted(names)


@pytest.fixture
def changed(b2ct: Run, site: Path, stages: Path, scratch: Path) -> None:
    """Deploy a site, then change it so that the next run fails between a file and its reload."""
    (stages / "base.yml").write_text(PLAYS)
    handlers = {
        f"{role}/handlers": "".join(HANDLER.replace("NAME", name) for name in names)
        for role, names in HANDLERS.items()
    }
    for place, text in (ROLES | handlers).items():
        (stages.parent / "roles" / place).mkdir(parents=True)
        (stages.parent / "roles" / place / "main.yml").write_text(text)
    rule = site / "group_vars" / "hypervisor.yml"
    rule.write_text("rule: open\n")
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert reloads(scratch) == ["database", "early", "firewall", "unit"]
    rule.write_text("rule: closed\n")
    (scratch / "door").touch()
    (scratch / "fail").touch()


@pytest.mark.slow
@pytest.mark.usefixtures("changed")
def test_after_failures_only_the_lost_reloads_are_made_up_for(b2ct: Run, scratch: Path) -> None:
    assert b2ct("deploy", "--stage", "base").exit_code == 1
    assert reloads(scratch) == ["early"]
    assert b2ct("deploy", "--stage", "base").exit_code == 1
    assert reloads(scratch) == []
    (scratch / "fail").unlink()
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert reloads(scratch) == ["door", "firewall", "unit"]
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert reloads(scratch) == []


@pytest.mark.slow
@pytest.mark.usefixtures("changed")
def test_after_a_kill_the_plan_shows_the_reloads_and_the_deployment_makes_them(
    b2ct: Run, scratch: Path, stages: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as killed:
        # Like a killed run, it tells the node nothing at its end.
        killed.setattr(receipts.Receipts, "unmark", lambda *_: None)
        assert b2ct("deploy", "--stage", "base").exit_code == 1
    reloads(scratch)
    (scratch / "fail").unlink()
    (stages / "network.yml").write_text(EMPTY_PLAYBOOK)
    plan = b2ct("plan", "--limit", "node1")
    assert f"{scratch}/firewall" in plan.output, plan.output
    assert f"{scratch}/database" not in plan.output
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert reloads(scratch) == ["door", "early", "firewall", "unit"]


@pytest.mark.parametrize(
    ("path", "is_marked"),
    [("/etc/a/x", True), ("/etc/a/y", False), ("/etc/a/{{ x }}", True), ("/etc/b/{{ x }}", False)],
)
def test_the_fallback_spares_other_files_and_hosts(path, is_marked, tmp_path, monkeypatch) -> None:
    unfinished = {"node1": {"watched": ["/etc"], "written": ["/etc/a/x"], "finished": []}}
    (tmp_path / "record").write_text(json.dumps(unfinished))
    monkeypatch.setenv("B2CT_CATCH_UP", str(tmp_path / "record"))
    callback = callback_loader.get("b2ct.cloud.catch_up")
    task = Task.load({"copy": {"dest": path}, "notify": "reload", "changed_when": ["own"]})
    callback.v2_runner_on_start(Host("node1"), task)
    assert task.changed_when == ([True] if is_marked else ["own"])
    callback.v2_runner_on_start(Host("node2"), task)
    assert task.changed_when == ["own"]


def tasks_of(listed):
    for task in listed or ():
        yield task
        for part in ("block", "rescue", "always"):
            yield from tasks_of(task.get(part))


def test_each_file_whose_change_a_task_looks_at_is_watched() -> None:
    """Only handlers are repeated for other files."""
    looked_at = []
    for role in (ROOT / "roles").iterdir():
        text = "".join(file.read_text() for file in role.rglob("*.yml"))
        for file in role.glob("tasks/*.yml"):
            for task in tasks_of(yaml.safe_load(file.read_text())):
                name = task.get("register")
                if name and re.search(rf"{name}( is changed|\.changed)", text):
                    looked_at += [
                        str(value.get("dest") or value.get("path"))
                        for key, value in task.items()
                        if key.rpartition(".")[2] in FILE_WRITING_MODULES
                    ]
    paths = [path for path in looked_at if path.startswith("/")]
    assert len(paths) > 10
    assert [path for path in paths if not path.startswith(receipts.WATCHED_DIRS)] == []


def test_roles_that_work_on_the_active_node_alone_get_no_receipt_without_the_other() -> None:
    roles = {role.name for stage in ("database", "opennebula") for role in stage_roles(stage)}
    for name in ("mariadb", "opennebula_frontend", "opennebula_objects"):
        assert name in roles
        assert receipts._role_profile(name).together
