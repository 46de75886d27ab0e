"""`make test-changed`: which files have changed, what they select, and how it runs."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.changed import __main__ as changed
from tests.changed.mentions import strings
from tests.changed.selection import Selection, Selector
from tests.support.markers import QUICK, SLOW

pytestmark = pytest.mark.integration

RULE = "b2ct/check/clusters/sbd.py"
TEMPLATE = "roles/wpad/templates/srv/b2ct/www/wpad.dat.j2"
PROGRAM = "plugins/module_utils/node/programs/ban_list.py"
SCRIPT = "kickstart_templates/partials/pre/consoles.sh"


@pytest.fixture(scope="module")
def selector() -> Selector:
    return changed.selector_of(changed.ROOT)


def test_a_file_selects_the_test_that_finds_a_fault_in_it_and_few_others(selector) -> None:
    for file, test in {
        RULE: "tests/unit/check/clusters/test_check_sbd.py",
        TEMPLATE: "tests/unit/roles/test_wpad.py",
        PROGRAM: "tests/unit/node/test_ban_list.py",
        SCRIPT: "tests/unit/kickstart_templates/test_pre_consoles.py",
        "b2ct/commands/kickstart.py": "tests/unit/commands/test_kickstart_command.py",
        "plugins/callback/events.py": "tests/unit/deploy/test_deploy.py",
        "plugins/modules/opennebula_datastore.py": "tests/unit/plugins/test_derived_driver.py",
        "roles/network/files/network-runtime": "tests/unit/roles/test_network_transaction.py",
        "tests/golden/preseed/debian-13-site.diff": "tests/unit/render/test_preseed.py",
        "docs/guides/test-with-molecule.md": "tests/contract/test_workflows.py",
    }.items():
        selection = selector.select([file])
        assert test in selection.tests, file
        assert len(selection.tests) < len(selector.tests) / 3, file
        assert selection.unplaced == []


def test_the_selection_of_scenarios_long_runs_and_distant_tests(selector) -> None:
    template = selector.select([TEMPLATE])
    assert {"squid", "site"} <= template.scenarios
    assert "mariadb" not in template.scenarios
    assert "companions" in selector.select([PROGRAM]).scenarios
    # The role mariadb includes it.
    assert "mariadb" in selector.select(["roles/package_hold/tasks/main.yml"]).scenarios

    drbd = selector.select(["roles/drbd/tasks/main.yml"])
    assert "site" not in drbd.scenarios, "it runs every playbook, but has no HA pair"
    assert "tests/lab/test_ha.py" in drbd.due["lab-test"]
    assert "real-pair-test" in drbd.due

    real = selector.select(["extensions/molecule/first_cloud/tests/test_ordinary_user.py"])
    assert real.scenarios == set()
    assert "real-test" in real.due
    assert {"mariadb", "vpn"} <= selector.select(["tests/containers/runner.py"]).scenarios

    near = selector.select([RULE])
    thorough = selector.select([RULE], thorough=True)
    assert (near.central, thorough.central) == ([RULE], [])
    assert "tests/unit/model/test_proxy.py" in thorough.tests - near.tests
    unplaced = [".editorconfig", "b2ct/deleted.py", "pyproject.toml"]
    assert selector.select([*unplaced, RULE, "tests/unit/test_deleted.py"]).unplaced == unplaced


def test_a_file_that_cannot_be_placed_is_reported_and_runs_all_quick_tests() -> None:
    selection = Selection({"tests/unit/plugins/test_cib.py"}, {"squid"}, unplaced=["notes.dat"])
    assert list(changed.report(selection))[-2:] == [
        "Cannot place these files, so all quick tests run (1):",
        "  notes.dat",
    ]
    assert [argv[-2:] for argv in changed.commands(selection, 0)] == [
        [QUICK, "tests"],
        [SLOW, "tests/unit/plugins/test_cib.py"],
        ["test", "squid"],
    ]


@pytest.mark.parametrize(("exit_code", "result"), [(0, 0), (5, 0), (1, 1), (2, 1)])
def test_a_failure_fails_the_run_but_a_file_without_slow_tests_does_not(
    monkeypatch, exit_code, result
) -> None:
    monkeypatch.setattr(subprocess, "call", lambda *_, **__: exit_code)
    assert changed.run(Selection({"tests/unit/plugins/test_cib.py"}), 0) == result


def test_committed_renamed_edited_and_untracked_files_count(tmp_path: Path) -> None:
    def git(*arguments: str) -> None:
        settings = ("user.name=Ada", "user.email=ada@example.org", "commit.gpgsign=false")
        changed.git(tmp_path, *(word for pair in settings for word in ("-c", pair)), *arguments)

    def commit(*names: str) -> None:
        for name in names:
            (tmp_path / name).write_text(name)
        git("add", "--all")
        git("commit", "--message=Change")

    git("init", "--initial-branch=main")
    (tmp_path / ".gitignore").write_text("ignored\n")
    commit("same", "edited", "old name")
    git("branch", "work")
    commit("only on main")
    git("switch", "work")
    git("mv", "old name", "new name")
    commit("committed")
    for name in ("edited", "untracked ü", "ignored"):
        (tmp_path / name).write_text("changed")
    expected = ["committed", "edited", "new name", "old name", "untracked ü"]
    assert changed.changed_files(tmp_path, "main") == expected


@pytest.mark.parametrize("since", ["no-such-commit", "--all", ""])
def test_an_unknown_commit_is_refused(capsys, since: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        changed.main([f"--since={since}", "--list"])
    assert capsys.readouterr().err.startswith(f"error: cannot compare with '{since}': ")


def test_a_module_with_a_syntax_error_is_read_as_text() -> None:
    assert strings("open('site.yml'", is_python=True) == {"open('site.yml'"}
