"""Machines in namespaces that run the roles' files for tunnels, with wireguard-go.

Each has its own network, processes, /etc and /run. ``router`` is between all of them.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path

from b2ct.verify.tunnels import PROBE_SCRIPT
from tests.support.doubles.remote_clouds import rendered, worker_files
from tests.support.network.vm_network import Namespaces, unit_commands

_START = """
mount -t tmpfs none /run; mkdir /run/upper /run/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
echo; exec sleep 900
"""
#: Gives each connection to a script, as a socket unit with Accept=yes does.
_INETD = """
import os, select, socket, subprocess, sys
servers = [socket.create_server(("", int(port))) for port in sys.argv[2:]]
if os.fork():
    sys.exit()
while True:
    link, (address, _) = select.select(servers, [], [])[0][0].accept()
    with link:
        variables = os.environ | {"REMOTE_ADDR": address}
        subprocess.Popen(["bash", "-c", sys.argv[1]], stdin=link, stdout=link, env=variables)
"""
_TUNNEL = """
from b2ct.node.programs.overflow.tunnel import SignOfLife, Tunnel
tunnel = Tunnel("b2ct-workers", "10.99.0.0/22")
"""


class Machines(Namespaces):
    def __enter__(self) -> Machines:
        self.add("router")
        self.sh("router", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, name: str) -> None:
        argv = ["unshare", "-nmp", "--mount-proc", "--kill-child", "sh", "-ec", _START]
        self._holders[name] = subprocess.Popen(argv, stdout=subprocess.PIPE)
        assert self._holders[name].stdout.readline()
        self.sh(name, "ip link set lo up")

    def sh(self, name: str, script: str, feed: str = "") -> str:
        argv = ["nsenter", f"-t{self.pid(name)}", "-n", "-m", "-p", "sh", "-euc", script]
        done = subprocess.run(argv, input=feed, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (script, done.stdout, done.stderr)
        return done.stdout.strip()

    def write(self, name: str, path: str, text: str) -> None:
        self.sh(name, f"install -D -m 600 /dev/stdin {path}", text)

    def join(self, name: str, address: str, into: str = "router", bridge: str = "") -> None:
        """Add a machine, whose gateway has the address 1 of its subnet."""
        gateway = address.rpartition(".")[0] + ".1"
        if not bridge:
            bridge = "lan" + address.split(".")[1]
            # Without a MAC of its own, it may take that of a new port, and ARP caches go stale.
            add = (
                f"ip link add {bridge} address 02:00:00:00:00:01 up type bridge;"
                f" ip address add {gateway}/24 dev {bridge}"
            )
            self.sh(into, f"ip link show {bridge} || {{ {add}; }}")
        self.add(name)
        self.plug(name, "eno1", into, bridge, f"{address}/24")
        self.sh(name, f"ip route add default via {gateway}")

    def serve(self, name: str, *ports: int, script: str = "echo $REMOTE_ADDR") -> None:
        argv = [sys.executable, "-c", _INETD, script, *map(str, ports)]
        self.sh(name, f"{shlex.join(argv)} >/dev/null 2>&1")

    def ask(self, name: str, address: str, port: int, limit_s: int = 60) -> str:
        """Return the first line of a server; nothing if it is not reached."""
        read = f"read -r line </dev/tcp/{address}/{port}; echo $line"
        return self.sh(name, f"timeout {limit_s} bash -c '{read}' || :")

    def trial(self, name: str, address: str, limit_s: int = 60) -> str:
        """Return the faults that `b2ct verify` finds."""
        return self.sh(name, f"{sys.executable} - {address} 4483 {limit_s}", PROBE_SCRIPT)

    def start(self, name: str, role: str, values: dict, unit: str, *files: str) -> None:
        for file in files:
            self.write(name, file, rendered(role, file, values))
        text = rendered(role, f"etc/systemd/system/{unit}.service", values)
        self.sh(name, unit_commands(text, "ExecStart"))

    def gateway(self, name: str, values: dict, key: str) -> None:
        self.sh(name, rendered("vm_network", "usr/libexec/b2ct/vm-network", values))
        self.start(name, "vm_network", values, "b2ct-vm-gateway", "/etc/b2ct/vm-gateway.nft")
        self.write(name, "/etc/wireguard/b2ct-sites.key", key)
        files = ("/etc/b2ct/tunnel-sites.nft", "/etc/wireguard/b2ct-sites.conf")
        self.start(name, "vpn", values, "b2ct-tunnel-sites", *files, "/etc/b2ct/vpn.json")

    def watch(self, name: str) -> str:
        """Do one round of b2ct-vpn, and return its problems."""
        code = (
            "from b2ct.node.programs.vpn import rounds, watch\n"
            "print(*watch(rounds.settings_of('vpn')))"
        )
        return self.sh(name, sys.executable, code)

    def controller(self, name: str, values: dict) -> None:
        self.write(name, "/etc/wireguard/b2ct-workers.key", self.sh(name, "wg genkey"))
        files = ("/etc/b2ct/tunnel-workers.nft", "/etc/wireguard/b2ct-workers.conf")
        self.start(name, "workers_vpn", values, "b2ct-tunnel-workers", *files)

    def overflow(self, name: str, code: str) -> str:
        """Run code of b2ct-overflow on the controller."""
        return self.sh(name, sys.executable, _TUNNEL + code)

    def worker(self, name: str, controller: str, values: dict, peers: dict) -> dict[str, str]:
        """Let a machine join the tunnel as one more of the peers, and return its files."""
        code = f"print(*tunnel.new_peer({[*peers.values()]}), tunnel.public_key())"
        key, public, address, other = self.overflow(controller, code).split()
        peers[public] = address
        self.overflow(controller, f"tunnel.admit({peers})")
        files = worker_files(values, KEY=key, ADDRESS=address, CONTROLLER_KEY=other)
        for path in ("/etc/wireguard/b2ct.conf", "/etc/b2ct/worker.nft"):
            self.write(name, path, files[path])
        self.sh(name, "wg-quick up b2ct")
        return files


ECHO = (Path(__file__).parents[3] / "roles/vpn/files/echo.sh").read_text()
