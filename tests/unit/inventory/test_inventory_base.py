"""The variables of the role base, and the ports that roles contribute."""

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


def test_host_names_are_those_of_the_installers(site: Site) -> None:
    names = {
        name: base.host_variables(site, node)["base_hostname"]
        for name, node in site.resolved.items()
    }
    assert names["control1"] == "control1.cloud.example.org"
    assert names["cache1"] == "cache1"


def test_nodes_that_stand_in_for_each_other_do_not_update_at_once(site: Site) -> None:
    found = {
        name: base.host_variables(site, node).get("base_updates_turn", 0)
        for name, node in site.resolved.items()
    }
    assert found == {"control1": 0, "control2": 1, "node1": 0, "node2": 1, "node3": 0, "cache1": 0}


@pytest.mark.parametrize(
    ("given", "begin"),
    [
        ({}, "03:00"),
        ({"base_updates_turn": 1}, "05:00"),
        ({"base_updates_turn": 2, "base_updates_window_minutes": 45}, "06:00"),
        ({"base_updates_turn": 1, "base_updates_start": "23:30"}, "01:30"),
    ],
)
def test_each_turn_has_a_window_of_its_own(given: dict[str, object], begin: str) -> None:
    role = Path(__file__).parents[3] / "roles" / "base"
    variables = load(role / "vars/main.yml") | load(role / "defaults/main.yml") | given
    assert evaluate("{{ __base_updates_begin }}", variables) == begin


def test_lines_of_hosts(site: Site) -> None:
    lines = {line["address"]: line["names"] for line in base.site_variables(site)["base_hosts"]}
    domain = "cloud.example.org"
    assert lines["10.20.0.11"] == [f"control1.{domain}", "control1"]
    assert lines["2001:db8:40::11"] == [f"control1-public.{domain}", "control1-public"]
    assert lines["10.20.0.5"] == [f"control.{domain}", "control"]


def test_a_service_address_never_takes_a_node_s_name(site: Site) -> None:
    moved = {"node1": site.networks["service"].service_addresses["control"]}
    service = site.networks["service"].model_copy(update={"service_addresses": moved})
    changed = site.model_copy(update={"networks": {**site.networks, "service": service}})
    lines = base.site_variables(changed)["base_hosts"]
    assert [line["address"] for line in lines if "node1" in line["names"]] == ["10.20.0.21"]


def test_roles_contribute_ports(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    squid = Ports("squid", (3128,), site.service_subnets)
    migration = Ports("migration", ("49152-49215",), (), "udp")
    one = roles.RoleSource(
        lambda *_: {}, lambda _site, node: [squid] if node.name == "cache1" else []
    )
    other = roles.RoleSource(lambda *_: {}, lambda _site, _node: [migration])
    monkeypatch.setattr(roles, "ROLE_SOURCES", (one, other))
    rules = {
        name: roles.host_variables(site, node)["base_firewall_rules"]
        for name, node in site.resolved.items()
    }
    opened = {"name": "migration", "protocol": "udp", "ports": ["49152-49215"], "sources": []}
    assert rules["node1"] == [opened]
    assert rules["cache1"] == [
        {"name": "squid", "protocol": "tcp", "ports": ["3128"], "sources": ["10.20.0.0/24"]},
        opened,
    ]


def test_subnets(site: Site) -> None:
    assert site.service_subnets == ("10.20.0.0/24",)
    assert set(site.subnets) == {
        *("10.20.0.0/24", "10.30.0.0/16", "198.51.100.0/24", "2001:db8:40::/64")
    }


def test_ports_cannot_be_altered() -> None:
    with pytest.raises(dataclasses.FrozenInstanceError):
        Ports("a", (1,), ()).name = "b"  # type: ignore[misc]
