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
    """Return the fingerprints of a keyring's primary keys."""
    found = []
    expected = False
    for line in _gpg(home, "--list-keys").stdout.decode("utf-8", "replace").splitlines():
        fields = line.split(":")
        if fields[0] == "fpr" and expected:
            found.append(fields[9])
        expected = fields[0] == "pub" or (expected and fields[0] != "fpr")
    return found


def extract(data: bytes, fingerprint: str) -> bytes:
    """Return only the key with this fingerprint (in upper case), ASCII-armoured.

    :raises KeyFileError: the file does not contain it as a primary key.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-gpg-") as folder:
        source = Path(folder, "source")
        result = Path(folder, "result")
        for home in (source, result):
            home.mkdir(mode=0o700)
        _gpg(source, "--import", data=data)
        found = _primary_keys(source)
        if not found:
            raise KeyFileError("it contains no OpenPGP public key that gpg can read")
        if fingerprint not in found:
            raise KeyFileError(
                f"it contains the key {', '.join(found)}, but {fingerprint} is expected: either the"
                " owner has a new key (compare it with their announcement, then correct the"
                " fingerprint), or another server answers"
            )
        key = _gpg(source, "--armor", "--export", fingerprint).stdout
        # gpg also exports a key that has this one as its subkey.
        _gpg(result, "--import", data=key)
        if _primary_keys(result) != [fingerprint]:
            raise KeyFileError(f"it contains the key {fingerprint} also as a subkey of another key")
    return key
