"""Who is beside the nodes and the batch queue: strangers' machines, and others' addresses."""

from __future__ import annotations

import re
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.load import load_site, read_site
from tests.support.sites.site_texts import BASE, alter_site_text, problems_of
from tests.support.sites.workers import INSERTION_POINT, workers

DEBIAN = BASE.replace("almalinux-9", "debian-12")
#: Workers that need no gateway.
LOCAL = "repositories: []"
QUEUE = f"started_by: slurm\nnetwork: batch\nown_network: true\n{LOCAL}"
RANGE = "ranges: [{type: IP4, ip: 10.30.255.6, size: 4}]"
ON_SERVICE = "gateway: 10.20.0.1\n      vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]\n"


def advice(folder: Path, text: str, about: str) -> list[tuple[bool, str]]:
    """Return the notes with a text in them, each with whether ``b2ct check`` refuses the site."""
    (folder / "site.yml").write_text(text)
    found = read_site(folder).notes
    return [(isinstance(one, Fault), str(one)) for one in found if about in str(one)]


def queue(batch: str = RANGE, private: str = "", cloud: str = "", keys: str = QUEUE) -> str:
    """Return a site whose queue has a virtual network beside that of the users."""
    networks = (
        f"\n  virtual_networks:\n    private: {{{private}}}"
        f"\n    batch: {{network: private, {batch}}}"
    )
    return alter_site_text(
        INSERTION_POINT, workers(keys, extra_opennebula=networks + cloud), DEBIAN
    )[0]


def merged(site: dict[str, Any], change: dict[str, Any]) -> dict[str, Any]:
    return site | {
        key: merged(site.get(key, {}), value) if isinstance(value, dict) else value
        for key, value in change.items()
    }


def with_remedy(text: str, message: str) -> str:
    """Return a site with the YAML that a message ends in."""
    remedy = re.search(r"\{.*\}$", message)
    assert remedy, message
    return yaml.safe_dump(merged(yaml.safe_load(text), yaml.safe_load(remedy[0])))


def test_only_the_queues_addresses_reach_its_homes_and_ports(tmp_path: Path) -> None:
    assert advice(tmp_path, queue(), "workers.") == []
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    opened = {one["name"]: one["sources"] for one in variables["base_firewall_rules"]}
    assert opened["Slurm"] == opened["homes of the batch queue"] == variables["batch_networks"]
    reach = [address for one in variables["batch_networks"] for address in ip_network(one)]
    assert reach == [ip_address("10.30.255.6") + step for step in range(4)]


def test_a_deployed_queue_with_dhcp_keeps_its_subnet(tmp_path: Path) -> None:
    text = queue("ranges: [{type: ETHER, size: 4}]")
    ((refused, message),) = advice(tmp_path, text, "workers.")
    assert refused
    assert "OpenNebula does not know the addresses of VMs in 'batch'" in message
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    assert variables["batch_networks"] == ["10.30.0.0/16"]


def test_a_queue_on_a_network_of_its_own_making_is_closed_behind_nat(tmp_path: Path) -> None:
    site = yaml.safe_load(queue("ranges: [{type: ETHER, size: 4}]"))
    site["opennebula"]["virtual_networks"]["batch"] = {
        "bridge": "br-lab",
        "ranges": [{"type": "ETHER", "size": 4}],
    }
    ranges = [{"first": "10.99.0.10", "last": "10.99.0.99"}]
    ipv4 = {"subnet": "10.99.0.0/24", "gateway": "10.99.0.1", "vm_ranges": ranges}
    site["networks"]["nat"] = {"purpose": "private", "nat": True, "ipv4": ipv4}
    (tmp_path / "site.yml").write_text(yaml.safe_dump(site))
    opened = inventory(load_site(tmp_path)).host_variables["control1"]["batch_networks"]
    assert "10.30.0.0/16" in opened
    assert "10.99.0.0/24" not in opened


@pytest.mark.parametrize("network", ["private", "service"])
def test_a_shared_network_is_refused_and_the_remedy_works(tmp_path: Path, network: str) -> None:
    site = DEBIAN.replace("gateway: 10.20.0.1\n", ON_SERVICE).replace(
        "[192.0.2.53]", "[10.20.0.252]"
    )
    site = site.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    text, line = alter_site_text(
        INSERTION_POINT, workers(f"started_by: slurm\nnetwork: {network} #!\n{LOCAL}"), site
    )
    ((refused, message),) = advice(tmp_path, text, "workers.")
    assert refused
    assert f":{line}: note: workers.belle.network: every OpenNebula user can start" in message
    assert advice(tmp_path, with_remedy(text, message), "workers.") == []
    names = inventory(load_site(tmp_path)).host_variables["control1"]["batch_networks"]
    assert sum(ip_network(one).num_addresses for one in names) == 4


@pytest.mark.parametrize(
    ("change", "name"),
    [
        ({"batch": f"{RANGE}, attributes: {{FILTER_IP_SPOOFING: 'NO'}}"}, "batch"),
        ({"private": "attributes: {FILTER_IP_SPOOFING: false}"}, "private"),
        ({"private": "attributes: {FILTER_MAC_SPOOFING: 'NO'}"}, "private"),
        ({"private": "vn_mad: bridge"}, "private"),
        ({"cloud": "\n    raw: {bridge: br-private, ranges: [{type: ETHER, size: 9}]}"}, "raw"),
    ],
)
def test_a_neighbour_that_can_forge_addresses_is_refused(
    tmp_path: Path, change: dict[str, str], name: str
) -> None:
    ((refused, message),) = advice(tmp_path, queue(**change), "workers.")
    assert refused
    assert f"a VM in {name!r} can take the address of a worker" in message


@pytest.mark.parametrize(
    ("cloud", "who"),
    [
        ("\n  templates: {web: {attributes: {NIC: [{NETWORK: batch}]}}}", "the template 'web'"),
        ("\n  users: {eve: {quota: {networks: {batch: {LEASES: 1}}}}}", "the user 'eve'"),
        ("", "the workers 'pilots'"),
    ],
)
def test_nobody_else_is_given_an_own_network(tmp_path: Path, cloud: str, who: str) -> None:
    pilots = (
        "workers:\n  pilots: {organisation: belle, image: worker, number: 1, network: batch,"
        " size: {cpu: 1, memory: 1GiB, disk: 1GiB}}\n"
    )
    text = queue(RANGE.replace("4}", "9}"), cloud=cloud)
    (message,) = problems_of(tmp_path, text if cloud else text.replace("workers:\n", pilots))
    assert f"workers.belle.own_network: 'batch' is also for {who} on line" in message


@pytest.mark.parametrize(
    "virtual",
    [
        "lan: {network: service}",
        "lan: {bridge: br-service, ranges: [{type: ETHER, size: 9}]}",
        "lan: {bridge: mine, ranges: [{type: IP4, ip: 10.20.0.200, size: 9}]}",
    ],
)
def test_an_organisation_is_kept_off_the_service_network(tmp_path: Path, virtual: str) -> None:
    site = BASE.replace("gateway: 10.20.0.1\n", ON_SERVICE)
    site = site.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    cloud = f"\n  virtual_networks: {{{virtual}}}"
    text, _ = alter_site_text(
        INSERTION_POINT, workers(f"network: lan\n{LOCAL}", extra_opennebula=cloud), site
    )
    ((refused, message),) = advice(tmp_path, text, "workers.")
    assert refused
    assert "belle is root on its workers, and 'lan' puts them on the service network" in message
    assert advice(tmp_path, with_remedy(text, message), "workers.") == []


def test_an_organisation_beside_nodes_on_another_network_gets_a_note(tmp_path: Path) -> None:
    text, _ = alter_site_text(INSERTION_POINT, workers(LOCAL))
    assert advice(tmp_path, text, "workers.") == []
    text = text.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
    ((refused, message),) = advice(tmp_path, text, "workers.")
    assert not refused
    assert "puts them beside node1 on network 'private'" in message


def board(address: str, agent: str = "fence_apc") -> tuple[str, str]:
    fence = (
        f"    fence: [{{agent: {agent}, options: {{ip: {address}, username: b2ct, plug: x}}}}]\n"
    )
    return "    serial: SN0002\n", f"    serial: SN0002\n{fence}"


@pytest.mark.parametrize(
    ("change", "refused", "message"),
    [
        (board("10.20.0.21"), True, "10.20.0.21 is the fence device of node1 on line"),
        (board("10.20.0.11"), True, "10.20.0.11 is the fence device of node1 on line"),
        (
            board("10.20.0.5", "fence_ipmilan"),
            True,
            "service_addresses.control: 10.20.0.5 is the fence device",
        ),
        (("[ntp.example.org]", "[10.20.0.21]"), False, "10.20.0.21 is a time server on line"),
        (("[192.0.2.53]", "[10.20.0.21]"), False, "10.20.0.21 is a name server on line"),
    ],
)
def test_a_node_with_the_address_of_something_else(
    tmp_path: Path, change: tuple[str, str], refused: bool, message: str
) -> None:
    ((is_fault, found),) = advice(tmp_path, alter_site_text(*change)[0], "addresses.")
    assert (is_fault, message in found) == (refused, True)


def test_a_node_may_run_the_virtual_machine_that_is_another_node(tmp_path: Path) -> None:
    assert (
        advice(tmp_path, alter_site_text(*board("10.20.0.11", "fence_virsh"))[0], "addresses.")
        == []
    )


@pytest.mark.parametrize(
    ("portal", "refused"), [("10.77.0.11", False), ('"10.77.0.21:3260"', True)]
)
def test_only_a_node_that_does_not_use_the_san_can_be_its_portal(
    tmp_path: Path, portal: str, refused: bool
) -> None:
    text = (Path(__file__).parents[3] / "lab/sites/iscsi2/site.yml").read_text()
    text, _ = alter_site_text("[10.77.0.11, 10.78.0.11]", f"[{portal}, 10.78.0.9]", text)
    assert [one[0] for one in advice(tmp_path, text, "is an iSCSI portal")] == [refused]
