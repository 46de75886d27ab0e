"""Identify processes on the workstation, and end all those that a block of code has started.

A process is identified by its PID and its start time, because PIDs are reused.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NoReturn

from iso_builder.programs import tied

__all__ = ["Deadline", "Process", "contained", "lead_group", "process", "tied"]

_TICKS_PER_SECOND: Final = os.sysconf("SC_CLK_TCK")
#: Options of prctl(2).
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36
_PR_GET_CHILD_SUBREAPER: Final = 37
#: How long processes get to exit after SIGTERM, and again after SIGKILL.
_EXIT_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.02
#: The signals that ask a program to end: from ``kill``, and when its terminal is closed.
_TERMINATION_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)


@dataclass(frozen=True)
class Process:
    """A process, identified by its PID and start time."""

    pid: int
    #: The start time, in clock ticks since boot.
    started: int

    @property
    def alive(self) -> bool:
        """Whether this process still runs, and is not a zombie.

        The start time (``stat[19]``) is compared too, because the PID may have been reused.
        """
        stat = _read_proc_stat(self.pid)
        return stat is not None and stat[0] != "Z" and int(stat[19]) == self.started

    @property
    def cpu_s(self) -> float:
        """The CPU seconds that the process has used, or 0 if it has ended.

        ``stat[11]`` and ``stat[12]`` are its user and system time. Another start time in
        ``stat[19]`` means that the PID was reused.
        """
        stat = _read_proc_stat(self.pid)
        if stat is None or int(stat[19]) != self.started:
            return 0.0
        return (int(stat[11]) + int(stat[12])) / _TICKS_PER_SECOND

    @property
    def waited_s(self) -> float:
        """The longest time, in seconds, that any of its threads has spent waiting for a CPU."""
        longest_ns = 0
        with contextlib.suppress(OSError):  # a thread has just ended
            for thread in Path(f"/proc/{self.pid}/task").glob("*/schedstat"):
                longest_ns = max(longest_ns, int(thread.read_text().split()[1]))
        return longest_ns / 1e9

    def send_signal(self, signum: signal.Signals) -> None:
        """Send a signal; do nothing if the process has ended, or belongs to another user."""
        if self.alive:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(self.pid, signum)

    def kill(self, timeout_s: float = _EXIT_TIMEOUT_S) -> None:
        """Kill the process and wait until it has ended."""
        deadline = time.monotonic() + timeout_s
        while self.alive and time.monotonic() < deadline:
            self.send_signal(signal.SIGKILL)
            time.sleep(_POLL_INTERVAL_S)


class Deadline:
    """A time limit for a process, which pauses while the process waits for a CPU.

    So an overloaded workstation does not cause a timeout.

    :param current: returns the process, which may start later or be replaced.
    """

    def __init__(self, limit_s: float, current: Callable[[], Process | None]) -> None:
        self._get_process = current
        self._cpu_wait_s = 0.0
        self._expires_at = self._adjusted_now() + limit_s

    @property
    def over(self) -> bool:
        """Whether the time limit has expired."""
        return self._adjusted_now() > self._expires_at

    def _adjusted_now(self) -> float:
        """Return the monotonic time minus the time that the process has waited for a CPU."""
        if current_process := self._get_process():
            self._cpu_wait_s = max(self._cpu_wait_s, current_process.waited_s)
        return time.monotonic() - self._cpu_wait_s


def process(pid: int) -> Process | None:
    """Return the process that now has this PID, with its start time (``stat[19]``), or None."""
    stat = _read_proc_stat(pid)
    return Process(pid, int(stat[19])) if stat is not None else None


def lead_group() -> None:
    """Put this forked process in its own process group, and make it end with its parent.

    Ctrl-C at the terminal then reaches only the parent, which ends its children in order.
    """
    for signum in _TERMINATION_SIGNALS:
        signal.signal(signum, signal.SIG_DFL)
    os.setpgid(0, 0)
    _prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)


@contextlib.contextmanager
def contained() -> Iterator[None]:
    """On leaving the block, end every process that was started in it and still runs.

    A signal to the process group is not enough: each worker of Ansible has a session of its own,
    and processes that a task has started outlive a killed worker. As "child subreaper" (see
    prctl(2)) this process becomes the parent of such orphans, and can find them.

    Within the block, SIGTERM and SIGHUP act like Ctrl-C.
    """
    earlier_children = set(_process_tree()[os.getpid()])
    # An enclosing block may already have made this process a subreaper.
    was_subreaper = ctypes.c_int()
    _prctl(_PR_GET_CHILD_SUBREAPER, ctypes.addressof(was_subreaper))
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)
    try:
        with _termination_as_interrupt():
            yield
    finally:
        with _interrupts_blocked():
            _end_children(earlier_children)
        _prctl(_PR_SET_CHILD_SUBREAPER, was_subreaper.value)


def _end_children(spared: set[Process]) -> None:
    """End all children but the spared ones, and their descendants: with SIGTERM, then SIGKILL."""
    for signum in (signal.SIGTERM, signal.SIGKILL):
        deadline = time.monotonic() + _EXIT_TIMEOUT_S
        signalled: set[Process] = set()
        while time.monotonic() < deadline:
            tree = _process_tree()
            children = [child for child in tree[os.getpid()] if child not in spared]
            if not children:
                return
            for member in _with_descendants(children, tree):
                if member not in signalled:
                    member.send_signal(signum)
                    signalled.add(member)
            for child in children:
                with contextlib.suppress(ChildProcessError):
                    os.waitpid(child.pid, os.WNOHANG)
            time.sleep(_POLL_INTERVAL_S)


def _with_descendants(
    processes: Iterable[Process], tree: Mapping[int, list[Process]]
) -> Iterator[Process]:
    for member in processes:
        yield member
        yield from _with_descendants(tree[member.pid], tree)


def _process_tree() -> defaultdict[int, list[Process]]:
    """Return the children of each PID, including zombies.

    ``stat[1]`` is a process's parent PID, and ``stat[19]`` its start time.
    """
    tree = defaultdict(list)
    all_pids = [int(entry.name) for entry in os.scandir("/proc") if entry.name.isdecimal()]
    for pid in all_pids:
        if (stat := _read_proc_stat(pid)) is not None:
            tree[int(stat[1])].append(Process(pid, int(stat[19])))
    return tree


@contextlib.contextmanager
def _termination_as_interrupt() -> Iterator[None]:
    """Turn SIGTERM and SIGHUP into KeyboardInterrupt; this works in the main thread only.

    A signal that is ignored stays ignored, as ``nohup`` needs it.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def interrupt(*_: object) -> NoReturn:
        raise KeyboardInterrupt

    handled_signals = [
        signum for signum in _TERMINATION_SIGNALS if signal.getsignal(signum) != signal.SIG_IGN
    ]
    former_handlers = {signum: signal.signal(signum, interrupt) for signum in handled_signals}
    try:
        yield
    finally:
        for signum, handler in former_handlers.items():
            signal.signal(signum, handler)


@contextlib.contextmanager
def _interrupts_blocked() -> Iterator[None]:
    """Block Ctrl-C, SIGTERM and SIGHUP: a second one must not interrupt the cleanup."""
    former_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, *_TERMINATION_SIGNALS})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former_mask)


def _prctl(option: int, value: int) -> None:
    """Call prctl(2) with one argument, and raise OSError if it fails."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(option, *(ctypes.c_ulong(argument) for argument in (value, 0, 0, 0))):
        error_code = ctypes.get_errno()
        raise OSError(error_code, f"prctl: {os.strerror(error_code)}")


def _read_proc_stat(pid: int) -> list[str] | None:
    """Return the fields of /proc/PID/stat from the state on, or None if the process is gone.

    Index 0 is field 3 of proc(5). The line is split after the last ")", because the command name
    may contain spaces and parentheses.
    """
    try:
        with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:  # noqa: PTH123 - read for every process, and Path doubles the time
            return file.read().rpartition(b")")[2].decode().split()
    except OSError:
        return None
