"""Wait until a test VM accepts an SSH key. This program runs on a host that can reach the VM.

It reads a request as one line of JSON, and writes one line per event: ``waiting``; ``answers`` once
the SSH server responds; ``refused`` with the reason; ``in`` after a login; and, if the request has
a ``closed`` port, ``probed`` with the responses of that port and of the ``control`` port.

With ``bridge``, the program first moves into its own network namespace on that bridge, with the
address ``own``. The kernel removes the namespace when the program ends, even if it is killed.

Requires only Python 3.6.
"""

import ctypes
import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from typing import Any

from ..commands import capture

_CLONE_NEWNET = 0x40000000
_PAUSE_S = 0.5
_CONNECT_TIMEOUT_S = 2.0
_LOGIN_TIMEOUT_S = 20.0
_PROBE_TIMEOUT_S = 10.0
#: Each probe opens an SSH connection without a login, and sshd penalizes a source of too many.
_PROBE_PAUSE_S = 3.0
#: SSH connect timeout for scripts: after the first login, the VM may still be busy booting.
_BUSY_VM_TIMEOUT_S = 120.0
SCRIPT_TIMEOUT_S = 600.0
_MAX_OUTPUT_CHARS = 1 << 16
#: Long enough for one retransmission of a lost SYN.
_CLOSED_PORT_WAIT_S = 1.5
_LOGIN_MARKER = "b2ct-is-in"


def emit_event(event: str, **details: str) -> None:
    """Print an event as a line of JSON. A closed pipe ends the program."""
    print(json.dumps({"event": event, **details}), flush=True)


def join_bridge(bridge: str, own_address: str, vm_address: str) -> None:
    """Move this process into a new network namespace that a veth pair links to a bridge.

    The namespace gets the address ``own_address``, and a route to ``vm_address`` only.
    """
    # The parent's namespace is the same, but if that is sudo, opening it needs CAP_SYS_PTRACE.
    host_netns_fd = os.open("/proc/self/ns/net", os.O_RDONLY)
    host_netns = f"/proc/{os.getpid()}/fd/{host_netns_fd}"
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
        raise SystemExit(f"cannot make a network namespace: {os.strerror(ctypes.get_errno())}")
    veth_name = f"b2ct{os.getpid()}"
    mac = ":".join(f"{byte:02x}" for byte in b"\xfe\xff" + os.urandom(4))
    in_host_netns = ["nsenter", f"--net={host_netns}"]
    ip_family = ["-6"] if ":" in own_address else ["-4"]
    prefix_length = "128" if ":" in own_address else "32"
    nodad = ["nodad"] if ":" in own_address else []
    for command in (
        [
            "ip",
            "link",
            "add",
            "eth0",
            "type",
            "veth",
            "peer",
            "name",
            veth_name,
            "netns",
            host_netns,
        ],
        # A bridge adopts the lowest MAC address and MTU of its ports, so give this port high ones.
        [*in_host_netns, "ip", "link", "set", veth_name, "address", mac, "mtu", "65535"],
        [*in_host_netns, "ip", "link", "set", veth_name, "master", bridge, "up"],
        ["ip", "address", "add", f"{own_address}/{prefix_length}", "dev", "eth0", *nodad],
        ["ip", "link", "set", "eth0", "up"],
        ["ip", *ip_family, "route", "add", f"{vm_address}/{prefix_length}", "dev", "eth0"],
    ):
        result = capture(command, stderr=subprocess.STDOUT)
        if result.returncode:
            raise SystemExit(f"{' '.join(command)}: {result.stdout.strip()}")


def ssh_responds(address: str, port: int) -> bool:
    """Return whether an SSH server sends its banner on this address and port."""
    try:
        with socket.create_connection((address, port), _CONNECT_TIMEOUT_S) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def _ssh_argv(
    address: str, port: int, user: str, key_file: str, connect_timeout_s: float
) -> "list[str]":
    """Return the ssh command that logs in to the test VM with only the given key."""
    # Skip the host key check: the VM is new, and nothing secret is sent to it.
    options = (
        *("BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "LogLevel=ERROR"),
        *("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"),
        *("PreferredAuthentications=publickey", f"ConnectTimeout={connect_timeout_s:.0f}"),
    )
    command = ["ssh", "-F", "none", "-T", "-i", key_file, "-p", str(port), "-l", user]
    for option in options:
        command += ["-o", option]
    return [*command, address]


def run_script(address: str, port: int, user: str, key_file: str, script: str) -> str:
    """Run a shell script as root in the VM; return its output, or why it has failed."""
    shell = 'if [ "$(id -u)" = 0 ]; then sh; else sudo -n sh; fi'
    for _ in range(2):
        ssh = _ssh_argv(address, port, user, key_file, _BUSY_VM_TIMEOUT_S)
        try:
            result = capture([*ssh, shell], input=script, timeout=SCRIPT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return f"no answer within {SCRIPT_TIMEOUT_S:.0f} s"
        output = result.stdout
        # cloud-init answers a root login with the name of the user to use; retry as that user.
        user_hint = re.match('Please login as the user "([a-z_][a-z0-9_-]*)"', output)
        if not user_hint:
            break
        user = user_hint.group(1)
    if result.returncode:
        output = f"exit code {result.returncode}: {output} {result.stderr}"
    return output[-_MAX_OUTPUT_CHARS:]


def log_in(address: str, port: int, user: str, key_file: str) -> str:
    """Try an SSH login with a key; return the error message, or "" on success."""
    ssh = subprocess.Popen(
        [*_ssh_argv(address, port, user, key_file, _CONNECT_TIMEOUT_S), f"echo {_LOGIN_MARKER}"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    signal.alarm(int(_LOGIN_TIMEOUT_S))
    try:
        assert ssh.stdout is not None
        assert ssh.stderr is not None
        # Any output counts: many vendors' images accept root's key only to print another user name.
        if ssh.stdout.readline():
            return ""
        error_lines = ssh.stderr.read().decode(errors="replace").strip().splitlines()
        return error_lines[-1] if error_lines else "ssh gives no reason"
    except TimeoutError:
        return f"no answer to the login within {_LOGIN_TIMEOUT_S:.0f} s"
    finally:
        signal.alarm(0)
        ssh.kill()
        ssh.wait()


def _start_connect(address: str, port: int) -> socket.socket:
    """Start a non-blocking TCP connection, and return its socket."""
    connection = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    connection.setblocking(False)
    connection.connect_ex((address, port))
    return connection


def _connect_outcome(connection: socket.socket, timeout_s: float) -> str:
    """Return ``answers`` on a connection, reset or ICMP error; ``silent`` on a timeout."""
    return "answers" if select.select([], [connection], [], timeout_s)[1] else "silent"


def probe_ports(
    address: str, ssh_port: int, closed_port: int, control_port: int
) -> "dict[str, str]":
    """Return how two ports respond: one that security groups close, and one that they open.

    Nothing listens on either port, so the VM rejects any connection that reaches it. The closed
    port is tried first: its reply would arrive before those of the control port and of SSH.
    """
    with _start_connect(address, closed_port) as closed_socket:
        control_outcome = ""
        if control_port:
            with _start_connect(address, control_port) as control_socket:
                control_outcome = _connect_outcome(control_socket, _PROBE_TIMEOUT_S)
        deadline = time.monotonic() + _LOGIN_TIMEOUT_S
        while not ssh_responds(address, ssh_port):
            if time.monotonic() > deadline:
                raise SystemExit("ssh no longer answers")
            time.sleep(_PAUSE_S)
        return {
            "closed": _connect_outcome(closed_socket, _CLOSED_PORT_WAIT_S),
            "control": control_outcome,
        }


def probe_until_filtered(request: "dict[str, Any]") -> "dict[str, str]":
    """Probe the request's ports until the closed one is silent, or ``rules_wait_s`` is over.

    Return the last responses, and that of the closed port to the first probe (``closed_at_first``).
    """
    targets = [request[key] for key in ("address", "port", "closed", "control")]
    responses = probe_ports(*targets)
    first_response = responses["closed"]
    deadline = time.monotonic() + request["rules_wait_s"]
    while responses["closed"] != "silent" and time.monotonic() < deadline:
        time.sleep(_PROBE_PAUSE_S)
        responses = probe_ports(*targets)
    return {**responses, "closed_at_first": first_response}


def _on_alarm(*_: Any) -> None:  # noqa: ANN401 - the handler of a signal
    raise TimeoutError


def main() -> None:
    """Read the request, wait for SSH, log in, and run the optional port probe and script.

    Progress is printed as JSON events. With ``bridge``, connect from that bridge with the address
    ``own``. ``closed`` and ``control`` are ports that the security groups should block and admit,
    and ``rules_wait_s`` is how long to wait for that. After ``limit_s`` without a login, return
    without the event ``in``.
    """
    for signal_number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(signal_number, lambda *_: sys.exit(1))
    signal.signal(signal.SIGALRM, _on_alarm)
    request = json.loads(sys.stdin.readline())
    address = request["address"]
    port = request["port"]
    deadline = time.monotonic() + request["limit_s"]
    if request["bridge"]:
        join_bridge(request["bridge"], request["own"], address)
    while not ssh_responds(address, port):
        if time.monotonic() > deadline:
            return
        emit_event("waiting")
        time.sleep(_PAUSE_S)
    emit_event("answers")
    # Keep the key in an unnamed file in memory, so that nothing remains if this program is killed.
    tmpfs_dir = "/dev/shm" if os.path.isdir("/dev/shm") else None  # noqa: PTH112, S108
    with tempfile.TemporaryFile("w", dir=tmpfs_dir) as key_file:
        key_file.write(request["key"])
        key_file.flush()
        key_path = f"/proc/{os.getpid()}/fd/{key_file.fileno()}"
        while time.monotonic() < deadline:
            reason = log_in(address, port, request["user"], key_path)
            if not reason:
                emit_event("in")
                if request.get("closed"):
                    emit_event("probed", **probe_until_filtered(request))
                if request.get("script"):
                    output = run_script(address, port, request["user"], key_path, request["script"])
                    emit_event("ran", output=output)
                return
            emit_event("refused", reason=reason)
            time.sleep(_PAUSE_S)
