"""`b2ct discover` turns a USB key's server records into nodes in site.yml, all or nothing."""

from __future__ import annotations

import json
import os
import shutil
import sys
from pathlib import Path
from typing import Any

import pexpect
import pytest

from b2ct.deploy.state import state_folder
from b2ct.discover import plan_nodes
from b2ct.load import load_site
from iso_builder.oemdrv import build_oemdrv
from tests.support.sites.discover import discover
from tests.support.sites.physical_networks import TWO_HALLS, site_text_with
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
NVME_DISK = {
    "name": "nvme0n1",
    "type": "nvme",
    "size": 960197124096,
    "by_path": "pci-0000:3b:00.0-nvme-1",
}
SSD = {"name": "sda", "type": "ssd", "size": 480103981056, "by_path": "pci-0000:00:1f.2-ata-1"}


def server_record(number: int, **changes: Any) -> dict[str, Any]:
    """Return the record of a server with the hardware of the example site's hypervisors."""
    nics = [
        {"name": name, "mac": f"52:54:00:0{index}:00:{number:02x}", "link": index == 0}
        for index, name in enumerate(("eno1", "ens1f0", "ens1f1"))
    ]
    facts = {
        "b2ct_server": 1,
        "number": number,
        "model": "HPE DL360",
        "serial": f"CZ4001B{number:03}",
    }
    return {**facts, "cards": nics, "disks": [NVME_DISK], **changes}


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """Return a copy of the example site."""
    folder = tmp_path / "example"
    shutil.copytree(EXAMPLE, folder)
    return folder


@pytest.fixture
def usb_key_with(tmp_path: Path):
    """Return a function that writes records to a fake USB key and returns its mount point."""

    def write(*records: dict[str, Any]) -> Path:
        folder = tmp_path / "key/b2ct/servers"
        folder.mkdir(parents=True)
        for entry in records:
            (folder / f"{entry['number']}.json").write_text(json.dumps(entry))
        return tmp_path / "key"

    return write


def site_with_vacant_node() -> str:
    """Return a small site whose node1 has neither MAC addresses nor a serial number."""
    text = BASE.replace("  box:\n", "  box:\n    nics: [eno1, ens1f0, ens1f1]\n")
    head, name, node1 = text.partition("  node1:\n")
    lines = [line for line in node1.splitlines(True) if "serial" not in line and "macs" not in line]
    return head + name + "".join(lines)


@pytest.mark.main_path
def test_new_servers_get_next_node_names_and_addresses(site: Path, usb_key_with) -> None:
    """Servers are added in the order of their numbers. A second run changes nothing."""
    usb_key = usb_key_with(*(server_record(number) for number in (9, 1, 7)))
    before = (site / "site.yml").read_text()
    result = discover(usb_key, site, "--yes")
    assert result.exit_code == 0, result.output
    assert "new: node4, 10.20.0.24" in result.output
    after = (site / "site.yml").read_text()
    assert after.startswith(before)
    assert after.removeprefix(before).splitlines()[:6] == [
        "  node4:  # server 1, HPE DL360",
        "    roles: [hypervisor]",
        "    hardware: hypervisor",
        "    serial: CZ4001B001",
        '    macs: {eno1: "52:54:00:00:00:01", ens1f0: "52:54:00:01:00:01",'
        ' ens1f1: "52:54:00:02:00:01"}',
        "    addresses: {service: 10.20.0.24}",
    ]
    nodes = load_site(site).resolved
    assert [nodes[f"node{number}"].serial for number in (4, 5, 6)] == [
        "CZ4001B001",
        "CZ4001B007",
        "CZ4001B009",
    ]
    assert "vault_fence_passwords: {node4: …, node5: …, node6: …}" in result.output
    second_run = discover(usb_key, site)
    assert second_run.exit_code == 0
    assert "known: node4" in second_run.output and "stays as it is" in second_run.output
    assert (site / "site.yml").read_text() == after


def test_node_without_mac_addresses_gets_first_unassigned_server(
    tmp_path: Path, usb_key_with
) -> None:
    """Server 1 is explicitly named node9, so server 2 fills the vacant node1."""
    (tmp_path / "site.yml").write_text(site_with_vacant_node())
    usb_key = usb_key_with(server_record(1), server_record(2))
    result = discover(usb_key, tmp_path, "--yes", "--node", "1=node9")
    assert result.exit_code == 0, result.output
    nodes = load_site(tmp_path).nodes
    assert nodes["node1"].serial == "CZ4001B002"
    assert nodes["node1"].macs["ens1f1"] == "52:54:00:02:00:02"
    assert nodes["node9"].serial == "CZ4001B001"
    assert str(nodes["node9"].addresses["service"].ipv4) == "10.20.0.22"


def test_yes_does_not_guess_which_server_a_deployed_node_is(
    tmp_path: Path, usb_key_with, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "site.yml").write_text(site_with_vacant_node())
    (state_folder(tmp_path / "site.yml", load_site(tmp_path).site.name) / "deploy-1.log").touch()
    usb_key = usb_key_with(server_record(1))
    result = discover(usb_key, tmp_path, "--yes")
    assert (result.exit_code, "--node" in result.stderr) == (2, True), result.output
    assert discover(usb_key, tmp_path, "--yes", "--node", "1=node1").exit_code == 0


def test_replaced_nic_updates_mac_address_of_its_node(site: Path, usb_key_with) -> None:
    """The serial number identifies the node."""
    nics = [
        {"name": "eno1", "mac": "52:54:00:99:99:99"},
        {"name": "eno2", "mac": "52:54:00:20:00:12"},
    ]
    usb_key = usb_key_with(server_record(1, serial="CZ3001AAAA", cards=nics))
    before = (site / "site.yml").read_text()
    dry_run = discover(usb_key, site, "--dry-run")
    assert "known: control1; eno1 was 52:54:00:20:00:11, is 52:54:00:99:99:99" in dry_run.output
    assert (site / "site.yml").read_text() == before
    assert discover(usb_key, site, "--yes").exit_code == 0
    after = (site / "site.yml").read_text()
    assert after == before.replace("52:54:00:20:00:11", "52:54:00:99:99:99")


def test_replacement_server_updates_macs_and_serial_of_named_node(site: Path, usb_key_with) -> None:
    """Server 2 has only a placeholder serial, so it cannot replace a node that has a serial."""
    usb_key = usb_key_with(server_record(1), server_record(2, serial="Default string"))
    refused = discover(usb_key, site, "--yes", "--node", "1=node1", "--node", "2=control2")
    assert "server 2: it has nothing that replaces serial of control2" in refused.stderr
    result = discover(usb_key, site, "--yes", "--node", "1=node1", "--node", "2=node2")
    assert result.exit_code == 0, result.output
    assert "node1, replaced" in result.output
    nodes = load_site(site).nodes
    assert nodes["node1"].macs == {nic["name"]: nic["mac"] for nic in server_record(1)["cards"]}
    assert (nodes["node1"].serial, nodes["node2"].serial) == ("CZ4001B001", None)
    assert list(nodes) == list(load_site(EXAMPLE).nodes)


@pytest.mark.parametrize("serial", ["48271930", "0x12", "1_000"])
def test_numeric_looking_serial_is_written_as_string(site: Path, usb_key_with, serial: str) -> None:
    result = discover(
        usb_key_with(server_record(1, serial=serial)), site, "--yes", "--node", "1=control1"
    )
    assert result.exit_code == 0, result.output
    assert load_site(site).nodes["control1"].serial == serial


def test_new_hardware_entry_has_nics_of_model_node_and_its_hardware(
    tmp_path: Path, usb_key_with
) -> None:
    """The model node is the one named with ``--like``. Another disk forces a new entry."""
    text = site_with_vacant_node().replace("  node1:\n", "  node1:\n    nics: [ens9]\n")
    (tmp_path / "site.yml").write_text(text)
    args = ("--yes", "--like", "node1", "--node", "1=node2", "--disk", "ssd 480GB")
    result = discover(usb_key_with(server_record(1, disks=[SSD])), tmp_path, *args)
    assert result.exit_code == 0, result.output
    hardware = load_site(tmp_path).hardware["hpe_dl360"]
    assert hardware.nics == ("eno1", "ens1f0", "ens1f1", "ens9")


def test_new_node_gets_address_in_subnet_of_its_model_node(tmp_path: Path, usb_key_with) -> None:
    """The site has two subnets. node2, the model named with ``--like``, is in 10.21.0.x."""
    (tmp_path / "site.yml").write_text(site_text_with(TWO_HALLS))
    result = discover(usb_key_with(server_record(1)), tmp_path, "--yes", "--like", "node2")
    assert result.exit_code == 0, result.output
    assert load_site(tmp_path).resolved["node3"].service_address == "10.21.0.22"


def test_identical_servers_share_one_new_hardware_entry(site: Path, usb_key_with) -> None:
    """Their disks differ from those of the existing hypervisors."""
    usb_key = usb_key_with(
        *(
            server_record(number, disks=[SSD, {**SSD, "name": "sdb", "by_path": "x"}])
            for number in (1, 2)
        )
    )
    result = discover(usb_key, site, "--yes", "--like", "node1")
    assert result.exit_code == 0, result.output
    loaded = load_site(site)
    assert {loaded.nodes[name].hardware for name in ("node4", "node5")} == {"hpe_dl360"}
    new_node = loaded.resolved["node4"]
    assert new_node.disk is not None and new_node.disk.by_path == SSD["by_path"]
    assert new_node.volumes == loaded.resolved["node1"].volumes
    assert new_node.bonds == loaded.resolved["node1"].bonds


def test_record_without_disks_needs_disk_option(site: Path, usb_key_with) -> None:
    """Debian's installer records a server before it has loaded the disk drivers.

    The new node takes its release from cache1, and its disk rule allows some tolerance above 480
    GB.
    """
    usb_key = usb_key_with(server_record(1, disks=[]))
    assert discover(usb_key, site, "--yes", "--node", "1=cache2").exit_code == 2
    result = discover(usb_key, site, "--yes", "--node", "1=cache2", "--disk", "ssd 480GB")
    assert result.exit_code == 0, result.output
    node = load_site(site).resolved["cache2"]
    assert node.release.id == "debian-12" and node.disk.rule.max_size == 505 * 10**9


def test_terminal_asks_only_where_there_is_a_choice(tmp_path: Path, usb_key_with) -> None:
    (tmp_path / "site.yml").write_text(site_with_vacant_node())
    usb_key = usb_key_with(server_record(1), server_record(2))
    args = ["-c", "from b2ct.cli import main; main()", "discover", str(usb_key), str(tmp_path)]
    terminal = pexpect.spawn(
        sys.executable, args, timeout=LONG_TIMEOUT_S, encoding="utf-8", dimensions=(50, 200)
    )
    terminal.expect_exact("without MAC address: node1. Is server 1 (HPE DL360) one of them?")
    terminal.expect_exact("Number [1]: ")
    terminal.sendline("2")
    terminal.expect_exact("Which node is server 1 (HPE DL360) like?")
    terminal.expect_exact("1) control1 (control; hardware box)")
    terminal.expect_exact("Number [2]: ")
    terminal.sendline("")
    terminal.expect_exact("new: node3, 10.20.0.23")  # one answer covered both servers
    terminal.expect_exact("? [Y/n]: ")
    terminal.sendline("")
    terminal.expect(pexpect.EOF)
    terminal.close()
    assert terminal.exitstatus == 0
    assert list(load_site(tmp_path).nodes) == ["control1", "node1", "node2", "node3"]


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ((), "must be confirmed, but b2ct does not run in a terminal"),
        (("--yes", "--node", "1=Node_9"), "'Node_9' has capital letters"),
        (("--yes", "--node", "5=node9"), "not among the new servers: 5"),
        (("--yes", "--node", "1=node9", "--node", "2=node9"), "node9 is another new server"),
        (("--yes", "--node", "node9"), "write number and name: 7=node3"),
        (("--yes", "--like", "node9"), "site.yml has no node node9"),
        (("--yes", "--like", "cache1", "--disk", "big"), "'big' does not describe a disk"),
        (("--yes", "--disk", "ssd 480GB"), "no disk like 'ssd 480GB' of its own"),
    ],
)
def test_refused_options_leave_site_file_unchanged(
    site: Path, usb_key_with, args: tuple[str, ...], message: str
) -> None:
    usb_key = usb_key_with(server_record(1), server_record(2))
    before = (site / "site.yml").read_bytes()
    result = discover(usb_key, site, *args)
    assert result.exit_code == 2, result.output
    assert message in result.output
    assert (site / "site.yml").read_bytes() == before
    assert [path.name for path in site.glob(".site*")] == []


def test_invalid_resulting_site_is_reported_with_line_number(site: Path, usb_key_with) -> None:
    line_count = len((site / "site.yml").read_text().splitlines())
    result = discover(usb_key_with(server_record(1)), site, "--yes", "--node", "1=a.b")
    assert f"site.yml:{line_count + 1}: nodes.a.b: 'a.b' has a dot" in result.stderr
    assert "so it stays as it is" in result.stderr


def test_all_invalid_records_are_reported_in_one_run(site: Path, usb_key_with) -> None:
    """``b2ct_server`` is a record's format number. Hidden and half-written files are ignored."""
    usb_key = usb_key_with(
        server_record(1),
        server_record(2, cards=server_record(1)["cards"]),
        server_record(3, b2ct_server=2),
    )
    folder = usb_key / "b2ct/servers"
    (folder / "4.json").write_text(json.dumps(server_record(4))[:100])
    (folder / "5.json").write_text("[]")
    (folder / "6.json").write_text(
        json.dumps(server_record(6, cards=[{"name": "eno1", "mac": "x"}]))
    )
    (folder / "._7.json").write_bytes(b"\0\5\x16\7")
    (folder / "8.json.new").write_text("{")
    result = discover(usb_key, site, "--yes")
    assert result.exit_code == 2
    messages = [
        line.removeprefix(f"{folder}/").partition("; ")[0] for line in result.stderr.splitlines()
    ]
    assert messages == [
        f"2.json: MAC address 52:54:00:00:00:01 is also in {folder}/1.json",
        f"2.json: MAC address 52:54:00:01:00:01 is also in {folder}/1.json",
        f"2.json: MAC address 52:54:00:02:00:01 is also in {folder}/1.json",
        "3.json: this record has the newer format 2",
        "4.json:1: this record is not whole",
        "5.json: this is not the record of a server",
        "6.json: cards[0].mac: 'x' is not a MAC address",
        "7 problems found.",
    ]


@pytest.mark.parametrize(
    "newer", [server_record(2), {"number": 2, "ports": []}], ids=["same", "other"]
)
def test_a_record_of_a_newer_format_is_refused(site: Path, usb_key_with, newer: dict) -> None:
    """The record is refused whether or not its fields resemble the current format."""
    usb_key = usb_key_with(server_record(1), {**newer, "b2ct_server": 2})
    before = (site / "site.yml").read_bytes()
    result = discover(usb_key, site, "--yes")
    assert (result.exit_code, (site / "site.yml").read_bytes()) == (2, before)
    assert result.stderr.splitlines()[0] == (
        f"{usb_key}/b2ct/servers/2.json: this record has the newer format 2; this b2ct reads"
        " format 1; update b2ct to the version that built the USB key"
    )


def test_records_are_read_from_usb_key_image(site: Path, tmp_path: Path) -> None:
    files = {
        "/ks.cfg": b"#",
        "/b2ct/servers/525400000001.json": json.dumps(server_record(1)).encode(),
    }
    build_oemdrv(tmp_path / "key.img", files, kind="stick")
    result = discover(tmp_path / "key.img", site, "--yes")
    assert result.exit_code == 0, result.output
    assert "node4" in load_site(site).nodes
    build_oemdrv(tmp_path / "key.img", {"/ks.cfg": b"#"}, kind="stick")
    result = discover(tmp_path / "key.img", site)
    assert result.exit_code == 2
    assert "has no record of a server" in result.output


SERVER_CSV = """\
Node,Serial,Rack,eno1,ens1f0,ens1f1
node7,CZ1,3,52-54-00-00-00-01,525400000002,5254.0000.0003
,CZ2,3,52:54:00:00:00:11,52:54:00:00:00:12,52:54:00:00:00:13
"""


@pytest.mark.parametrize(
    "content",
    [
        SERVER_CSV.encode(),
        SERVER_CSV.replace(",", ";").replace("\n", "\r\n").encode("utf-8-sig"),
        SERVER_CSV.replace(",", "\t").encode(),
        SERVER_CSV.replace("\n", ",,\n , \n").encode(),
        b"sep=;\r\n" + SERVER_CSV.replace(",", ";").encode(),
        (
            "\n".join(
                ",".join(f'"{cell}"' for cell in line.split(","))
                for line in SERVER_CSV.splitlines()
            )
        ).encode(),
    ],
    ids=["commas", "Excel", "tabs", "empty cells and lines", "separator named", "quotes"],
)
def test_servers_are_read_from_csv_in_common_dialects(
    site: Path, tmp_path: Path, content: bytes
) -> None:
    (tmp_path / "servers.csv").write_bytes(content)
    result = discover(tmp_path / "servers.csv", site, "--yes", "--like", "node1")
    assert result.exit_code == 0, result.output
    nodes = load_site(site).nodes
    assert nodes["node7"].macs == {
        "eno1": "52:54:00:00:00:01",
        "ens1f0": "52:54:00:00:00:02",
        "ens1f1": "52:54:00:00:00:03",
    }
    assert nodes["node8"].serial == "CZ2"


def test_invalid_csv_lines_are_reported_with_line_numbers(site: Path, tmp_path: Path) -> None:
    file = tmp_path / "servers.csv"
    file.write_text(SERVER_CSV.replace("525400000002", "5.254E+11").replace("00:00:11", "00:0g:11"))
    result = discover(file, site, "--yes")
    assert result.exit_code == 2
    assert f"{file}:2: ens1f0: '5.254E+11' is not a MAC address" in result.stderr
    assert f"{file}:3: eno1: '52:54:00:00:0g:11' is not a MAC address" in result.stderr
    for content, message in (
        (
            "node,rack\nnode9,3\n",
            "1: no column has MAC addresses of NICs, or serial numbers",
        ),
        (
            "serial,\nCZ1,52:54:00:00:00:01\n",
            "1: column 2 has MAC addresses, but no header",
        ),
        (
            "serial,eno1\nCZ1,52:54:00:00:00:01\nunknown,\n",
            "3: no MAC address, and no usable serial number; enter one",
        ),
    ):
        file.write_text(content)
        assert f"{file}:{message}" in discover(file, site).stderr


def test_json_output_reports_servers_and_whether_file_was_written(site: Path, usb_key_with) -> None:
    usb_key = usb_key_with(server_record(1))
    result = discover(usb_key, site, "--dry-run", "--json")
    report = json.loads(result.stdout)
    assert report["written"] is False
    assert (report["servers"][0]["state"], report["servers"][0]["node"]) == ("new", "node4")
    assert json.loads(discover(usb_key, site, "--yes", "--json").stdout)["written"] is True


def test_differently_named_nics_are_mapped_to_names_of_model_node(site: Path, usb_key_with) -> None:
    """In site.yml, a NIC's name is only a label if its MAC address is known."""
    nics = [{"name": f"enp{n}s0", "mac": f"52:54:00:00:00:0{n}", "link": n == 3} for n in (1, 2, 3)]
    result = discover(usb_key_with(server_record(1, cards=nics)), site, "--yes", "--like", "node1")
    assert result.exit_code == 0, result.output
    assert load_site(site).nodes["node4"].macs["eno1"] == "52:54:00:00:00:03", "it has a link"


def test_server_with_fewer_nics_than_model_node_is_refused(site: Path, usb_key_with) -> None:
    result = discover(
        usb_key_with(server_record(1, cards=server_record(1)["cards"][:1])),
        site,
        "--yes",
        "--like",
        "node1",
    )
    assert result.exit_code == 2
    assert (
        "server 1: it has 1 network card, and node1 needs 3: eno1, ens1f0, ens1f1" in result.stderr
    )


def test_site_file_edited_during_discovery_is_not_overwritten(
    site: Path, usb_key_with, monkeypatch
) -> None:
    file = site / "site.yml"
    saved = file.read_text() + "# saved while b2ct waits for an answer\n"

    def plan_slowly(*arguments):
        file.write_text(saved)
        return plan_nodes(*arguments)

    monkeypatch.setattr("b2ct.discover.plan_nodes", plan_slowly)
    result = discover(usb_key_with(server_record(1)), site, "--yes")
    assert (result.exit_code, file.read_text()) == (2, saved)
    assert "has changed since b2ct read it" in " ".join(result.output.split())


def test_rewritten_site_file_keeps_its_owner(site: Path, usb_key_with) -> None:
    file = site / "site.yml"
    owner = (1234, 5678) if os.geteuid() == 0 else (os.geteuid(), os.getgroups()[-1])
    os.chown(file, *owner)
    assert discover(usb_key_with(server_record(1)), site, "--yes").exit_code == 0
    assert (file.stat().st_uid, file.stat().st_gid) == owner


def test_address_of_time_server_is_not_assigned_to_new_node(site: Path, usb_key_with) -> None:
    file = site / "site.yml"
    file.write_text(file.read_text().replace("ntp2.example.org", "10.20.0.24"))
    assert (
        "new: node4, 10.20.0.25" in discover(usb_key_with(server_record(1)), site, "--yes").output
    )


def allow_erasing(site: Path) -> None:
    """Let the installer erase whatever is on the disks of the hypervisors."""
    file = site / "site.yml"
    size = "      size: 960GB\n"
    file.write_text(file.read_text().replace(size, f"{size}      erase: anything\n"))


@pytest.mark.parametrize("disk", [NVME_DISK, SSD], ids=["same hardware", "other hardware"])
def test_a_new_server_inherits_no_consent_to_erase(site: Path, usb_key_with, disk: dict) -> None:
    """node1 has ``erase: anything``, but new nodes like it may only install on blank disks.

    A new hardware entry is added only for the server with another disk.
    """
    allow_erasing(site)
    usb_key = usb_key_with(server_record(1, disks=[disk]))
    result = discover(usb_key, site, "--yes")
    assert result.exit_code == 0, result.output
    assert "new: node4, 10.20.0.24; erase: blank" in result.output
    (usb_key / "b2ct/servers/2.json").write_text(json.dumps(server_record(2, disks=[disk])))
    assert discover(usb_key, site, "--yes", "--like", "node4").exit_code == 0
    nodes = load_site(site).resolved
    assert [nodes[f"node{n}"].disk.erase for n in (1, 4, 5)] == ["anything", "blank", "blank"]
    assert nodes["node4"].disk.rule == nodes["node5"].disk.rule is not None
    assert len(load_site(site).hardware) == len(load_site(EXAMPLE).hardware) + (disk is SSD)


def test_a_consent_to_erase_is_asked_for_and_shown(site: Path, usb_key_with) -> None:
    allow_erasing(site)
    args = ["discover", str(usb_key_with(server_record(1))), str(site), "--like", "node1"]
    program = str(Path(sys.executable).with_name("b2ct"))
    with pexpect.spawn(program, args, encoding="utf-8", timeout=LONG_TIMEOUT_S) as terminal:
        terminal.expect_exact("2) yes, erase: anything")
        terminal.sendline("2")
        terminal.expect_exact("new: node4, 10.20.0.24; erase: anything")
        terminal.expect_exact("Write this")
        terminal.sendline("y")
        terminal.expect(pexpect.EOF)
    assert load_site(site).resolved["node4"].disk.erase == "anything"


def test_replacement_shows_erase_consent_that_it_inherits(site: Path, usb_key_with) -> None:
    allow_erasing(site)
    result = discover(usb_key_with(server_record(1)), site, "--node", "1=node1", "--dry-run")
    assert "node1, replaced; erase: anything" in result.output
