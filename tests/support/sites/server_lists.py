"""Lists of servers, as CSV text and as an Excel workbook."""

from __future__ import annotations

import io
from typing import Any

import openpyxl

SITE = """\
plugin: b2ct.cloud.site
site:
  name: first
  domain: cloud.example.org
  label: FIRST
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a
  dns: {servers: [192.0.2.53]}
  time_servers: [ntp.example.org]
networks:
  service:
    purpose: service
    ipv4: {subnet: 10.20.0.0/24, gateway: 10.20.0.1}
install: {release: debian-12}
hardware:
  server:
    nics: [eno1, eno2]
    attach:
      service: {device: eno1}
    disk:
      rule: {type: any, min_size: 100GB}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}
nodes:
  control1:
    roles: [control]
    hardware: server
    macs: {eno1: "52:54:00:20:00:11"}
    addresses: {service: 10.20.0.11}
  node1:
    roles: [hypervisor]
    hardware: server
    macs: {eno1: "52:54:00:20:00:21"}
    addresses: {service: 10.20.0.21}
"""

MAC_A, MAC_B, MAC_C, MAC_D = (
    f"52:54:00:20:01:{last_octet}" for last_octet in ("4a", "4b", "5a", "5b")
)

CSV_HEADER = "node,serial,rack,eno1,eno2\n"
SERVERS_CSV = f"{CSV_HEADER}node4,CZ4,München,{MAC_A},{MAC_B}\nnode5,CZ5,R3,{MAC_C},{MAC_D}\n"
ROWS = [line.split(",") for line in SERVERS_CSV.splitlines()]


def workbook(
    *merged_ranges: str, number_formats: dict[str, str] | None = None, **sheets: list[Any]
) -> bytes:
    """Return an .xlsx file with the rows of each sheet; a sheet named ``hidden`` is hidden.

    Each keyword names a sheet. ``merged_ranges``, such as ``A1:B1``, and ``number_formats``, by
    cell, apply to every sheet.
    """
    book = openpyxl.Workbook()
    book.remove(book.active)
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        sheet.sheet_state = "hidden" if title == "hidden" else "visible"
        for row in rows:
            sheet.append(row)
        for cells in merged_ranges:
            sheet.merge_cells(cells)
        for cell, number_format in (number_formats or {}).items():
            sheet[cell].number_format = number_format
    content = io.BytesIO()
    book.save(content)
    return content.getvalue()
