"""The controller's end of the workers' tunnel."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterable
from ipaddress import IPv4Network

from ...client import OneError
from ...wireguard import wg

#: Workers are told to stay for so long after Slurm's last answer.
TRUSTED_S = 300
_IP_FREEBIND = 15  # linux/in.h


class Tunnel:
    """A device of WireGuard, which takes from each peer only packets with its own address."""

    def __init__(self, device: str, subnet: str) -> None:
        self.device = device
        self.subnet = IPv4Network(subnet)

    def public_key(self) -> str:
        """Return that of the controller."""
        return wg("show", self.device, "public-key")

    def new_peer(self, taken: "Iterable[str]") -> "tuple[str, str, str]":
        """Return a private key, its public key, and a free address; the first is the controller."""
        closed = {*taken, str(self.subnet[1])}
        address = next((one for one in map(str, self.subnet.hosts()) if one not in closed), "")
        if not address:
            raise OneError(f"{self.subnet} has no free address")
        private = wg("genkey")
        return private, wg("pubkey", feed=private), address

    def admit(self, peers: "dict[str, str]") -> None:
        """Let just these public keys in, each with its address. The others' sessions go on."""
        lines = wg("show", self.device, "allowed-ips").splitlines()
        present = dict(line.split("\t", 1) for line in lines)
        changes = [["peer", key, "remove"] for key in present if key not in peers]
        changes += [
            ["peer", key, "allowed-ips", f"{address}/32"]
            for key, address in peers.items()
            if present.get(key) != f"{address}/32"
        ]
        for first in range(0, len(changes), 500):
            wg("set", self.device, *(word for one in changes[first : first + 500] for word in one))


class SignOfLife(threading.Thread):
    """Tells workers that the site still looks after them. Without that, they switch off."""

    def __init__(self, address: str, port: int, heard: "Callable[[], float]") -> None:
        super().__init__(daemon=True)
        self.heard = heard
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # Machines must be removed also while the tunnel is down.
        self.socket.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
        self.socket.bind((address, port))
        self.socket.listen(1024)

    def run(self) -> None:
        """Answer each connection with one line."""
        while True:
            with contextlib.suppress(OSError), self.socket.accept()[0] as worker:
                is_kept = time.monotonic() - self.heard() < TRUSTED_S
                worker.send(b"stay\n" if is_kept else b"lost\n")
