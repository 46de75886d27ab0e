"""Read and create keys and certificates with the ``openssl`` command."""

import contextlib
import re
import socket
import ssl
import tempfile
from pathlib import Path

from ...commands import capture

DAY_S = 86400
_DNS_NAME = re.compile(r"(?:\*\.)?[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*")
_PEM_CERTIFICATE = re.compile(
    r"-----BEGIN CERTIFICATE-----\n.+?\n-----END CERTIFICATE-----\n?", re.DOTALL
)


class TlsError(Exception):
    """An error; the message is one line with the cause and the solution."""


def openssl(*arguments: str, stdin: str = "") -> str:
    """Run openssl, and return its output. Secrets are passed in ``stdin``, never as arguments."""
    result = capture(["openssl", *arguments], input=stdin)
    if result.returncode:
        reason = result.stderr.strip().rpartition("\n")[2] or "failed"
        raise TlsError(f"openssl {arguments[0]}: {reason}")
    return result.stdout


def split_certificates(text: str) -> "list[str]":
    """Return the certificates of a PEM text in their order."""
    return [match[0].rstrip("\n") + "\n" for match in _PEM_CERTIFICATE.finditer(text)]


def expiry(certificate: str) -> float:
    """Return the expiry of a certificate in seconds since 1970."""
    line = openssl("x509", "-noout", "-enddate", stdin=certificate).strip()
    return ssl.cert_time_to_seconds(line.partition("=")[2])


def alt_names_of(certificate: str) -> "set[str]":
    """Return a certificate's subject alternative names as normalised ``DNS:…`` and ``IP:…``."""
    text = openssl("x509", "-noout", "-text", stdin=certificate)
    match = re.search(r"Subject Alternative Name:.*\n\s*(.+)", text)
    if not match:
        return set()
    return {
        normalize_name(part.strip().replace("IP Address:", "IP:")) for part in match[1].split(",")
    }


def normalize_name(name: str) -> str:
    """Normalise a host name or IP address, with or without prefix, to ``DNS:…`` or ``IP:…``."""
    kind, value = name.split(":", 1) if name.startswith(("DNS:", "IP:")) else ("", name)
    for family in (socket.AF_INET, socket.AF_INET6):
        with contextlib.suppress(OSError):
            return "IP:" + socket.inet_ntop(family, socket.inet_pton(family, value))
    if kind == "IP" or not _DNS_NAME.fullmatch(value):
        raise TlsError(f"{name!r} is not a valid name for a certificate")
    return "DNS:" + value.lower()


def public_key(kind: str, pem: str) -> str:
    """Return the public key of a PEM key (``pkey``), CSR (``req``) or certificate (``x509``)."""
    options = ["-pubout"] if kind == "pkey" else ["-noout", "-pubkey"]
    return openssl(kind, *options, stdin=pem)


def verify_chain(leaf: str, intermediates: str, root: str) -> bool:
    """Return whether a client that trusts ``root`` would accept the server certificate now."""
    with tempfile.TemporaryDirectory() as folder:
        pem_by_file = {"leaf": leaf, "between": intermediates, "root": root}
        for file_name, pem in pem_by_file.items():
            Path(folder, file_name).write_text(pem)
        arguments = ["verify", "-purpose", "sslserver", "-no-CApath", "-CAfile", folder + "/root"]
        if intermediates:
            arguments += ["-untrusted", folder + "/between"]
        try:
            openssl(*arguments, folder + "/leaf")
        except TlsError:
            return False
    return True


def new_key(key_type: str) -> str:
    """Return a new RSA or EC private key as PEM.

    openssl prints it to a pipe, so it appears in no file and no process list.
    """
    if key_type == "rsa":
        return openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:3072")
    return openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")


def key_type_of(key: str) -> str:
    """Return the type of a PEM private key: ``rsa`` or ``ec``.

    Some openssl versions print only the key's size, so 3072 bits, the size of b2ct's RSA keys, also
    means RSA.
    """
    first_line = openssl("pkey", "-noout", "-text", stdin=key).splitlines()[0]
    return "rsa" if "RSA" in first_line or "3072" in first_line else "ec"


def is_name_covered(name: str, names: "set[str]") -> bool:
    """Return whether a certificate's names, including wildcards, match a name."""
    kind, _, value = name.partition(":")
    return name in names or (
        kind == "DNS" and "." in value and "DNS:*." + value.split(".", 1)[1] in names
    )
