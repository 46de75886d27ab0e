"""b2ct discover: from what a key has noted to nodes in site.yml, and nothing half-written."""

from __future__ import annotations

import json
import os
import shutil
import sys
from pathlib import Path
from typing import Any

import pexpect
import pytest

from b2ct.discover import plan_nodes
from b2ct.load import load_site
from iso_builder.oemdrv import build_oemdrv
from tests.support.sites.discover import discover
from tests.support.sites.physical_networks import TWO_HALLS, site_text_with
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
DISK = {
    "name": "nvme0n1",
    "type": "nvme",
    "size": 960197124096,
    "by_path": "pci-0000:3b:00.0-nvme-1",
}
SSD = {"name": "sda", "type": "ssd", "size": 480103981056, "by_path": "pci-0000:00:1f.2-ata-1"}


def record(number: int, **changes: Any) -> dict[str, Any]:
    """The record of a hypervisor as the example site has them."""
    cards = [
        {"name": name, "mac": f"52:54:00:0{place}:00:{number:02x}", "link": place == 0}
        for place, name in enumerate(("eno1", "ens1f0", "ens1f1"))
    ]
    facts = {
        "b2ct_server": 1,
        "number": number,
        "model": "HPE DL360",
        "serial": f"CZ4001B{number:03}",
    }
    return {**facts, "cards": cards, "disks": [DISK], **changes}


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """A copy of the example site."""
    folder = tmp_path / "example"
    shutil.copytree(EXAMPLE, folder)
    return folder


@pytest.fixture
def noted(tmp_path: Path):
    """Write records into a folder, as a key has them, and return where the key is mounted."""

    def write(*records: dict[str, Any]) -> Path:
        folder = tmp_path / "key/b2ct/servers"
        folder.mkdir(parents=True)
        for one in records:
            (folder / f"{one['number']}.json").write_text(json.dumps(one))
        return tmp_path / "key"

    return write


def without_address() -> str:
    """The small site, with a node1 of which no MAC address and no serial number is known."""
    text = BASE.replace("  box:\n", "  box:\n    nics: [eno1, ens1f0, ens1f1]\n")
    head, name, node1 = text.partition("  node1:\n")
    lines = [line for line in node1.splitlines(True) if "serial" not in line and "macs" not in line]
    return head + name + "".join(lines)


@pytest.mark.main_path
def test_new_servers_continue_the_series(site: Path, noted) -> None:
    key = noted(*(record(number) for number in (9, 1, 7)))
    before = (site / "site.yml").read_text()
    done = discover(key, site, "--yes")
    assert done.exit_code == 0, done.output
    assert "new: node4, 10.20.0.24" in done.output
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
    assert "vault_fence_passwords: {node4: …, node5: …, node6: …}" in done.output
    again = discover(key, site)
    assert again.exit_code == 0
    assert "known: node4" in again.output and "stays as it is" in again.output
    assert (site / "site.yml").read_text() == after


def test_nodes_without_addresses_get_the_first_servers(tmp_path: Path, noted) -> None:
    (tmp_path / "site.yml").write_text(without_address())
    key = noted(record(1), record(2))
    done = discover(key, tmp_path, "--yes", "--node", "1=node9")
    assert done.exit_code == 0, done.output
    nodes = load_site(tmp_path).nodes
    assert nodes["node1"].serial == "CZ4001B002"
    assert nodes["node1"].macs["ens1f1"] == "52:54:00:02:00:02"
    assert nodes["node9"].serial == "CZ4001B001"
    assert str(nodes["node9"].addresses["service"].ipv4) == "10.20.0.22"


def test_a_replaced_network_card(site: Path, noted) -> None:
    """The serial number tells which node it is."""
    cards = [
        {"name": "eno1", "mac": "52:54:00:99:99:99"},
        {"name": "eno2", "mac": "52:54:00:20:00:12"},
    ]
    key = noted(record(1, serial="CZ3001AAAA", cards=cards))
    before = (site / "site.yml").read_text()
    shown = discover(key, site, "--dry-run")
    assert "known: control1; eno1 was 52:54:00:20:00:11, is 52:54:00:99:99:99" in shown.output
    assert (site / "site.yml").read_text() == before
    assert discover(key, site, "--yes").exit_code == 0
    after = (site / "site.yml").read_text()
    assert after == before.replace("52:54:00:20:00:11", "52:54:00:99:99:99")


def test_a_replaced_server(site: Path, noted) -> None:
    key = noted(record(1), record(2, serial="Default string"))
    refused = discover(key, site, "--yes", "--node", "1=node1", "--node", "2=control2")
    assert "server 2: it has nothing that replaces serial of control2" in refused.stderr
    done = discover(key, site, "--yes", "--node", "1=node1", "--node", "2=node2")
    assert done.exit_code == 0, done.output
    assert "node1, replaced" in done.output
    nodes = load_site(site).nodes
    assert nodes["node1"].macs == {card["name"]: card["mac"] for card in record(1)["cards"]}
    assert (nodes["node1"].serial, nodes["node2"].serial) == ("CZ4001B001", None)
    assert list(nodes) == list(load_site(EXAMPLE).nodes)


@pytest.mark.parametrize("serial", ["48271930", "0x12", "1_000"])
def test_a_serial_number_that_looks_like_a_number_is_text(site: Path, noted, serial: str) -> None:
    done = discover(noted(record(1, serial=serial)), site, "--yes", "--node", "1=control1")
    assert done.exit_code == 0, done.output
    assert load_site(site).nodes["control1"].serial == serial


def test_a_new_description_has_the_cards_of_node_and_hardware(tmp_path: Path, noted) -> None:
    text = without_address().replace("  node1:\n", "  node1:\n    nics: [ens9]\n")
    (tmp_path / "site.yml").write_text(text)
    words = ("--yes", "--like", "node1", "--node", "1=node2", "--disk", "ssd 480GB")
    done = discover(noted(record(1, disks=[SSD])), tmp_path, *words)
    assert done.exit_code == 0, done.output
    described = load_site(tmp_path).hardware["hpe_dl360"]
    assert described.nics == ("eno1", "ens1f0", "ens1f1", "ens9")


def test_a_copy_of_a_node_in_a_second_subnet_stays_there(tmp_path: Path, noted) -> None:
    (tmp_path / "site.yml").write_text(site_text_with(TWO_HALLS))
    done = discover(noted(record(1)), tmp_path, "--yes", "--like", "node2")
    assert done.exit_code == 0, done.output
    assert load_site(tmp_path).resolved["node3"].service_address == "10.21.0.22"


def test_equal_servers_share_a_new_description(site: Path, noted) -> None:
    """Their disk is another than that of the existing hypervisors."""
    key = noted(
        *(record(number, disks=[SSD, {**SSD, "name": "sdb", "by_path": "x"}]) for number in (1, 2))
    )
    done = discover(key, site, "--yes", "--like", "node1")
    assert done.exit_code == 0, done.output
    loaded = load_site(site)
    assert {loaded.nodes[name].hardware for name in ("node4", "node5")} == {"hpe_dl360"}
    new = loaded.resolved["node4"]
    assert new.disk is not None and new.disk.by_path == SSD["by_path"]
    assert new.volumes == loaded.resolved["node1"].volumes
    assert new.bonds == loaded.resolved["node1"].bonds


def test_a_disk_that_only_the_admin_knows(site: Path, noted) -> None:
    """Debian's installer notes a server before it has drivers for disks."""
    key = noted(record(1, disks=[]))
    assert discover(key, site, "--yes", "--node", "1=cache2").exit_code == 2
    done = discover(key, site, "--yes", "--node", "1=cache2", "--disk", "ssd 480GB")
    assert done.exit_code == 0, done.output
    node = load_site(site).resolved["cache2"]
    assert node.release.id == "debian-12" and node.disk.rule.max_size == 505 * 10**9


def test_questions_only_where_there_is_a_choice(tmp_path: Path, noted) -> None:
    (tmp_path / "site.yml").write_text(without_address())
    key = noted(record(1), record(2))
    words = ["-c", "from b2ct.cli import main; main()", "discover", str(key), str(tmp_path)]
    admin = pexpect.spawn(
        sys.executable, words, timeout=LONG_TIMEOUT_S, encoding="utf-8", dimensions=(50, 200)
    )
    admin.expect_exact("without MAC address: node1. Is server 1 (HPE DL360) one of them?")
    admin.expect_exact("Number [1]: ")
    admin.sendline("2")
    admin.expect_exact("Which node is server 1 (HPE DL360) like?")
    admin.expect_exact("1) control1 (control; hardware box)")
    admin.expect_exact("Number [2]: ")
    admin.sendline("")
    admin.expect_exact("new: node3, 10.20.0.23")  # both were answered at once
    admin.expect_exact("? [Y/n]: ")
    admin.sendline("")
    admin.expect(pexpect.EOF)
    admin.close()
    assert admin.exitstatus == 0
    assert list(load_site(tmp_path).nodes) == ["control1", "node1", "node2", "node3"]


@pytest.mark.parametrize(
    ("words", "told"),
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
def test_a_refusal_leaves_the_file(site: Path, noted, words: tuple[str, ...], told: str) -> None:
    key = noted(record(1), record(2))
    before = (site / "site.yml").read_bytes()
    done = discover(key, site, *words)
    assert done.exit_code == 2, done.output
    assert told in done.output
    assert (site / "site.yml").read_bytes() == before
    assert [path.name for path in site.glob(".site*")] == []


def test_what_the_check_refuses_is_told_with_its_line(site: Path, noted) -> None:
    lines = len((site / "site.yml").read_text().splitlines())
    done = discover(noted(record(1)), site, "--yes", "--node", "1=a.b")
    assert f"site.yml:{lines + 1}: nodes.a.b: 'a.b' has a dot" in done.stderr
    assert "so it stays as it is" in done.stderr


def test_all_bad_records_in_one_run(site: Path, noted) -> None:
    key = noted(record(1), record(2, cards=record(1)["cards"]), record(3, b2ct_server=2))
    folder = key / "b2ct/servers"
    (folder / "4.json").write_text(json.dumps(record(4))[:100])
    (folder / "5.json").write_text("[]")
    (folder / "6.json").write_text(json.dumps(record(6, cards=[{"name": "eno1", "mac": "x"}])))
    (folder / "._7.json").write_bytes(b"\0\5\x16\7")
    (folder / "8.json.new").write_text("{")
    done = discover(key, site, "--yes")
    assert done.exit_code == 2
    told = [line.removeprefix(f"{folder}/").partition("; ")[0] for line in done.stderr.splitlines()]
    assert told == [
        f"2.json: MAC address 52:54:00:00:00:01 is also in {folder}/1.json",
        f"2.json: MAC address 52:54:00:01:00:01 is also in {folder}/1.json",
        f"2.json: MAC address 52:54:00:02:00:01 is also in {folder}/1.json",
        "3.json: this record has the newer format 2",
        "4.json:1: this record is not whole",
        "5.json: this is not the record of a server",
        "6.json: cards[0].mac: 'x' is not a MAC address",
        "7 problems found.",
    ]


@pytest.mark.parametrize("newer", [record(2), {"number": 2, "ports": []}], ids=["same", "other"])
def test_a_record_of_a_newer_format_is_refused(site: Path, noted, newer: dict) -> None:
    """Whether or not its keys look like today's."""
    key = noted(record(1), {**newer, "b2ct_server": 2})
    before = (site / "site.yml").read_bytes()
    done = discover(key, site, "--yes")
    assert (done.exit_code, (site / "site.yml").read_bytes()) == (2, before)
    assert done.stderr.splitlines()[0] == (
        f"{key}/b2ct/servers/2.json: this record has the newer format 2; this b2ct reads format 1;"
        " update b2ct to the version that built the USB key"
    )


def test_an_image_of_the_key(site: Path, tmp_path: Path) -> None:
    files = {"/ks.cfg": b"#", "/b2ct/servers/525400000001.json": json.dumps(record(1)).encode()}
    build_oemdrv(tmp_path / "key.img", files, kind="stick")
    done = discover(tmp_path / "key.img", site, "--yes")
    assert done.exit_code == 0, done.output
    assert "node4" in load_site(site).nodes
    build_oemdrv(tmp_path / "key.img", {"/ks.cfg": b"#"}, kind="stick")
    done = discover(tmp_path / "key.img", site)
    assert done.exit_code == 2
    assert "has no record of a server" in done.output


LIST = """\
Node,Serial,Rack,eno1,ens1f0,ens1f1
node7,CZ1,3,52-54-00-00-00-01,525400000002,5254.0000.0003
,CZ2,3,52:54:00:00:00:11,52:54:00:00:00:12,52:54:00:00:00:13
"""


@pytest.mark.parametrize(
    "content",
    [
        LIST.encode(),
        LIST.replace(",", ";").replace("\n", "\r\n").encode("utf-8-sig"),
        LIST.replace(",", "\t").encode(),
        LIST.replace("\n", ",,\n , \n").encode(),
        b"sep=;\r\n" + LIST.replace(",", ";").encode(),
        (
            "\n".join(
                ",".join(f'"{cell}"' for cell in line.split(",")) for line in LIST.splitlines()
            )
        ).encode(),
    ],
    ids=["commas", "Excel", "tabs", "empty cells and lines", "separator named", "quotes"],
)
def test_a_list(site: Path, tmp_path: Path, content: bytes) -> None:
    (tmp_path / "servers.csv").write_bytes(content)
    done = discover(tmp_path / "servers.csv", site, "--yes", "--like", "node1")
    assert done.exit_code == 0, done.output
    nodes = load_site(site).nodes
    assert nodes["node7"].macs == {
        "eno1": "52:54:00:00:00:01",
        "ens1f0": "52:54:00:00:00:02",
        "ens1f1": "52:54:00:00:00:03",
    }
    assert nodes["node8"].serial == "CZ2"


def test_bad_lines_of_a_list(site: Path, tmp_path: Path) -> None:
    file = tmp_path / "servers.csv"
    file.write_text(LIST.replace("525400000002", "5.254E+11").replace("00:00:11", "00:0g:11"))
    done = discover(file, site, "--yes")
    assert done.exit_code == 2
    assert f"{file}:2: ens1f0: '5.254E+11' is not a MAC address" in done.stderr
    assert f"{file}:3: eno1: '52:54:00:00:0g:11' is not a MAC address" in done.stderr
    for content, told in (
        (
            "serial,rack\nCZ1,3\n",
            "1: no column has MAC addresses of NICs; name each column",
        ),
        (
            "serial,\nCZ1,52:54:00:00:00:01\n",
            "1: column 2 has MAC addresses, but no header",
        ),
        (
            "serial,eno1\nCZ1,52:54:00:00:00:01\nCZ2,\n",
            "3: no MAC address; enter one",
        ),
    ):
        file.write_text(content)
        assert f"{file}:{told}" in discover(file, site).stderr


def test_json_for_programs(site: Path, noted) -> None:
    key = noted(record(1))
    done = discover(key, site, "--dry-run", "--json")
    told = json.loads(done.stdout)
    assert told["written"] is False
    assert (told["servers"][0]["state"], told["servers"][0]["node"]) == ("new", "node4")
    assert json.loads(discover(key, site, "--yes", "--json").stdout)["written"] is True


def test_servers_with_other_names_of_cards(site: Path, noted) -> None:
    """In site.yml a card's name is a label where its MAC address is known."""
    cards = [
        {"name": f"enp{n}s0", "mac": f"52:54:00:00:00:0{n}", "link": n == 3} for n in (1, 2, 3)
    ]
    done = discover(noted(record(1, cards=cards)), site, "--yes", "--like", "node1")
    assert done.exit_code == 0, done.output
    assert load_site(site).nodes["node4"].macs["eno1"] == "52:54:00:00:00:03", "it has a link"


def test_too_few_cards(site: Path, noted) -> None:
    done = discover(
        noted(record(1, cards=record(1)["cards"][:1])), site, "--yes", "--like", "node1"
    )
    assert done.exit_code == 2
    assert "server 1: it has 1 network card, and node1 needs 3: eno1, ens1f0, ens1f1" in done.stderr


def test_a_file_that_is_saved_meanwhile_is_not_overwritten(site: Path, noted, monkeypatch) -> None:
    file = site / "site.yml"
    saved = file.read_text() + "# saved while b2ct waits for an answer\n"

    def plan_slowly(*arguments):
        file.write_text(saved)
        return plan_nodes(*arguments)

    monkeypatch.setattr("b2ct.discover.plan_nodes", plan_slowly)
    done = discover(noted(record(1)), site, "--yes")
    assert (done.exit_code, file.read_text()) == (2, saved)
    assert "has changed since b2ct read it" in " ".join(done.output.split())


def test_the_file_keeps_its_owner(site: Path, noted) -> None:
    file = site / "site.yml"
    owner = (1234, 5678) if os.geteuid() == 0 else (os.geteuid(), os.getgroups()[-1])
    os.chown(file, *owner)
    assert discover(noted(record(1)), site, "--yes").exit_code == 0
    assert (file.stat().st_uid, file.stat().st_gid) == owner


def test_the_address_of_another_server_is_not_given_out(site: Path, noted) -> None:
    file = site / "site.yml"
    file.write_text(file.read_text().replace("ntp2.example.org", "10.20.0.24"))
    assert "new: node4, 10.20.0.25" in discover(noted(record(1)), site, "--yes").output


def consenting(site: Path) -> None:
    """Let the installer erase whatever is on the disks of the hypervisors."""
    file = site / "site.yml"
    size = "      size: 960GB\n"
    file.write_text(file.read_text().replace(size, f"{size}      erase: anything\n"))


@pytest.mark.parametrize("disk", [DISK, SSD], ids=["same hardware", "other hardware"])
def test_a_new_server_inherits_no_consent_to_erase(site: Path, noted, disk: dict) -> None:
    consenting(site)
    key = noted(record(1, disks=[disk]))
    done = discover(key, site, "--yes")
    assert done.exit_code == 0, done.output
    assert "new: node4, 10.20.0.24; erase: blank" in done.output
    (key / "b2ct/servers/2.json").write_text(json.dumps(record(2, disks=[disk])))
    assert discover(key, site, "--yes", "--like", "node4").exit_code == 0
    nodes = load_site(site).resolved
    assert [nodes[f"node{n}"].disk.erase for n in (1, 4, 5)] == ["anything", "blank", "blank"]
    assert nodes["node4"].disk.rule == nodes["node5"].disk.rule is not None
    assert len(load_site(site).hardware) == len(load_site(EXAMPLE).hardware) + (disk is SSD)


def test_a_consent_to_erase_is_asked_for_and_shown(site: Path, noted) -> None:
    consenting(site)
    words = ["discover", str(noted(record(1))), str(site), "--like", "node1"]
    program = str(Path(sys.executable).with_name("b2ct"))
    with pexpect.spawn(program, words, encoding="utf-8", timeout=LONG_TIMEOUT_S) as run:
        run.expect_exact("2) yes, erase: anything")
        run.sendline("2")
        run.expect_exact("new: node4, 10.20.0.24; erase: anything")
        run.expect_exact("Write this")
        run.sendline("y")
        run.expect(pexpect.EOF)
    assert load_site(site).resolved["node4"].disk.erase == "anything"


def test_the_consent_that_a_replacement_gets_is_shown(site: Path, noted) -> None:
    consenting(site)
    done = discover(noted(record(1)), site, "--node", "1=node1", "--dry-run")
    assert "node1, replaced; erase: anything" in done.output
