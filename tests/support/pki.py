"""Throw-away authorities, certificates and revocation lists."""

from __future__ import annotations

import base64
from datetime import UTC, datetime, timedelta
from functools import cache
from itertools import count

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_SERIALS = count(1)
_NOW = datetime.now(UTC)


def day(number: float) -> datetime:
    return _NOW + timedelta(days=number)


@cache
def _key(name: str) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 2048)


class Holder:
    """Has a certificate for /O=Lab/CN=name; without an issuer it is a root authority."""

    def __init__(self, name, issuer=None, *extensions, key="user", days=400, ca=False):
        self.key = _key(key)
        self.name = x509.Name.from_rfc4514_string(f"CN={name},O=Lab")
        signer = issuer or self
        self.serial = next(_SERIALS)
        builder = x509.CertificateBuilder(
            signer.name, self.name, self.key.public_key(), self.serial, day(-400), day(days)
        ).add_extension(x509.BasicConstraints(ca or issuer is None, None), critical=True)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        self.pem = builder.sign(signer.key, SHA256()).public_bytes(Encoding.PEM).decode()

    @property
    def key_pem(self) -> bytes:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def revocations(
        self, *revoked, made=-1.0, until=20.0, form=Encoding.DER, number=None, marks=(), of_entry=()
    ) -> bytes:
        """Return a list; `marks` and `of_entry` are pairs of an extension and its criticality."""
        own = [x509.Extension(one.oid, critical, one) for one, critical in of_entry]
        entries = [
            x509.RevokedCertificateBuilder(one.serial, day(made), own).build() for one in revoked
        ]
        builder = x509.CertificateRevocationListBuilder(
            self.name, day(made), day(until), [], entries
        ).add_extension(x509.CRLNumber(number or next(_SERIALS)), critical=False)
        for extension, critical in marks:
            builder = builder.add_extension(extension, critical)
        return builder.sign(self.key, SHA256()).public_bytes(form)

    def login(self, user: str, *shown: Holder, days: float = 1) -> str:
        """Return what OpenNebula's X509Auth#login_token does: RSA's private_encrypt, no hash."""
        text = f"{user}:{day(days).timestamp():.0f}".encode()
        key = self.key.private_numbers()
        padded = int.from_bytes(b"\x01" + (b"\0" + text).rjust(254, b"\xff"))
        signed = base64.b64encode(pow(padded, key.d, key.public_numbers.n).to_bytes(256))
        parts = [signed, *(one.pem.encode() for one in shown or [self])]
        return base64.b64encode(b":".join(parts)).decode()


@cache
def authority(key: str = "authority") -> Holder:
    """Return a root authority. All have the same name."""
    return Holder("Authority", key=key)
