"""What the roles of a site have that cannot be rebuilt, as their meta/b2ct.yml declare it."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import Final

from b2ct.collection.roles import Store, arguments_by_role, role_declaration
from b2ct.derived.datastore_folders import datastore_location
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, step_of
from b2ct.model import SanDriver, Site
from b2ct.model.paths import DATASTORES

#: The parts whose contents oned names: files of the front-end, files on GFS2, and logical volumes.
IMAGES: Final = "images"
SAN: Final = "san"
VOLUMES: Final = "volumes"
LISTED: Final = (IMAGES, SAN, VOLUMES)


@dataclass(frozen=True)
class SiteStore:
    """A store of a role, with the nodes that may have it."""

    name: str
    role: str
    store: Store
    nodes: tuple[str, ...]

    @property
    def is_on_san(self) -> bool:
        """Whether any member of the SAN can read and restore it."""
        return self.store.node == "member"

    def without(self, lost: Collection[str]) -> SiteStore:
        """Return it without some nodes, unless it has no others."""
        return replace(self, nodes=tuple(it for it in self.nodes if it not in lost) or self.nodes)

    def nodes_now(self, running: RunningSite) -> list[str]:
        """Return the node to save it from, and then the others that get it back, too."""
        if self.is_on_san:
            return [member_with_san(running, self.nodes)]
        if self.store.node == "first" or len(self.nodes) == 1:
            return [self.nodes[0]]
        active = running.frontend().name
        ordered = sorted(self.nodes, key=lambda name: name != active)
        return ordered if self.store.node == "each" else ordered[:1]

    def sources(self, running: RunningSite) -> list[str]:
        """Return the nodes that it can be saved from, the best first."""
        if self.is_on_san:
            return list(self.nodes)
        try:
            best = self.nodes_now(running)[:1]
        except B2ctError:  # no control node is active
            best = []
        alike = self.store.alike or self.store.node == "each"
        return best + [name for name in self.nodes if alike and name not in best]

    def command(self, text: str, *words: str) -> str:
        """Return the command for one of its keys: a line of shell, or a program of the role."""
        program, *own = text.split()
        if program.endswith(".sh"):
            return step_of(self.role, program, *own, *words)
        return shlex.join(["sh", "-c", text, self.name, *words])


def member_with_san(running: RunningSite, members: Iterable[str]) -> str:
    """Return the first member that answers and has the SAN. A bare mount point looks empty."""
    san = running.site.san
    assert san is not None
    mount = shlex.quote(san.filesystem.mount)
    probe = f"mountpoint {mount} >&2 && ls {mount} >/dev/null"
    if san.driver is SanDriver.LVM:
        probe = shlex.join(["lvm", "vgs", "--readonly", san.volume_group])
    reasons = []
    for name in members:
        answer = running.hosts.run(name, probe)
        if answer.code == 0:
            return name
        reasons.append(f"{name} cannot reach the SAN: {' '.join(answer.reason.split())}")
    raise B2ctError("; ".join(reasons), f"see: {running.command('status')}")


def _moved(store: Store, site: Site) -> Store:
    """Return a store with the site's folder of datastores in place of OpenNebula's default."""
    if store.room != DATASTORES:
        return store
    if store.node == "member" and site.san:
        return store.model_copy(update={"room": site.san.filesystem.mount})
    keep = store.keep.replace(DATASTORES, shlex.quote(datastore_location(site)))
    return store.model_copy(update={"keep": keep, "room": datastore_location(site)})


def site_stores(running: RunningSite) -> list[SiteStore]:
    """Return the stores that a site has, in the order in which they are restored."""
    found = []
    for role in sorted(arguments_by_role()):
        declared = role_declaration(role)
        if not declared:
            continue
        for name, store in declared.backup.items():
            nodes = []
            for node in running.known(running.fleet.groups.get(store.group, ())):
                variables = running.targets[node].variables
                if all(variables.get(key) == value for key, value in store.when.items()):
                    nodes.append(node)
            if nodes:
                found.append(SiteStore(name, role, _moved(store, running.site), tuple(nodes)))
    phases = ("first", "stopped", "last")
    return sorted(found, key=lambda site_store: phases.index(site_store.store.restore))
