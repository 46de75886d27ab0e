"""A cloud whose virtual machines are containers: the double of oned starts them with podman.

Usage, inside a session: python -m tests.containers.container_vms

A container has its machine's name and address, and its context where cloud-init looks for the disk
that OpenNebula makes of it. The process ends with the session.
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
    folder = Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud"
    folder.mkdir(mode=0o700)
    log = (folder / "log").open("a", buffering=1)
    os.dup2(log.fileno(), sys.stdout.fileno())
    os.dup2(log.fileno(), sys.stderr.fileno())
    auth = folder / "one_auth"
    auth.write_text(f"oneadmin:{secrets.token_hex(12)}")
    (folder / "pid").write_text(str(os.getpid()))
    oned = Oned(auth, 2633, "0.0.0.0", log=print)
    states: queue.Queue[Any] = queue.Queue()
    oned.entered = states.put
    threading.Thread(target=follow, args=(states, folder), daemon=True).start()
    threading.Thread(target=add_host, args=(oned, auth.read_text()), daemon=True).start()
    oned.serve()


def add_host(oned: Oned, login: str) -> None:
    endpoint = f"http://127.0.0.1:{oned.port}/RPC2"
    print(xmlrpc.client.ServerProxy(endpoint).one.host.allocate(login, "node1", "kvm", "kvm", -1))


def follow(states: queue.Queue[Any], folder: Path) -> None:
    """Start and remove containers as the machines enter their states."""
    while True:
        machine = states.get()
        name = f"vm{machine['id']}"
        if (machine["state"], machine["lcm"]) == (3, 3):
            start(name, dict(machine["machine"])["CONTEXT"], folder / name)
        elif machine["state"] == 6:
            podman("rm", "--force", "--time=0", "--volumes", name)


def start(name: str, context: dict[str, str], folder: Path) -> None:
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
    done = subprocess.run(["podman", *arguments], check=False, capture_output=True, text=True)
    print("podman", arguments[0], arguments[-3:], done.returncode, done.stderr.strip())


if __name__ == "__main__":
    main()
