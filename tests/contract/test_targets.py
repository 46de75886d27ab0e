"""The Makefile's test targets run the intended tests."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests import coverage_report
from tests.containers import runner
from tests.containers.places import ROOT

MAKEFILE = (ROOT / "Makefile").read_text()


def dry_run_make(*targets):
    """Return the shell commands that make would run for these targets."""
    argv = ["make", "--dry-run", "--old-file=setup-test", *targets]
    # An outer make would pass on its variables, such as SCENARIO.
    argv = ["env", "--unset=MAKEFLAGS", "--unset=SCENARIO", *argv]
    return subprocess.check_output(argv, cwd=ROOT, text=True).replace("\\\n", " ")


def marker_expressions(script):
    """Return the ``-m`` expression of each pytest command that names no files."""
    lines = [line.partition("-m pytest")[2] for line in script.splitlines()]
    calls = [shlex.split(line) for line in lines if line and "tests/" not in line]
    return [argv[argv.index("-m") + 1] for argv in calls]


def collected_files(script):
    """Return the test files that the script's marker expressions select."""
    expression = " or ".join(f"({part})" for part in marker_expressions(script))
    argv = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", expression]
    output = subprocess.check_output(argv, cwd=ROOT, text=True)
    return set(re.findall(r"^(tests/\S+?\.py)::", output, re.M))


def named_files(script):
    """Return the test files that the script names by path or runs with ``python -m``."""
    modules = re.findall(r"-m (tests\.[\w.]+)", script)
    files = re.findall(r"\btests/\S+?\.py", script)
    paths = [module.replace(".", "/") for module in modules]
    # Running a package counts for all files in it.
    files += [str(file.relative_to(ROOT)) for path in paths for file in ROOT.glob(f"{path}/*.py")]
    return {*files, *(f"{path}.py" for path in paths)}


def scenario_files(script):
    """Return the test files of the Molecule scenarios that the script runs."""
    default_scenarios = [name for name in runner.scenarios() if name not in runner.REAL_SCENARIOS]
    return {
        str(file.relative_to(ROOT))
        for names in re.findall(r"tools/molecule test(.*)", script)
        for name in names.split() or default_scenarios
        for file in ROOT.glob(f"extensions/molecule/{name}/tests/test_*.py")
    }


def inherited_files(files):
    """Return the modules from which test classes in these files inherit their tests."""
    modules = []
    for file in files:
        text = (ROOT / file).read_text()
        for base in re.findall(r"^class Test\w+\((\w+)\)", text, re.M):
            modules += re.findall(rf"^from (\S+) import .*\b{base}\b", text, re.M)
    return {module.replace(".", "/") + ".py" for module in modules}


@pytest.mark.slow
def test_every_test_file_is_in_test_all_or_a_real_target():
    """Some make target runs each test file; ``real-*`` are those that need upstream software."""
    real_targets = re.findall(r"^(real-[\w-]+):", MAKEFILE, re.M)
    # The check of the workflows has its own target, because Debian lacks actionlint.
    script = dry_run_make("test-all", "workflow-test", *real_targets)
    covered_files = collected_files(script) | named_files(script) | scenario_files(script)
    covered_files |= inherited_files(scenario_files(script))
    search = ["git", "grep", "--untracked", "-lE", "^ *def test_", "tests/*.py", "extensions/*.py"]
    files = subprocess.check_output(search, cwd=ROOT, text=True).splitlines()
    assert str(Path(__file__).relative_to(ROOT)) in files
    assert sorted(set(files) - covered_files) == []


def test_make_test_runs_linters_one_boot_test_and_one_scenario():
    script = dry_run_make("test")
    for linter in ("ruff check", "mypy"):
        assert linter in script
    assert len(re.findall(r"tests/(?:boot|lab)/", script)) == 1
    assert re.findall(r"tools/molecule test (.*)", script) == ["mariadb"]


def test_ci_runs_all_of_make_check_once_and_ansible_lint():
    """CI's `make test` and `make integration-test` split the quick tests of `make check`.

    The marker ``main_path`` keeps a test in `make test` although its file is marked
    ``integration``.
    """
    quick = coverage_report.QUICK
    assert marker_expressions(dry_run_make("check")) == [quick]
    assert marker_expressions(dry_run_make("test")) == [
        f"{quick} and (main_path or not integration)"
    ]
    script = dry_run_make("integration-test")
    assert marker_expressions(script) == [f"{quick} and integration and not main_path"]
    assert "test_ansible_lint.py" in script


def test_make_integration_test_runs_rehearsal_and_ha_failover():
    files = named_files(dry_run_make("integration-test"))
    in_qemu = {file for file in files if file.startswith(("tests/boot/", "tests/lab/"))}
    assert in_qemu == {"tests/boot/test_rehearse.py", "tests/lab/test_ha.py"}


def test_tests_named_in_ci_make_targets_exist():
    script = dry_run_make("test", "integration-test")
    assert [file for file in named_files(script) if not (ROOT / file).exists()] == []
    for file, name in re.findall(r"(tests/\S+\.py)::(\w+)", script):
        assert f"def {name}(" in (ROOT / file).read_text()


def test_coverage_report_uses_same_markers_as_make_slow_test():
    assert marker_expressions(dry_run_make("slow-test")) == [coverage_report.SLOW]


def test_the_coverage_report_lists_only_lines_that_no_other_test_runs():
    """A result is (CPU seconds, passed, covered lines); a row is seconds, own lines and name.

    Job a shares both of its lines with other jobs, and job c was not measured.
    """
    jobs = [coverage_report.Job(name, coverage_report.SLOW, ()) for name in ("a", "b", "c")]
    jobs.append(coverage_report.Job("quick", coverage_report.QUICK, ()))
    results = {
        "a": coverage_report.Result(20, False, ["x.py:1", "x.py:2"]),
        "b": coverage_report.Result(10, True, ["x.py:2", "x.py:3", "x.py:4", "x.py:9"]),
        "quick": coverage_report.Result(5, True, ["x.py:1"]),
    }
    lines = coverage_report.report(jobs, results).splitlines()
    assert [" ".join(line.split()) for line in lines[1:]] == [
        "10 3 b",
        "x.py: 3-4, 9",
        "20 0 a (FAILED: see its log in build/coverage)",
        "Not measured, so the own lines are upper bounds: c",
    ]


@pytest.mark.parametrize(
    ("ansible_age", "scenarios"),
    [("oldest", "site companions"), ("newest", "site companions kills")],
)
def test_oldest_and_newest_ansible_core_use_their_own_locked_venvs(ansible_age, scenarios):
    venv = f"build/venv-{ansible_age}"
    options = ["--always-make", f"{ansible_age.upper()}_VENV={venv}"]
    script = dry_run_make(*options, f"check-{ansible_age}", f"molecule-{ansible_age}")
    assert re.search(
        rf"^{venv}/bin/python .* --require-hashes -r tools/pip-{ansible_age}.txt", script, re.M
    )
    assert f" {venv}/bin/python -m pytest " in script
    assert re.search(rf"B2CT_TEST_VENV={ROOT / venv} .*molecule test {scenarios}$", script, re.M)
    assert ".venv" not in script
