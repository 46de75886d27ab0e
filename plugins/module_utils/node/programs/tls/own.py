"""Request, install and import the certificates of this node's services."""

import argparse
import contextlib
import json
import sys
import time
from pathlib import Path
from typing import Any

from .pem import (
    DAY_S,
    TlsError,
    alt_names_of,
    expiry,
    is_name_covered,
    key_type_of,
    new_key,
    normalize_name,
    openssl,
    public_key,
    split_certificates,
    verify_chain,
)
from .store import SERVICES_DIR, checked_name, settings_of, write_file


def renewal_reason(name: str, settings: "dict[str, Any]") -> str:  # noqa: PLR0911 - one reason each
    """Return why a certificate from the site's CA must be renewed; "" if it is not due."""
    folder = SERVICES_DIR / name
    key_file = folder / "key.pem"
    cert_file = folder / "cert.pem"
    if not key_file.exists() or not cert_file.exists():
        return "there is none"
    key_pem = key_file.read_text()
    cert_pem = cert_file.read_text()
    if key_type_of(key_pem) != settings["key_type"]:
        return "another type of key is wanted"
    if public_key("pkey", key_pem) != public_key("x509", cert_pem):
        return "it does not belong to its key"
    if alt_names_of(cert_pem) != {normalize_name(alt_name) for alt_name in settings["names"]}:
        return "its names are others"
    if expiry(cert_pem) < time.time() + settings["renew_days"] * DAY_S:
        return "it expires soon"
    ca_file = SERVICES_DIR / "ca.pem"
    if ca_file.exists() and not verify_chain(cert_pem, "", ca_file.read_text()):
        return "another CA signed it"
    return ""


def request(options: argparse.Namespace) -> "dict[str, Any]":
    """Print whether a certificate is due, and its request; create its key if it is missing.

    ``due`` is the reason for a renewal, or empty. ``request`` is the CSR. A new key stays in
    .key-new.pem until its certificate is installed, so that the service keeps a matching pair.
    """
    name = checked_name(options.name)
    if options.check and not (SERVICES_DIR / name / "service.json").exists():
        return {"changed": True, "due": "there is none", "request": ""}
    settings = settings_of(name)
    reason = renewal_reason(name, settings)
    if not reason or options.check:
        return {"changed": bool(reason), "due": reason, "request": ""}
    key_file = SERVICES_DIR / name / "key.pem"
    new_key_file = SERVICES_DIR / name / ".key-new.pem"
    if key_file.exists() and key_type_of(key_file.read_text()) == settings["key_type"]:
        signing_key_file = key_file
        with contextlib.suppress(FileNotFoundError):
            new_key_file.unlink()
    else:
        signing_key_file = new_key_file
        write_file(new_key_file, new_key(settings["key_type"]), 0o600)
    # The CA ignores the names in the CSR, and uses those from the site's configuration.
    csr = openssl("req", "-new", "-sha256", "-key", str(signing_key_file), "-subj", "/CN=" + name)
    return {"changed": True, "due": reason, "request": csr}


def install(options: argparse.Namespace) -> "dict[str, Any]":
    """Install a certificate (standard input: PEM, followed by its issuers) beside its key."""
    name = checked_name(options.name)
    return {
        "changed": True,
        "expires": install_certificate(name, settings_of(name), sys.stdin.read()),
    }


def install_certificate(name: str, settings: "dict[str, Any]", chain_pem: str) -> str:
    """Install a service's new certificate, and return its expiry as ``YYYY-MM-DD``.

    The certificate must come from the site's CA and match the service's key. If the CSR was made
    with a new key (.key-new.pem), that key replaces the old one.
    """
    folder = SERVICES_DIR / name
    new_key_file = folder / ".key-new.pem"
    key_file = folder / "key.pem"
    key_pem = (new_key_file if new_key_file.exists() else key_file).read_text()
    chain = split_certificates(chain_pem)
    if not chain:
        raise TlsError(f"the CA returned no certificate for {name}")
    leaf = chain[0]
    issuers = chain[1:]
    ca_pem = (SERVICES_DIR / "ca.pem").read_text()
    if public_key("x509", leaf) != public_key("pkey", key_pem):
        raise TlsError(f"the new certificate for {name} does not match its key")
    if not verify_chain(leaf, "".join(issuers), ca_pem):
        raise TlsError(f"the new certificate for {name} was not issued by the site CA")
    write_pem_files(
        folder, settings, key_pem, leaf=leaf, issuers=issuers or [ca_pem], intermediates=[]
    )
    if new_key_file.exists():
        new_key_file.unlink()
    return time.strftime("%Y-%m-%d", time.gmtime(expiry(leaf)))


def write_pem_files(
    folder: Path,
    settings: "dict[str, Any]",
    key_pem: str,
    *,
    leaf: str,
    issuers: "list[str]",
    intermediates: "list[str]",
) -> None:
    """Write key.pem, cert.pem, chain.pem and fullchain.pem into a service's folder.

    chain.pem gets ``issuers``; fullchain.pem gets ``leaf`` and ``intermediates``.
    """
    owner = settings["owner"]
    group = settings["group"]
    write_file(folder / "key.pem", key_pem, 0o640 if group != "root" else 0o600, owner, group)
    write_file(folder / "cert.pem", leaf, 0o644, owner, group)
    write_file(folder / "chain.pem", "".join(issuers), 0o644, owner, group)
    write_file(folder / "fullchain.pem", "".join([leaf, *intermediates]), 0o644, owner, group)


def import_certificate(options: argparse.Namespace) -> "dict[str, Any]":
    """Check and install the admin's own certificate (JSON on standard input).

    The JSON object has the PEM texts ``key``, ``certificate`` and optionally ``chain``, the
    ``names`` that the certificate must cover, and the files' ``owner`` and ``group``.
    """
    name = checked_name(options.name)
    material = json.loads(sys.stdin.read())
    folder = SERVICES_DIR / name
    key_text = material["key"].strip() + "\n"
    chain = split_certificates(material["certificate"].strip() + "\n")
    issuers = chain[1:] + split_certificates(material.get("chain", "").strip() + "\n")
    if not chain:
        raise TlsError(f"the certificate given for {name} is not PEM text")
    leaf = chain[0]
    try:
        key_matches = public_key("pkey", key_text) == public_key("x509", leaf)
    except TlsError:
        raise TlsError(
            f"the key given for {name} is not a PEM key without a passphrase; a service must be"
            " able to read it"
        ) from None
    if not key_matches:
        raise TlsError(f"the key given for {name} belongs to another certificate")
    if expiry(leaf) < time.time():
        raise TlsError(f"the certificate given for {name} has expired; get a new one")
    missing_names = sorted(
        alt_name
        for alt_name in map(normalize_name, material["names"])
        if not is_name_covered(alt_name, alt_names_of(leaf))
    )
    if missing_names:
        raise TlsError(
            "the certificate given for {} lacks {}; get one that has it, or remove the name".format(
                name, ", ".join(missing_names)
            )
        )
    settings = {"owner": material["owner"], "group": material["group"]}
    pem_by_file = {
        "key.pem": key_text,
        "cert.pem": leaf,
        "chain.pem": "".join(issuers) or leaf,
        "fullchain.pem": "".join([leaf, *issuers]),
    }
    is_unchanged = all(
        (folder / file_name).exists() and (folder / file_name).read_text() == pem
        for file_name, pem in pem_by_file.items()
    )
    if is_unchanged or options.check:
        return {"changed": not is_unchanged}
    write_pem_files(
        folder, settings, key_text, leaf=leaf, issuers=issuers or [leaf], intermediates=issuers
    )
    with contextlib.suppress(FileNotFoundError):
        (folder / ".key-new.pem").unlink()
    return {"changed": True}
