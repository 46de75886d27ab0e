"""Test the variables of the base role, and the firewall ports that other roles contribute."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from b2ct.inventory import roles
from b2ct.inventory.roles import base
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.model.service import Ports
from tests.support.ansible.templates import evaluate, load


@pytest.fixture(scope="module")
def site() -> Site:
    return load_site(Path(__file__).parents[3] / "inventories" / "example")


def test_base_hostname_is_fqdn_or_short_name_as_the_installer_sets_it(site: Site) -> None:
    names = {
        name: base.host_variables(site, node)["base_hostname"]
        for name, node in site.resolved.items()
    }
    assert names["control1"] == "control1.cloud.example.org"
    assert names["cache1"] == "cache1"


def test_redundant_nodes_get_different_update_turns(site: Site) -> None:
    """A turn selects a node's window for automatic updates. HA and cluster peers must differ."""
    turns = {
        name: base.host_variables(site, node).get("base_updates_turn", 0)
        for name, node in site.resolved.items()
    }
    assert turns == {"control1": 0, "control2": 1, "node1": 0, "node2": 1, "node3": 0, "cache1": 0}


@pytest.mark.parametrize(
    ("overrides", "expected_start"),
    [
        ({}, "03:00"),
        ({"base_updates_turn": 1}, "05:00"),
        ({"base_updates_turn": 2, "base_updates_window_minutes": 45}, "06:00"),
        ({"base_updates_turn": 1, "base_updates_start": "23:30"}, "01:30"),
    ],
)
def test_update_turn_determines_start_of_update_window(
    overrides: dict[str, object], expected_start: str
) -> None:
    """Turn 0 starts at ``base_updates_start``; each later turn waits for the one before it."""
    role = Path(__file__).parents[3] / "roles" / "base"
    variables = load(role / "vars/main.yml") | load(role / "defaults/main.yml") | overrides
    assert evaluate("{{ __base_updates_begin }}", variables) == expected_start


def test_etc_hosts_names_node_addresses_and_service_address(site: Site) -> None:
    lines = {line["address"]: line["names"] for line in base.site_variables(site)["base_hosts"]}
    domain = "cloud.example.org"
    assert lines["10.20.0.11"] == [f"control1.{domain}", "control1"]
    assert lines["2001:db8:40::11"] == [f"control1-public.{domain}", "control1-public"]
    assert lines["10.20.0.5"] == [f"control.{domain}", "control"]


def test_vip_named_like_a_node_does_not_get_that_name_in_etc_hosts(site: Site) -> None:
    clashing_vips = {"node1": site.networks["service"].service_addresses["control"]}
    service = site.networks["service"].model_copy(update={"service_addresses": clashing_vips})
    edited_site = site.model_copy(update={"networks": {**site.networks, "service": service}})
    lines = base.site_variables(edited_site)["base_hosts"]
    assert [line["address"] for line in lines if "node1" in line["names"]] == ["10.20.0.21"]


def test_ports_of_all_roles_become_firewall_rules(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two fake roles declare ports: one only on cache1, the other on every node."""
    squid = Ports("squid", (3128,), site.service_subnets)
    migration = Ports("migration", ("49152-49215",), (), "udp")
    squid_part = roles.RoleSource(
        lambda *_: {}, lambda _site, node: [squid] if node.name == "cache1" else []
    )
    migration_part = roles.RoleSource(lambda *_: {}, lambda _site, _node: [migration])
    monkeypatch.setattr(roles, "ROLE_SOURCES", (squid_part, migration_part))
    rules = {
        name: roles.host_variables(site, node)["base_firewall_rules"]
        for name, node in site.resolved.items()
    }
    migration_rule = {
        "name": "migration",
        "protocol": "udp",
        "ports": ["49152-49215"],
        "sources": [],
    }
    assert rules["node1"] == [migration_rule]
    assert rules["cache1"] == [
        {"name": "squid", "protocol": "tcp", "ports": ["3128"], "sources": ["10.20.0.0/24"]},
        migration_rule,
    ]


def test_site_lists_service_subnets_and_all_subnets(site: Site) -> None:
    assert site.service_subnets == ("10.20.0.0/24",)
    assert set(site.subnets) == {
        *("10.20.0.0/24", "10.30.0.0/16", "198.51.100.0/24", "2001:db8:40::/64")
    }


def test_ports_dataclass_is_frozen() -> None:
    with pytest.raises(dataclasses.FrozenInstanceError):
        Ports("a", (1,), ()).name = "b"  # type: ignore[misc]
