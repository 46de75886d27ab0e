"""The action `package` with the real dpkg: only what is wholly installed is left out."""

import os
import subprocess
import sys

import pytest
import yaml

pytestmark = pytest.mark.slow

STATES = {
    "whole": "install ok installed",
    "held": "hold ok installed",
    "removed": "deinstall ok config-files",
    "half": "install ok half-configured",
}
CASES = {"whole,held": False, "whole,removed": True, "half": True, "whole,new": True, "who*": True}


def test_the_package_manager_runs_only_for_what_is_missing(tmp_path):
    (tmp_path / "status").write_text(
        "".join(
            f"Package: {name}\nStatus: {state}\nVersion: 1\nArchitecture: all\n\n"
            for name, state in STATES.items()
        )
    )
    # Ansible takes a play's own module in place of apt.
    (tmp_path / "library").mkdir()
    (tmp_path / "library/apt").write_text("#!/bin/sh\n# WANT_JSON\necho '{\"changed\": true}'\n")
    tasks = [
        {"b2ct.cloud.package": {"name": "{{ item.key }}"}, "loop": "{{ cases | dict2items }}"}
        | {"register": "done", "failed_when": "done.changed != item.value"}
    ]
    play = {"hosts": "localhost", "gather_subset": ["min"], "vars": {"cases": CASES}}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play | {"tasks": tasks}]))
    done = subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "play.yml"],
        env=os.environ | {"DPKG_ADMINDIR": str(tmp_path)},
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert "changed=1" in done.stdout
