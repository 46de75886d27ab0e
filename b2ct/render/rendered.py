"""A rendered kickstart or preseed, and the source of the password hashes in it."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from typing import Protocol

from b2ct.model import Kind, Release


class Hashes(Protocol):
    """The source of password hashes; plaintext passwords are never needed."""

    def hashed(self, account: str) -> str | None:
        """Return the sha512-crypt hash of an account's password, None if it has none."""

    def bootloader_hash(self) -> str | None:
        """Return GRUB's PBKDF2 hash of the boot loader's password, None if it has none."""


@dataclass(frozen=True)
class Rendered:
    """One kickstart or preseed.

    ``name`` is the node's name. For a file that serves the whole site it is the site's name, and
    ``kind`` is None. ``path`` is the file name (``control1.ks``, ``node3.preseed``). ``sha256`` is
    the digest of the UTF-8 text.
    """

    name: str
    kind: Kind | None
    release: Release
    path: str
    text: str
    sha256: str = field(init=False)

    def __post_init__(self) -> None:
        digest = hashlib.sha256(self.text.encode()).hexdigest()
        object.__setattr__(self, "sha256", digest)
