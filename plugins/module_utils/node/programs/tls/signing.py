"""The CA's side: sign, renew and publish the nodes' certificates."""

import argparse
import json
import secrets
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from .authority import name_constraints_of
from .pem import DAY_S, TlsError, expiry, normalize_name, openssl, verify_chain
from .store import CA_DIR, PUBLISHED_DIR, SAFE_NAME, checked_name, locked, write_file


def sign_request(csr: str, approval: "dict[str, Any]") -> str:
    """Sign a CSR with the approved names and lifetime, and return the PEM certificate."""
    extensions = (
        "basicConstraints = critical, CA:FALSE\nkeyUsage = critical, digitalSignature{}\n"
        "extendedKeyUsage = serverAuth, clientAuth\nsubjectAltName = {}\n"
        "subjectKeyIdentifier = hash\nauthorityKeyIdentifier = keyid\n"
    ).format(
        ", keyEncipherment" if approval["key_type"] == "rsa" else "", ", ".join(approval["names"])
    )
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "extensions").write_text(extensions)
        return openssl(
            *("x509", "-req", "-sha256", "-days", str(approval["days"])),
            *("-CA", str(CA_DIR / "ca.pem"), "-CAkey", str(CA_DIR / "key.pem")),
            *("-set_serial", "0x" + secrets.token_hex(16), "-extfile", scratch + "/extensions"),
            stdin=csr,
        )


def publish(host: str, name: str, cert_pem: str) -> None:
    """Write a certificate to the folder from which other nodes can fetch it."""
    host_folder = PUBLISHED_DIR / host
    for folder in (PUBLISHED_DIR.parent, PUBLISHED_DIR, host_folder):
        if not folder.is_dir():
            folder.mkdir()
            folder.chmod(0o755)
    write_file(host_folder / (name + ".pem"), cert_pem, 0o644)


def approve(options: argparse.Namespace) -> "dict[str, Any]":
    """Sign a node's CSR (standard input) for its names, and record it.

    The CSR is stored with the approved names and lifetime, so that the CA can later renew the
    certificate by itself. The result's ``certificate`` is followed by that of the CA.
    """
    host = checked_name(options.host)
    name = checked_name(options.name)
    names = [normalize_name(alt_name) for alt_name in options.names]
    if not names:
        raise TlsError("a certificate needs at least one name")
    csr = sys.stdin.read()
    openssl("req", "-verify", "-noout", stdin=csr)
    folder = CA_DIR / "requests" / host
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    approval = {
        "names": names,
        "days": options.days,
        "renew_days": options.renew_days,
        "key_type": options.key_type,
    }
    with locked(CA_DIR):
        ca_pem = (CA_DIR / "ca.pem").read_text()
        cert_pem = sign_request(csr, approval)
        if name_constraints_of(ca_pem) and not verify_chain(cert_pem, "", ca_pem):
            raise TlsError(
                "the site CA may not sign for all of {}, only for: {}; the role's variable"
                " tls_permitted holds its domains and networks".format(
                    ", ".join(names), ", ".join(name_constraints_of(ca_pem).splitlines()[1:])
                )
            )
        write_file(folder / (name + ".csr"), csr, 0o600)
        write_file(folder / (name + ".json"), json.dumps(approval), 0o600)
        publish(host, name, cert_pem)
    return {"changed": True, "certificate": cert_pem + ca_pem}


def renew_expiring() -> "list[str]":
    """Re-sign approved certificates that expire soon, and return them as ``host/name``."""
    renewed = []
    for approval_file in sorted((CA_DIR / "requests").glob("*/*.json")):
        host = approval_file.parent.name
        name = approval_file.stem
        published = PUBLISHED_DIR / host / (name + ".pem")
        approval = json.loads(approval_file.read_text())
        renew_before = time.time() + approval["renew_days"] * DAY_S
        if not published.exists() or expiry(published.read_text()) < renew_before:
            with locked(CA_DIR):
                publish(
                    host,
                    name,
                    sign_request(approval_file.with_suffix(".csr").read_text(), approval),
                )
            renewed.append(f"{host}/{name}")
    return renewed


def serve_certificate(_: argparse.Namespace) -> None:
    """Read a line ``host name`` from the connection, and send that public certificate."""
    fields = sys.stdin.readline(256).split()
    if len(fields) != 2 or not all(SAFE_NAME.fullmatch(field) for field in fields):
        return
    path = PUBLISHED_DIR / fields[0] / (fields[1] + ".pem")
    if path.is_file():
        sys.stdout.write(path.read_text())
