"""The controller's end of the WireGuard VPN for remote workers."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterable
from ipaddress import IPv4Network

from ...client import OneError
from ...wireguard import wg

#: Workers are told to stay for this long after Slurm last answered.
TRUSTED_S = 300
_IP_FREEBIND = 15  # linux/in.h


class Tunnel:
    """A WireGuard device, which accepts from each peer only packets from that peer's address."""

    def __init__(self, device: str, subnet: str) -> None:
        self.device = device
        self.subnet = IPv4Network(subnet)

    def public_key(self) -> str:
        """Return the controller's public WireGuard key."""
        return wg("show", self.device, "public-key")

    def new_peer(self, used_addresses: "Iterable[str]") -> "tuple[str, str, str]":
        """Return (private key, public key, free address) for a new worker.

        The subnet's first address is the controller's.
        """
        reserved = {*used_addresses, str(self.subnet[1])}
        address = next(
            (candidate for candidate in map(str, self.subnet.hosts()) if candidate not in reserved),
            "",
        )
        if not address:
            raise OneError(f"{self.subnet} has no free address")
        private_key = wg("genkey")
        return private_key, wg("pubkey", stdin=private_key), address

    def admit(self, peers: "dict[str, str]") -> None:
        """Make the WireGuard device's peers exactly ``peers``, addresses by public key.

        Only the differences are applied, so the sessions of unchanged peers continue.
        """
        lines = wg("show", self.device, "allowed-ips").splitlines()
        present = dict(line.split("\t", 1) for line in lines)
        changes = [["peer", key, "remove"] for key in present if key not in peers]
        changes += [
            ["peer", key, "allowed-ips", f"{address}/32"]
            for key, address in peers.items()
            if present.get(key) != f"{address}/32"
        ]
        for offset in range(0, len(changes), 500):
            wg(
                "set",
                self.device,
                *(argument for change in changes[offset : offset + 500] for argument in change),
            )


class Keepalive(threading.Thread):
    """A TCP server that tells workers whether to stay. Without its answer, they power off."""

    def __init__(self, address: str, port: int, slurm_seen_at: "Callable[[], float]") -> None:
        super().__init__(daemon=True)
        self.slurm_seen_at = slurm_seen_at
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # Bind even while the VPN is down, because VMs must still be removed then.
        self.socket.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
        self.socket.bind((address, port))
        self.socket.listen(1024)

    def run(self) -> None:
        """Answer each connection with ``stay`` if Slurm answered recently, else ``lost``."""
        while True:
            with contextlib.suppress(OSError), self.socket.accept()[0] as worker:
                is_slurm_up = time.monotonic() - self.slurm_seen_at() < TRUSTED_S
                worker.send(b"stay\n" if is_slurm_up else b"lost\n")
