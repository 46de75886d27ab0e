"""The workflows for GitHub Actions: ours, and that of the handbook."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement

from tests.containers import runner

ROOT = Path(__file__).resolve().parents[2]
TEXTS = {file.name: file.read_text() for file in sorted(ROOT.glob(".github/workflows/*"))}
HOW_TO = (ROOT / "docs/how-to/test-your-own-roles.md").read_text()
(TEXTS["how-to"],) = re.findall(r"```yaml\n(# \.github/.*?)```", HOW_TO, re.S)


def jobs(name: str) -> dict:
    return yaml.safe_load(TEXTS[name])["jobs"]


def actionlint(text: str) -> subprocess.CompletedProcess[str]:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    program = shutil.which("actionlint", path=path)
    assert program, "install actionlint; with micromamba or conda, make setup-test does so"
    return subprocess.run([program, "-"], input=text, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", TEXTS)
def test_actionlint_finds_nothing(name: str) -> None:
    done = actionlint(TEXTS[name])
    assert done.returncode == 0, done.stdout + done.stderr


def test_actionlint_finds_a_mistake() -> None:
    assert actionlint(TEXTS["test.yml"].replace("matrix.scenario", "matrix.x")).returncode == 1


@pytest.mark.parametrize("name", TEXTS)
def test_a_workflow_may_only_read_and_its_actions_are_pinned(name: str) -> None:
    assert yaml.safe_load(TEXTS[name])["permissions"] == {"contents": "read"}
    for job in jobs(name).values():
        assert "permissions" not in job
        for step in (step for step in job["steps"] if "uses" in step):
            assert re.search("@[0-9a-f]{40}$", step["uses"])
            if step["uses"].startswith("actions/checkout@"):
                assert step["with"]["persist-credentials"] is False


def test_every_scenario_and_the_lab_have_a_job() -> None:
    matrix = jobs("test.yml")["molecule"]["strategy"]["matrix"]["scenario"]
    assert sorted([*matrix, *runner.REAL]) == runner.scenarios()
    weekly = jobs("weekly.yml")
    assert weekly["real"]["strategy"]["matrix"]["target"] == list(runner.REAL.values())
    targets = weekly["long"]["strategy"]["matrix"]["target"]
    assert "lab-test" in targets
    assert set(targets) <= set(re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.M))


def test_the_quick_tests_run_with_the_oldest_versions_that_the_project_accepts() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    python = project["requires-python"].removeprefix(">=")
    rows = jobs("test.yml")["check"]["strategy"]["matrix"]["include"]
    assert (python, "check-oldest") in {(row["python"], row["target"]) for row in rows}
    (ansible,) = (r for r in map(Requirement, project["dependencies"]) if r.name == "ansible-core")
    (oldest,) = (part.version for part in ansible.specifier if part.operator == ">=")
    assert f"\nansible-core=={oldest}." in (ROOT / "tools/pip-oldest.txt").read_text()
