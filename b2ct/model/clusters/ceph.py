"""Section ``ceph``: an existing Ceph cluster for OpenNebula's datastores."""

from __future__ import annotations

from typing import Annotated, Final
from uuid import UUID, uuid5

from pydantic import Field

from b2ct.model.types import Model, matching

#: Not ceph.conf: on a node, that file may belong to another cluster, or to Ceph's own tools.
CONFIGURATION: Final = "/etc/ceph/b2ct.conf"
#: A datastore with any of these attributes defines its own access to its Ceph cluster.
ACCESS_ATTRIBUTES: Final = ("CEPH_HOST", "CEPH_USER", "CEPH_SECRET", "CEPH_CONF", "CEPH_KEY")
# No IPv6 addresses: oned reads everything after the first colon as the port (do_network_hosts in
# LibVirtDriverKVM.cc).
_Monitor = Annotated[
    str,
    matching(
        r"^[A-Za-z0-9][A-Za-z0-9.-]*(:[0-9]{1,5})?$",
        "a name or IPv4 address, such as mon1.example.org or 10.40.0.1:3300 (for IPv6, a name)",
    ),
]
_NAME_PATTERN = r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}$"


class Ceph(Model):
    """An existing Ceph cluster. The Ceph user's key is vault_ceph_key."""

    monitors: tuple[_Monitor, ...] = Field(min_length=1, description="The cluster's monitors")
    fsid: Annotated[
        str,
        matching(r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", "what 'ceph fsid' prints"),
    ] = Field(description="Cluster ID, from 'ceph fsid'")
    user: Annotated[str, matching(_NAME_PATTERN, "a name of letters, digits, _, . and -")] = Field(
        "libvirt", description="Ceph user, without 'client.'"
    )
    pool: Annotated[str, matching(_NAME_PATTERN, "a name of letters, digits, _, . and -")] = Field(
        "one", description="Pool for datastores without a POOL_NAME attribute"
    )

    @property
    def secret(self) -> str:
        """The UUID of the libvirt secret with the Ceph user's key; equal on all hypervisors."""
        return str(uuid5(UUID(self.fsid), self.user))
