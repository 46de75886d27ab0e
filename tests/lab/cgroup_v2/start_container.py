"""Start systemd in a session's container, as a scenario does, and print what the test asserts."""

from __future__ import annotations

import subprocess
import sys
import time
from pathlib import Path

from tests.containers.engine import Container, chosen_engine
from tests.containers.kernel import CGROUPS, load_bridge_filter
from tests.containers.places import CACHE
from tests.containers.session import Session

ROOTFS = CACHE / "system"
_UNITS = {
    "default.target": "[Unit]\nWants=probe.service\n",
    "probe.service": "[Unit]\nDefaultDependencies=no\n"
    "[Service]\nExecStart=/usr/bin/cp /proc/self/cgroup /probe\n",
}


def write_rootfs() -> None:
    """Write a root file system with a single service; /usr is mounted from the host."""
    for folder in ("usr", "sbin", "etc/systemd/system"):
        (ROOTFS / folder).mkdir(parents=True)
    for folder in ("bin", "lib", "lib64"):
        (ROOTFS / folder).symlink_to(f"usr/{folder}")
    (ROOTFS / "sbin/init").symlink_to("/lib/systemd/systemd")
    for name, text in _UNITS.items():
        (ROOTFS / "etc/systemd/system" / name).write_text(text)


def start_container() -> None:
    """Boot systemd in a container, and print the cgroup that its service runs in."""
    engine = chosen_engine()
    engine.create_network("10.89.0.0/24", "10.89.0.1")
    container = Container("node1", "node1", "10.89.0.21", "", options=["--tty", "--rootfs"])
    engine.start(container, str(ROOTFS), ["/usr:/usr:ro"])
    probe = ROOTFS / "probe"
    while not (probe.exists() and probe.read_text()):
        if engine.run("inspect", "--format={{.State.Running}}", "node1") != "true":
            sys.exit(f"systemd has ended: {engine.run('logs', 'node1')}")
        time.sleep(5)
    print("service:", probe.read_text().strip())


def main() -> None:
    """Run this module again inside a test session, then print the type of the root cgroup."""
    write_rootfs()
    session = Session("cgroup-v2")
    session.start()
    session.run([sys.executable, "-m", __spec__.name, "inside"], stdin=subprocess.DEVNULL)
    print("root cgroup:", (CGROUPS / "cgroup.type").read_text().strip())


def probe_bridge_filter() -> None:
    """Load br_netfilter, and print whether it was loaded before and after."""
    module = Path("/sys/module/br_netfilter")
    was_loaded = module.exists()
    load_bridge_filter()
    print("br_netfilter:", was_loaded, module.exists(), flush=True)


if __name__ == "__main__":
    if sys.argv[1:] == ["inside"]:
        probe_bridge_filter()
        start_container()
    else:
        main()
