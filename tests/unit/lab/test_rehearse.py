"""The rehearsal of a site, with shell commands in place of QEMU."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.lab import open as open_module
from b2ct.lab import running
from b2ct.lab.lab import INSTALLED_MARKER, Lab
from b2ct.lab.plan import plan_lab
from b2ct.lab.qemu import Cable
from b2ct.lab.rehearse import install_servers
from b2ct.lab.servers import (
    DEBIAN_RELEASE_IDS,
    _gateway_addresses,
    _gateway_command,
    as_rehearsed,
    create_servers,
    server_disks,
)
from b2ct.lab.settings import Settings
from b2ct.load import Secrets, check_text, read_site
from b2ct.model import Site
from b2ct.render.debian.storage import needed_mib
from b2ct.render.parts import disk_rows
from iso_builder.progress import silent
from tests.support.sites.lab_layout import create_fake_lab
from tests.support.sites.site_texts import SSH_KEY

SITE = f"""\
plugin: b2ct.cloud.site
site:
  name: lab
  domain: example.org
  admins:
    - name: ada
      ssh_keys: [{SSH_KEY}]
  dns: {{servers: [192.0.2.1, 198.51.100.1]}}
  time_servers: [192.0.2.1]
networks:
  service: {{purpose: service, ipv4: {{subnet: 192.0.2.0/28, gateway: 192.0.2.1}}}}
install: {{release: debian-13}}
opennebula: {{version: "7.4"}}
squid: {{}}
hardware:
  server:
    nics: [eno1]
    attach: {{service: {{device: eno1}}}}
    volumes: {{root: {{size: 10GiB, mount: /}}}}
nodes:
  cache1:
    roles: [cache]
    hardware: server
    serial: S1
    addresses: {{service: 192.0.2.14}}
    disk: {{by_id: wwn-0x5000c500a1b2c3d4, erase: anything}}
  cache2:
    roles: [cache]
    hardware: server
    macs: {{eno1: "52:54:00:00:00:02"}}
    addresses: {{service: 192.0.2.3}}
    disk: {{rule: {{type: nvme, min_size: 100GB}}}}
"""


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return check_text(SITE, tmp_path / "site.yml")


def test_the_key_knows_the_virtual_hardware(site: Site) -> None:
    guests = plan_lab(site, Settings.model_validate({}), DEBIAN_RELEASE_IDS).guests
    changed = as_rehearsed(site, guests, "ssh-ed25519 AAAA lab")
    one, two = changed.resolved.values()
    assert one.macs == {"eno1": guests[0].nics[0].mac}
    assert two.macs == {"eno1": "52:54:00:00:00:02"}
    assert one.disk is not None and two.disk is not None
    assert (one.disk.by_id, one.disk.serial) == (None, "b2ct-cache1")
    assert one.disk.erase == "anything", "the consent is the site's own"
    assert two.disk.rule is not None, "a rule is rehearsed as it is"
    assert changed.site.admins[0].ssh_keys[-1] == "ssh-ed25519 AAAA lab"
    assert changed.install.serial_console == "ttyS0"
    assert site.resolved["cache1"].macs == {} and len(site.site.admins[0].ssh_keys) == 1


def test_the_gateway_has_the_addresses_of_the_site(site: Site) -> None:
    """Here the router is the name server, too, but QEMU needs an address for each."""
    cables = (Cable(Path("/s/a"), Path("/s/b")),)
    own = _gateway_addresses(site, {next(iter(site.nodes)): ip_address("192.0.2.14")})
    words = _gateway_command(own, {"192.0.2.14": 4022}, cables, Path("/s"))
    network = next(word for word in words if word.startswith("user,"))
    assert "net=192.0.2.0/28,host=192.0.2.13,dns=192.0.2.1," in network
    assert ",hostfwd=tcp:127.0.0.1:4022-192.0.2.14:22," in network
    assert any("local.path=/s/b,remote.type=unix,remote.path=/s/a" in word for word in words)


def test_uefi_that_is_not_installed_is_named_before_anything_is_made(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "site.yml").write_text(SITE)
    monkeypatch.setattr("b2ct.lab.make.OVMF_VARIABLES", tmp_path / "missing")
    settings = Settings.model_validate({"firmware": "uefi"})
    loaded = read_site(tmp_path / "site.yml")
    with pytest.raises(B2ctError, match="UEFI") as caught:
        create_servers(
            loaded, Secrets("lab"), tmp_path / "lab", settings, say=print, progress=silent
        )
    assert "apt install ovmf" in (caught.value.hint or "")
    assert not (tmp_path / "lab").exists()


@pytest.fixture
def rehearsal(tmp_path: Path) -> Iterator[Lab]:
    """A lab of two servers: the first installs itself, the second depends on the test."""
    lab = create_fake_lab(tmp_path / "lab")

    def command(name: str, text: str) -> tuple[str, ...]:
        console = lab.running.guest(name).folder / "console.log"
        return ("sh", "-c", f"printf '%b' '{text}' >>{console}; exec \"$@\"", "sh")

    ready = "b2ct: 92 % done\\nb2ct: node1 is ready; remove the medium\\n"
    refused = "b2ct: *** No disk has been changed. ***\\nvda is not blank\\n"
    guests = (
        dataclasses.replace(lab.running.guests[0], argv=command("node1", ready), install=("true",)),
        dataclasses.replace(
            lab.running.guests[1], argv=command("node2", refused), install=("sleep", "1000")
        ),
    )
    made = dataclasses.replace(lab.running, guests=guests, gateway=("sleep", "1000"))
    running.write_description(lab.folder, made)
    lab = Lab(lab.folder, made)
    lab.start_supervisor(end_with_caller=True)
    try:
        yield lab
    finally:
        lab.down()


def test_a_refusal_is_shown_and_only_that_server_begins_again(rehearsal: Lab) -> None:
    with pytest.raises(B2ctError, match="node2 was not installed") as caught:
        install_servers(rehearsal, silent)
    assert "vda is not blank" in str(caught.value) and "node1" not in str(caught.value)
    one, two = rehearsal.running.guests
    assert (one.folder / INSTALLED_MARKER).exists() and not (two.folder / INSTALLED_MARKER).exists()
    assert rehearsal.power("node2", "status") == "off"
    with pytest.raises(B2ctError, match="node2 is not installed yet"):
        rehearsal.start_guests(silent)


def test_ctrl_c_switches_the_unfinished_servers_off(rehearsal: Lab) -> None:
    one, two = rehearsal.running.guests
    (one.folder / INSTALLED_MARKER).touch()
    silent_server = dataclasses.replace(two, argv=("sh", "-c", "exec sleep 1000", "sh"))
    made = dataclasses.replace(rehearsal.running, guests=(one, silent_server))
    running.write_description(rehearsal.folder, made)
    rehearsal.supervisor.kill()
    lab = Lab(rehearsal.folder, made)
    lab.start_supervisor(end_with_caller=True)

    def interrupted(*_: object) -> None:
        if lab.power("node2", "status") == "on":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        install_servers(lab, interrupted)
    assert lab.power("node2", "status") == "off"


def test_lab_up_does_not_delete_installed_servers(
    rehearsal: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The host was restarted: the keeper is gone, the disks are there."""
    (tmp_path / "site.yml").write_text(SITE.replace("debian-13", "debian-12"))
    monkeypatch.setattr(open_module, "lab_folder", lambda *_: rehearsal.folder)
    keeper = rehearsal.supervisor
    assert keeper is not None
    keeper.kill()
    done = CliRunner().invoke(main, ["lab", "up", str(tmp_path)])
    assert done.exit_code == 2
    assert "continue it: b2ct rehearse" in done.output
    assert rehearsal.running.guests[0].folder.is_dir()


def test_a_site_without_debian_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "site.yml").write_text(SITE.replace("debian-13", "almalinux-9"))
    done = CliRunner().invoke(main, ["rehearse", str(tmp_path)])
    assert done.exit_code == 2
    assert "no node of site lab has Debian" in done.output


def test_a_server_gets_every_disk_that_its_key_looks_for(tmp_path: Path) -> None:
    several = """\
    disk: {raid: 1, rule: {type: ssd}, count: 2}
    disks: {data: {raid: 5, rule: {type: hdd}, count: 3}, work: {by_path: a, size: 9GiB}}
    volumes:
      data: {disk: data, purpose: data, size: 20GiB, mount: /srv/data}
      work: {disk: work, purpose: data, size: rest, mount: /srv/work}
"""
    text = SITE.replace("    disk: {rule: {type: nvme, min_size: 100GB}}\n", several)
    site = check_text(text, tmp_path / "site.yml")
    guests = plan_lab(site, Settings.model_validate({}), DEBIAN_RELEASE_IDS).guests
    node = as_rehearsed(site, guests, SSH_KEY).resolved["cache2"]
    rows = [row.split(",") for row in disk_rows(node, needed_mib(node.groups[0].volumes))]
    disks = list(server_disks(guests[1].node))
    assert [disk.serial for disk in disks] == [row[-1] for row in rows]
    assert len({disk.serial for disk in disks}) == 6
    assert [row[1] for row in rows] == ["1", "1", "5", "5", "5", "none"]
    assert all(disk.size >= int(row[3]) << 20 for disk, row in zip(disks, rows, strict=True))
    assert [disk.bootable for disk in disks] == [True] * 2 + [False] * 4
