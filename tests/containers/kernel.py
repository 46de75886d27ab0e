"""Prepare the host's kernel for containers, in ways that they cannot do themselves."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")


def vacate_root_cgroup(root: Path = CGROUPS) -> None:
    """Move the processes in the root of a cgroup v2 namespace (as in Docker) to a child group.

    With processes in it, Podman's controllers turn that cgroup into "domain threaded", and systemd
    in a container cannot create its own cgroups (Podman's issue 24737).
    """
    # Neither the real root, which may have processes, nor cgroup v1 has this file.
    if not (root / "cgroup.type").exists():
        return
    moved = {"0"}  # PID 0 stands for processes outside this PID namespace
    # Repeat, because a process may fork before it is moved.
    while pids := set((root / "cgroup.procs").read_text().split()) - moved:
        (root / "init").mkdir(exist_ok=True)
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                (root / "init/cgroup.procs").write_text(pid)
        moved |= pids


def load_bridge_filter() -> None:
    """Make the kernel autoload br_netfilter, as the rules of OpenNebula's drivers do.

    modprobe would fail inside Docker, which lacks the host's modules.
    """
    if not Path("/proc/sys/net/bridge").exists():
        rule = ["/usr/sbin/iptables", "-A", "FORWARD", "-m", "physdev", "--physdev-is-bridged"]
        subprocess.run(["unshare", "--map-root-user", "--net", *rule], check=True)
