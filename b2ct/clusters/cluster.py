"""The members of the hypervisors' cluster, and the cluster as Pacemaker sees it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import RemoteHosts, open_hosts

if TYPE_CHECKING:
    from b2ct.shared.cluster_state import ClusterState

CRM_MON: Final = "crm_mon --one-shot --inactive --output-as=xml"


def read_cluster(crm_mon_xml: str) -> ClusterState:
    """Return the state of the cluster from the output of :data:`CRM_MON`.

    :raises ValueError: the output does not describe a cluster.
    """
    # Imported late: if the collection is imported before Ansible's loader, Ansible does not find
    # it.
    from b2ct.shared.cluster_state import parse_crm_mon

    return parse_crm_mon(crm_mon_xml)


@dataclass(frozen=True)
class ClusterMembers(RemoteHosts):
    """SSH connections to the members of a site's cluster."""

    @property
    def names(self) -> tuple[str, ...]:
        """The members' names, in the order of the site file."""
        return self.site.cluster_nodes

    def cluster(self, without: str = "") -> tuple[str, ClusterState]:
        """Return the name of the first member that answers crm_mon, and the cluster's state.

        :param without: a member that is not asked.

        :raises B2ctError: no member answers.
        """
        reason = "it has no other member"
        for name in self.names:
            if name == without:
                continue
            result = self.run(name, CRM_MON)
            if result.code == 0:
                return name, read_cluster(result.text)
            reason = f"{name}: {result.reason}"
        raise B2ctError(
            f"no member of the cluster answers: {reason}",
            "see docs/core/set-up-the-san.md, or set it up with: b2ct deploy SITE --stage storage",
        )


@contextlib.contextmanager
def open_members(loaded: LoadedSite, vault: VaultOptions, login: Login) -> Iterator[ClusterMembers]:
    """Open connections to the members of a site's cluster.

    :raises B2ctError: the site has no cluster.
    """
    site = loaded.site
    if not site.cluster_nodes:
        raise B2ctError(
            f"the site {site.site.name} has neither a section cluster nor san",
            "add them to site.yml; see docs/core/set-up-the-san.md",
        )
    with open_hosts(ClusterMembers, loaded, site.cluster_nodes, vault, login) as members:
        yield members
