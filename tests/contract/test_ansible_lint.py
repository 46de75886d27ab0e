"""All roles, playbooks and scenarios pass ansible-lint's production profile."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.slow
@pytest.mark.longest
def test_roles_playbooks_and_scenarios_pass_ansible_lint(tmp_path: Path) -> None:
    """This takes minutes, so it is part of `make integration-test`."""
    bin_dir = Path(sys.executable).parent
    result = subprocess.run(
        [str(bin_dir / "ansible-lint"), "-q", "--nocolor", "roles", "playbooks", "extensions"],
        cwd=ROOT,
        # Use a private cache, or parallel runs would wait for each other.
        env=os.environ
        | {"PATH": f"{bin_dir}{os.pathsep}{os.environ['PATH']}", "ANSIBLE_HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_ansible_lint_uses_production_profile_and_skips_no_rule() -> None:
    text = (ROOT / ".ansible-lint").read_text()
    assert "profile: production" in text
    assert "skip_list" not in text
    assert "warn_list" not in text
