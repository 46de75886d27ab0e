"""A URL to which b2ct appends a path is refused unless it names the archive's top folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import Fault, ProblemsError
from b2ct.load import read_site
from b2ct.model import RELEASES
from tests.support.sites.package_sources import site_text_with

SERVER = "https://m.example.org"


def fault_hints(folder: Path, text: str, setting: str) -> list[str]:
    (folder / "site.yml").write_text(text)
    faults = (note for note in read_site(folder).notes if isinstance(note, Fault))
    return [fault.hint for fault in faults if fault.message.startswith(setting)]


def mirror_hints(folder: Path, release: str, settings: str) -> list[str]:
    install = f"allow_legacy: true\n  mirrors: {{{release}: {{{settings}}}}}"
    return fault_hints(folder, site_text_with(release, "version: '7.4'", install), "install.mirr")


@pytest.mark.parametrize(
    ("release", "path", "top"),
    [
        ("almalinux-9", "/alma/9/BaseOS/x86_64/os/", "/alma/9"),
        ("almalinux-9", "/alma/9/AppStream", "/alma/9"),
        ("almalinux-9", "/alma/$releasever/BaseOS/$basearch/os", "/alma/9"),
        ("almalinux-9", "/alma/$releasever", "/alma/9"),
        ("almalinux-9", "/alma/9/isos/x86_64/boot.iso", "/alma/9"),
        ("rocky-9", "/rocky/9/BaseOS/x86_64/kickstart/repodata/repomd.xml", "/rocky/9"),
        ("centos-stream-9", "/$stream/BaseOS/x86_64/os/images/install.img", "/9-stream"),
        ("centos-7", "/7.9.2009/os/x86_64", "/7.9.2009"),
        ("debian-13", "/debian/dists/trixie", "/debian"),
        ("debian-13", "/debian/dists/", "/debian"),
        ("debian-13", "/debian/dists/stable/main/installer-amd64/current", "/debian"),
        ("debian-12", "/debian/pool/main", "/debian"),
    ],
)
def test_path_inside_a_mirror_is_refused_with_the_top_folder(tmp_path, release, path, top):
    (hint,) = mirror_hints(tmp_path, release, f"url: '{SERVER}{path}'")
    assert hint.startswith(f"write {SERVER}{top}, ")
    assert mirror_hints(tmp_path, release, f"url: '{SERVER}{top}'") == []


@pytest.mark.parametrize(
    ("release", "path"),
    [
        ("almalinux-9", "/mirrorlist/9/baseos"),
        ("centos-stream-9", "/metalink?repo=baseos"),
        ("rocky-9", "/rocky/8.10"),
        ("rocky-9", "/$contentdir/$releasever"),
        ("debian-13", "/debian-cd/current/amd64/iso-cd"),
        ("debian-13", "/netinst.iso"),
    ],
)
def test_url_without_a_top_folder_is_refused_with_an_example(tmp_path, release, path):
    (hint,) = mirror_hints(tmp_path, release, f"url: '{SERVER}{path}'")
    assert RELEASES[release].url in hint


@pytest.mark.parametrize(
    ("release", "path"),
    [
        ("debian-13", "/pool/dists/debian"),
        ("almalinux-9", "/os/alma/9"),
        ("almalinux-9", "/baseos/almalinux/9"),
    ],
)
def test_folder_above_the_mirror_may_have_any_name(tmp_path, release, path):
    assert mirror_hints(tmp_path, release, f"url: '{SERVER}{path}'") == []


@pytest.mark.parametrize("date", ["2026-11-01", "20261101"])
def test_date_of_a_snapshot_is_not_taken_for_a_release(tmp_path, date):
    assert mirror_hints(tmp_path, "almalinux-9", f"url: '{SERVER}/almalinux/{date}'") == []


def test_mirror_of_security_updates_is_checked(tmp_path):
    settings = f"url: '{SERVER}/debian', security: '{SERVER}/security/dists/trixie-security'"
    (hint,) = mirror_hints(tmp_path, "debian-13", settings)
    assert hint.startswith(f"write {SERVER}/security, ")


@pytest.mark.parametrize(
    ("setting", "path"),
    [("opennebula.repository", "/7.4/Debian/13"), ("cvmfs.package_repository", "/apt")],
)
def test_repository_of_a_service_is_checked(tmp_path, setting, path):
    section, _, key = setting.partition(".")
    text = site_text_with("debian-13", "").removesuffix("opennebula: {}\n")
    text += f"{section}: {{{key}: '{SERVER}/repo{path}'}}\n"
    assert fault_hints(tmp_path, text, setting) == [f"write {SERVER}/repo"]


def test_mirror_without_the_releases_folder_gets_a_note(tmp_path):
    assert mirror_hints(tmp_path, "rocky-9", f"url: '{SERVER}/rocky'") == []
    assert any("does not append the release" in note.message for note in read_site(tmp_path).notes)


@pytest.mark.parametrize("variable", ["${releasever}", "{major}"])
def test_variable_in_braces_is_named(tmp_path, variable):
    with pytest.raises(ProblemsError) as error:
        mirror_hints(tmp_path, "rocky-9", f"url: '{SERVER}/rocky/{variable}'")
    assert f"nothing replaces {variable} in" in str(error.value.problems[0])
