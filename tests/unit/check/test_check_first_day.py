"""Debian 12's cloud image needs a serial port; a node that wants to be a router learns of nat."""

from __future__ import annotations

import pytest

from tests.support.sites.site_texts import BASE, alter_site_text, notes_of, problems_of

CLOUD = """\
opennebula:
  images: {os: {cloud_image: debian-12-cloud}}
  templates:
    small:
      attributes:
        CPU: 1
        MEMORY: 1024
        DISK: [{IMAGE: os, SIZE: 10240}]
"""
WORKERS = """\
workers:
  belle:
    {organisation: belle, image: os, number: 2, network: private,
     size: {cpu: 1, memory: 2GiB, disk: 20GiB}}
"""


def panics(folder, text: str) -> list[str]:
    return [note for note in notes_of(folder, BASE + text) if "panics" in note]


def test_an_enlarged_debian_12_needs_a_serial_port_and_the_hint_gives_one(tmp_path):
    (note,) = panics(tmp_path, CLOUD)
    assert "templates.small.attributes.DISK[0].SIZE" in note
    remedy = note[note.index("RAW:") :]
    after = notes_of(tmp_path, f"{BASE}{CLOUD}        {remedy}\n")
    assert [note for note in after if "panics" in note or "RAW" in note] == []


@pytest.mark.parametrize(("old", "new"), [("debian-12", "debian-13"), (", SIZE: 10240", "")])
def test_other_disks_boot(tmp_path, old, new):
    assert panics(tmp_path, CLOUD.replace(old, new)) == []


def test_workers_enlarge_their_disks(tmp_path):
    (note,) = panics(tmp_path, CLOUD.replace(", SIZE: 10240", "") + WORKERS)
    assert "workers.belle.image" in note


@pytest.mark.parametrize(
    ("addresses", "offers_nat"),
    [("service: 10.20.0.21, private: 10.30.0.1", True), ("service: 10.20.0.1", False)],
)
def test_a_node_with_the_address_of_the_gateway(tmp_path, addresses, offers_nat):
    text, _ = alter_site_text("10.30.0.0/16\n", "10.30.0.0/16\n      gateway: 10.30.0.1\n")
    (problem,) = problems_of(tmp_path, alter_site_text("service: 10.20.0.21", addresses, text)[0])
    assert "is the gateway" in problem
    assert ("nat: true" in problem) == offers_nat
