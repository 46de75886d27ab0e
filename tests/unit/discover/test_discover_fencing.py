"""`b2ct discover` gives a new node fence devices that power off that server and no other."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.discover.fencing import bmc_host
from b2ct.load import load_site
from tests.support.sites.san_site import IPMI, san_site

CSV_WITH_BMC = "Hostname,eno1,iDRAC IP\nnode3,52:54:00:20:00:23,10.30.0.23\n"
CSV_WITHOUT_BMC = "Hostname,eno1\nnode3,52:54:00:20:00:23\n"
PDU = "{agent: fence_apc_snmp, options: {ip: pdu.example.org, plug: N}}"
SITE_FILE = Path("site.yml")


@pytest.fixture(autouse=True)
def in_tmp_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def run_discover(site_text: str, servers_csv: str, *options: str) -> Result:
    """Write the site and a CSV list of servers, then run ``b2ct discover --yes``."""
    SITE_FILE.write_text(site_text)
    Path("servers.csv").write_text(servers_csv)
    return CliRunner().invoke(main, ["discover", "servers.csv", ".", "--yes", *options])


@pytest.mark.parametrize(
    ("fence", "servers", "options", "expected"),
    [
        (IPMI, CSV_WITH_BMC, (), [("10.30.0.23", None)]),
        (IPMI, CSV_WITHOUT_BMC, ("--board", "1=10.30.0.99"), [("10.30.0.99", None)]),
        (IPMI.replace("10.30.0.2N", "bmc-nodeN"), CSV_WITHOUT_BMC, (), [("bmc-node3", None)]),
        (IPMI.replace("10.30.0.2N", '"bmc-{node}"'), CSV_WITHOUT_BMC, (), [("bmc-node3", None)]),
        (f"{IPMI}, {PDU}", CSV_WITH_BMC, (), [("10.30.0.23", None)]),
        (PDU.replace("plug: N", "plug: nodeN"), CSV_WITH_BMC, (), [("pdu.example.org", "node3")]),
        ("{agent: fence_virsh, options: {ip: kvm}}", CSV_WITH_BMC, (), [("kvm", None)]),
    ],
    ids=["list", "option", "name", "pattern", "without outlet", "named outlet", "shared"],
)
def test_new_node_gets_fence_device_with_its_own_address_or_plug(
    fence: str, servers: str, options: tuple[str, ...], expected: list[tuple[str, str | None]]
) -> None:
    """``fence`` is the fencing of node1 and node2, in which N stands for the node's number.

    ``expected`` has the address and plug of each device of the new node3. A numbered PDU plug
    cannot be derived, so that device is left out.
    """
    result = run_discover(san_site(fence), servers, *options)
    assert result.exit_code == 0, result.output
    devices = load_site(SITE_FILE).resolved["node3"].fence
    assert [(device.options["ip"], device.plug) for device in devices] == expected


def test_fence_user_is_copied_and_hint_asks_for_vault_password() -> None:
    result = run_discover(san_site(), CSV_WITH_BMC)
    assert "add to vault.yml: vault_fence_passwords: {node3: …}" in result.stdout
    options = load_site(SITE_FILE).resolved["node3"].fence[0].options
    assert options == {"ip": "10.30.0.23", "username": "b2ct", "lanplus": "1"}


@pytest.mark.parametrize(
    ("fence", "servers", "options", "message"),
    [
        (
            IPMI,
            CSV_WITHOUT_BMC,
            (),
            "servers.csv:2: node3 needs fencing for the SAN, but the address",
        ),
        (PDU, CSV_WITH_BMC, (), "node1 has none that fits another server"),
        ("{agent: fence_amt, options: {ip: 10.30.0.2N}}", CSV_WITH_BMC, (), "has none that fits"),
        (IPMI, CSV_WITH_BMC.replace("10.30.0.23", "10.30.0.22"), (), "would switch off node2"),
        (IPMI, CSV_WITHOUT_BMC, ("--board", "2=10.30.0.23"), "--board: not among the servers: 2"),
        (IPMI, CSV_WITHOUT_BMC, ("--board", "10.30.0.23"), "write number and BMC"),
    ],
)
def test_unknown_or_conflicting_fence_device_is_refused_not_guessed(
    fence: str, servers: str, options: tuple[str, ...], message: str
) -> None:
    result = run_discover(san_site(fence), servers, *options)
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert SITE_FILE.read_text() == san_site(fence)


def test_a_node_outside_of_the_cluster_needs_no_fencing_and_gets_a_note() -> None:
    """The edit limits the cluster to node1 and node2, so the new node3 is no member."""
    result = run_discover(
        san_site().replace("name: case}", "name: c, nodes: [node1, node2]}"), CSV_WITHOUT_BMC
    )
    assert "add it to cluster.nodes" in result.stderr
    assert load_site(SITE_FILE).resolved["node3"].fence == ()


def test_new_node_does_not_get_address_of_iscsi_portal() -> None:
    iscsi = "iscsi\n  iscsi: {portals: [10.20.0.23, 10.20.0.24], targets: [iqn.2003-01.org.a:b]}"
    run_discover(san_site().replace(" fc", f" {iscsi}"), CSV_WITH_BMC)
    assert load_site(SITE_FILE).resolved["node3"].address == "10.20.0.25"


def test_the_bmc_for_the_installation_is_copied_without_its_fingerprint() -> None:
    """The new node copies the ``board`` setting, but another BMC has another certificate."""
    bmc_line = (
        rf'\g<0>    board: {{url: "https://10.30.0.2\1", user: ada, fingerprint: {"ab" * 32}}}\n'
    )
    run_discover(re.sub(r"  node(\d):\n", bmc_line, san_site()), CSV_WITH_BMC)
    bmc = load_site(SITE_FILE).resolved["node3"].board
    assert bmc and (bmc.url, bmc.user, bmc.fingerprint) == ("https://10.30.0.23", "ada", None)


def test_a_server_becomes_the_vacant_node_that_has_its_bmc() -> None:
    """A vacant node has no MAC address yet. Both are vacant, and the list has node2 first."""
    vacant = re.sub(r'    macs: .*:2\d"}\n', "", san_site())
    run_discover(vacant, "eno1,BMC\n52:54:00:20:00:22,10.30.0.22\n52:54:00:20:00:21,10.30.0.21\n")
    assert load_site(SITE_FILE).nodes["node1"].macs == {"eno1": "52:54:00:20:00:21"}


def test_a_server_does_not_become_a_vacant_node_that_has_another_bmc() -> None:
    """node2 has no MAC address yet (it is vacant), but its fence device names another BMC."""
    vacant = re.sub(r'    macs: .*:22"}\n', "", san_site())
    run_discover(vacant, "eno1,BMC\n52:54:00:20:00:99,10.30.0.99\n")
    nodes = load_site(SITE_FILE).nodes
    assert (nodes["node2"].macs, nodes["node3"].macs) == ({}, {"eno1": "52:54:00:20:00:99"})


def test_a_vacant_node_for_a_server_of_unknown_bmc_gets_a_note() -> None:
    """The server becomes node2, which has no MAC address yet; its fence address may be wrong."""
    vacant = re.sub(r'    macs: .*:22"}\n', "", san_site())
    result = run_discover(vacant, "eno1\n52:54:00:20:00:99\n")
    assert "node2 is fenced at 10.30.0.22, but its server's BMC is not known" in result.stderr


def test_a_fencing_level_that_is_not_copied_gets_a_note() -> None:
    """The existing nodes have IPMI and a PDU, but the new node's PDU plug is unknown."""
    assert (
        "node3 has no fence_apc_snmp"
        in run_discover(san_site(f"{IPMI}, {PDU}"), CSV_WITH_BMC).stderr
    )


def test_a_node_that_is_fenced_at_another_bmc_gets_a_note() -> None:
    result = run_discover(san_site(), "node,eno1,BMC\nnode1,52:54:00:20:00:21,10.30.0.99\n")
    assert "node1 is fenced at 10.30.0.21, but its server's BMC is 10.30.0.99" in result.stderr


def test_bmc_host_is_extracted_from_csv_cell_or_empty() -> None:
    host_by_cell = {
        "10.30.0.23/24": "10.30.0.23",
        "https://10.30.0.23:443/login": "10.30.0.23",
        "https://[2001:db8::5]/": "2001:db8::5",
        "iDRAC-7.example.org": "idrac-7.example.org",
        **dict.fromkeys(("", "n/a", "DHCP", "0.0.0.0", "10.30.0.256", "[", "see rack 3"), ""),
    }
    assert {cell: bmc_host(cell) for cell in host_by_cell} == host_by_cell
