"""Extracts one OpenPGP public key from a file that may contain others.

gpg imports the key into a temporary keyring, checks its self-signatures and exports it: apt and rpm
then get exactly the key that was checked, however they would parse the vendor's file.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path


class KeyFileError(Exception):
    """The file does not contain the expected key, or gpg cannot read it."""


def _gpg(home: Path, *arguments: str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    """Run gpg in batch mode on the keyring in ``home``, with ``data`` as its input."""
    # Without these options, gpg's version and gpg.conf would change the exported file.
    options = ["--batch", "--no-options", "--no-autostart", "--no-emit-version", "--no-comments"]
    return subprocess.run(
        ["gpg", "--homedir", str(home), *options, "--with-colons", *arguments],
        input=data,
        capture_output=True,
        check=False,
        env={**os.environ, "LC_ALL": "C"},
    )


def _primary_keys(home: Path) -> list[str]:
    """Return the fingerprints of a keyring's primary keys.

    In gpg's colon format, that is the tenth field of the first ``fpr`` line after each ``pub``
    line. Later ``fpr`` lines belong to subkeys.
    """
    fingerprints = []
    awaits_fingerprint = False
    for line in _gpg(home, "--list-keys").stdout.decode("utf-8", "replace").splitlines():
        fields = line.split(":")
        if fields[0] == "fpr" and awaits_fingerprint:
            fingerprints.append(fields[9])
        awaits_fingerprint = fields[0] == "pub" or (awaits_fingerprint and fields[0] != "fpr")
    return fingerprints


def extract(data: bytes, fingerprint: str) -> bytes:
    """Return only the key with this fingerprint (in upper case), ASCII-armoured.

    :raises KeyFileError: the file does not contain it as a primary key.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-gpg-") as folder:
        source_home = Path(folder, "source")
        check_home = Path(folder, "result")
        for home in (source_home, check_home):
            home.mkdir(mode=0o700)
        _gpg(source_home, "--import", data=data)
        fingerprints = _primary_keys(source_home)
        if not fingerprints:
            raise KeyFileError("it contains no OpenPGP public key that gpg can read")
        if fingerprint not in fingerprints:
            raise KeyFileError(
                f"it contains the key {', '.join(fingerprints)}, but {fingerprint} is expected:"
                " either the owner has a new key (compare it with their announcement, then"
                " correct the fingerprint), or another server answers"
            )
        key = _gpg(source_home, "--armor", "--export", fingerprint).stdout
        # Check the export: gpg also exports any other key that has this key as a subkey.
        _gpg(check_home, "--import", data=key)
        if _primary_keys(check_home) != [fingerprint]:
            raise KeyFileError(f"it contains the key {fingerprint} also as a subkey of another key")
    return key
