"""Rules about the section ``identity``, and about users with certificates."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from b2ct.check.report import Report
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role
from b2ct.model.opennebula.cloud import OWN_GROUPS, OWN_USERS
from b2ct.model.services.identity import compact
from b2ct.text.suggest import did_you_mean

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

#: The scheme that a port expects; 3268 and 3269 are those of Active Directory's global catalog.
_SCHEME_OF_PORT: Final = {389: "ldap", 3268: "ldap", 636: "ldaps", 3269: "ldaps"}


def front_end(report: Report) -> None:
    """There is an OpenNebula to log in to."""
    if report.site.identity and not report.site.with_role(Role.CONTROL):
        report.problem(
            ("identity",),
            "no control node is there to log in to",
            "give a node the role control, or remove the section",
            depends_on=[("nodes",)],
        )


def ports(report: Report) -> None:
    """TLS begins at once on the directory's ports that expect it, and only there."""
    if not report.site.identity or not (ldap := report.site.identity.ldap):
        return
    for index, server in enumerate(map(urlsplit, ldap.servers)):
        scheme = _SCHEME_OF_PORT.get(server.port or 0, server.scheme)
        if scheme != server.scheme:
            begins = "with TLS" if scheme == "ldaps" else "in plain text, before StartTLS"
            report.fault(
                ("identity", "ldap", "servers", index),
                f"on port {server.port} a connection begins {begins}, so nobody could log in",
                f"write {scheme}://{server.netloc}",
            )


def directory(report: Report) -> None:
    """The directory's groups can be found, and lead to groups that exist."""
    site = report.site
    if not site.identity or not (ldap := site.identity.ldap):
        return
    known = (*OWN_GROUPS, *with_workers(site).groups)
    seen = set()
    for dn, group in ldap.groups.items():
        path: YamlPath = ("identity", "ldap", "groups", dn)
        if group not in known:
            report.problem(
                path,
                f"unknown group {group!r}",
                did_you_mean(group, known) or "add it to opennebula.groups",
                depends_on=[("opennebula", "groups"), ("workers",)],
            )
        elif group == "oneadmin":
            report.note(
                path,
                "whoever can change this group in the directory controls the whole cloud",
                "map it to another group, unless you want that",
            )
        name = compact(dn).lower()
        base = compact(ldap.base).lower()
        if name in seen:
            report.problem(path, "is mapped twice, in another spelling", "remove one of the two")
        seen.add(name)
        if ldap.membership != "memberOf" and not name.endswith(f",{base}"):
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
        found = _certificates(report, path, ldap.authority)
        if found and all(one.issuer != one.subject for one in found):
            report.problem(
                path,
                "has no root certificate, so no server would be trusted",
                f"add that of {found[-1].issuer.rfc4514_string()}",
            )


def authorities(report: Report) -> None:
    """Each authority is one certificate that may sign others."""
    if not report.site.identity:
        return
    for name, one in report.site.identity.x509.items():
        path = ("identity", "x509", name, "certificate")
        found = _certificates(report, path, one.certificate)
        hint = "give only the certificate of the CA that signs the users' certificates"
        if len(found) > 1:
            report.problem(path, f"has {len(found)} certificates", hint)
        elif found and not any(getattr(it.value, "ca", False) for it in found[0].extensions):
            report.problem(path, "is not a CA certificate", hint)


def subjects(report: Report) -> None:
    """A user with a subject has an authority, and no other way to log in."""
    site = report.site
    for name, user in site.opennebula.users.items():
        path = ("opennebula", "users", name, "subject")
        if not user.subject:
            continue
        if name in OWN_USERS or name in site.workers:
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


def _certificates(report: Report, path: YamlPath, text: str) -> list[Certificate]:
    from cryptography.x509 import load_pem_x509_certificates

    try:
        found = load_pem_x509_certificates(text.encode())
    except ValueError:
        report.problem(path, "is damaged", "copy all lines of the PEM file again")
        return []
    for one in found:
        if (end := one.not_valid_after_utc) < datetime.now(UTC):
            report.note(path, f"expired on {end:%Y-%m-%d}", "give the CA's new certificate")
    return found
