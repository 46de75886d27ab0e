"""A test client that writes numbered records through the pair's service address.

A record is acknowledged when it is synced to the replicated volume of the active node. After a
failover the other node must have all acknowledged records.
"""

from __future__ import annotations

import contextlib
import dataclasses
import shlex
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import IO, Final

from b2ct.clusters.pair_nodes import PairNodes
from b2ct.errors import B2ctError
from b2ct.node.packing import script
from b2ct.node.programs import drill_writer
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.text import debug

#: Runs on the active node, and refuses to write unless the volume is mounted.
_PROGRAM: Final = script("drill_writer")
#: The relay prints this to its standard error when ssh answers at the address.
_ANSWERS: Final = "b2ct: the address answers\n"
#: A ProxyCommand for ssh that connects as soon as a node has the address.
_RELAY: Final = script("drill_relay")
FOLDER: Final = drill_writer.FOLDER
_REACH_S: Final = 3
_AGAIN_S: Final = 0.5
#: ssh notices a dead connection after twice this time: before the other node takes over.
_ALIVE_S: Final = 4
#: The relay ends a connection that was accepted and then sends nothing for this time.
_SILENCE_S: Final = 4 * _ALIVE_S
_SSH_PORT: Final = 22
#: The name for the host keys of both nodes, whichever of them has the address.
_ALIAS: Final = "b2ct-pair"


class Recorder:
    """Write records in a separate thread, and reconnect as often as necessary.

    ``acknowledged`` holds (number, time.time()) of each record; ``doubtful`` are those that were
    sent and whose answer never came: they may be there or not. ``answered`` holds time.time() of
    each connection that ssh took up behind the address.
    """

    def __init__(self, nodes: PairNodes, through: str, name: str, pause_s: float = 0.05) -> None:
        self._argv, self._typed = _call(nodes, through, name)
        self._pause_s = pause_s
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._process: subprocess.Popen[bytes] | None = None
        self.acknowledged: list[tuple[int, float]] = []
        self.doubtful: list[int] = []
        self.error = ""
        self.connections = 0
        self.answered: list[float] = []
        self._next = 1

    def __enter__(self) -> Recorder:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._end()
        self._thread.join(timeout=15)

    def wait(self, count: int, limit_s: float) -> bool:
        """Wait until ``count`` more records are acknowledged; return whether they are."""
        total = len(self.acknowledged) + count
        end = time.monotonic() + limit_s
        while time.monotonic() < end:
            if len(self.acknowledged) >= total:
                return True
            time.sleep(0.1)
        return False

    def _work(self) -> None:
        while not self._stop.is_set():
            with debug.timed("ssh", "virtual IP", "write test records"):
                self._connect()
            self._stop.wait(_AGAIN_S)

    def _connect(self) -> None:
        process = subprocess.Popen(
            self._argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        self._process = process
        assert process.stdin and process.stdout and process.stderr
        words: list[str] = []
        listener = threading.Thread(target=self._listen, args=(process.stderr, words), daemon=True)
        listener.start()
        try:
            if self._typed:
                process.stdin.write(self._typed)
                process.stdin.flush()
            if process.stdout.readline().strip() == b"ready":
                self.connections += 1
                self._write(process)
            else:
                listener.join(timeout=5)
                self.error = "".join(words).strip()[-300:]
        except (OSError, ValueError):
            pass
        finally:
            self._end()

    def _listen(self, stream: IO[bytes], words: list[str]) -> None:
        """Note when the address answers; keep ssh's other messages."""
        for line in stream:
            if line.decode(errors="replace") == _ANSWERS:
                self.answered.append(time.time())
            else:
                words.append(line.decode(errors="replace"))

    def _write(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin and process.stdout
        while not self._stop.is_set():
            number = self._next
            self._next = self._next + 1
            self.doubtful.append(number)
            process.stdin.write(f"{number}\n".encode())
            process.stdin.flush()
            if process.stdout.readline().strip() != str(number).encode():
                return
            self.acknowledged.append((number, time.time()))
            self.doubtful.remove(number)
            self._stop.wait(self._pause_s)

    def _end(self) -> None:
        process = self._process
        if process is None:
            return
        with contextlib.suppress(OSError):
            process.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=10)


def _call(nodes: PairNodes, through: str, name: str) -> tuple[list[str], bytes | None]:
    """Return the ssh command that writes through the address, and the input for sudo."""
    own = nodes.connections[through]
    if own.local:
        raise B2ctError(
            "a drill cannot run on a node of the HA pair",
            "run it from another host, over ssh",
        )
    mount = next(iter(nodes.mounts.values()))
    address = str(nodes.pair.address.ip)
    port = _port(nodes)
    options = [
        *("-o", "ControlMaster=no", "-o", "ControlPath=none"),
        # These come first: they override the options for a node's own address and host key.
        *("-o", f"HostName={address}", "-o", f"Port={port}", "-o", f"HostKeyAlias={_ALIAS}"),
        *("-o", "StrictHostKeyChecking=yes", "-o", f"UserKnownHostsFile={_keys(nodes)}"),
        *("-o", f"ServerAliveInterval={_ALIVE_S}", "-o", "ServerAliveCountMax=2"),
        # The relay waits until the address is there.
        *("-o", "ConnectTimeout=0"),
    ]
    relay = ["-c", _RELAY, address, str(port), str(_SILENCE_S), _ANSWERS]
    if _reachable(address, port):
        proxy = [sys.executable, *relay]
    else:
        proxy = _through(own, nodes.sockets, shlex.join(["python3", *relay]))
    options += ["-o", f"ProxyCommand={shlex.join(proxy)}".replace("%", "%%")]
    moving = dataclasses.replace(own, address=address, port=port, options=(*options, *own.options))
    program = shlex.join(["python3", "-c", _PROGRAM, mount, name])
    remote, typed = NodeBackend(moving, nodes.sockets, 0).call_reader(program)
    # ssh takes the first value of an option: ours come before the shared connection's.
    return [remote[0], *options, *remote[1:]], typed


def _port(nodes: PairNodes) -> int:
    """Return the ssh port at the service address; 22 if the nodes have different ones."""
    ports = {one.port for one in nodes.connections.values()}
    return (ports.pop() or _SSH_PORT) if len(ports) == 1 else _SSH_PORT


def _keys(nodes: PairNodes) -> Path:
    """Write a known_hosts file with the host keys of both nodes for the address."""
    found = nodes.run_each(dict.fromkeys(nodes.names, "cat /etc/ssh/ssh_host_*_key.pub"))
    lines = []
    for name, answer in found.items():
        if answer.code != 0:
            raise B2ctError(f"cannot read the host keys of {name}: {answer.reason}")
        lines += [f"{_ALIAS} {' '.join(key.split()[:2])}" for key in answer.text.splitlines()]
    file = nodes.sockets / "known_hosts"
    file.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return file


def _reachable(address: str, port: int) -> bool:
    """Whether ssh answers there; a connection alone proves nothing in some networks."""
    with (
        contextlib.suppress(OSError),
        socket.create_connection((address, port), _REACH_S) as link,
    ):
        return link.recv(4) == b"SSH-"
    return False


def _through(connection: Connection, sockets: Path, command: str) -> list[str]:
    """Return an ssh command that runs a command on a node.

    It is for admins who cannot reach the service address themselves. It uses the existing shared
    connection if there is one, because a drill makes many attempts.
    """
    plain = dataclasses.replace(connection, become=False)
    words = NodeBackend(plain, sockets, 0).call(command)[0]
    return [words[0], "-o", "ControlMaster=no", *words[1:]]
