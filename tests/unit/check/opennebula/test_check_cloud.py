"""Checks of OpenNebula's objects: each error is reported with its line, cause and remedy."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.inventory import Secret
from b2ct.inventory.roles import opennebula_objects
from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import InvalidCase, alter_site_text, problems_of

EXAMPLE = Path(__file__).parents[4] / "inventories" / "example"


def invalid_case(name: str, section: str, message: str) -> InvalidCase:
    """Return a test case that adds the YAML ``section`` under ``opennebula`` in site.yml.

    ``message`` is the start of the expected error, without its prefix ``opennebula.``.
    """
    body = "".join(f"  {line}\n" for line in section.splitlines())
    return InvalidCase(
        name, "install:\n", f"opennebula:\n{body}install:\n", f"opennebula.{message}"
    )


ERROR_CASES = [
    invalid_case(
        "cluster_of_a_datastore",
        "clusters: {production: {}}\ndatastores:\n  shared: {ds_mad: fs, clusters: [producton]} #!",
        "datastores.shared.clusters[0]: unknown cluster 'producton'; did you mean 'production'?",
    ),
    invalid_case(
        "host_that_is_no_node",
        "hosts: {node9: {}} #!",
        "hosts.node9: unknown node 'node9'; did you mean 'node1'?",
    ),
    invalid_case(
        "system_datastore_with_driver",
        "datastores: {fast: {type: system, ds_mad: fs}} #!",
        "datastores.fast.ds_mad: a system datastore has no such driver; remove it",
    ),
    invalid_case(
        "datastore_without_driver",
        "datastores: {fast: {}} #!",
        "datastores.fast: ds_mad is missing; write for example ds_mad: fs",
    ),
    invalid_case(
        "driver_of_another_release",
        "version: '6.10'\ndatastores: {fast: {ds_mad: fs, tm_mad: local}} #!",
        "datastores.fast.tm_mad: OpenNebula 6.10 calls it 'ssh';"
        " write tm_mad: ssh, or remove the line",
    ),
    invalid_case(
        "test_template_that_is_none",
        "templates: {small: {}}\ntest_template: smal #!",
        "test_template: unknown template 'smal'; did you mean 'small'?",
    ),
    invalid_case(
        "test_template_without_templates",
        "test_template: small #!",
        "test_template: unknown template 'small'; none is defined here",
    ),
    invalid_case(
        "image_of_nothing",
        "images: {empty: {}} #!",
        "images.empty: has no data: neither cloud_image, path nor size is there;"
        " write for example cloud_image: debian-13-cloud, size: 20GiB for an empty one,"
        " or existing: true for one that OpenNebula has already",
    ),
    invalid_case(
        "image_of_two_sources",
        "images:\n  web:\n    cloud_image: debian-13-cloud\n    path: /var/tmp/web.img #!",
        "images.web.path: the image has its data from cloud_image; remove one of the two",
    ),
    invalid_case(
        "image_of_an_install_medium",
        "images: {debian: {cloud_image: debian-13}} #!",
        "images.debian.cloud_image: 'debian-13' is an installer, not a cloud image;"
        " did you mean 'debian-13-cloud'?",
    ),
    invalid_case(
        "image_in_no_datastore",
        "images: {disk: {size: 1GiB, datastore: defalt}} #!",
        "images.disk.datastore: unknown datastore 'defalt'; did you mean 'default'?",
    ),
    invalid_case(
        "network_of_nothing",
        "virtual_networks: {guests: {network: servise}} #!",
        "virtual_networks.guests.network: unknown network 'servise'; did you mean 'service'?",
    ),
    invalid_case(
        "security_group_of_a_network",
        "virtual_networks: {guests: {security_groups: [default, web]}} #!",
        "virtual_networks.guests.security_groups[1]: unknown security group 'web';"
        " choose from: default",
    ),
    invalid_case(
        "user_in_no_group",
        "users: {ada: {groups: [users, physics]}} #!",
        "users.ada.groups[1]: unknown group 'physics'; choose from: oneadmin, users",
    ),
    invalid_case(
        "administrator_outside",
        "users: {ada: {}}\ngroups: {physics: {admins: [ada]}} #!",
        "groups.physics.admins[0]: 'ada' is not in the group, so cannot administer it;"
        " add 'physics' to the user's groups",
    ),
    invalid_case(
        "quota_of_nothing",
        "groups:\n  physics:\n    quota: {datastores: {defautl: {SIZE: 5}}} #!",
        "groups.physics.quota.datastores.defautl: unknown datastore 'defautl';"
        " did you mean 'default'?",
    ),
    invalid_case(
        "owner_of_nothing",
        "templates: {small: {owner: bob}} #!",
        "templates.small.owner: unknown user 'bob'; choose from: oneadmin, serveradmin",
    ),
    invalid_case(
        "rule_for_nobody",
        'acls:\n  - {users: "@physics", resources: [VM], rights: [USE]} #!',
        "acls[0].users: unknown group 'physics'; choose from: oneadmin, users",
    ),
    invalid_case(
        "rule_written_twice",
        'acls:\n  - {users: "@users", resources: [VM], rights: [USE]}\n'
        '  - {users: "@users", resources: [VM], rights: [MANAGE]} #!',
        "acls[1]: has the same users and resources as the rule on line",
    ),
    invalid_case(
        "hook_of_no_state",
        "hooks: {heal: {resource: HOST, command: heal.rb}} #!",
        "hooks.heal: state is missing; write for example state: ERROR",
    ),
    invalid_case(
        "hook_of_no_call",
        "hooks: {heal: {type: api, command: heal.rb}} #!",
        "hooks.heal: call is missing; write for example call: one.vm.allocate",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_opennebula_object_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    """Each case edits a valid site, and must cause one error, on the line marked ``#!``."""
    text, line = alter_site_text(case.old, case.new)
    problems = problems_of(tmp_path, text)
    assert len(problems) == 1
    assert problems[0].startswith(f"{line}: {case.message}")


def test_hosts_and_virtual_networks_are_derived_from_nodes_and_networks() -> None:
    """The example site need not list its hosts or its networks' ranges a second time."""
    variables = opennebula_objects.site_variables(load_site(EXAMPLE))
    assert [host["name"] for host in variables["opennebula_objects_hosts"]] == [
        "node1",
        "node2",
        "node3",
    ]
    networks = {network["name"]: network for network in variables["opennebula_objects_networks"]}
    assert set(networks) == {"private", "public"}
    assert networks["private"]["bridge"] == "br-private"
    assert networks["private"]["ranges"] == [{"type": "IP4", "ip": "10.30.1.0", "size": 64000}]
    assert networks["public"]["ranges"] == [
        {
            "type": "IP4_6_STATIC",
            "ip": "198.51.100.100",
            "ip6": "2001:db8:40::1:0",
            "prefix_length": 64,
            "size": 151,
        }
    ]
    assert networks["public"]["attributes"]["GATEWAY"] == "198.51.100.1"


def object_role_variables(site: Site) -> dict[str, dict[str, Any]]:
    """Return, by node, the role variables that decide which node manages oned's objects."""
    return {
        name: {
            variable: value
            for variable, value in opennebula_objects.host_variables(site, node).items()
            if not isinstance(value, Secret) and variable != "opennebula_objects_whole_site"
        }
        for name, node in site.resolved.items()
    }


def test_without_ha_only_first_control_node_manages_the_objects() -> None:
    site = load_site(EXAMPLE)
    sections = {name: getattr(site, name) for name in type(site).model_fields}
    variables = object_role_variables(Site.model_construct(**sections | {"ha": None}))
    assert variables["control1"] == {"opennebula_objects_here": True}
    assert variables["control2"] == {"opennebula_objects_here": False}
    assert variables["node1"] == {}


def test_in_ha_pair_the_node_with_the_virtual_ip_manages_the_objects() -> None:
    variables = object_role_variables(load_site(EXAMPLE))
    assert variables["control1"] == variables["control2"]
    assert variables["control1"] == {"opennebula_objects_failover_address": "10.20.0.5"}
    assert variables["node1"] == {}
