"""b2ct discover writes only what the installer will match, whatever servers say of themselves."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.commands import discover as command
from b2ct.load import load_site
from b2ct.load.edit import remove_entry
from b2ct.render import NoHashes, render_site
from tests.support.doubles.fake_server import FakeServer, script
from tests.support.sites.discover import discover
from tests.support.sites.site_texts import SSH_KEY

pytestmark = pytest.mark.integration

SITE = f"""\
plugin: b2ct.cloud.site
site:
  name: example
  domain: cloud.example.org
  admins:
  - name: ada
    ssh_keys: [{SSH_KEY}]
  dns:
    servers: [192.0.2.53]
  time_servers: [ntp.example.org]
networks:
  service:
    purpose: service
    ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1}}
install: {{release: almalinux-9}}
hardware:
  server:
    nics: [eno1]
    attach:
      service: {{device: eno1}}
    disk: {{rule: {{min_size: 400GB, max_size: 500GB}}}}
    volumes:
      root: {{size: 40GiB, mount: /}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one}}
nodes:
  node1:
    roles: [control, hypervisor]
    hardware: server
    macs: {{eno1: '52:54:00:20:01:11'}}
    addresses: {{service: 10.20.0.21}}
"""
EXPANDER = "it is seen over a SAS expander"
RULE = "    disk: {rule: {min_size: 400GB, max_size: 500GB}}\n"
MIRROR = "    disk: {raid: 1, count: 2, rule: {min_size: 400GB, max_size: 500GB}}\n"


def disk(serial: str, gigabytes: int = 480, shared: str = "") -> dict[str, Any]:
    path = f"pci-0000:18:00.0-{serial}"
    facts = {"name": "sda", "type": "ssd", "size": gigabytes * 10**9}
    return {**facts, "serial": serial, "by_path": path, "shared": shared}


def server(number: int, *disks: dict[str, Any], serial: str = "") -> dict[str, Any]:
    return {
        "b2ct_server": 1,
        "number": number,
        "serial": serial or f"SERVER{number}",
        "cards": [{"name": "eno1", "mac": f"52:54:00:20:09:0{number}", "link": True}],
        "disks": disks or [disk(f"S{number}")],
    }


class Admin:
    """Has a site with one node, and reads one key after the other."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.file = folder / "site.yml"
        self.monkeypatch = monkeypatch
        self.file.write_text(SITE)

    def edit(self, old: str, new: str) -> None:
        assert old in self.file.read_text()
        self.file.write_text(self.file.read_text().replace(old, new))

    def run(self, servers, *words: str):
        key = self.folder / f"key{len(list(self.folder.iterdir()))}"
        key.mkdir()
        for one in servers:
            (key / f"{one['number']}.json").write_text(json.dumps(one))
        return discover(key, self.folder, *words)

    def adds(self, servers, *words: str) -> str:
        done = self.run(servers, "--yes", *words)
        assert done.exit_code == 0, done.output
        return done.output

    def refusal(self, servers, *words: str) -> str:
        before = self.file.read_text()
        done = self.run(servers, "--yes", *words)
        assert (done.exit_code, self.file.read_text()) == (2, before), done.output
        return done.stderr

    def answers(self, servers, *numbers: int) -> str:
        """Run as in a terminal; return what is shown."""
        left = list(numbers)
        terminal = type("Terminal", (), {"isatty": staticmethod(lambda: True)})
        self.monkeypatch.setattr(
            command, "sys", type("", (), {"stdin": terminal, "stdout": terminal})
        )
        self.monkeypatch.setattr("click.prompt", lambda *_, **__: left.pop(0))
        self.monkeypatch.setattr("click.confirm", lambda *_, **__: True)
        done = self.run(servers)
        assert (done.exit_code, left) == (0, []), done.output
        return done.output

    @property
    def nodes(self):
        return load_site(self.folder).resolved

    def identities(self) -> dict[str, tuple[str | None, str]]:
        return {name: (node.serial, node.macs["eno1"][-5:]) for name, node in self.nodes.items()}


@pytest.fixture
def admin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Admin:
    return Admin(tmp_path, monkeypatch)


@pytest.mark.parametrize("words", [(), ("--disk", "ssd 480GB")])
def test_the_installer_finds_a_disk_behind_an_expander(admin: Admin, tmp_path: Path, words) -> None:
    shown = admin.adds([server(1, disk("S1", shared=EXPANDER))], *words)
    assert "new: node2, 10.20.0.22; disk with serial: S1" in shown
    site = load_site(admin.folder)
    assert list(site.hardware) == ["server"]
    machine = FakeServer(tmp_path / "machine")
    try:
        machine.nic("eno1", "52:54:00:20:09:01")
        machine.disk("sda", 447, serial="S1", bus="pci0/host0/expander-0:0/target0:0:0")
        machine.start(script(render_site(site, site.resolved["node2"].release, NoHashes()), "%pre"))
        assert machine.finish() == 0, machine.log()
    finally:
        machine.close()


def test_a_copy_of_such_a_node_gets_its_own_serial_number(admin: Admin) -> None:
    admin.adds([server(1, disk("S1", shared=EXPANDER))])
    admin.adds([server(2, disk("S2", shared="it calls itself removable"))], "--like", "node2")
    admin.adds([server(3)], "--like", "node2")
    assert [node.disk.serial for node in admin.nodes.values()] == [None, "S1", "S2", None]


def test_a_named_disk_does_not_inherit_the_consent_to_erase(admin: Admin) -> None:
    admin.edit("500GB}}", "500GB}, erase: anything}")
    servers = [server(n, disk(f"S{n}", shared=EXPANDER)) for n in (1, 2)]
    admin.adds(servers, "--node", "1=node1")
    found = [(node.disk.serial, node.disk.erase) for node in admin.nodes.values()]
    assert found == [("S1", "blank"), ("S2", "blank")]


@pytest.mark.parametrize(
    "disks",
    [
        [disk("S1", shared="it is seen over Fibre Channel")],
        [disk("S0", shared=EXPANDER), disk("S1", shared=EXPANDER)],
    ],
    ids=["on the SAN", "one of several"],
)
def test_only_a_person_chooses_a_doubtful_disk(admin: Admin, disks) -> None:
    told = admin.refusal([server(1, *disks)])
    assert "ssd 480GB, serial: S1 (it is seen over" in told and "without --yes" in told
    assert "serial: S1" in admin.answers([server(1, *disks)], len(disks))
    assert admin.nodes["node2"].disk.serial == "S1"


def test_a_disk_that_two_servers_see_is_not_offered(admin: Admin) -> None:
    told = admin.refusal([server(n, disk("JBOD1", shared=EXPANDER)) for n in (1, 2)])
    assert told.count("no disk of its own") == 2


def test_a_place_does_not_find_a_disk_behind_an_expander(admin: Admin) -> None:
    admin.edit(RULE, "    disk: {by_path: 'pci-0000:18:00.0-S1'}\n")
    admin.adds([server(1, disk("S1", shared=EXPANDER))])
    assert admin.nodes["node2"].disk.serial == "S1"


def test_a_wish_that_matches_two_disks_becomes_a_place(admin: Admin) -> None:
    admin.adds([server(1, disk("A"), disk("B"))], "--disk", "ssd 480GB")
    assert admin.nodes["node2"].disk.by_path == "pci-0000:18:00.0-A"


def test_a_disk_without_room_for_the_volumes(admin: Admin) -> None:
    admin.edit(RULE, "    disk: {by_path: 'pci-0000:18:00.0-S1'}\n")
    assert "large enough for the volumes" in admin.refusal([server(1, disk("S1", 32))])


def test_a_replacement_lacks_the_drive_that_its_node_names(admin: Admin) -> None:
    admin.edit("    hardware: server\n", "    hardware: server\n    disk: {serial: OLD}\n")
    told = admin.refusal([server(1)], "--node", "1=node1")
    assert "disk: of node1 does not match its disks; it has: ssd 480GB, serial: S1" in told
    admin.edit("OLD", "S1")
    admin.adds([server(1)], "--node", "1=node1")


@pytest.mark.parametrize(
    ("disks", "expected"),
    [
        ([disk("A"), disk("B")], [500 * 10**9] * 2),
        ([disk("A", 960), disk("B", 960)], [1009 * 10**9] * 2),
        ([disk(name) for name in "ABC"], ["pci-0000:18:00.0-A", "pci-0000:18:00.0-B"]),
        ([disk(name, shared=EXPANDER) for name in "AB"], ["A", "B"]),
    ],
    ids=["same", "larger", "three", "expander"],
)
def test_a_mirror_stays_a_mirror(admin: Admin, disks, expected) -> None:
    admin.edit(RULE, MIRROR)
    admin.adds([server(1, *disks)])
    mirror = admin.nodes["node2"].disk
    assert mirror.raid == 1
    assert [one.serial or one.by_path or one.rule.max_size for one in mirror.drives] == expected


def test_an_array_of_the_firmware_is_refused_as_such(admin: Admin) -> None:
    admin.edit(RULE, "    disk: {by_id: 'md-uuid-1a2b3c4d:5e6f7a8b:9c0d1e2f:3a4b5c6d'}\n")
    told = admin.refusal([server(1)])
    assert "but a RAID of the firmware" in told and "raid: 1" in told


def test_a_mirror_needs_two_disks(admin: Admin) -> None:
    admin.edit(RULE, MIRROR)
    assert "no 2 equal disks" in admin.refusal([server(1)])


def test_further_disks_must_be_there_and_inherit_no_consent(admin: Admin) -> None:
    admin.edit(RULE, f"{RULE}    disks: {{data: {{rule: {{min_size: 3TB}}, erase: anything}}}}\n")
    admin.edit("size: rest,", "size: rest, disk: data,")
    assert "disks.data of node1 does not match its disks" in admin.refusal([server(1)])
    admin.adds([server(1, disk("A"), disk("B", 4000))])
    assert [node.disks["data"].erase for node in admin.nodes.values()] == ["anything", "blank"]


def chassis(*numbers: int) -> list[dict[str, Any]]:
    return [server(number, serial="CHASSIS1") for number in numbers]


TWO = {"node1": (None, "01:11"), "node2": (None, "09:01"), "node3": (None, "09:02")}


def test_a_serial_number_of_several_servers_is_left_out_for_good(admin: Admin) -> None:
    assert "Several servers have the serial number CHASSIS1" in admin.adds(chassis(1, 2))
    assert admin.identities() == TWO
    admin.adds(chassis(3))
    assert admin.identities() == {**TWO, "node4": (None, "09:03")}
    assert admin.file.read_text().count("CHASSIS1") == 1


@pytest.mark.parametrize("how", ["named", "asked", "both on the key"])
def test_the_second_server_of_a_chassis_does_not_replace_the_first(admin: Admin, how: str) -> None:
    admin.adds(chassis(1))
    told = admin.refusal(chassis(2))
    assert "serial number of node2, CHASSIS1, but none of its NICs" in told
    if how == "named":
        admin.adds(chassis(2), "--node", "2=node3")
    elif how == "asked":
        admin.answers(chassis(2), 1)
    else:
        admin.adds(chassis(1, 2))
    assert admin.identities() == TWO


@pytest.mark.parametrize("asked", [True, False])
def test_a_server_whose_only_card_was_replaced(admin: Admin, asked: bool) -> None:
    admin.adds(chassis(1))
    if asked:
        admin.answers(chassis(2), 2)
    else:
        admin.adds(chassis(2), "--node", "2=node2")
    assert admin.identities() == {"node1": (None, "01:11"), "node2": ("CHASSIS1", "09:02")}


def test_a_node_that_has_nothing_but_the_shared_number(admin: Admin) -> None:
    admin.edit("macs: {eno1: '52:54:00:20:01:11'}", "serial: CHASSIS1")
    assert "which other servers have, too" in admin.refusal(chassis(1, 2))
    admin.adds(chassis(1, 2), "--node", "2=node1")
    assert admin.identities() == {"node1": (None, "09:02"), "node2": (None, "09:01")}


def test_the_usb_cards_of_boards_in_a_list(admin: Admin) -> None:
    rows = [
        f"node{n},{card}"
        for n in (2, 3)
        for card in ("enp0s20f0u9u2c2,02:00:00:00:00:01", f"eno1,52:54:00:20:09:0{n - 1}")
    ]
    (admin.folder / "a.csv").write_text("\n".join(["node,card,mac", *rows]))
    done = discover(admin.folder / "a.csv", admin.folder, "--yes")
    assert "lines left out: 2, 4 (MAC address of a USB NIC)" in done.output
    assert admin.identities() == TWO


@pytest.mark.parametrize(
    "text",
    [
        "n:\n  a: 1\n  s: X\nz: 2\n",
        "n:\r\n  s: 'X'  # why\r\n  a: 1\r\nz: 2\r\n",
        "z: 2\nn:\n  a: 1\n  s: X",
        "n: {s: X, a: 1}\nz: 2\n",
        "n: {a: 1, s: X}\nz: 2\n",
        "n: {\n  s: X,\n  a: 1}\nz: 2\n",
    ],
)
def test_an_entry_is_removed_however_it_is_written(text: str) -> None:
    after = remove_entry(text, ("n", "s"))
    assert yaml.safe_load(after) == {"n": {"a": 1}, "z": 2}
    assert ("# why" in after) == ("# why" in text)


@pytest.mark.parametrize(
    "own",
    [
        "attach: {service: {device: eno1, bridge: br-service}}",
        "volumes: {root: {size: 50GiB, mount: /}}",
        "disk: {rule: {min_size: 470GB}}",
    ],
)
def test_a_copy_keeps_the_hardware_and_has_the_node_s_own_lines(admin: Admin, own: str) -> None:
    admin.edit("    hardware: server\n", f"    hardware: server\n    {own}\n")
    admin.adds([server(1)], "--like", "node1")
    written = yaml.safe_load(admin.file.read_text())
    assert list(written["hardware"]) == ["server"]
    assert (
        written["nodes"]["node2"].items() >= {"hardware": "server", **yaml.safe_load(own)}.items()
    )


def test_a_copied_disk_brings_no_consent(admin: Admin) -> None:
    own = "    disk: {rule: {min_size: 470GB}, erase: anything}\n"
    admin.edit("    hardware: server\n", f"    hardware: server\n{own}")
    admin.adds([server(1)])
    admin.answers([server(2)], 2)
    assert [node.disk.erase for node in admin.nodes.values()] == ["anything", "blank", "anything"]


@pytest.mark.parametrize("first", ["node1", "node2"], ids=["replaced", "new"])
def test_no_node_gets_the_address_of_a_recorded_board(admin: Admin, first: str) -> None:
    """Nor in a later run, which has only the comment."""
    admin.adds([server(1) | {"board": "10.20.0.23"}], "--node", f"1={first}")
    admin.adds([server(2), server(3) | {"board": "10.20.0.24"}])
    ends = [node.address.rpartition(".")[2] for node in admin.nodes.values()]
    assert ends[:3] == ["21", "22", "25"]


def test_no_node_gets_the_address_of_a_board_of_the_site_file(admin: Admin) -> None:
    admin.edit("    macs:", "    board: {url: 'https://10.20.0.22', user: root}\n    macs:")
    admin.adds([server(1)])
    assert admin.nodes["node2"].address == "10.20.0.23"


def test_a_node_that_has_a_board_s_address_already_is_named(admin: Admin) -> None:
    shown = admin.adds([server(1) | {"board": "10.20.0.21"}])
    assert "10.20.0.21 of node1 is also the address of a BMC" in shown
