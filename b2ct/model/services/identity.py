"""Section ``identity``: logins to OpenNebula with a directory, or with certificates."""

from __future__ import annotations

import re
from typing import Annotated, Any, Final, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from b2ct.model.marks import DAYS
from b2ct.model.opennebula.cloud import CERTIFICATE_DRIVER, CloudName
from b2ct.model.services.tls import Pem
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, Url, matching

#: AUTHN in the oned.conf of the packages. oned looks for a driver only when somebody uses it.
_DRIVERS: Final = "ssh,x509,ldap,server_cipher,server_x509,saml"
#: Gets the logins of people who have no account yet.
FIRST_LOGIN_DRIVER: Final = "b2ct_ldap"
#: Default port, and net-ldap's name for the encryption.
_SCHEMES: Final = {"ldaps": (636, "simple_tls"), "ldap": (389, "start_tls")}


def compact(dn: str) -> str:
    """Return a name without blanks around its commas, as servers do: the driver compares texts."""
    return re.sub(r"(\\.)| *(,) *", r"\1\2", dn)


def ldap_server(url: str) -> dict[str, Any]:
    """Return the host, port and encryption of an address, as net-ldap names them."""
    parts = urlsplit(url)
    port, method = _SCHEMES[parts.scheme]
    return {"host": parts.hostname, "port": parts.port or port, "method": method}


def _usable(url: str) -> str:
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
    AfterValidator(_usable),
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

    def oned_settings(self, own: dict[str, Any]) -> dict[str, Any]:
        """Return the site's own settings of oned.conf, with those that the logins need."""
        settings = dict(own)
        if self.ldap:
            manager = own.get("AUTH_MAD", {})
            names = f"{manager.get('AUTHN', _DRIVERS)},{FIRST_LOGIN_DRIVER}"
            settings |= {"AUTH_MAD": manager | {"AUTHN": names}, "DEFAULT_AUTH": FIRST_LOGIN_DRIVER}
        if self.x509:
            manager = settings.get("AUTH_MAD", {})
            drivers = own.get("AUTH_MAD_CONF", ())
            drivers = [drivers] if isinstance(drivers, dict) else list(drivers)
            if all(one["NAME"] != CERTIFICATE_DRIVER for one in drivers):
                # A day, as the package has it for ldap. By default, tokens may last for ever.
                drivers.append({"NAME": CERTIFICATE_DRIVER, "MAX_TOKEN_TIME": 86400})
            names = f"{manager.get('AUTHN', _DRIVERS)},{CERTIFICATE_DRIVER}"
            settings |= {"AUTH_MAD": manager | {"AUTHN": names}, "AUTH_MAD_CONF": drivers}
        return settings
