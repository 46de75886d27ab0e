"""The site's CA: its key, its self-signed certificate and its name constraints."""

import argparse
import ipaddress
import re
import secrets
import tempfile
from pathlib import Path
from typing import Any

from .pem import TlsError, new_key, normalize_name, openssl, public_key
from .store import CA_DIR, CA_FORMAT, locked, write_file


def make_authority(options: argparse.Namespace) -> "dict[str, Any]":
    """Create the CA's key and certificate; reissue it if the name constraints change.

    Return ``changed``, and the ``certificate`` as PEM. With ``--check``, an existing certificate is
    not replaced and no new CA is created.
    """
    cert_file = CA_DIR / "ca.pem"
    key_file = CA_DIR / "key.pem"
    if not options.subject or "/" in options.subject:
        raise TlsError("the CA's name must not be empty or contain a slash")
    if options.check and not CA_DIR.is_dir():
        return {"changed": True, "certificate": ""}
    CA_DIR.mkdir(mode=0o700, parents=True, exist_ok=True)
    with locked(CA_DIR):
        current_pem = cert_file.read_text() if cert_file.exists() else ""
        if current_pem:
            if not key_file.exists():
                raise TlsError(
                    f"{cert_file} exists, but its key {key_file} is missing; restore it from a"
                    f" backup, or remove {cert_file}: the next run creates a new CA and all"
                    " certificates anew"
                )
            if public_key("x509", current_pem) != public_key("pkey", key_file.read_text()):
                raise TlsError(
                    f"{key_file} is not the key of {cert_file}; restore them from a backup"
                )
            # A CA without name constraints may have signed certificates for any name. It is kept
            # until the admin removes its certificate
            # (docs/guides/manage-secrets-and-certificates.md).
            if not options.permit or not name_constraints_of(current_pem):
                return {"changed": False, "certificate": current_pem}
        elif options.check:
            return {"changed": True, "certificate": ""}
        for stale_temp_file in CA_DIR.glob(".b2ct-*"):
            stale_temp_file.unlink()
        # Write the key first, and reuse an existing key. The next run can then resume after an
        # interruption, and certificates that the key has signed remain valid.
        if not key_file.exists():
            write_file(key_file, new_key(options.key_type), 0o600)
        new_pem = self_signed_certificate(key_file, options)
        if current_pem and name_constraints_of(current_pem) == name_constraints_of(new_pem):
            return {"changed": False, "certificate": current_pem}
        if not options.check:
            write_file(CA_DIR / "format", f"{CA_FORMAT}\n", 0o644)
            write_file(cert_file, new_pem, 0o644)
    return {"changed": True, "certificate": new_pem}


def self_signed_certificate(key_file: Path, options: argparse.Namespace) -> str:
    """Return a new self-signed CA certificate for a key file, as PEM."""
    config = (
        "[req]\nprompt = no\ndistinguished_name = dn\nx509_extensions = ca\nutf8 = yes\n"
        "[dn]\nCN = {}\n[ca]\nbasicConstraints = critical, CA:TRUE, pathlen:0\n"
        "keyUsage = critical, keyCertSign, cRLSign\nsubjectKeyIdentifier = hash\n{}"
    ).format(
        options.subject.replace("\\", "").replace("$", ""), name_constraints_config(options.permit)
    )
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "settings").write_text(config)
        return openssl(
            *("req", "-x509", "-new", "-sha256", "-key", str(key_file)),
            *("-days", str(options.days), "-set_serial", "0x" + secrets.token_hex(16)),
            *("-config", folder + "/settings"),
        )


def name_constraints_config(permitted: "list[str]") -> str:
    """Return the openssl config line that restricts a CA to these domains and networks."""
    domains = []
    networks = []
    for entry in permitted:
        try:
            networks.append(ipaddress.ip_network(entry, strict=False).with_netmask)
        except ValueError:
            domains.append(normalize_name(entry).partition(":")[2])
    if not permitted:
        return ""
    if not domains:
        raise TlsError("the CA needs at least one domain for which it may sign")
    constraints = [f"permitted;DNS:{entry}" for entry in sorted(set(domains))]
    constraints += [f"permitted;IP:{entry}" for entry in sorted(set(networks))]
    # Without a permitted name of a type, X.509 would allow all names of that type.
    if not networks:
        constraints += ["excluded;IP:0.0.0.0/0.0.0.0", "excluded;IP:::/::"]
    return "nameConstraints = critical, {}\n".format(", ".join(constraints))


def name_constraints_of(certificate: str) -> str:
    """Return a CA's name constraints as openssl prints them, one per line; "" if none."""
    text = openssl("x509", "-noout", "-text", stdin=certificate)
    match = re.search(r"Name Constraints:.*\n((?: {16}.*\n)+)", text)
    return "\n".join(map(str.strip, match[1].splitlines())) if match else ""
