"""The firewall of hypervisors lets OpenNebula's VXLAN through, and leaves security groups alone."""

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

BASE = Path(__file__).parents[3] / "roles/base"


def rendered(folder: Path, template: str, node: str, networks: str = OVERLAY) -> str:
    environment = jinja2.Environment(trim_blocks=True, undefined=jinja2.StrictUndefined)
    environment.filters["comment"] = lambda *_: ""
    environment.tests["search"] = lambda text, part: part in text
    rules = inventory(load_without_notes(folder, networks)).host_variables[node][
        "base_firewall_rules"
    ]
    values = {"ansible_managed": "", "__base_ssh_ports": [22], "__base_rules": rules}
    return environment.from_string((BASE / "templates/etc" / template).read_text()).render(values)


def load_firewall(spaces: Namespaces, folder: Path, node: str, networks: str = OVERLAY) -> None:
    (folder / "rules").write_text(rendered(folder, "nftables.conf.j2", node, networks) + "\n")
    spaces.run(node, f"nft --file {folder}/rules")


@pytest.fixture
def site() -> Iterator[Namespaces]:
    """Two hypervisors with a machine each, in a tunnel such as OpenNebula's driver makes."""
    spaces = Namespaces()
    try:
        for name in ("lan", "kvm1", "kvm2", "vm1", "vm2"):
            spaces.add(name)
        spaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        for number in (1, 2):
            node = f"kvm{number}"
            spaces.plug(node, "br0", "lan", "switch", f"192.0.2.2{number}/24")
            spaces.run(
                node,
                "ip link add onebr type bridge; ip link set onebr up\n"
                "ip link add br0.86 type vxlan id 86 group 239.0.0.86 dev br0\n"
                "ip link set br0.86 master onebr up",
            )
            spaces.plug(f"vm{number}", "eth0", node, "onebr", f"10.86.0.1{number}/24")
        yield spaces
    finally:
        spaces.close()


def test_machines_reach_each_other_through_the_tunnel(site: Namespaces, tmp_path: Path) -> None:
    for node in ("kvm1", "kvm2"):
        load_firewall(site, tmp_path, node, "service: {}")
    assert not ping(site, "vm1", "10.86.0.12")
    for node in ("kvm1", "kvm2"):
        load_firewall(site, tmp_path, node)
    until("a machine answers", lambda: ping(site, "vm1", "10.86.0.12"))


def test_a_switch_can_ask_for_multicast_groups(site: Namespaces, tmp_path: Path) -> None:
    load_firewall(site, tmp_path, "kvm1")
    # Behind b2ct's chain, this one counts what that has let in.
    site.run(
        "kvm1", "nft 'add table ip t; add chain ip t c { type filter hook input priority 9; }'"
    )
    site.run("kvm1", "nft add rule ip t c igmp type membership-query counter")
    site.run("lan", "ip link set switch type bridge mcast_querier 1")
    until("a query is let in", lambda: "packets 0 " not in site.run("kvm1", "nft list table ip t"))
    listed = json.loads(site.run("kvm1", "nft --json list chain inet b2ct input"))["nftables"]
    read = {
        rule for item in listed if "rule" in item for rule in _parse_nft_rule(item["rule"]["expr"])
    }
    assert {("igmp", "", ""), ("udp", "8472", "192.0.2.22")} <= read


def test_firewalld_opens_the_same(tmp_path: Path) -> None:
    zone = ElementTree.fromstring(rendered(tmp_path, "firewalld/zones/b2ct.xml.j2", "kvm1"))
    assert zone.find("protocol[@value='igmp']") is not None
    source = zone.find("rule/port[@port='8472'][@protocol='udp']/../source")
    assert source is not None
    assert source.get("address") == "192.0.2.22"


def test_security_groups_outlast_a_stop_of_the_firewall(site: Namespaces, tmp_path: Path) -> None:
    load_firewall(site, tmp_path, "kvm1")
    site.run("kvm1", "\n".join(line for line in RULES_SCRIPT.splitlines() if "set " not in line))
    unit = (BASE / "files/nftables.service.d/b2ct.conf").read_text()
    assert "\nExecStop=\n" in unit, "Debian's own command is taken away"
    site.run("kvm1", unit_commands(unit.replace("ExecStop=\n", ""), "ExecStop"))
    assert "b2ct" not in site.run("kvm1", "nft list tables")
    assert "physdev" in site.run("kvm1", "iptables -S")
