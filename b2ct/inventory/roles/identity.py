"""The role ``identity``: authentication with LDAP or with X.509 certificates."""

from __future__ import annotations

from typing import Any

from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Secret
from b2ct.model.services.identity import compact_dn, ldap_server


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes, if the site has an ``identity`` section."""
    return site.with_role(Role.CONTROL) if site.identity else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the LDAP settings, the trusted CAs, and the users' subject DNs."""
    if site.identity is None or Role.CONTROL not in node.roles:
        return {}
    variables: dict[str, Any] = {}
    if ldap := site.identity.ldap:
        variables["ldap"] = ldap.model_dump(mode="json", exclude_none=True) | {
            "servers": [ldap_server(url) for url in ldap.servers],
            "groups": [{"dn": compact_dn(dn), "name": name} for dn, name in ldap.groups.items()],
        }
        if ldap.bind_dn:
            variables["ldap_password"] = Secret("vault_ldap_password")
    if site.identity.x509:
        users = site.opennebula.users.items()
        variables["authorities"] = site.identity.model_dump(mode="json")["x509"]
        variables["subjects"] = {name: user.subject for name, user in users if user.subject}
    return {f"identity_{name}": value for name, value in variables.items()}
