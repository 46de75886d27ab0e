"""Section ``identity``: LDAP and X.509 certificate authentication for OpenNebula."""

from __future__ import annotations

import re
from typing import Annotated, Any, Final, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from b2ct.model.marks import DAYS
from b2ct.model.opennebula.cloud import CERTIFICATE_DRIVER, CloudName
from b2ct.model.services.tls import Pem
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, Url, matching

#: The value of AUTHN in the packaged oned.conf. oned looks for a driver only when somebody uses it.
_DEFAULT_AUTH_DRIVERS: Final = "ssh,x509,ldap,server_cipher,server_x509,saml"
#: The driver that handles logins of people who have no OpenNebula account yet.
FIRST_LOGIN_DRIVER: Final = "b2ct_ldap"
#: By URL scheme: the default port, and net-ldap's name for the encryption method.
_SCHEMES: Final = {"ldaps": (636, "simple_tls"), "ldap": (389, "start_tls")}


def compact_dn(dn: str) -> str:
    """Return a DN without spaces around its commas, as LDAP servers write it.

    The authentication driver compares DNs as plain text. Characters after a backslash stay as they
    are.
    """
    return re.sub(r"(\\.)| *(,) *", r"\1\2", dn)


def ldap_server(url: str) -> dict[str, Any]:
    """Return the host, port and encryption method of an LDAP URL, in net-ldap's terms."""
    parts = urlsplit(url)
    port, method = _SCHEMES[parts.scheme]
    return {"host": parts.hostname, "port": parts.port or port, "method": method}


def _validate_server_url(url: str) -> str:
    """Refuse an LDAP URL whose host or port cannot be parsed."""
    try:
        ldap_server(url)
    except ValueError:
        raise ValueError(
            f"{url!r} has a wrong address or port; write ldaps://ldap.example.org:636"
        ) from None
    return url


_Server = Annotated[
    str,
    matching(
        r"^ldaps?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:[1-9][0-9]*)?/?$",
        "a server such as ldaps://ldap.example.org, or ldap://ldap.example.org for StartTLS",
    ),
    AfterValidator(_validate_server_url),
]
_Dn = Annotated[
    str,
    matching(
        r"^[A-Za-z][A-Za-z0-9-]*=[^\x00-\x1f]+$",
        "a distinguished name such as 'ou=people,dc=example,dc=org'",
    ),
]


class Ldap(Model):
    """LDAP authentication for the web interface and the API."""

    servers: tuple[_Server, ...] = Field(
        min_length=1,
        description="LDAP replicas; the first to respond decides. ldap:// uses StartTLS",
    )
    authority: Pem | None = Field(
        None, description="The servers' root CA as PEM text; default: the system's CAs"
    )
    base: _Dn = Field(description="Search base for users and groups")
    bind_dn: _Dn | None = Field(
        None, description="Bind DN for searches, with vault_ldap_password; default: anonymous"
    )
    login_attribute: Annotated[str, matching(r"^[A-Za-z][A-Za-z0-9-]*$", "an LDAP attribute")] = (
        Field(
            "uid", description="Attribute with the login name; sAMAccountName in Active Directory"
        )
    )
    membership: Literal["member", "uniqueMember", "memberUid", "memberOf"] = Field(
        "member", description="Attribute that defines group membership"
    )
    groups: dict[_Dn, CloudName] = Field(
        min_length=1,
        description="The OpenNebula group for each LDAP group; other users cannot log in",
    )


class Authority(Model):
    """Your own CA for user certificates."""

    certificate: Pem = Field(description="Its certificate as PEM text")
    revocation_list: Url = Field(description="URL of its CRL, in PEM or DER")
    max_age_days: Annotated[int, Field(ge=1, le=36500), NOT_A_BOOLEAN, DAYS] = Field(
        30,
        description="Days after which the CRL is stale; a stale or expired CRL blocks its users'"
        " logins",
    )


class Identity(Model):
    """OpenNebula logins that need no password in the vault."""

    ldap: Ldap | None = Field(None, description="LDAP authentication; off by default")
    x509: dict[SectionName, Authority] = Field(
        default_factory=dict, description="CAs for users with a subject, by name"
    )

    def oned_settings(self, site_settings: dict[str, Any]) -> dict[str, Any]:
        """Return the site's oned.conf settings, plus those that LDAP and X.509 logins need.

        b2ct's drivers are appended to AUTH_MAD's list. With LDAP, its driver also becomes the
        default, which handles people who have no OpenNebula account yet.
        """
        settings = dict(site_settings)
        if self.ldap:
            auth_mad = site_settings.get("AUTH_MAD", {})
            driver_names = f"{auth_mad.get('AUTHN', _DEFAULT_AUTH_DRIVERS)},{FIRST_LOGIN_DRIVER}"
            settings |= {
                "AUTH_MAD": auth_mad | {"AUTHN": driver_names},
                "DEFAULT_AUTH": FIRST_LOGIN_DRIVER,
            }
        if self.x509:
            auth_mad = settings.get("AUTH_MAD", {})
            driver_configs = site_settings.get("AUTH_MAD_CONF", ())
            driver_configs = (
                [driver_configs] if isinstance(driver_configs, dict) else list(driver_configs)
            )
            if all(driver["NAME"] != CERTIFICATE_DRIVER for driver in driver_configs):
                # Limit tokens to a day, as the package does for ldap. By default they may last
                # forever.
                driver_configs.append({"NAME": CERTIFICATE_DRIVER, "MAX_TOKEN_TIME": 86400})
            driver_names = f"{auth_mad.get('AUTHN', _DEFAULT_AUTH_DRIVERS)},{CERTIFICATE_DRIVER}"
            settings |= {
                "AUTH_MAD": auth_mad | {"AUTHN": driver_names},
                "AUTH_MAD_CONF": driver_configs,
            }
        return settings
