"""Hosts in namespaces that run the roles' VPN files, with wireguard-go.

Each host has its own network, processes, /etc and /run. The host ``router`` connects them all.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path

from b2ct.verify.tunnels import PROBE_SCRIPT
from tests.support.doubles.remote_clouds import render_role_file, worker_files
from tests.support.network.vm_network import Namespaces, unit_commands

_HOST_INIT = """
mount -t tmpfs none /run; mkdir /run/upper /run/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
echo; exec sleep 900
"""
#: Passes each connection to a script, like a socket unit with Accept=yes.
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
_TUNNEL_PRELUDE = """
from b2ct.shared.node.programs.overflow.tunnel import Keepalive, Tunnel
tunnel = Tunnel("b2ct-workers", "10.99.0.0/22")
"""


class VpnHosts(Namespaces):
    """Named hosts in namespaces, connected by the host ``router``; use it in a ``with``."""

    def __enter__(self) -> VpnHosts:
        self.add("router")
        self.sh("router", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, name: str) -> None:
        """Create a host: new network, mount and PID namespaces with a private /etc and /run."""
        argv = ["unshare", "-nmp", "--mount-proc", "--kill-child", "sh", "-ec", _HOST_INIT]
        self._holders[name] = subprocess.Popen(argv, stdout=subprocess.PIPE)
        assert self._holders[name].stdout.readline()
        self.sh(name, "ip link set lo up")

    def sh(self, name: str, script: str, stdin: str = "") -> str:
        """Run a shell script on a host, assert that it succeeds, and return its output."""
        argv = ["nsenter", f"-t{self.pid(name)}", "-n", "-m", "-p", "sh", "-euc", script]
        result = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        assert result.returncode == 0, (script, result.stdout, result.stderr)
        return result.stdout.strip()

    def write(self, name: str, path: str, text: str) -> None:
        self.sh(name, f"install -D -m 600 /dev/stdin {path}", text)

    def join(self, name: str, address: str, bridge_host: str = "router", bridge: str = "") -> None:
        """Add a host on a /24 behind ``bridge_host``; its gateway is the subnet's address .1.

        Without ``bridge``, the bridge is named after the address's second octet, and is created
        with the gateway address if it is missing.
        """
        gateway = address.rpartition(".")[0] + ".1"
        if not bridge:
            bridge = "lan" + address.split(".")[1]
            # Without a fixed MAC, the bridge may adopt that of a new port, and ARP caches go stale.
            create_bridge = (
                f"ip link add {bridge} address 02:00:00:00:00:01 up type bridge;"
                f" ip address add {gateway}/24 dev {bridge}"
            )
            self.sh(bridge_host, f"ip link show {bridge} || {{ {create_bridge}; }}")
        self.add(name)
        self.plug(name, "eno1", bridge_host, bridge, f"{address}/24")
        self.sh(name, f"ip route add default via {gateway}")

    def serve(self, name: str, *ports: int, script: str = "echo $REMOTE_ADDR") -> None:
        """Start a TCP server on a host that runs ``script`` for each connection."""
        argv = [sys.executable, "-c", _INETD, script, *map(str, ports)]
        self.sh(name, f"{shlex.join(argv)} >/dev/null 2>&1")

    def read_reply(self, name: str, address: str, port: int, limit_s: int = 60) -> str:
        """Connect from a host to a server; return its first line, or "" if it is unreachable."""
        read_line = f"read -r line </dev/tcp/{address}/{port}; echo $line"
        return self.sh(name, f"timeout {limit_s} bash -c '{read_line}' || :")

    def verify_tunnel(self, name: str, address: str, limit_s: int = 60) -> str:
        """Run the tunnel check of `b2ct verify` on a host, and return the faults it prints.

        The check connects to the VPN's echo service, on port 4483 of ``address``.
        """
        return self.sh(name, f"{sys.executable} - {address} 4483 {limit_s}", PROBE_SCRIPT)

    def start(self, name: str, role: str, values: dict, unit: str, *files: str) -> None:
        """Render a role's files on a host, and run the ExecStart commands of its unit."""
        for file in files:
            self.write(name, file, render_role_file(role, file, values))
        unit_text = render_role_file(role, f"etc/systemd/system/{unit}.service", values)
        self.sh(name, unit_commands(unit_text, "ExecStart"))

    def gateway(self, name: str, values: dict, private_key: str) -> None:
        """Start the VM network gateway and the site-to-site VPN on a host."""
        self.sh(name, render_role_file("vm_network", "usr/libexec/b2ct/vm-network", values))
        self.start(name, "vm_network", values, "b2ct-vm-gateway", "/etc/b2ct/vm-gateway.nft")
        self.write(name, "/etc/wireguard/b2ct-sites.key", private_key)
        files = ("/etc/b2ct/tunnel-sites.nft", "/etc/wireguard/b2ct-sites.conf")
        self.start(name, "vpn", values, "b2ct-tunnel-sites", *files, "/etc/b2ct/vpn.json")

    def watch(self, name: str) -> str:
        """Run a single round of b2ct-vpn on a host, and return the problems that it prints."""
        code = (
            "from b2ct.shared.node.programs.vpn import rounds, watch\n"
            "print(*watch(rounds.settings_of('vpn')))"
        )
        return self.sh(name, sys.executable, code)

    def controller(self, name: str, values: dict) -> None:
        """Start the workers' VPN on a host, with a new private key."""
        self.write(name, "/etc/wireguard/b2ct-workers.key", self.sh(name, "wg genkey"))
        files = ("/etc/b2ct/tunnel-workers.nft", "/etc/wireguard/b2ct-workers.conf")
        self.start(name, "workers_vpn", values, "b2ct-tunnel-workers", *files)

    def run_scaler_code(self, name: str, code: str) -> str:
        """Run Python code on the controller, with the workers' VPN object as ``tunnel``."""
        return self.sh(name, sys.executable, _TUNNEL_PRELUDE + code)

    def join_as_worker(
        self, name: str, controller: str, values: dict, peers: dict
    ) -> dict[str, str]:
        """Connect a host to the workers' VPN as a remote worker; return its cloud-init files.

        The host ``controller`` generates the worker's keys and address, and admits it. ``peers``
        maps the admitted public keys to their addresses, and is updated in place. ``values`` are
        the role variables.
        """
        code = f"print(*tunnel.new_peer({[*peers.values()]}), tunnel.public_key())"
        private_key, public_key, address, controller_key = self.run_scaler_code(
            controller, code
        ).split()
        peers[public_key] = address
        self.run_scaler_code(controller, f"tunnel.admit({peers})")
        files = worker_files(
            values, KEY=private_key, ADDRESS=address, CONTROLLER_KEY=controller_key
        )
        for path in ("/etc/wireguard/b2ct.conf", "/etc/b2ct/worker.nft"):
            self.write(name, path, files[path])
        self.sh(name, "wg-quick up b2ct")
        return files


ECHO_SCRIPT = (Path(__file__).parents[3] / "roles/vpn/files/echo.sh").read_text()
