"""A deployment after a failed or killed run performs the reloads that the run missed."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
import yaml
from ansible.inventory.host import Host
from ansible.playbook.task import Task
from ansible.plugins.loader import callback_loader

from b2ct.declarations.stages import stage_roles
from b2ct.deploy import profiles, recorder
from b2ct.deploy.catch_up import FILE_WRITING_MODULES
from tests.support.deploy.fixtures import EMPTY_PLAYBOOK, ROOT, Run

PLAYS = """\
- {name: Early, hosts: node1, gather_facts: false, roles: [early]}
- {name: Late, hosts: node1, gather_facts: false, roles: [late]}
"""
ROLE_FILES = {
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
HANDLER_TEMPLATE = '- {name: NAME, ansible.builtin.shell: "echo NAME >> {{ scratch }}/reloads"}\n'
HANDLERS = {"early": ["early"], "late": ["firewall", "database", "door"]}


def pop_reloads(scratch: Path) -> list[str]:
    """Return the sorted names of the reloads since the last call, and clear their log."""
    file = scratch / "reloads"
    names = file.read_text().split() if file.exists() else []
    file.unlink(missing_ok=True)
    return sorted(names)


@pytest.fixture
def change_that_will_fail(b2ct: Run, site: Path, stages: Path, scratch: Path) -> None:
    """Deploy a site, then change it so that the next run fails between a file and its reload."""
    (stages / "base.yml").write_text(PLAYS)
    handlers = {
        f"{role}/handlers": "".join(HANDLER_TEMPLATE.replace("NAME", name) for name in names)
        for role, names in HANDLERS.items()
    }
    for role_folder, text in (ROLE_FILES | handlers).items():
        (stages.parent / "roles" / role_folder).mkdir(parents=True)
        (stages.parent / "roles" / role_folder / "main.yml").write_text(text)
    vars_file = site / "group_vars" / "hypervisor.yml"
    vars_file.write_text("rule: open\n")
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert pop_reloads(scratch) == ["database", "early", "firewall", "unit"]
    vars_file.write_text("rule: closed\n")
    (scratch / "door").touch()
    (scratch / "fail").touch()


@pytest.mark.slow
@pytest.mark.usefixtures("change_that_will_fail")
def test_deploy_after_failed_runs_performs_only_missed_reloads(b2ct: Run, scratch: Path) -> None:
    """The second role fails after it has changed files, until the file ``fail`` is removed.

    The first role's reload ("early") ran before the failure, and the file of "database" never
    changes. So neither reload is repeated.
    """
    assert b2ct("deploy", "--stage", "base").exit_code == 1
    assert pop_reloads(scratch) == ["early"]
    assert b2ct("deploy", "--stage", "base").exit_code == 1
    assert pop_reloads(scratch) == []
    (scratch / "fail").unlink()
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert pop_reloads(scratch) == ["door", "firewall", "unit"]
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert pop_reloads(scratch) == []


@pytest.mark.slow
@pytest.mark.usefixtures("change_that_will_fail")
def test_after_kill_plan_shows_and_deploy_performs_missed_reloads(
    b2ct: Run, scratch: Path, stages: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A killed run cannot record which roles finished, so even "early" is reloaded again.

    The file of "database" never changes, so it needs no reload.
    """
    with monkeypatch.context() as killed:
        # Simulate a killed run: the node keeps its mark of an unfinished run.
        killed.setattr(recorder.Recorder, "_unmark", lambda *_: None)
        assert b2ct("deploy", "--stage", "base").exit_code == 1
    pop_reloads(scratch)
    (scratch / "fail").unlink()
    (stages / "network.yml").write_text(EMPTY_PLAYBOOK)
    plan = b2ct("plan", "node1")
    assert f"{scratch}/firewall" in plan.output, plan.output
    assert f"{scratch}/database" not in plan.output
    assert b2ct("deploy", "--stage", "base").exit_code == 0
    assert pop_reloads(scratch) == ["door", "early", "firewall", "unit"]


@pytest.mark.parametrize(
    ("path", "is_marked"),
    [("/etc/a/x", True), ("/etc/a/y", False), ("/etc/a/{{ x }}", True), ("/etc/b/{{ x }}", False)],
)
def test_fallback_callback_marks_only_unfinished_files_and_hosts(
    path, is_marked, tmp_path, monkeypatch
) -> None:
    """Where Ansible cannot be patched, a callback plugin triggers the missed reloads.

    It marks a task as changed if the unfinished run on that host may have written the task's file.
    It sees paths before templating, so only their literal start counts. On other hosts, the task
    keeps its own ``changed_when``.
    """
    unfinished = {"node1": {"watched": ["/etc"], "written": ["/etc/a/x"], "finished": []}}
    (tmp_path / "record").write_text(json.dumps(unfinished))
    monkeypatch.setenv("B2CT_CATCH_UP", str(tmp_path / "record"))
    callback = callback_loader.get("b2ct.cloud.catch_up")
    task = Task.load({"copy": {"dest": path}, "notify": "reload", "changed_when": ["own"]})
    callback.v2_runner_on_start(Host("node1"), task)
    assert task.changed_when == ([True] if is_marked else ["own"])
    callback.v2_runner_on_start(Host("node2"), task)
    assert task.changed_when == ["own"]


def walk_tasks(tasks):
    """Yield each task, including those nested in ``block``, ``rescue`` and ``always``."""
    for task in tasks or ():
        yield task
        for section in ("block", "rescue", "always"):
            yield from walk_tasks(task.get(section))


def test_files_whose_changed_status_a_task_reads_are_watched() -> None:
    """If a role tests a file task with ``is changed``, the file must be in ``WATCHED_DIRS``.

    Only there does b2ct notice the files that a failed run wrote. For other files, the next run
    repeats the handlers, but not the ``is changed`` tasks.
    """
    registered_paths = []
    for role in (ROOT / "roles").iterdir():
        role_text = "".join(file.read_text() for file in role.rglob("*.yml"))
        for file in role.glob("tasks/*.yml"):
            for task in walk_tasks(yaml.safe_load(file.read_text())):
                variable = task.get("register")
                if variable and re.search(rf"{variable}( is changed|\.changed)", role_text):
                    registered_paths += [
                        str(value.get("dest") or value.get("path"))
                        for key, value in task.items()
                        if key.rpartition(".")[2] in FILE_WRITING_MODULES
                    ]
    paths = [path for path in registered_paths if path.startswith("/")]
    assert len(paths) > 10
    assert [path for path in paths if not path.startswith(recorder.WATCHED_DIRS)] == []


def test_active_node_roles_get_receipts_only_on_both_nodes_together() -> None:
    """Roles that work on the active HA node must declare ``hosts: together``.

    A receipt records a role's successful run, so that later deployments skip it. These roles must
    run, or be skipped, on both HA nodes together.
    """
    roles = {role.name for stage in ("database", "opennebula") for role in stage_roles(stage)}
    for name in ("mariadb", "opennebula_frontend", "opennebula_objects"):
        assert name in roles
        assert profiles.role_profile(name).together
