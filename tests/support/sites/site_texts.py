"""A small valid site.yml, which tables of invalid cases alter.

Each case replaces a piece of the text. ``#!`` in the replacement marks the line whose number the
reported problem must have.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.errors import ProblemsError
from b2ct.load import read_site

SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada"

#: The part of site.yml that precedes ``networks``, shared by the test sites.
HEAD = f"""\
plugin: b2ct.cloud.site
site:
  name: unit
  domain: example.org
  label: UNIT
  timezone: Europe/Rome
  keyboard: it
  language: en_US.UTF-8
  admins:
    - name: ada
      ssh_keys: [{SSH_KEY}]
  dns: {{servers: [192.0.2.53]}}
  time_servers: [ntp.example.org]
"""
BASE = f"""\
{HEAD}networks:
  service:
    purpose: service
    ipv4:
      subnet: 10.20.0.0/24
      gateway: 10.20.0.1
    service_addresses: {{control: 10.20.0.5}}
  private:
    purpose: private
    vlan: 30
    ipv4:
      subnet: 10.30.0.0/16
      vm_ranges:
        - {{first: 10.30.1.0, last: 10.30.250.255}}
install:
  release: almalinux-9
hardware:
  box:
    bonds:
      bond0: {{members: [ens1f0, ens1f1], mode: active-backup}}
    attach:
      service: {{device: eno1}}
      private: {{device: bond0, bridge: br-private}}
    disk:
      rule: {{type: nvme, min_size: 900GB}}
      size: 960GB
    volumes:
      root: {{size: 40GiB, mount: /}}
      swap: {{purpose: swap, size: 8GiB}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one}}
nodes:
  control1:
    roles: [control]
    hardware: box
    serial: SN0001
    macs: {{eno1: "52:54:00:20:00:11", ens1f0: "52:54:00:20:00:12", ens1f1: "52:54:00:20:00:13"}}
    addresses: {{service: 10.20.0.11}}
  node1:
    roles: [hypervisor]
    hardware: box
    serial: SN0002
    macs: {{eno1: "52:54:00:20:01:11", ens1f0: "52:54:00:20:01:12", ens1f1: "52:54:00:20:01:13"}}
    addresses: {{service: 10.20.0.21}}
"""


@dataclass(frozen=True)
class InvalidCase:
    """An invalid site: ``old`` is replaced by ``new``; ``message`` is the exact error and hint."""

    name: str
    old: str
    new: str
    message: str


def alter_site_text(old: str, new: str, text: str = BASE) -> tuple[str, int]:
    """Replace the only occurrence of ``old`` in a site's text; return ``(text, line number)``.

    The line is the one that ``new`` marks with ``#!``, at which b2ct must report the problem. It is
    0 if there is no mark.
    """
    assert text.count(old) == 1, f"{old!r} occurs {text.count(old)} times"
    altered_text = text.replace(old, new)
    lines = altered_text.splitlines(keepends=True)
    marked_line = next(
        (line_number for line_number, line_text in enumerate(lines, 1) if "#!" in line_text), 0
    )
    return altered_text, marked_line


def problems_of(folder: Path, text: str) -> list[str]:
    """Load an invalid site text from a folder; return its problems without the file's path."""
    file = folder / "site.yml"
    file.write_text(text)
    with pytest.raises(ProblemsError) as caught:
        read_site(file)
    return [str(problem).removeprefix(f"{file}:") for problem in caught.value.problems]


def notes_of(folder: Path, text: str) -> list[str]:
    """Load a valid site text from a folder; return its advisory notes without the file's path.

    The note about a missing ``opennebula.version`` is omitted, since many tests add that section to
    BASE.
    """
    file = folder / "site.yml"
    file.write_text(text)
    all_notes = [str(note).removeprefix(f"{file}:") for note in read_site(file).notes]
    return [note for note in all_notes if "opennebula.version: it is not set" not in note]
