"""The servers to which OpenNebula logs in with oneadmin's ssh key."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from b2ct.model.site import Site
from b2ct.model.types import Role

#: The datastore attributes that name servers, each with the attribute that names the login user.
_USER_KEY_BY_SERVER_KEY: Final = {
    "BRIDGE_LIST": "",
    "RSYNC_HOST": "RSYNC_USER",
    "RESTIC_SFTP_SERVER": "RESTIC_SFTP_USER",
}


def datastore_logins(attributes: Mapping[str, object]) -> Iterator[str]:
    """Yield a HOST or USER@HOST for each server that OpenNebula logs in to for a datastore."""
    for servers_key, user_key in _USER_KEY_BY_SERVER_KEY.items():
        user = attributes.get(user_key)
        for host in str(attributes.get(servers_key) or "").split():
            yield f"{user}@{host}" if user else host


def is_managed(site: Site, login: str) -> bool:
    """Return whether b2ct itself authorizes oneadmin's key for this HOST or USER@HOST.

    It does so for the user oneadmin on the site's control nodes and hypervisors.
    """
    node_addresses: set[str] = set()
    for name in site.with_role(Role.CONTROL, Role.HYPERVISOR):
        node = site.resolved[name]
        node_addresses |= {
            name,
            node.fqdn,
            *(address for link in node.links for address in link.fixed),
        }
    return login.removeprefix("oneadmin@") in node_addresses
