"""Checks of squid, CVMFS and MariaDB: each error is reported with its line, cause and remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.cache import INSERTION_POINT, SITE, with_insertion_point
from tests.support.sites.site_texts import BASE, InvalidCase, alter_site_text, notes_of, problems_of

ERROR_CASES = [
    InvalidCase(
        "cache_larger_than_its_volume",
        INSERTION_POINT,
        with_insertion_point("squid:\n  size: 90GiB #!"),
        "squid.size: 90 GiB does not fit: /var/spool/squid of cache1 has 100 GiB, of which the"
        " cache may fill 80 %, that is 80 GiB; write less, or give the node a larger volume at"
        " /var/spool/squid",
    ),
    InvalidCase(
        "cache_of_no_use",
        INSERTION_POINT,
        with_insertion_point("squid:\n  size: 512MiB #!"),
        "squid.size: 512 MiB is too little for a disk cache; give 1GiB or more, or remove "
        "this setting",
    ),
    InvalidCase(
        "open_proxy",
        INSERTION_POINT,
        with_insertion_point("squid:\n  clients:\n    - 0.0.0.0/0 #!"),
        "squid.clients[0]: 0.0.0.0/0 is larger than any site: an open proxy is abused within hours;"
        " name the networks of the nodes and VMs that use the cache",
    ),
    InvalidCase(
        "open_proxy_of_version_6",
        INSERTION_POINT,
        with_insertion_point("squid:\n  clients:\n    - '2000::/3' #!"),
        "squid.clients[0]: 2000::/3 is larger than any site: an open proxy is abused within hours;"
        " name the networks of the nodes and VMs that use the cache",
    ),
    InvalidCase(
        "statistics_for_all",
        INSERTION_POINT,
        with_insertion_point("squid:\n  monitors: [0.0.0.0/1] #!"),
        "squid.monitors[0]: 0.0.0.0/1 is larger than any site: an open proxy is abused within"
        " hours; name the networks of the nodes and VMs that use the cache",
    ),
    InvalidCase(
        "no_subnet",
        INSERTION_POINT,
        with_insertion_point("squid:\n  clients: [all] #!"),
        "squid.clients[0]: 'all' is not an IP address; write it like 10.20.0.11",
    ),
    InvalidCase(
        "host_bits",
        INSERTION_POINT,
        with_insertion_point("squid:\n  clients: [192.0.2.7/24] #!"),
        "squid.clients[0]: 192.0.2.7/24 has host bits set; the subnet is 192.0.2.0/24",
    ),
    InvalidCase(
        "every_host_of_the_world",
        INSERTION_POINT,
        with_insertion_point("squid:\n  packages: [.org] #!"),
        "squid.packages[0]: '.org' is not valid; write a host such as mirror.example.org,"
        " or .example.org for every host below it",
    ),
    InvalidCase(
        "host_covered",
        INSERTION_POINT,
        with_insertion_point("squid:\n  packages:\n    - .example.org\n    - a.example.org #!"),
        "squid.packages[1]: 'a.example.org' is covered by '.example.org' on line 32 already;"
        " remove one of the two",
    ),
    InvalidCase(
        "tunnels_to_nowhere",
        INSERTION_POINT,
        with_insertion_point("squid:\n  tunnels: true #!"),
        "squid.tunnels: no host is named that clients could tunnel to; name hosts in images,"
        " packages or destinations, or remove this setting",
    ),
    InvalidCase(
        "frontier_on_debian",
        INSERTION_POINT,
        with_insertion_point("squid:\n  flavour: frontier #!"),
        "squid.flavour: frontier-squid is packaged for EL only, cache1 runs another release;"
        " choose distribution, or an EL release for the node",
    ),
    InvalidCase(
        "repository_twice",
        INSERTION_POINT,
        with_insertion_point(
            "cvmfs:\n  repositories:\n    - belle.cern.ch\n    - belle.cern.ch #!"
        ),
        "cvmfs.repositories[1]: 'belle.cern.ch' is named twice; remove one",
    ),
    InvalidCase(
        "database_on_no_node",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  nodes: [contorl1] #!"),
        "mariadb.nodes[0]: unknown node 'contorl1'; did you mean 'control1'?",
    ),
    InvalidCase(
        "database_twice_on_a_node",
        INSERTION_POINT,
        with_insertion_point(
            "mariadb:\n  mode: galera\n  nodes:\n    - control1\n    - cache1\n    - control1 #!"
        ),
        "mariadb.nodes[2]: 'control1' is named twice; remove one",
    ),
    InvalidCase(
        "database_away_from_opennebula",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  nodes: [node1] #!"),
        "mariadb.nodes: control1 runs OpenNebula, which reaches the database on its own node"
        " only; add control1, or remove this setting",
    ),
    InvalidCase(
        "several_single_servers",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  nodes: [control1, node1] #!"),
        "mariadb.nodes: 2 servers are named, but mode single uses one; name one, or write mode:"
        " galera",
    ),
    InvalidCase(
        "galera_of_one",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  mode: galera #!"),
        "mariadb.mode: a Galera cluster of 1 server replicates nothing;"
        " name two servers and an arbitrator, or three servers, in nodes",
    ),
    InvalidCase(
        "galera_without_majority",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  mode: galera #!\n  nodes: [control1, node1]"),
        "mariadb.mode: 2 votes give no majority when the network splits the servers in halves;"
        " add an arbitrator, or make the number of servers odd",
    ),
    InvalidCase(
        "arbitrator_of_one",
        INSERTION_POINT,
        with_insertion_point("mariadb:\n  arbitrator: node1 #!"),
        "mariadb.arbitrator: an arbitrator votes in a Galera cluster only, and this is a single"
        " server; remove it, or write mode: galera",
    ),
    InvalidCase(
        "arbitrator_with_data",
        INSERTION_POINT,
        with_insertion_point(
            "mariadb:\n  mode: galera\n  nodes: [control1, node1, cache1]\n  arbitrator: node1 #!"
        ),
        "mariadb.arbitrator: 'node1' is already a database server, and has a vote;"
        " name another node, or remove it",
    ),
]
#: The number of problems for the cases that cause more than one.
PROBLEM_COUNTS = {"arbitrator_with_data": 2, "database_on_no_node": 2}


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_cache_or_database_setting_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    """Each case edits a valid site, and must cause its error on the line marked ``#!``."""
    text, line = alter_site_text(case.old, case.new, SITE)
    problems = problems_of(tmp_path, text)
    assert f"{line}: {case.message}" in problems
    assert len(problems) == PROBLEM_COUNTS.get(case.name, 1), problems


def test_frontier_squid_without_package_repository_is_refused(tmp_path: Path) -> None:
    text, _ = alter_site_text("release: debian-12", "release: rocky-9", SITE)
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid:\n  flavour: frontier #!"), text
    )
    assert problems_of(tmp_path, text) == [
        f"{line}: squid.flavour: install.repositories is empty, and no distribution has"
        " frontier-squid; add the repository that has it, with its gpg_key"
    ]


def test_squid_cache_on_root_volume_may_fill_only_half_of_it(tmp_path: Path) -> None:
    text, _ = alter_site_text(
        "      cache: {purpose: data, size: 100GiB, mount: /var/spool/squid}\n", "", SITE
    )
    site_notes = notes_of(tmp_path, text)
    assert any("its cache shares / with the system" in entry for entry in site_notes), site_notes
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid:\n  size: 11GiB #!"), text
    )
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: squid.size: 11 GiB does not fit: / of cache1 has 20 GiB")
    assert "may fill 50 %, that is 10 GiB" in problem


def test_squid_or_cvmfs_section_without_cache_node_gets_a_note(tmp_path: Path) -> None:
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid: #!\n  memory: 256MiB"), BASE
    )
    assert (
        f"{line}: note: squid: no node has the role cache, so this section is not used;"
        " give a node roles: [cache], or remove the section"
    ) in notes_of(tmp_path, text)
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("cvmfs:\n  clients: [hypervisor] #!"), BASE
    )
    assert (
        f"{line}: note: cvmfs.clients: no node has the role cache, so the clients will ask the"
        " stratum-1 servers directly; give a node roles: [cache]"
    ) in notes_of(tmp_path, text)


@pytest.mark.parametrize(
    ("mariadb_section", "expected"),
    [
        ("", ("control1",)),
        ("mariadb: {nodes: [control1]}", ("control1",)),
        ("mariadb: {mode: galera, nodes: [node1, control1], arbitrator: cache1}",
         ("node1", "control1")),
    ],
)  # fmt: skip
def test_database_nodes_default_to_control_node_or_follow_the_list(
    mariadb_section: str, expected: tuple[str, ...], tmp_path: Path
) -> None:
    text, _ = alter_site_text(INSERTION_POINT, with_insertion_point(mariadb_section), SITE)
    (tmp_path / "site.yml").write_text(text)
    assert load_site(tmp_path).database_nodes == expected


def test_galera_servers_and_arbitrator_get_tls_certificates(tmp_path: Path) -> None:
    mariadb_section = "mariadb: {mode: galera, nodes: [node1, control1], arbitrator: cache1}"
    (tmp_path / "site.yml").write_text(
        alter_site_text(INSERTION_POINT, with_insertion_point(mariadb_section), SITE)[0]
    )
    site_inventory = inventory(load_site(tmp_path))
    for name in ("node1", "control1", "cache1"):
        certificate = site_inventory.host_variables[name]["tls_certificates"][-1]
        assert certificate["name"] == "galera"
        assert certificate["group"] == "b2ct-galera"
        assert f"{name}.example.org" in certificate["hosts"]
    # The other nodes renew their certificates from the single control node, over the network.
    assert site_inventory.site_variables["tls_publish"] is True
    firewall_rules = site_inventory.host_variables["control1"]["base_firewall_rules"]
    assert ["4481"] in [rule["ports"] for rule in firewall_rules]
