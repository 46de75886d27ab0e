"""Wait until a virtual machine lets an ssh key in. This program runs on a host that reaches it.

It reads one line of JSON, and writes one for each event: ``waiting``; ``answers``, once an ssh
server does; ``refused`` with the reason; ``in``; and, if it is given a ``closed`` port, ``probed``
with what that and the port ``control`` do. With ``bridge``, the program first gets a network
namespace of its own on that bridge, with the address ``own``. The kernel removes it when the
program ends, however it ends.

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

_CLONE_NEWNET = 0x40000000
_PAUSE_S = 0.5
_CONNECT_S = 2.0
_LOGIN_S = 20.0
_PROBE_S = 10.0
#: A machine that has let the key in may be busy with its first start.
_BUSY_S = 120.0
SCRIPT_S = 600.0
_MOST_OUTPUT = 1 << 16
#: Time for one repetition of a lost request.
_SILENCE_S = 1.5
_WORD = "b2ct-is-in"


def tell(event: str, **more: str) -> None:
    """Write an event. This ends the program if nobody reads it any more."""
    print(json.dumps({"event": event, **more}), flush=True)


def join(bridge: str, own: str, address: str) -> None:
    """Move this process into a network with only the bridge, and give it an address there."""
    parent = os.getppid()
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
        raise SystemExit(f"cannot make a network namespace: {os.strerror(ctypes.get_errno())}")
    port = f"b2ct{os.getpid()}"
    mac = ":".join(f"{byte:02x}" for byte in b"\xfe\xff" + os.urandom(4))
    outside = ["nsenter", f"--net=/proc/{parent}/ns/net"]
    version = ["-6"] if ":" in own else ["-4"]
    length = "128" if ":" in own else "32"
    nodad = ["nodad"] if ":" in own else []
    for command in (
        ["ip", "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", str(parent)],
        # A bridge takes the lowest address and MTU of its ports, which must not be this one's.
        [*outside, "ip", "link", "set", port, "address", mac, "mtu", "65535"],
        [*outside, "ip", "link", "set", port, "master", bridge, "up"],
        ["ip", "address", "add", f"{own}/{length}", "dev", "eth0", *nodad],
        ["ip", "link", "set", "eth0", "up"],
        ["ip", *version, "route", "add", f"{address}/{length}", "dev", "eth0"],
    ):
        done = subprocess.run(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False
        )
        if done.returncode:
            raise SystemExit(f"{' '.join(command)}: {done.stdout.decode(errors='replace').strip()}")


def answers(address: str, port: int) -> bool:
    """Whether an ssh server answers."""
    try:
        with socket.create_connection((address, port), _CONNECT_S) as link:
            return link.recv(4) == b"SSH-"
    except OSError:
        return False


def _ssh(address: str, port: int, user: str, key: str, connect_s: float) -> "list[str]":
    # The machine is new: its host key is unknown, and nothing secret is sent to it.
    options = (
        *("BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "LogLevel=ERROR"),
        *("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"),
        *("PreferredAuthentications=publickey", f"ConnectTimeout={connect_s:.0f}"),
    )
    command = ["ssh", "-F", "none", "-T", "-i", key, "-p", str(port), "-l", user]
    for option in options:
        command += ["-o", option]
    return [*command, address]


def run_script(address: str, port: int, user: str, key: str, script: str) -> str:
    """Run a shell script as root on the machine; return its output, or why it has failed."""
    shell = 'if [ "$(id -u)" = 0 ]; then sh; else sudo -n sh; fi'
    for _ in range(2):
        try:
            done = subprocess.run(
                [*_ssh(address, port, user, key, _BUSY_S), shell],
                input=script.encode(),
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                timeout=SCRIPT_S,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return f"no answer within {SCRIPT_S:.0f} s"
        output = done.stdout.decode(errors="replace")
        # This is what cloud-init answers to the key of root.
        other = re.match('Please login as the user "([a-z_][a-z0-9_-]*)"', output)
        if not other:
            break
        user = other.group(1)
    if done.returncode:
        output = f"exit code {done.returncode}: {output} {done.stderr.decode(errors='replace')}"
    return output[-_MOST_OUTPUT:]


def log_in(address: str, port: int, user: str, key: str) -> str:
    """Log in with the key; return why that fails, or an empty text."""
    client = subprocess.Popen(
        [*_ssh(address, port, user, key, _CONNECT_S), f"echo {_WORD}"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    signal.alarm(int(_LOGIN_S))
    try:
        assert client.stdout is not None
        assert client.stderr is not None
        # Images of many vendors let the key of root in only to name the user to log in as.
        if client.stdout.readline():
            return ""
        lines = client.stderr.read().decode(errors="replace").strip().splitlines()
        return lines[-1] if lines else "ssh gives no reason"
    except TimeoutError:
        return f"no answer to the login within {_LOGIN_S:.0f} s"
    finally:
        signal.alarm(0)
        client.kill()
        client.wait()


def _knock(address: str, port: int) -> socket.socket:
    link = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    link.setblocking(False)
    link.connect_ex((address, port))
    return link


def _reaction(link: socket.socket, seconds: float) -> str:
    """Return ``answers`` for a connection, a reset or an ICMP error; else ``silent``."""
    return "answers" if select.select([], [link], [], seconds)[1] else "silent"


def probe(address: str, port: int, closed: int, control: int) -> "dict[str, str]":
    """Return what a port does that security groups close, and one that they open.

    Nothing listens on either, so the machine refuses a request that reaches it. The closed port is
    asked first: its answer would be there before those of the other port and of ssh.
    """
    with _knock(address, closed) as first:
        other = ""
        if control:
            with _knock(address, control) as second:
                other = _reaction(second, _PROBE_S)
        end = time.monotonic() + _LOGIN_S
        while not answers(address, port):
            if time.monotonic() > end:
                raise SystemExit("ssh no longer answers")
            time.sleep(_PAUSE_S)
        return {"closed": _reaction(first, _SILENCE_S), "control": other}


def _on_alarm(*_: Any) -> None:  # noqa: ANN401 - the handler of a signal
    raise TimeoutError


def _stop(*_: Any) -> None:  # noqa: ANN401
    raise SystemExit(1)


def main() -> None:
    """Do what the line of JSON says."""
    for signal_number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(signal_number, _stop)
    signal.signal(signal.SIGALRM, _on_alarm)
    wanted = json.loads(sys.stdin.readline())
    address = wanted["address"]
    port = wanted["port"]
    end = time.monotonic() + wanted["limit_s"]
    if wanted["bridge"]:
        join(wanted["bridge"], wanted["own"], address)
    while not answers(address, port):
        if time.monotonic() > end:
            return
        tell("waiting")
        time.sleep(_PAUSE_S)
    tell("answers")
    # The key is in memory, in a file without a name: nothing is left if this program is killed.
    memory = "/dev/shm" if os.path.isdir("/dev/shm") else None  # noqa: PTH112, S108
    with tempfile.TemporaryFile("w", dir=memory) as file:
        file.write(wanted["key"])
        file.flush()
        key = f"/proc/{os.getpid()}/fd/{file.fileno()}"
        while time.monotonic() < end:
            reason = log_in(address, port, wanted["user"], key)
            if not reason:
                tell("in")
                if wanted.get("closed"):
                    tell("probed", **probe(address, port, wanted["closed"], wanted["control"]))
                if wanted.get("script"):
                    output = run_script(address, port, wanted["user"], key, wanted["script"])
                    tell("ran", output=output)
                return
            tell("refused", reason=reason)
            time.sleep(_PAUSE_S)
