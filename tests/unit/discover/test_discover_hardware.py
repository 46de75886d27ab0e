"""`b2ct discover` writes only disk and NIC settings that the installer will match."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.commands import discover as command
from b2ct.load import load_site
from b2ct.load.edit import TextEdit
from b2ct.load.vault import Secrets
from b2ct.render import render_site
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
BEHIND_EXPANDER = "it is seen over a SAS expander"
DISK_RULE = "    disk: {rule: {min_size: 400GB, max_size: 500GB}}\n"
MIRROR_RULE = "    disk: {raid: 1, count: 2, rule: {min_size: 400GB, max_size: 500GB}}\n"


def disk_record(serial: str, gigabytes: int = 480, shared: str = "") -> dict[str, Any]:
    """Return the record of an SSD; ``shared`` is the reason why it may not be local."""
    path = f"pci-0000:18:00.0-{serial}"
    facts = {"name": "sda", "type": "ssd", "size": gigabytes * 10**9}
    return {**facts, "serial": serial, "by_path": path, "shared": shared}


def server_record(number: int, *disks: dict[str, Any], serial: str = "") -> dict[str, Any]:
    """Return a server's record, as an installer writes it to the USB key; default: one SSD."""
    return {
        "b2ct_server": 1,
        "number": number,
        "serial": serial or f"SERVER{number}",
        "cards": [{"name": "eno1", "mac": f"52:54:00:20:09:0{number}", "link": True}],
        "disks": disks or [disk_record(f"S{number}")],
    }


class Admin:
    """An admin who has a one-node site and runs `b2ct discover` on one USB key after another."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.file = folder / "site.yml"
        self.monkeypatch = monkeypatch
        self.file.write_text(SITE)

    def edit(self, old: str, new: str) -> None:
        assert old in self.file.read_text()
        self.file.write_text(self.file.read_text().replace(old, new))

    def run(self, servers, *options: str):
        """Write the server records to a new fake USB key, and run `b2ct discover` on it."""
        usb_key = self.folder / f"key{len(list(self.folder.iterdir()))}"
        usb_key.mkdir()
        for record in servers:
            (usb_key / f"{record['number']}.json").write_text(json.dumps(record))
        return discover(usb_key, self.folder, *options)

    def add_servers(self, servers, *options: str) -> str:
        """Run with ``--yes``, assert success, and return the output."""
        result = self.run(servers, "--yes", *options)
        assert result.exit_code == 0, result.output
        return result.output

    def expect_refusal(self, servers, *options: str) -> str:
        """Run with ``--yes``, assert a refusal and an unchanged site, and return stderr."""
        before = self.file.read_text()
        result = self.run(servers, "--yes", *options)
        assert (result.exit_code, self.file.read_text()) == (2, before), result.output
        return result.stderr

    def run_interactively(self, servers, *choices: int) -> str:
        """Run as in a terminal, answer the menus with ``choices``, and return the output."""
        remaining = list(choices)
        terminal = type("Terminal", (), {"isatty": staticmethod(lambda: True)})
        self.monkeypatch.setattr(
            command, "sys", type("", (), {"stdin": terminal, "stdout": terminal})
        )
        self.monkeypatch.setattr("click.prompt", lambda *_, **__: remaining.pop(0))
        self.monkeypatch.setattr("click.confirm", lambda *_, **__: True)
        result = self.run(servers)
        assert (result.exit_code, remaining) == (0, []), result.output
        return result.output

    @property
    def nodes(self):
        return load_site(self.folder).resolved

    def identities(self) -> dict[str, tuple[str | None, str]]:
        """Return each node's serial number and the last two bytes of its MAC address."""
        return {name: (node.serial, node.macs["eno1"][-5:]) for name, node in self.nodes.items()}


@pytest.fixture
def admin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Admin:
    return Admin(tmp_path, monkeypatch)


@pytest.mark.parametrize("options", [(), ("--disk", "ssd 480GB")])
def test_the_installer_finds_a_disk_behind_an_expander(
    admin: Admin, tmp_path: Path, options
) -> None:
    """Such a disk may be shared, so discover selects it by its serial number.

    The kickstart's %pre script then runs on a fake server, and must accept the disk.
    """
    output = admin.add_servers(
        [server_record(1, disk_record("S1", shared=BEHIND_EXPANDER))], *options
    )
    assert "new: node2, 10.20.0.22; disk with serial: S1" in output
    site = load_site(admin.folder)
    assert list(site.hardware) == ["server"]
    fake_server = FakeServer(tmp_path / "machine")
    try:
        fake_server.nic("eno1", "52:54:00:20:09:01")
        fake_server.disk("sda", 447, serial="S1", bus="pci0/host0/expander-0:0/target0:0:0")
        fake_server.start(
            script(render_site(site, site.resolved["node2"].release, Secrets("site")), "%pre")
        )
        assert fake_server.finish() == 0, fake_server.log()
    finally:
        fake_server.close()


def test_copy_of_node_with_disk_serial_does_not_inherit_that_serial(admin: Admin) -> None:
    admin.add_servers([server_record(1, disk_record("S1", shared=BEHIND_EXPANDER))])
    admin.add_servers(
        [server_record(2, disk_record("S2", shared="it calls itself removable"))], "--like", "node2"
    )
    admin.add_servers([server_record(3)], "--like", "node2")
    assert [node.disk.serial for node in admin.nodes.values()] == [None, "S1", "S2", None]


def test_disk_selected_by_serial_does_not_inherit_consent_to_erase(admin: Admin) -> None:
    admin.edit("500GB}}", "500GB}, erase: anything}")
    servers = [server_record(n, disk_record(f"S{n}", shared=BEHIND_EXPANDER)) for n in (1, 2)]
    admin.add_servers(servers, "--node", "1=node1")
    serial_and_erase = [(node.disk.serial, node.disk.erase) for node in admin.nodes.values()]
    assert serial_and_erase == [("S1", "blank"), ("S2", "blank")]


@pytest.mark.parametrize(
    "disks",
    [
        [disk_record("S1", shared="it is seen over Fibre Channel")],
        [disk_record("S0", shared=BEHIND_EXPANDER), disk_record("S1", shared=BEHIND_EXPANDER)],
    ],
    ids=["on the SAN", "one of several"],
)
def test_possibly_shared_disk_must_be_chosen_interactively(admin: Admin, disks) -> None:
    """``--yes`` is refused. In a terminal, the admin picks the last disk in the menu, S1."""
    error = admin.expect_refusal([server_record(1, *disks)])
    assert "ssd 480GB, serial: S1 (it is seen over" in error and "without --yes" in error
    assert "serial: S1" in admin.run_interactively([server_record(1, *disks)], len(disks))
    assert admin.nodes["node2"].disk.serial == "S1"


def test_a_disk_that_two_servers_see_is_not_offered(admin: Admin) -> None:
    error = admin.expect_refusal(
        [server_record(n, disk_record("JBOD1", shared=BEHIND_EXPANDER)) for n in (1, 2)]
    )
    assert error.count("no disk of its own") == 2


def test_disk_behind_expander_is_selected_by_serial_not_by_path(admin: Admin) -> None:
    admin.edit(DISK_RULE, "    disk: {by_path: 'pci-0000:18:00.0-S1'}\n")
    admin.add_servers([server_record(1, disk_record("S1", shared=BEHIND_EXPANDER))])
    assert admin.nodes["node2"].disk.serial == "S1"


def test_disk_option_matching_two_disks_is_written_as_by_path(admin: Admin) -> None:
    admin.add_servers([server_record(1, disk_record("A"), disk_record("B"))], "--disk", "ssd 480GB")
    assert admin.nodes["node2"].disk.by_path == "pci-0000:18:00.0-A"


def test_disk_too_small_for_volumes_is_refused(admin: Admin) -> None:
    admin.edit(DISK_RULE, "    disk: {by_path: 'pci-0000:18:00.0-S1'}\n")
    assert "large enough for the volumes" in admin.expect_refusal(
        [server_record(1, disk_record("S1", 32))]
    )


def test_replacement_without_configured_disk_serial_is_refused(admin: Admin) -> None:
    admin.edit("    hardware: server\n", "    hardware: server\n    disk: {serial: OLD}\n")
    error = admin.expect_refusal([server_record(1)], "--node", "1=node1")
    assert "disk: of node1 does not match its disks; it has: ssd 480GB, serial: S1" in error
    admin.edit("OLD", "S1")
    admin.add_servers([server_record(1)], "--node", "1=node1")


@pytest.mark.parametrize(
    ("disks", "expected"),
    [
        ([disk_record("A"), disk_record("B")], [500 * 10**9] * 2),
        ([disk_record("A", 960), disk_record("B", 960)], [1009 * 10**9] * 2),
        ([disk_record(name) for name in "ABC"], ["pci-0000:18:00.0-A", "pci-0000:18:00.0-B"]),
        ([disk_record(name, shared=BEHIND_EXPANDER) for name in "AB"], ["A", "B"]),
    ],
    ids=["same", "larger", "three", "expander"],
)
def test_copy_of_raid1_node_gets_raid1_on_its_own_disks(admin: Admin, disks, expected) -> None:
    """``expected`` is what selects each drive: its serial, its path, or a rule's maximum size."""
    admin.edit(DISK_RULE, MIRROR_RULE)
    admin.add_servers([server_record(1, *disks)])
    mirror = admin.nodes["node2"].disk
    assert mirror.raid == 1
    assert [
        drive.serial or drive.by_path or drive.rule.max_size for drive in mirror.drives
    ] == expected


def test_firmware_raid_is_refused_with_hint_to_software_raid(admin: Admin) -> None:
    admin.edit(DISK_RULE, "    disk: {by_id: 'md-uuid-1a2b3c4d:5e6f7a8b:9c0d1e2f:3a4b5c6d'}\n")
    error = admin.expect_refusal([server_record(1)])
    assert "but a RAID of the firmware" in error and "raid: 1" in error


def test_a_mirror_needs_two_disks(admin: Admin) -> None:
    """The existing node has a RAID 1, but the new server has only one disk."""
    admin.edit(DISK_RULE, MIRROR_RULE)
    assert "no 2 equal disks" in admin.expect_refusal([server_record(1)])


def test_data_disks_must_exist_and_inherit_no_consent_to_erase(admin: Admin) -> None:
    admin.edit(
        DISK_RULE, f"{DISK_RULE}    disks: {{data: {{rule: {{min_size: 3TB}}, erase: anything}}}}\n"
    )
    admin.edit("size: rest,", "size: rest, disk: data,")
    assert "disks.data of node1 does not match its disks" in admin.expect_refusal(
        [server_record(1)]
    )
    admin.add_servers([server_record(1, disk_record("A"), disk_record("B", 4000))])
    assert [node.disks["data"].erase for node in admin.nodes.values()] == ["anything", "blank"]


def chassis_servers(*numbers: int) -> list[dict[str, Any]]:
    """Return records of servers that all report the serial number of their chassis."""
    return [server_record(number, serial="CHASSIS1") for number in numbers]


NODES_WITHOUT_SERIAL = {
    "node1": (None, "01:11"),
    "node2": (None, "09:01"),
    "node3": (None, "09:02"),
}


def test_shared_chassis_serial_is_omitted_also_in_later_runs(admin: Admin) -> None:
    """site.yml keeps the serial only in a comment, which tells later runs that it is shared."""
    assert "Several servers have the serial number CHASSIS1" in admin.add_servers(
        chassis_servers(1, 2)
    )
    assert admin.identities() == NODES_WITHOUT_SERIAL
    admin.add_servers(chassis_servers(3))
    assert admin.identities() == {**NODES_WITHOUT_SERIAL, "node4": (None, "09:03")}
    assert admin.file.read_text().count("CHASSIS1") == 1


@pytest.mark.parametrize("resolution", ["named", "asked", "both on the key"])
def test_the_second_server_of_a_chassis_does_not_replace_the_first(
    admin: Admin, resolution: str
) -> None:
    """The same serial with another NIC is ambiguous, until ``resolution`` shows a second server.

    The admin names it with ``--node``, picks it in the menu, or has both servers on one USB key.
    """
    admin.add_servers(chassis_servers(1))
    error = admin.expect_refusal(chassis_servers(2))
    assert "serial number of node2, CHASSIS1, but none of its NICs" in error
    if resolution == "named":
        admin.add_servers(chassis_servers(2), "--node", "2=node3")
    elif resolution == "asked":
        admin.run_interactively(chassis_servers(2), 1)
    else:
        admin.add_servers(chassis_servers(1, 2))
    assert admin.identities() == NODES_WITHOUT_SERIAL


@pytest.mark.parametrize("is_interactive", [True, False])
def test_server_whose_only_nic_was_replaced_can_keep_its_node(
    admin: Admin, is_interactive: bool
) -> None:
    """The second record has node2's serial but a new MAC; the admin confirms that it is node2."""
    admin.add_servers(chassis_servers(1))
    if is_interactive:
        admin.run_interactively(chassis_servers(2), 2)
    else:
        admin.add_servers(chassis_servers(2), "--node", "2=node2")
    assert admin.identities() == {"node1": (None, "01:11"), "node2": ("CHASSIS1", "09:02")}


def test_node_known_only_by_shared_serial_needs_node_option(admin: Admin) -> None:
    admin.edit("macs: {eno1: '52:54:00:20:01:11'}", "serial: CHASSIS1")
    assert "which other servers have, too" in admin.expect_refusal(chassis_servers(1, 2))
    admin.add_servers(chassis_servers(1, 2), "--node", "2=node1")
    assert admin.identities() == {"node1": (None, "09:02"), "node2": (None, "09:01")}


def test_usb_nics_of_bmcs_in_csv_are_skipped(admin: Admin) -> None:
    """Each server also lists its BMC's virtual USB NIC, which has the same MAC on both."""
    rows = [
        f"node{n},{nic}"
        for n in (2, 3)
        for nic in ("enp0s20f0u9u2c2,02:00:00:00:00:01", f"eno1,52:54:00:20:09:0{n - 1}")
    ]
    (admin.folder / "a.csv").write_text("\n".join(["node,card,mac", *rows]))
    result = discover(admin.folder / "a.csv", admin.folder, "--yes")
    assert "lines left out: 2, 4 (MAC address of a USB NIC)" in result.output
    assert admin.identities() == NODES_WITHOUT_SERIAL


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
def test_remove_entry_handles_block_and_flow_yaml_and_keeps_comments(text: str) -> None:
    """Remove the key ``s`` from the mapping ``n``, whatever its position and line endings."""
    edit = TextEdit(text)
    edit.remove_entry(("n", "s"))
    after = edit.result()
    assert yaml.safe_load(after) == {"n": {"a": 1}, "z": 2}
    assert ("# why" in after) == ("# why" in text)


@pytest.mark.parametrize(
    "override",
    [
        "attach: {service: {device: eno1, bridge: br-service}}",
        "volumes: {root: {size: 50GiB, mount: /}}",
        "disk: {rule: {min_size: 470GB}}",
    ],
)
def test_copy_shares_hardware_entry_and_repeats_node_overrides(admin: Admin, override: str) -> None:
    admin.edit("    hardware: server\n", f"    hardware: server\n    {override}\n")
    admin.add_servers([server_record(1)], "--like", "node1")
    written = yaml.safe_load(admin.file.read_text())
    assert list(written["hardware"]) == ["server"]
    assert (
        written["nodes"]["node2"].items()
        >= {"hardware": "server", **yaml.safe_load(override)}.items()
    )


def test_copied_disk_setting_gets_consent_to_erase_only_if_confirmed(admin: Admin) -> None:
    """node2 is added with ``--yes``. For node3, the admin picks menu item 2, erase: anything."""
    override = "    disk: {rule: {min_size: 470GB}, erase: anything}\n"
    admin.edit("    hardware: server\n", f"    hardware: server\n{override}")
    admin.add_servers([server_record(1)])
    admin.run_interactively([server_record(2)], 2)
    assert [node.disk.erase for node in admin.nodes.values()] == ["anything", "blank", "anything"]


@pytest.mark.parametrize("first_node", ["node1", "node2"], ids=["replaced", "new"])
def test_no_node_gets_address_of_recorded_bmc(admin: Admin, first_node: str) -> None:
    """This also holds in a later run, which knows the BMC only from a comment in site.yml."""
    admin.add_servers([server_record(1) | {"board": "10.20.0.23"}], "--node", f"1={first_node}")
    admin.add_servers([server_record(2), server_record(3) | {"board": "10.20.0.24"}])
    last_octets = [node.address.rpartition(".")[2] for node in admin.nodes.values()]
    assert last_octets[:3] == ["21", "22", "25"]


def test_no_node_gets_address_of_bmc_in_site_file(admin: Admin) -> None:
    admin.edit("    macs:", "    board: {url: 'https://10.20.0.22', user: root}\n    macs:")
    admin.add_servers([server_record(1)])
    assert admin.nodes["node2"].address == "10.20.0.23"


def test_existing_node_with_address_of_a_bmc_is_reported(admin: Admin) -> None:
    output = admin.add_servers([server_record(1) | {"board": "10.20.0.21"}])
    assert "10.20.0.21 of node1 is also the address of a BMC" in output


@pytest.mark.parametrize(("serials", "shared"), [("AB", ""), ("ABC", ""), ("AB", BEHIND_EXPANDER)])
def test_mirror_option_gives_a_mirror_beside_a_node_with_one_disk(
    admin: Admin, serials: str, shared: str
) -> None:
    disks = [disk_record(serial, shared=shared) for serial in serials]
    admin.add_servers([server_record(1, *disks)], "--disk", "mirror ssd 480GB")
    disk = admin.nodes["node2"].disk
    assert (disk.raid, len(disk.drives)) == (1, 2)


@pytest.mark.parametrize("disks", ["ssd 480GB", "pci-0000:18:00.0-A pci-0000:18:00.0-B"])
def test_mirror_option_is_refused_for_a_server_with_one_disk(admin: Admin, disks: str) -> None:
    server = server_record(1, disk_record("A"))
    assert "no 2 equal disks" in admin.expect_refusal([server], "--disk", f"mirror {disks}")
