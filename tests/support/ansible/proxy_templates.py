"""Render a role's template for the tests of proxies."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

ROLES = Path(__file__).parents[3] / "roles"


def run(*argv: object, **options: Any) -> str:
    done = subprocess.run([*map(str, argv)], capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def template(folder: Path, role: str, source: str, variables: dict[str, Any]) -> str:
    """Return a role's template as Ansible fills it."""
    task = {"template": {"src": f"{ROLES}/{role}/templates/{source}", "dest": f"{folder}/filled"}}
    files = [f"{ROLES}/{role}/{part}/main.yml" for part in ("defaults", "vars")]
    play = {"hosts": "localhost", "gather_facts": False, "vars_files": files, "tasks": [task]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    extra = json.dumps(variables | {"ansible_python_interpreter": sys.executable})
    argv = (sys.executable, "-m", "ansible", "playbook", "play.yml", "-e", extra)
    run(*argv, cwd=folder, stdin=subprocess.DEVNULL)
    return (folder / "filled").read_text()
