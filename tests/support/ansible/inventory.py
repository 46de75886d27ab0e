"""Run Ansible's programs with a site as the inventory."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "inventories" / "example"


def ansible(program: str, *arguments: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run an Ansible program without vault settings from the environment; do not check it."""
    environment = {name: value for name, value in os.environ.items() if "VAULT" not in name}
    result = subprocess.run(
        [Path(sys.executable).parent / program, *arguments],
        cwd=cwd,
        env={**environment, "ANSIBLE_LOCAL_TEMP": str(cwd / ".ansible"), "NO_COLOR": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    result.stderr = " ".join(result.stderr.split())  # before 2.19, Ansible wraps its warnings
    return result
