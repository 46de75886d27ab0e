"""A changed comment in a configuration file restarts nothing; a changed setting does."""

from __future__ import annotations

import json
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[3]
settings = runpy.run_path(str(ROOT / "plugins/action/config_file.py"))["settings"]
NEW_CONTENT = "# new words\n[mysqld]\nport = 3306\n"
#: Per case: the file on the node (None: no file), its mode, and whether the service must restart.
CASES = {
    "same": (NEW_CONTENT, 0o644, False),
    "comment": ("# old words\n\n[mysqld]\n  # why\nport = 3306\n", 0o644, False),
    "setting": ("# old words\n[mysqld]\nport = 3307\n", 0o644, True),
    "commented_out": ("[mysqld]\n# port = 3306\n", 0o644, True),
    "mode": (NEW_CONTENT, 0o666, True),
    "comment_and_mode": ("[mysqld]\nport = 3306\n", 0o666, True),
    "missing": (None, 0, True),
}


@pytest.mark.slow
@pytest.mark.parametrize("check_mode", [True, False])
def test_handler_is_notified_for_a_changed_setting_or_mode_not_a_comment(
    tmp_path: Path, check_mode: bool
) -> None:
    """One playbook writes a file for each case, each with its own handler.

    A case is (text on the node, mode, whether to restart). A file that differs only in comments
    keeps its text.
    """
    (tmp_path / "new.j2").write_text(NEW_CONTENT.replace("3306", "{{ 3300 + 6 }}"))
    for name, (text, mode, _) in CASES.items():
        if text is not None:
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(mode)
    task = {"src": "new.j2", "mode": "0644", "validate": "grep -q 3306 %s"}
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "vars": {"ansible_python_interpreter": sys.executable, "ansible_pipelining": True},
        "tasks": [
            {"b2ct.cloud.config_file": {**task, "dest": str(tmp_path / name)}, "notify": name}
            for name in CASES
        ],
        "handlers": [{"name": name, "debug": {"msg": f"restart {name}."}} for name in CASES],
    }
    (tmp_path / "play.yml").write_text(json.dumps([play]))
    program = Path(sys.executable).with_name("ansible-playbook")
    argv = [program, "play.yml", "--diff", *["--check"] * check_mode]
    result = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "+port = 3306" in result.stdout
    for name, (text, mode, restarts) in CASES.items():
        assert (f"restart {name}." in result.stdout) == restarts, name
        file = tmp_path / name
        actual = (file.read_text(), file.stat().st_mode & 0o777) if file.exists() else (None, 0)
        expected_text = text if name in {"comment", "comment_and_mode"} else NEW_CONTENT
        assert actual == ((text, mode) if check_mode else (expected_text, 0o644)), name


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("#!/bin/sh\nx\n", "#!/bin/bash\nx\n"),
        ("a \\\nb\n", "a \\\n\nb\n"),
        ("a \\\nb\n", "a \\\n# c\nb\n"),
        ("# c\na\n", "# c \\\na\n"),
        ("password = a#b\n", "password = a#c\n"),
    ],
)
def test_shebang_continuation_or_inline_hash_change_is_a_setting_change(
    before: str, after: str
) -> None:
    """``settings`` strips comments and blank lines, but these only look like such changes."""
    assert settings(before) != settings(after)


def test_description_line_counts_as_a_comment_only_in_a_systemd_unit() -> None:
    assert settings("Description=x\n", "/etc/systemd/system/x.service") == []
    assert settings("Description=x\n", "/etc/x.conf") == ["Description=x"]


def test_no_role_notifies_a_restart_from_a_plain_template() -> None:
    """With that action, a changed comment would restart the service."""

    def all_tasks(items):
        for task in items or ():
            yield task
            for key in ("block", "rescue", "always"):
                yield from all_tasks(task.get(key))

    assert [
        f"{file.relative_to(ROOT)}: {task['name']}: use b2ct.cloud.config_file"
        for file in sorted(ROOT.glob("roles/*/tasks/*.yml"))
        for task in all_tasks(yaml.safe_load(file.read_text()))
        if "b2ct.cloud.template" in task and "Restart" in str(task.get("notify"))
    ] == []
