"""A site with a cache."""

from __future__ import annotations

from tests.support.sites.site_texts import BASE

#: A cache node with a dedicated volume for Squid.
CACHE_NODE = """\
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
SITE = BASE + CACHE_NODE
#: The text in the site before which tests insert their sections.
INSERTION_POINT = "hardware:\n  box:"


def with_insertion_point(text: str) -> str:
    """Return the text that replaces ``INSERTION_POINT`` to insert a section before it."""
    return f"{text}\n{INSERTION_POINT}"
