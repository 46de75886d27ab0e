"""Package exclusions reach a kickstart, or are refused with the form that works."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import ProblemsError
from b2ct.load import load_site, load_site_to_install
from b2ct.render.debian.facts import packages
from b2ct.render.el.facts import FACTS
from b2ct.render.el.installation import package_lines
from tests.support.sites.package_sources import installer_texts, site_text_with


def write_site(folder: Path, release: str, entries: str) -> Path:
    text = site_text_with(release, "version: '7.4'", f"packages: [{entries}]")
    (folder / "site.yml").write_text(text)
    return folder


def test_kickstart_leaves_the_packages_out(tmp_path):
    entries = 'tmux, -plymouth, "-iwl*-firmware"'
    site = load_site_to_install(write_site(tmp_path, "almalinux-9", entries))
    lines = package_lines(FACTS[9], site, site.resolved["node1"])
    assert [line for line in lines if "plymouth" in line] == ["-plymouth"]
    assert "tmux" in lines
    assert all("-iwl*-firmware" in text for text in installer_texts(site, "node1"))


@pytest.mark.parametrize(
    ("release", "entries", "expected"),
    [
        ("almalinux-9", "-firewalld", "the nodes need firewalld; remove this exclusion"),
        ("almalinux-9", '"-Network*"', "the nodes need NetworkManager"),
        ("almalinux-9", "tmux, -tmux", "the nodes need tmux"),
        ("almalinux-9", "nano-", 'write "-nano"'),
        ("debian-13", "-nano", "install.script or site.playbooks, with: apt-get -y purge 'nano'"),
        ("debian-13", "nano-", "apt-get -y purge 'nano'"),
    ],
)
def test_exclusion_that_cannot_work_stops_only_installations(tmp_path, release, entries, expected):
    load_site(write_site(tmp_path, release, entries))
    with pytest.raises(ProblemsError) as error:
        load_site_to_install(tmp_path)
    (problem,) = error.value.problems
    assert expected in str(problem)


def test_exclusion_for_enterprise_linux_does_not_reach_debian(tmp_path):
    site = load_site_to_install(write_site(tmp_path, "debian-13", "{name: -nano, family: el}"))
    assert [name for name in packages(site, site.releases[0], ()) if "nano" in name] == []
