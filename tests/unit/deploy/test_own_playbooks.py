"""Test a site's custom playbooks, which run as the stages ``before`` and ``after``."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.deploy.own_playbooks import folder_digest
from tests.support.deploy.fixtures import SECRET, Run
from tests.support.sites.site_texts import BASE

BEFORE_PLAYBOOK = """\
- hosts: all
  gather_facts: false
  tasks:
    - ansible.builtin.set_fact: {scratch: /nowhere}
    - ansible.builtin.debug: {msg: "{{ vault_root_password }}"}
"""
AFTER_PLAYBOOK = "- {hosts: all, gather_facts: false, roles: [motd]}\r\n"
MOTD_TASKS = """\
- name: Write the greeting
  ansible.builtin.template: {src: motd.j2, dest: "{{ scratch }}/{{ inventory_hostname }}.motd"}
"""


def write_files(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def set_playbooks(site: Path, entries: str) -> None:
    """Write a site.yml whose ``site.playbooks`` has these YAML entries."""
    (site / "site.yml").write_text(BASE.replace("site:\n", f"site:\n  playbooks: {{{entries}}}\n"))


@pytest.fixture
def custom_site(site: Path, stages: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a site with two custom playbooks; limit b2ct's stages to precheck and base."""
    monkeypatch.setattr("b2ct.declarations.stages.STAGES", {"precheck": "", "base": ""})
    set_playbooks(site, "before: [first.yml], after: [own/last.yml]")
    write_files(
        site,
        {
            "first.yml": BEFORE_PLAYBOOK,
            "own/last.yml": AFTER_PLAYBOOK,
            "own/roles/motd/tasks/main.yml": MOTD_TASKS,
        },
    )
    write_files(site, {"own/roles/motd/templates/motd.j2": "{{ word }}\n"})
    write_files(site, {"group_vars/hypervisor.yml": "word: \"{{ lookup('env', 'WORD') }}\"\n"})
    write_files(site, {"group_vars/control.yml": "word: hello\n"})
    return site


@pytest.mark.slow
def test_custom_playbooks_surround_stages_and_rerun_only_after_changes(
    b2ct: Run, custom_site: Path, scratch: Path
) -> None:
    """Both rerun after an edit in the site's folder; ``after`` also reruns after any other role.

    The test first replaces the fixture's ``env`` lookup, which would make ``after`` run each time.
    """
    write_files(custom_site, {"group_vars/hypervisor.yml": "word: hello\n"})
    first = b2ct("deploy")
    assert first.exit_code == 0, first.output
    assert "before, base, after done" in first.stderr and "each time" not in first.stderr
    assert (scratch / "node1.conf").exists(), "a fact of theirs does not reach b2ct's roles"
    log = Path(first.stderr.partition("Log: ")[2].split()[0]).read_text()
    assert "Write the greeting" in log and SECRET not in log
    assert "nothing done" in b2ct("deploy").stderr

    write_files(custom_site, {"own/roles/motd/templates/motd.j2": "{{ word }}!\n"})
    plan = b2ct("plan", "--diff")
    assert "+hello!" in plan.stdout and (scratch / "node1.motd").read_text() == "hello\n"
    assert b2ct("deploy", "--stage", "after", "node1").exit_code == 0
    assert [(scratch / f"{host}.motd").read_text() for host in ("control1", "node1")] == [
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
    ("task", "outside_input"),
    [
        ("ansible.builtin.include_tasks: ../../shared.yml", "shared.yml"),
        ("ansible.builtin.copy: {src: ../../shared.yml, dest: '{{ scratch }}/x'}", "shared.yml"),
        ("ansible.builtin.debug: {var: word}", "the lookup env"),
    ],
    ids=["tasks", "file", "lookup"],
)
def test_playbook_with_input_from_outside_site_gets_no_receipt(
    b2ct: Run, custom_site: Path, task: str, outside_input: str
) -> None:
    """A receipt lets later deploys skip a playbook, but b2ct cannot track outside inputs.

    The variable ``word`` comes from an ``env`` lookup.
    """
    write_files(custom_site, {"../shared.yml": "- ansible.builtin.debug: {msg: hi}\n"})
    write_files(
        custom_site,
        {"own/last.yml": f"- hosts: node1\n  gather_facts: false\n  tasks:\n    - {task}\n"},
    )
    result = b2ct("deploy", "--stage", "after")
    assert result.exit_code == 0, result.output
    (note,) = (line for line in result.stderr.splitlines() if "after runs each time" in line)
    assert note.endswith(outside_input)
    assert "after/" not in (custom_site.parent / "receipts/node1").read_text()


@pytest.mark.slow
def test_failing_before_playbook_stops_deploy(b2ct: Run, custom_site: Path, scratch: Path) -> None:
    write_files(
        custom_site,
        {"first.yml": "- {hosts: localhost, gather_facts: false, tasks: [fail: {msg: sorry}]}\n"},
    )
    result = b2ct("deploy")
    assert (
        result.exit_code == 1
        and "The stage before failed" in result.stderr
        and "sorry" in result.output
    )
    assert not list(scratch.iterdir())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "cannot read"),
        ("- name: x\n  ping:\n", "last.yml:1: this play has no hosts"),
        ("a: [", "not valid YAML"),
    ],
)
def test_missing_or_invalid_playbook_is_refused_before_anything_runs(
    b2ct: Run, custom_site: Path, scratch: Path, text: str | None, message: str
) -> None:
    (custom_site / "own/last.yml").unlink()
    write_files(custom_site, {"own/last.yml": text} if text else {})
    for result in map(b2ct, ("check", "deploy", "plan")):
        assert result.exit_code == 2 and message in result.output
    assert not list(scratch.iterdir())


def test_a_stage_without_playbooks_is_refused(b2ct: Run) -> None:
    assert "under site.playbooks.after" in b2ct("deploy", "--stage", "after").stderr


def test_folder_digest_depends_on_contents_but_not_on_location(tmp_path: Path) -> None:
    """Hidden and symlinked files count; .git and b2ct's lock files do not."""
    original = tmp_path / "one"
    copy = tmp_path / "other"
    for folder in (original, copy):
        write_files(
            folder, {"files/.hidden": "a", ".git/HEAD": folder.name, ".b2ct-lock": folder.name}
        )
        write_files(folder, {".b2ct-lock-work": folder.name})
        write_files(tmp_path, {f"{folder.name}-roles/x": "a"})
        (folder / "roles").symlink_to(f"../{folder.name}-roles")
        (folder / "loop").symlink_to(".")
    digests = {folder_digest(original)}
    assert folder_digest(copy) in digests
    for name in ("files/.hidden", "roles/x", "new"):
        write_files(original, {name: "b"})
        digests.add(folder_digest(original))
    assert len(digests) == 4
