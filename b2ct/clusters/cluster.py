"""The members of the hypervisors' cluster, and the cluster as Pacemaker sees it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import RemoteHosts, open_hosts
from b2ct.shared.cluster_state import ClusterState, parse_crm_mon

CRM_MON: Final = "crm_mon --one-shot --inactive --output-as=xml"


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
                return name, parse_crm_mon(result.text)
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
