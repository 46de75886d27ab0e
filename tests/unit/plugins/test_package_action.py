"""The ``package`` action with the real dpkg: it skips only packages that are fully installed."""

import os
import subprocess
import sys

import pytest
import yaml

pytestmark = pytest.mark.slow

DPKG_STATES = {
    "whole": "install ok installed",
    "held": "hold ok installed",
    "removed": "deinstall ok config-files",
    "half": "install ok half-configured",
}
RUNS_APT_BY_REQUEST = {
    "whole,held": False,
    "whole,removed": True,
    "half": True,
    "whole,new": True,
    "who*": True,
}


def test_the_package_manager_runs_only_for_what_is_missing(tmp_path):
    """A fake apt always reports a change, so ``changed`` shows whether it was called.

    The play itself compares that with the expected value for each request.
    """
    (tmp_path / "status").write_text(
        "".join(
            f"Package: {name}\nStatus: {state}\nVersion: 1\nArchitecture: all\n\n"
            for name, state in DPKG_STATES.items()
        )
    )
    # A module named apt in the play's library folder replaces Ansible's.
    (tmp_path / "library").mkdir()
    (tmp_path / "library/apt").write_text("#!/bin/sh\n# WANT_JSON\necho '{\"changed\": true}'\n")
    tasks = [
        {"b2ct.cloud.package": {"name": "{{ item.key }}"}, "loop": "{{ cases | dict2items }}"}
        | {"register": "done", "failed_when": "done.changed != item.value"}
    ]
    play = {"hosts": "localhost", "gather_subset": ["min"], "vars": {"cases": RUNS_APT_BY_REQUEST}}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play | {"tasks": tasks}]))
    result = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "play.yml"],
        env=os.environ | {"DPKG_ADMINDIR": str(tmp_path)},
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    assert "changed=1" in result.stdout
