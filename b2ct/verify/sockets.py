"""The listening sockets of a node, each with the systemd unit that it belongs to."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from testinfra.host import Host

#: From here on, a UDP port is that of a client, such as a resolver.
_FIRST_EPHEMERAL = 32768
_ANY_ADDRESS = {"0.0.0.0": ("127.0.0.1",), "::": ("::1",), "*": ("127.0.0.1", "::1")}  # noqa: S104 - as ss prints it
_UNIT = r"/([^/\s@]+)(?:@[^/\s]*)?\.(?:service|socket)(?=/|\s|$)"


@dataclass(frozen=True)
class Listener:
    """A socket. ``port`` is 0 for a Unix socket, and ``unit`` and ``program`` may be empty."""

    unit: str
    protocol: str
    address: str
    port: int
    program: str = ""

    @property
    def targets(self) -> list[str]:
        """Its addresses for ``b2ct-guard knock``."""
        if self.protocol == "unix":
            return [f"unix:{self.address}"]
        addresses = _ANY_ADDRESS.get(self.address, (self.address,))
        return [f"{self.protocol}:{address}:{self.port}" for address in addresses]

    def __str__(self) -> str:
        return f"{self.unit} ({self.protocol} {self.port or self.address})"


def listeners(host: Host) -> Iterator[Listener]:
    """Yield the TCP, UDP and Unix sockets that wait for clients."""
    # A process may end meanwhile.
    groups = host.run("grep -Hs . /proc/[0-9]*/cgroup").stdout
    units = dict(re.findall(rf"(?m)^/proc/(\d+)/cgroup:.*{_UNIT}", groups))
    options = "--no-header --listening --numeric --processes --extended --tcp --udp --unix"
    # In a container, even root sees only the sockets of its own processes.
    listed = host.check_output(f"cd / && ss {options} && runuser -u oneadmin -- ss {options}")
    for line in listed.splitlines():
        kind, state, _, _, place, *_ = line.split()
        # Only with cgroup v2 does ss tell the cgroup.
        of_processes = [units[pid] for pid in re.findall(r"pid=(\d+)", line) if pid in units]
        unit = next(iter(re.findall(rf"cgroup:\S*{_UNIT}", line) + of_processes), "")
        program = next(iter(re.findall(r'users:\(\("(.*?)"', line)), "")
        if kind == "u_str" and state == "LISTEN":
            yield Listener(unit, "unix", place, 0)
        elif kind in ("tcp", "udp"):
            address, _, port = place.rpartition(":")
            if kind == "tcp" or (port.isdecimal() and int(port) < _FIRST_EPHEMERAL):
                bare_address = address.partition("%")[0].strip("[]")
                yield Listener(unit, kind, bare_address, int(port), program)


def without_consoles(sockets: Iterable[Listener]) -> list[Listener]:
    """Leave out the SSH tunnels that FireEdge opens for consoles (server/utils/sshTunnel.js)."""
    every = list(sockets)
    # ss lists a socket once for each account that asks, and names its program only for one.
    tunnels = {
        (listener.protocol, listener.port)
        for listener in every
        if (listener.unit, listener.program) == ("opennebula-fireedge", "ssh")
    }
    return [listener for listener in every if (listener.protocol, listener.port) not in tunnels]


def open_to_users(host: Host, candidates: list[Listener]) -> list[str]:
    """Return the sockets to which an unprivileged account can connect."""
    targets = sorted({target for listener in candidates for target in listener.targets})
    command = "cd / && runuser -u nobody -- /usr/local/sbin/b2ct-guard knock" + " %s" * len(targets)
    done = host.run(command, *targets)
    assert done.rc == 0, f"{done.stderr.strip()[-200:]}; run the stage opennebula"
    reached = set(done.stdout.splitlines())
    return sorted({str(listener) for listener in candidates if reached & set(listener.targets)})
