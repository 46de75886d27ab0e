"""Act as a VM on a bridge, and find out which TCP ports it reaches.

Arguments: the bridge, an address for this program, the gateway, then targets as ADDRESS:PORT.
A refused connection counts as reached; the gateway itself rejects with an ICMP error. The kernel
removes the network namespace when the program ends.
"""

import errno
import json
import select
import signal
import socket
import subprocess
import sys
import time

from .trial_hypervisor import join_bridge

_TIMEOUT_S = 25
_CONNECT_TIMEOUT_S = 2.5
#: select() takes only file descriptors below 1024.
_BATCH_SIZE = 500
_REACHED = (0, errno.ECONNREFUSED)
_ECHO_REQUEST = bytes.fromhex("0800 f7ff 0000 0000")
_ECHO_REPLY = 0
_IP_HEADER_SIZE = 20


def _answers_ping(address: str) -> bool:
    """Return whether an address answers one of five ICMP echo requests."""
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as icmp:
        for _attempt in range(5):
            icmp.sendto(_ECHO_REQUEST, (address, 0))
            is_readable = select.select([icmp], [], [], 1)[0]
            if is_readable and icmp.recv(99)[_IP_HEADER_SIZE] == _ECHO_REPLY:
                return True
    return False


def _reachable(targets: "list[str]") -> "list[str]":
    """Connect to all targets at the same time, and return those that answer."""
    reached = []
    pending = {}
    deadline = time.monotonic() + _CONNECT_TIMEOUT_S
    for target in targets:
        address, port = target.split(":")
        connection = socket.socket()
        connection.setblocking(False)
        error_code = connection.connect_ex((address, int(port)))
        if error_code == errno.EINPROGRESS:
            pending[connection] = target
            continue
        if error_code in _REACHED:
            reached.append(target)
        connection.close()
    while pending and time.monotonic() < deadline:
        finished = select.select([], list(pending), [], 0.1)[1]
        for connection in finished:
            target = pending.pop(connection)
            if connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in _REACHED:
                reached.append(target)
            connection.close()
    for connection in pending:
        connection.close()
    return reached


def main() -> None:
    """Join the bridge like a VM, and print the targets that answer, as JSON."""
    signal.alarm(_TIMEOUT_S)
    bridge, own_address, gateway, *targets = sys.argv[1:]
    join_bridge(bridge, own_address, gateway)
    subprocess.run(["ip", "route", "add", "default", "via", gateway], check=True)
    if not _answers_ping(gateway):
        sys.exit("the gateway does not answer")
    reached = []
    for start in range(0, len(targets), _BATCH_SIZE):
        reached += _reachable(targets[start : start + _BATCH_SIZE])
    print(json.dumps(reached))
