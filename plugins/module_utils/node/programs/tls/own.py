"""A machine's own certificates."""

import argparse
import contextlib
import json
import sys
import time
from pathlib import Path
from typing import Any

from .pem import (
    DAY,
    TlsError,
    certificates,
    chains_up,
    covered,
    expiry,
    kind_of,
    names_of,
    new_key,
    openssl,
    public_key,
    same_name,
)
from .store import SERVICES, checked_name, settings_of, write


def why_due(name: str, settings: "dict[str, Any]") -> str:  # noqa: PLR0911 - one reason each
    """Return why a certificate of the site's authority must be renewed; "" if it is not due."""
    folder = SERVICES / name
    key = folder / "key.pem"
    certificate = folder / "cert.pem"
    if not key.exists() or not certificate.exists():
        return "there is none"
    secret = key.read_text()
    text = certificate.read_text()
    if kind_of(secret) != settings["key_type"]:
        return "another type of key is wanted"
    if public_key("pkey", secret) != public_key("x509", text):
        return "it does not belong to its key"
    if names_of(text) != {same_name(one) for one in settings["names"]}:
        return "its names are others"
    if expiry(text) < time.time() + settings["renew_days"] * DAY:
        return "it expires soon"
    root = SERVICES / "ca.pem"
    if root.exists() and not chains_up(text, "", root.read_text()):
        return "another CA signed it"
    return ""


def request(options: argparse.Namespace) -> "dict[str, Any]":
    """Print whether a certificate is due, and its request; create its key if it is missing."""
    name = checked_name(options.name)
    if options.check and not (SERVICES / name / "service.json").exists():
        return {"changed": True, "due": "there is none", "request": ""}
    settings = settings_of(name)
    due = why_due(name, settings)
    if not due or options.check:
        return {"changed": bool(due), "due": due, "request": ""}
    key = SERVICES / name / "key.pem"
    pending = SERVICES / name / ".key-new.pem"
    if key.exists() and kind_of(key.read_text()) == settings["key_type"]:
        source = key
        with contextlib.suppress(FileNotFoundError):
            pending.unlink()
    else:
        source = pending
        write(pending, new_key(settings["key_type"]), 0o600)
    # The authority ignores the names in the request, and uses those of the site.
    text = openssl("req", "-new", "-sha256", "-key", str(source), "-subj", "/CN=" + name)
    return {"changed": True, "due": due, "request": text}


def install(options: argparse.Namespace) -> "dict[str, Any]":
    """Install a certificate (standard input: PEM, followed by its issuers) beside its key."""
    name = checked_name(options.name)
    return {"changed": True, "expires": put(name, settings_of(name), sys.stdin.read())}


def put(name: str, settings: "dict[str, Any]", text: str) -> str:
    """Check and install a certificate, and return its expiry."""
    folder = SERVICES / name
    pending = folder / ".key-new.pem"
    key = folder / "key.pem"
    secret = (pending if pending.exists() else key).read_text()
    chain = certificates(text)
    if not chain:
        raise TlsError(f"the CA returned no certificate for {name}")
    leaf = chain[0]
    issuers = chain[1:]
    root = (SERVICES / "ca.pem").read_text()
    if public_key("x509", leaf) != public_key("pkey", secret):
        raise TlsError(f"the new certificate for {name} does not match its key")
    if not chains_up(leaf, "".join(issuers), root):
        raise TlsError(f"the new certificate for {name} was not issued by the site CA")
    place(folder, settings, secret, leaf=leaf, issuers=issuers or [root], between=[])
    if pending.exists():
        pending.unlink()
    return time.strftime("%Y-%m-%d", time.gmtime(expiry(leaf)))


def place(
    folder: Path,
    settings: "dict[str, Any]",
    secret: str,
    *,
    leaf: str,
    issuers: "list[str]",
    between: "list[str]",
) -> None:
    """Write the four files of a certificate."""
    owner = settings["owner"]
    group = settings["group"]
    write(folder / "key.pem", secret, 0o640 if group != "root" else 0o600, owner, group)
    write(folder / "cert.pem", leaf, 0o644, owner, group)
    write(folder / "chain.pem", "".join(issuers), 0o644, owner, group)
    write(folder / "fullchain.pem", "".join([leaf, *between]), 0o644, owner, group)


def import_certificate(options: argparse.Namespace) -> "dict[str, Any]":
    """Check and install the admin's own certificate (JSON on standard input)."""
    name = checked_name(options.name)
    material = json.loads(sys.stdin.read())
    folder = SERVICES / name
    key_text = material["key"].strip() + "\n"
    chain = certificates(material["certificate"].strip() + "\n")
    issuers = chain[1:] + certificates(material.get("chain", "").strip() + "\n")
    if not chain:
        raise TlsError(f"the certificate given for {name} is not PEM text")
    leaf = chain[0]
    try:
        same = public_key("pkey", key_text) == public_key("x509", leaf)
    except TlsError:
        raise TlsError(
            f"the key given for {name} is not a PEM key without a passphrase; a service must be"
            " able to read it"
        ) from None
    if not same:
        raise TlsError(f"the key given for {name} belongs to another certificate")
    if expiry(leaf) < time.time():
        raise TlsError(f"the certificate given for {name} has expired; get a new one")
    missing = sorted(
        one for one in map(same_name, material["names"]) if not covered(one, names_of(leaf))
    )
    if missing:
        raise TlsError(
            "the certificate given for {} lacks {}; get one that has it, or remove the name".format(
                name, ", ".join(missing)
            )
        )
    settings = {"owner": material["owner"], "group": material["group"]}
    texts = {
        "key.pem": key_text,
        "cert.pem": leaf,
        "chain.pem": "".join(issuers) or leaf,
        "fullchain.pem": "".join([leaf, *issuers]),
    }
    same_already = all(
        (folder / part).exists() and (folder / part).read_text() == text
        for part, text in texts.items()
    )
    if same_already or options.check:
        return {"changed": not same_already}
    place(folder, settings, key_text, leaf=leaf, issuers=issuers or [leaf], between=issuers)
    with contextlib.suppress(FileNotFoundError):
        (folder / ".key-new.pem").unlink()
    return {"changed": True}
