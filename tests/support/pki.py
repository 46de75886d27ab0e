"""Throw-away CAs, X.509 certificates and CRLs."""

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


def days_from_now(days: float) -> datetime:
    return _NOW + timedelta(days=days)


@cache
def _rsa_key(name: str) -> rsa.RSAPrivateKey:
    """Return the cached RSA key with this name; generating a key is slow."""
    return rsa.generate_private_key(65537, 2048)


class CertificateHolder:
    """A key and a certificate for /O=Lab/CN=name; without an issuer it is a root CA."""

    def __init__(self, name, issuer=None, *extensions, key="user", days=400, ca=False):
        """Issue a certificate that is valid from 400 days ago until ``days`` from now.

        ``key`` names a cached RSA key, so holders with the same ``key`` share it. ``ca`` makes an
        intermediate CA.
        """
        self.key = _rsa_key(key)
        self.name = x509.Name.from_rfc4514_string(f"CN={name},O=Lab")
        signer = issuer or self
        self.serial = next(_SERIALS)
        builder = x509.CertificateBuilder(
            signer.name,
            self.name,
            self.key.public_key(),
            self.serial,
            days_from_now(-400),
            days_from_now(days),
        ).add_extension(x509.BasicConstraints(ca or issuer is None, None), critical=True)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        self.pem = builder.sign(signer.key, SHA256()).public_bytes(Encoding.PEM).decode()

    @property
    def key_pem(self) -> bytes:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def make_crl(
        self,
        *revoked,
        issued_days=-1.0,
        expiry_days=20.0,
        encoding=Encoding.DER,
        crl_number=None,
        marks=(),
        of_entry=(),
    ) -> bytes:
        """Return a CRL, signed by this CA, that revokes the given holders.

        The times are in days from now. ``marks`` are extensions of the CRL itself, and ``of_entry``
        extensions of each revoked entry; both are (extension, critical) pairs.
        """
        extensions = [
            x509.Extension(extension.oid, critical, extension) for extension, critical in of_entry
        ]
        entries = [
            x509.RevokedCertificateBuilder(
                holder.serial, days_from_now(issued_days), extensions
            ).build()
            for holder in revoked
        ]
        builder = x509.CertificateRevocationListBuilder(
            self.name, days_from_now(issued_days), days_from_now(expiry_days), [], entries
        ).add_extension(x509.CRLNumber(crl_number or next(_SERIALS)), critical=False)
        for extension, critical in marks:
            builder = builder.add_extension(extension, critical)
        return builder.sign(self.key, SHA256()).public_bytes(encoding)

    def login(self, user: str, *chain: CertificateHolder, days: float = 1) -> str:
        """Return an X.509 login token like OpenNebula's X509Auth#login_token.

        The claim ``user:expiry`` is signed with RSA's private_encrypt, without a hash, so its PKCS
        #1 padding is built by hand. The token carries the certificates of ``chain``, by default
        this holder's.
        """
        claim = f"{user}:{days_from_now(days).timestamp():.0f}".encode()
        key = self.key.private_numbers()
        padded = int.from_bytes(b"\x01" + (b"\0" + claim).rjust(254, b"\xff"))
        signed = base64.b64encode(pow(padded, key.d, key.public_numbers.n).to_bytes(256))
        parts = [signed, *(holder.pem.encode() for holder in chain or [self])]
        return base64.b64encode(b":".join(parts)).decode()


@cache
def root_ca(key: str = "authority") -> CertificateHolder:
    """Return the cached root CA for a key name. All these CAs have the same subject DN."""
    return CertificateHolder("Authority", key=key)
