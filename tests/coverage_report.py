"""List each slow test file with its CPU time and the product lines that only it covers.

Usage: python -m tests.coverage_report [--no-run] [FILE ...]

It measures the named files, or else all slow test files and then the quick tests, one after the
other. Results are kept in build/coverage, so an interrupted run resumes. Only Python is measured:
not roles, templates, shell scripts, or the copies of modules that Ansible runs.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import resource
import subprocess
import sys
import tempfile
from collections import Counter
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

from iso_builder.atomic import write_atomically
from tests.support.markers import QUICK, SLOW

ROOT = Path(__file__).resolve().parents[1]
RESULTS = ROOT / "build/coverage"
PRODUCT_DIRS = ("b2ct", "iso_builder", "plugins")
CONFIGURATION = """\
[run]
data_file = {folder}/data
include = {patterns}
patch = subprocess, _exit
disable_warnings = no-data-collected
"""


@dataclass(frozen=True)
class Job:
    """One run of pytest: the slow tests of a file, or the quick tests of a folder."""

    name: str
    markers: str
    files: tuple[str, ...]

    @property
    def result_file(self) -> Path:
        return RESULTS / f"{self.name.replace('/', '.')}.json"


@dataclass(frozen=True)
class Result:
    """A job's CPU time and outcome, and the lines that it covered, each as FILE:NUMBER."""

    cpu_s: float
    passed: bool
    lines: list[str]
    fingerprint: str = ""


def list_jobs() -> list[Job]:
    """Return a job for each slow test file, and a job for the quick tests of each folder."""
    files = sorted(path.relative_to(ROOT) for path in ROOT.glob("tests/**/test_*.py"))
    # These need the sources of rOCCI-server.
    files = [file for file in files if file.parent.name != "occi"]
    slow_files = [str(file) for file in files if "mark.slow" in (ROOT / file).read_text()]
    all_jobs = [Job(file, SLOW, (file,)) for file in slow_files]
    for folder in sorted({file.parent for file in files}):
        members = tuple(str(file) for file in files if file.parent == folder)
        all_jobs.append(Job(str(folder), QUICK, members))
    return all_jobs


def fingerprint(job: Job) -> str:
    """Hash the product and the job's tests, as any change invalidates stored line numbers."""
    sources = sorted(file for folder in PRODUCT_DIRS for file in (ROOT / folder).rglob("*.py"))
    digest = hashlib.sha256()
    for file in (*sources, *job.files):
        digest.update((ROOT / file).read_bytes())
    return digest.hexdigest()


def load_result(job: Job) -> Result | None:
    """Return a job's saved result, or None if there is none for the current code."""
    if not job.result_file.exists():
        return None
    result = Result(**json.loads(job.result_file.read_text()))
    return result if result.fingerprint == fingerprint(job) else None


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def covered_lines(folder: Path) -> list[str]:
    """Return the covered lines, as FILE:NUMBER, from the coverage data files in a folder."""
    from coverage import CoverageData
    from coverage.exceptions import DataError

    lines = set()
    for file in folder.glob("data*"):
        data = CoverageData(str(file))
        try:
            data.read()
        except DataError:
            continue  # a test killed the process while it was writing this file
        for source in data.measured_files():
            name = Path(source).resolve().relative_to(ROOT)
            lines.update(f"{name}:{number}" for number in data.lines(source) or ())
    return sorted(lines)


def measure(job: Job) -> Result:
    """Run a job under coverage and return its result."""
    code_fingerprint = fingerprint(job)
    patterns = ", ".join(f"{ROOT / name}/**/*.py" for name in PRODUCT_DIRS)
    with tempfile.TemporaryDirectory() as folder:
        configuration = Path(folder, "coveragerc")
        configuration.write_text(CONFIGURATION.format(folder=folder, patterns=patterns))
        argv = [sys.executable, "-m", "coverage", "run", f"--rcfile={configuration}"]
        argv += ["-m", "pytest", "-q", "-m", job.markers, *job.files]
        cpu_s_before = children_cpu_s()
        with job.result_file.with_suffix(".log").open("w") as log:
            process = subprocess.run(argv, cwd=ROOT, stdout=log, stderr=log, check=False)
        cpu_s = children_cpu_s() - cpu_s_before
        passed = process.returncode in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
        return Result(cpu_s, passed, covered_lines(Path(folder)), code_fingerprint)


def exclusive_lines(results: dict[str, Result]) -> dict[str, list[str]]:
    """Return, for each job, the lines that no other job ran."""
    counts = Counter(line for result in results.values() for line in result.lines)
    return {
        name: [line for line in result.lines if counts[line] == 1]
        for name, result in results.items()
    }


def report(all_jobs: list[Job], results: dict[str, Result]) -> str:
    """Return a table of the slow test files, with the most own lines per CPU second first.

    A file's own lines are the product lines that no other job covers.
    """
    exclusive = exclusive_lines(results)
    slow = [job.name for job in all_jobs if job.markers == SLOW and job.name in results]
    slow.sort(key=lambda name: len(exclusive[name]) / results[name].cpu_s, reverse=True)
    rows = ["CPU s  own lines  test file"]
    for name in slow:
        warning = "" if results[name].passed else "  (FAILED: see its log in build/coverage)"
        rows.append(f"{results[name].cpu_s:5.0f}  {len(exclusive[name]):9}  {name}{warning}")
        lines_by_source: dict[str, list[int]] = {}
        for line in exclusive[name]:
            source, _, number = line.rpartition(":")
            lines_by_source.setdefault(source, []).append(int(number))
        rows += [
            f"{'':20}{source}: {format_ranges(line_numbers)}"
            for source, line_numbers in lines_by_source.items()
        ]
    if failed := [name for name in results if name not in slow and not results[name].passed]:
        rows.append(f"Quick tests failed in: {', '.join(failed)}")
    if missing := [job.name for job in all_jobs if job.name not in results]:
        rows.append(f"Not measured, so the own lines are upper bounds: {', '.join(missing)}")
    return "\n".join(rows)


def format_ranges(numbers: list[int]) -> str:
    """Return line numbers in the form ``3-5, 9``."""
    members = set(numbers)
    starts = sorted(number for number in members if number - 1 not in members)
    ends = sorted(number for number in members if number + 1 not in members)
    pairs = zip(starts, ends, strict=True)
    return ", ".join(str(start) if start == end else f"{start}-{end}" for start, end in pairs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--no-run", action="store_true", help="only report the stored results")
    parser.add_argument("names", nargs="*", metavar="FILE", help="a slow test file, or a folder")
    options = parser.parse_args()
    by_name = {job.name: job for job in list_jobs()}
    if unknown := [name for name in options.names if name not in by_name]:
        parser.error(f"neither a slow test file nor a folder of tests: {', '.join(unknown)}")
    RESULTS.mkdir(parents=True, exist_ok=True)
    results = {name: result for name, job in by_name.items() if (result := load_result(job))}
    for name in () if options.no_run else options.names or by_name:
        if name in results and results[name].passed:
            continue
        print(f"measuring {name}", file=sys.stderr, flush=True)
        results[name] = measure(by_name[name])
        write_atomically(by_name[name].result_file, json.dumps(asdict(results[name])))
    print(report(list(by_name.values()), results))


if __name__ == "__main__":
    main()
