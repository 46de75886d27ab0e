"""Finds the network links over which this host talks to the other members of running clusters."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

#: Cluster services by process name (the kernel cuts it to 15 characters) and TCP port.
_TCP_SERVICES = {
    ("mariadbd", "4567"): "Galera",
    ("mysqld", "4567"): "Galera",
    ("garbd", "4567"): "Galera",
    ("corosync-qdevic", "5403"): "Corosync's arbitrator",
    ("corosync-qnetd", "5403"): "Corosync's arbitrator",
}


@dataclass(frozen=True)
class Link:
    """A working network link to a cluster peer.

    If the addresses and the device are unknown, they are empty: the service may use any device.
    """

    service: str
    peer: str = "its peers"
    local: str = ""
    remote: str = ""
    device: str = ""


def cluster_links(run: Callable[..., str]) -> list[Link]:
    """Return the links of all running clusters.

    :param run: returns a command's output, or nothing if it fails.
    """
    links = [*_corosync_links(run), *_heartbeat_links(run), *_tcp_links(run)]
    is_raft_server = re.search(
        r'^[^#\n]*\bSERVER_ID\s*=\s*"?\d', _read_if_exists("/etc/one/oned.conf"), re.M
    )
    if is_raft_server and run("systemctl", "is-active", "opennebula.service"):
        links.append(Link("OpenNebula's Raft"))
    return links


def _read_if_exists(path: str | Path) -> str:
    return Path(path).read_text(errors="replace") if Path(path).exists() else ""


def _link_via_route(
    run: Callable[..., str], service: str, peer: str, remote: str, *selectors: str
) -> Link:
    """Return the link to a peer, with the device and source address from ``ip route get``."""
    routes = json.loads(run("ip", "-json", "route", "get", remote, *selectors) or "[]")
    if not routes:
        return Link(service, peer)
    local = routes[0].get("from") or routes[0].get("prefsrc", "")
    return Link(service, peer, local, remote, routes[0]["dev"])


def _corosync_links(run: Callable[..., str]) -> Iterator[Link]:
    """Yield Corosync's connected knet links to each peer.

    If Corosync runs but reports no knet links, yield one link without addresses, which stands for
    any network device.
    """
    status = run("corosync-cfgtool", "-n")
    if "transport knet" not in status:
        if run("systemctl", "is-active", "corosync.service"):
            yield Link("Corosync")
        return
    for node in status.split("nodeid: ")[1:]:
        peer = f"node ID {node.split()[0]}"
        for local, remote in re.findall(r"\((\S+)->(\S+)\) enabled connected", node):
            yield _link_via_route(run, "Corosync", peer, remote, "from", local)


def _heartbeat_links(run: Callable[..., str]) -> Iterator[Link]:
    """Yield Heartbeat's working unicast links to each live peer.

    Where the links cannot be determined, yield one without addresses, which stands for any network
    device. A ``ucast`` line with this host's own address is skipped.
    """
    settings = _read_if_exists("/etc/ha.d/ha.cf")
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
            _link_via_route(run, "Heartbeat", peer, remote, "oif", device)
            for device, remote in re.findall(r"^ucast\s+(\S+)\s+(\S+)", settings, re.M)
            if run("cl_status", "hblinkstatus", peer, device)
        ]
        to_peer = [link for link in links if link.local != link.remote]
        yield from to_peer or [Link("Heartbeat", peer)]


def _tcp_links(run: Callable[..., str]) -> Iterator[Link]:
    """Yield the links of the services that keep a TCP connection to each peer."""
    resources = "".join(map(_read_if_exists, Path("/etc/drbd.d").glob("*.res")))
    drbd_endpoints = re.findall(r"\baddress\s+(?:ipv[46]\s+)?(\S+:\d+)\s*;", resources)
    sockets = run("ss", "--no-header", "--numeric", "--tcp", "--processes", "state", "established")
    for line in sockets.splitlines():
        endpoints = line.split()[2:4]
        ports = [endpoint.rpartition(":")[2] for endpoint in endpoints]
        services = [
            service
            for (process, port), service in _TCP_SERVICES.items()
            if port in ports and f'"{process}"' in line
        ]
        # DRBD's sockets belong to the kernel, and not to a process.
        if any(endpoint in drbd_endpoints for endpoint in endpoints):
            services.append("DRBD")
        for service in services:
            local, remote = map(_endpoint_address, endpoints)
            yield _link_via_route(run, service, remote, remote, "from", local)


def _endpoint_address(endpoint: str) -> str:
    """Return the address in ``192.0.2.1%eth0:80`` or ``[::ffff:192.0.2.1]:80``."""
    host = endpoint.rpartition(":")[0].partition("%")[0]
    return host.strip("[]").removeprefix("::ffff:")
