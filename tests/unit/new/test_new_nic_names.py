"""A NIC that is found by its MAC address must have its name wherever a service is told that."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.new_command import blank_workstation, run_new
from tests.support.sites.site_texts import SSH_KEY

__all__ = ["blank_workstation"]  # for pytest

MAC = "52:54:00:00:01:0"
SERVERS = "name,role,IP,MAC\n" + "".join(
    f"{name},{role},192.0.2.3{number},{MAC}{number}\n"
    for number, (name, role) in enumerate([("a", "control"), ("b", "kvm"), ("c", "kvm")], 1)
)
VXLAN = """
opennebula:
  virtual_networks:
    own: {vn_mad: vxlan, attributes: {VLAN_ID: 5000}}
"""
LVS = """
networks: {service: {service_addresses: {web: 192.0.2.9}}}
lvs:
  directors: [b, c]
  services: {web: {kind: tcp, address: web, port: 8080, servers: [a]}}
"""
SECOND_UPLINK = """
networks: {storage: {purpose: private, ipv4: {subnet: 10.40.0.0/24}}}
nodes: {a: {nics: [eno2], attach: {storage: {device: eno2}}, addresses: {storage: 10.40.0.1}}}
"""
PRIMARY = """
hardware:
  server:
    nics: [eno1, eno2]
    bonds: {bond0: {members: [eno1, eno2], mode: active-backup, options: {primary: eno1}}}
    attach: {service: {device: bond0}}
nodes: {a: {attach: {service: {device: bond0}}}}
"""


def merged(old: Any, new: Any) -> Any:
    if not isinstance(old, dict):
        return new
    return old | {key: merged(old.get(key), value) for key, value in new.items()}


@pytest.mark.parametrize(
    ("addition", "nodes"),
    [
        ("{}", ""),
        (VXLAN, "bc"),
        (LVS, "bc"),
        (SECOND_UPLINK, "a"),
        (PRIMARY + "install: {release: debian-13}", ""),
        (PRIMARY + "install: {release: almalinux-9}", "abc"),
    ],
    ids=["default", "VXLAN", "LVS", "NAT", "primary on Debian", "primary on EL"],
)
def test_only_the_names_that_a_service_gets_are_required(addition: str, nodes: str) -> None:
    Path("servers.csv").write_text(SERVERS)
    options = ("--domain", "example.org", "--ssh-key", SSH_KEY, "--servers", "servers.csv")
    assert run_new("torino", *options).exit_code == 0
    file = Path("inventories/torino/site.yml")
    site = merged(yaml.safe_load(file.read_text()), yaml.safe_load(addition))
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    hosts = inventory(load_site(file)).host_variables
    assert {
        name: hosts[name]["precheck_nics"] for name in hosts if "precheck_nics" in hosts[name]
    } == {name: {"eno1": f"{MAC}{'abc'.index(name) + 1}"} for name in nodes}
