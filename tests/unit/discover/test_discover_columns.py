"""A list is read before there is a site, in its vendor's words, and no column is guessed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

import openpyxl
import pytest
from openpyxl.styles import Font

from b2ct.discover import ServerList, describe_columns, read_list
from b2ct.discover.cells import read_roles
from b2ct.discover.choices import Choose
from b2ct.errors import ProblemsError
from tests.support.sites.server_lists import MAC_A, MAC_B, MAC_C, workbook

Read = Callable[..., ServerList]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    """Return a function that reads a list's text without a site."""

    def read_text(text: str, choose: Choose | None = None, **meanings: str) -> ServerList:
        file = tmp_path / "list.csv"
        file.write_text(text)
        return read_list(file, None, meanings, None, choose)

    return read_text


def refusal(read: Read, text: str) -> str:
    with pytest.raises(ProblemsError) as caught:
        read(text)
    return " ".join(map(str, caught.value.problems))


def uses(server_list: ServerList) -> str:
    return " ".join(column.nic or column.use for column in server_list.columns)


def test_list_gives_all_that_a_new_site_needs(read: Read) -> None:
    server_list = read(
        "FQDN,Role,IP,Subnet mask,Default gateway,DNS,Service Tag,Hardware,iDRAC IP,eno1,ens1f0\n"
        f"a.example.org,Head,192.0.2.5,255.255.255.0,192.0.2.1,192.0.2.2,HXKRTBC,small,"
        f"198.51.100.5,{MAC_A},\n"
        f"b.example.org,KVM,192.0.2.6,/24,192.0.2.1,192.0.2.2,7QX5KM3,big,198.51.100.6,,{MAC_B}\n"
    )
    first, second = server_list.servers
    assert (first.node, first.domain, first.roles) == ("a", "example.org", ("control",))
    assert (first.usable_serial, first.board) == ("HXKRTBC", "198.51.100.5")
    assert (second.hardware, second.macs) == ("big", {"ens1f0": MAC_B})
    for server in server_list.servers:
        assert list(map(str, server.subnets)) == ["192.0.2.0/24"]
        assert str(server.gateway) == "192.0.2.1"
    report = " ".join(" ".join(describe_columns(server_list)).split())
    assert "Subnet mask netmask Default gateway gateway" in report
    assert report.endswith("ens1f0 MAC address of ens1f0")
    assert " DNS dns " in report


def test_netmask_and_gateway_of_the_bmcs_are_not_those_of_the_nodes(read: Read) -> None:
    (server,) = read(
        "host,iLO IP,iLO netmask,Gateway,IP,Gateway\n"
        "a,198.51.100.5,255.255.0.0,198.51.100.1,192.0.2.5/25,192.0.2.1\n"
    ).servers
    assert (*map(str, server.subnets), str(server.gateway)) == ("192.0.2.0/25", "192.0.2.1")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param(
            "Name,Service Tag,NIC.Integrated.1-1-1,NIC.Slot.3-2-1 Permanent MAC Address\n"
            f"a,7QX5KM3,{MAC_A},{MAC_B}",
            "node serial integrated1 ens3f1",
            id="iDRAC",
        ),
        pytest.param(
            "Host Name,FQDD,Permanent MAC Address,Current MAC Address\n"
            f"a,NIC.Integrated.1-1-1,{MAC_A},{MAC_A}\na,NIC.Integrated.1-2-1,{MAC_B},{MAC_B}",
            "node card mac ignore",
            id="iDRAC, a row for each NIC",
        ),
        pytest.param(
            "Health State,Name,Identifier,Type\nOK,idrac-7QX5KM3,7QX5KM3,Compute",
            "ignore ignore serial ignore",
            id="OpenManage",
        ),
        pytest.param(
            f"Server Name,Embedded LOM 1 Port 1 MAC,Embedded LOM 1 Port 2\na,{MAC_A},{MAC_B}",
            "node NIC1 NIC2",
            id="iLO",
        ),
        pytest.param(
            "Name,Server Name,Serial Number,Server Hardware Type,iLO IP Address\n"
            '"Encl1, bay 3",a,CZ4,DL360 Gen10 1,198.51.100.5',
            "ignore node serial model board",
            id="OneView",
        ),
        pytest.param(
            f"System SN,Chassis SN,IPMI MAC,LAN1 MAC\nS123X,C456Y,{MAC_C},{MAC_A}",
            "serial ignore ignore LAN1",
            id="Supermicro",
        ),
        pytest.param(
            "Name,Status,Rack,Role,Manufacturer,Type,IP Address,Serial number,Asset tag\n"
            "a,Active,R3,Compute Node,Dell,PowerEdge R650,192.0.2.5/24,7QX5KM3,4711",
            "node ignore ignore role ignore model address serial ignore",
            id="NetBox's devices",
        ),
        pytest.param("Service Tag\n7QX5KM3\n7QX6KM3\n", "serial", id="only service tags"),
        pytest.param(
            "Delivery, 2026\n;;iDRAC\nHost;S/N;IP\na;CZ4;198.51.100.5",
            "node serial board",
            id="two header rows without MAC addresses",
        ),
        pytest.param(
            "host,iDRAC IP,Management IP\na,198.51.100.5,192.0.2.5",
            "node board address",
            id="a server has only one BMC",
        ),
        pytest.param(
            "host,Syslog,Gateway\na,192.0.2.9,192.0.2.1\nb,192.0.2.9,192.0.2.129",
            "node ignore ignore",
            id="shared addresses",
        ),
    ],
)
def test_headers_are_understood(read: Read, text: str, expected: str) -> None:
    assert uses(read(text)) == expected


def test_sheet_with_only_serial_numbers_is_found(tmp_path: Path) -> None:
    file = tmp_path / "list.xlsx"
    file.write_bytes(workbook(cover=[["Order 17"]], servers=[["Service Tag"], ["7QX5KM3"]]))
    assert [server.serial for server in read_list(file, None, {}).servers] == ["7QX5KM3"]


@pytest.mark.parametrize(
    ("text", "header"),
    [
        ("host,Management IP\na,192.0.2.5", "Management IP"),
        ("host,IP,mgmt\na,192.0.2.5,198.51.100.5", "mgmt"),
        ("host,LAN IP\na,192.0.2.5", "LAN IP"),
        ("host,ansible_host\na,192.0.2.5\nb,192.0.2.5\nc,192.0.2.7", "ansible_host"),
        ("Health State,Name,IP Address,Identifier\nOK,a,192.0.2.5,7QX5KM3", "IP Address"),
        ("Server,IP Addresses,Type-Model\na,192.0.2.5,7X06-CTO1WW", "IP Addresses"),
    ],
)
def test_column_with_two_meanings_is_asked_about_or_refused(
    read: Read, text: str, header: str
) -> None:
    assert f"--column '{header}=address' or --column '{header}=board'" in refusal(read, text)

    def choose_bmc(question: str, options: Sequence[str], suggested: int | None) -> int:
        assert (header in question, suggested) == (True, None)
        return options.index("the address of its BMC")

    server = read(text, choose_bmc).servers[0]
    assert server.board
    assert server.board not in map(str, server.addresses)


def test_openmanage_identifier_is_the_service_tag(read: Read) -> None:
    assert uses(read("Power State,Name,Identifier\nOn,a,7QX5KM3")) == "ignore node serial"
    assert uses(read("Name,Identifier\na,4711")) == "node ignore"


def test_name_of_a_bmc_does_not_become_that_of_a_node(read: Read) -> None:
    assert "idrac-CZ2 is the name of a BMC" in refusal(read, "Name,S/N\na,CZ1\nidrac-CZ2,CZ2")


def test_admin_chooses_between_two_columns_of_names(read: Read) -> None:
    (server,) = read("name,host\nada,alpha", lambda *_: 1).servers
    assert server.node == "alpha"


def test_management_interface_with_an_address_can_be_nic_or_bmc(read: Read) -> None:
    text = f"device,interface,mac,ip\na,eno2,{MAC_B},\na,mgmt,{MAC_A},192.0.2.5"
    assert "'mgmt' can be a NIC of the server, or its BMC" in refusal(read, text)
    assert read(text, mgmt="board").servers[0].board == "192.0.2.5"
    assert read(text, mgmt="eno1").servers[0].macs["eno1"] == MAC_A


@pytest.mark.parametrize(
    ("cell", "roles"),
    [
        ("Front-End", "control"),
        ("head node", "control"),
        ("control_plane", "control"),
        ("Controller + Proxy", "control cache"),
        ("KVM host", "hypervisor"),
        ("workers", "hypervisor"),
        ("GPU worker", "hypervisor"),
        ("squid proxy/compute and frontend", "control hypervisor cache"),
        ("all-in-one", "control hypervisor cache"),
    ],
)
def test_roles_are_read_as_people_write_them(cell: str, roles: str) -> None:
    assert " ".join(read_roles(cell)) == roles


@pytest.mark.parametrize("cell", ["storage", "compute/storage", "not control", "node"])
def test_unknown_role_is_refused_even_if_no_row_has_a_known_one(read: Read, cell: str) -> None:
    assert f"{cell!r} is not a role" in refusal(read, f"host,role\na,{cell}")


@pytest.mark.parametrize("header", ["macs", "MAC addresses", "NICs"])
@pytest.mark.parametrize("between", [", ", " / ", " ", "\n"])
def test_cell_may_have_the_mac_addresses_of_several_nics(
    read: Read, header: str, between: str
) -> None:
    macs = [f"52:54:00:20:09:0{port}" for port in range(4)]
    text = f'host;{header};note\na;"{between.join(macs)}";new\nb;{MAC_A}{between.strip()} {MAC_B};'
    first, second = read(text).servers
    assert list(first.macs.values()) == macs
    assert second.macs == {"MAC1": MAC_A, "MAC2": MAC_B}


def test_each_mac_address_of_a_cell_is_checked(read: Read) -> None:
    start = f"host,MAC\na,{MAC_A} {MAC_B}\nb,"
    assert f"{MAC_B} is also in line 2" in refusal(read, start + MAC_B)
    assert "list.csv:3: MAC" in refusal(read, f"{start}{MAC_C} 52:54:00:20:09")


def test_column_named_board_may_hold_mainboards(read: Read) -> None:
    text = "host,Board,IPMI IP\na,X12DPi-NT6,198.51.100.5"
    assert "--column 'Board=model' or --column 'Board=board'" in refusal(read, text)
    assert "'Board=model'" in refusal(read, text.replace("-NT6", " rev 1.0.2"))
    (server,) = read(text, lambda *_: 0).servers
    assert (server.model, server.board) == ("X12DPi-NT6", "198.51.100.5")
    for bmc in ("198.51.100.5", "a.oob.example.org", "a-ipmi"):
        assert read(f"host,Board\na,{bmc}").servers[0].board == bmc


def test_retired_servers_are_left_out(read: Read) -> None:
    text = "Name,Status,S/N\na,Active,CZ1\nb,Decommissioning,CZ2\nc,Offline,CZ3\nd,retired,CZ4"
    server_list = read(text)
    assert [server.node for server in server_list.servers] == ["a", "c"]
    assert server_list.left_out == {3: "status Decommissioning", 5: "status retired"}
    assert len(read(text, Status="ignore").servers) == 4


def test_struck_out_rows_are_left_out(tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    for row in (["Name", "S/N", "Note"], ["a", "CZ1", "order a fan"], ["b", "CZ2", "sold"]):
        book.active.append(row)
    for cell in ("C2", "A3", "B3"):
        book.active[cell].font = Font(strike=True)
    book.save(tmp_path / "list.xlsx")
    server_list = read_list(tmp_path / "list.xlsx", None, {})
    assert [server.node for server in server_list.servers] == ["a"]
    assert server_list.left_out == {3: "struck out"}


def test_struck_out_name_ends_a_server_and_another_cell_counts_as_empty(tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.active.append(["Name", "S/N", "MAC", "Rack"])
    for number, name in enumerate("abc"):
        book.active.append([name, f"CZ{number}", f"52:54:00:00:01:0{number}", "B2"])
    for cell in ("A3", "C4"):
        book.active[cell].font = Font(strike=True)
    book.save(tmp_path / "list.xlsx")
    servers = read_list(tmp_path / "list.xlsx", None, {}).servers
    assert [(server.node, len(server.macs)) for server in servers] == [("a", 1), ("c", 0)]


@pytest.mark.parametrize(
    ("header", "status", "count"),
    [
        ("Install status", "Decommissioned 2025", 1),
        ("Operational status", "out of service", 1),
        ("Stato", "dismesso", 1),
        ("Status", "Sold", 1),
        ("Status", "failed fan replaced", 2),
        ("Status", "Decommissioning planned 2029", 2),
        ("Backup status", "failed", 2),
    ],
)
def test_other_words_for_retired_servers(read: Read, header: str, status: str, count: int) -> None:
    assert len(read(f"Name,{header},S/N\na,in use,CZ1\nb,{status},CZ2").servers) == count


def test_header_that_names_nics_gives_no_order_to_a_cell(read: Read) -> None:
    text = "Name,MAC eth1/eth0\na,52:54:00:00:01:01 / 52:54:00:00:01:00"
    assert ":2: MAC eth1/eth0: " in refusal(read, text)


@pytest.mark.parametrize("header", ["Device", "S/N"])
@pytest.mark.parametrize("is_merged", [False, True])
def test_struck_out_server_takes_all_its_nics_along(
    tmp_path: Path, header: str, is_merged: bool
) -> None:
    book = openpyxl.Workbook()
    book.active.append([header, "Interface", "MAC", "Rack"])
    rows = [("cz1", "eno1"), ("cz2", "eno1"), (None, "eno2"), ("cz3", "eno1"), (None, "eno2")]
    for number, row in enumerate([*rows, (None, "eno3")]):
        book.active.append([*row, f"52:54:00:00:01:0{number}", "B2"])
    for cell in ("A3", "B7"):
        book.active[cell].font = Font(strike=True)
    if is_merged:
        book.active.merge_cells("A3:A4")
    book.save(tmp_path / "list.xlsx")
    server_list = read_list(tmp_path / "list.xlsx", None, {})
    assert [list(server.macs) for server in server_list.servers] == [["eno1"], ["eno1", "eno2"]]
    assert server_list.left_out == dict.fromkeys((3, 4, 7), "struck out")


@pytest.mark.parametrize("header", ["MAC (NIC1 / NIC2)", "MAC eno1/eno2"])
def test_header_may_name_the_first_ports_in_their_order(read: Read, header: str) -> None:
    (server,) = read(f"Name,{header}\na,52:54:00:00:01:01 / 52:54:00:00:01:02").servers
    assert server.macs == {"MAC1": "52:54:00:00:01:01", "MAC2": "52:54:00:00:01:02"}
