"""A session: private namespaces and a private podman for one scenario's containers.

A session has its own mounts, processes and network. So fixed subnets never clash, no container is
visible on the host, and the exit of the session's first process ends all others. Outbound traffic
goes through slirp4netns: no address, route or firewall rule of the host is touched.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from tests.containers.kernel import vacate_root_cgroup
from tests.containers.places import CACHE, IMAGES, ROOT, SESSIONS

_INIT_SCRIPT = Path(__file__).with_name("session-init.sh")
#: The admin user of every scenario; Ansible logs in as this user.
ADMIN = "ada"
#: The admin's ssh key is derived from this seed wherever it is needed. It opens only test
#: containers, which no other host can reach. The public key is in the scenarios' site.yml.
_KEY_SEED = b"b2ct: the key of the admin in the test containers"
#: Environment variables that would send podman's commands to a store other than the session's.
_PODMAN_OVERRIDES = ("CONTAINER_HOST", "CONTAINER_CONNECTION", "CONTAINERS_CONF_OVERRIDE")
#: This file marks a folder as a session's.
_MARKER = "b2ct-session"

_CONTAINERS_CONF = """\
[containers]
# The default asks for more than a host without CAP_SYS_RESOURCE may give.
default_ulimits = ["nofile=20000:20000", "nproc=20000:20000"]
pids_limit = 0
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
events_logfile_path = "{folder}/events.log"
# Never rotate it: it lists the containers whose control groups the session removes.
events_logfile_max_size = "0"
static_dir = "{folder}/libpod"
volume_path = "{folder}/volumes"
tmp_dir = "/run/b2ct-libpod"
[network]
network_backend = "netavark"
network_config_dir = "{folder}/networks"
"""
_STORAGE_CONF = """\
[storage]
driver = "overlay"
graphroot = "{folder}/graph"
runroot = "/run/b2ct-containers"
[storage.options]
additionalimagestores = ["{images}"]
"""


def podman_environment() -> dict[str, str]:
    """Return this process's environment without the variables that choose another podman."""
    return {name: value for name, value in os.environ.items() if name not in _PODMAN_OVERRIDES}


class SessionError(RuntimeError):
    """A session could not be started or used."""


def admin_key() -> Ed25519PrivateKey:
    """Return the private ssh key of the admin in the test containers."""
    return Ed25519PrivateKey.from_private_bytes(hashlib.sha256(_KEY_SEED).digest())


def admin_public_key() -> str:
    """Return the admin's public ssh key, in the form that site.yml uses."""
    public = admin_key().public_key()
    raw = public.public_bytes(
        serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
    ).decode()
    return f"{raw} test"


def write_admin_key(file: Path) -> None:
    """Write the admin's private key to a file, in OpenSSH format."""
    file.touch(mode=0o600)
    file.write_bytes(
        admin_key().private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.OpenSSH,
            serialization.NoEncryption(),
        )
    )


class Session:
    """A named session. It either ends with this process or, if kept, outlives it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.folder = SESSIONS / name
        #: The label of all containers and networks of the session; nothing without it is removed.
        self.label = f"b2ct.session={name}"

    @property
    def init(self) -> int | None:
        """The PID of the session's first process, or None if the session is not running.

        The command line is checked, because another process may have reused the PID in init.pid.
        """
        try:
            pid = int((self.folder / "init.pid").read_text())
            argv = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        except (OSError, ValueError):
            return None
        return pid if str(self.folder).encode() in argv else None

    def start(self, *, keep: bool = False) -> None:
        """Create the namespaces and their network, and wait until they can be entered.

        Unless ``keep`` is true, the session ends with the thread that calls this.
        """
        if self.init is not None:
            raise SessionError(f"session {self.name} runs already; end it with: down {self.name}")
        remove_folder(self.folder)
        self.folder.mkdir(parents=True)
        (self.folder / _MARKER).touch()
        self._write_files()
        # Do this before entering the session, whose PID namespace hides the other processes.
        vacate_root_cgroup()
        exit_read_fd, exit_write_fd = os.pipe()
        ready_read_fd, ready_write_fd = os.pipe()
        die_with_parent = [] if keep else ["setpriv", "--pdeathsig", "KILL"]
        with (self.folder / "session.log").open("wb") as log:
            # With --kill-child, PID 1 dies with unshare, and so with this process unless the
            # session is kept.
            unshare = subprocess.Popen(
                [*die_with_parent, "unshare", "--mount", "--net", "--pid", "--ipc", "--uts",
                 "--fork",
                 "--kill-child", "--mount-proc", "--propagation", "private",
                 str(_INIT_SCRIPT), str(self.folder)],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[exit_write_fd],
                start_new_session=True,
            )  # fmt: skip
            os.close(exit_write_fd)
            self._await_init(unshare)
            # slirp4netns exits when the pipe's write end, which PID 1 holds, is closed.
            slirp = subprocess.Popen(
                ["slirp4netns", "--configure", "--mtu=65520", "--disable-host-loopback",
                 f"--exit-fd={exit_read_fd}", f"--ready-fd={ready_write_fd}",
                 str(self.init), "tap0"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                pass_fds=[exit_read_fd, ready_write_fd], start_new_session=True,
            )  # fmt: skip
            os.close(exit_read_fd)
            os.close(ready_write_fd)
            with os.fdopen(ready_read_fd, "rb") as ready_pipe:
                if ready_pipe.read(1) != b"1":
                    slirp.wait()
                    self.stop()
                    raise SessionError(f"no network for session {self.name}: {self._log()}")
        self._children = (unshare, slirp)

    def _await_init(self, unshare: subprocess.Popen[bytes]) -> None:
        """Wait up to ten minutes until the session's first process is ready, and write init.pid."""
        children = Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children")
        for _ in range(12_000):
            if unshare.poll() is not None:
                raise SessionError(f"session {self.name} did not start: {self._log()}")
            if (self.folder / "ready").exists():
                (self.folder / "init.pid").write_text(children.read_text().split()[0])
                return
            time.sleep(0.05)
        unshare.kill()
        raise SessionError(f"session {self.name} did not start in time: {self._log()}")

    def _log(self) -> str:
        return (self.folder / "session.log").read_text(errors="replace").strip() or "no message"

    def _write_files(self) -> None:
        """Write the session's podman configuration, its resolv.conf and the admin's ssh key."""
        values = {"folder": self.folder, "images": IMAGES / "graph"}
        # Podman needs these even if no image has been built yet.
        for kind in ("images", "layers"):
            lock = IMAGES / f"graph/overlay-{kind}/{kind}.lock"
            lock.parent.mkdir(parents=True, exist_ok=True)
            lock.touch()
        (self.folder / "containers.conf").write_text(_CONTAINERS_CONF.format(**values))
        (self.folder / "storage.conf").write_text(_STORAGE_CONF.format(**values))
        (self.folder / "networks").mkdir()
        # slirp4netns serves DNS at this address, and forwards to the host's name servers.
        (self.folder / "resolv.conf").write_text("nameserver 10.0.2.3\n")
        write_admin_key(self.folder / "id_ed25519")

    def environment(self) -> dict[str, str]:
        """Return the environment for commands that run in the session."""
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ.get("PATH", "")))
        return podman_environment() | {
            "PATH": path,
            "CONTAINERS_CONF": str(self.folder / "containers.conf"),
            "CONTAINERS_STORAGE_CONF": str(self.folder / "storage.conf"),
            "B2CT_SESSION": self.name,
            "B2CT_SESSION_FOLDER": str(self.folder),
            "B2CT_TEST_CACHE": str(CACHE),
            "MOLECULE_EPHEMERAL_DIRECTORY": str(self.folder / "molecule"),
            "XDG_STATE_HOME": str(self.folder / "state"),
            "ANSIBLE_REMOTE_USER": ADMIN,
            "ANSIBLE_HOME": str(self.folder / "ansible"),
            "ANSIBLE_PRIVATE_KEY_FILE": str(self.folder / "id_ed25519"),
            # Keep this path short, because ssh creates its sockets below it.
            "TMPDIR": "/run/tmp",
        }

    def command(self, argv: Sequence[str], cwd: Path = ROOT) -> list[str]:
        """Return the nsenter command that runs ``argv`` in the session."""
        init = self.init
        if init is None:
            raise SessionError(f"session {self.name} does not run; start it with: up {self.name}")
        return [
            "nsenter", f"--target={init}", "--mount", "--net", "--pid", "--ipc", "--uts",
            f"--wd={cwd}", "--", *argv,
        ]  # fmt: skip

    def run(
        self, argv: Sequence[str], *, cwd: Path = ROOT, extra: Mapping[str, str] | None = None,
        **options: object,
    ) -> subprocess.CompletedProcess[str]:  # fmt: skip
        """Run a command in the session; ``options`` are passed to ``subprocess.run``."""
        return subprocess.run(  # type: ignore[call-overload,no-any-return]
            self.command(argv, cwd), env=self.environment() | dict(extra or {}), text=True,
            check=False, **options,
        )  # fmt: skip

    def end_processes(self) -> None:
        """Remove the session's containers, and end all its processes."""
        if (init := self.init) is not None:
            # Containers first: their cgroups are outside of all namespaces.
            self.run(
                ["podman", "rm", "--force", "--time=0", "--volumes",
                 f"--filter=label={self.label}"],
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=600,
            )  # fmt: skip
            with contextlib.suppress(ProcessLookupError):
                os.kill(init, signal.SIGKILL)

    def stop(self) -> None:
        """End the session's processes, and remove its files."""
        self.end_processes()
        for child in getattr(self, "_children", ()):
            child.wait(600)
        _remove_empty_cgroups(self.folder)
        remove_folder(self.folder)


def _remove_empty_cgroups(session_folder: Path) -> None:
    """Remove the empty cgroups that the session's containers created with own-cgroup.sh.

    The containers are already gone, so their IDs come from podman's event log.
    """
    events = session_folder / "events.log"
    if not events.exists():
        return
    for container in set(re.findall(r'"ID":"([0-9a-f]{64})"', events.read_text())):
        group = Path(f"/sys/fs/cgroup/unified/libpod_parent/libpod-{container}")
        with contextlib.suppress(OSError):
            if "populated 0" in (group / "cgroup.events").read_text():
                for folder, _, _ in os.walk(group, topdown=False):
                    Path(folder).rmdir()


def remove_folder(folder: Path) -> None:
    """Remove a session's folder; retry, because an exiting process may still write to it."""
    for _ in range(20):
        shutil.rmtree(folder, ignore_errors=True)
        if not folder.exists():
            return
        time.sleep(0.1)
    shutil.rmtree(folder)


def remove_dead_sessions() -> None:
    """Remove the folders and cgroups that killed sessions have left behind.

    A folder that changed in the last two minutes stays, because its session may still be starting.
    """
    if not SESSIONS.is_dir():
        return
    with locked("sessions"):
        for marker in SESSIONS.glob(f"*/{_MARKER}"):
            folder = marker.parent
            is_recent = time.time() - folder.stat().st_mtime < 120
            if not is_recent and Session(folder.name).init is None:
                _remove_empty_cgroups(folder)
                remove_folder(folder)


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    """Hold an exclusive lock with this name in the cache for the duration of the block."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
