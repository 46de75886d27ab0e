"""Run a script, and inject a fault before one of its commands, on whichever host that runs.

Commands that see the same files and volumes are equivalent as points of failure. So only the first
command, and each command that follows a change, counts as such a point.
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
from tests.storage.state import StorageSnapshot

_RBD_READ_COMMANDS = {"info", "ls", "children"}
#: The cached result of each undisturbed run: success, final state, and number of points of failure.
_OUTCOMES = {}


def _read_proc_list(pid, file):
    """Return the NUL-separated entries of /proc/PID/FILE, or [] if the process is gone."""
    try:
        return Path(f"/proc/{pid}/{file}").read_text(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def _kill_host_processes(*host_names):
    """Kill all processes of the named hosts. /proc shows only the test's own PID namespace."""
    host_variables = {f"HOST={name}" for name in host_names}
    while True:
        pids = [int(entry.name) for entry in Path("/proc").glob("[0-9]*")]
        victims = [pid for pid in pids if host_variables & {*_read_proc_list(pid, "environ")}]
        if not victims:
            return
        for victim in victims:
            with suppress(ProcessLookupError):
                os.kill(victim, signal.SIGKILL)


class Fault:
    """A fault that strikes at the script's point of failure number ``point``, counted from 0."""

    def __init__(self, point):
        self.points_left = point
        self.state = None
        self.ceph_changes = 0
        #: The command before which the fault has struck; empty until then.
        self.command = ""

    def is_failure_point(self, pid, argv):
        """Return whether the storage has changed since the previous command started.

        The fingerprint does not cover Ceph, so each ``rbd`` command that may write counts as a
        change.
        """
        previous = self.state
        self.state = (hosts.fingerprint(), self.ceph_changes)
        if argv[0].endswith("/rbd") and not _RBD_READ_COMMANDS.intersection(argv):
            self.ceph_changes += 1
        return self.state != previous

    def before_command(self, pid):
        """Count the process that is about to run, and strike if its turn has come."""
        argv = _read_proc_list(pid, "cmdline")
        if self.command or not argv or not self.is_failure_point(pid, argv):
            return
        self.points_left -= 1
        if self.points_left < 0:
            self.command = " ".join(argv)[-120:]
            self.strike()


class Kill(Fault):
    """Kills the guard, the driver script and all their commands."""

    def strike(self):
        _kill_host_processes(*hosts.HOSTS)


class KillDuringRemoval(Kill):
    """A kill in the middle of ``rm -rf``, after it has removed only a folder's largest file."""

    def is_failure_point(self, pid, argv):
        """Return whether the command is an ``rm -rf`` of folders that contain files."""
        if argv[:2] != ["rm", "-rf"]:
            return False
        folders = [
            Path(f"/proc/{pid}/root{argument}") for argument in argv if argument.startswith("/")
        ]
        entries = [path for folder in folders for path in folder.rglob("*")]
        self.files = [path for path in entries if not path.is_symlink() and path.is_file()]
        return bool(self.files)

    def strike(self):
        max(self.files, key=lambda file: file.stat().st_blocks).unlink()
        super().strike()


class Unreachable(Fault):
    """A host becomes unreachable, and its commands die. The front-end's commands continue."""

    def __init__(self, host, point):
        super().__init__(point)
        self.host = host

    def strike(self):
        (RIG / f"{self.host}.down").touch()
        _kill_host_processes(self.host)


@contextmanager
def full_disks(free_bytes):
    """Temporarily fill the volume groups, and each file system except for ``free_bytes``."""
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


def run_or_replay(argv, stdin, fault):
    """Like :func:`run`, but restore a cached result if the fault would not strike in this run.

    An undisturbed script thus runs only once from the same storage state. A replay still counts off
    the script's points of failure. Nothing is cached while the disks are full.
    """
    if (hosts.LVM / "full").exists():
        return run(argv, stdin, fault)
    if fault and fault.command:
        fault = None
    point_test = fault and type(fault).is_failure_point
    key = (StorageSnapshot().key(), tuple(argv), (RIG / "vm.xml").read_text(), point_test)
    points_before = fault.points_left if fault else 0
    if key in _OUTCOMES:
        has_succeeded, state, points = _OUTCOMES[key]
        if points <= points_before:
            state.restore()
            if fault:
                fault.points_left -= points
            return has_succeeded
    has_succeeded = run(argv, stdin, fault)
    if not (fault and fault.command):
        points = points_before - fault.points_left if fault else 0
        _OUTCOMES[key] = (has_succeeded, StorageSnapshot(), points)
    return has_succeeded


def run(argv, stdin, fault):
    """Run a command under a fault, and return whether it succeeds.

    Through tripwire.so, each new process connects to a socket and waits, so that the fault can
    strike first. The output is appended to the rig's log.
    """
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
            script.stdin.write(stdin)
        exit_fd = os.pidfd_open(script.pid)
        while exit_fd not in select.select([server, exit_fd], [], [])[0]:
            with server.accept()[0] as connection:
                credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
                fault.before_command(struct.unpack("3i", credentials)[0])
        os.close(exit_fd)
        return script.wait() == 0
