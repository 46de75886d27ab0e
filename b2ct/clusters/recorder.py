"""A test client that writes numbered records through the HA pair's virtual IP.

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
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs import drill_writer
from b2ct.text import debug

#: Runs on the active node, and refuses to write unless the volume is mounted.
_WRITER_PROGRAM: Final = script("drill_writer")
#: The relay prints this line to its standard error when sshd answers at the VIP.
_CONNECTED_MARKER: Final = "b2ct: the address answers\n"
#: A ProxyCommand for ssh that connects as soon as a node has the VIP.
_RELAY_PROGRAM: Final = script("drill_relay")
FOLDER: Final = drill_writer.FOLDER
_PROBE_TIMEOUT_S: Final = 3
_RECONNECT_PAUSE_S: Final = 0.5
#: ssh notices a dead connection after twice this time: before the other node takes over.
_KEEPALIVE_S: Final = 4
#: The relay ends a connection that was accepted and then sends nothing for this time.
_IDLE_TIMEOUT_S: Final = 4 * _KEEPALIVE_S
_SSH_PORT: Final = 22
#: The HostKeyAlias under which both nodes' host keys are accepted, whichever has the VIP.
_HOST_KEY_ALIAS: Final = "b2ct-pair"


class Recorder:
    """A client that writes records in a separate thread, and reconnects as often as necessary.

    ``acknowledged`` holds (number, time.time()) for each confirmed record. ``doubtful`` holds the
    numbers of records that were sent but never confirmed: they may or may not be stored.
    ``connect_times`` holds time.time() for each time that sshd answered at the VIP.
    """

    def __init__(
        self, nodes: PairNodes, login_node: str, file_name: str, pause_s: float = 0.05
    ) -> None:
        self._argv, self._sudo_input = _writer_command(nodes, login_node, file_name)
        self._pause_s = pause_s
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._reconnect_loop, daemon=True)
        self._process: subprocess.Popen[bytes] | None = None
        self.acknowledged: list[tuple[int, float]] = []
        self.doubtful: list[int] = []
        self.error = ""
        self.connections = 0
        self.connect_times: list[float] = []
        self._next_record_id = 1

    def __enter__(self) -> Recorder:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._kill_ssh()
        self._thread.join(timeout=15)

    def wait(self, count: int, limit_s: float) -> bool:
        """Wait until ``count`` more records are acknowledged; return False on timeout."""
        target_count = len(self.acknowledged) + count
        deadline = time.monotonic() + limit_s
        while time.monotonic() < deadline:
            if len(self.acknowledged) >= target_count:
                return True
            time.sleep(0.1)
        return False

    def _reconnect_loop(self) -> None:
        """Run one SSH session after another, until the recorder is stopped."""
        while not self._stop.is_set():
            with debug.timed("ssh", "virtual IP", "write test records"):
                self._run_session()
            self._stop.wait(_RECONNECT_PAUSE_S)

    def _run_session(self) -> None:
        """Start the remote writer over SSH, and write records until the connection ends."""
        process = subprocess.Popen(
            self._argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        self._process = process
        assert process.stdin and process.stdout and process.stderr
        stderr_lines: list[str] = []
        stderr_reader = threading.Thread(
            target=self._read_stderr, args=(process.stderr, stderr_lines), daemon=True
        )
        stderr_reader.start()
        try:
            if self._sudo_input:
                process.stdin.write(self._sudo_input)
                process.stdin.flush()
            if process.stdout.readline().strip() == b"ready":
                self.connections += 1
                self._write_records(process)
            else:
                stderr_reader.join(timeout=5)
                self.error = "".join(stderr_lines).strip()[-300:]
        except (OSError, ValueError):
            pass
        finally:
            self._kill_ssh()

    def _read_stderr(self, stream: IO[bytes], stderr_lines: list[str]) -> None:
        """Record the time when the VIP answers; collect ssh's other messages."""
        for line in stream:
            if line.decode(errors="replace") == _CONNECTED_MARKER:
                self.connect_times.append(time.time())
            else:
                stderr_lines.append(line.decode(errors="replace"))

    def _write_records(self, process: subprocess.Popen[bytes]) -> None:
        """Send numbered records until one is not acknowledged, or the recorder is stopped.

        The writer on the node echoes a record's number once it is on disk. Until then, the record
        counts as ``doubtful``.
        """
        assert process.stdin and process.stdout
        while not self._stop.is_set():
            record_id = self._next_record_id
            self._next_record_id = self._next_record_id + 1
            self.doubtful.append(record_id)
            process.stdin.write(f"{record_id}\n".encode())
            process.stdin.flush()
            if process.stdout.readline().strip() != str(record_id).encode():
                return
            self.acknowledged.append((record_id, time.time()))
            self.doubtful.remove(record_id)
            self._stop.wait(self._pause_s)

    def _kill_ssh(self) -> None:
        process = self._process
        if process is None:
            return
        with contextlib.suppress(OSError):
            process.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=10)


def _writer_command(
    nodes: PairNodes, login_node: str, file_name: str
) -> tuple[list[str], bytes | None]:
    """Return (ssh command, stdin for sudo) to run the drill's record writer through the VIP.

    ssh connects through a relay, which retries until a node has the VIP. The relay runs on the
    workstation if that reaches the VIP, and otherwise on ``login_node``.
    """
    node_connection = nodes.connections[login_node]
    if node_connection.local:
        raise B2ctError(
            "a drill cannot run on a node of the HA pair",
            "run it from another host, over ssh",
        )
    mount = next(iter(nodes.mounts.values()))
    address = str(nodes.pair.address.ip)
    port = _vip_ssh_port(nodes)
    relay_args = ["-c", _RELAY_PROGRAM, address, str(port), str(_IDLE_TIMEOUT_S), _CONNECTED_MARKER]
    if _ssh_answers(address, port):
        proxy = [sys.executable, *relay_args]
    else:
        proxy = _jump_command(node_connection, nodes.sockets, shlex.join(["python3", *relay_args]))
    # These override the options for a node's own address and host key.
    overrides = [
        "ControlMaster=no",
        "ControlPath=none",
        f"HostName={address}",
        f"Port={port}",
        f"HostKeyAlias={_HOST_KEY_ALIAS}",
        "StrictHostKeyChecking=yes",
        f"UserKnownHostsFile={_write_known_hosts(nodes)}",
        f"ServerAliveInterval={_KEEPALIVE_S}",
        "ServerAliveCountMax=2",
        "ConnectTimeout=0",  # the relay waits until a node has the VIP
        f"ProxyCommand={shlex.join(proxy)}".replace("%", "%%"),
    ]
    options = []
    for option in overrides:
        options += ["-o", option]
    vip_connection = dataclasses.replace(
        node_connection, address=address, port=port, options=(*options, *node_connection.options)
    )
    program = shlex.join(["python3", "-c", _WRITER_PROGRAM, mount, file_name])
    argv, sudo_input = NodeBackend(vip_connection, nodes.sockets, 0).call_reader(program)
    # ssh takes the first value of an option: ours come before the shared connection's.
    return [argv[0], *options, *argv[1:]], sudo_input


def _vip_ssh_port(nodes: PairNodes) -> int:
    """Return the SSH port at the VIP: the nodes' common port, or 22 if they differ."""
    ports = {connection.port for connection in nodes.connections.values()}
    return (ports.pop() or _SSH_PORT) if len(ports) == 1 else _SSH_PORT


def _write_known_hosts(nodes: PairNodes) -> Path:
    """Write a known_hosts file that accepts both nodes' host keys for the VIP; return it."""
    results = nodes.run_each(dict.fromkeys(nodes.names, "cat /etc/ssh/ssh_host_*_key.pub"))
    lines = []
    for name, result in results.items():
        if result.code != 0:
            raise B2ctError(f"cannot read the host keys of {name}: {result.reason}")
        lines += [
            f"{_HOST_KEY_ALIAS} {' '.join(key.split()[:2])}" for key in result.text.splitlines()
        ]
    file = nodes.sockets / "known_hosts"
    file.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return file


def _ssh_answers(address: str, port: int) -> bool:
    """Return whether an SSH banner arrives from an address and port.

    In some networks, an accepted TCP connection alone does not prove that sshd is there.
    """
    with (
        contextlib.suppress(OSError),
        socket.create_connection((address, port), _PROBE_TIMEOUT_S) as sock,
    ):
        return sock.recv(4) == b"SSH-"
    return False


def _jump_command(connection: Connection, sockets: Path, command: str) -> list[str]:
    """Return an ssh command that runs a command on a node, without sudo.

    It serves admins who cannot reach the VIP directly. It reuses the shared connection if one
    exists, because a drill makes many attempts.
    """
    unprivileged = dataclasses.replace(connection, become=False)
    argv = NodeBackend(unprivileged, sockets, 0).call(command)[0]
    return [argv[0], "-o", "ControlMaster=no", *argv[1:]]
