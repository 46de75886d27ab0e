"""The driver b2ct_x509 of oned."""

import base64
import ssl
import sys
import time
from pathlib import Path
from xml.etree import ElementTree

from ...subjects import read_rfc4514, read_subject
from .authority import Authority
from .tool import RefusedError, openssl


def login(subjects: "dict[str, str]", authorities: "list[Authority]", scratch: Path) -> None:
    """Judge the login that oned has written to the standard input."""
    try:
        request = ElementTree.fromstring(sys.stdin.buffer.read())  # noqa: S314 - oned's own
        signed, pem, *chain = base64.b64decode(request.findtext("SECRET", "")).split(b":")
        signature = base64.b64decode(signed)
    except (ValueError, ElementTree.ParseError):
        raise RefusedError("this is neither a login with a certificate nor a valid token") from None
    if chain:
        raise RefusedError("proxies and chains are not accepted; send only the user's certificate")
    user = request.findtext("USERNAME", "")
    certificate = scratch / "user.pem"
    damaged = "the certificate cannot be read"
    # Written anew, so that all steps see the same single certificate.
    der = openssl(damaged, "x509", "-outform", "DER", given=pem)
    certificate.write_text(ssl.DER_cert_to_PEM_cert(der))
    # With each value in hexadecimal, none can pass for several attributes.
    options = ("-noout", "-subject", "-nameopt", "RFC2253,dump_all")
    line = openssl(damaged, "x509", "-in", certificate, *options)
    subject = read_rfc4514(line.decode().partition("=")[2].strip())
    if not (subjects.get(user) and read_subject(subjects[user]).describes(subject)):
        raise RefusedError(f"{subject} is not the subject of this user")
    words = ("pkeyutl", "-verifyrecover", "-certin", "-inkey", certificate)
    text = openssl(
        "the login is not signed with the certificate's RSA key", *words, given=signature
    )
    name, _, end = text.rpartition(b":")
    if name != user.encode() or not end.isdigit() or int(end) <= time.time():
        raise RefusedError("the login has expired, or is that of another user")
    reasons = []
    for authority in authorities:
        try:
            return authority.vouch(certificate)
        except RefusedError as error:
            reasons.append(f"{authority.name}: {error}")
    raise RefusedError("; ".join(reasons))
