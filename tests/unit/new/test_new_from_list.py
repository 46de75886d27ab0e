"""``b2ct new --servers`` writes a whole site from the admin's list; one server is a site, too."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.inventory.roles import vm_network
from b2ct.load import VaultOptions, load_secrets, load_site, read_site
from tests.support.sites.new_command import blank_workstation, run_new
from tests.support.sites.new_from_list import (
    FOLDER,
    MAC,
    b2ct,
    checked_site,
    roles_of,
    run_with_list,
    terminal,
)
from tests.support.sites.site_texts import SSH_KEY

__all__ = ["blank_workstation", "terminal"]  # for pytest

pytestmark = pytest.mark.integration

VENDOR_EXPORT = Path(__file__).parents[2] / "data" / "servers" / "vendor-export.csv"
THREE = f"""\
hostname,MAC,IP,role
alpha,{MAC}1,192.0.2.31,control
beta,{MAC}2,192.0.2.32,hypervisor
gamma,{MAC}3,192.0.2.33,hypervisor
"""
PAIR = f"""\
name,role,IP,MAC,iDRAC IP
a,front-end,192.0.2.31,{MAC}1,198.51.100.1
b,front-end,192.0.2.32,{MAC}2,198.51.100.2
c,compute,192.0.2.33,{MAC}3,198.51.100.3
d,compute,192.0.2.34,{MAC}4,198.51.100.4
"""
TWO_PORTS = f"name,IP,NIC1,NIC2\na,192.0.2.31,{MAC}1,{MAC}2\nb,192.0.2.32,{MAC}3,{MAC}4\n"
TAGS = "Hostname,Service Tag\na,7QX4KM3\nb,7QX5KM3\n"
OWN_ROLE_OPTIONS = "--column 'Big iron=hypervisor' --column storage=ignore"
ALL_ROLES = ("control", "hypervisor", "cache")


@pytest.mark.main_path
def test_vendor_export_gives_the_whole_site() -> None:
    result = run_new("torino", "--servers", str(VENDOR_EXPORT), "--ssh-key", SSH_KEY)
    assert result.exit_code == 0, result.output
    assert "columns left out: Rack, Warranty End" in result.stdout
    assert result.stdout.endswith("\n\nNext: b2ct usb create torino\n")
    loaded = read_site(FOLDER)
    site = loaded.site
    assert loaded.notes == ()
    assert roles_of(site) == {"control1": "control", "node1": "hypervisor"}
    assert list(site.hardware) == ["poweredge_r650", "poweredge_r750"]
    node = site.resolved["node1"]
    assert (node.fqdn, node.address) == ("node1.cloud.example.org", "10.20.0.21")
    assert (node.serial, *node.macs.values()) == ("7QX5KM3", "52:54:00:20:00:21")
    assert node.board.url == "https://10.20.1.21"


@pytest.mark.parametrize(
    "text",
    [
        THREE,
        PAIR,
        TWO_PORTS,
        f"name,IP,MAC\nno,192.0.2.9,{MAC}1\n1e3,192.0.2.10,{MAC}2\n",
        f"name,IP,serial,MAC\na,192.0.2.9,012345,{MAC}1\nb,192.0.2.10,1:2,{MAC}2\n",
    ],
)
def test_discover_finds_nothing_to_change_in_the_same_list(text: str) -> None:
    checked_site(text)
    result = b2ct("discover", "servers.csv", "torino", "--yes")
    assert (result.exit_code, "stays as it is" in result.stdout) == (0, True), result.output


@pytest.mark.parametrize(
    ("columns", "cells", "subnet", "gateway"),
    [
        ("IP", "192.0.2.70", "192.0.2.0/24", "192.0.2.1"),
        ("IP", "192.0.2.70/29", "192.0.2.64/29", "192.0.2.65"),
        ("IP,Netmask,Gateway", "10.1.2.3,255.255.0.0,10.1.255.254", "10.1.0.0/16", "10.1.255.254"),
    ],
)
def test_subnet_and_gateway_come_from_the_list(
    columns: str, cells: str, subnet: str, gateway: str
) -> None:
    ipv4 = checked_site(f"name,MAC,{columns}\na,{MAC}1,{cells}\n").networks["service"].ipv4
    assert (str(ipv4.subnet), str(ipv4.gateway)) == (subnet, gateway)


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ("a, b, c,", ["control", "hypervisor", "hypervisor"]),
        ("kvm1, lab-head01, kvm2,", ["hypervisor", "control", "hypervisor"]),
        ("a,compute b,compute", ["control hypervisor", "hypervisor"]),
        ("a,compute b,", ["hypervisor", "control"]),
        ("a,front-end b,squid", ["control hypervisor", "cache"]),
        ("a,compute", ["control hypervisor cache"]),
        ("a,front-end", ["control hypervisor cache"]),
    ],
)
def test_every_site_gets_a_control_node_and_a_hypervisor(rows: str, expected: list[str]) -> None:
    lines = [f"{row},{MAC}{number}" for number, row in enumerate(rows.split())]
    site = checked_site("\n".join(["name,role,MAC", *lines]), "--subnet 192.0.2.0/24")
    assert list(roles_of(site).values()) == expected


@pytest.mark.parametrize(
    "header",
    [
        "Rechnername;Funktion;IP-Adresse;Netzmaske;Standardgateway;MAC-Adresse",  # codespell:ignore
        "Nom d'hôte;Fonction;Adresse IP;Masque;Passerelle;Adresse MAC",  # codespell:ignore
        "Hostname (FQDN);Role;IP;Subnet mask;Default GW;MAC",
    ],
)
def test_usual_headers_give_names_roles_and_network(header: str) -> None:
    network = "255.255.252.0;10.7.7.254"
    rows = f"r1;Rechenknoten;10.7.4.21;{network};{MAC}1\nw1;Frontend;10.7.4.11;{network};{MAC}2\n"
    site = checked_site(f"{header}\n{rows}")
    ipv4 = site.networks["service"].ipv4
    assert roles_of(site) == {"r1": "hypervisor", "w1": "control"}
    assert (str(ipv4.subnet), str(ipv4.gateway)) == ("10.7.4.0/22", "10.7.7.254")


@pytest.mark.parametrize(("options", "answers"), [("", "2\n5\n"), (OWN_ROLE_OPTIONS, "")])
@pytest.mark.usefixtures("terminal")
def test_own_words_for_roles_need_no_editor(options: str, answers: str) -> None:
    text = f"{THREE.replace('hypervisor', 'Big iron')}nas,,192.0.2.34,Storage\n"
    result = run_with_list(text, options, answers + "\n" * 7)
    assert "lines left out: 5 (role Storage)" in result.stdout, result.output
    assert list(roles_of(load_site(FOLDER)).values()) == ["control", "hypervisor", "hypervisor"]


@pytest.mark.usefixtures("terminal")
def test_terminal_asks_for_the_front_end_if_the_list_names_none() -> None:
    run_with_list(TAGS, "--card eno1 --subnet 192.0.2.0/24", "2\n" + "\n" * 6)
    assert roles_of(load_site(FOLDER)) == {"a": "hypervisor", "b": "control"}


def test_server_named_like_a_total_is_kept() -> None:
    text = "name,serial\nhead,CZ1\ncount-1,CZ2\nsum.example.org,CZ3\nTotal: 3,\n"
    site = checked_site(text, "--card eno1 --subnet 192.0.2.0/24")
    assert list(site.nodes) == ["head", "count-1", "sum"]


def test_boot_nic_is_preferred_to_an_earlier_column() -> None:
    site = checked_site(f"name,IP,IB MAC,PXE MAC\na,192.0.2.31,{MAC}1,{MAC}2\n")
    assert list(site.nodes["a"].macs.values()) == [f"{MAC}2"]


def test_report_names_no_nic_after_its_header() -> None:
    assert " MAC MAC address IP address " in " ".join(run_with_list(THREE).stdout.split())


def test_list_for_an_existing_site_leads_to_discover() -> None:
    checked_site(THREE)
    assert "b2ct discover servers.csv torino" in run_with_list(THREE).stderr


def test_each_kind_of_hardware_gets_a_profile_with_its_nic() -> None:
    text = f"hostname,hardware,eno1,ens1f0\na,box,{MAC}1,\nb,box,{MAC}2,\nc,big,,{MAC}3\n"
    site = checked_site(text, "--subnet 192.0.2.0/24")
    assert {name: profile.nics for name, profile in site.hardware.items()} == {
        "box": ("eno1",),
        "big": ("ens1f0",),
    }
    assert [node.hardware for node in site.nodes.values()] == ["box", "box", "big"]


@pytest.mark.parametrize(
    ("text", "card", "used_nics", "macs"),
    [
        (TWO_PORTS, "eno2", ["eno2"], {"eno2": f"{MAC}2"}),
        (TWO_PORTS, "eno1,eno2", ["eno1", "eno2"], {"eno1": f"{MAC}1", "eno2": f"{MAC}2"}),
        (THREE, "enp1s0.100", ["enp1s0"], {"enp1s0": f"{MAC}1"}),
        (TAGS, "eno8303", ["eno8303"], {}),
    ],
)
def test_card_option_chooses_or_names_the_nic(
    text: str, card: str, used_nics: list[str], macs: dict[str, str]
) -> None:
    site = checked_site(text, f"--card {card} --subnet 192.0.2.0/24")
    node = next(iter(site.resolved.values()))
    assert (list(node.used_nics), node.macs) == (used_nics, macs)


def test_nic_with_the_address_is_on_the_service_network() -> None:
    text = f"name,interface,MAC,IP\na,eno1,{MAC}1,\na,eno2,{MAC}2,192.0.2.31\n"
    assert checked_site(text).resolved["a"].macs == {"eno2": f"{MAC}2"}


def test_guesses_and_unused_addresses_are_shown() -> None:
    result = run_with_list(f"name,MAC,IP,IPv6\na,{MAC}1,192.0.2.31,2001:db8::31\n")
    assert "on no network of the site: 2001:db8::31" in result.stdout
    assert "assumed: --subnet 192.0.2.0/24 --gateway 192.0.2.1 " in result.stdout


def test_pair_and_san_are_fenced_at_the_listed_bmcs() -> None:
    site = checked_site(PAIR, "--san fc --luns 3600508b400105e210000900000490000")
    assert (site.ha_nodes, site.cluster_nodes) == (("a", "b"), ("c", "d"))
    fence_ips = [node.fence[0].options["ip"] for node in site.resolved.values()]
    assert fence_ips == [f"198.51.100.{number}" for number in (1, 2, 3, 4)]


@pytest.mark.parametrize(
    ("header", "options", "interface"),
    [
        ("MAC", "", "br-service"),
        ("NIC2", "", "br-service"),
        ("ens1f0", "", "ens1f0"),
        ("MAC", "--card ens5", "ens5"),
        ("NIC2", "--card eno2", "br-service"),
        ("NIC2", "--card eno2,eno3", "bond0"),
        ("eth0", "", "br-service"),
        ("em1", "", "br-service"),
    ],
)
def test_heartbeat_gets_no_made_up_interface_name(
    header: str, options: str, interface: str
) -> None:
    site = checked_site(PAIR.replace("MAC", header), options)
    assert site.resolved["a"].service_link.interface == interface
    assert list(virtual_networks(site)) == ["machines"]
    assert [note.hint for note in read_site(FOLDER).notes] == ["name a second network under links"]


@pytest.mark.parametrize("release", ["debian-13", "almalinux-9"])
@pytest.mark.parametrize(
    ("headers", "uplinks"),
    [("NIC1,NIC2", ["br-service", "br-replica"]), ("eno1,eno2", ["eno1", "eno2"])],
)
def test_gateway_with_a_second_link_gets_no_made_up_interface_name(
    headers: str, uplinks: list[str], release: str
) -> None:
    text = re.sub(rf"{MAC}(\d)", rf"\g<0>,{MAC[:-1]}1\1", PAIR.replace("MAC", headers))
    site = checked_site(text, f"--ha-card eno2 --release {release}")
    assert vm_network.host_variables(site, site.resolved["a"])["vm_network_uplinks"] == uplinks


def test_each_model_can_have_its_own_disk() -> None:
    options = f"--servers {VENDOR_EXPORT} --disk 'ssd 480GB' --disk-of 'poweredge r750=mirror nvme'"
    assert run_new("torino", "--ssh-key", SSH_KEY, *shlex.split(options)).exit_code == 0
    disks = [node.disk for node in load_site(FOLDER).resolved.values()]
    assert [(disk.rule.type, disk.raid) for disk in disks] == [("ssd", None), ("nvme", 1)]


@pytest.mark.usefixtures("terminal")
def test_terminal_asks_for_the_disk_of_each_model() -> None:
    arguments = ("new", "torino", "--servers", str(VENDOR_EXPORT), "--ssh-key", SSH_KEY)
    result = b2ct(*arguments, answers="\n" * 3 + "ssd\nnvme\n" + "\n" * 3)
    assert "PowerEdge R750: Disk to install on" in result.stdout
    assert [node.disk.rule.type for node in load_site(FOLDER).resolved.values()] == ["ssd", "nvme"]


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        (THREE, "--hypervisors 5", "--hypervisors: 5 contradicts the servers, which give 2"),
        (THREE, "--controls 2", "--controls: 2 contradicts"),
        (THREE, "--all-in-one", "servers.csv has 3 servers"),
        (THREE, "--subnet 10.20.0.0/24", "servers.csv:2: 192.0.2.31 is not a host address"),
        (THREE, "--gateway 192.0.2.32", "belongs to one of the servers"),
        (THREE, "--vm-range 192.0.2.30-192.0.2.40", "contains 192.0.2.31"),
        (THREE, "--card eno1,eno2", "alpha has a NIC without a name"),
        (THREE, "--address 192.0.2.9", "--address: is for one server without a list"),
        (THREE.replace("alpha", "alpha.example.com"), "", "--domain: example.org contradicts"),
        (THREE.replace("a,5", "a.x.org,5").replace("beta.x", "beta.y"), "", "csv:3: beta has the"),
        (THREE.replace("192.0.2.33", "192.0.3.33"), "", "--subnet: is needed"),
        (THREE.replace("192.0.2.33", ""), "", "servers.csv:4: gamma has no IPv4 address"),
        (THREE.replace("hypervisor", "control"), "", "csv:4: this is one of 3 control nodes"),
        (THREE.replace("32,hypervisor", "32,control"), "", "--boards: is needed for an HA pair"),
        (THREE.replace("IP", "Management IP"), "", "--column 'Management IP=address'"),
        (THREE.replace("hypervisor", "cache", 1), "--services none", "beta has the role cache"),
        (PAIR, "--boards 198.51.100.2,198.51.100.1", "--boards: 198.51.100.2,198.51.100.1 contra"),
        (PAIR, "--vip 192.0.2.33", "--vip: 192.0.2.33 is not a free address"),
        (PAIR.replace("100.4", "100.3"), "", "csv:5: the BMC 198.51.100.3 is also in line 4"),
        (PAIR.replace("198.51.100.4", "192.0.2.33"), "", "is also the address of a BMC"),
        (TWO_PORTS, "--card ens5", "--card names ens5, but a has eno1, eno2"),
        (TAGS, "--card eno1", "--subnet: is needed, because the list does not give it"),
        (TAGS, "--subnet 192.0.2.0/24", "--card: is needed, because the list does not give it"),
        (THREE.replace(".31", ".31/32"), "", "csv:2: its subnet has no room for a gateway"),
        (THREE.replace("hostname", "Gazda"), "", "--column 'Gazda=node' or"),
        (THREE.replace("role", "Szerep"), "", "--column 'Szerep=role' or"),
        (THREE.replace("33,hypervisor", "33,Ceph"), "", "--column 'Ceph=hypervisor'"),
        (THREE, "--column Ceph=hypervisor", "has no column 'Ceph'"),
        (THREE, "--column IP=hypervisor", "'IP' is a column, and hypervisor is a role"),
        (THREE, "--disk-of big=ssd", "the list has no model or hardware 'big'"),
        ("", "--column a=node", "add --servers LIST"),
        ("", "--all-in-one --hypervisors 2", "--hypervisors: 2 contradicts"),
    ],
)
def test_contradiction_or_gap_is_refused_and_nothing_is_written(
    text: str, options: str, message: str
) -> None:
    result = run_with_list(text, options)
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert [path.name for path in Path().iterdir()] == ["servers.csv"]


@pytest.mark.usefixtures("terminal")
def test_terminal_asks_only_what_the_list_leaves_open() -> None:
    """Column, front-end and NIC; admin, release, subnet, gateway, DNS and disk; the used disks."""
    text = TWO_PORTS.replace("IP", "Management IP")
    result = run_with_list(text, answers="1\n\n2\n" + "\n" * 6 + "yes\n")
    assert result.exit_code == 0, result.output
    node = load_site(FOLDER).resolved["b"]
    assert (node.address, node.used_nics, node.disk.erase) == ("192.0.2.32", ("eno2",), "anything")


@pytest.mark.usefixtures("terminal")
def test_terminal_asks_for_the_bmc_passwords_of_a_pair() -> None:
    password = 'a: "b" #c'
    answers = "\n" * 7 + f"root\n192.0.2.9\n\n{password}\n\nanother one\n\n"
    result = run_with_list(PAIR, answers=answers)
    assert result.exit_code == 0, result.output
    assert "vault edit" not in result.stdout
    assert password not in result.output
    site = load_site(FOLDER)
    assert str(site.networks["service"].service_addresses["control"]) == "192.0.2.9"
    secrets = load_secrets(FOLDER, site, VaultOptions())
    passwords = {**secrets.fence_passwords, **secrets.bmc_passwords}
    texts = [passwords[name].get_secret_value() for name in "abcd"]
    assert texts == [password, password, "another one", "another one"]


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (f"name,IP,MAC\nsolo,192.0.2.31,{MAC}1\n", ""),
        (f"name,IP,MAC\nsolo,192.0.2.31,{MAC}1\n", "--vm-range 192.0.2.200-192.0.2.249"),
        ("", "--all-in-one --subnet 192.0.2.0/24 --address 192.0.2.31 --services rocci"),
        ("", "--hypervisors 0 --subnet 192.0.2.0/24"),
    ],
)
def test_one_server_is_a_site_that_grows_without_an_editor(text: str, options: str) -> None:
    site = checked_site(text, options)
    (first,) = site.resolved.values()
    assert first.roles == ALL_ROLES
    assert virtual_networks(site)
    assert site.opennebula.test_template
    Path("more.csv").write_text(f"name,role,IP,MAC\nsecond,compute,192.0.2.32,{MAC}2\n")
    result = b2ct("discover", "more.csv", "torino", "--yes")
    assert result.exit_code == 0, result.output
    grown = load_site(FOLDER)
    assert grown.resolved[first.name] == first
    assert grown.resolved["second"].roles == ("hypervisor",)
    assert "cache" not in grown.resolved["second"].volumes


@pytest.mark.parametrize("options", ["", "--controls 2 --ha-card eno2"])
def test_control_node_can_be_given_the_role_hypervisor(options: str) -> None:
    checked_site("", f"--vm-range 10.20.0.200-10.20.0.249 {options}")
    file = FOLDER / "site.yml"
    file.write_text(file.read_text().replace("[control]", "[control, hypervisor]"))
    assert load_site(file).resolved["control1"].service_link.bridge == "br-service"


@pytest.mark.parametrize(("options", "erase"), [("", "blank"), ("--used-disks", "anything")])
def test_site_file_and_show_say_what_may_be_erased(options: str, erase: str) -> None:
    site = checked_site(THREE, options)
    assert {node.disk.erase for node in site.resolved.values()} == {erase}
    assert "erase: anything" in (FOLDER / "site.yml").read_text()
    assert f"erase: {erase}" in b2ct("show", "torino").stdout


def test_node_added_by_hand_has_no_consent_to_erase() -> None:
    checked_site(THREE, "--used-disks")
    with (FOLDER / "site.yml").open("a") as file:
        file.write("  delta: {serial: CZ4, addresses: {service: 192.0.2.34}}\n")
    erase = [node.disk.erase for node in load_site(FOLDER).resolved.values()]
    assert erase == ["anything", "anything", "anything", "blank"]
    assert b2ct("check", "torino").output.count("erased without a question") == 1


@pytest.mark.usefixtures("terminal")
def test_without_a_list_the_disk_question_also_asks_whether_it_is_used() -> None:
    result = run_with_list("", answers="\n" * 10 + "ssd 480GB used\n" + "\n" * 3)
    assert "Are the disks used?" in result.stdout
    disk = load_site(FOLDER).resolved["node1"].disk
    assert (disk.rule.type, disk.erase) == ("ssd", "anything")


def test_build_of_rocci_is_announced() -> None:
    assert "b2ct up will first build rOCCI" in run_with_list(THREE, "--services rocci").stdout


def test_path_with_a_dot_is_not_put_below_inventories() -> None:
    result = run_new("./a", "--domain", "example.org", "--ssh-key", SSH_KEY)
    assert result.stdout.endswith("Next: b2ct usb create a\n")
    assert Path("a/site.yml").is_file()
