"""Test the one command for a USB key or an ISO: its defaults, its downloads and its last words."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.commands import _usb_key
from tests.support.doubles.vendor import ISO_NAME, SIGNED_ENTRY
from tests.support.doubles.vendor_fixtures import (
    isolated_environment,
    key_maker,
    vendor_key,
    vendor_site,
    web,
)
from tests.support.media.bases import cached_base
from tests.support.media.fake_usb_key import attach_usb_key
from tests.support.media.fakehost import FakeHost
from tests.support.media.make_media import SITE
from tests.support.media.own_kickstart import OWN_KICKSTART

__all__ = ["isolated_environment", "key_maker", "vendor_key", "vendor_site", "web"]  # for pytest

pytestmark = pytest.mark.integration
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")

CONSENT = "--consent=Ultra Fit 4C530001"
SITE_TEXT = """
plugin: b2ct.cloud.site
site:
  name: torino
  domain: example.org
  admins:
    - name: ada
      ssh_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a]
  dns: {servers: [192.0.2.53]}
  time_servers: [ntp.example.org]
networks:
  service: {purpose: service, ipv4: {subnet: 192.0.2.0/24, gateway: 192.0.2.1}}
install: {release: almalinux-9}
hardware:
  box:
    nics: [eno1]
    attach: {service: {device: eno1}}
    disk: {rule: {min_size: 400GB}}
    volumes: {root: {size: 200GiB, mount: /}}
nodes:
  front: {roles: [control], hardware: box, serial: SN1, addresses: {service: 192.0.2.11}}
  hv1: {roles: [hypervisor], hardware: box, serial: SN2, addresses: {service: 192.0.2.12}}
opennebula: {version: "7.4"}
"""


@pytest.fixture(autouse=True)
def site_file(vendor_site, tmp_path, monkeypatch):
    """Work in a folder with the site torino, whose base ISO only a local web server has."""
    vendor_site.publish(cached_base("el9").read_bytes())
    vendor_site.write(SIGNED_ENTRY.replace("vendor-9", "almalinux-9"))
    file = tmp_path / "work/inventories/torino/site.yml"
    file.parent.mkdir(parents=True)
    file.write_text(SITE_TEXT)
    monkeypatch.chdir(tmp_path / "work")
    return file


@pytest.fixture
def workstation(tmp_path):
    return FakeHost(tmp_path / "machine")


@pytest.fixture
def usb_key(workstation, tmp_path):
    """Yield a USB key on a loop device, large enough for an installer."""
    backing = tmp_path / "backing"
    backing.touch()
    os.truncate(backing, 96 << 20)
    key = attach_usb_key(workstation, backing, 96 << 20)
    yield key
    subprocess.run(["losetup", "-d", key.node], check=True)


@pytest.fixture
def b2ct(workstation):
    """Return a function that runs b2ct on the fake workstation, and asserts the exit code."""

    def run(*arguments, code=0):
        result = CliRunner().invoke(main, list(map(str, arguments)), obj=workstation.host)
        assert result.exit_code == code, result.output
        return result.output

    return run


@pytest.fixture
def sudo(workstation, tmp_path, monkeypatch):
    """Make b2ct need sudo; return the script that takes its place, and logs to sudo.log."""
    script = tmp_path / "bin/sudo"
    script.parent.mkdir()
    script.write_text('#!/bin/sh\necho "$*" >>"$0.log"\nexec "$@"\n')
    script.chmod(0o755)
    monkeypatch.setenv("PATH", f"{script.parent}:{os.environ['PATH']}")
    monkeypatch.setattr(_usb_key, "_needs_sudo", lambda _: True)
    on_fake_host = (
        "from pathlib import PosixPath; from b2ct.cli import main;"
        f" from iso_builder.devices import Host; main(obj={workstation.host!r})"
    )
    monkeypatch.setattr(_usb_key, "_B2CT_ARGV", (sys.executable, "-c", on_fake_host))
    return script


def is_on(usb_key, image):
    return usb_key.content().startswith(Path(image).read_bytes())


@needs_root
def test_create_fetches_builds_and_writes_the_only_usb_key(b2ct, usb_key):
    output = b2ct("usb", "create", "torino", CONSENT)
    assert is_on(usb_key, "torino.img")
    assert output.index("downloading and verifying Vendor 9") < output.index("installs front, hv1")
    assert "uses only blank disks: " in output
    assert "write erase: anything below disk:" in output
    next_steps = "next: boot each server from this USB key\nthen: b2ct up torino\n"
    assert output.endswith(next_steps)
    assert b2ct("usb", "write", "torino.img", usb_key.link, CONSENT).endswith(next_steps)


@needs_root
def test_create_writes_an_own_kickstart_to_the_named_usb_key(b2ct, usb_key):
    Path("own.ks").write_text(OWN_KICKSTART)
    output = b2ct("usb", "create", "--kickstart", "own.ks", usb_key.link, CONSENT)
    assert is_on(usb_key, "own.img")
    next_step = "next: boot each server from this USB key\n"
    assert output.endswith(next_step)
    assert b2ct("usb", "write", "own.img", usb_key.link, CONSENT).endswith(next_step)


@needs_root
def test_only_the_writing_runs_through_sudo(b2ct, usb_key, sudo):
    output = b2ct("usb", "create", "torino", usb_key.link, CONSENT)
    assert is_on(usb_key, "torino.img")
    assert output.index("b2ct uses sudo") < output.index("downloading")
    trial, writing = sudo.with_suffix(".log").read_text().splitlines()
    assert trial == "true"
    assert " usb write " in writing


def test_refusal_of_sudo_comes_before_the_build(b2ct, workstation, sudo):
    workstation.disk("sdb", "8:16")
    sudo.write_text("#!/bin/sh\nexit 1\n")
    assert "sudo has refused" in b2ct("usb", "create", "torino", CONSENT, code=2)
    assert not Path("torino.img").exists()


@pytest.mark.parametrize(
    ("key_count", "is_mounted", "options", "message"),
    [
        (0, False, [CONSENT], "no USB key is plugged in"),
        (1, True, [CONSENT], "it is mounted at /media/key"),
        (2, False, [CONSENT], "2 USB keys are plugged in"),
        (2, True, [CONSENT], "2 USB keys are plugged in"),
        (1, False, [], "does not run in a terminal"),
        (1, False, ["--consent=Other 1"], "but the USB key is"),
        (1, False, [CONSENT, "--max-size=1"], "more than 1 GB"),
    ],
)
def test_unusable_usb_key_is_found_before_any_download(
    b2ct, workstation, *, key_count, is_mounted, options, message
):
    for index in range(key_count):
        serial = f"4C53000{index + 1}"
        workstation.disk(f"sd{'bc'[index]}", f"8:{16 << index}", usb=f"1-{index}", serial=serial)
    if is_mounted:
        workstation.mount("8:16", "/dev/sdb", "/media/key")
    output = b2ct("usb", "create", "torino", *options, code=2)
    assert message in output
    assert "to build only the image: b2ct usb image torino" in output
    assert "downloading" not in output


def test_usb_key_that_is_too_small_keeps_the_image(b2ct, workstation):
    link = workstation.disk("sdb", "8:16", size=1 << 20)
    output = b2ct("usb", "create", "torino", CONSENT, code=2)
    assert f"to write it later: b2ct usb write torino.img {link}" in output


@pytest.mark.parametrize(
    ("command", "name"), [(("usb", "image"), "torino.img"), (("iso", "build"), "torino.iso")]
)
def test_default_file_replaces_only_an_earlier_build(b2ct, command, name):
    assert b2ct(*command, "torino").endswith("b2ct up torino\n")
    assert "downloading" not in b2ct(*command, "torino")
    with Path(name).open("r+b") as file:
        file.write(b"mine")
    assert f"{name} exists" in b2ct(*command, "torino", code=2)
    Path(f"{name}.manifest.json").unlink()
    assert f"{name} exists" in b2ct(*command, "torino", code=2)
    assert Path(name).read_bytes().startswith(b"mine")


def test_medium_names_the_disks_that_it_may_erase(b2ct, site_file):
    site_file.write_text(SITE_TEXT.replace("serial: SN2", "serial: SN2, disk: {erase: anything}"))
    output = b2ct("iso", "build", "torino")
    assert "erases without asking everything on the disks of hv1 (erase: anything)" in output
    assert "uses only blank disks of front:" in output


def test_medium_tells_the_truth_about_kept_volumes_and_further_disks(b2ct, site_file):
    storage = """\
    disk: {rule: {min_size: 400GB, max_size: 1TB}, erase: anything}
    disks: {data: {rule: {min_size: 2TB}}}
    volumes:
      root: {size: 200GiB, mount: /}
      data: {size: rest, mount: /data, disk: data, keep: true}
"""
    site_file.write_text(re.sub(r"    disk: .*\n    volumes: .*\n", storage, SITE_TEXT))
    output = b2ct("iso", "build", "torino")
    assert "keeps the volumes with keep: true of front, hv1" in output
    assert "write erase: anything below disks.data: in" in output


def test_download_that_fails_its_checksum_builds_nothing(b2ct, web):
    web.put(f"/9/{ISO_NAME}", b"something else")
    assert "is not the expected file" in b2ct("iso", "build", "torino", code=2)
    assert not Path("torino.iso").exists()


def test_base_that_does_not_suit_the_nodes_is_not_downloaded(b2ct, site_file):
    shutil.copytree(SITE, site_file.parent, dirs_exist_ok=True)
    password = f"--vault-password-file={SITE / 'vault-password.example'}"
    output = b2ct("usb", "image", "torino", "node3", "--base=almalinux-9", password, code=2)
    assert "no chosen node is installed with AlmaLinux 9" in output
    assert "downloading" not in output
