"""Checks of LVS services and their virtual IPs: each error has its line, cause and remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.sites.lvs import PORTAL, SITE
from tests.support.sites.site_texts import BASE, InvalidCase, alter_site_text, notes_of, problems_of

DIRECTORS = "  directors: [control1, control2]\n"
PROXY = "    proxy: {kind: squid, address: cache}\n"

ERROR_CASES = [
    InvalidCase(
        "one_director",
        DIRECTORS,
        "  directors: [control1] #!\n",
        "lvs.directors: there must be two directors, one active and one standby, not 1;"
        " name two nodes, the preferred one first",
    ),
    InvalidCase(
        "unknown_director",
        DIRECTORS,
        "  directors:\n    - control1\n    - control3 #!\n",
        "lvs.directors[1]: unknown node 'control3'; did you mean 'control2'?",
    ),
    InvalidCase(
        "twice_the_same",
        DIRECTORS,
        "  directors:\n    - control1\n    - control1 #!\n",
        "lvs.directors[1]: 'control1' is named twice; name another node",
    ),
    InvalidCase(
        "no_such_address",
        PROXY,
        "    proxy: {kind: squid, address: caches} #!\n",
        "lvs.services.proxy.address: no network has a virtual IP 'caches'; did you mean 'cache'?",
    ),
    InvalidCase(
        "address_of_ipv6",
        PROXY,
        "    proxy: {kind: squid, address: six} #!\n",
        "lvs.services.proxy.address: six of public is an IPv6 address, directors take IPv4 only;"
        " name an IPv4 address under service_addresses",
    ),
    InvalidCase(
        "address_of_the_pair",
        "lvs:\n",
        "ha: {address: cache, volumes: {database: {mount: /var/lib/mysql}}}\nlvs:\n",
        "lvs.services.proxy.address: 'cache' moves with the HA pair (line 26);"
        " give this service an address of its own under service_addresses",
    ),
    InvalidCase(
        "one_port_twice",
        PORTAL,
        "    portal: {kind: tcp, address: cache, port: 3128, servers: [node1, cache1]} #!\n",
        "lvs.services.portal.address: port 3128 of 'cache' is already used by 'proxy';"
        " give it another address, or another port",
    ),
    InvalidCase(
        "no_port",
        PORTAL,
        "    portal: {kind: tcp, address: cache, servers: [cache]} #!\n",
        "lvs.services.portal: b2ct does not know the port of a service of kind tcp;"
        " add port: with the one on which the servers listen",
    ),
    InvalidCase(
        "another_port",
        PROXY,
        "    proxy: {kind: squid, address: cache, port: 80} #!\n",
        "lvs.services.proxy.port: squid listens on 3128, and direct routing leaves the port as it"
        " is; remove this setting",
    ),
    InvalidCase(
        "unknown_server",
        PORTAL,
        "    portal:\n      {kind: tcp, address: cache, port: 80,\n       servers: [caches]} #!\n",
        "lvs.services.portal.servers[0]: 'caches' is neither a node nor a role;"
        " did you mean 'cache'?",
    ),
    InvalidCase(
        "one_server_twice",
        PORTAL,
        "    portal: {kind: tcp, address: cache, port: 80, servers: [node1, node1]} #!\n",
        "lvs.services.portal.servers[1]: 'node1' is named twice; remove one",
    ),
    InvalidCase(
        "no_squid_there",
        PROXY,
        "    proxy: {kind: squid, address: cache, servers: [cache1, node1]} #!\n",
        "lvs.services.proxy.servers: node1 runs no squid; name cache nodes",
    ),
    InvalidCase(
        "no_rocci",
        PROXY,
        "    proxy: {kind: rocci, address: cache} #!\n",
        "lvs.services.proxy: no node provides a service of kind rocci;"
        " switch it on: rocci: {enabled: true, …}",
    ),
    InvalidCase(
        "nobody_answers",
        PORTAL,
        "    portal: {kind: tcp, address: cache, port: 80} #!\n",
        "lvs.services.portal: no node provides a service of kind tcp;"
        " add servers: with the names of the nodes",
    ),
    InvalidCase(
        "not_on_that_network",
        PROXY,
        "    proxy: {kind: squid, address: front} #!\n",
        "lvs.services.proxy: cache2 has no fixed IPv4 address on 'public', the network of 'front':"
        " direct routing works within one network only;"
        " add addresses: {public: …} to the node, or name another node",
    ),
    InvalidCase(
        "director_on_dhcp",
        "    addresses: {service: 10.20.0.12}\n",
        "    addresses: {service: dhcp}\n",
        "lvs.services.proxy: control2 has no fixed IPv4 address on 'service', the network of"
        " 'cache': direct routing works within one network only;"
        " add addresses: {service: …} to the node, or name another node",
    ),
    InvalidCase(
        "weight_of_a_stranger",
        PROXY,
        "    proxy: {kind: squid, address: cache, weights: {cache3: 2}} #!\n",
        "lvs.services.proxy.weights.cache3: 'cache3' is not a server of proxy; did you mean"
        " 'cache2'?",
    ),
    InvalidCase(
        "nobody_works",
        PROXY,
        "    proxy: {kind: squid, address: cache, weights: {cache1: 0, cache2: 0}} #!\n",
        "lvs.services.proxy.weights: every server has weight 0: no server would answer;"
        " give one of them 1 or more",
    ),
    InvalidCase(
        "question_for_tcp",
        PORTAL,
        "    portal: {kind: tcp, address: cache, port: 80, servers: [cache], check: {path: /x}}"
        " #!\n",
        "lvs.services.portal.check: the check of a service of kind tcp only opens a connection;"
        " write kind: http or kind: https, or remove this setting",
    ),
    InvalidCase(
        "clients_of_squid",
        PROXY,
        "    proxy: {kind: squid, address: cache, clients: [192.0.2.0/24]} #!\n",
        "lvs.services.proxy.clients: who may use squid is set in its own section;"
        " write them under squid: clients",
    ),
    InvalidCase(
        "another_scheduler",
        PROXY,
        "    proxy: {kind: squid, address: cache, scheduler: wlx} #!\n",
        "lvs.services.proxy.scheduler: 'wlx' is not a valid value; did you mean 'wlc'?",
    ),
    InvalidCase(
        "a_blank_in_a_path",
        PORTAL,
        "    portal: {kind: http, address: cache, port: 80, servers: [cache],"
        ' check: {path: "/a b"}}'
        " #!\n",
        "lvs.services.portal.check.path: '/a b' is not valid;"
        " write a path such as /status: absolute, no blanks",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_lvs_setting_is_reported_with_its_line(case: InvalidCase, tmp_path: Path) -> None:
    """Each case edits a valid site. If it marks a line with ``#!``, the error must be there."""
    text, line = alter_site_text(case.old, case.new, SITE)
    problems = problems_of(tmp_path, text)
    messages = [problem.partition(": ")[2] for problem in problems]
    assert case.message in messages, "\n".join(messages)
    if line:
        assert f"{line}: {case.message}" in problems


def test_valid_lvs_services_get_no_notes(tmp_path: Path) -> None:
    assert [note for note in notes_of(tmp_path, SITE) if "lvs" in note] == []


def test_server_role_that_no_node_has_is_refused(tmp_path: Path) -> None:
    text = SITE.replace("roles: [hypervisor]", "roles: [cache]").replace(PROXY, "")
    text = text.replace("servers: [cache, node1]", "servers: [hypervisor]")
    assert any(
        "no node has the role 'hypervisor'" in problem for problem in problems_of(tmp_path, text)
    )


def test_lvs_service_with_single_server_gets_a_note(tmp_path: Path) -> None:
    text = SITE.replace("servers: [cache, node1]", "servers: [node1]")
    (note,) = [note for note in notes_of(tmp_path, text) if "lvs" in note]
    assert "node1 is the only server: when it fails, the service is gone" in note


def test_site_without_lvs_section_gets_no_lvs_notes(tmp_path: Path) -> None:
    assert not any("lvs" in note for note in notes_of(tmp_path, BASE))
