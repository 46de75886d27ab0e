"""Tests that the hypervisor firewall admits VXLAN traffic and leaves security groups alone."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import jinja2
import pytest

from b2ct.inventory import inventory
from b2ct.verify.checks.test_base import _parse_nft_rule
from b2ct.verify.checks.test_security_groups import RULES_SCRIPT
from tests.support.network.vm_network import Namespaces, ping, unit_commands
from tests.support.sites.virtual_networks import OVERLAY, load_without_notes
from tests.support.waiting import until

BASE_ROLE = Path(__file__).parents[3] / "roles/base"


def render_firewall(folder: Path, template: str, node: str, networks: str = OVERLAY) -> str:
    """Render a firewall template of the base role for a node of a site with ``networks``."""
    environment = jinja2.Environment(trim_blocks=True, undefined=jinja2.StrictUndefined)
    environment.filters["comment"] = lambda *_: ""
    environment.tests["search"] = lambda text, part: part in text
    rules = inventory(load_without_notes(folder, networks)).host_variables[node][
        "base_firewall_rules"
    ]
    values = {"ansible_managed": "", "__base_ssh_ports": [22], "__base_rules": rules}
    return environment.from_string((BASE_ROLE / "templates/etc" / template).read_text()).render(
        values
    )


def load_firewall(namespaces: Namespaces, folder: Path, node: str, networks: str = OVERLAY) -> None:
    (folder / "rules").write_text(
        render_firewall(folder, "nftables.conf.j2", node, networks) + "\n"
    )
    namespaces.run(node, f"nft --file {folder}/rules")


@pytest.fixture
def vxlan_site() -> Iterator[Namespaces]:
    """Provide two hypervisors with one VM each, linked by VXLAN as OpenNebula sets it up."""
    namespaces = Namespaces()
    try:
        for name in ("lan", "kvm1", "kvm2", "vm1", "vm2"):
            namespaces.add(name)
        namespaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        for index in (1, 2):
            node = f"kvm{index}"
            namespaces.plug(node, "br0", "lan", "switch", f"192.0.2.2{index}/24")
            namespaces.run(
                node,
                "ip link add onebr type bridge; ip link set onebr up\n"
                "ip link add br0.86 type vxlan id 86 group 239.0.0.86 dev br0\n"
                "ip link set br0.86 master onebr up",
            )
            namespaces.plug(f"vm{index}", "eth0", node, "onebr", f"10.86.0.1{index}/24")
        yield namespaces
    finally:
        namespaces.close()


def test_vms_reach_each_other_only_when_firewall_admits_vxlan(
    vxlan_site: Namespaces, tmp_path: Path
) -> None:
    """The first firewall is that of a site without a VXLAN network, the second of one with it."""
    for node in ("kvm1", "kvm2"):
        load_firewall(vxlan_site, tmp_path, node, "service: {}")
    assert not ping(vxlan_site, "vm1", "10.86.0.12")
    for node in ("kvm1", "kvm2"):
        load_firewall(vxlan_site, tmp_path, node)
    until("a machine answers", lambda: ping(vxlan_site, "vm1", "10.86.0.12"))


def test_firewall_admits_igmp_queries_from_the_switch(
    vxlan_site: Namespaces, tmp_path: Path
) -> None:
    load_firewall(vxlan_site, tmp_path, "kvm1")
    # This chain runs after b2ct's chain, so it counts the queries that b2ct's chain has accepted.
    vxlan_site.run(
        "kvm1", "nft 'add table ip t; add chain ip t c { type filter hook input priority 9; }'"
    )
    vxlan_site.run("kvm1", "nft add rule ip t c igmp type membership-query counter")
    vxlan_site.run("lan", "ip link set switch type bridge mcast_querier 1")
    until(
        "a query is let in",
        lambda: "packets 0 " not in vxlan_site.run("kvm1", "nft list table ip t"),
    )
    entries = json.loads(vxlan_site.run("kvm1", "nft --json list chain inet b2ct input"))[
        "nftables"
    ]
    openings = {
        rule for item in entries if "rule" in item for rule in _parse_nft_rule(item["rule"]["expr"])
    }
    assert {("igmp", "", ""), ("udp", "8472", "192.0.2.22")} <= openings


def test_firewalld_zone_admits_igmp_and_vxlan(tmp_path: Path) -> None:
    """VXLAN (UDP 8472) is admitted from the other hypervisor, 192.0.2.22."""
    zone = ElementTree.fromstring(render_firewall(tmp_path, "firewalld/zones/b2ct.xml.j2", "kvm1"))
    assert zone.find("protocol[@value='igmp']") is not None
    source = zone.find("rule/port[@port='8472'][@protocol='udp']/../source")
    assert source is not None
    assert source.get("address") == "192.0.2.22"


def test_security_group_rules_survive_stopping_nftables(
    vxlan_site: Namespaces, tmp_path: Path
) -> None:
    """b2ct's ExecStop deletes only its own table, so OpenNebula's iptables rules (physdev) stay."""
    load_firewall(vxlan_site, tmp_path, "kvm1")
    vxlan_site.run(
        "kvm1", "\n".join(line for line in RULES_SCRIPT.splitlines() if "set " not in line)
    )
    unit = (BASE_ROLE / "files/nftables.service.d/b2ct.conf").read_text()
    assert "\nExecStop=\n" in unit, "Debian's own command is taken away"
    vxlan_site.run("kvm1", unit_commands(unit.replace("ExecStop=\n", ""), "ExecStop"))
    assert "b2ct" not in vxlan_site.run("kvm1", "nft list tables")
    assert "physdev" in vxlan_site.run("kvm1", "iptables -S")
