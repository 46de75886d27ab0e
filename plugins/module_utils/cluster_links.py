"""Finds the network links over which this host talks to the other members of running clusters."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

#: By the kernel's process name, which has 15 characters at most, and the TCP port.
_TCP_SERVICES = {
    ("mariadbd", "4567"): "Galera",
    ("mysqld", "4567"): "Galera",
    ("garbd", "4567"): "Galera",
    ("corosync-qdevic", "5403"): "Corosync's arbitrator",
    ("corosync-qnetd", "5403"): "Corosync's arbitrator",
}


@dataclass(frozen=True)
class Link:
    """A working link to one peer. Without addresses, the service may use any device."""

    service: str
    peer: str = "its peers"
    local: str = ""
    remote: str = ""
    device: str = ""


def cluster_links(run: Callable[..., str]) -> list[Link]:
    """Return the links of all running clusters.

    :param run: returns a command's output, or nothing if it fails.
    """
    links = [*_corosync(run), *_heartbeat(run), *_connections(run)]
    is_raft_server = re.search(r'^[^#\n]*\bSERVER_ID\s*=\s*"?\d', _read("/etc/one/oned.conf"), re.M)
    if is_raft_server and run("systemctl", "is-active", "opennebula.service"):
        links.append(Link("OpenNebula's Raft"))
    return links


def _read(path: str | Path) -> str:
    return Path(path).read_text(errors="replace") if Path(path).exists() else ""


def _routed(run: Callable[..., str], service: str, peer: str, remote: str, *source: str) -> Link:
    routes = json.loads(run("ip", "-json", "route", "get", remote, *source) or "[]")
    if not routes:
        return Link(service, peer)
    local = routes[0].get("from") or routes[0].get("prefsrc", "")
    return Link(service, peer, local, remote, routes[0]["dev"])


def _corosync(run: Callable[..., str]) -> Iterator[Link]:
    status = run("corosync-cfgtool", "-n")
    if "transport knet" not in status:
        if run("systemctl", "is-active", "corosync.service"):
            yield Link("Corosync")
        return
    for node in status.split("nodeid: ")[1:]:
        peer = f"node ID {node.split()[0]}"
        for local, remote in re.findall(r"\((\S+)->(\S+)\) enabled connected", node):
            yield _routed(run, "Corosync", peer, remote, "from", local)


def _heartbeat(run: Callable[..., str]) -> Iterator[Link]:
    settings = _read("/etc/ha.d/ha.cf")
    if not settings or not run("systemctl", "is-active", "heartbeat.service"):
        return
    nodes = run("cl_status", "listnodes", "-n").split()
    if not nodes:
        yield Link("Heartbeat")
    for peer in nodes:
        # nodestatus fails for a node that is dead or stopped.
        if peer == os.uname().nodename.lower() or not run("cl_status", "nodestatus", peer):
            continue
        links = [
            _routed(run, "Heartbeat", peer, remote, "oif", device)
            for device, remote in re.findall(r"^ucast\s+(\S+)\s+(\S+)", settings, re.M)
            if run("cl_status", "hblinkstatus", peer, device)
        ]
        to_peer = [link for link in links if link.local != link.remote]
        yield from to_peer or [Link("Heartbeat", peer)]


def _connections(run: Callable[..., str]) -> Iterator[Link]:
    """Yield the links of the services that keep a TCP connection to each peer."""
    resources = "".join(map(_read, Path("/etc/drbd.d").glob("*.res")))
    drbd_ends = re.findall(r"\baddress\s+(?:ipv[46]\s+)?(\S+:\d+)\s*;", resources)
    sockets = run("ss", "--no-header", "--numeric", "--tcp", "--processes", "state", "established")
    for line in sockets.splitlines():
        ends = line.split()[2:4]
        ports = [end.rpartition(":")[2] for end in ends]
        services = [
            service
            for (process, port), service in _TCP_SERVICES.items()
            if port in ports and f'"{process}"' in line
        ]
        # DRBD's sockets belong to the kernel, and not to a process.
        if any(end in drbd_ends for end in ends):
            services.append("DRBD")
        for service in services:
            local, remote = map(_address, ends)
            yield _routed(run, service, remote, remote, "from", local)


def _address(end: str) -> str:
    """Return the address in ``192.0.2.1%eth0:80`` or ``[::ffff:192.0.2.1]:80``."""
    host = end.rpartition(":")[0].partition("%")[0]
    return host.strip("[]").removeprefix("::ffff:")
