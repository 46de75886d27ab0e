"""Rules about the section ``identity``, and about users with certificates."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from b2ct.check.report import Report
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role
from b2ct.model.opennebula.cloud import BUILTIN_GROUPS, BUILTIN_USERS
from b2ct.model.services.identity import compact_dn
from b2ct.shared.suggest import did_you_mean

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

#: The scheme that a port expects; 3268 and 3269 are those of Active Directory's global catalog.
_SCHEME_OF_PORT: Final = {389: "ldap", 3268: "ldap", 636: "ldaps", 3269: "ldaps"}


def check_has_frontend(report: Report) -> None:
    """Check that a site with ``identity`` has a control node to log in to."""
    if report.site.identity and not report.site.with_role(Role.CONTROL):
        report.problem(
            ("identity",),
            "no control node is there to log in to",
            "give a node the role control, or remove the section",
            depends_on=[("nodes",)],
        )


def check_ldap_ports(report: Report) -> None:
    """Check that each LDAP server's URL scheme, ldap or ldaps, matches its well-known port."""
    if not report.site.identity or not (ldap := report.site.identity.ldap):
        return
    for index, server in enumerate(map(urlsplit, ldap.servers)):
        expected_scheme = _SCHEME_OF_PORT.get(server.port or 0, server.scheme)
        if expected_scheme != server.scheme:
            handshake_text = (
                "with TLS" if expected_scheme == "ldaps" else "in plain text, before StartTLS"
            )
            report.fault(
                ("identity", "ldap", "servers", index),
                f"on port {server.port} a connection begins {handshake_text}, so nobody"
                " could log in",
                f"write {expected_scheme}://{server.netloc}",
            )


def check_ldap(report: Report) -> None:
    """Check the LDAP group mappings, DEFAULT_AUTH, and the LDAP server's CA certificates.

    Each mapped LDAP group must be findable below the base, be listed once, and map to an existing
    OpenNebula group. DEFAULT_AUTH must stay ``ldap``, and ``authority`` must include a root
    certificate.
    """
    site = report.site
    if not site.identity or not (ldap := site.identity.ldap):
        return
    known_groups = (*BUILTIN_GROUPS, *with_workers(site).groups)
    seen_dns = set()
    for dn, group in ldap.groups.items():
        path: YamlPath = ("identity", "ldap", "groups", dn)
        if group not in known_groups:
            report.problem(
                path,
                f"unknown group {group!r}",
                did_you_mean(group, known_groups) or "add it to opennebula.groups",
                depends_on=[("opennebula", "groups"), ("workers",)],
            )
        elif group == "oneadmin":
            report.note(
                path,
                "whoever can change this group in the directory controls the whole cloud",
                "map it to another group, unless you want that",
            )
        normalized_dn = compact_dn(dn).lower()
        base_dn = compact_dn(ldap.base).lower()
        if normalized_dn in seen_dns:
            report.problem(path, "is mapped twice, in another spelling", "remove one of the two")
        seen_dns.add(normalized_dn)
        if ldap.membership != "memberOf" and not normalized_dn.endswith(f",{base_dn}"):
            report.problem(
                path,
                f"is not below the base {ldap.base}, so it would never be found",
                "write the group's whole name, and choose a base above both people and groups",
                depends_on=[("identity", "ldap", "membership")],
            )
    if site.opennebula.settings.get("DEFAULT_AUTH", "ldap") != "ldap":
        report.problem(
            ("opennebula", "settings", "DEFAULT_AUTH"), "identity.ldap sets it", "remove it"
        )
    if ldap.authority:
        path = ("identity", "ldap", "authority")
        certificates = _load_certificates(report, path, ldap.authority)
        if certificates and all(
            certificate.issuer != certificate.subject for certificate in certificates
        ):
            report.problem(
                path,
                "has no root certificate, so no server would be trusted",
                f"add that of {certificates[-1].issuer.rfc4514_string()}",
            )


def check_x509_cas(report: Report) -> None:
    """Check that each entry of ``identity.x509`` is a single CA certificate."""
    if not report.site.identity:
        return
    for name, ca in report.site.identity.x509.items():
        path = ("identity", "x509", name, "certificate")
        certificates = _load_certificates(report, path, ca.certificate)
        hint = "give only the certificate of the CA that signs the users' certificates"
        if len(certificates) > 1:
            report.problem(path, f"has {len(certificates)} certificates", hint)
        elif certificates and not any(
            getattr(extension.value, "ca", False) for extension in certificates[0].extensions
        ):
            report.problem(path, "is not a CA certificate", hint)


def check_user_subjects(report: Report) -> None:
    """Check that a user with a subject DN has a trusted CA, and no other way to log in."""
    site = report.site
    for name, user in site.opennebula.users.items():
        path = ("opennebula", "users", name, "subject")
        if not user.subject:
            continue
        if name in BUILTIN_USERS or name in site.workers:
            report.problem(path, f"programs log in as {name} with a password", "remove it")
        elif "auth_driver" in user.model_fields_set:
            report.problem(path, "chooses the driver itself", "remove auth_driver")
        elif not (site.identity and site.identity.x509):
            report.problem(
                path,
                "no CA is trusted to sign it",
                "add identity.x509;"
                " see docs/optional/manage-logins-and-bans.md, X.509 certificates",
                depends_on=[("identity",)],
            )


def _load_certificates(report: Report, path: YamlPath, pem: str) -> list[Certificate]:
    """Parse PEM certificates, and note expired ones; if damaged, report it and return []."""
    from cryptography.x509 import load_pem_x509_certificates

    try:
        certificates = load_pem_x509_certificates(pem.encode())
    except ValueError:
        report.problem(path, "is damaged", "copy all lines of the PEM file again")
        return []
    for certificate in certificates:
        if (expires_at := certificate.not_valid_after_utc) < datetime.now(UTC):
            report.note(path, f"expired on {expires_at:%Y-%m-%d}", "give the CA's new certificate")
    return certificates
