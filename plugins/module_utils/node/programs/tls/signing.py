"""The certificates that the authority signs, renews and publishes."""

import argparse
import json
import secrets
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from .authority import limits_of
from .pem import DAY, TlsError, chains_up, expiry, openssl, same_name
from .store import AUTHORITY, NAME, PUBLISHED, checked_name, locked, write


def signed(request: str, approved: "dict[str, Any]") -> str:
    """Return a certificate for a request, with the recorded names."""
    extensions = (
        "basicConstraints = critical, CA:FALSE\nkeyUsage = critical, digitalSignature{}\n"
        "extendedKeyUsage = serverAuth, clientAuth\nsubjectAltName = {}\n"
        "subjectKeyIdentifier = hash\nauthorityKeyIdentifier = keyid\n"
    ).format(
        ", keyEncipherment" if approved["key_type"] == "rsa" else "", ", ".join(approved["names"])
    )
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "extensions").write_text(extensions)
        return openssl(
            *("x509", "-req", "-sha256", "-days", str(approved["days"])),
            *("-CA", str(AUTHORITY / "ca.pem"), "-CAkey", str(AUTHORITY / "key.pem")),
            *("-set_serial", "0x" + secrets.token_hex(16), "-extfile", scratch + "/extensions"),
            stdin=request,
        )


def publish(host: str, name: str, text: str) -> None:
    """Copy a certificate into the folder from which other machines can fetch it."""
    out = PUBLISHED / host
    for folder in (PUBLISHED.parent, PUBLISHED, out):
        if not folder.is_dir():
            folder.mkdir()
            folder.chmod(0o755)
    write(out / (name + ".pem"), text, 0o644)


def approve(options: argparse.Namespace) -> "dict[str, Any]":
    """Sign a machine's request (standard input) for its names, and record it."""
    host = checked_name(options.host)
    name = checked_name(options.name)
    names = [same_name(one) for one in options.names]
    if not names:
        raise TlsError("a certificate needs at least one name")
    request = sys.stdin.read()
    openssl("req", "-verify", "-noout", stdin=request)
    folder = AUTHORITY / "requests" / host
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    kept = {
        "names": names,
        "days": options.days,
        "renew_days": options.renew_days,
        "key_type": options.key_type,
    }
    with locked(AUTHORITY):
        root = (AUTHORITY / "ca.pem").read_text()
        text = signed(request, kept)
        if limits_of(root) and not chains_up(text, "", root):
            raise TlsError(
                "the site CA may not sign for all of {}, only for: {}; the role's variable"
                " tls_permitted holds its domains and networks".format(
                    ", ".join(names), ", ".join(limits_of(root).splitlines()[1:])
                )
            )
        write(folder / (name + ".csr"), request, 0o600)
        write(folder / (name + ".json"), json.dumps(kept), 0o600)
        publish(host, name, text)
    return {"changed": True, "certificate": text + root}


def sign_due() -> "list[str]":
    """Renew all recorded certificates that will expire soon."""
    done = []
    for record in sorted((AUTHORITY / "requests").glob("*/*.json")):
        host = record.parent.name
        name = record.stem
        published = PUBLISHED / host / (name + ".pem")
        approved = json.loads(record.read_text())
        due = time.time() + approved["renew_days"] * DAY
        if not published.exists() or expiry(published.read_text()) < due:
            with locked(AUTHORITY):
                publish(host, name, signed(record.with_suffix(".csr").read_text(), approved))
            done.append(f"{host}/{name}")
    return done


def answer(_: argparse.Namespace) -> None:
    """Answer a line ``host name`` on one connection with the certificate, which is public."""
    words = sys.stdin.readline(256).split()
    if len(words) != 2 or not all(NAME.fullmatch(word) for word in words):
        return
    path = PUBLISHED / words[0] / (words[1] + ".pem")
    if path.is_file():
        sys.stdout.write(path.read_text())
