"""Hints for beginners: Debian 12's cloud image needs a serial port; a node as gateway needs NAT."""

from __future__ import annotations

import pytest

from tests.support.sites.site_texts import BASE, alter_site_text, notes_of, problems_of

DEBIAN_12_TEMPLATE = """\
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


def kernel_panic_notes(folder, text: str) -> list[str]:
    """Return the notes that warn of a guest kernel panic, for the base site plus ``text``."""
    return [note for note in notes_of(folder, BASE + text) if "panics" in note]


def test_enlarged_debian_12_disk_gets_note_whose_fix_clears_it(tmp_path):
    """Debian 12's cloud image panics if its disk is enlarged and it has no serial port.

    The note suggests a RAW attribute that adds one.
    """
    (note,) = kernel_panic_notes(tmp_path, DEBIAN_12_TEMPLATE)
    assert "templates.small.attributes.DISK[0].SIZE" in note
    remedy = note[note.index("RAW:") :]
    notes_after_fix = notes_of(tmp_path, f"{BASE}{DEBIAN_12_TEMPLATE}        {remedy}\n")
    assert [note for note in notes_after_fix if "panics" in note or "RAW" in note] == []


@pytest.mark.parametrize(("old", "new"), [("debian-12", "debian-13"), (", SIZE: 10240", "")])
def test_debian_13_or_unenlarged_disk_gets_no_panic_note(tmp_path, old, new):
    """Only Debian 12's cloud image with an enlarged disk panics without a serial port."""
    assert kernel_panic_notes(tmp_path, DEBIAN_12_TEMPLATE.replace(old, new)) == []


def test_debian_12_workers_get_panic_note_as_their_disk_is_enlarged(tmp_path):
    (note,) = kernel_panic_notes(
        tmp_path, DEBIAN_12_TEMPLATE.replace(", SIZE: 10240", "") + WORKERS
    )
    assert "workers.belle.image" in note


@pytest.mark.parametrize(
    ("addresses", "offers_nat"),
    [("service: 10.20.0.21, private: 10.30.0.1", True), ("service: 10.20.0.1", False)],
)
def test_node_with_gateway_address_is_offered_nat_on_private_network(
    tmp_path, addresses, offers_nat
):
    """A node may not have a gateway's address. On a private network, the hint suggests NAT."""
    text, _ = alter_site_text("10.30.0.0/16\n", "10.30.0.0/16\n      gateway: 10.30.0.1\n")
    (problem,) = problems_of(tmp_path, alter_site_text("service: 10.20.0.21", addresses, text)[0])
    assert "is the gateway" in problem
    assert ("nat: true" in problem) == offers_nat
