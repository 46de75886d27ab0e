"""Settings reach nodes only through a Session, which compares them with the deployed settings."""

from __future__ import annotations

import ast
import re
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "b2ct"
#: Commands that write settings to nodes. Their playbooks run in a Session.
SETTINGS_COMMANDS = {"database", "deploy", "plan", "restore", "san", "upgrade"}
#: Commands that change a site without writing settings: they move, start, stop, back up or delete
#: things, or replace keys.
OTHER_CHANGING_COMMANDS = {
    *("backup", "disk", "evacuate", "fence", "give_up", "ha", "install", "node", "prune"),
    *("rotate", "shutdown", "startup", "update", "user"),
}


def modules_matching(pattern: str, glob: str = "**/*.py") -> set[str]:
    """Return the paths, without suffix, of the b2ct modules whose source matches a regex."""
    files = (file for file in PACKAGE.glob(glob) if re.search(pattern, file.read_text()))
    return {str(file.relative_to(PACKAGE).with_suffix("")) for file in files}


def test_only_a_session_starts_ansible():
    """Only ``Session`` compares the settings with the deployed ones, so nothing may bypass it.

    Each assertion pins one link of the chain: the executable, its process, and the runner.
    """
    assert modules_matching(r"[\"']ansible(-playbook)?[\"'],") <= {"deploy/start_ansible"}
    assert modules_matching(r"\bAnsibleProcess\(") == {"deploy/controller"}
    assert modules_matching(r"\bAnsibleController\(") == {"deploy/session"}
    assert modules_matching(r"\bStageRunner\(") == {"deploy/session"}
    assert modules_matching(r"\b_?runner\(") == {"deploy/session"}


def test_each_session_method_that_runs_playbooks_compares_settings():
    """Before a playbook runs, site.yml must be compared with the settings already deployed."""
    tree = ast.parse((PACKAGE / "deploy/session.py").read_text())
    methods = [ast.unparse(node) for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    playbook_methods = [method for method in methods if "self._runner(" in method]
    assert playbook_methods
    for method in playbook_methods:
        assert "self.compare_settings(" in method


def test_each_command_that_changes_a_site_is_classified():
    """Each command that locks a site is listed as either writing settings to nodes or not.

    This makes the author of a new command decide whether it must compare the settings first.
    """
    commands = modules_matching(
        r"\b(locked|open_session)\(|\bmaintenance_(command|with_checks)\b",
        "commands/[a-z]*.py",
    )
    assert {Path(name).name for name in commands} == SETTINGS_COMMANDS | OTHER_CHANGING_COMMANDS, (
        "a command that writes settings of site.yml must use a Session, or first call"
        " RunningSite.compare_settings; then list it in this file"
    )
