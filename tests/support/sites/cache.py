"""A site with a cache."""

from __future__ import annotations

from tests.support.sites.site_texts import BASE

#: A cache node with a volume of its own for squid.
CACHE = """\
  cache1:
    roles: [cache]
    release: debian-12
    macs: {eno1: "52:54:00:20:02:11"}
    attach: {service: {device: eno1}}
    disk: {serial: S4EV, size: 240GB}
    volumes:
      root: {size: 20GiB, mount: /}
      cache: {purpose: data, size: 100GiB, mount: /var/spool/squid}
    addresses: {service: 10.20.0.31}
"""
SITE = BASE + CACHE
#: Where the sections are put in.
HERE = "hardware:\n  box:"


def section(text: str) -> str:
    return f"{text}\n{HERE}"
