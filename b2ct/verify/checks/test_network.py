"""Checks of the role ``network``: devices, addresses, routes and name servers of site.yml."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from testinfra.host import Host

GROUPS = ("all",)
UNITS = ("systemd-networkd", "NetworkManager", "b2ct-network-undo", "b2ct-network-restore")

Interface = Mapping[str, Any]
Link = Mapping[str, Any]


@pytest.fixture(autouse=True)
def _skip_unmanaged(variables: Mapping[str, Any]) -> None:
    if not variables.get("network_managed", True):
        pytest.skip("this host keeps its own network settings (network_managed)")


@pytest.fixture(scope="session")
def interfaces(variables: Mapping[str, Any]) -> Sequence[Interface]:
    """Return the network devices of site.yml."""
    configured: Sequence[Interface] = variables.get("network_interfaces") or ()
    if not configured:
        pytest.skip("the inventory has no network devices for this host")
    return configured


@pytest.fixture(scope="session")
def links(host: Host, interfaces: Sequence[Interface]) -> dict[str, Link]:
    """Return the kernel's state (``ip address``) of each existing device, by site.yml name."""
    kernel_links = json.loads(host.check_output("ip -details -json address show"))
    # Match NICs by their permanent MAC address, because a bond port uses a different one. Exclude
    # devices stacked on a NIC, such as OpenNebula's VLANs, which inherit its address.
    stacked_kinds = ("bond", "bridge", "vlan")
    nics = [
        link
        for link in kernel_links
        if link.get("linkinfo", {}).get("info_kind") not in stacked_kinds
    ]
    by_mac = {str(link.get("permaddr") or link.get("address")): link for link in nics}
    by_name = {str(link["ifname"]): link for link in kernel_links}
    link_by_interface = {}
    for interface in interfaces:
        link = by_mac.get(interface["mac"]) if interface.get("mac") else None
        link = link or by_name.get(interface["name"])
        if link is not None:
            link_by_interface[interface["name"]] = link
    return link_by_interface


def interfaces_of_type(interfaces: Sequence[Interface], kind: str) -> list[Interface]:
    """Return the interfaces of one type; skip the check if there are none."""
    matching = [interface for interface in interfaces if interface["type"] == kind]
    if not matching:
        pytest.skip(f"this host has no {kind}")
    return matching


def test_devices_are_up(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every network device of site.yml exists and is up."""
    missing = [interface["name"] for interface in interfaces if interface["name"] not in links]
    assert not missing, f"missing: {', '.join(missing)}"
    down = [name for name, link in links.items() if "UP" not in link["flags"]]
    assert not down, f"down: {', '.join(down)}"
    no_carrier = [name for name, link in links.items() if "NO-CARRIER" in link["flags"]]
    assert not no_carrier, f"no link (cable, switch port?): {', '.join(no_carrier)}"


def test_addresses(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every device has its address: that of site.yml, or one from DHCP or the router."""
    problems = []
    for interface in interfaces:
        link = links.get(interface["name"], {"addr_info": []})
        for family, ip_key in (("inet", "ipv4"), ("inet6", "ipv6")):
            expected = interface.get(ip_key)
            if not expected:
                continue
            actual = [
                f"{address['local']}/{address['prefixlen']}"
                for address in link["addr_info"]
                if address["family"] == family and address["scope"] == "global"
            ]
            if expected.get("address"):
                if expected["address"] not in actual:
                    problems.append(
                        f"{interface['name']} has {', '.join(actual) or 'none'}"
                        f" instead of {expected['address']}"
                    )
            elif not actual:
                problems.append(f"{interface['name']} has no address from {expected['method']}")
    assert not problems, "; ".join(problems)


def test_no_duplicate_address(links: Mapping[str, Link]) -> None:
    """No IPv6 address of this host is also used by another host."""
    duplicates = [
        f"{address['local']} on {name}"
        for name, link in links.items()
        for address in link["addr_info"]
        if address.get("dadfailed")
    ]
    assert not duplicates, f"used twice: {', '.join(duplicates)}"


def test_mtu(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every device has the MTU of site.yml."""
    problems = [
        f"{interface['name']} has {links[interface['name']]['mtu']} instead of {interface['mtu']}"
        for interface in interfaces
        if interface["name"] in links and links[interface["name"]]["mtu"] != interface["mtu"]
    ]
    assert not problems, "; ".join(problems)


def test_vlans(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every VLAN has its tag, and is on the right NIC or bond."""
    problems = []
    for interface in interfaces_of_type(interfaces, "vlan"):
        link = links.get(interface["name"], {})
        vlan_info = link.get("linkinfo", {}).get("info_data", {})
        parent = links.get(interface["parent"], {}).get("ifname")
        if (vlan_info.get("id"), link.get("link")) != (interface["vlan"], parent):
            problems.append(
                f"{interface['name']} has tag {vlan_info.get('id')} on {link.get('link')}"
                f" instead of {interface['vlan']} on {parent or interface['parent']}"
            )
    assert not problems, "; ".join(problems)


def test_ports(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every port is in its bond or bridge."""
    ports = [interface for interface in interfaces if interface.get("controller")]
    if not ports:
        pytest.skip("this host has neither bonds nor bridges")
    problems = []
    for port in ports:
        master = links.get(port["name"], {}).get("master")
        if master != port["controller"]:
            problems.append(
                f"{port['name']} is in {master or 'none'} instead of {port['controller']}"
            )
    assert not problems, "; ".join(problems)


def test_bonds(interfaces: Sequence[Interface], links: Mapping[str, Link]) -> None:
    """Every bond has its mode, and each of its ports works."""
    problems = []
    for bond in interfaces_of_type(interfaces, "bond"):
        info = links.get(bond["name"], {}).get("linkinfo", {})
        mode = info.get("info_data", {}).get("mode")
        if mode != bond["mode"]:
            problems.append(f"{bond['name']} has mode {mode} instead of {bond['mode']}")
        for name, link in links.items():
            if link.get("master") != bond["name"]:
                continue
            state = link.get("linkinfo", {}).get("info_slave_data", {}).get("mii_status")
            if state != "UP":
                problems.append(f"port {name} of {bond['name']} is {state or 'in no known state'}")
    assert not problems, "; ".join(problems)


def test_bond_options(
    host: Host, interfaces: Sequence[Interface], links: Mapping[str, Link]
) -> None:
    """Every bond has the options of site.yml."""
    problems = []
    for bond in _interfaces_with(interfaces, "options", "options of bonds"):
        for name, value in bond["options"].items():
            expected = links.get(value, {}).get("ifname", value) if name == "primary" else value
            sysfs_fields = host.run(
                "cat %s", f"/sys/class/net/{bond['name']}/bonding/{name}"
            ).stdout.split()
            # For an enumerated option, sysfs prints the value's name, followed by its number.
            actual = ",".join(sysfs_fields if name == "arp_ip_target" else sysfs_fields[:1])
            if set(actual.split(",")) != set(str(expected).split(",")):
                problems.append(
                    f"{bond['name']} has {name} {actual or 'unset'} instead of {expected}"
                )
    assert not problems, "; ".join(problems)


def test_infiniband(host: Host, interfaces: Sequence[Interface]) -> None:
    """Every InfiniBand NIC has the right type, and the mode of site.yml."""
    problems = []
    for interface in _interfaces_with(interfaces, "infiniband", "InfiniBand NICs"):
        mode = host.run("cat %s", f"/sys/class/net/{interface['name']}/mode").stdout.strip()
        if not mode:
            problems.append(f"{interface['name']} is missing, or is not an InfiniBand NIC")
        elif mode != interface["infiniband"]:
            problems.append(
                f"{interface['name']} is in mode {mode} instead of {interface['infiniband']}"
            )
    assert not problems, "; ".join(problems)


def test_static_routes(
    host: Host, interfaces: Sequence[Interface], links: Mapping[str, Link]
) -> None:
    """Every static route of site.yml is there, and no other one to its destination is better."""
    problems = []
    for interface in _interfaces_with(interfaces, "routes", "static routes"):
        device = links.get(interface["name"], {}).get("ifname", interface["name"])
        for route in interface["routes"]:
            family = "-6" if ":" in route["to"] else "-4"
            output = host.check_output("ip %s -json route show exact %s", family, route["to"])
            candidates = json.loads(output or "[]")
            actual = "none"
            if candidates:
                best = min(candidates, key=lambda candidate: int(candidate.get("metric", 0)))
                actual = f"{best.get('gateway')} on {best.get('dev')}"
            expected = f"{route['via']} on {device}"
            if actual != expected:
                problems.append(f"route to {route['to']}: {actual} instead of {expected}")
    assert not problems, "; ".join(problems)


def _interfaces_with(
    interfaces: Sequence[Interface], key: str, description: str
) -> list[Interface]:
    """Return the interfaces that set ``key``; skip the check if there are none."""
    matching = [interface for interface in interfaces if interface.get(key)]
    if not matching:
        pytest.skip(f"site.yml names no {description} for this host")
    return matching


@pytest.mark.parametrize("version", [4, 6])
def test_default_route(
    host: Host, interfaces: Sequence[Interface], links: Mapping[str, Link], version: int
) -> None:
    """The default route uses the device and the router of site.yml."""
    ip_key = f"ipv{version}"
    default_interfaces = [
        interface for interface in interfaces if _needs_default_route(interface.get(ip_key) or {})
    ]
    if not default_interfaces:
        pytest.skip(f"site.yml names no router of IPv{version} for this host")
    routes = json.loads(host.check_output(f"ip -{version} -json route show default") or "[]")
    (interface,) = default_interfaces
    device = links.get(interface["name"], {}).get("ifname")
    gateway = interface[ip_key].get("gateway")
    device_routes = [route for route in routes if route.get("dev") == device]
    routes_text = "; ".join(f"{route.get('gateway')} on {route.get('dev')}" for route in routes)
    assert device_routes, f"default route: {routes_text or 'none'}, instead of one on {device}"
    if gateway:
        routers = [route.get("gateway") for route in device_routes]
        assert gateway in routers, (
            f"default route over {', '.join(map(str, routers))}, not {gateway}"
        )
    other_routes = [route for route in routes if route.get("dev") != device]
    best_metric = min(int(route.get("metric", 0)) for route in device_routes)
    competing_routes = [
        route for route in other_routes if int(route.get("metric", 0)) <= best_metric
    ]
    assert not competing_routes, f"another default route is as good or better: {routes_text}"


def _needs_default_route(ip_settings: Mapping[str, Any]) -> bool:
    """Return whether an interface's IPv4 or IPv6 settings promise a default route.

    That takes a static gateway or DHCP, because router advertisements need not give one.
    """
    return bool(ip_settings.get("default")) and (
        bool(ip_settings.get("gateway")) or ip_settings["method"] == "dhcp"
    )


def test_name_servers(host: Host, variables: Mapping[str, Any]) -> None:
    """The host uses the name servers of site.yml."""
    servers = list(variables.get("network_dns_servers") or ())
    if not servers:
        pytest.skip("site.yml names no name servers")
    resolver_config = host.check_output("cat /etc/resolv.conf")
    if "nameserver 127.0.0.53" in resolver_config.splitlines():
        resolver_config = host.check_output("resolvectl dns")
    tokens = resolver_config.split()
    missing = [server for server in servers if server not in tokens]
    assert not missing, f"not used: {', '.join(missing)}"


def test_starts_at_boot(host: Host, interfaces: Sequence[Interface]) -> None:
    """Exactly one service sets up the network at boot."""
    enabled = [
        unit
        for unit in ("systemd-networkd.service", "NetworkManager.service")
        if host.run(f"systemctl is-enabled {unit}").stdout.strip() == "enabled"
    ]
    assert len(enabled) == 1, f"enabled: {', '.join(enabled) or 'none'}, instead of one"


def test_no_change_is_pending(host: Host) -> None:
    """No network change is waiting for its confirmation."""
    program = "/usr/libexec/b2ct/network-transaction"
    if not host.file(program).exists:
        pytest.fail("the role network has not run on this host: b2ct deploy --stage network")
    state = host.check_output(f"{program} state")
    assert not state.startswith("pending"), f"{state}: see /var/log/b2ct/network.log"
