"""The real libnm and systemd-networkd take every option; the real kernel has the routes."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from ansible.errors import AnsibleFilterError

from b2ct.inventory import inventory
from b2ct.model.networks.bonding import OPTIONS
from b2ct.verify.checks import test_network as checks
from tests.support.installers.network_manager import rejected_keyfiles
from tests.support.network.role_files import role_files
from tests.support.sites.network_sites import site_with_layout
from tests.support.waiting import until

#: With a read-only /sys, networkd does not wait for udev.
_NETWORKD = """
mount -t tmpfs none /run && mount -t sysfs -o ro none /sys && mount --bind "$1" /etc/systemd/network
mkdir -p /run/systemd/netif && chown systemd-network: /run/systemd/netif
ip link add name eno1 type veth peer name switch && ip link set dev switch up
SYSTEMD_LOG_TARGET=console exec /lib/systemd/systemd-networkd
"""


def every_option() -> Iterator[list[dict[str, Any]]]:
    """Yield a bond and its card for each option, in each of its modes, with each kind of value."""
    number = 0
    for name, option in OPTIONS.items():
        values = option.values or ["10.20.0.1,10.20.0.2"]
        if isinstance(values, range):
            values = [str(min(values[-1], 100000))]
        for mode in option.modes:
            for value in values:
                number += 1
                options = {name: f"card{number}" if name == "primary" else value}
                if name.startswith("arp_"):
                    options = {"arp_interval": "100", "arp_ip_target": "10.20.0.1"} | options
                yield [
                    {"name": f"bond{number}", "type": "bond", "mode": mode, "options": options},
                    {"name": f"card{number}", "type": "card", "controller": f"bond{number}"},
                ]


def files_of(devices: list[dict[str, Any]], backend: str, *endings: str) -> dict[str, str]:
    variables = {"network_interfaces": devices, "network_dns_servers": [], "network_dns_search": []}
    found = role_files(variables, backend).items()
    return {Path(path).name: text for path, (_, text) in found if path.endswith(endings)}


EVERYTHING = [
    *(device for bond in every_option() for device in bond),
    {"name": "ib1", "type": "card", "infiniband": "datagram", "mtu": 4092},
]


@contextmanager
def networkd(folder: Path, files: dict[str, str]) -> Iterator[SimpleNamespace]:
    """Run systemd-networkd in namespaces of its own, with a card eno1; yield that host."""
    (folder / "network").mkdir(mode=0o755)
    for name, text in files.items():
        (folder / "network" / name).write_text(text)
    log = folder / "log"
    argv = ["unshare", "--net", "--mount", "sh", "-ec", _NETWORKD, "sh", str(folder / "network")]
    with log.open("w") as output, subprocess.Popen(argv, stderr=output) as running:

        def check_output(command: str, *words: str) -> str:
            inside = ["nsenter", f"--net=/proc/{running.pid}/ns/net", *(command % words).split()]
            return subprocess.check_output(inside, text=True)

        def has_begun() -> bool:
            assert running.poll() is None, log.read_text()
            return "Enumeration completed" in log.read_text()

        try:
            until("networkd has read its files", has_begun)
            yield SimpleNamespace(check_output=check_output, log=log)
        finally:
            running.kill()


def test_libnm_takes_every_option() -> None:
    connected = {"name": "ib0", "type": "card", "infiniband": "connected", "mtu": 65520}
    with pytest.raises(AnsibleFilterError, match="cannot set the mode connected"):
        files_of([connected], "networkd")
    assert (
        rejected_keyfiles(files_of([*EVERYTHING, connected], "NetworkManager", ".nmconnection"))
        == {}
    )


@pytest.mark.slow
def test_networkd_takes_every_option(tmp_path: Path) -> None:
    files = files_of(EVERYTHING, "networkd", ".network", ".netdev")
    files["wrong.netdev"] = "[NetDev]\nName=wrong\nKind=bond\n[Bond]\nLACPTransmitRate=1\n"
    with networkd(tmp_path, files) as host:
        lines = host.log.read_text().splitlines()
    complaints = [line.partition(":")[0] for line in lines if line.startswith("/etc/systemd/netw")]
    assert complaints == ["/etc/systemd/network/wrong.netdev"], lines


@pytest.mark.slow
def test_networkd_sets_the_routes_and_verify_sees_a_wrong_one(tmp_path: Path) -> None:
    (card,) = inventory(site_with_layout("routes", "debian-12")).host_variables["node1"][
        "network_interfaces"
    ]
    del card["mac"]  # a veth has no permanent one
    links = {"eno1": {"ifname": "eno1"}}
    with networkd(tmp_path, files_of([card], "networkd", ".network")) as host:

        def complaint() -> str:
            try:
                checks.test_static_routes(host, [card], links)
            except AssertionError as error:
                return str(error)
            return ""

        until("the routes are there", lambda: not complaint())
        assert "via 10.20.0.254" in host.check_output("ip route get 10.99.0.1")
        assert "via fe80::fe" in host.check_output("ip route get 2001:db8:100::1")
        host.check_output("ip route replace 10.0.0.0/8 via 10.20.0.9")
        host.check_output("ip route delete 192.0.2.80")
        assert "route to 10.0.0.0/8: 10.20.0.9 on eno1 instead of 10.20.0.254" in complaint()
        assert "route to 192.0.2.80/32: none instead of 10.20.0.253 on eno1" in complaint()


def with_sysfs(**files: str) -> SimpleNamespace:
    """Return a host whose files below /sys have these texts, by their names."""
    return SimpleNamespace(
        run=lambda _cat, path: SimpleNamespace(stdout=files.get(Path(path).name, ""))
    )


def test_verify_reads_the_options_of_a_bond() -> None:
    """The texts are as the kernel's bond_sysfs.c writes them."""
    options = {"arp_validate": "all", "primary": "lan0", "arp_ip_target": "10.20.0.1,10.20.0.2"}
    bond = [{"name": "bond0", "options": options}]
    links = {"lan0": {"ifname": "eno1"}}
    files = {
        "arp_validate": "all 3\n",
        "primary": "eno1\n",
        "arp_ip_target": "10.20.0.2 10.20.0.1\n",
    }
    checks.test_bond_options(with_sysfs(**files), bond, links)
    with pytest.raises(AssertionError, match="bond0 has arp_validate none instead of all"):
        checks.test_bond_options(with_sysfs(**files | {"arp_validate": "none 0\n"}), bond, links)


def test_verify_reads_the_mode_of_infiniband() -> None:
    card = [{"name": "ib0", "infiniband": "connected"}]
    checks.test_infiniband(with_sysfs(mode="connected\n"), card)
    with pytest.raises(AssertionError, match="ib0 is in mode datagram instead of connected"):
        checks.test_infiniband(with_sysfs(mode="datagram\n"), card)
    with pytest.raises(AssertionError, match="is not an InfiniBand NIC"):
        checks.test_infiniband(with_sysfs(), card)


def test_a_vlan_is_not_taken_for_the_nic_whose_address_it_has() -> None:
    nic = {"ifname": "eno1", "address": "52:54:00:20:00:21"}
    vlan = nic | {"ifname": "eno1.74", "linkinfo": {"info_kind": "vlan"}}
    host = SimpleNamespace(check_output=lambda _: json.dumps([nic, vlan]))
    links = checks.links.__wrapped__(host, [{"name": "eno1", "mac": nic["address"]}])
    assert links == {"eno1": nic}
