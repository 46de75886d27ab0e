"""Test the media that start the admin's own kickstart."""

from __future__ import annotations

import hashlib
import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from iso_builder.image import Image
from iso_builder.layouts import read_medium
from iso_builder.programs import run_program
from tests.support.doubles.vendor import SIGNED_ENTRY
from tests.support.doubles.vendor_fixtures import (
    isolated_environment,
    key_maker,
    vendor_key,
    vendor_site,
    web,
)
from tests.support.media.bases import cached_base
from tests.support.media.make_media import SITE
from tests.support.media.own_kickstart import OWN_KICKSTART

__all__ = ["isolated_environment", "key_maker", "vendor_key", "vendor_site", "web"]  # for pytest

pytestmark = pytest.mark.integration

#: Suits every release, and does not tell which one it installs.
ANY_RELEASE = OWN_KICKSTART.replace("almalinux/9/BaseOS/x86_64/os/", "tree/").replace(
    "--lock", "--iscrypted !"
)
#: Menu lines that start an entry without a keypress, in the three dialects.
COUNTDOWN = re.compile(r"^\s*(?:timeout [1-9]|(?:set )?timeout=\d)", re.MULTILINE)


@pytest.fixture(autouse=True)
def kickstart(vendor_site, tmp_path, monkeypatch):
    """Work in a folder with only own.ks; a local web server has the base almalinux-9."""
    vendor_site.publish(cached_base("el9").read_bytes())
    vendor_site.write(SIGNED_ENTRY.replace("vendor-9", "almalinux-9"))
    file = tmp_path / "work/own.ks"
    file.parent.mkdir()
    file.write_text(OWN_KICKSTART)
    monkeypatch.chdir(file.parent)
    return file


def b2ct(*arguments, code=0):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == code, result.output
    return result.output


def trusted(style):
    iso = cached_base(style)
    b2ct("base", "add", iso, "--sha256", hashlib.sha256(iso.read_bytes()).hexdigest())
    return iso


def iso_menus(iso):
    with Image(Path(iso)) as image:
        configs = read_medium(image).configs
    return [config.text for config in configs if "b2ct-kickstart" in config.text]


@pytest.mark.parametrize(
    ("command", "medium"), [("iso build", "own.iso"), ("usb image", "own.img")]
)
def test_medium_has_the_kickstart_unchanged_and_fetches_its_base(kickstart, command, medium):
    kickstart.write_bytes(f"# città\n{OWN_KICKSTART}".replace("\n", "\r\n").encode())
    digest = hashlib.sha256(kickstart.read_bytes()).hexdigest()
    output = b2ct(*command.split(), "--kickstart", "own.ks")
    assert "erases without asking everything on sda (clearpart)" in output
    assert "boot each server from" in output
    assert "b2ct up" not in output
    manifest = json.loads(Path(f"{medium}.manifest.json").read_text())
    assert manifest["kickstarts"] == {"/b2ct/ks.cfg": digest}
    assert (manifest["format"], manifest["release"]) == (1, "almalinux-9")
    report = b2ct(command.split()[0], "inspect", medium)
    assert f"/b2ct/ks.cfg: SHA256 {digest}" in report
    assert f"inst.ks=hd:LABEL={manifest['label']}:/b2ct/ks.cfg" in report
    b2ct(*command.split(), "--kickstart", "own.ks")  # it replaces its own output


@pytest.mark.parametrize("style", ["el6", "el7", "el8", "el9", "el10"])
def test_no_menu_of_an_iso_starts_the_kickstart_by_itself(kickstart, style):
    kickstart.write_text(ANY_RELEASE)
    base = trusted(style)
    b2ct("iso", "build", "--kickstart", "own.ks", "--base", base)
    b2ct("iso", "verify", "own.iso", "--base", base)
    assert json.loads(Path("own.iso.manifest.json").read_text())["release"] == style
    menus = iso_menus("own.iso")
    assert len(menus) >= 2
    assert not any(map(COUNTDOWN.search, menus))


@pytest.mark.parametrize("unattended", [False, True])
def test_usb_key_starts_by_itself_only_if_unattended(kickstart, unattended):
    kickstart.write_text(OWN_KICKSTART.replace("reboot", "poweroff"))
    output = b2ct("usb", "image", "--kickstart", "own.ks", *["--unattended"] * unattended)
    assert ("remove it before you switch the server on again" in output) == unattended
    for path in ("/syslinux/syslinux.cfg", "/EFI/BOOT/grub.cfg"):
        run_program(["mcopy", "-n", "-i", "own.img@@1M", f"::{path}", "menu"], {})
        assert bool(COUNTDOWN.search(Path("menu").read_text())) == unattended


def test_kickstart_is_validated_for_the_release_of_the_iso(kickstart):
    kickstart.write_text(f"install\n{ANY_RELEASE}")
    b2ct("iso", "build", "--kickstart", "own.ks", "--base", trusted("el7"))
    output = b2ct("iso", "build", "--kickstart", "own.ks", "--base", trusted("el10"), code=2)
    assert "own.ks:1: " in output


@pytest.mark.parametrize(
    "source",
    [
        "url --url=http://vault.centos.org/7.9.2009/os/x86_64/",
        "url --url=https://example.org/centos/8-stream/BaseOS/x86_64/os/",
        "url --url=https://example.org/rhel/8.10/BaseOS/x86_64/os/",
        "url --mirrorlist=https://mirrors.almalinux.org/mirrorlist/8/baseos",
        "#version=RHEL8\nurl --url=https://example.org/tree/",
    ],
)
def test_only_stored_iso_is_not_taken_for_another_release(kickstart, source):
    trusted("el9")
    kickstart.write_text(re.sub(r"url .*", source, OWN_KICKSTART))
    assert "--base" in b2ct("iso", "build", "--kickstart", "own.ks", code=2)


def test_named_base_outweighs_an_old_version_comment(kickstart):
    kickstart.write_text(f"#version=RHEL8\n{ANY_RELEASE}")
    b2ct("iso", "build", "--kickstart", "own.ks", "--base", "almalinux-9")


def test_problems_are_found_before_the_download(kickstart):
    kickstart.write_text(OWN_KICKSTART.replace("--lock", "hunter2"))
    output = b2ct("iso", "build", "--kickstart", "own.ks", code=2)
    assert "own.ks:7: the password of root stands here in plaintext" in output
    assert "downloading" not in output
    assert "hunter2" not in output
    assert list(Path().iterdir()) == [Path("own.ks")]


def test_site_only_chooses_the_base(kickstart):
    kickstart.write_text(ANY_RELEASE)
    output = b2ct("iso", "build", SITE, "node1", "--kickstart", "own.ks", "-o", "mine.iso")
    assert "only chose the base" in output
    assert json.loads(Path("mine.iso.manifest.json").read_text())["release"] == "almalinux-9"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("iso build --kickstart own.ks --base debian-13", "whose installer reads no kickstart"),
        ("usb image --kickstart own.ks --base debian-12-netboot", "reads no kickstart"),
        ("usb image --kickstart own.ks --release debian-13", "reads no kickstart"),
        ("iso build --kickstart own.ks --base rocky-8", "own.ks is for Enterprise Linux 9"),
        ("iso build --kickstart own.ks --base almalinux-9 --release rocky-10", "--release is for"),
        ("iso build --kickstart own.ks --base almalinux9", "almalinux-9"),
        ("iso build --kickstart any.ks", "name the installer: --base almalinux-9"),
        ("iso build --kickstart missing.ks", "cannot read missing.ks"),
        ("iso build --kickstart .", "cannot read ."),
        ("iso build --kickstart own.ks -o own.ks", "own.ks is the kickstart itself"),
        ("iso build ./boot.iso --kickstart own.ks", "write --base boot.iso"),
        ("iso build --kickstart own.ks --unattended", "own.ks:11: with --unattended"),
        ("usb image --kickstart own.ks --from image", "leave out --from image"),
        ("usb image", "Missing argument 'SITE', or the option --kickstart"),
        ("usb image torino --unattended", "--unattended needs --kickstart"),
    ],
)
def test_wrong_arguments_are_refused(kickstart, arguments, message):
    Path("any.ks").write_text(ANY_RELEASE)
    assert message in b2ct(*arguments.split(), code=2)
    assert kickstart.read_text() == OWN_KICKSTART
