"""Test which CVMFS servers the cache allows, and the check that workers can reach it."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.declarations.roles import role_variables
from b2ct.derived.stratum_ones import SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model.ports import SQUID_DESTINATION_PORTS
from tests.support.sites.cache import INSERTION_POINT, SITE, with_insertion_point
from tests.support.sites.site_texts import alter_site_text, notes_of, problems_of
from tests.support.sites.workers import workers

#: From etc/cvmfs/domain.d of cvmfs-contrib/config-repo.
EESSI_SERVERS = {
    "aws-eu-central-s1.eessi.science",
    "azure-us-east-s1.eessi.science",
    "ral-uk-s1.eessi.science",
}
SUBNET = "      subnet: 10.30.0.0/16\n"
SITE_WITH_GATEWAY = SITE.replace(SUBNET, f"{SUBNET}      gateway: 10.30.0.1\n")


def site_variables(folder: Path, text: str) -> dict:
    (folder / "site.yml").write_text(text)
    return dict(inventory(load_site(folder)).site_variables)


def allowed_hosts(folder: Path, text: str) -> set[str]:
    """Return the hosts that Squid allows when ``text`` is added to the site."""
    variables = site_variables(
        folder, alter_site_text(INSERTION_POINT, with_insertion_point(text), SITE)[0]
    )
    return {*variables["squid_stratum_ones"], *variables["squid_further_hosts"]}


def notes_about(folder: Path, text: str, setting: str) -> list[str]:
    """Return the notes of the site ``text`` that concern ``setting``."""
    return [note for note in notes_of(folder, text) if f" {setting}" in note]


def test_all_servers_of_the_default_repositories_are_allowed(tmp_path: Path) -> None:
    """Squid allows their CVMFS Stratum 1 servers, but not those of EESSI, which is no default."""
    hosts = allowed_hosts(tmp_path, "")
    assert {"grid-cvmfs-one.desy.de", "cvmfs01.nikhef.nl", "sampacs01.if.usp.br"} <= hosts
    assert {"cvmfs-s1.hpc.swin.edu.au", "cernvmfs.gridpp.rl.ac.uk", ".openhtc.io"} <= hosts
    assert not hosts & EESSI_SERVERS


def test_allowed_servers_are_derived_from_configured_repositories(tmp_path: Path) -> None:
    """Squid allows the CVMFS servers of the repositories in ``cvmfs`` or in a worker pool."""
    eessi = "cvmfs: {repositories: [software.eessi.io]}"
    hosts = allowed_hosts(tmp_path, f"{eessi}\nsquid: {{destinations: [own.example.org]}}")
    assert {*EESSI_SERVERS, "cvmfs-stratum-one.cern.ch", "own.example.org"} <= hosts
    assert "grid-cvmfs-one.desy.de" not in hosts
    assert (
        notes_about(
            tmp_path,
            alter_site_text(INSERTION_POINT, with_insertion_point(eessi), SITE)[0],
            "cvmfs.",
        )
        == []
    )
    text, _ = alter_site_text(INSERTION_POINT, workers("repositories: [software.eessi.io]"), SITE)
    assert set(site_variables(tmp_path, text)["squid_stratum_ones"]) >= EESSI_SERVERS


def test_squid_allows_the_ports_of_all_known_stratum_ones() -> None:
    allowed_ports = role_variables("squid", "defaults/main")["squid_destination_ports"]
    assert tuple(allowed_ports) == SQUID_DESTINATION_PORTS
    servers = [
        server
        for table in (SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY)
        for row in table.values()
        for server in row
    ]
    assert {int(server.partition(":")[2] or 80) for server in servers} <= set(allowed_ports)


def test_custom_stratum_one_list_without_needed_servers_gets_a_note(tmp_path: Path) -> None:
    """The list first lacks the configuration repository's servers, and later EESSI's.

    Adding them to ``squid.destinations`` removes the note. ``#!`` marks the line that the note must
    name.
    """
    cvmfs_section = (
        "cvmfs:\n  repositories: [software.eessi.io]\n  stratum_ones: [.eessi.science] #!"
    )
    assert allowed_hosts(tmp_path, cvmfs_section) == {".eessi.science"}
    text, line = alter_site_text(INSERTION_POINT, with_insertion_point(cvmfs_section), SITE)
    assert notes_about(tmp_path, text, "cvmfs.") == [
        f"{line}: note: cvmfs.stratum_ones: it replaces b2ct's list, so the cache refuses servers"
        " of cvmfs-config.cern.ch, which has the clients' configuration, and clients go past the"
        " cache; remove this setting and put your own hosts into squid.destinations, or add"
        " cvmfs-stratum-one.cern.ch, cernvmfs.gridpp.rl.ac.uk, cvmfs-s1bnl.opensciencegrid.org,"
        " cvmfs-s1fnal.opensciencegrid.org"
    ]
    added = "squid: {destinations: [.cern.ch, .rl.ac.uk, .opensciencegrid.org]}"
    assert (
        notes_about(
            tmp_path,
            alter_site_text(INSERTION_POINT, with_insertion_point(added), text)[0],
            "cvmfs.",
        )
        == []
    )
    text = text.replace("[.eessi.science]", "[.cern.ch, .rl.ac.uk, .opensciencegrid.org]")
    (note,) = notes_about(tmp_path, text, "cvmfs.")
    assert "servers of software.eessi.io" in note and all(host in note for host in EESSI_SERVERS)


def test_repository_without_known_server_gets_a_note(tmp_path: Path) -> None:
    """``#!`` marks the line that the note must name. Allowing a server removes the note."""
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("cvmfs:\n  repositories: [sw.example.net] #!"), SITE
    )
    assert notes_about(tmp_path, text, "cvmfs.") == [
        f"{line}: note: cvmfs.repositories[0]: b2ct knows no server of sw.example.net, so the cache"
        " may refuse it; add its servers to squid.destinations; if the clients do not know them"
        " either, write them under cvmfs.domains as example.net"
    ]
    with_destination = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid: {destinations: [s1.example.net]}"), text
    )[0]
    assert notes_about(tmp_path, with_destination, "cvmfs.") == []


@pytest.mark.parametrize(
    ("server", "refused"),
    [
        ("http://s1.example.net:8000", False),
        ("http://s1.example.net", False),
        ("http://s1.example.net:99999", True),
        ("https://s1.example.net", True),
    ],
)
def test_custom_server_gets_note_if_cache_refuses_its_port(
    tmp_path: Path, server: str, *, refused: bool
) -> None:
    cvmfs_section = f"cvmfs: {{domains: {{example.net: {{servers: ['{server}/cvmfs/@fqrn@']}}}}}}"
    cvmfs_notes = notes_about(
        tmp_path,
        alter_site_text(INSERTION_POINT, with_insertion_point(cvmfs_section), SITE)[0],
        "cvmfs.",
    )
    assert [f"the cache refuses {server}," in note for note in cvmfs_notes] == [True] * refused


def test_unknown_squid_workers_gets_no_hint_to_workers_section(tmp_path: Path) -> None:
    """``workers`` is also a top-level section, but the hint must not suggest moving it there."""
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid: {workers: 4} #!"), SITE
    )
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: squid.workers: unknown setting 'workers'")
    assert "destinations" in problem and "write it as" not in problem


def test_virtual_networks_have_the_search_domains(tmp_path: Path) -> None:
    def search_domain(text: str) -> str:
        (network,) = site_variables(tmp_path, text)["opennebula_objects_networks"]
        return network["attributes"]["SEARCH_DOMAIN"]

    assert search_domain(SITE) == "example.org"
    with_two_domains = SITE.replace("[192.0.2.53]", "[192.0.2.53], search: [a.example, b.example]")
    assert search_domain(with_two_domains) == "a.example b.example"


def test_workers_without_route_fail_check_but_not_show(tmp_path: Path) -> None:
    """Workers on a network without a gateway cannot reach CVMFS; `b2ct show` still works.

    A gateway solves that, and workers without repositories need none.
    """
    text, line = alter_site_text(INSERTION_POINT, workers("network: private #!"), SITE)
    (tmp_path / "site.yml").write_text(text)
    result = CliRunner().invoke(main, ["check", str(tmp_path)])
    assert result.exit_code == 2
    assert (
        f"site.yml:{line}: workers.belle.network: its workers reach neither a cache nor a CVMFS"
        " server, and can mount nothing: 'private' has no gateway"
    ) in result.output
    assert "networks.private.ipv4.gateway" in result.output
    assert CliRunner().invoke(main, ["show", str(tmp_path)]).exit_code == 0
    assert (
        notes_about(
            tmp_path,
            alter_site_text(INSERTION_POINT, workers(), SITE_WITH_GATEWAY)[0],
            "workers.belle.network",
        )
        == []
    )
    without_repositories = alter_site_text(
        INSERTION_POINT, workers("organisation: juno\nrepositories: []"), SITE
    )[0]
    assert notes_about(tmp_path, without_repositories, "workers.belle.network") == []


@pytest.mark.parametrize(
    ("network_attributes", "worker_attributes", "is_refused"),
    [
        ("ROUTES: 0.0.0.0/0 via 10.30.0.1", "", False),
        ("METHOD: dhcp", "", False),
        ("METHOD: static", "", True),
        ("", "NIC_DEFAULT: {GATEWAY: 10.30.0.1}", False),
        ("", "CONTEXT: {NETWORK: true, START_SCRIPT: ip route add default via 10.30.0.1}", False),
        ("", "CONTEXT: {NETWORK: true, START_SCRIPT: date, SSH_PUBLIC_KEY: a@router}", True),
    ],
)
def test_route_check_skips_workers_that_may_get_routes_otherwise(
    tmp_path: Path, network_attributes: str, worker_attributes: str, is_refused: bool
) -> None:
    """The network has no gateway, but ROUTES, DHCP, a NIC default or a script may add a route.

    The word "router" in an SSH key must not count. A refusal has exit code 2.
    """
    data = yaml.safe_load(alter_site_text(INSERTION_POINT, workers(), SITE)[0])
    data["opennebula"]["version"] = "7.4"
    data["opennebula"]["virtual_networks"] = {
        "private": {"attributes": yaml.safe_load(network_attributes) or {}}
    }
    data["workers"]["belle"]["attributes"] = yaml.safe_load(worker_attributes) or {}
    (tmp_path / "site.yml").write_text(yaml.safe_dump(data, sort_keys=False))
    result = CliRunner().invoke(main, ["check", str(tmp_path)])
    outcome = result.exit_code, "its workers reach" in result.output
    assert outcome == (2 * is_refused, is_refused), result.output


def test_workers_without_gateway_get_only_a_note_for_site_own_servers(tmp_path: Path) -> None:
    """The site's own CVMFS server may be reachable without a gateway, unlike the public ones."""
    text = alter_site_text(
        INSERTION_POINT, workers("organisation: juno\nrepositories: [sw.example.net]"), SITE
    )[0]
    cvmfs_section = (
        "cvmfs: {domains: {example.net: {servers: ['http://s1.example.net/cvmfs/@fqrn@']}}}"
    )
    (note,) = notes_about(
        tmp_path,
        alter_site_text(INSERTION_POINT, with_insertion_point(cvmfs_section), text)[0],
        "workers.belle.network",
    )
    assert "its workers go past the cache" in note


@pytest.mark.parametrize(
    ("ports", "expected"),
    [
        ("80,3128,8000", None),
        ("80,8000", "note: workers.belle.network: its workers go past the cache"),
        # The configuration repository has servers only on port 80.
        ("3128,8000", "note: workers.belle.network: its workers get no software while the"),
        (
            "3128",
            "note: workers.belle.network: its workers get no software while the cache is down",
        ),
        (
            "443",
            "note: workers.belle.network: its workers reach neither a cache nor a CVMFS server",
        ),
    ],
)
def test_security_group_that_blocks_cache_or_servers_gets_a_note(
    tmp_path: Path, ports: str, expected: str | None
) -> None:
    """``ports`` are the allowed outbound ports: 3128 is Squid, 80 and 8000 are CVMFS servers."""
    data = yaml.safe_load(alter_site_text(INSERTION_POINT, workers(), SITE_WITH_GATEWAY)[0])
    rules = [{"protocol": "tcp", "direction": "outbound", "ports": ports}]
    data["opennebula"]["security_groups"] = {"narrow": {"rules": rules}}
    data["opennebula"]["virtual_networks"] = {"private": {"security_groups": ["narrow"]}}
    network_notes = notes_about(
        tmp_path, yaml.safe_dump(data, sort_keys=False), "workers.belle.network"
    )
    assert [note.partition(": ")[2].startswith(expected) for note in network_notes] == [
        True
    ] * bool(expected)
