"""Find out which of the ports that listen on the nodes a VM can reach."""

from __future__ import annotations

import json

from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import run, run_on

#: The container ``packages`` is the site's time server. It shows that a datagram is noticed.
TIME_SERVER = "packages"
NODES = ("control1", "node1", "node2")
#: What the handbook lists for a site without a cache.
PORTS_FOR_VMS = {("control1", "tcp", 80), ("control1", "tcp", 443), (TIME_SERVER, "udp", 123)}
_MARKER = "b2ct-marker"
#: Runs after the node's firewall, and notes the port of each TFTP request for the marker.
_WITNESS = f"""
table inet witness {{
    set ports {{ type inet_service; flags dynamic; }}
    chain input {{
        type filter hook input priority 1000
        meta l4proto udp @th,80,{len(_MARKER) * 8} 0x{_MARKER.encode().hex()} \\
            add @ports {{ udp dport }}
    }}
}}
"""


def _namespace(node: str, kind: str) -> str:
    pid = run("podman", "inspect", "--format={{.State.Pid}}", node).strip()
    return f"/proc/{pid}/ns/{kind}"


def _nft(node: str, command: str) -> str:
    """Run the front-end's nft in a container's network; an older one crashes on its rules."""
    namespaces = (f"--mount={_namespace(NODES[0], 'mnt')}", f"--net={_namespace(node, 'net')}")
    return run("nsenter", *namespaces, "nft", "--json", command)


def _addresses(node: str) -> str:
    """Return all IPv4 addresses of a node, apart from the loopback's."""
    lines = run_on(node, "ip -4 -oneline address show scope global").splitlines()
    return " ".join(line.split()[3].partition("/")[0] for line in lines)


def _listening_ports(node: str, protocol: str) -> str:
    sockets = run_on(node, f"ss --no-header --listening --numeric --{protocol}").splitlines()
    return " ".join({line.split()[3].rpartition(":")[2] for line in sockets})


def _try_each_port(guest: Guest, node: str, protocol: str, command: str) -> str:
    """Run a command in the guest for each ``$address`` and ``$port``, and return the output."""
    loops = f"for address in {_addresses(node)}; do for port in {_listening_ports(node, protocol)}"
    result = guest.ssh(f"{loops}; do ({command}) & done; done; wait")
    assert result.returncode == 0, result.stderr
    return result.stdout


def _reached_by_tcp(guest: Guest, node: str) -> set[int]:
    knock = "timeout 20 nc $address $port -e true && echo $port"
    return set(map(int, _try_each_port(guest, node, "tcp", knock).split()))


def _reached_by_udp(guest: Guest, node: str) -> set[int]:
    _nft(node, _WITNESS)
    try:
        _try_each_port(guest, node, "udp", f"timeout 10 tftp -g -r {_MARKER} $address $port")
        listing = json.loads(_nft(node, "list set inet witness ports"))
    finally:
        _nft(node, "delete table inet witness")
    return set(listing["nftables"][-1]["set"].get("elem", ()))


def reached_ports(guest: Guest) -> set[tuple[str, str, int]]:
    """Return the host, protocol and number of each listening port that the guest reaches."""
    reached = {(TIME_SERVER, "udp", port) for port in _reached_by_udp(guest, TIME_SERVER)}
    for node in NODES:
        assert "22" in _listening_ports(node, "tcp").split()
        reached.update((node, "tcp", port) for port in _reached_by_tcp(guest, node))
        reached.update((node, "udp", port) for port in _reached_by_udp(guest, node))
    return reached
