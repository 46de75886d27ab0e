"""Tests of bond options and routes with the real libnm, systemd-networkd and kernel."""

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
from b2ct.shared.network.bonding import OPTIONS
from b2ct.verify.checks import test_network as checks
from tests.support.installers.network_manager import rejected_keyfiles
from tests.support.network.role_files import role_files
from tests.support.sites.network_sites import site_with_layout
from tests.support.waiting import until

#: With a read-only /sys, networkd does not wait for udev.
_START_NETWORKD = """
mount -t tmpfs none /run && mount -t sysfs -o ro none /sys && mount --bind "$1" /etc/systemd/network
mkdir -p /run/systemd/netif && chown systemd-network: /run/systemd/netif
ip link add name eno1 type veth peer name switch && ip link set dev switch up
SYSTEMD_LOG_TARGET=console exec /lib/systemd/systemd-networkd
"""


def bonds_with_every_option() -> Iterator[list[dict[str, Any]]]:
    """Yield a bond and its NIC for each combination of option, bond mode and value."""
    index = 0
    for name, option in OPTIONS.items():
        values = option.values or ["10.20.0.1,10.20.0.2"]
        if isinstance(values, range):
            values = [str(min(values[-1], 100000))]
        for mode in option.modes:
            for value in values:
                index += 1
                options = {name: f"card{index}" if name == "primary" else value}
                if name.startswith("arp_"):
                    options = {"arp_interval": "100", "arp_ip_target": "10.20.0.1"} | options
                yield [
                    {"name": f"bond{index}", "type": "bond", "mode": mode, "options": options},
                    {"name": f"card{index}", "type": "card", "controller": f"bond{index}"},
                ]


def config_files(devices: list[dict[str, Any]], backend: str, *suffixes: str) -> dict[str, str]:
    """Render the role's files for a backend; return those with these suffixes by name."""
    variables = {"network_interfaces": devices, "network_dns_servers": [], "network_dns_search": []}
    all_files = role_files(variables, backend).items()
    return {Path(path).name: text for path, (_, text) in all_files if path.endswith(suffixes)}


ALL_DEVICES = [
    *(device for bond in bonds_with_every_option() for device in bond),
    {"name": "ib1", "type": "card", "infiniband": "datagram", "mtu": 4092},
]


@contextmanager
def running_networkd(folder: Path, files: dict[str, str]) -> Iterator[SimpleNamespace]:
    """Run systemd-networkd in private namespaces with a NIC eno1; yield a fake host."""
    (folder / "network").mkdir(mode=0o755)
    for name, text in files.items():
        (folder / "network" / name).write_text(text)
    log = folder / "log"
    argv = [
        "unshare",
        "--net",
        "--mount",
        "sh",
        "-ec",
        _START_NETWORKD,
        "sh",
        str(folder / "network"),
    ]
    with log.open("w") as output, subprocess.Popen(argv, stderr=output) as process:

        def check_output(command: str, *args: str) -> str:
            nsenter_argv = [
                "nsenter",
                f"--net=/proc/{process.pid}/ns/net",
                *(command % args).split(),
            ]
            return subprocess.check_output(nsenter_argv, text=True)

        def has_started() -> bool:
            assert process.poll() is None, log.read_text()
            return "Enumeration completed" in log.read_text()

        try:
            until("networkd has read its files", has_started)
            yield SimpleNamespace(check_output=check_output, log=log)
        finally:
            process.kill()


def test_libnm_accepts_every_bond_and_infiniband_option() -> None:
    """InfiniBand's connected mode works only with NetworkManager, and is refused for networkd."""
    connected = {"name": "ib0", "type": "card", "infiniband": "connected", "mtu": 65520}
    with pytest.raises(AnsibleFilterError, match="cannot set the mode connected"):
        config_files([connected], "networkd")
    assert (
        rejected_keyfiles(
            config_files([*ALL_DEVICES, connected], "NetworkManager", ".nmconnection")
        )
        == {}
    )


@pytest.mark.slow
def test_networkd_accepts_every_bond_and_infiniband_option(tmp_path: Path) -> None:
    """The invalid file wrong.netdev proves that networkd does log errors."""
    files = config_files(ALL_DEVICES, "networkd", ".network", ".netdev")
    files["wrong.netdev"] = "[NetDev]\nName=wrong\nKind=bond\n[Bond]\nLACPTransmitRate=1\n"
    with running_networkd(tmp_path, files) as host:
        lines = host.log.read_text().splitlines()
    rejected_files = [
        line.partition(":")[0] for line in lines if line.startswith("/etc/systemd/netw")
    ]
    assert rejected_files == ["/etc/systemd/network/wrong.netdev"], lines


@pytest.mark.slow
def test_networkd_sets_static_routes_and_verify_reports_wrong_ones(tmp_path: Path) -> None:
    (nic,) = inventory(site_with_layout("routes", "debian-12")).host_variables["node1"][
        "network_interfaces"
    ]
    del nic["mac"]  # a veth has no permanent MAC address
    links = {"eno1": {"ifname": "eno1"}}
    with running_networkd(tmp_path, config_files([nic], "networkd", ".network")) as host:

        def verify_error() -> str:
            try:
                checks.test_static_routes(host, [nic], links)
            except AssertionError as error:
                return str(error)
            return ""

        until("the routes are there", lambda: not verify_error())
        assert "via 10.20.0.254" in host.check_output("ip route get 10.99.0.1")
        assert "via fe80::fe" in host.check_output("ip route get 2001:db8:100::1")
        host.check_output("ip route replace 10.0.0.0/8 via 10.20.0.9")
        host.check_output("ip route delete 192.0.2.80")
        assert "route to 10.0.0.0/8: 10.20.0.9 on eno1 instead of 10.20.0.254" in verify_error()
        assert "route to 192.0.2.80/32: none instead of 10.20.0.253 on eno1" in verify_error()


def host_with_sysfs(**files: str) -> SimpleNamespace:
    """Return a fake host whose sysfs files have these contents, keyed by file name."""
    return SimpleNamespace(
        run=lambda _cat, path: SimpleNamespace(stdout=files.get(Path(path).name, ""))
    )


def test_verify_compares_bond_options_with_sysfs() -> None:
    """The file contents have the format that the kernel's bond_sysfs.c writes."""
    options = {"arp_validate": "all", "primary": "lan0", "arp_ip_target": "10.20.0.1,10.20.0.2"}
    bond = [{"name": "bond0", "options": options}]
    links = {"lan0": {"ifname": "eno1"}}
    files = {
        "arp_validate": "all 3\n",
        "primary": "eno1\n",
        "arp_ip_target": "10.20.0.2 10.20.0.1\n",
    }
    checks.test_bond_options(host_with_sysfs(**files), bond, links)
    with pytest.raises(AssertionError, match="bond0 has arp_validate none instead of all"):
        checks.test_bond_options(
            host_with_sysfs(**files | {"arp_validate": "none 0\n"}), bond, links
        )


def test_verify_compares_infiniband_mode_with_sysfs() -> None:
    interfaces = [{"name": "ib0", "infiniband": "connected"}]
    checks.test_infiniband(host_with_sysfs(mode="connected\n"), interfaces)
    with pytest.raises(AssertionError, match="ib0 is in mode datagram instead of connected"):
        checks.test_infiniband(host_with_sysfs(mode="datagram\n"), interfaces)
    with pytest.raises(AssertionError, match="is not an InfiniBand NIC"):
        checks.test_infiniband(host_with_sysfs(), interfaces)


def test_vlan_is_not_mistaken_for_the_nic_with_the_same_mac() -> None:
    """``links`` is the verify fixture that finds each configured interface by its MAC address."""
    nic = {"ifname": "eno1", "address": "52:54:00:20:00:21"}
    vlan = nic | {"ifname": "eno1.74", "linkinfo": {"info_kind": "vlan"}}
    host = SimpleNamespace(check_output=lambda _: json.dumps([nic, vlan]))
    links = checks.links.__wrapped__(host, [{"name": "eno1", "mac": nic["address"]}])
    assert links == {"eno1": nic}
