"""Settings reach a node through a session, and each session compares them with what is deployed."""

from __future__ import annotations

import ast
import re
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "b2ct"
#: Their playbooks run in a session.
WRITE_SETTINGS = {"database", "deploy", "plan", "restore", "san", "upgrade"}
#: They change a site, but move, start, stop, save or delete things, or replace keys.
WRITE_NO_SETTINGS = {
    *("backup", "disk", "evacuate", "fence", "give_up", "ha", "install", "node", "prune"),
    *("rotate", "shutdown", "startup", "update", "user"),
}


def files_with(pattern: str, glob: str = "**/*.py") -> set[str]:
    files = (file for file in PACKAGE.glob(glob) if re.search(pattern, file.read_text()))
    return {str(file.relative_to(PACKAGE).with_suffix("")) for file in files}


def test_only_a_session_starts_ansible():
    assert files_with(r"[\"']ansible(-playbook)?[\"'],") <= {"deploy/start_ansible"}
    assert files_with(r"\bAnsible\(") == {"deploy/run"}
    assert files_with(r"\b_?[Rr]unner\(") == {"deploy/session"}


def test_each_method_of_a_session_that_runs_playbooks_compares():
    tree = ast.parse((PACKAGE / "deploy/session.py").read_text())
    methods = [ast.unparse(node) for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    running = [method for method in methods if "self._runner(" in method]
    assert running
    for method in running:
        assert "self.compare_settings(" in method


def test_each_command_that_changes_a_site_is_classified():
    commands = files_with(
        r"\b(locked|open_session)\(|import .*\b(planned|checked)\b", "commands/[a-z]*.py"
    )
    assert {Path(name).name for name in commands} == WRITE_SETTINGS | WRITE_NO_SETTINGS, (
        "a command that writes settings of site.yml must use a Session, or first call"
        " RunningSite.compare_settings; then list it in this file"
    )
