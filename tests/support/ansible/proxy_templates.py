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
    result = subprocess.run(
        [*map(str, argv)], capture_output=True, text=True, check=False, **options
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def template(folder: Path, role: str, source: str, variables: dict[str, Any]) -> str:
    """Render a role's template with Ansible, the role's defaults and ``variables``."""
    task = {"template": {"src": f"{ROLES}/{role}/templates/{source}", "dest": f"{folder}/filled"}}
    files = [f"{ROLES}/{role}/{part}/main.yml" for part in ("defaults", "vars")]
    play = {"hosts": "localhost", "gather_facts": False, "vars_files": files, "tasks": [task]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    extra = json.dumps(variables | {"ansible_python_interpreter": sys.executable})
    argv = (sys.executable, "-m", "ansible", "playbook", "play.yml", "-e", extra)
    run(*argv, cwd=folder, stdin=subprocess.DEVNULL)
    return (folder / "filled").read_text()
