"""A fake OpenPGP public key for the tests of a worker's kickstart file."""

from __future__ import annotations

KEY = b"-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n"
