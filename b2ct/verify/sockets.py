"""The listening sockets of a node, each with the systemd unit that it belongs to."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from testinfra.host import Host

#: From this number up, a UDP port belongs to a client, such as a resolver.
_FIRST_EPHEMERAL_PORT = 32768
_LOOPBACKS_BY_WILDCARD = {"0.0.0.0": ("127.0.0.1",), "::": ("::1",), "*": ("127.0.0.1", "::1")}  # noqa: S104 - as ss prints it
_UNIT_PATTERN = r"/([^/\s@]+)(?:@[^/\s]*)?\.(?:service|socket)(?=/|\s|$)"


@dataclass(frozen=True)
class Listener:
    """A listening socket, with the systemd unit and the program that own it.

    ``port`` is 0 for a Unix socket. ``unit`` and ``program`` are empty if they are not known.
    """

    unit: str
    protocol: str
    address: str
    port: int
    program: str = ""

    @property
    def targets(self) -> list[str]:
        """The addresses for ``b2ct-guard knock`` to connect to; loopback for a wildcard."""
        if self.protocol == "unix":
            return [f"unix:{self.address}"]
        addresses = _LOOPBACKS_BY_WILDCARD.get(self.address, (self.address,))
        return [f"{self.protocol}:{address}:{self.port}" for address in addresses]

    def __str__(self) -> str:
        return f"{self.unit} ({self.protocol} {self.port or self.address})"


def listeners(host: Host) -> Iterator[Listener]:
    """Yield the host's listening TCP, UDP and Unix sockets.

    UDP sockets on ephemeral ports are left out, because they belong to clients.
    """
    # Ignore grep's exit code: a process may end while it runs.
    cgroups = host.run("grep -Hs . /proc/[0-9]*/cgroup").stdout
    unit_by_pid = dict(re.findall(rf"(?m)^/proc/(\d+)/cgroup:.*{_UNIT_PATTERN}", cgroups))
    options = "--no-header --listening --numeric --processes --extended --tcp --udp --unix"
    # Run ss as oneadmin too: in a container, even root sees only its own processes' sockets.
    output = host.check_output(f"cd / && ss {options} && runuser -u oneadmin -- ss {options}")
    for line in output.splitlines():
        kind, state, _, _, local_address, *_ = line.split()
        # ss prints the cgroup only with cgroup v2, so fall back on the units of the processes.
        process_units = [
            unit_by_pid[pid] for pid in re.findall(r"pid=(\d+)", line) if pid in unit_by_pid
        ]
        unit = next(iter(re.findall(rf"cgroup:\S*{_UNIT_PATTERN}", line) + process_units), "")
        program = next(iter(re.findall(r'users:\(\("(.*?)"', line)), "")
        if kind == "u_str" and state == "LISTEN":
            yield Listener(unit, "unix", local_address, 0)
        elif kind in ("tcp", "udp"):
            address, _, port = local_address.rpartition(":")
            if kind == "tcp" or (port.isdecimal() and int(port) < _FIRST_EPHEMERAL_PORT):
                bare_address = address.partition("%")[0].strip("[]")
                yield Listener(unit, kind, bare_address, int(port), program)


def without_consoles(sockets: Iterable[Listener]) -> list[Listener]:
    """Leave out the SSH tunnels that FireEdge opens for consoles (server/utils/sshTunnel.js).

    A tunnel can belong to any unit of OpenNebula: if a driver or a hook already has a shared SSH
    connection to the hypervisor (ControlMaster), that process opens the port.
    """
    all_listeners = list(sockets)
    # Match by port: ss lists a socket once per account that runs it, and names the program only
    # once.
    tunnels = {
        (listener.protocol, listener.port)
        for listener in all_listeners
        if listener.program == "ssh" and listener.unit.startswith("opennebula")
    }
    return [
        listener for listener in all_listeners if (listener.protocol, listener.port) not in tunnels
    ]


def open_to_users(host: Host, candidates: list[Listener]) -> set[Listener]:
    """Return the ``candidates`` to which the user ``nobody`` can connect."""
    targets = sorted({target for listener in candidates for target in listener.targets})
    command = "cd / && runuser -u nobody -- /usr/local/sbin/b2ct-guard knock" + " %s" * len(targets)
    result = host.run(command, *targets)
    assert result.rc == 0, f"{result.stderr.strip()[-200:]}; run the stage opennebula"
    reached = set(result.stdout.splitlines())
    return {listener for listener in candidates if reached & set(listener.targets)}
