"""A distribution's download site on loopback: ISO, signed checksums, key and catalogue entry."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from pathlib import Path

from b2ct.downloads.catalogue import Catalogue, load_catalogue
from tests.support.doubles.web_server import WebServer
from tests.support.keys import Key, KeyMaker

ISO = bytes(range(256)) * 1200 + b"the end"
ISO_NAME = "Vendor-9-boot.iso"


def sha256_hex(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def bsd_checksums(**files: bytes) -> bytes:
    """Return a BSD-style SHA256 checksum file for the given file names and contents."""
    lines = [
        f"# {name}: {len(data)} bytes\nSHA256 ({name}) = {sha256_hex(data)}\n"
        for name, data in files.items()
    ]
    return "".join(lines).encode()


@dataclass
class VendorSite:
    """A download site on the loopback web server, with the catalogue entry ``vendor-9``."""

    web: WebServer
    maker: KeyMaker
    key: Key
    catalogue_file: Path

    def publish(
        self,
        iso: bytes = ISO,
        name: str = ISO_NAME,
        *,
        folder: str = "/9/",
        clock: str | None = None,
    ) -> None:
        """Serve the ISO, its checksum file signed at the time ``clock``, and the public key."""
        self.web.put(folder + name, iso)
        checksums = bsd_checksums(**{name: iso})
        self.web.put(folder + "CHECKSUM", self.maker.clearsign(self.key, checksums, clock=clock))
        self.web.put("/KEY", self.key.public)

    def write(self, text: str) -> Catalogue:
        """Write the catalogue file with %URL% and %FPR% filled in; return the loaded catalogue."""
        text = text.replace("%URL%", self.web.url).replace("%FPR%", self.key.fingerprint)
        self.catalogue_file.write_text(text)
        return load_catalogue()


SIGNED_ENTRY = """
- id: vendor-9
  title: Vendor 9
  addresses: ["%URL%/9/"]
  file: Vendor-9-boot.iso
  checksums: CHECKSUM
  signature: inline
  key: {address: "%URL%/KEY", fingerprint: %FPR%}
"""
