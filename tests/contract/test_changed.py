"""`make test-changed`: detecting changed files, selecting their tests and running them."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.changed import __main__ as changed
from tests.changed.mentions import source_strings
from tests.changed.selection import Selection, Selector
from tests.support.markers import QUICK, SLOW

pytestmark = pytest.mark.integration

RULE_FILE = "b2ct/check/clusters/sbd.py"
TEMPLATE_FILE = "roles/wpad/templates/srv/b2ct/www/wpad.dat.j2"
PROGRAM_FILE = "plugins/module_utils/node/programs/ban_list.py"
SCRIPT_FILE = "kickstart_templates/partials/pre/consoles.sh"


@pytest.fixture(scope="module")
def selector() -> Selector:
    return changed.build_selector(changed.ROOT)


def test_changed_file_selects_its_test_and_under_a_third_of_all(selector) -> None:
    """`make test-changed` finds the expected test for each kind of file, without running most."""
    for file, test in {
        RULE_FILE: "tests/unit/check/clusters/test_check_sbd.py",
        TEMPLATE_FILE: "tests/unit/roles/test_wpad.py",
        PROGRAM_FILE: "tests/unit/node/test_ban_list.py",
        SCRIPT_FILE: "tests/unit/kickstart_templates/test_pre_consoles.py",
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


def test_changed_file_selects_scenarios_targets_and_distant_tests(selector) -> None:
    """Check what `make test-changed` selects for sample files of this checkout.

    ``due`` holds the long make targets that it only recommends. A ``central`` file has so many
    dependents that the distant ones need ``thorough``. No test is known to use an ``unplaced``
    file, or else all tests do.
    """
    for_template = selector.select([TEMPLATE_FILE])
    assert {"squid", "site"} <= for_template.scenarios
    assert "mariadb" not in for_template.scenarios
    assert "companions" in selector.select([PROGRAM_FILE]).scenarios
    # The mariadb role includes package_hold.
    assert "mariadb" in selector.select(["roles/package_hold/tasks/main.yml"]).scenarios

    for_drbd = selector.select(["roles/drbd/tasks/main.yml"])
    assert "site" not in for_drbd.scenarios, "it runs every playbook, but has no HA pair"
    assert "tests/lab/test_ha.py" in for_drbd.due["lab-test"]
    assert "real-pair-test" in for_drbd.due

    for_real_scenario = selector.select(
        ["extensions/molecule/first_cloud/tests/test_ordinary_user.py"]
    )
    assert for_real_scenario.scenarios == set()
    assert "real-test" in for_real_scenario.due
    assert {"mariadb", "vpn"} <= selector.select(["tests/containers/runner.py"]).scenarios

    default = selector.select([RULE_FILE])
    thorough = selector.select([RULE_FILE], thorough=True)
    assert (default.central, thorough.central) == ([RULE_FILE], [])
    assert "tests/unit/model/test_proxy.py" in thorough.tests - default.tests
    unplaced = [".editorconfig", "b2ct/deleted.py", "pyproject.toml"]
    assert (
        selector.select([*unplaced, RULE_FILE, "tests/unit/test_deleted.py"]).unplaced == unplaced
    )


def test_file_without_known_tests_is_reported_and_runs_all_quick_tests() -> None:
    selection = Selection({"tests/unit/plugins/test_cib.py"}, {"squid"}, unplaced=["notes.dat"])
    assert list(changed.report_lines(selection))[-2:] == [
        "Cannot place these files, so all quick tests run (1):",
        "  notes.dat",
    ]
    assert [argv[-2:] for argv in changed.runner_commands(selection, 0)] == [
        [QUICK, "tests"],
        [SLOW, "tests/unit/plugins/test_cib.py"],
        ["test", "squid"],
    ]


@pytest.mark.parametrize(
    ("pytest_exit_code", "expected_exit_code"), [(0, 0), (5, 0), (1, 1), (2, 1)]
)
def test_run_fails_on_pytest_failure_but_not_on_empty_collection(
    monkeypatch, pytest_exit_code, expected_exit_code
) -> None:
    """pytest exits with 5 if it collects nothing, as for a file without slow tests."""
    monkeypatch.setattr(subprocess, "call", lambda *_, **__: pytest_exit_code)
    assert (
        changed.run_selection(Selection({"tests/unit/plugins/test_cib.py"}), 0)
        == expected_exit_code
    )


def test_changes_include_committed_renamed_edited_and_untracked_files(tmp_path: Path) -> None:
    def git(*arguments: str) -> None:
        settings = ("user.name=Ada", "user.email=ada@example.org", "commit.gpgsign=false")
        changed.git(tmp_path, *(arg for setting in settings for arg in ("-c", setting)), *arguments)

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
def test_since_option_rejects_unknown_commit(capsys, since: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        changed.main([f"--since={since}", "--list"])
    assert capsys.readouterr().err.startswith(f"error: cannot compare with '{since}': ")


def test_a_module_with_a_syntax_error_is_read_as_text() -> None:
    assert source_strings("open('site.yml'", is_python=True) == {"open('site.yml'"}
