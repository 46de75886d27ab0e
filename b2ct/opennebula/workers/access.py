"""The endpoints, CA certificates and credentials with which an organisation reaches the cloud."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from b2ct.derived.lvs_resolved import balanced_services
from b2ct.derived.pair import resolve_ha_pair
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import LvsKind, Role, Site
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.ports import HTTPS_PORT
from b2ct.model.services.grid import GRID_CERTIFICATE
from b2ct.model.services.workers import Workers
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, fleet
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import run_on_reachable
from b2ct.shared.suggest import did_you_mean

#: Where every node keeps the certificate of the site CA.
_CA_FILE: Final = f"{TLS_FOLDER}/ca.pem"


@dataclass(frozen=True)
class CloudAccess:
    """The address, CA and credentials for oned's XML-RPC interface.

    ``authority`` is the PEM certificate of the CA that signed the front-end's certificate; empty
    for a public CA. ``passwords`` are those of the workers' OpenNebula users.
    """

    host: str
    port: int
    authority: str
    passwords: dict[str, str] = field(repr=False)
    ec2_secrets: dict[str, str] = field(default_factory=dict, repr=False)
    #: Like ``authority``, but for the certificate of the grid CE.
    grid_authority: str = ""

    @property
    def endpoint(self) -> str:
        """Address of the XML-RPC interface."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"https://{host}:{self.port}/RPC2"

    @property
    def ec2_endpoint(self) -> str:
        """Address of the EC2 interface."""
        return self.endpoint.replace(f":{HTTPS_PORT}/", "/").removesuffix("RPC2") + "ec2/"

    def password(self, user: str, *, ec2: bool = False) -> str:
        """Return the password of a user, or the secret key for EC2.

        :raises B2ctError: the vault is locked.
        """
        secrets_by_user = self.ec2_secrets if ec2 else self.passwords
        if user not in secrets_by_user:
            raise B2ctError(
                f"the password of {user!r} is unknown",
                "give the password of the vault, for example with --ask-vault-pass",
            )
        return secrets_by_user[user]


def select_workers(site: Site, names: Sequence[str]) -> dict[str, Workers]:
    """Return the named entries of ``workers`` in site.yml, or all if no name is given.

    :raises B2ctError: a name is unknown, or the site has no workers.
    """
    if not site.workers:
        raise B2ctError(
            f"the site {site.site.name} has no workers", "describe them in workers: of site.yml"
        )
    for name in names:
        if name not in site.workers:
            raise B2ctError(f"unknown workers {name!r}", did_you_mean(name, site.workers))
    return {name: workers for name, workers in site.workers.items() if not names or name in names}


def public_name(site: Site) -> str:
    """Return the name or address under which users reach the front-end."""
    if site.opennebula.names:
        return site.opennebula.names[0]
    for service in balanced_services(site):
        if service.section.kind is LvsKind.FIREEDGE:
            return str(service.address)
    if ha_pair := resolve_ha_pair(site):
        return str(ha_pair.address.ip)
    return site.resolved[site.with_role(Role.CONTROL)[0]].fqdn


def read_access(loaded: LoadedSite, vault: VaultOptions, login: Login) -> CloudAccess:
    """Return the address, credentials and CA with which organisations reach the cloud.

    The site CA's certificate is read from the first control node, unless site.yml gives the
    front-end and the grid CE certificates of their own.

    :raises B2ctError: the node does not answer, or has no certificate yet.
    """
    site = loaded.site
    if not site.with_role(Role.CONTROL):
        raise B2ctError("the site has no control node", "give a node the role control")
    (control,) = fleet(loaded.path, site.with_role(Role.CONTROL)[:1], vault, login).targets
    ca_pem = ""
    ca_signs_frontend = "opennebula" not in site.tls.certificates
    ca_signs_grid = site.grid is not None and GRID_CERTIFICATE not in site.tls.certificates
    if ca_signs_frontend or ca_signs_grid:
        with socket_folder() as sockets:
            hosts = RemoteHosts(site, {control.name: control.connection}, sockets)
            result = run_on_reachable(hosts, control.name, f"cat {shlex.quote(_CA_FILE)}")
        if result.code != 0:
            raise B2ctError(
                f"{control.name}: the certificate of the site CA cannot be read: {result.reason}",
                "deploy the site first: b2ct deploy",
            )
        ca_pem = f"{result.text}\n"
    passwords = control.variables.get("opennebula_objects_user_passwords") or {}
    secrets = control.variables.get("ec2_secrets") or {}
    return CloudAccess(
        host=public_name(site),
        port=HTTPS_PORT,
        authority=ca_pem if ca_signs_frontend else "",
        passwords=dict(passwords),
        ec2_secrets=dict(secrets),
        grid_authority=ca_pem if ca_signs_grid else "",
    )
