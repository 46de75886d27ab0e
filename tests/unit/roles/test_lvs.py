"""Tests of LVS virtual IPs: inventory variables, and the role's files in keepalived, nft and sh."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from jinja2 import Environment

from b2ct.verify.checks.test_base import _parse_nft_rule, _required_rules
from tests.support.network.lvs_rules import ROLE, run_in_new_netns, site_inventory, write_firewall
from tests.support.sites.lvs import PORTAL, SITE

MARK_SCRIPT = "/usr/libexec/keepalived/b2ct-lvs-mark"
#: A site in which node1 is both a director and a real server.
DIRECTOR_IS_SERVER_SITE = SITE.replace(
    "directors: [control1, control2]", "directors: [control1, node1]"
)
#: Sets up the network namespace with the NIC that keepalived expects.
NETWORK_SETUP = """\
set -eu
ip link set lo up
ip link add eno1 type veth peer name other
ip address add 10.20.0.11/24 dev eno1
ip link set eno1 up
"""


def render_role_file(folder: Path, host: str, name: str, site_text: str = SITE) -> str:
    """Render a template of the role with a host's inventory variables."""
    host_vars = site_inventory(folder, site_text).host_variables[host]
    variables: dict[str, Any] = {
        **yaml.safe_load((ROLE / "defaults/main.yml").read_text()),
        **host_vars,
        "inventory_hostname": host,
        "ansible_managed": "managed",
        "__lvs_mark": MARK_SCRIPT,
        "__lvs_label": "lo:b2ct",
        "__lvs_modules": ["ip_vs", "ip_vs_wlc"],
    }
    variables["__lvs_services"] = variables["lvs_services"]
    variables["__lvs_sync_instance"] = next(iter(variables["lvs_instances"]), None)
    # As Ansible's template module renders it.
    environment = Environment(trim_blocks=True, keep_trailing_newline=True)
    environment.filters |= {"comment": "# {}".format}
    source = (ROLE / "templates" / f"{name}.j2").read_text()
    return environment.from_string(source).render(variables)


# -- inventory variables


def test_lvs_group_contains_directors_and_real_servers(tmp_path: Path) -> None:
    groups = {group.name: group.hosts for group in site_inventory(tmp_path).groups}
    assert groups["lvs"] == ("control1", "control2", "node1", "cache1", "cache2")


def test_director_gets_instances_and_services_but_no_loopback_vip(tmp_path: Path) -> None:
    """``lvs_held_addresses`` are the VIPs on a real server's loopback. ``mark`` is the fwmark."""
    variables = site_inventory(tmp_path).host_variables["control2"]
    assert variables["lvs_director"] is True
    assert variables["lvs_held_addresses"] == []
    assert variables["lvs_instances"] == [
        {
            "name": "service",
            "interface": "eno1",
            "source": "10.20.0.12",
            "peer": "10.20.0.11",
            "priority": 100,
            "addresses": ["10.20.0.6"],
        }
    ]
    proxy, portal = variables["lvs_services"]
    assert proxy == {
        "name": "proxy",
        "instance": "service",
        "address": "10.20.0.6",
        "port": 3128,
        "mark": 0x0B2C7001,
        "scheduler": "wlc",
        "persistence": 0,
        "check": "http",
        "path": "/",
        "status": 400,
        "servers": [
            {"name": "cache1", "address": "10.20.0.31", "weight": 1},
            {"name": "cache2", "address": "10.20.0.32", "weight": 1},
        ],
    }
    assert [server["name"] for server in portal["servers"]] == ["cache1", "cache2", "node1"]
    assert "status" not in portal
    assert portal["mark"] != proxy["mark"]


def test_both_directors_get_same_services_and_first_has_higher_priority(tmp_path: Path) -> None:
    hosts = site_inventory(tmp_path).host_variables
    assert hosts["control1"]["lvs_services"] == hosts["control2"]["lvs_services"]
    assert hosts["control1"]["lvs_instances"][0]["priority"] == 150


def test_real_server_gets_each_vip_once_and_no_director_settings(tmp_path: Path) -> None:
    hosts = site_inventory(tmp_path).host_variables
    for name in ("cache1", "node1"):
        assert hosts[name]["lvs_held_addresses"] == ["10.20.0.6"]
        assert hosts[name]["lvs_director"] is False
        assert "lvs_services" not in hosts[name]


def test_custom_check_path_drops_default_expected_status(tmp_path: Path) -> None:
    """By default, squid's health check expects status 400 for the path /."""
    site_text = SITE.replace("address: cache}", "address: cache, check: {path: /x}}")
    (proxy, _) = site_inventory(tmp_path, site_text).host_variables["control1"]["lvs_services"]
    assert proxy["path"] == "/x"
    assert "status" not in proxy


def test_firewall_admits_only_peer_director_and_clients(tmp_path: Path) -> None:
    """control1 and control2 (10.20.0.11, .12) are directors. node1 and cache1 are real servers."""
    hosts = site_inventory(tmp_path).host_variables

    def lvs_rules(name: str) -> dict[str, dict[str, Any]]:
        rules = hosts[name]["base_firewall_rules"]
        return {rule["name"]: rule for rule in rules if rule["name"].startswith("LVS")}

    director_rules = lvs_rules("control1")
    assert director_rules["LVS directors"] == {
        "name": "LVS directors",
        "protocol": "vrrp",
        "ports": [],
        "sources": ["10.20.0.12"],
    }
    assert director_rules["LVS connections"]["sources"] == ["10.20.0.12"]
    subnets = ["10.20.0.0/24", "198.51.100.0/24", "2001:db8:40::/64"]
    assert director_rules["LVS proxy"]["sources"] == subnets
    assert set(lvs_rules("node1")) == {"LVS portal"}
    # The squid role already opens squid's port, to networks that include the directors.
    assert set(lvs_rules("cache1")) == {"LVS portal"}
    assert lvs_rules("cache1")["LVS portal"]["sources"] == [*subnets, "10.20.0.11", "10.20.0.12"]


def test_clients_setting_limits_firewall_sources_of_custom_service(tmp_path: Path) -> None:
    site_text = SITE.replace(PORTAL, PORTAL.replace("}", ", clients: [192.0.2.0/24]}"))
    rules = site_inventory(tmp_path, site_text).host_variables["control1"]["base_firewall_rules"]
    (portal,) = [rule for rule in rules if rule["name"] == "LVS portal"]
    assert portal["sources"] == ["192.0.2.0/24"]


def test_node_outside_lvs_gets_no_lvs_variables(tmp_path: Path) -> None:
    site_text = SITE.replace("servers: [cache, node1]", "servers: [cache]")
    variables = site_inventory(tmp_path, site_text).host_variables["node1"]
    assert not [name for name in variables if name.startswith("lvs")]


def load_firewall(folder: Path, host: str) -> set[tuple[str, str, str]]:
    """Load the ``base`` role's firewall with nft; return the rules as verify parses them."""
    file = write_firewall(folder, host)
    result = run_in_new_netns(f"nft --file {file} && nft --json list chain inet b2ct input")
    assert result.returncode == 0, result.stderr
    entries = json.loads(result.stdout)["nftables"]
    return {
        opening
        for entry in entries
        if "rule" in entry
        for opening in _parse_nft_rule(entry["rule"]["expr"])
    }


def test_vrrp_rule_loads_in_nft_and_matches_what_verify_expects(tmp_path: Path) -> None:
    loaded_rules = load_firewall(tmp_path, "control1")
    assert {rule for rule in loaded_rules if rule[0] == "vrrp"} == {("vrrp", "", "10.20.0.12")}
    expected_rules = _required_rules(site_inventory(tmp_path).host_variables["control1"])
    assert loaded_rules - {("tcp", "22", "")} == expected_rules


def test_firewall_of_real_server_has_no_vrrp_rule(tmp_path: Path) -> None:
    assert not [rule for rule in load_firewall(tmp_path, "cache1") if rule[0] == "vrrp"]


# -- files that the role writes


@pytest.mark.parametrize(
    ("service", "check_type"),
    [
        ("{kind: squid, address: cache}", "HTTP_GET"),
        ("{kind: fireedge, address: cache}", "SSL_GET"),
        ("{kind: tcp, address: cache, port: 22, servers: [cache], persistence: 300}", "TCP_CHECK"),
        (
            "{kind: https, address: cache, port: 22, servers: [cache], scheduler: rr,"
            " weights: {cache1: 0, cache2: 3}, check: {path: /a?b=c, status: 204}}",
            "SSL_GET",
        ),
    ],
)
def test_keepalived_accepts_config_for_each_health_check_type(
    tmp_path: Path, service: str, check_type: str
) -> None:
    site_text = SITE.replace("{kind: squid, address: cache}", service)
    config = render_role_file(tmp_path, "control1", "etc/keepalived/keepalived.conf", site_text)
    assert f"        {check_type} {{\n" in config
    file = tmp_path / "keepalived.conf"
    # keepalived requires its notify script to exist.
    file.write_text(config.replace(MARK_SCRIPT, "/bin/true"))
    result = run_in_new_netns(f"{NETWORK_SETUP}keepalived --config-test --use-file {file}")
    assert (result.returncode, result.stdout + result.stderr) == (0, "")
    # Control case: the config test does detect errors.
    file.write_text(config.replace(MARK_SCRIPT, "/bin/true").replace("delay_loop", "delay_lop"))
    assert (
        run_in_new_netns(f"{NETWORK_SETUP}keepalived --config-test --use-file {file}").returncode
        != 0
    )


def marked_after_steps(folder: Path, host: str, site_text: str, *steps: str) -> list[set[str]]:
    """Run the mark script once per step; return the marked "address port" pairs after each.

    The script sets the fwmark that makes LVS forward a service's packets. A step is its arguments.
    """
    program = folder / "mark"
    program.write_text(
        render_role_file(folder, host, "usr/libexec/keepalived/b2ct-lvs-mark", site_text)
    )
    script = "set -eu\n"
    for step in steps:
        script += f"sh {program} {step}\nnft list ruleset\necho ===\n"
    result = run_in_new_netns(script)
    assert result.returncode == 0, result.stderr
    return [
        {
            " ".join(line.split()[5:9:3])
            for line in ruleset.splitlines()
            if line.strip().startswith('iifname != "lo" ip daddr')
            and "notrack" in line
            and "meta mark set 0x0b2c7" in line
        }
        for ruleset in result.stdout.split("===\n")[:-1]
    ]


def test_director_marks_packets_in_every_state_until_stopped(tmp_path: Path) -> None:
    """It marks even as BACKUP, so that the first packet after a failover is forwarded.

    LVS forwards only packets with its fwmark. Each step is a call of the mark script, and each set
    has the services marked after it.
    """
    steps = ("start", "INSTANCE service BACKUP 100", "INSTANCE service MASTER 100", "again", "stop")
    both_services = {"10.20.0.6 3128", "10.20.0.6 8080"}
    assert marked_after_steps(tmp_path, "control1", SITE, *steps) == [
        both_services,
        both_services,
        both_services,
        both_services,
        set(),
    ]


def test_director_marks_service_it_also_serves_only_while_master(tmp_path: Path) -> None:
    """Otherwise the backup would forward again the packets that the master sends to it.

    node1 is a director, and a real server for port 8080. Each step is a call of the mark script,
    and each set has the services whose packets get LVS's fwmark after it.
    """
    steps = (
        *("start", "again", "INSTANCE service MASTER 100", "again"),
        *("INSTANCE service BACKUP 100", "INSTANCE service FAULT 100", "stop"),
    )
    proxy_only = {"10.20.0.6 3128"}
    both_services = {"10.20.0.6 3128", "10.20.0.6 8080"}
    assert marked_after_steps(tmp_path, "node1", DIRECTOR_IS_SERVER_SITE, *steps) == [
        proxy_only,
        proxy_only,
        both_services,
        both_services,
        proxy_only,
        proxy_only,
        set(),
    ]


def test_arp_sysctls_are_applied_before_vip_is_added_to_loopback(tmp_path: Path) -> None:
    """Otherwise the server would briefly answer ARP requests for the VIP on lo."""
    unit = render_role_file(tmp_path, "cache1", "etc/systemd/system/b2ct-lvs-held.service")
    exec_starts = [line for line in unit.splitlines() if line.startswith("ExecStart=")]
    assert "sysctl" in exec_starts[0]
    assert exec_starts[-1] == (
        "ExecStart=/sbin/ip address replace 10.20.0.6/32 dev lo scope host label lo:b2ct"
    )
    sysctls = render_role_file(tmp_path, "cache1", "etc/sysctl.d/65-b2ct-lvs.conf")
    assert "arp_ignore = 1" in sysctls
    assert "net.ipv4.vs" not in sysctls


def test_unit_adds_vips_to_loopback_and_removes_stale_ones(tmp_path: Path) -> None:
    """Run the unit's start commands twice, and then its stop command."""
    unit = render_role_file(tmp_path, "cache1", "etc/systemd/system/b2ct-lvs-held.service")
    start_commands = [
        line.partition("=")[2].lstrip("-")
        for line in unit.splitlines()
        if line.startswith("ExecStart=") and "/ip " in line
    ]
    stop_command = unit.partition("ExecStop=-")[2].partition("\n")[0]
    show_addresses = "ip -oneline -4 address show dev lo"
    add_stale_vip = "ip address add 10.20.0.9/32 dev lo label lo:b2ct"
    commands = [
        NETWORK_SETUP,
        add_stale_vip,
        *start_commands,
        show_addresses,
        *start_commands,
        show_addresses,
        "echo ===",
        stop_command,
        show_addresses,
    ]
    result = run_in_new_netns("\n".join(commands))
    assert result.returncode == 0, result.stderr
    while_started, after_stop = result.stdout.split("===")
    assert while_started.count(" 10.20.0.6/32 scope host lo:b2ct") == 2
    assert "10.20.0.9" not in while_started
    assert "127.0.0.1/8" in after_stop
    assert "10.20.0.6" not in after_stop


#: Connects to a closed port on the VIP and on the server's own address, and prints each error.
PROBE_SCRIPT = """\
import socket
for address in ("10.20.0.6", "10.20.0.31"):
    try:
        socket.create_connection((address, 8080), 0.5)
    except OSError as error:
        print(type(error).__name__)
"""


#: Accepts only untracked packets on the VIP, and only tracked packets on 127.0.0.1.
SITE_RULES = """\
table inet site {
    chain input {
        type filter hook input priority filter; policy drop;
        ip daddr 10.20.0.6 ct state untracked accept
        ip daddr 127.0.0.1 ct state new,established accept
    }
    chain output {
        type filter hook output priority filter; policy drop;
        ip saddr 10.20.0.6 ct state untracked accept
        ip saddr 127.0.0.1 ct state new,established accept
    }
}
"""
ECHO_SCRIPT = """\
import socket
for address in ("10.20.0.6", "127.0.0.1"):
    with socket.create_server((address, 8080)) as door:
        link = socket.create_connection((address, 8080), 2, (address, 0))
        link.sendall(b"x")
        print(door.accept()[0].recv(1).decode())
"""


def test_connections_to_the_vip_bypass_conntrack(tmp_path: Path) -> None:
    """The conntrack table would fill up after a few minutes of load.

    The test's firewall accepts only untracked packets on the VIP, so the echo script works only
    while the role's rules (held.nft) are loaded.
    """
    rules = tmp_path / "held.nft"
    rules.write_text(render_role_file(tmp_path, "cache1", "etc/b2ct/lvs/held.nft"))
    (tmp_path / "site.nft").write_text(SITE_RULES)
    (tmp_path / "answer.py").write_text(ECHO_SCRIPT)
    result = run_in_new_netns(
        f"""
        set -eu
        ip link set lo up
        ip address add 10.20.0.6/32 dev lo
        nft --file {tmp_path}/site.nft
        nft --file {rules}
        python3 {tmp_path}/answer.py
        nft delete table inet b2ct_lvs_held
        ! python3 {tmp_path}/answer.py 2> /dev/null
        """
    )
    assert result.stdout.split() == ["x", "x"], result.stderr


def test_dead_service_times_out_on_vip_but_refuses_on_own_address(tmp_path: Path) -> None:
    """On the VIP, a real server drops its resets, so that clients retry and get another server.

    The director checks the server's own address, 10.20.0.31, so it gets the refusal at once.
    """
    rules = tmp_path / "held.nft"
    rules.write_text(render_role_file(tmp_path, "cache1", "etc/b2ct/lvs/held.nft"))
    (tmp_path / "knock.py").write_text(PROBE_SCRIPT)
    result = run_in_new_netns(
        f"""
        set -eu
        unshare --net sleep 20 & server=$!
        sleep 0.5
        ip link add client type veth peer name eth0 netns $server
        ip address add 10.20.0.21/24 dev client
        ip link set client up
        nsenter --net=/proc/$server/ns/net sh -euc '
            ip link set lo up
            ip address add 10.20.0.31/24 dev eth0
            ip address add 10.20.0.6/24 dev eth0
            ip link set eth0 up
            nft --file {rules}'
        python3 {tmp_path}/knock.py
        kill $server
        """
    )
    assert result.stdout.split() == ["TimeoutError", "ConnectionRefusedError"], result.stderr
