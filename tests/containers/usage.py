"""What the processes of a session use: those in its containers are hosts, the others controller."""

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
    """Yield the folder of each process, and whether it is in a container."""
    proc = Path(f"/proc/{session.init}/root/proc")
    own = (proc / "1/ns/pid").readlink()
    for folder in proc.glob("[0-9]*"):
        with contextlib.suppress(OSError):
            yield folder, (folder / "ns/pid").readlink() != own


def cpu_seconds(session: Session) -> tuple[float, float]:
    """Return the CPU time so far of controller and hosts.

    The time of a process that has ended is with its parent: this process, or one of the session.
    """
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = [ended.ru_utime + ended.ru_stime, 0.0]
    for folder, is_host in _processes(session):
        with contextlib.suppress(OSError):
            ticks = (folder / "stat").read_text().rpartition(")")[2].split()[11:15]
            seconds[is_host] += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
    return seconds[0], seconds[1]


def _controller_bytes(session: Session) -> int:
    total = 0
    for folder, is_host in _processes(session):
        with contextlib.suppress(OSError, IndexError):
            if not is_host and (folder / "comm").read_text() != "conmon\n":
                total += int(re.findall(r"Pss: +(\d+)", (folder / "smaps_rollup").read_text())[0])
    return total * 1024


def controller_memory(session: Session) -> contextlib.AbstractContextManager[list[int]]:
    """Sample the bytes of the controller every two seconds; shared pages count once."""
    return sampled(lambda: [_controller_bytes(session)], 2)
