"""Section ``tls``: who signs the certificates of the site's services."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, matching

Pem = Annotated[
    str,
    matching(
        r"^-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]+-----END CERTIFICATE-----"
        r"(\s*-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]+-----END CERTIFICATE-----)*$",
        "certificates as PEM text, from -----BEGIN CERTIFICATE----- on (a YAML block: |)",
    ),
]


class KeyType(StrEnum):
    """Types of new private keys."""

    EC = "ec"
    RSA = "rsa"


class GivenCertificate(Model):
    """Your own certificate. Its private key is in vault.yml: vault_tls_key_<service>."""

    certificate: Pem = Field(
        description="The certificate as PEM text, followed by its intermediate certificates"
    )


class Tls(Model):
    """TLS certificates for the site's services: from the site's CA, or your own."""

    key_type: KeyType = Field(KeyType.EC, description="Type of new keys: ec (P-256) or rsa (3072)")
    days: Annotated[int, Field(ge=60, le=825), NOT_A_BOOLEAN, DAYS] = Field(
        397, description="Days that a certificate from the site's CA is valid"
    )
    renew_days: Annotated[int, Field(ge=7, le=365), NOT_A_BOOLEAN, DAYS] = Field(
        30, description="Days before expiry at which it is renewed automatically"
    )
    certificates: dict[SectionName, GivenCertificate] = Field(
        default_factory=dict,
        description="Your own certificates by service (opennebula, grid); the rest are generated",
    )
