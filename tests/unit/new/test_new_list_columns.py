"""``b2ct new --servers`` uses, or asks about, each column that changes what a server needs."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.load import load_site
from tests.support.sites.new_command import blank_workstation
from tests.support.sites.new_from_list import (
    FOLDER,
    MAC,
    b2ct,
    checked_site,
    roles_of,
    run_with_list,
    terminal,
)

__all__ = ["blank_workstation", "terminal"]  # for pytest

pytestmark = pytest.mark.integration

DELIVERY = f"""\
S/N,Description,MAC
CZJ4120A1B,DL360,{MAC}1
S901234X41,SYS-221H,{MAC}2
S901234X42,SYS-221H,{MAC}3
n/a,25G DAC cable,
"""


def three_servers(headers, *cells):
    rows = [f"host{n},192.0.2.3{n},{MAC}{n},{cell}" for n, cell in enumerate(cells, 1)]
    return "\n".join([f"name,IP,MAC,{headers}", *rows, ""])


@pytest.mark.parametrize(
    "header", ["Make/Model", "Vendor and model", "Hersteller/Modell", "Model No.", "HW model"]
)
def test_each_model_gets_a_profile(header):
    site = checked_site(three_servers(header, "Dell R450", "Dell R650", "Dell R650"))
    assert list(site.hardware) == ["dell_r450", "dell_r650"]


@pytest.mark.parametrize("header", ["CPU model", "Switch model"])
def test_the_model_of_something_else_is_left_out(header):
    assert list(checked_site(three_servers(header, "A1", "B2", "B2")).hardware) == ["server"]


@pytest.mark.parametrize("header", ["Description", "Part No", "SKU", "Artikel"])
def test_a_column_that_may_tell_the_models_apart_needs_an_answer(header):
    result = run_with_list(three_servers(header, "DL360", "SYS-221H", "SYS-221H"))
    assert result.exit_code == 2
    assert f"--column '{header}=model' or --column '{header}=ignore'" in result.stderr


def test_a_description_of_each_server_is_left_out():
    site = checked_site(three_servers("Description", "the old one", "for Ada", "spare"))
    assert list(site.hardware) == ["server"]


def test_a_delivered_cable_is_no_server():
    result = run_with_list(DELIVERY, "--column Description=model --subnet 192.0.2.0/24")
    assert "lines left out: 5 (no server)" in result.stdout, result.output
    assert list(load_site(FOLDER).hardware) == ["dl360", "sys_221h"]


def test_a_delivered_server_without_its_numbers_is_refused():
    result = run_with_list(DELIVERY + "n/a,SYS-221H,\n", "--column Description=model")
    assert "servers.csv:6: no MAC address, and no usable serial number" in result.stderr


def test_the_question_for_the_front_end_shows_the_models(terminal):
    result = run_with_list(DELIVERY, "--column Description=model", answers="")
    assert "1) CZJ4120A1B (DL360)" in result.stdout


def test_a_disk_for_a_model_needs_a_column_of_models():
    result = run_with_list(DELIVERY, "--column Description=ignore --disk-of 'DL360=ssd 480GB'")
    assert "--column 'HEADER=model'" in result.stderr


@pytest.mark.parametrize("header", ["BMC Password", "iLO pwd", "Kennwort", "Licence key"])
def test_a_password_is_neither_shown_nor_taken_for_a_name(header):
    result = run_with_list(f"S/N,IP,MAC,{header}\n7QX4KM3,192.0.2.9,{MAC}1,K7XQ2MPD\n")
    assert result.exit_code == 0, result.output
    assert "K7XQ2MPD" not in result.output + (FOLDER / "site.yml").read_text()


@pytest.mark.parametrize(
    ("headers", "cell"),
    [
        ("DNS-Server", '"192.0.2.53, 198.51.100.53"'),
        ("DNS 1,DNS 2", "192.0.2.53,198.51.100.53"),
        ("Primary DNS,Secondary DNS", "192.0.2.53,198.51.100.53"),
        ("Name servers", "192.0.2.53 2001:db8::53 198.51.100.53"),
    ],
)
def test_the_lists_name_servers_are_the_sites(headers, cell):
    site = checked_site(three_servers(headers, cell, cell, cell))
    assert list(map(str, site.site.dns.servers)) == ["192.0.2.53", "198.51.100.53"]


def test_a_vlan_may_be_tagged_or_not():
    result = run_with_list(three_servers("VLAN ID", 408, 408, 408))
    assert result.exit_code == 2
    assert "--column 'VLAN ID=vlan' or --column 'VLAN ID=ignore'" in result.stderr


@pytest.mark.parametrize(
    ("cell", "options", "vlan"),
    [
        ("408", "--column VLAN=vlan", 408),
        ("VLAN 408", "--column VLAN=vlan --card eno1.408", 408),
        ("408", "--column VLAN=ignore", None),
        ("untagged", "", None),
    ],
)
def test_the_answer_decides_on_the_tag(cell, options, vlan):
    site = checked_site(three_servers("VLAN", cell, cell, cell), options)
    assert site.networks["service"].vlan == vlan


@pytest.mark.parametrize(
    ("last_tag", "card", "message"),
    [
        (409, "", "servers.csv:4: host3 has the VLAN 409, and host1 408"),
        (408, "--card eno1.7", "--card: the list has the VLAN 408"),
    ],
)
def test_two_tags_are_refused(last_tag, card, message):
    result = run_with_list(three_servers("VLAN", 408, 408, last_tag), f"--column VLAN=vlan {card}")
    assert (result.exit_code, message in result.stderr) == (2, True), result.output


def test_server_is_no_role():
    site = checked_site(three_servers("Role", "Server", "Server", "server"))
    assert list(roles_of(site).values()) == ["control", "hypervisor", "hypervisor"]


@pytest.mark.parametrize(
    ("options", "answers", "hypervisor"), [("", "1\n", "host1"), ("--controls 2", "\n", "host3")]
)
def test_a_third_controller_becomes_a_hypervisor(terminal, options, answers, hypervisor):
    text = three_servers("Role,BMC", *(f"controller,198.51.100.{n}" for n in range(1, 4)))
    result = run_with_list(text, options, answers + "\n" * 9 + "n\n")
    assert result.exit_code == 0, result.output
    roles = roles_of(load_site(FOLDER))
    assert roles == dict.fromkeys(roles, "control") | {hypervisor: "hypervisor"}


def disks_after_delivery(*options, answers=None):
    """Add an R660 and another R740 to a site of mirrored SSDs; return their disks."""
    models = ("R640", "R740", "R740", "R660", "R740")
    checked_site(three_servers("Model", *models[:3]), "--disk 'mirror ssd 960GB' --yes")
    Path("more.csv").write_text(three_servers("Model", *models))
    result = b2ct("discover", "more.csv", "torino", "--like", "host2", *options, answers=answers)
    assert result.exit_code == 0, result.output
    nodes = load_site(FOLDER).resolved
    return [(nodes[name].disk.rule.type, nodes[name].disk.raid) for name in ("host4", "host5")]


@pytest.mark.parametrize(
    ("answer", "disk"),
    [("floppy\nmirror nvme 480GB", ("nvme", 1)), ("nvme", ("nvme", None)), ("", ("ssd", 1))],
)
def test_discover_asks_for_the_disk_of_a_new_model(terminal, answer, disk):
    assert disks_after_delivery(answers=f"{answer}\n\n") == [disk, ("ssd", 1)]


def test_discover_takes_a_mirror_as_new_does():
    assert disks_after_delivery("--yes", "--disk", "mirror nvme 480GB") == [("nvme", 1)] * 2


def test_a_server_of_its_own_model_without_its_numbers_is_refused():
    result = run_with_list("Model,S/N\nR450,\nR650,CZJ4120A1B\nR650,CZJ4120A1C\n")
    assert "servers.csv:2: no MAC address, and no usable serial number" in result.stderr


@pytest.mark.parametrize(
    ("headers", "cell", "expected"),
    [
        ("DNS 1,DNS 2", "192.0.2.53,0.0.0.0", ["192.0.2.53"]),
        ("DNS", "127.0.0.1 192.0.2.53", ["192.0.2.53"]),
        ("iDRAC IP,Gateway,DNS", "198.51.100.{},192.0.2.1,192.0.2.53", ["192.0.2.53"]),
        (
            "Gateway,DNS,iDRAC IP,Gateway,DNS",
            "192.0.2.1,192.0.2.53,198.51.100.{},198.51.100.254,198.51.100.53",
            ["192.0.2.53"],
        ),
        ("DNS,DNS IP", "192.0.2.53,192.0.2.3{}", ["192.0.2.53"]),
    ],
)
def test_only_name_servers_that_the_nodes_can_ask_are_taken(headers, cell, expected):
    site = checked_site(three_servers(headers, *map(cell.format, (1, 2, 3))))
    assert list(map(str, site.site.dns.servers)) == expected


def test_a_column_of_name_servers_that_cannot_be_read_can_be_left_out():
    result = run_with_list(three_servers("DNS", "192.0.2.53", "same", "same"))
    assert "--column 'DNS=ignore' leaves the column out" in result.stderr


@pytest.mark.parametrize("header", ["Server model", "Product name"])
def test_a_models_name_comes_before_its_number(header):
    site = checked_site(three_servers(f"Model number,{header}", "7Z1,SR630", *["7Z2,SR650"] * 2))
    assert list(site.hardware) == ["sr630", "sr650"]
