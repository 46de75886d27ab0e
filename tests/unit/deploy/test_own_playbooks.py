"""The playbooks of a site's own, as the stages before and after."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.deploy.own_playbooks import folder_digest
from tests.support.deploy.fixtures import SECRET, Run
from tests.support.sites.site_texts import BASE

BEFORE = """\
- hosts: all
  gather_facts: false
  tasks:
    - ansible.builtin.set_fact: {scratch: /nowhere}
    - ansible.builtin.debug: {msg: "{{ vault_root_password }}"}
"""
AFTER = "- {hosts: all, gather_facts: false, roles: [motd]}\r\n"
TASKS = """\
- name: Write the greeting
  ansible.builtin.template: {src: motd.j2, dest: "{{ scratch }}/{{ inventory_hostname }}.motd"}
"""


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def with_playbooks(site: Path, keys: str) -> None:
    (site / "site.yml").write_text(BASE.replace("site:\n", f"site:\n  playbooks: {{{keys}}}\n"))


@pytest.fixture
def own(site: Path, stages: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give the site two playbooks, and b2ct only the stages precheck and base."""
    monkeypatch.setattr("b2ct.collection.stages.STAGES", {"precheck": "", "base": ""})
    with_playbooks(site, "before: [first.yml], after: [own/last.yml]")
    write(
        site, {"first.yml": BEFORE, "own/last.yml": AFTER, "own/roles/motd/tasks/main.yml": TASKS}
    )
    write(site, {"own/roles/motd/templates/motd.j2": "{{ word }}\n"})
    write(site, {"group_vars/hypervisor.yml": "word: \"{{ lookup('env', 'WORD') }}\"\n"})
    write(site, {"group_vars/control.yml": "word: hello\n"})
    return site


@pytest.mark.slow
def test_they_run_around_the_stages_until_nothing_changes(
    b2ct: Run, own: Path, scratch: Path
) -> None:
    write(own, {"group_vars/hypervisor.yml": "word: hello\n"})
    first = b2ct("deploy")
    assert first.exit_code == 0, first.output
    assert "before, base, after done" in first.stderr and "each time" not in first.stderr
    assert (scratch / "node1.conf").exists(), "a fact of theirs does not reach b2ct's roles"
    log = Path(first.stderr.partition("Log: ")[2].split()[0]).read_text()
    assert "Write the greeting" in log and SECRET not in log
    assert "nothing done" in b2ct("deploy").stderr

    write(own, {"own/roles/motd/templates/motd.j2": "{{ word }}!\n"})
    plan = b2ct("plan", "--diff")
    assert "+hello!" in plan.stdout and (scratch / "node1.motd").read_text() == "hello\n"
    assert b2ct("deploy", "--stage", "after", "--limit", "node1").exit_code == 0
    assert [(scratch / f"{one}.motd").read_text() for one in ("control1", "node1")] == [
        "hello\n",
        "hello!\n",
    ]
    assert "before, after done" in b2ct("deploy").stderr
    assert (scratch / "control1.motd").read_text() == "hello!\n"

    (scratch / "node1.conf").unlink()
    assert "base, after done" in b2ct("deploy").stderr


@pytest.mark.slow
@pytest.mark.ansible_release
@pytest.mark.parametrize(
    ("task", "reads"),
    [
        ("ansible.builtin.include_tasks: ../../shared.yml", "shared.yml"),
        ("ansible.builtin.copy: {src: ../../shared.yml, dest: '{{ scratch }}/x'}", "shared.yml"),
        ("ansible.builtin.debug: {var: word}", "the lookup env"),
    ],
    ids=["tasks", "file", "lookup"],
)
def test_what_reads_outside_of_the_site_gets_no_receipt(
    b2ct: Run, own: Path, task: str, reads: str
) -> None:
    write(own, {"../shared.yml": "- ansible.builtin.debug: {msg: hi}\n"})
    write(own, {"own/last.yml": f"- hosts: node1\n  gather_facts: false\n  tasks:\n    - {task}\n"})
    done = b2ct("deploy", "--stage", "after")
    assert done.exit_code == 0, done.output
    (note,) = (line for line in done.stderr.splitlines() if "after runs each time" in line)
    assert note.endswith(reads)
    assert "after/" not in (own.parent / "receipts/node1").read_text()


@pytest.mark.slow
def test_a_failure_ends_the_run(b2ct: Run, own: Path, scratch: Path) -> None:
    write(
        own,
        {"first.yml": "- {hosts: localhost, gather_facts: false, tasks: [fail: {msg: sorry}]}\n"},
    )
    done = b2ct("deploy")
    assert (
        done.exit_code == 1 and "The stage before failed" in done.stderr and "sorry" in done.output
    )
    assert not list(scratch.iterdir())


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (None, "cannot read"),
        ("- name: x\n  ping:\n", "last.yml:1: this play has no hosts"),
        ("a: [", "not valid YAML"),
    ],
)
def test_one_that_cannot_start_is_refused_before_anything_runs(
    b2ct: Run, own: Path, scratch: Path, text: str | None, said: str
) -> None:
    (own / "own/last.yml").unlink()
    write(own, {"own/last.yml": text} if text else {})
    for done in map(b2ct, ("check", "deploy", "plan")):
        assert done.exit_code == 2 and said in done.output
    assert not list(scratch.iterdir())


def test_a_stage_without_playbooks_is_refused(b2ct: Run) -> None:
    assert "under site.playbooks.after" in b2ct("deploy", "--stage", "after").stderr


def test_the_hash_covers_each_file_but_not_the_place(tmp_path: Path) -> None:
    one = tmp_path / "one"
    other = tmp_path / "other"
    for folder in (one, other):
        write(folder, {"files/.hidden": "a", ".git/HEAD": folder.name, ".b2ct-lock": folder.name})
        write(folder, {".b2ct-lock-work": folder.name})
        write(tmp_path, {f"{folder.name}-roles/x": "a"})
        (folder / "roles").symlink_to(f"../{folder.name}-roles")
        (folder / "loop").symlink_to(".")
    seen = {folder_digest(one)}
    assert folder_digest(other) in seen
    for name in ("files/.hidden", "roles/x", "new"):
        write(one, {name: "b"})
        seen.add(folder_digest(one))
    assert len(seen) == 4
