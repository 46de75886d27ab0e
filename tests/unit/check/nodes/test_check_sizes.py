"""A size without a unit gets the hint that fits its setting, and never silently means bytes."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import ProblemsError
from b2ct.load import load_site, load_site_to_install, read_site
from tests.support.sites.package_sources import site_text_with

NODE = """\
  node9:
    roles: [hypervisor]
    serial: SN9
    nics: [eno1]
    attach: {service: {device: eno1}}
    addresses: {service: 10.20.0.99}
    disk: {rule: {min_size: %s}}
    volumes: {root: {size: 20GiB, mount: /}, data: {size: %s, mount: /srv}}
"""


def write_site(folder: Path, disk: str, volume: str) -> Path:
    text = site_text_with("debian-13", "version: '7.4'", nodes=NODE % (disk, volume))
    (folder / "site.yml").write_text(text)
    return folder


@pytest.mark.parametrize(
    ("disk", "volume", "expected"),
    [
        ("480", "1GiB", "480GB"),
        ("1920", "1GiB", "1920GB"),
        ("1.92", "1GiB", "1.92TB"),
        ("480GB", "768", "768GiB or 768MiB"),
        ("480GB", "8192", "8192MiB"),
        ("480GB", "100%FREE", "write rest"),
        ("480GB", "100%", "write rest"),
        ("480GB", "grow", "write rest"),
        ("480GB", "-1", "write rest"),
        ("480GB", "1800000", "read as bytes; write 1800000MiB"),
        ("480GB", "'1800000'", "read as bytes; write 1800000MiB"),
    ],
)
def test_size_without_a_unit_is_refused_with_the_working_form(tmp_path, disk, volume, expected):
    with pytest.raises(ProblemsError) as error:
        load_site_to_install(write_site(tmp_path, disk, volume))
    (problem,) = error.value.problems
    assert expected in str(problem)


def test_running_site_with_a_tiny_volume_still_opens(tmp_path):
    load_site(write_site(tmp_path, "480GB", "1800000"))


def test_plausible_number_of_bytes_gets_a_note(tmp_path):
    load_site_to_install(write_site(tmp_path, "480103981056", "1GiB"))
    assert any("read as bytes" in note.message for note in read_site(tmp_path).notes)
