"""Time zones, keyboards and languages that a release lacks are found on any workstation."""

from __future__ import annotations

import os
import subprocess
import zoneinfo
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.check.nodes.time_zones import current_time_zone
from b2ct.cli import main
from b2ct.errors import ProblemsError
from b2ct.image.recipe import system_recipe
from b2ct.load import load_site, load_site_to_install
from b2ct.new.defaults import read_defaults
from tests.support.project.page_layout import ROOT
from tests.support.sites.package_sources import installer_texts, site_text_with


def write_site(folder: Path, release: str, setting: str) -> Path:
    """Write a site of a release with one more line in the section ``site``."""
    consent = "allow_legacy: true" if release == "centos-7" else ""
    lines = site_text_with(release, "version: '7.4'", consent).splitlines()
    lines = [line for line in lines if not line.startswith(f"  {setting.partition(':')[0]}:")]
    lines.insert(lines.index("site:") + 1, f"  {setting}")
    (folder / "site.yml").write_text("\n".join(lines))
    return folder


@pytest.mark.parametrize(
    ("release", "setting", "hint"),
    [
        ("debian-13", "timezone: US/Eastern", "write America/New_York"),
        ("debian-13", "timezone: Asia/Calcutta", "write Asia/Kolkata"),
        ("debian-13", "timezone: Europe/Kiev", "write Europe/Kyiv"),
        ("debian-13", "timezone: Iceland", "write Atlantic/Reykjavik"),
        ("debian-13", "timezone: EST5EDT", "write America/New_York"),
        ("almalinux-9", "timezone: Japan", "write Asia/Tokyo"),
        ("centos-7", "timezone: Europe/Kyiv", "write Europe/Kiev"),
        ("debian-13", "keyboard: it-intl", "write it"),
        ("almalinux-9", "keyboard: us-colemak_dh", "write us"),
        ("almalinux-9", "language: rif_MA.UTF-8", "write another, such as en_US.UTF-8"),
    ],
)
def test_value_that_the_release_lacks_stops_only_installations(tmp_path, release, setting, hint):
    load_site(write_site(tmp_path, release, setting))
    with pytest.raises(ProblemsError) as error:
        load_site_to_install(tmp_path)
    assert [problem.hint for problem in error.value.problems] == [hint]


@pytest.mark.parametrize(
    ("release", "setting"),
    [
        ("debian-12", "timezone: Asia/Calcutta"),
        ("debian-13", "timezone: UTC"),
        ("debian-13", "timezone: Etc/GMT-3"),
        ("debian-13", "timezone: Europe/Oslo"),
        ("almalinux-9", "timezone: US/Eastern"),
        ("centos-7", "timezone: Europe/Kiev"),
        ("debian-12", "keyboard: it-intl"),
        ("debian-13", "language: rif_MA.UTF-8"),
    ],
)
def test_value_that_the_release_has_is_accepted(tmp_path, release, setting):
    load_site_to_install(write_site(tmp_path, release, setting))


@pytest.mark.parametrize("name", ["localtime", "posixrules", "right/UTC", "Factory"])
def test_other_file_in_the_workstations_database_is_no_time_zone(name):
    assert current_time_zone(name) is None


def test_every_old_name_leads_to_a_current_one():
    successors = set(map(current_time_zone, zoneinfo.available_timezones())) - {None}
    assert {name for name in successors if current_time_zone(name) != name} == set()


def test_new_suggests_the_current_name_of_the_workstations_zone(tmp_path):
    (tmp_path / "localtime").symlink_to("/usr/share/zoneinfo/Asia/Calcutta")
    assert read_defaults(tmp_path, tmp_path).timezone == "Asia/Kolkata"


@pytest.mark.parametrize("command", [["kickstart", ".", "node1"], ["image", "build", "."]])
def test_command_that_prepares_an_installation_refuses_the_value(tmp_path, monkeypatch, command):
    monkeypatch.chdir(write_site(tmp_path, "debian-13", "timezone: US/Eastern"))
    result = CliRunner().invoke(main, command)
    assert (result.exit_code, "write America/New_York" in result.output) == (2, True)


@pytest.mark.parametrize(
    ("keyboard", "settings"),
    [
        ("ru", ("us,ru", "", "grp:alt_shift_toggle")),
        ("bg-phonetic", ("us,bg", ",phonetic", "grp:alt_shift_toggle")),
        ("us-rus", ("us,us", ",rus", "grp:alt_shift_toggle")),
        ("rs-latin", ("rs", "latin", "")),
    ],
)
def test_debians_console_has_latin_letters(tmp_path, keyboard, settings):
    site = load_site(write_site(tmp_path, "debian-13", f"keyboard: {keyboard}"))
    for text in installer_texts(site, "node1"):
        for name, value in zip(("LAYOUT", "VARIANT", "OPTIONS"), settings, strict=True):
            assert f'XKB{name}="{value}"' in text
    assert system_recipe(site, site.releases[0], services=False).keyboard == settings


@pytest.mark.parametrize(
    ("keyboard", "expected"),
    [
        ("ua", 'XKBLAYOUT="us,ua" XKBVARIANT="" XKBOPTIONS="grp:alt_shift_toggle"'),
        ("de-nodeadkeys", 'XKBLAYOUT="de" XKBVARIANT="nodeadkeys" XKBOPTIONS=""'),
    ],
)
def test_hook_of_the_image_writes_the_keyboard(tmp_path, keyboard, expected):
    """Run the hook as mmdebstrap does, until it computes the keymap. Its chroot does nothing."""
    site = load_site(write_site(tmp_path, "debian-13", f"keyboard: {keyboard}"))
    argv = system_recipe(site, site.releases[0], services=False).command(tmp_path, tmp_path)
    (hook,) = (word.partition("=")[2] for word in argv if "finish.sh" in word)
    script = (ROOT / "b2ct/image/hooks/finish.sh").read_text().partition("inside setupcon")[0]
    (tmp_path / "finish.sh").write_text(script)
    (tmp_path / "chroot").symlink_to("/bin/true")
    settings = tmp_path / "etc/default/keyboard"
    settings.parent.mkdir(parents=True)
    settings.write_text('XKBLAYOUT="us"\nXKBVARIANT=""\nXKBOPTIONS=""\n')
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "SOURCE_DATE_EPOCH": "0"}
    subprocess.run(["sh", "-c", hook, "sh", tmp_path], env=environment, check=True)
    assert settings.read_text().split() == expected.split()


@pytest.mark.parametrize(
    ("keyboard", "keymap"),
    [("ru-phonetic", "ru"), ("ua", "ua-utf"), ("bg", "bg_bds-utf8"), ("ara", "us"), ("gb", "gb")],
)
def test_enterprise_linux_gets_a_keymap_that_it_has(tmp_path, keyboard, keymap):
    site = load_site(write_site(tmp_path, "almalinux-9", f"keyboard: {keyboard}"))
    for text in installer_texts(site, "node1"):
        assert f"keyboard --vckeymap={keymap}" in text.splitlines()


@pytest.mark.parametrize(
    ("keyboard", "hint"),
    [
        ("us,ru", "write ru: b2ct adds us"),
        ("ua-utf", "did you mean 'ua'?"),
        ("de-latin1", "did you mean 'de'?"),
        ("sv-latin1", "did you mean 'se'?"),
    ],
)
def test_hint_names_the_keyboard_for_another_programs_spelling(tmp_path, keyboard, hint):
    with pytest.raises(ProblemsError) as error:
        load_site(write_site(tmp_path, "debian-13", f"keyboard: {keyboard}"))
    assert hint in str(error.value.problems[0])
