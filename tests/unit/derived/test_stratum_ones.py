"""Which servers the cache allows, and whether workers reach it: the rules of `b2ct check`."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.collection.roles import role_variables
from b2ct.derived.stratum_ones import SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model.ports import SQUID_DESTINATION_PORTS
from tests.support.sites.cache import INSERTION_POINT, SITE, with_insertion_point
from tests.support.sites.site_texts import alter_site_text, notes_of, problems_of
from tests.support.sites.workers import workers

#: From etc/cvmfs/domain.d of cvmfs-contrib/config-repo.
EESSI = {
    "aws-eu-central-s1.eessi.science",
    "azure-us-east-s1.eessi.science",
    "ral-uk-s1.eessi.science",
}
SUBNET = "      subnet: 10.30.0.0/16\n"
ROUTED = SITE.replace(SUBNET, f"{SUBNET}      gateway: 10.30.0.1\n")


def variables(folder: Path, text: str) -> dict:
    (folder / "site.yml").write_text(text)
    return dict(inventory(load_site(folder)).site_variables)


def allowed(folder: Path, text: str) -> set[str]:
    found = variables(folder, alter_site_text(INSERTION_POINT, with_insertion_point(text), SITE)[0])
    return {*found["squid_stratum_ones"], *found["squid_further_hosts"]}


def advice(folder: Path, text: str, about: str) -> list[str]:
    return [note for note in notes_of(folder, text) if f" {about}" in note]


def test_all_servers_of_the_default_repositories_are_allowed(tmp_path: Path) -> None:
    hosts = allowed(tmp_path, "")
    assert {"grid-cvmfs-one.desy.de", "cvmfs01.nikhef.nl", "sampacs01.if.usp.br"} <= hosts
    assert {"cvmfs-s1.hpc.swin.edu.au", "cernvmfs.gridpp.rl.ac.uk", ".openhtc.io"} <= hosts
    assert not hosts & EESSI


def test_the_servers_follow_from_the_repositories(tmp_path: Path) -> None:
    eessi = "cvmfs: {repositories: [software.eessi.io]}"
    hosts = allowed(tmp_path, f"{eessi}\nsquid: {{destinations: [own.example.org]}}")
    assert {*EESSI, "cvmfs-stratum-one.cern.ch", "own.example.org"} <= hosts
    assert "grid-cvmfs-one.desy.de" not in hosts
    assert (
        advice(
            tmp_path,
            alter_site_text(INSERTION_POINT, with_insertion_point(eessi), SITE)[0],
            "cvmfs.",
        )
        == []
    )
    text, _ = alter_site_text(INSERTION_POINT, workers("repositories: [software.eessi.io]"), SITE)
    assert set(variables(tmp_path, text)["squid_stratum_ones"]) >= EESSI


def test_the_cache_allows_the_ports_of_the_table() -> None:
    default = role_variables("squid", "defaults/main")["squid_destination_ports"]
    assert tuple(default) == SQUID_DESTINATION_PORTS
    servers = [
        one
        for table in (SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY)
        for row in table.values()
        for one in row
    ]
    assert {int(one.partition(":")[2] or 80) for one in servers} <= set(default)


def test_an_own_list_that_drops_the_configuration_repository(tmp_path: Path) -> None:
    own = "cvmfs:\n  repositories: [software.eessi.io]\n  stratum_ones: [.eessi.science] #!"
    assert allowed(tmp_path, own) == {".eessi.science"}
    text, line = alter_site_text(INSERTION_POINT, with_insertion_point(own), SITE)
    assert advice(tmp_path, text, "cvmfs.") == [
        f"{line}: note: cvmfs.stratum_ones: it replaces b2ct's list, so the cache refuses servers"
        " of cvmfs-config.cern.ch, which has the clients' configuration, and clients go past the"
        " cache; remove this setting and put your own hosts into squid.destinations, or add"
        " cvmfs-stratum-one.cern.ch, cernvmfs.gridpp.rl.ac.uk, cvmfs-s1bnl.opensciencegrid.org,"
        " cvmfs-s1fnal.opensciencegrid.org"
    ]
    added = "squid: {destinations: [.cern.ch, .rl.ac.uk, .opensciencegrid.org]}"
    assert (
        advice(
            tmp_path,
            alter_site_text(INSERTION_POINT, with_insertion_point(added), text)[0],
            "cvmfs.",
        )
        == []
    )
    text = text.replace("[.eessi.science]", "[.cern.ch, .rl.ac.uk, .opensciencegrid.org]")
    (note,) = advice(tmp_path, text, "cvmfs.")
    assert "servers of software.eessi.io" in note and all(host in note for host in EESSI)


def test_a_repository_without_a_known_server(tmp_path: Path) -> None:
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("cvmfs:\n  repositories: [sw.example.net] #!"), SITE
    )
    assert advice(tmp_path, text, "cvmfs.") == [
        f"{line}: note: cvmfs.repositories[0]: b2ct knows no server of sw.example.net, so the cache"
        " may refuse it; add its servers to squid.destinations; if the clients do not know them"
        " either, write them under cvmfs.domains as example.net"
    ]
    named = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid: {destinations: [s1.example.net]}"), text
    )[0]
    assert advice(tmp_path, named, "cvmfs.") == []


@pytest.mark.parametrize(
    ("server", "refused"),
    [
        ("http://s1.example.net:8000", False),
        ("http://s1.example.net", False),
        ("http://s1.example.net:99999", True),
        ("https://s1.example.net", True),
    ],
)
def test_an_own_server_on_another_port(tmp_path: Path, server: str, *, refused: bool) -> None:
    own = f"cvmfs: {{domains: {{example.net: {{servers: ['{server}/cvmfs/@fqrn@']}}}}}}"
    found = advice(
        tmp_path, alter_site_text(INSERTION_POINT, with_insertion_point(own), SITE)[0], "cvmfs."
    )
    assert [f"the cache refuses {server}," in note for note in found] == [True] * refused


def test_workers_of_squid_are_not_the_section_workers(tmp_path: Path) -> None:
    text, line = alter_site_text(
        INSERTION_POINT, with_insertion_point("squid: {workers: 4} #!"), SITE
    )
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: squid.workers: unknown setting 'workers'")
    assert "destinations" in problem and "write it as" not in problem


def test_virtual_networks_have_the_search_domains(tmp_path: Path) -> None:
    def search(text: str) -> str:
        (network,) = variables(tmp_path, text)["opennebula_objects_networks"]
        return network["attributes"]["SEARCH_DOMAIN"]

    assert search(SITE) == "example.org"
    two = SITE.replace("[192.0.2.53]", "[192.0.2.53], search: [a.example, b.example]")
    assert search(two) == "a.example b.example"


def test_only_check_refuses_workers_without_a_route(tmp_path: Path) -> None:
    text, line = alter_site_text(INSERTION_POINT, workers("network: private #!"), SITE)
    (tmp_path / "site.yml").write_text(text)
    done = CliRunner().invoke(main, ["check", str(tmp_path)])
    assert done.exit_code == 2
    assert (
        f"site.yml:{line}: workers.belle.network: its workers reach neither a cache nor a CVMFS"
        " server, and can mount nothing: 'private' has no gateway"
    ) in done.output
    assert "networks.private.ipv4.gateway" in done.output
    assert CliRunner().invoke(main, ["show", str(tmp_path)]).exit_code == 0
    assert (
        advice(
            tmp_path,
            alter_site_text(INSERTION_POINT, workers(), ROUTED)[0],
            "workers.belle.network",
        )
        == []
    )
    idle = alter_site_text(INSERTION_POINT, workers("organisation: juno\nrepositories: []"), SITE)[
        0
    ]
    assert advice(tmp_path, idle, "workers.belle.network") == []


@pytest.mark.parametrize(
    ("of_network", "of_workers", "is_judged"),
    [
        ("ROUTES: 0.0.0.0/0 via 10.30.0.1", "", False),
        ("METHOD: dhcp", "", False),
        ("METHOD: static", "", True),
        ("", "NIC_DEFAULT: {GATEWAY: 10.30.0.1}", False),
        ("", "CONTEXT: {NETWORK: true, START_SCRIPT: ip route add default via 10.30.0.1}", False),
        ("", "CONTEXT: {NETWORK: true, START_SCRIPT: date, SSH_PUBLIC_KEY: a@router}", True),
    ],
)
def test_workers_with_other_routes_are_not_judged(
    tmp_path: Path, of_network: str, of_workers: str, is_judged: bool
) -> None:
    data = yaml.safe_load(alter_site_text(INSERTION_POINT, workers(), SITE)[0])
    data["opennebula"]["version"] = "7.4"
    data["opennebula"]["virtual_networks"] = {
        "private": {"attributes": yaml.safe_load(of_network) or {}}
    }
    data["workers"]["belle"]["attributes"] = yaml.safe_load(of_workers) or {}
    (tmp_path / "site.yml").write_text(yaml.safe_dump(data, sort_keys=False))
    done = CliRunner().invoke(main, ["check", str(tmp_path)])
    found = done.exit_code, "its workers reach" in done.output
    assert found == (2 * is_judged, is_judged), done.output


def test_the_sites_own_servers_may_need_no_gateway(tmp_path: Path) -> None:
    text = alter_site_text(
        INSERTION_POINT, workers("organisation: juno\nrepositories: [sw.example.net]"), SITE
    )[0]
    own = "cvmfs: {domains: {example.net: {servers: ['http://s1.example.net/cvmfs/@fqrn@']}}}"
    (note,) = advice(
        tmp_path,
        alter_site_text(INSERTION_POINT, with_insertion_point(own), text)[0],
        "workers.belle.network",
    )
    assert "its workers go past the cache" in note


@pytest.mark.parametrize(
    ("ports", "said"),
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
def test_security_groups_in_the_way(tmp_path: Path, ports: str, said: str | None) -> None:
    data = yaml.safe_load(alter_site_text(INSERTION_POINT, workers(), ROUTED)[0])
    rules = [{"protocol": "tcp", "direction": "outbound", "ports": ports}]
    data["opennebula"]["security_groups"] = {"narrow": {"rules": rules}}
    data["opennebula"]["virtual_networks"] = {"private": {"security_groups": ["narrow"]}}
    found = advice(tmp_path, yaml.safe_dump(data, sort_keys=False), "workers.belle.network")
    assert [note.partition(": ")[2].startswith(said) for note in found] == [True] * bool(said)
