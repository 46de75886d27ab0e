"""Run a script, and strike before one of its commands, on whichever host that starts.

Commands that find the same files and volumes are equivalent as points of failure. So a fault
counts only the first command, and each one that follows a change.
"""

import os
import select
import shutil
import signal
import socket
import struct
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.storage import hosts
from tests.storage.hosts import RIG
from tests.storage.state import State

_RBD_READS = {"info", "ls", "children"}
#: For each undisturbed run: its success, the state after it, and its number of points of failure.
_OUTCOMES = {}


def _words(process, file):
    try:
        return Path(f"/proc/{process}/{file}").read_text(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def _kill_commands(*names):
    """Kill all that runs on some hosts. /proc shows only the test's own PID namespace."""
    variables = {f"HOST={name}" for name in names}
    while True:
        processes = [int(entry.name) for entry in Path("/proc").glob("[0-9]*")]
        victims = [process for process in processes if variables & {*_words(process, "environ")}]
        if not victims:
            return
        for victim in victims:
            with suppress(ProcessLookupError):
                os.kill(victim, signal.SIGKILL)


class Fault:
    def __init__(self, point):
        self.points_left = point
        self.state = None
        self.ceph_changes = 0
        #: The command before which it has struck.
        self.command = ""

    def is_point(self, process, argv):
        previous = self.state
        self.state = (hosts.fingerprint(), self.ceph_changes)
        if argv[0].endswith("/rbd") and not _RBD_READS.intersection(argv):
            self.ceph_changes += 1
        return self.state != previous

    def before_command(self, process):
        argv = _words(process, "cmdline")
        if self.command or not argv or not self.is_point(process, argv):
            return
        self.points_left -= 1
        if self.points_left < 0:
            self.command = " ".join(argv)[-120:]
            self.strike()


class Kill(Fault):
    """The guard, the script and all their commands die."""

    def strike(self):
        _kill_commands(*hosts.HOSTS)


class KillDuringRemoval(Kill):
    """The same, when ``rm -rf`` has removed only the largest file of a folder."""

    def is_point(self, process, argv):
        if argv[:2] != ["rm", "-rf"]:
            return False
        folders = [Path(f"/proc/{process}/root{word}") for word in argv if word.startswith("/")]
        entries = [path for folder in folders for path in folder.rglob("*")]
        self.files = [path for path in entries if not path.is_symlink() and path.is_file()]
        return bool(self.files)

    def strike(self):
        max(self.files, key=lambda file: file.stat().st_blocks).unlink()
        super().strike()


class Unreachable(Fault):
    """A host stops answering, and its commands die. The front-end's go on."""

    def __init__(self, host, point):
        super().__init__(point)
        self.host = host

    def strike(self):
        (RIG / f"{self.host}.down").touch()
        _kill_commands(self.host)


@contextmanager
def full(free_bytes):
    """Fill the volume groups, and all but some bytes of each file system."""
    fillers = [RIG / name / "filler" for name in hosts.FILE_SYSTEMS]
    for filler in fillers:
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - free_bytes)
    (hosts.LVM / "full").touch()
    try:
        yield
    finally:
        for filler in (*fillers, hosts.LVM / "full"):
            filler.unlink()


def run_or_replay(argv, feed, fault):
    """Like :func:`run`, but an undisturbed script runs only once from the same state."""
    if (hosts.LVM / "full").exists():
        return run(argv, feed, fault)
    if fault and fault.command:
        fault = None
    kind_of_points = fault and type(fault).is_point
    key = (State().key(), tuple(argv), (RIG / "vm.xml").read_text(), kind_of_points)
    points_before = fault.points_left if fault else 0
    if key in _OUTCOMES:
        has_succeeded, state, points = _OUTCOMES[key]
        if points <= points_before:
            state.restore()
            if fault:
                fault.points_left -= points
            return has_succeeded
    has_succeeded = run(argv, feed, fault)
    if not (fault and fault.command):
        points = points_before - fault.points_left if fault else 0
        _OUTCOMES[key] = (has_succeeded, State(), points)
    return has_succeeded


def run(argv, feed, fault):
    """Return whether a command succeeds. Its output is appended to the rig's log."""
    environment = dict(hosts.ENVIRONMENT)
    if fault:
        fault.state = None
        environment["LD_PRELOAD"] = str(RIG / "tripwire.so")
    (RIG / "tripwire").unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as server, (RIG / "log").open("a") as log:
        server.bind(str(RIG / "tripwire"))
        server.listen()
        print("$", *argv, file=log, flush=True)
        streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log}
        script = subprocess.Popen(argv, env=environment, cwd=RIG, **streams)
        with suppress(BrokenPipeError), script.stdin:
            script.stdin.write(feed)
        end = os.pidfd_open(script.pid)
        while end not in select.select([server, end], [], [])[0]:
            with server.accept()[0] as connection:
                credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
                fault.before_command(struct.unpack("3i", credentials)[0])
        os.close(end)
        return script.wait() == 0
