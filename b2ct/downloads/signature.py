"""Verify OpenPGP signatures with gpgv, against a single key known by its fingerprint.

The user's own keyring and trust settings are not used: a temporary keyring holds only the key from
the distribution's key file. gpgv exits with 0 for a signature by an expired key, so its status
lines decide, not its exit code (GnuPG, doc/DETAILS).
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from b2ct.errors import B2ctError

_TIMEOUT_S = 60


class SignatureError(B2ctError):
    """The signature is missing, wrong, or made with another key."""


@dataclass(frozen=True)
class SignedText:
    """A text with a valid signature, and the signature's time."""

    content: bytes
    signed_at: datetime


def _run(argv: list[str]) -> subprocess.CompletedProcess[bytes]:
    """Run gpg or gpgv and capture its output; raise B2ctError if it is missing or times out."""
    try:
        return subprocess.run(
            argv, capture_output=True, check=False, timeout=_TIMEOUT_S, stdin=subprocess.DEVNULL
        )
    except FileNotFoundError as error:
        raise B2ctError(
            f"the program {argv[0]} is missing", "install it: apt install gpg gpgv"
        ) from error
    except subprocess.TimeoutExpired as error:
        raise B2ctError(f"{argv[0]} did not end within {_TIMEOUT_S} s") from error


def _primary_fingerprints(listing: bytes) -> list[str]:
    """Return the primary fingerprints of ``gpg --with-colons`` output."""
    fingerprints: list[str] = []
    in_primary_key = False
    for line in listing.decode("utf-8", "replace").splitlines():
        fields = line.split(":")
        if fields[0] == "pub":
            in_primary_key = True
        elif fields[0] == "fpr" and in_primary_key:
            fingerprints.append(fields[9])
            in_primary_key = False
    return fingerprints


def extract_key(key_file: bytes, fingerprint: str, origin: str, *, armoured: bool = False) -> bytes:
    """Extract the key with this fingerprint from a key file, as a binary keyring.

    With ``armoured``, the result is ASCII-armoured instead. A key file may hold several keys
    (AlmaLinux 8's has an expired one, too); the others are left out. ``origin`` names the file in
    messages.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-gpg-") as home:
        key_path = Path(home) / "key-file"
        key_path.write_bytes(key_file)
        gpg = ["gpg", "--homedir", home, "--batch", "--no-options", "--no-autostart", "--quiet"]
        file_fingerprints = _primary_fingerprints(
            _run([*gpg, "--with-colons", "--show-keys", str(key_path)]).stdout
        )
        if not file_fingerprints:
            raise SignatureError(
                f"{origin} is not an OpenPGP public key",
                "a proxy or a moved page may have answered; get the distribution's key "
                "and give --key",
            )
        if fingerprint not in file_fingerprints:
            raise SignatureError(
                f"{origin} holds the key {', '.join(file_fingerprints)}, but {fingerprint}"
                " is expected",
                "do not use this file before the distribution has explained the new key",
            )
        _run([*gpg, "--import", str(key_path)])
        key = _run([*gpg, *["--armor"] * armoured, "--export", fingerprint]).stdout
    if not key:
        raise SignatureError(f"gpg cannot read the key {fingerprint} of {origin}")
    return key


def verify(
    document: bytes,
    signature: bytes | None,
    keyring: bytes,
    fingerprint: str,
    *,
    accept_expired: bool = False,
    origin: str = "the list of checksums",
) -> SignedText:
    """Verify a document that is clear-signed (``signature`` is None) or has a detached signature.

    ``keyring`` is a binary keyring; the primary key that signed must be ``fingerprint``.
    ``accept_expired`` accepts a key that expired after the signature was made. Returns only the
    signed content: text around a clear-signed document is not signed.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-gpg-") as home:
        folder = Path(home)
        (folder / "keyring.gpg").write_bytes(keyring)
        (folder / "document").write_bytes(document)
        argv = ["gpgv", "--homedir", home, "--status-fd", "1", "--keyring", f"{home}/keyring.gpg"]
        if signature is None:
            argv += ["--output", f"{home}/content", "--", f"{home}/document"]
        else:
            (folder / "signature").write_bytes(signature)
            argv += ["--", f"{home}/signature", f"{home}/document"]
        status = _run(argv).stdout.decode("utf-8", "replace")
        signed_at = _signing_time(status, fingerprint, accept_expired=accept_expired, origin=origin)
        content = document if signature is not None else (folder / "content").read_bytes()
    return SignedText(content, signed_at)


def _signing_time(status: str, fingerprint: str, *, accept_expired: bool, origin: str) -> datetime:
    """Return when this primary key signed; raise SignatureError unless it validly did.

    ``status`` is gpgv's ``--status-fd`` output, which must be read because gpgv exits with 0 even
    for an expired key. ``accept_expired`` accepts a key that expired after it signed.
    """
    lines = [match[1].split() for match in re.finditer(r"^\[GNUPG:\] (.*)$", status, re.MULTILINE)]
    keywords = {line[0] for line in lines}
    hint = "do not use this file; try another mirror, and tell the distribution if it stays so"
    if "BADSIG" in keywords:
        raise SignatureError(f"the signature on {origin} is wrong: it was changed", hint)
    if "REVKEYSIG" in keywords:
        raise SignatureError(f"{origin} is signed by a revoked key", hint)
    if "EXPSIG" in keywords:
        raise SignatureError(f"the signature on {origin} has expired", hint)
    # VALIDSIG has the fingerprint, date, timestamp, …, and last the primary key's fingerprint.
    signing_times = [
        int(line[3]) for line in lines if line[0] == "VALIDSIG" and line[-1] == fingerprint
    ]
    if not signing_times:
        # ERRSIG ends with the signer's fingerprint if gpgv knows it; otherwise use its key ID.
        errors = [line for line in lines if line[0] == "ERRSIG"]
        signers = sorted({line[-1] if len(line[-1]) == 40 else line[1] for line in errors})
        if signers:
            raise SignatureError(
                f"{origin} is signed by {', '.join(signers)}, but {fingerprint} is expected", hint
            )
        raise SignatureError(f"{origin} has no signature that gpgv understands", hint)
    signed_at = datetime.fromtimestamp(signing_times[0], UTC)
    if "GOODSIG" in keywords:
        return signed_at
    if "EXPKEYSIG" not in keywords:
        raise SignatureError(f"gpgv does not accept the signature on {origin}", hint)
    expires_at = max((int(line[1]) for line in lines if line[0] == "KEYEXPIRED"), default=0)
    if accept_expired and signing_times[0] < expires_at:
        return signed_at
    expiry_date = datetime.fromtimestamp(expires_at, UTC).date()
    raise SignatureError(
        f"the key {fingerprint} that signed {origin} expired on {expiry_date}",
        "the distribution has a new key, or a newer b2ct knows it; otherwise give --sha256",
    )
