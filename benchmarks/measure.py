"""Measure the time and memory of commands, and compare them in a table."""

from __future__ import annotations

import os
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Case:
    """A command to measure. Its output folder is emptied before each run.

    It is compared with the slowest of the cases in ``baselines``; ``target`` is the largest
    acceptable ratio.
    """

    name: str
    argv: tuple[str, ...]
    baselines: tuple[str, ...] = ()
    target: float | None = None


@dataclass
class Result:
    """The elapsed and CPU seconds of each round, and the largest resident memory in MB."""

    case: Case
    seconds: list[float] = field(default_factory=list)
    cpu_seconds: list[float] = field(default_factory=list)
    peak_mb: float = 0.0

    @property
    def median(self) -> float:
        """The median time in seconds."""
        return statistics.median(self.seconds)


def measure(
    cases: Sequence[Case], folder: Path, *, rounds: int, before: Callable[[], None]
) -> list[Result]:
    """Run every case ``rounds`` times, interleaved so that other load affects all cases.

    Before each run the folder is emptied, ``before`` warms the page cache, and pending writes are
    synced. A command that fails ends the benchmark.
    """
    results = [Result(case) for case in cases]
    for _ in range(rounds):
        for result in results:
            _empty_folder(folder)
            before()
            os.sync()
            seconds, cpu_seconds, peak = _run(result.case.argv, folder)
            result.seconds.append(seconds)
            result.cpu_seconds.append(cpu_seconds)
            result.peak_mb = max(result.peak_mb, peak)
    _empty_folder(folder)
    return results


def table(results: Sequence[Result]) -> str:
    """Return the results as a Markdown table, with the ratios to their baselines."""
    medians = {result.case.name: result.median for result in results}
    lines = [
        "| what | median s | best s | ratio | target | peak MB |",
        "|---|---|---|---|---|---|",
    ]
    for result in results:
        case = result.case
        ratio = baseline = ""
        if case.baselines:
            ratio = f"{result.median / max(medians[name] for name in case.baselines):.2f}"
            names = ", ".join(case.baselines)
            baseline = f" × max({names})" if len(case.baselines) > 1 else f" × {names}"
        target = f"≤ {case.target}" if case.target else ""
        lines.append(
            f"| {case.name} | {result.median:.2f} | {min(result.seconds):.2f} |"
            f" {ratio}{baseline} | {target} | {result.peak_mb:.0f} |"
        )
    return "\n".join(lines)


def _run(argv: tuple[str, ...], folder: Path) -> tuple[float, float, float]:
    """Run a command with ``folder`` as $OUT; return its seconds, CPU seconds and peak MB."""
    started_at = time.monotonic()
    # posix_spawn: a forked child would count this process's memory as its own.
    environment = {**os.environ, "OUT": str(folder)}
    pid = os.posix_spawnp(argv[0], argv, environment)
    _, status, usage = os.wait4(pid, 0)
    seconds = time.monotonic() - started_at
    if status:
        raise SystemExit(f"failed ({os.waitstatus_to_exitcode(status)}): {argv[0]} {argv[-1]}")
    return seconds, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1000


def _empty_folder(folder: Path) -> None:
    for path in sorted(folder.rglob("*"), reverse=True):
        if path.is_dir() and not path.is_symlink():
            path.rmdir()
        else:
            path.unlink()
