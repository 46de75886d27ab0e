"""`b2ct discover` reads server lists as spreadsheets and NetBox export them, and never guesses."""

from __future__ import annotations

import io
import json
import zipfile
from datetime import date
from pathlib import Path
from typing import Any

import pytest

from tests.support.sites.discover import Admin
from tests.support.sites.server_lists import (
    CSV_HEADER,
    MAC_A,
    MAC_B,
    MAC_C,
    MAC_D,
    ROWS,
    SERVERS_CSV,
    SITE,
    workbook,
)

pytestmark = pytest.mark.integration

WITHOUT_MACS = "".join(line for line in SITE.splitlines(True) if "macs:" not in line)
BMC_MAC = "52:54:00:99:00:04"
EXPECTED_NODES = {
    "node4": ("CZ4", {"eno1": MAC_A, "eno2": MAC_B}, "10.20.0.22"),
    "node5": ("CZ5", {"eno1": MAC_C, "eno2": MAC_D}, "10.20.0.23"),
}


@pytest.fixture
def admin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Admin:
    monkeypatch.chdir(tmp_path)
    return Admin()


def parametrize_cases(cases: dict[str, Any]) -> Any:
    """Parametrize a test's ``case`` with the dictionary's values; the keys are the IDs."""
    return pytest.mark.parametrize("case", cases.values(), ids=list(cases))


@parametrize_cases(
    {
        "plain": SERVERS_CSV,
        "Excel's Unicode text": SERVERS_CSV.replace(",", "\t")
        .replace("\n", "\r\n")
        .encode("utf-16"),
        "UTF-16 without mark": SERVERS_CSV.encode("utf-16-be"),
        "Windows-1252": SERVERS_CSV.replace(",", ";").encode("cp1252"),
        "old Mac": SERVERS_CSV.replace("\n", "\r").encode("mac-roman"),
        "bars": SERVERS_CSV.replace(",", " | "),
        "spaces": SERVERS_CSV.replace(",", "   "),
        "separator named": "sep=~\r\n" + SERVERS_CSV.replace(",", "~"),
        "title": "Consegna server 2026;;;;\n;;;;\n" + SERVERS_CSV.replace(",", ";"),
        "title with commas": "Rome, Turin, Bari, Pisa, a, b, c, d\n"
        + SERVERS_CSV.replace(",", ";"),
        "title with known words": "Server,list\nName,Ada\n" + SERVERS_CSV,
        "sum, comment, subtitle": SERVERS_CSV + f"#node6,,,{BMC_MAC}\nRack 4,,,,\nTotal,2,,,\n",
        "copied from a page": f"```csv\n{SERVERS_CSV}```\n",
        "header again": SERVERS_CSV.replace("node5", CSV_HEADER + "node5"),
        "empty first column": "".join(f",{line}\n" for line in SERVERS_CSV.splitlines()),
        "capitals": SERVERS_CSV.upper(),
        "usual words": SERVERS_CSV.replace(CSV_HEADER, "Host Name,S/N,Rack,MAC (eno1),eno2_mac\n"),
        "header of two rows": SERVERS_CSV.replace(
            CSV_HEADER, "node,serial,rack,MAC,\n,,,eno1,eno2\n"
        ),
        "full names": SERVERS_CSV.replace("node4", "node4.cloud.example.org"),
        "kept as text": SERVERS_CSV.replace("CZ4", '="CZ4"').replace("CZ5", "\u00a0'CZ5\u200b"),
        "note of two lines": SERVERS_CSV.replace("R3", '"R3,\nbelow ""R2"""'),
        "note after the last card": SERVERS_CSV.replace(MAC_B, f"{MAC_B},spare"),
        "order number": SERVERS_CSV.replace("München", "202600000001").replace(
            "R3", "202600000001"
        ),
    }
)
def test_encoding_separator_and_layout_variants_give_same_nodes(
    admin: Admin, case: str | bytes
) -> None:
    assert admin.added_nodes(case) == EXPECTED_NODES


def test_list_without_file_extension_is_read(admin: Admin) -> None:
    assert admin.added_nodes(SERVERS_CSV, name="export") == EXPECTED_NODES
    assert admin.output.endswith("next: b2ct usb create .")


@pytest.mark.parametrize(
    "mac",
    [
        "52-54-00-20-01-4A",
        "5254.0020.014a",
        "5254-0020-014a",
        "525400-20014a",
        "52540020014A",
        "52 54 00 20 01 4a",
        "52:54:0:20:1:4a",
    ],
)
def test_common_mac_address_notations_are_normalized(admin: Admin, mac: str) -> None:
    assert admin.changed_nodes(f"node,MAC Address\nnode4,{mac}\n")["node4"]["macs"] == {
        "eno1": MAC_A
    }


@parametrize_cases(
    {
        "board first": f"node,serial,iDRAC,NIC1,NIC2\nnode4,CZ4,{BMC_MAC},{MAC_A},{MAC_B}",
        "second card first": f"node,serial,LAN 2 MAC,LAN 1 MAC\nnode4,CZ4,{MAC_B},{MAC_A}",
        "board and one card": f"node,serial,BMC MAC,MAC\nnode4,CZ4,{BMC_MAC},{MAC_A}",
        "board above": f",,iLO,Host\nnode,serial,MAC,MAC\nnode4,CZ4,{BMC_MAC},{MAC_A}",
        "OpenManage": "Device Name,Service Tag,Model,NIC.Embedded.1-1-1,NIC.Embedded.2-1-1\n"
        f"node4,CZ4,PowerEdge R650,{MAC_A},{MAC_B}",
        "two in a cell": f"node,serial,MACs\nnode4,CZ4,{MAC_A} / {MAC_B}",
        "port of a switch": f"node,serial,port,mac\nnode4,CZ4,Gi1/0/4,{MAC_A}",
        "node beats name": f"name,node,serial,eno1\nada,node4,CZ4,{MAC_A}",
    }
)
def test_mac_of_first_nic_is_chosen_among_other_columns(admin: Admin, case: str) -> None:
    assert admin.added_nodes(case) == {"node4": ("CZ4", {"eno1": MAC_A}, "10.20.0.22")}


def test_hostname_column_decides_which_node_gets_each_mac(admin: Admin) -> None:
    """Both nodes lack MAC addresses, and the list has them in the reverse order of site.yml."""
    admin.site.write_text(WITHOUT_MACS)
    nodes = admin.changed_nodes(f"hostname,eno1\nnode1,{MAC_A}\ncontrol1,{MAC_C}\n")
    assert (nodes["node1"]["macs"], nodes["control1"]["macs"]) == ({"eno1": MAC_A}, {"eno1": MAC_C})


@pytest.mark.parametrize(
    ("header", "cell"), [("role", "compute"), ("IP", "10.20.0.21"), ("node", "node1")]
)
def test_unnamed_server_does_not_take_node_claimed_by_other_row(
    admin: Admin, header: str, cell: str
) -> None:
    """Both nodes lack MAC addresses. The first row claims node1 by role, address or name."""
    admin.site.write_text(WITHOUT_MACS)
    nodes = admin.changed_nodes(f"{header},eno1\n{cell},{MAC_A}\n,{MAC_C}\n")
    assert (nodes["node1"]["macs"], nodes["control1"]["macs"]) == ({"eno1": MAC_A}, {"eno1": MAC_C})


def test_node_names_under_unknown_header_need_column_option(admin: Admin) -> None:
    admin.site.write_text(WITHOUT_MACS)
    content = f"Gazda,eno1\nnode1,{MAC_A}\ncontrol1,{MAC_C}\n"
    assert "list.csv:1: 'Gazda' has names of nodes, such as node1" in admin.expect_refusal(content)
    assert admin.changed_nodes(content, "--column", "gazda=node")["node1"]["macs"] == {
        "eno1": MAC_A
    }


def test_generated_names_and_addresses_skip_those_of_later_rows(admin: Admin) -> None:
    added = admin.added_nodes(
        f"node,ip,eno1\n,,{MAC_A}\nnode2,10.20.0.22,{MAC_B}\nnode9,,{MAC_C}\n"
    )
    assert {name: details[2] for name, details in added.items()} == {
        "node3": "10.20.0.23",
        "node2": "10.20.0.22",
        "node9": "10.20.0.24",
    }


def test_ip_and_role_columns_are_used_and_bmc_password_is_dropped(admin: Admin) -> None:
    nodes = admin.changed_nodes(
        "node,ip,role,Gateway IP,iDRAC IP,iDRAC password,eno1\n"
        f"node4,10.20.0.104/24,Hypervisor,10.20.0.1,10.30.0.4,calvin,{MAC_A}\n"
        f"cache1,10.20.0.31,cache,10.20.0.1,10.30.0.5,calvin,{MAC_C}\n"
    )
    assert {name: (node["roles"], node["addresses"]) for name, node in nodes.items()} == {
        "node4": (["hypervisor"], {"service": "10.20.0.104"}),
        "cache1": (["cache"], {"service": "10.20.0.31"}),
    }
    assert "management board 10.30.0.4" in admin.site.read_text()
    assert "calvin" not in admin.site.read_text() + admin.output
    assert "columns left out: Gateway IP, iDRAC password" in admin.output


def test_node_option_keeps_address_although_list_gives_another(admin: Admin) -> None:
    content = "node,ip,eno1\nnode1,10.20.0.99,52:54:00:20:00:21\n"
    assert admin.changed_nodes(content, "--node", "1=node1") == {}
    assert "list.csv:2: note: the list gives node1 the address 10.20.0.99" in admin.output


def test_both_addresses_of_a_dual_stack_are_shown(admin: Admin) -> None:
    text = SITE.replace("10.20.0.1}\n", '10.20.0.1}\n    ipv6: {subnet: "2001:db8::/64"}\n')
    admin.site.write_text(text.replace("10.20.0.21", '{ipv4: 10.20.0.21, ipv6: "2001:db8::21"}'))
    admin.changed_nodes(SERVERS_CSV)
    assert "new: node4, 10.20.0.22, 2001:db8::22 " in admin.output


def test_output_reports_column_meanings_and_skipped_lines(admin: Admin) -> None:
    """In the JSON report, ``cards`` has the NICs of site.yml whose MAC a column supplies."""
    content = f"Delivery\nHost,Rack,iDRAC,NIC1,NIC3\nnode4,R3,{BMC_MAC},{MAC_A},{MAC_B}\n"
    report = json.loads(admin.run(content, "--dry-run", "--json").stdout)["list"]
    assert [
        (column["header"], column["taken_for"], column["cards"]) for column in report["columns"]
    ] == [
        ("Host", "node", []),
        ("Rack", "ignore", []),
        ("iDRAC", "ignore", []),
        ("NIC1", "mac", ["eno1"]),
        ("NIC3", "mac", []),
    ]
    assert report["lines_left_out"] == [{"line": 1, "reason": "above the header"}]
    admin.changed_nodes(content)
    assert admin.output.startswith(
        "list.csv: COLUMN TAKEN FOR Host node NIC1 MAC address of eno1 columns left out: Rack,"
        " iDRAC (MAC address of the BMC), NIC3 (not used by site.yml)"
        " lines left out: 1 (above the header)"
    )


@parametrize_cases(
    {
        "NetBox's import of interfaces": "device,name,type,mac_address\n"
        f"node4,idrac,1000base-t,{BMC_MAC}\nnode4,eno1,1000base-t,{MAC_A}\nnode4,eno2,1000base-t,{MAC_B}",
        "NetBox's interfaces": "ID,Name,Device,Enabled,Type,Management Only,MAC Addresses,"
        f"Primary MAC,IP Addresses\n"
        f'1,eno2,node4,True,1000BASE-T (1GE),False,"{MAC_B}, {MAC_D}",{MAC_B},\n'
        f"2,eno1,node4,True,1000BASE-T (1GE),False,{MAC_A},{MAC_A},\n"
        f"3,up,node4,True,Link Aggregation Group (LAG),False,{MAC_A},{MAC_A},10.20.0.22/24\n"
        f"4,eth0,node4,True,1000BASE-T (1GE),True,{BMC_MAC},{BMC_MAC},10.30.0.4/24\n"
        "5,eno3,node4,False,1000BASE-T (1GE),False,,,",
        "NetBox's MAC addresses": "MAC Address,Primary,Parent,Interface,Description\n"
        f"{MAC_C},False,node4,eno1,\n{MAC_A},True,node4,eno1,\n{MAC_B},True,node4,eno2,",
        "first card without address": "device,name,mac\n"
        f"node4,eno3,\nnode4,eno1,{MAC_A}\nnode4,eno2,{MAC_B}",
        "merged cells as CSV": f"host,interface,mac\nnode4,eno1,{MAC_A}\n,eno2,{MAC_B}",
    }
)
def test_list_with_one_row_per_nic_gives_one_node(admin: Admin, case: str) -> None:
    assert admin.added_nodes(case) == {
        "node4": (None, {"eno1": MAC_A, "eno2": MAC_B}, "10.20.0.22")
    }


@parametrize_cases(
    {
        "header": (f"Tag,Port B,Port A\nnode4,{MAC_B},{MAC_A}", "tag=node", "Port A=eno1"),
        "numbers": (f"node4,{MAC_B},{MAC_A}", "1=node", "3=eno1"),
        "card": (f"device,name,mac\nnode4,Gig B,{MAC_B}\nnode4,Gig A,{MAC_A}", "Gig A=eno1"),
        "ignore": (f"node,ip,eno1\nnode4,192.0.2.4,{MAC_A}", "ip=ignore"),
    }
)
def test_column_option_resolves_unknown_headers(admin: Admin, case: tuple[str, ...]) -> None:
    """Each case is a list that is refused on its own, and then its ``--column`` values."""
    content, *meanings = case
    admin.expect_refusal(content)
    options = [word for meaning in meanings for word in ("--column", meaning)]
    assert admin.added_nodes(content, *options) == {"node4": (None, {"eno1": MAC_A}, "10.20.0.22")}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--column", "Tag=serial"), "has no column 'Tag'"),
        (("--column", "rack=eno9"), "'eno9' is neither a meaning nor a NIC"),
        (("--column", "rack"), "write header and meaning"),
        (("--sheet", "one"), "list.csv is not a workbook"),
    ],
)
def test_invalid_column_and_sheet_options_are_refused(
    admin: Admin, options: tuple[str, ...], message: str
) -> None:
    assert message in admin.expect_refusal(SERVERS_CSV, *options)


OPEN_QUOTE = f'node,eno1,model\nnode4,{MAC_A},"R650\nnode5,{MAC_C},R650\n'
AMBIGUOUS_NIC = "2: the list does not say which NIC is eno1"


@parametrize_cases(
    {
        "empty card": (
            f"node,eno1,eno2\nnode4,,{MAC_B}\nnode5,{MAC_C},{MAC_D}",
            "2: eno1 is empty",
        ),
        "empty port": (
            f"node,NIC1,NIC2\nnode4,-,{MAC_B}\nnode5,{MAC_C},{MAC_D}",
            "2: NIC1 is empty",
        ),
        "empty column": (f"node,eno1,MAC\nnode4,,{MAC_B}", "2: eno1 is empty"),
        "only another card": (f"node,eno2\nnode4,{MAC_B}", AMBIGUOUS_NIC),
        "other names": (f"node,eth0,eth1\nnode4,{MAC_A},{MAC_B}", AMBIGUOUS_NIC),
        "counted from 0": (f"node,NIC0,NIC1\nnode4,{MAC_A},{MAC_B}", AMBIGUOUS_NIC),
        "only the board": (f"node,iLO MAC\nnode4,{BMC_MAC}", "1: no column has MAC addresses"),
        "exponent": (
            SERVERS_CSV.replace("CZ4", "1.23457E+11"),
            "2: serial: the spreadsheet has damaged",
        ),
        "lost zero": (
            SERVERS_CSV.replace(MAC_A, "1122334455"),
            "2: eno1: '1122334455' is not a MAC",
        ),
        "formula": (SERVERS_CSV.replace("CZ5", "#REF!"), "3: serial: #REF! is an error"),
        "two in a cell": (
            SERVERS_CSV.replace(MAC_A, f"{MAC_A} {BMC_MAC}"),
            "2: eno1: this cell has several",
        ),
        "open quote": (OPEN_QUOTE, "2: a quote is not closed"),
        "long open quote": (
            OPEN_QUOTE + f"node9,{MAC_D},R650\n" * 5000,
            "2: a quote is not closed",
        ),
        "closed later": (OPEN_QUOTE + f'node6,{MAC_D},"R650"\n', "2: a quote is not closed"),
        "cell too many": (
            f"eno1,model,serial\n{MAC_A},R650, 1U,CZ4",
            "2: this line has more cells",
        ),
        "cell missing": (
            f"node,serial,eno1,eno2\nnode4,{MAC_A},{MAC_B}",
            f"2: serial: {MAC_A} is a MAC",
        ),
        "no header": (f"node4,{MAC_A}\nnode5,{MAC_C}", "1: the list has no header"),
        "two names": (f"name,host,eno1\na,b,{MAC_A}", "1: column 1 (name) and column 2 (host) can"),
        "two cards": (
            f"node,eno1,eno1\nnode4,{MAC_A},{MAC_B}",
            "1: column 2 (eno1) and column 3 (eno1)",
        ),
        "node twice": (
            f"node,mac\nnode4,{MAC_A}\nnode4,{MAC_B}",
            "3: node node4 is also in line 2",
        ),
        "serial twice": (
            SERVERS_CSV.replace("CZ5", "CZ4"),
            "3: serial number CZ4 is also in line 2",
        ),
        "MAC twice": (
            SERVERS_CSV.replace(MAC_C, MAC_A),
            f"3: MAC address {MAC_A} is also in line 2",
        ),
        "card twice": (
            f"host,nic,mac\nn4,eno1,{MAC_A}\n,eno1,{MAC_B}",
            "3: the server of line 2 has eno1",
        ),
        "cards of nobody": (
            f"name,mac\neno1,{MAC_A}\neno2,{MAC_B}",
            "1: a list with a row for each NIC",
        ),
        "another node's": ("node,eno1\nnode1,52:54:00:20:00:11", "2: node1 has a MAC address or"),
        "node's address": (f"ip,eno1\n10.20.0.11,{MAC_A}", "2: this is control1 of site.yml"),
        "other network": (f"ip,eno1\n10.9.0.4,{MAC_A}", "2: 10.9.0.4 is on no network"),
        "bad address": (f"ip,eno1\n10.200.104,{MAC_A}", "2: ip: '10.200.104' is not an IP address"),
        "bad role": (
            f"role,eno1\ncache,{MAC_A}\nswitch,{MAC_B}",
            "3: role: 'switch' is not a role",
        ),
        "only a header": (CSV_HEADER, "1: there is no server below this header"),
        "empty": ("\n", " this list is empty"),
    }
)
def test_ambiguous_or_damaged_list_is_refused_with_line_number(
    admin: Admin, case: tuple[str, str]
) -> None:
    """Each case is the list's content and the expected start of the error message."""
    error = admin.expect_refusal(case[0])
    assert error.startswith(f"list.csv:{case[1]}")
    assert error.endswith(" 1 problem found.")


def test_server_sheet_is_found_despite_title_and_other_sheets(admin: Admin) -> None:
    """The title cells A1:E1 are merged. The sheet ``hidden`` is hidden, so it is ignored."""
    content = workbook("A1:E1", notes=[["Hello"]], hidden=ROWS, servers=[["Delivery"], [], *ROWS])
    assert admin.added_nodes(content, name="list.xlsx") == EXPECTED_NODES


def test_workbook_with_several_server_sheets_needs_sheet_option(admin: Admin) -> None:
    content = workbook(old=ROWS[:2], new=[ROWS[0], ROWS[2]])
    assert "several sheets with servers: old, new" in admin.expect_refusal(content, name="a.xlsx")
    assert "it has: old, new" in admin.expect_refusal(content, "--sheet", "x", name="a.xlsx")
    assert list(admin.changed_nodes(content, "--sheet", "new", name="a.xlsx")) == ["node5"]


def test_workbook_number_formats_and_merged_cells_are_honoured(admin: Admin) -> None:
    """Number formats restore the leading zeros, and the merged role cell covers both rows."""
    rows = [
        ["node", "serial", "role", "eno1"],
        ["node4", 123456789012, "cache", 525400200141],
        ["node5", 4711, None, 1122334455],
    ]
    content = workbook("C2:C3", number_formats={"B3": "000000", "D3": "0" * 12}, servers=rows)
    nodes = admin.changed_nodes(content, name="list.xlsx")
    assert [(node["serial"], node["roles"], node["macs"]["eno1"]) for node in nodes.values()] == [
        ("123456789012", ["cache"], "52:54:00:20:01:41"),
        ("004711", ["cache"], "00:11:22:33:44:55"),
    ]


@pytest.mark.parametrize(
    ("serial", "message"),
    [
        (1234567890123450000, "the spreadsheet has damaged"),
        (date(2026, 3, 1), "the spreadsheet has damaged"),
        ("=A2", "this formula has no result"),
    ],
)
def test_rounded_number_date_or_formula_as_serial_is_refused(
    admin: Admin, serial: object, message: str
) -> None:
    content = workbook(servers=[["node", "serial", "eno1"], ["node4", serial, MAC_A]])
    assert f"a.xlsx[servers]:2: serial: {message}" in admin.expect_refusal(content, name="a.xlsx")


def invalid_workbook() -> bytes:
    """Return a ZIP archive that has a workbook's part names but no valid content."""
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("[Content_Types].xml", "<Types/>")
        archive.writestr("xl/workbook.xml", "x")
    return content.getvalue()


@parametrize_cases(
    {
        "stub": ("a.xlsx", invalid_workbook(), "is damaged, or is not an .xlsx workbook"),
        "cut": ("a.xlsx", workbook(servers=ROWS)[:2000], "is damaged"),
        "xls": ("a.xls", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "is an old Excel workbook"),
        "ods": ("a.ods", invalid_workbook(), "does not read .ods files"),
        "binary": ("a.csv", b"\x89PNG\r\n\x1a\n\0", "this is not text"),
    }
)
def test_unreadable_file_is_refused_with_hint_to_save_as_csv(
    admin: Admin, case: tuple[str, bytes, str]
) -> None:
    name, content, cause = case
    error = admin.expect_refusal(content, name=name)
    assert cause in error and "save it as CSV" in error


@parametrize_cases(
    {
        "plain": f"node,board,eno1\nnode2,10.20.0.22,{MAC_A}\nnode3,10.20.0.23,{MAC_B}\n",
        "URL and prefix": (
            f"node,iLO,eno1\nnode2,https://10.20.0.22/,{MAC_A}\nnode3,10.20.0.23/24,{MAC_B}\n"
        ),
        "two columns": (
            f"node,iLO IP,iDRAC IP,eno1\nnode2,10.20.0.22,,{MAC_A}\nnode3,,10.20.0.23,{MAC_B}\n"
        ),
        "a row for each NIC": f"node,card,mac,ip\nnode2,eno1,{MAC_A},\nnode3,eno1,{MAC_B},\n"
        f"node3,iDRAC,{BMC_MAC},10.20.0.22 10.20.0.23\n",
    }
)
def test_no_node_gets_address_of_listed_bmc(admin: Admin, case: str) -> None:
    """The BMCs have 10.20.0.22 and .23, which the new nodes would otherwise get."""
    assert [address for *_, address in admin.added_nodes(case).values()] == [
        "10.20.0.24",
        "10.20.0.25",
    ]


def test_node_address_that_is_also_a_bmc_address_is_refused(admin: Admin) -> None:
    rows = f"node2,10.20.0.30,10.20.0.31,{MAC_A}\nnode3,10.20.0.31,10.20.0.32,{MAC_B}\n"
    error = admin.expect_refusal(f"node,ip,board,eno1\n{rows}")
    assert "list.csv:3: 10.20.0.31 is the address of a BMC" in error


@pytest.mark.parametrize("names", [True, False])
@pytest.mark.parametrize("alone", [True, False])
def test_new_servers_do_not_become_control_nodes_unasked(
    admin: Admin, names: bool, alone: bool
) -> None:
    """The control node is node0, alone or beside the hypervisor node1."""
    text = SITE.replace("control1:", "node0:")
    if alone:
        text = text.partition("  node1:")[0].replace("[control]", "[control, hypervisor]")
    admin.site.write_text(text)
    rows = ROWS if names else [row[1:] for row in ROWS]
    new_nodes = admin.changed_nodes("".join(",".join(row) + "\n" for row in rows))
    assert [node["roles"] for node in new_nodes.values()] == [["hypervisor"]] * 2
