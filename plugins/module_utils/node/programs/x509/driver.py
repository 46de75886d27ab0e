"""The authentication driver b2ct_x509 of oned."""

import base64
import ssl
import sys
import time
from pathlib import Path
from xml.etree import ElementTree

from ...subjects import read_rfc4514, read_subject
from .authority import UserCa
from .tool import RefusedError, openssl

#: The answer to an empty request, by which ``b2ct verify`` knows that a deployed driver runs.
NOT_A_LOGIN = "this is neither a login with a certificate nor a valid token"


def login(subjects: "dict[str, str]", authorities: "list[UserCa]", scratch: Path) -> None:
    """Validate the login that oned writes to standard input, or raise RefusedError.

    The certificate must have the user's subject DN, its key must have signed a token that has not
    expired, and one of the CAs must accept it.
    """
    try:
        request = ElementTree.fromstring(sys.stdin.buffer.read())  # noqa: S314 - oned's own
        signature_base64, pem, *chain = base64.b64decode(request.findtext("SECRET", "")).split(b":")
        signature = base64.b64decode(signature_base64)
    except (ValueError, ElementTree.ParseError):
        raise RefusedError(NOT_A_LOGIN) from None
    if chain:
        raise RefusedError("proxies and chains are not accepted; send only the user's certificate")
    user = request.findtext("USERNAME", "")
    certificate = scratch / "user.pem"
    unreadable_message = "the certificate cannot be read"
    # Re-encode the certificate, so that all later steps see the same single certificate.
    der = openssl(unreadable_message, "x509", "-outform", "DER", stdin=pem)
    certificate.write_text(ssl.DER_cert_to_PEM_cert(der))
    # Print each value in hexadecimal, so that no value can pose as several attributes.
    options = ("-noout", "-subject", "-nameopt", "RFC2253,dump_all")
    subject_line = openssl(unreadable_message, "x509", "-in", certificate, *options)
    subject = read_rfc4514(subject_line.decode().partition("=")[2].strip())
    if not (subjects.get(user) and read_subject(subjects[user]).matches(subject)):
        raise RefusedError(f"{subject} is not the subject of this user")
    verify_args = ("pkeyutl", "-verifyrecover", "-certin", "-inkey", certificate)
    token = openssl(
        "the login is not signed with the certificate's RSA key", *verify_args, stdin=signature
    )
    token_user, _, expires_at = token.rpartition(b":")
    if token_user != user.encode() or not expires_at.isdigit() or int(expires_at) <= time.time():
        raise RefusedError("the login has expired, or is that of another user")
    reasons = []
    for authority in authorities:
        try:
            return authority.verify_certificate(certificate)
        except RefusedError as error:
            reasons.append(f"{authority.name}: {error}")
    raise RefusedError("; ".join(reasons))
