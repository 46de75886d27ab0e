"""Checks that keep untrusted VMs away from nodes and batch queue, and find address conflicts."""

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

DEBIAN_SITE = BASE.replace("almalinux-9", "debian-12")
#: Workers without CVMFS repositories need no gateway.
NO_REPOSITORIES = "repositories: []"
QUEUE_SETTINGS = f"started_by: slurm\nnetwork: batch\nown_network: true\n{NO_REPOSITORIES}"
BATCH_RANGE = "ranges: [{type: IP4, ip: 10.30.255.6, size: 4}]"
SERVICE_VM_RANGE = (
    "gateway: 10.20.0.1\n      vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]\n"
)


def findings(folder: Path, text: str, keyword: str) -> list[tuple[bool, str]]:
    """Load a site, and return (is a fault, text) for each note that contains ``keyword``.

    A fault makes `b2ct check` refuse the site, although the site still loads.
    """
    (folder / "site.yml").write_text(text)
    site_notes = read_site(folder).notes
    return [(isinstance(note, Fault), str(note)) for note in site_notes if keyword in str(note)]


def site_with_queue(
    batch: str = BATCH_RANGE,
    private: str = "",
    cloud: str = "",
    worker_settings: str = QUEUE_SETTINGS,
) -> str:
    """Return a site whose batch queue has its own virtual network, next to the users' one.

    ``batch`` and ``private`` are the YAML settings of these two networks. ``cloud`` is more text
    for the ``opennebula`` section.
    """
    networks = (
        f"\n  virtual_networks:\n    private: {{{private}}}"
        f"\n    batch: {{network: private, {batch}}}"
    )
    return alter_site_text(
        INSERTION_POINT, workers(worker_settings, extra_opennebula=networks + cloud), DEBIAN_SITE
    )[0]


def deep_merge(site: dict[str, Any], change: dict[str, Any]) -> dict[str, Any]:
    """Return ``site`` with ``change`` merged into it recursively."""
    return site | {
        key: deep_merge(site.get(key, {}), value) if isinstance(value, dict) else value
        for key, value in change.items()
    }


def with_remedy(text: str, message: str) -> str:
    """Return the site's text with the YAML fix at the end of ``message`` merged into it."""
    remedy = re.search(r"\{.*\}$", message)
    assert remedy, message
    return yaml.safe_dump(deep_merge(yaml.safe_load(text), yaml.safe_load(remedy[0])))


def test_firewall_opens_slurm_and_homes_only_to_the_queue_range(tmp_path: Path) -> None:
    """Slurm and the NFS home directories are open to exactly the workers' four addresses."""
    assert findings(tmp_path, site_with_queue(), "workers.") == []
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    sources_by_rule = {rule["name"]: rule["sources"] for rule in variables["base_firewall_rules"]}
    assert (
        sources_by_rule["Slurm"]
        == sources_by_rule["homes of the batch queue"]
        == variables["batch_networks"]
    )
    allowed_addresses = [
        address for subnet in variables["batch_networks"] for address in ip_network(subnet)
    ]
    assert allowed_addresses == [ip_address("10.30.255.6") + offset for offset in range(4)]


def test_queue_with_dhcp_is_a_fault_but_keeps_its_subnet_open(tmp_path: Path) -> None:
    """With an ETHER range, the workers' addresses are unknown, so `b2ct check` refuses it.

    The site still loads, and the firewall then allows the network's whole subnet.
    """
    text = site_with_queue("ranges: [{type: ETHER, size: 4}]")
    ((refused, message),) = findings(tmp_path, text, "workers.")
    assert refused
    assert "OpenNebula does not know the addresses of VMs in 'batch'" in message
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    assert variables["batch_networks"] == ["10.30.0.0/16"]


def test_queue_on_custom_bridge_does_not_open_firewall_to_nat_subnet(tmp_path: Path) -> None:
    """The workers' addresses are unknown, so whole subnets are allowed, but none with NAT."""
    site = yaml.safe_load(site_with_queue("ranges: [{type: ETHER, size: 4}]"))
    site["opennebula"]["virtual_networks"]["batch"] = {
        "bridge": "br-lab",
        "ranges": [{"type": "ETHER", "size": 4}],
    }
    ranges = [{"first": "10.99.0.10", "last": "10.99.0.99"}]
    ipv4 = {"subnet": "10.99.0.0/24", "gateway": "10.99.0.1", "vm_ranges": ranges}
    site["networks"]["nat"] = {"purpose": "private", "nat": True, "ipv4": ipv4}
    (tmp_path / "site.yml").write_text(yaml.safe_dump(site))
    allowed_subnets = inventory(load_site(tmp_path)).host_variables["control1"]["batch_networks"]
    assert "10.30.0.0/16" in allowed_subnets
    assert "10.99.0.0/24" not in allowed_subnets


@pytest.mark.parametrize("network", ["private", "service"])
def test_queue_on_shared_network_is_refused_and_suggested_fix_works(
    tmp_path: Path, network: str
) -> None:
    """Slurm workers may not be on a network where every user can start VMs.

    With the YAML that the message suggests, the firewall allows only the four workers' addresses.
    """
    site = DEBIAN_SITE.replace("gateway: 10.20.0.1\n", SERVICE_VM_RANGE).replace(
        "[192.0.2.53]", "[10.20.0.252]"
    )
    site = site.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    text, line = alter_site_text(
        INSERTION_POINT,
        workers(f"started_by: slurm\nnetwork: {network} #!\n{NO_REPOSITORIES}"),
        site,
    )
    ((refused, message),) = findings(tmp_path, text, "workers.")
    assert refused
    assert f":{line}: note: workers.belle.network: every OpenNebula user can start" in message
    assert findings(tmp_path, with_remedy(text, message), "workers.") == []
    allowed_subnets = inventory(load_site(tmp_path)).host_variables["control1"]["batch_networks"]
    assert sum(ip_network(subnet).num_addresses for subnet in allowed_subnets) == 4


@pytest.mark.parametrize(
    ("change", "network"),
    [
        ({"batch": f"{BATCH_RANGE}, attributes: {{FILTER_IP_SPOOFING: 'NO'}}"}, "batch"),
        ({"private": "attributes: {FILTER_IP_SPOOFING: false}"}, "private"),
        ({"private": "attributes: {FILTER_MAC_SPOOFING: 'NO'}"}, "private"),
        ({"private": "vn_mad: bridge"}, "private"),
        ({"cloud": "\n    raw: {bridge: br-private, ranges: [{type: ETHER, size: 9}]}"}, "raw"),
    ],
)
def test_network_that_allows_spoofing_worker_addresses_is_refused(
    tmp_path: Path, change: dict[str, str], network: str
) -> None:
    ((refused, message),) = findings(tmp_path, site_with_queue(**change), "workers.")
    assert refused
    assert f"a VM in {network!r} can take the address of a worker" in message


@pytest.mark.parametrize(
    ("cloud", "other_user"),
    [
        ("\n  templates: {web: {attributes: {NIC: [{NETWORK: batch}]}}}", "the template 'web'"),
        ("\n  users: {eve: {quota: {networks: {batch: {LEASES: 1}}}}}", "the user 'eve'"),
        ("", "the workers 'pilots'"),
    ],
)
def test_own_network_of_workers_may_not_be_used_by_others(
    tmp_path: Path, cloud: str, other_user: str
) -> None:
    """With ``own_network: true``, no template, user quota or other workers may name it."""
    pilots = (
        "workers:\n  pilots: {organisation: belle, image: worker, number: 1, network: batch,"
        " size: {cpu: 1, memory: 1GiB, disk: 1GiB}}\n"
    )
    text = site_with_queue(BATCH_RANGE.replace("4}", "9}"), cloud=cloud)
    (message,) = problems_of(tmp_path, text if cloud else text.replace("workers:\n", pilots))
    assert f"workers.belle.own_network: 'batch' is also for {other_user} on line" in message


@pytest.mark.parametrize(
    "virtual_network",
    [
        "lan: {network: service}",
        "lan: {bridge: br-service, ranges: [{type: ETHER, size: 9}]}",
        "lan: {bridge: mine, ranges: [{type: IP4, ip: 10.20.0.200, size: 9}]}",
    ],
)
def test_organisation_workers_on_the_service_network_are_refused(
    tmp_path: Path, virtual_network: str
) -> None:
    """The organisation is root on its workers, so they must not share the nodes' network.

    The cases join it by name, by bridge and by address range. The suggested fix must work.
    """
    site = BASE.replace("gateway: 10.20.0.1\n", SERVICE_VM_RANGE)
    site = site.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    cloud = f"\n  virtual_networks: {{{virtual_network}}}"
    text, _ = alter_site_text(
        INSERTION_POINT, workers(f"network: lan\n{NO_REPOSITORIES}", extra_opennebula=cloud), site
    )
    ((refused, message),) = findings(tmp_path, text, "workers.")
    assert refused
    assert "belle is root on its workers, and 'lan' puts them on the service network" in message
    assert findings(tmp_path, with_remedy(text, message), "workers.") == []


def test_organisation_workers_sharing_other_network_with_node_get_note(tmp_path: Path) -> None:
    text, _ = alter_site_text(INSERTION_POINT, workers(NO_REPOSITORIES))
    assert findings(tmp_path, text, "workers.") == []
    text = text.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
    ((refused, message),) = findings(tmp_path, text, "workers.")
    assert not refused
    assert "puts them beside node1 on network 'private'" in message


def add_fence_device(address: str, agent: str = "fence_apc") -> tuple[str, str]:
    """Return the (old, new) edit that gives node1 a fence device at this address."""
    fence = (
        f"    fence: [{{agent: {agent}, options: {{ip: {address}, username: b2ct, plug: x}}}}]\n"
    )
    return "    serial: SN0002\n", f"    serial: SN0002\n{fence}"


@pytest.mark.parametrize(
    ("change", "refused", "message"),
    [
        (add_fence_device("10.20.0.21"), True, "10.20.0.21 is the fence device of node1 on line"),
        (add_fence_device("10.20.0.11"), True, "10.20.0.11 is the fence device of node1 on line"),
        (
            add_fence_device("10.20.0.5", "fence_ipmilan"),
            True,
            "service_addresses.control: 10.20.0.5 is the fence device",
        ),
        (("[ntp.example.org]", "[10.20.0.21]"), False, "10.20.0.21 is a time server on line"),
        (("[192.0.2.53]", "[10.20.0.21]"), False, "10.20.0.21 is a name server on line"),
    ],
)
def test_address_shared_with_fence_device_ntp_or_dns_is_reported(
    tmp_path: Path, change: tuple[str, str], refused: bool, message: str
) -> None:
    """A node's address or a VIP is refused for a fence device, but only noted for NTP or DNS."""
    ((is_fault, note_text),) = findings(tmp_path, alter_site_text(*change)[0], "addresses.")
    assert (is_fault, message in note_text) == (refused, True)


def test_fence_virsh_may_point_at_the_address_of_another_node(tmp_path: Path) -> None:
    """fence_virsh logs in to the host of a VM, which may be a node, here control1."""
    assert (
        findings(
            tmp_path,
            alter_site_text(*add_fence_device("10.20.0.11", "fence_virsh"))[0],
            "addresses.",
        )
        == []
    )


@pytest.mark.parametrize(
    ("portal", "refused"), [("10.77.0.11", False), ('"10.77.0.21:3260"', True)]
)
def test_node_as_iscsi_portal_is_refused_only_if_it_uses_the_san(
    tmp_path: Path, portal: str, refused: bool
) -> None:
    """The first portal is a node outside the cluster, and the second a cluster member."""
    text = (Path(__file__).parents[3] / "lab/sites/iscsi2/site.yml").read_text()
    text, _ = alter_site_text("[10.77.0.11, 10.78.0.11]", f"[{portal}, 10.78.0.9]", text)
    assert [finding[0] for finding in findings(tmp_path, text, "is an iSCSI portal")] == [refused]
