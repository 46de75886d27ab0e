"""Measure a session's CPU and memory use: containers count as hosts, the rest as controller."""

from __future__ import annotations

import contextlib
import os
import re
import resource
from collections.abc import Iterator
from pathlib import Path

from tests.containers.session import Session
from tests.containers.watching import sampled


def _processes(session: Session) -> Iterator[tuple[Path, bool]]:
    """Yield the /proc folder of each process in the session, and whether it is in a container."""
    proc = Path(f"/proc/{session.init}/root/proc")
    session_namespace = (proc / "1/ns/pid").readlink()
    for folder in proc.glob("[0-9]*"):
        with contextlib.suppress(OSError):
            yield folder, (folder / "ns/pid").readlink() != session_namespace


def cpu_seconds(session: Session) -> tuple[float, float]:
    """Return the CPU seconds used so far, as (controller, hosts).

    The session's containers are the hosts, and its other processes the controller. The time of an
    exited process is accounted to its parent: this process, or one in the session.
    """
    children_usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = [children_usage.ru_utime + children_usage.ru_stime, 0.0]
    for folder, is_host in _processes(session):
        with contextlib.suppress(OSError):
            ticks = (folder / "stat").read_text().rpartition(")")[2].split()[11:15]
            seconds[is_host] += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
    return seconds[0], seconds[1]


def _controller_bytes(session: Session) -> int:
    """Return the total PSS of the session's processes outside containers, except conmon."""
    total = 0
    for folder, is_host in _processes(session):
        with contextlib.suppress(OSError, IndexError):
            if not is_host and (folder / "comm").read_text() != "conmon\n":
                total += int(re.findall(r"Pss: +(\d+)", (folder / "smaps_rollup").read_text())[0])
    return total * 1024


def controller_memory(session: Session) -> contextlib.AbstractContextManager[list[int]]:
    """Sample the controller's memory in bytes every two seconds; shared pages count once."""
    return sampled(lambda: [_controller_bytes(session)], 2)
