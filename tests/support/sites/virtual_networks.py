"""Sites with bridged and overlay virtual networks."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import HEAD, notes_of

SITE = f"""\
{HEAD}networks:
  service:
    purpose: service
    ipv4:
      subnet: 192.0.2.0/24
      gateway: 192.0.2.1
      vm_ranges: [{{first: 192.0.2.200, last: 192.0.2.247}}]
    ipv6: {{subnet: "2001:db8:2::/64", gateway: "2001:db8:2::1"}}
    service_addresses: {{control: 192.0.2.5}}
  external:
    purpose: public
    vlan: 74
    ipv4: {{subnet: 198.51.100.0/24, gateway: 198.51.100.1}}
install: {{release: debian-12}}
hardware:
  server:
    nics: [eno1, eno2, eno3, eno4, eno5]
    bonds:
      bond1: {{members: [eno3, eno4]}}
    attach:
      service: {{device: eno1, bridge: br0}}
      external: {{device: eno2}}
    disk: {{rule: {{type: ssd, min_size: 400GB, max_size: 500GB}}, size: 480GB}}
    volumes:
      root: {{size: 20GiB, mount: /}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one}}
nodes:
  front:
    roles: [control]
    hardware: server
    serial: S0
    addresses: {{service: 192.0.2.10}}
  kvm1:
    roles: [hypervisor]
    hardware: server
    macs: {{eno1: "52:54:00:00:00:21"}}
    addresses: {{service: 192.0.2.21}}
    fence: [{{agent: fence_ipmilan, options: {{ip: 192.0.2.121, username: b2ct}}}}]
  kvm2:
    roles: [hypervisor]
    hardware: server
    serial: S2
    addresses: {{service: 192.0.2.22}}
opennebula:
  version: "7.4"
  security_groups:
    ssh:
      rules:
        - {{protocol: tcp, direction: inbound, ports: "22"}}
        - {{protocol: all, direction: outbound}}
  virtual_networks:
"""
OVERLAY = "overlay: {vn_mad: vxlan, ranges: [{type: IP4, ip: 10.86.0.10, size: 48}]}"

Edit = tuple[str, str]
NO_EDIT = ("", "")
BRIDGED = ("{device: eno2}", "{device: eno2, bridge: br-ext}")


def site_text_with(networks: str, edit: Edit = NO_EDIT) -> str:
    """Return site.yml with each line of ``networks`` as an entry of ``virtual_networks``.

    ``edit`` is an ``(old, new)`` replacement in the rest of the site.
    """
    assert edit[0] in SITE
    return SITE.replace(*edit) + "".join(f"    {line}\n" for line in networks.splitlines())


def load_without_notes(folder: Path, networks: str, edit: Edit = NO_EDIT) -> Site:
    """Load the site, and assert that it has no notes about its virtual networks."""
    assert not [
        note
        for note in notes_of(folder, site_text_with(networks, edit))
        if "virtual_networks" in note
    ]
    return load_site(folder / "site.yml")


def network_variable(site: Site, name: str) -> dict[str, Any]:
    """Return a virtual network's entry in ``opennebula_objects_networks``."""
    networks = site_variables(site)["opennebula_objects_networks"]
    return next(network for network in networks if network["name"] == name)


def vlan(attributes: str, name: str = "t") -> str:
    return f"{name}: {{vn_mad: 802.1Q, attributes: {{{attributes}}}}}"


def vxlan(attributes: str, name: str = "o") -> str:
    return f"{name}: {{vn_mad: vxlan, attributes: {{{attributes}}}}}"
