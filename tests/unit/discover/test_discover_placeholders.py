"""A listed server replaces a placeholder, is an existing node, or is added; it is never doubled."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy.state import state_folder
from tests.support.sites.discover import Admin
from tests.support.sites.server_lists import MAC_A, MAC_B, MAC_C, MAC_D, SITE

pytestmark = pytest.mark.integration

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a"
HEADER = "hostname,role,IP,MAC\n"
THREE = (
    f"{HEADER}beta,kvm,192.0.2.32,{MAC_B}\nalpha,head,192.0.2.31,{MAC_A}\n"
    f"gamma,kvm,192.0.2.33,{MAC_C}\n"
)
TWO_KINDS = SITE.replace(
    "nodes:\n",
    "  big:\n    nics: [ens1f0]\n    attach: {service: {device: ens1f0}}\n"
    "    disk: {rule: {min_size: 900GB}}\n    volumes: {root: {size: 200GiB, mount: /}}\nnodes:\n",
)


@pytest.fixture
def admin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Admin:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return Admin()


def run_new(admin: Admin, *options: str) -> None:
    """Give the admin the site that `b2ct new` writes: by default control1, node1 and node2."""
    answers = (
        "new first --yes --release debian-13 --domain example.org --admin ada --dns 192.0.2.53"
        " --subnet 192.0.2.0/24 --ntp ntp.example.org --vm-range 192.0.2.200-192.0.2.249"
        " --controls 1 --hypervisors 2"
    )
    arguments = [*answers.split(), "--ssh-key", KEY, "--disk", "ssd 480GB", *options]
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == 0, result.output
    admin.site = Path("inventories/first/site.yml")


def edit(admin: Admin, old: str, new: str) -> None:
    assert old in admin.site.read_text()
    admin.site.write_text(admin.site.read_text().replace(old, new))


def nodes_after(admin: Admin, content: str, *options: str) -> dict[str, Any]:
    """Discover a list, and return all nodes. A second run must change nothing."""
    admin.changed_nodes(content, *options)
    output, text = admin.output, admin.site.read_text()
    admin.changed_nodes(content, *options)
    assert admin.site.read_text() == text
    admin.output = output
    return dict(yaml.safe_load(text)["nodes"])


def summary(nodes: dict[str, Any]) -> str:
    """Return each node's name, first letters of its roles, and the end of its address."""
    return ", ".join(
        f"{name} {'+'.join(role[:2] for role in node['roles'])}"
        f" {node['addresses']['service'].rpartition('.')[2]}"
        for name, node in nodes.items()
    )


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        pytest.param(THREE, "alpha co 31, beta hy 32, gamma hy 33", id="by role"),
        pytest.param(
            f"{THREE}delta,kvm,,{MAC_D}",
            "alpha co 31, beta hy 32, gamma hy 33, delta hy 23",
            id="more servers",
        ),
        pytest.param(THREE.partition("gamma")[0], "alpha co 31, beta hy 32", id="fewer servers"),
        pytest.param(
            "host,serial\nkvm1,CZ1\nfrontend,CZ2\nother,CZ3",
            "frontend co 11, kvm1 hy 21, other hy 22",
            id="roles in names",
        ),
        pytest.param(
            "host,role,IP,serial\na,head,192.0.2.21,CZ1\nb,kvm,192.0.2.22,CZ2\nc,kvm,192.0.2.11,CZ3",
            "a co 21, c hy 11, b hy 22",
            id="addresses of other placeholders",
        ),
        pytest.param(
            "host,role,serial\nnode1,head,CZ1\nnode2,kvm,CZ2\nnode3,kvm,CZ3",
            "node1 co 11, node3 hy 21, node2 hy 22",
            id="names of other placeholders",
        ),
        pytest.param(
            "host,role,serial\nnode1,head,CZ1\nnode2,kvm,CZ2",
            "node1 co 11, node2 hy 22",
            id="name of a dropped placeholder",
        ),
        pytest.param(
            "host,IP,serial\nnode2,192.0.2.42,CZ1\nnode3,192.0.2.43,CZ2",
            "control1 co 11, node1 hy 21, node2 hy 42, node3 hy 43",
            id="the site's own series",
        ),
        pytest.param(
            "host,role,iLO,serial\na,head,192.0.2.41,CZ1\nb,kvm,192.0.2.21,CZ2",
            "a co 11, b hy 23",
            id="a BMC has the placeholder's address",
        ),
        pytest.param(
            "IP,serial\n192.0.2.41,CZ1\n192.0.2.42,CZ2",
            "control1 co 41, node1 hy 42, node2 hy 22",
            id="no names",
        ),
        pytest.param(
            f"{HEADER}solo,front-end + KVM,192.0.2.31,{MAC_A}", "solo co+hy 31", id="one server"
        ),
    ],
)
def test_servers_replace_placeholders(admin: Admin, content: str, expected: str) -> None:
    run_new(admin)
    assert summary(nodes_after(admin, content)) == expected


@pytest.mark.parametrize("role", ["kvm", ""])
def test_only_the_admin_lets_a_part_of_the_servers_replace_nodes(
    admin: Admin, monkeypatch: pytest.MonkeyPatch, role: str
) -> None:
    """The nodes may have been deployed from another workstation, which leaves no sign here."""
    run_new(admin)
    content = f"{HEADER}beta,{role},192.0.2.32,{MAC_B}"
    assert "--like" in admin.expect_refusal(content)
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True, raising=False)
    result = CliRunner().invoke(main, ["discover", "list.csv", "first"], input="\n1\ny\n")
    assert "replaces the placeholder" in result.stdout
    assert "  beta:" in admin.site.read_text()


@pytest.mark.parametrize("content", [THREE, "host,IP,serial\nnode2,192.0.2.42,CZ1"])
def test_yes_replaces_no_node_that_may_have_been_deployed_from_elsewhere(
    admin: Admin, content: str
) -> None:
    run_new(admin)
    admin.site = admin.site.rename("site.yml")
    assert "add --consent" in admin.expect_refusal(content)
    assert admin.run(content, "--dry-run").exit_code == 0
    assert admin.changed_nodes(content, "--consent")


def test_yes_gives_no_server_the_erase_consent_of_a_copied_node_by_a_guess(admin: Admin) -> None:
    run_new(admin, "--used-disks")
    admin.site = admin.site.rename("site.yml")
    content = f"MAC\n{MAC_A}"
    assert "add --consent" in admin.expect_refusal(content)
    assert list(admin.changed_nodes(content, "--node", "1=node2")) == ["node2"]


def test_row_without_a_name_fills_no_node_whose_host_key_is_known(admin: Admin) -> None:
    run_new(admin)
    Path(".ssh").mkdir()
    Path(".ssh/known_hosts").write_text("".join(f"192.0.2.{end} {KEY}\n" for end in (11, 21, 22)))
    assert "--node" in admin.expect_refusal(f"MAC\n{MAC_A}")


def test_table_shows_a_nic_that_the_node_uses(admin: Admin) -> None:
    for _new_then_known in range(2):
        admin.changed_nodes(f"host,eno2,eno1\nnode2,{MAC_B},{MAC_A}")
        assert f"eno1 {MAC_A}" in admin.output


def test_list_with_the_known_front_end_replaces_the_other_placeholders(admin: Admin) -> None:
    run_new(admin)
    front_end = f"{HEADER}control1,head,192.0.2.11,{MAC_A}\n"
    admin.changed_nodes(front_end)
    nodes = nodes_after(admin, f"{front_end}beta,kvm,192.0.2.32,{MAC_B}")
    assert summary(nodes) == "control1 co 11, beta hy 32, node2 hy 22"


def test_only_the_servers_of_the_placeholders_get_their_consent_to_erase(admin: Admin) -> None:
    run_new(admin, "--used-disks")
    nodes = nodes_after(admin, f"{THREE}delta,kvm,,{MAC_D}")
    assert [node.get("disk") for node in nodes.values()] == [*[{"erase": "anything"}] * 3, None]


def test_references_follow_the_new_name_and_services_keep_their_node(admin: Admin) -> None:
    run_new(admin, "--services", "squid,rocci")
    edit(admin, "rocci:\n", "rocci:\n  node: control1  # stays\n")
    edit(admin, "  users:\n", "  hosts: {node2: {}}\n  users:\n")
    nodes = nodes_after(admin, THREE)
    assert (nodes["alpha"]["roles"], nodes["alpha"]["macs"]) == (
        ["control", "cache"],
        {"eno1": MAC_A},
    )
    assert "  node: alpha  # stays\n" in admin.site.read_text()
    assert "  hosts: {gamma: {}}\n" in admin.site.read_text()
    assert "replaces the placeholder control1" in admin.output


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("  node2:\n", "  node2:\n    building: north\n"),
        ("192.0.2.22", "192.0.2.77"),
        ("CPU: 1\n", "CPU: 1\n        SCHED_REQUIREMENTS: NAME = node2\n"),
    ],
)
def test_edited_node_is_neither_replaced_nor_doubled(admin: Admin, old: str, new: str) -> None:
    run_new(admin)
    edit(admin, old, new)
    assert "list.csv:4: this may be node2, " in admin.expect_refusal(THREE)
    assert list(nodes_after(admin, THREE, "--node", "3=node2")) == ["alpha", "beta", "node2"]


def test_node_with_chosen_hardware_is_not_removed(admin: Admin) -> None:
    run_new(admin)
    edit(admin, "\n  server:\n", "\n  server: &server\n")
    edit(admin, "\nnode_defaults:", "  big: *server\n\nnode_defaults:")
    address = "\n    addresses: {service: 192.0.2.22}"
    edit(admin, f"hardware: server{address}", f"hardware: big{address}")
    assert list(nodes_after(admin, THREE.partition("gamma")[0])) == ["alpha", "beta", "node2"]


def test_node_whose_host_key_is_known_is_not_replaced(admin: Admin) -> None:
    run_new(admin)
    known_hosts = Path(".ssh/known_hosts")
    known_hosts.parent.mkdir()
    known_hosts.write_text(f"192.0.2.11 {KEY}\n")
    subprocess.run(["ssh-keygen", "-H", "-f", known_hosts], check=True, capture_output=True)
    assert "has a host key for 192.0.2.11" in admin.expect_refusal(THREE)


@pytest.mark.parametrize("content", [THREE, "serial\nCZ1"])
def test_deployed_node_is_neither_replaced_nor_doubled(admin: Admin, content: str) -> None:
    run_new(admin)
    (state_folder(admin.site, "first") / "deploy-1.log").touch()
    assert "list.csv:2: this may be node1, " in admin.expect_refusal(content)


@pytest.mark.parametrize(
    ("content", "added"), [("host,serial\nbeta,CZ2", "beta"), ("serial\nCZ2", "node1")]
)
def test_deployed_all_in_one_site_grows_by_a_hypervisor(
    admin: Admin, content: str, added: str
) -> None:
    run_new(admin, "--services", "squid")
    text = admin.site.read_text().partition("  node1:")[0]
    admin.site.write_text(text.replace("[control, cache]", "[control, hypervisor, cache]"))
    (state_folder(admin.site, "first") / "deploy-1.log").touch()
    nodes = nodes_after(admin, content)
    assert summary(nodes) == f"control1 co+hy+ca 11, {added} hy 12"
    assert "volumes" not in nodes[added]


@pytest.mark.parametrize(
    ("content", "difference"),
    [
        ("host,eno1\nbeta,52:54:00:20:00:21", "the name beta"),
        ("IP,eno1\n10.20.0.99,52:54:00:20:00:21", "the address 10.20.0.99"),
        ("role,eno1\ncontrol,52:54:00:20:00:21", "the role control"),
        ("serial,eno1\nCZ9,52:54:00:20:00:21", "the serial number CZ9"),
        ("host,serial\nbeta,cz1", "the name beta"),
        (f"host,eno1\nnode1,{MAC_A}", "other MAC addresses"),
        ("host,IP,serial\nbeta,10.20.0.21,CZ9", "the name beta and the serial number CZ9"),
    ],
)
def test_row_that_contradicts_its_node_is_refused(
    admin: Admin, content: str, difference: str
) -> None:
    edit(admin, "  node1:\n", "  node1:\n    serial: CZ1\n")
    error = admin.expect_refusal(content)
    assert f"list.csv:2: this is node1 of site.yml, but the list gives it {difference};" in error


def test_serial_of_a_node_under_another_name_is_refused(admin: Admin) -> None:
    edit(admin, "  node1:\n", "  node1:\n    serial: CZ1\n")
    assert "serial number of node1" in admin.expect_refusal(f"host,serial,eno1\nb,CZ1,{MAC_A}")


def test_service_tag_is_added_to_the_node_with_that_name_or_address(admin: Admin) -> None:
    nodes = nodes_after(admin, "host,IP,Service Tag\nnode1,,7QX5KM3\n,10.20.0.11,7QX4KM3")
    assert [(node["serial"], len(node["macs"])) for node in nodes.values()] == [
        ("7QX4KM3", 1),
        ("7QX5KM3", 1),
    ]


@pytest.mark.parametrize("vacant", [True, False])
@pytest.mark.parametrize(
    "content",
    [
        f"host,eno1,ens1f0\na,{MAC_A},\nb,,{MAC_B}",
        f"host,hardware,MAC\na,server,{MAC_A}\nb,Big,{MAC_B}",
        "host,model,serial\na,R650,CZ1\nb,big,CZ2",
    ],
)
def test_each_row_gets_its_hardware(admin: Admin, content: str, vacant: bool) -> None:
    lines = TWO_KINDS.splitlines(keepends=True)
    admin.site.write_text("".join(line for line in lines if not (vacant and "macs:" in line)))
    nodes = nodes_after(admin, content, "--consent")
    assert (nodes["a"]["hardware"], nodes["b"]["hardware"]) == ("server", "big")
    assert nodes["b"].get("macs") == ({"ens1f0": MAC_B} if MAC_B in content else None)
    assert len(nodes) == (2 if vacant else 4)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (f"host,hardware,MAC\na,huge,{MAC_A}", "site.yml has no hardware 'huge', only server, big"),
        (f"host,hardware,eno1,ens1f0\na,big,{MAC_A},", "ens1f0 is empty"),
        (f"host,NIC.Slot.4-1-1\na,{MAC_A}", "it has NIC.Slot.4-1-1;"),
        (f"host,eno1,Management IP\na,{MAC_A},10.20.0.43", "'Management IP=board'"),
        (f"host,eno1,LAN IP\na,{MAC_A},10.20.0.43\nb,{MAC_B},10.20.0.44", "'LAN IP=address'"),
    ],
)
def test_unclear_hardware_or_address_is_refused(admin: Admin, content: str, message: str) -> None:
    admin.site.write_text(TWO_KINDS)
    assert message in admin.expect_refusal(content)


def test_addresses_outside_the_site_have_one_meaning(admin: Admin) -> None:
    content = f"host,NIC.Integrated.1-1-1,mgmt,PDU\na,{MAC_A},10.30.0.4,10.40.0.4"
    assert nodes_after(admin, content)["a"]["macs"] == {"eno1": MAC_A}
    assert "mgmt board columns left out: PDU" in admin.output


@pytest.mark.parametrize("count", [3, 30])
def test_site_file_is_parsed_equally_often_for_any_number_of_servers(
    admin: Admin, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    run_new(admin, "--hypervisors", str(count))
    parsed = []
    compose = yaml.compose
    monkeypatch.setattr(yaml, "compose", lambda *args: parsed.append(1) or compose(*args))
    rows = "".join(f"kvm{number},CZ{number}\n" for number in range(count))
    assert len(admin.changed_nodes(f"host,serial\nhead,CZ999\n{rows}")) == count + 1
    assert len(parsed) == 1
