"""A cloud whose VMs are containers: the mock oned starts them with podman.

Usage, inside a session: python -m tests.containers.container_vms

Each container has its VM's name and address. The VM's context is mounted where cloud-init looks for
OpenNebula's context disk. The process ends with the session.
"""

from __future__ import annotations

import os
import queue
import secrets
import shlex
import subprocess
import sys
import threading
import xmlrpc.client
from pathlib import Path
from typing import Any

from tests.support.doubles.oned import Oned

IMAGE = "localhost/worker"


def main() -> None:
    """Serve the mock oned, with its log, credentials and PID in the session's folder cloud."""
    folder = Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud"
    folder.mkdir(mode=0o700)
    log = (folder / "log").open("a", buffering=1)
    os.dup2(log.fileno(), sys.stdout.fileno())
    os.dup2(log.fileno(), sys.stderr.fileno())
    auth_file = folder / "one_auth"
    auth_file.write_text(f"oneadmin:{secrets.token_hex(12)}")
    (folder / "pid").write_text(str(os.getpid()))
    oned = Oned(auth_file, 2633, "0.0.0.0", log=print)
    state_changes: queue.Queue[Any] = queue.Queue()
    oned.entered = state_changes.put
    threading.Thread(target=follow_vm_states, args=(state_changes, folder), daemon=True).start()
    threading.Thread(target=add_host, args=(oned, auth_file.read_text()), daemon=True).start()
    oned.serve()


def add_host(oned: Oned, login: str) -> None:
    """Register the hypervisor node1 with the mock oned, so that VMs can be placed."""
    endpoint = f"http://127.0.0.1:{oned.port}/RPC2"
    print(xmlrpc.client.ServerProxy(endpoint).one.host.allocate(login, "node1", "kvm", "kvm", -1))


def follow_vm_states(state_changes: queue.Queue[Any], folder: Path) -> None:
    """Start a container when a VM enters RUNNING, and remove it when the VM is DONE."""
    while True:
        vm = state_changes.get()
        name = f"vm{vm['id']}"
        if (vm["state"], vm["lcm"]) == (3, 3):
            start_container(name, dict(vm["machine"])["CONTEXT"], folder / name)
        elif vm["state"] == 6:
            podman("rm", "--force", "--time=0", "--volumes", name)


def start_container(name: str, context: dict[str, str], folder: Path) -> None:
    """Write a VM's context.sh to ``folder``, and start its container with that folder mounted."""
    folder.mkdir()
    lines = (f"{key}={shlex.quote(value)}\n" for key, value in context.items())
    (folder / "context.sh").write_text("".join(lines))
    podman(
        "run", "--detach", f"--name={name}", f"--hostname={context['SET_HOSTNAME']}",
        "--systemd=always", "--pull=never", f"--network=service:ip={context['ETH0_IP']}",
        "--no-hosts", "--volume=homes:/srv/batch",
        "--cap-add=SYS_ADMIN",  # for sbatch --get-user-env, slurmd creates namespaces
        f"--label=b2ct.session={os.environ['B2CT_SESSION']}",
        f"--volume={folder}:/var/lib/cloud/seed/opennebula:ro", IMAGE, "/sbin/init",
    )  # fmt: skip


def podman(*arguments: str) -> None:
    """Run podman and log the outcome; a failure does not raise."""
    result = subprocess.run(["podman", *arguments], check=False, capture_output=True, text=True)
    print("podman", arguments[0], arguments[-3:], result.returncode, result.stderr.strip())


if __name__ == "__main__":
    main()
