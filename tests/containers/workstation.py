"""A user's workstation, as a container in a session: Debian with its own Podman and Docker.

The engines use their ordinary stores and sockets, which end with the container.
"""

from __future__ import annotations

import platform
import shlex
import subprocess
import sys
from pathlib import Path

from tests.containers import apt, images
from tests.containers.places import CACHE, ROOT
from tests.containers.session import Session, admin_public_key, locked
from tests.support.waiting import until

_HERE = Path(__file__).parent
_ADDRESS = "10.77.0.2"
_CAPABILITIES = "AUDIT_WRITE,DAC_READ_SEARCH,MKNOD,NET_ADMIN,NET_RAW,SYS_ADMIN,SYS_PTRACE"


def minimal_debian() -> Path:
    """Return an archive like the official debian:13: no Python, systemd, SSH or package lists."""
    archive = CACHE / "minimal-trixie.tar"
    with locked("minimal-trixie"):
        if not archive.exists():
            partial = archive.with_suffix(".part")
            subprocess.run(
                ["unshare", "--mount", "mmdebstrap", "--quiet", "--variant=minbase", "--format=tar",
                 "--dpkgopt=force-unsafe-io", *(f"--aptopt={line}" for line in apt.options()),
                 "trixie", partial, "-"],
                input=apt.sources("trixie"), text=True, check=True,
            )  # fmt: skip
            partial.rename(archive)
    return archive


class Workstation:
    """A container with the checkout mounted read-only, and its virtual environment on PATH."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.label = session.label
        #: The workstation sees this folder as /srv/files.
        self.files = session.folder / "files"

    def start(self) -> None:
        """Start the workstation's container, wait for sshd, and run its set-up script."""
        # The virtual environment needs the Python of the host's release.
        image_name = f"debian{platform.freedesktop_os_release()['VERSION_ID']}"
        images.ensure([image_name, "el9"])
        self.files.mkdir()
        (self.files / "debian.tar").hardlink_to(minimal_debian())
        self._export_el()
        shared_folders = {str(ROOT), sys.prefix, sys.base_prefix} - {"/usr"}
        self.podman("network", "create", f"--label={self.label}", "--subnet=10.77.0.0/24", "office")
        self.podman(
            "run", "--detach", f"--label={self.label}", "--name=workstation", "--pull=never",
            "--systemd=always", f"--network=office:ip={_ADDRESS}", f"--cap-add={_CAPABILITIES}",
            "--security-opt=unmask=ALL", "--security-opt=seccomp=unconfined",
            "--security-opt=apparmor=unconfined", "--device=/dev/net/tun", "--device=/dev/fuse",
            # An overlay file system cannot be stored on another.
            "--volume=/home", "--volume=/var/lib/containers", "--volume=/var/lib/docker",
            f"--volume={self.files}:/srv/files:ro",
            *(f"--volume={folder}:{folder}:ro" for folder in shared_folders),
            images.reference(images.ALL[image_name]),
            "sh", _HERE / "own-cgroup.sh", "unshare", "--cgroup",
            "sh", _HERE / "workstation-init.sh",
        )  # fmt: skip
        until("sshd answers", lambda: "Permission denied" in self.run("true").stdout, pause_s=1)
        # Use systemd-run: unlike `podman exec`, it starts the script in the workstation's cgroup
        # namespace.
        self.podman(
            "exec", "workstation", "systemd-run", "--wait", "--pipe",
            "sh", _HERE / "workstation-setup.sh", admin_public_key(),
        )  # fmt: skip

    def _export_el(self) -> None:
        """Write the EL-like image, with its repository inside, to almalinux.tar."""
        image = images.reference(images.ALL["el9"])
        self.podman("create", f"--label={self.label}", "--name=el", "--pull=never", image)
        self.podman("cp", images.el_repository(), "el:/srv/el-repository")
        self.podman("export", f"--output={self.files}/almalinux.tar", "el")

    def podman(self, *arguments: str | Path) -> None:
        """Run the session's Podman, outside the workstation."""
        result = self._session.run(["podman", *map(str, arguments)], capture_output=True)
        assert result.returncode == 0, result.stdout[-3000:] + result.stderr

    def run(self, script: str, user: str = "tester") -> subprocess.CompletedProcess[str]:
        """Log in with ssh and run shell commands in the checkout; stderr is merged into stdout."""
        preamble = [
            ["cd", str(ROOT)],
            ["export", f"PATH={sys.prefix}/bin:/usr/bin:/usr/sbin", "LANG=C.UTF-8", "NO_COLOR=1"],
            ["export", f"PYTHONPATH={ROOT}/tests/python"],
        ]
        return self._session.run(
            ["ssh", "-F", "none", "-i", str(self._session.folder / "id_ed25519"),
             "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no", "-o", "LogLevel=ERROR",
             "-o", "UserKnownHostsFile=/dev/null", f"{user}@{_ADDRESS}",
             "\n".join(["set -e", *map(shlex.join, preamble), script])],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip

    def output(self, script: str, user: str = "tester") -> str:
        """Run shell commands that must succeed, and return their output."""
        result = self.run(script, user)
        print(result.stdout)  # pytest shows it after a failure
        assert result.returncode == 0
        return result.stdout
