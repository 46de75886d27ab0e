"""The GitHub Actions workflows: the project's own, and the example in the handbook."""

from __future__ import annotations

import re
import subprocess
import tomllib

import pytest
import yaml
from packaging.requirements import Requirement

from b2ct.downloads.catalogue import load_catalogue
from tests.containers import runner
from tests.support.pages import section
from tests.support.project.workflows import ROOT, TEXTS


def workflow_jobs(name: str) -> dict:
    return yaml.safe_load(TEXTS[name])["jobs"]


@pytest.mark.parametrize("name", TEXTS)
def test_workflow_has_read_only_permissions_and_pinned_actions(name: str) -> None:
    assert yaml.safe_load(TEXTS[name])["permissions"] == {"contents": "read"}
    for job in workflow_jobs(name).values():
        assert "permissions" not in job
        for step in (step for step in job["steps"] if "uses" in step):
            assert re.search("@[0-9a-f]{40}$", step["uses"])
            if step["uses"].startswith("actions/checkout@"):
                assert step["with"]["persist-credentials"] is False


@pytest.mark.parametrize(
    ("name", "jobs"),
    [("test.yml", ["check", "molecule", "plain-molecule"]), ("weekly.yml", ["long", "real"])],
)
def test_jobs_with_containers_unload_the_profile_of_chronyd(name: str, jobs: list[str]) -> None:
    for job in jobs:
        assert ".github/unload-apparmor-profile" in str(workflow_jobs(name)[job]["steps"]), job


def test_every_scenario_and_the_lab_have_a_job() -> None:
    """The scenarios that need the real OpenNebula, and the lab, run only in the weekly workflow."""
    matrix = workflow_jobs("test.yml")["molecule"]["strategy"]["matrix"]["scenario"]
    assert sorted([*matrix, *runner.REAL_SCENARIOS]) == runner.scenarios()
    weekly = workflow_jobs("weekly.yml")
    assert weekly["real"]["strategy"]["matrix"]["target"] == list(runner.REAL_SCENARIOS.values())
    targets = weekly["long"]["strategy"]["matrix"]["target"]
    assert "lab-test" in targets
    assert set(targets) <= set(re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.M))


def test_weekly_jobs_default_to_upstream_and_always_upload_logs() -> None:
    """The jobs need no repository variables: they default to the signed upstream downloads.

    The OpenNebula repository and key must be the same as in the role's defaults.
    """
    weekly = workflow_jobs("weekly.yml")
    for job in (weekly["enterprise-linux"], weekly["real"]):
        assert "if" not in job
        assert job["steps"][-1]["uses"].startswith("actions/upload-artifact@")
        assert job["steps"][-1]["if"] == "always()"
    (base_iso_id,) = re.findall(r"b2ct base fetch (\S+)", TEXTS["weekly.yml"])
    assert load_catalogue().get_file(base_iso_id).signed
    defaults = yaml.safe_load((ROOT / "roles/opennebula_repository/defaults/main.yml").read_text())
    fallbacks = dict(re.findall(r"vars\.OPENNEBULA_(\w+) \|\| '(.*)'", TEXTS["weekly.yml"]))
    assert f"{fallbacks['REPO']}/repo2.key" == defaults["opennebula_repository_gpg_key"]
    assert fallbacks["FINGERPRINT"] == defaults["opennebula_repository_gpg_fingerprint"]


def test_a_hosted_job_runs_plain_molecule_with_the_official_images() -> None:
    """CI runs the handbook's Molecule commands with Podman and Docker, including EL 9.

    It sets no ``B2CT_IMAGE`` variable, which would replace the official container images.
    """
    job = workflow_jobs("test.yml")["plain-molecule"]
    matrix = job["strategy"]["matrix"]
    assert matrix["engine"] == ["podman", "docker"]
    assert all("el9" in runner.images_of(name) for name in matrix["scenario"])
    assert "B2CT_IMAGE" not in TEXTS["test.yml"]
    commands = job["steps"][-1]["run"].replace("${{ matrix.scenario }}", "squid")
    assert commands in section("guides/test-with-molecule.md", "Test b2ct's roles")


def test_each_target_of_the_ci_script_has_a_job() -> None:
    targets = re.findall(r"^make (.+)", (ROOT / ".ci/run").read_text(), re.M)
    rows = workflow_jobs("test.yml")["check"]["strategy"]["matrix"]["include"]
    assert targets
    assert set(targets) <= {row["target"] for row in rows}


def test_make_workflow_test_needs_actionlint_but_make_test_does_not() -> None:
    """Debian lacks actionlint, and the other tests need only apt and the locked packages."""

    def needs_actionlint(target: str) -> bool:
        argv = ["make", "--dry-run", "--always-make", target]
        return "actionlint" in subprocess.check_output(argv, cwd=ROOT, text=True)

    assert (needs_actionlint("test"), needs_actionlint("workflow-test")) == (False, True)
    assert {"run": "make workflow-test"} in workflow_jobs("test.yml")["workflows"]["steps"]


def test_ci_runs_quick_tests_with_oldest_python_and_ansible_core() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    python = project["requires-python"].removeprefix(">=")
    rows = workflow_jobs("test.yml")["check"]["strategy"]["matrix"]["include"]
    assert (python, "check-oldest") in {(row["python"], row["target"]) for row in rows}
    (ansible,) = (
        requirement
        for requirement in map(Requirement, project["dependencies"])
        if requirement.name == "ansible-core"
    )
    (oldest,) = (part.version for part in ansible.specifier if part.operator == ">=")
    assert f"\nansible-core=={oldest}." in (ROOT / "tools/pip-oldest.txt").read_text()


def test_ci_runs_quick_tests_with_newest_ansible_core() -> None:
    rows = workflow_jobs("test.yml")["check"]["strategy"]["matrix"]["include"]
    assert ("3.13", "check-newest") in {(row["python"], row["target"]) for row in rows}
