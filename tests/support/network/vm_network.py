"""A network of VMs with NAT, in namespaces."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import jinja2
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE

ROLE = Path(__file__).parents[3] / "roles/vm_network"
NETWORK = """\
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/22
      gateway: 10.213.0.1
      vm_ranges: [{first: 10.213.0.10, last: 10.213.3.254}]
"""
BOX_WITH_NICS = "  box:\n    nics: [eno1, ens1f0, ens1f1]\n"
SITE = BASE.replace("install:\n", f"{NETWORK}install:\n").replace("  box:\n", BOX_WITH_NICS) + (
    "  node2:\n    roles: [hypervisor]\n    hardware: box\n    serial: SN0003\n"
    "    addresses: {service: 10.20.0.22}\n"
    "  cache1:\n    roles: [cache]\n    hardware: box\n    serial: SN0004\n"
    "    addresses: {service: 10.20.0.31}\n"
)


def variables_by_node(folder: Path, site_text: str = SITE) -> dict[str, dict[str, Any]]:
    """Return the role's variables on each node, with its defaults."""
    (folder / "site.yml").write_text(site_text)
    defaults = yaml.safe_load((ROLE / "defaults/main.yml").read_text())
    hosts = inventory(load_site(folder / "site.yml")).host_variables
    return {name: {**defaults, **values} for name, values in hosts.items()}


def render_template(name: str, values: dict[str, Any]) -> str:
    """Render a template of the ``vm_network`` role with these variables."""
    environment = jinja2.Environment(
        trim_blocks=True, undefined=jinja2.StrictUndefined, keep_trailing_newline=True
    )
    environment.filters |= {
        "comment": lambda text: f"# {text}",
        "difference": lambda left, right: [value for value in left if value not in right],
    }
    text = (ROLE / "templates" / f"{name}.j2").read_text()
    return environment.from_string(text).render(ansible_managed="managed", **values)


class Namespaces:
    """Named network namespaces that last until ``close``. ``lan`` holds the site's switch."""

    def __init__(self) -> None:
        self._holders: dict[str, subprocess.Popen[bytes]] = {}

    def add(self, name: str) -> None:
        """Create a network namespace, kept alive by a sleeping process."""
        holder = subprocess.Popen(
            ["unshare", "--net", "--kill-child", "--fork", "sh", "-c", "echo; exec sleep 900"],
            stdout=subprocess.PIPE,
        )
        assert holder.stdout is not None
        holder.stdout.readline()
        self._holders[name] = holder
        self.run(name, "ip link set lo up")

    def plug(
        self, name: str, nic: str, bridge_namespace: str, bridge: str, *addresses: str
    ) -> None:
        """Connect a namespace to a bridge in another namespace, with a veth pair.

        ``nic`` is the namespace's end, and gets ``addresses``. The name of the bridge's end is cut
        to Linux's limit of 15 characters.
        """
        port = f"{name}-{nic}"[:15]
        netns_path = f"/proc/{self.pid(name)}/ns/net"
        self.run(
            bridge_namespace, f"ip link add {port} type veth peer name {nic} netns {self.pid(name)}"
        )
        assert Path(netns_path).exists()
        self.run(bridge_namespace, f"ip link set {port} master {bridge} up")
        self.run(name, f"ip link set {nic} up")
        for address in addresses:
            self.run(name, f"ip address add {address} dev {nic}")

    def pid(self, name: str) -> int:
        """Return the PID of the process that keeps a namespace alive."""
        (child,) = (
            Path(f"/proc/{self._holders[name].pid}/task/{self._holders[name].pid}/children")
            .read_text()
            .split()
        )
        return int(child)

    def run(self, name: str, script: str, *, check: bool = True) -> str:
        """Run a shell script in a namespace, and return its output."""
        result = subprocess.run(
            ["nsenter", f"--net=/proc/{self.pid(name)}/ns/net", "sh", "-euc", script],
            capture_output=True,
            text=True,
            check=False,
        )
        assert not check or result.returncode == 0, (script, result.stdout, result.stderr)
        return result.stdout.strip()

    def close(self) -> None:
        for holder in self._holders.values():
            holder.kill()
            holder.wait()


def unit_commands(unit_text: str, key: str) -> str:
    """Return a systemd unit's commands for a key such as ExecStart, as a shell script.

    As in systemd, a command that starts with ``-`` may fail.
    """
    lines = [
        line.partition("=")[2] for line in unit_text.splitlines() if line.startswith(f"{key}=")
    ]
    return "\n".join(f"{line[1:]} || true" if line[0] == "-" else line for line in lines)


def start_gateway(namespaces: Namespaces, folder: Path, values: dict[str, Any]) -> None:
    """Run the start commands of b2ct-vm-gateway.service in the namespace control1."""
    rules = folder / "vm-gateway.nft"
    rules.write_text(render_template("etc/b2ct/vm-gateway.nft", values))
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", values)
    commands = unit_commands(unit, "ExecStart").replace("/etc/b2ct/vm-gateway.nft", str(rules))
    namespaces.run("control1", commands)


def ping(namespaces: Namespaces, source: str, address: str) -> bool:
    """Return whether the namespace ``source`` can ping an address."""
    script = f"ping -c2 -i0.2 -W1 {address} >&2 && echo reached"
    return "reached" in namespaces.run(source, script, check=False)
