"""Test the rehearsal of a site, with shell commands in place of QEMU."""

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


def test_rehearsed_site_uses_macs_and_disks_of_the_vms(site: Site) -> None:
    """A rehearsal installs the site on VMs, so its copy of the site must match them.

    cache1 gets its VM's MAC address and disk serial. cache2 keeps the MAC address and disk rule of
    site.yml. The original site is not changed.
    """
    guests = plan_lab(site, Settings.model_validate({}), DEBIAN_RELEASE_IDS).guests
    rehearsed = as_rehearsed(site, guests, "ssh-ed25519 AAAA lab")
    cache1, cache2 = rehearsed.resolved.values()
    assert cache1.macs == {"eno1": guests[0].nics[0].mac}
    assert cache2.macs == {"eno1": "52:54:00:00:00:02"}
    assert cache1.disk is not None and cache2.disk is not None
    assert (cache1.disk.by_id, cache1.disk.serial) == (None, "b2ct-cache1")
    assert cache1.disk.erase == "anything", "the consent is the site's own"
    assert cache2.disk.rule is not None, "a rule is rehearsed as it is"
    assert rehearsed.site.admins[0].ssh_keys[-1] == "ssh-ed25519 AAAA lab"
    assert rehearsed.install.serial_console == "ttyS0"
    assert site.resolved["cache1"].macs == {} and len(site.site.admins[0].ssh_keys) == 1


def test_gateway_uses_subnet_and_name_server_of_the_site(site: Site) -> None:
    """The site's router is also its name server, but QEMU needs a separate address for each."""
    cables = (Cable(Path("/s/a"), Path("/s/b")),)
    gateway_addresses = _gateway_addresses(site, {next(iter(site.nodes)): ip_address("192.0.2.14")})
    argv = _gateway_command(gateway_addresses, {"192.0.2.14": 4022}, cables, Path("/s"))
    netdev_arg = next(arg for arg in argv if arg.startswith("user,"))
    assert "net=192.0.2.0/28,host=192.0.2.13,dns=192.0.2.1," in netdev_arg
    assert ",hostfwd=tcp:127.0.0.1:4022-192.0.2.14:22," in netdev_arg
    assert any("local.path=/s/b,remote.type=unix,remote.path=/s/a" in arg for arg in argv)


def test_missing_ovmf_is_reported_before_lab_is_created(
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
    """Yield a lab of two fake servers: node1's installer succeeds and node2's refuses."""
    lab = create_fake_lab(tmp_path / "lab")

    def print_to_console(name: str, text: str) -> tuple[str, ...]:
        """Return a fake QEMU command that logs ``text``, then runs the appended arguments."""
        console = lab.running.guest(name).folder / "console.log"
        return ("sh", "-c", f"printf '%b' '{text}' >>{console}; exec \"$@\"", "sh")

    success_output = "b2ct: 92 % done\\nb2ct: node1 is ready; remove the medium\\n"
    refusal_output = "b2ct: *** No disk has been changed. ***\\nvda is not blank\\n"
    guests = (
        dataclasses.replace(
            lab.running.guests[0], argv=print_to_console("node1", success_output), install=("true",)
        ),
        dataclasses.replace(
            lab.running.guests[1],
            argv=print_to_console("node2", refusal_output),
            install=("sleep", "1000"),
        ),
    )
    lab_state = dataclasses.replace(lab.running, guests=guests, gateway=("sleep", "1000"))
    running.write_description(lab.folder, lab_state)
    lab = Lab(lab.folder, lab_state)
    lab.start_supervisor(end_with_caller=True)
    try:
        yield lab
    finally:
        lab.down()


def test_installer_refusal_leaves_only_that_server_uninstalled(rehearsal: Lab) -> None:
    with pytest.raises(B2ctError, match="node2 was not installed") as caught:
        install_servers(rehearsal, silent)
    assert "vda is not blank" in str(caught.value) and "node1" not in str(caught.value)
    node1, node2 = rehearsal.running.guests
    assert (node1.folder / INSTALLED_MARKER).exists() and not (
        node2.folder / INSTALLED_MARKER
    ).exists()
    assert rehearsal.power("node2", "status") == "off"
    with pytest.raises(B2ctError, match="node2 is not installed yet"):
        rehearsal.start_guests(silent)


def test_ctrl_c_powers_off_unfinished_servers(rehearsal: Lab) -> None:
    """node1 is installed and node2's installer hangs; the progress callback plays Ctrl-C."""
    node1, node2 = rehearsal.running.guests
    (node1.folder / INSTALLED_MARKER).touch()
    hanging_server = dataclasses.replace(node2, argv=("sh", "-c", "exec sleep 1000", "sh"))
    lab_state = dataclasses.replace(rehearsal.running, guests=(node1, hanging_server))
    running.write_description(rehearsal.folder, lab_state)
    rehearsal.supervisor.kill()
    lab = Lab(rehearsal.folder, lab_state)
    lab.start_supervisor(end_with_caller=True)

    def press_ctrl_c(*_: object) -> None:
        if lab.power("node2", "status") == "on":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        install_servers(lab, press_ctrl_c)
    assert lab.power("node2", "status") == "off"


def test_lab_up_does_not_delete_installed_servers(
    rehearsal: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a reboot of the host, the supervisor is gone but the disks still exist."""
    (tmp_path / "site.yml").write_text(SITE.replace("debian-13", "debian-12"))
    monkeypatch.setattr(open_module, "lab_folder", lambda *_: rehearsal.folder)
    supervisor = rehearsal.supervisor
    assert supervisor is not None
    supervisor.kill()
    result = CliRunner().invoke(main, ["lab", "up", str(tmp_path)])
    assert result.exit_code == 2
    assert "continue it: b2ct rehearse" in result.output
    assert rehearsal.running.guests[0].folder.is_dir()


def test_a_site_without_debian_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "site.yml").write_text(SITE.replace("debian-13", "almalinux-9"))
    result = CliRunner().invoke(main, ["rehearse", str(tmp_path)])
    assert result.exit_code == 2
    assert "no node of site lab has Debian" in result.output


def test_what_the_media_commands_refuse_is_not_rehearsed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setattr("b2ct.lab.rehearse.create_servers", None)  # no build can begin
    (tmp_path / "site.yml").write_text(SITE.replace("  dns:", "  timezone: Asia/Saigon\n  dns:"))
    result = CliRunner().invoke(main, ["rehearse", str(tmp_path), "--until", "install"])
    assert result.exit_code == 2
    assert "write Asia/Ho_Chi_Minh" in result.output


def test_vm_gets_every_disk_that_its_installer_expects(tmp_path: Path) -> None:
    """The VM gets two system disks, three for RAID 5, and one more.

    ``rows`` is the installer's table of disks: column 1 is the RAID level, column 3 the size needed
    in MiB, and the last one the serial number.
    """
    several_disks = """\
    disk: {raid: 1, rule: {type: ssd}, count: 2}
    disks: {data: {raid: 5, rule: {type: hdd}, count: 3}, work: {by_path: a, size: 9GiB}}
    volumes:
      data: {disk: data, purpose: data, size: 20GiB, mount: /srv/data}
      work: {disk: work, purpose: data, size: rest, mount: /srv/work}
"""
    text = SITE.replace("    disk: {rule: {type: nvme, min_size: 100GB}}\n", several_disks)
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
