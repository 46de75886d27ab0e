"""The site's authority: its own key and certificate, and their limits."""

import argparse
import ipaddress
import re
import secrets
import tempfile
from pathlib import Path
from typing import Any

from .pem import TlsError, new_key, openssl, public_key, same_name
from .store import AUTHORITY, FORMAT, locked, write


def make_authority(options: argparse.Namespace) -> "dict[str, Any]":
    """Create the authority's key and certificate, or a new certificate if its limits change."""
    certificate = AUTHORITY / "ca.pem"
    key = AUTHORITY / "key.pem"
    if not options.subject or "/" in options.subject:
        raise TlsError("the CA's name must not be empty or contain a slash")
    if options.check and not AUTHORITY.is_dir():
        return {"changed": True, "certificate": ""}
    AUTHORITY.mkdir(mode=0o700, parents=True, exist_ok=True)
    with locked(AUTHORITY):
        current = certificate.read_text() if certificate.exists() else ""
        if current:
            if not key.exists():
                raise TlsError(
                    f"{certificate} exists, but its key {key} is missing; restore it from a backup,"
                    f" or remove {certificate}: the next run creates a new CA and all"
                    " certificates anew"
                )
            if public_key("x509", current) != public_key("pkey", key.read_text()):
                raise TlsError(f"{key} is not the key of {certificate}; restore them from a backup")
            # An authority without limits may have signed certificates for any name. It is kept
            # until the admin removes its certificate
            # (docs/guides/manage-secrets-and-certificates.md).
            if not options.permit or not limits_of(current):
                return {"changed": False, "certificate": current}
        elif options.check:
            return {"changed": True, "certificate": ""}
        for left in AUTHORITY.glob(".b2ct-*"):
            left.unlink()
        # The key is written first, and an existing one is used: the next run then continues an
        # interrupted one, and certificates that the key has signed remain valid.
        if not key.exists():
            write(key, new_key(options.key_type), 0o600)
        text = own_certificate(key, options)
        if current and limits_of(current) == limits_of(text):
            return {"changed": False, "certificate": current}
        if not options.check:
            write(AUTHORITY / "format", f"{FORMAT}\n", 0o644)
            write(certificate, text, 0o644)
    return {"changed": True, "certificate": text}


def own_certificate(key: Path, options: argparse.Namespace) -> str:
    """Return a new certificate of the authority for its key."""
    settings = (
        "[req]\nprompt = no\ndistinguished_name = dn\nx509_extensions = ca\nutf8 = yes\n"
        "[dn]\nCN = {}\n[ca]\nbasicConstraints = critical, CA:TRUE, pathlen:0\n"
        "keyUsage = critical, keyCertSign, cRLSign\nsubjectKeyIdentifier = hash\n{}"
    ).format(options.subject.replace("\\", "").replace("$", ""), limits(options.permit))
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "settings").write_text(settings)
        return openssl(
            *("req", "-x509", "-new", "-sha256", "-key", str(key)),
            *("-days", str(options.days), "-set_serial", "0x" + secrets.token_hex(16)),
            *("-config", folder + "/settings"),
        )


def limits(permitted: "list[str]") -> str:
    """Return openssl's setting for an authority of these domains, addresses and networks only."""
    domains = []
    networks = []
    for one in permitted:
        try:
            networks.append(ipaddress.ip_network(one, strict=False).with_netmask)
        except ValueError:
            domains.append(same_name(one).partition(":")[2])
    if not permitted:
        return ""
    if not domains:
        raise TlsError("the CA needs at least one domain for which it may sign")
    parts = [f"permitted;DNS:{one}" for one in sorted(set(domains))]
    parts += [f"permitted;IP:{one}" for one in sorted(set(networks))]
    # Without a permitted name of a type, X.509 would allow all names of that type.
    if not networks:
        parts += ["excluded;IP:0.0.0.0/0.0.0.0", "excluded;IP:::/::"]
    return "nameConstraints = critical, {}\n".format(", ".join(parts))


def limits_of(certificate: str) -> str:
    """Return an authority's limits as openssl prints them, one per line; "" if it has none."""
    text = openssl("x509", "-noout", "-text", stdin=certificate)
    match = re.search(r"Name Constraints:.*\n((?: {16}.*\n)+)", text)
    return "\n".join(map(str.strip, match[1].splitlines())) if match else ""
