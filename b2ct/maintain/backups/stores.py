"""The stores of a site: the data that each role declares for backup in its meta/b2ct.yml."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import Final

from b2ct.declarations.roles import Store, arguments_by_role, role_declaration
from b2ct.derived.datastore_folders import datastore_location
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.model import SanDriver, Site
from b2ct.model.paths import DATASTORES

#: The parts whose paths come from oned: files on the front-end, files on GFS2, and logical volumes.
IMAGES: Final = "images"
SAN: Final = "san"
VOLUMES: Final = "volumes"
ONED_LISTED_PARTS: Final = (IMAGES, SAN, VOLUMES)


@dataclass(frozen=True)
class SiteStore:
    """A role's backup declaration (its store), with the nodes that may have the data.

    ``name`` is the name of the backup part, and ``role`` the Ansible role that declares it.
    """

    name: str
    role: str
    store: Store
    nodes: tuple[str, ...]

    @property
    def is_on_san(self) -> bool:
        """Whether the data are on the SAN, so that any member can read and restore them."""
        return self.store.node == "member"

    def without(self, lost: Collection[str]) -> SiteStore:
        """Return a copy without the ``lost`` nodes, unless no node would remain."""
        return replace(
            self, nodes=tuple(name for name in self.nodes if name not in lost) or self.nodes
        )

    def current_nodes(self, running: RunningSite) -> list[str]:
        """Return the node to back up from, followed by other nodes that a restore writes to.

        The store's ``node`` setting decides: any SAN member, the ``first`` node, the active
        front-end, or ``each`` node with the active one first.
        """
        if self.is_on_san:
            return [member_with_san(running, self.nodes)]
        if self.store.node == "first" or len(self.nodes) == 1:
            return [self.nodes[0]]
        active = running.frontend().name
        ordered = sorted(self.nodes, key=lambda name: name != active)
        return ordered if self.store.node == "each" else ordered[:1]

    def sources(self, running: RunningSite) -> list[str]:
        """Return the nodes that the store can be backed up from, the preferred one first.

        Other nodes are fallbacks only if they have the same data: on the SAN, if the store is
        declared ``alike``, or if it is restored to ``each`` node.
        """
        if self.is_on_san:
            return list(self.nodes)
        try:
            preferred = self.current_nodes(running)[:1]
        except B2ctError:  # no control node is active
            preferred = []
        has_copies = self.store.alike or self.store.node == "each"
        return preferred + [name for name in self.nodes if has_copies and name not in preferred]

    def command(self, text: str, *args: str) -> str:
        """Return the command for a store setting: a shell line, or a role's ``.sh`` script.

        ``text`` is the value of a setting such as ``files`` or ``load``. ``args`` become the
        positional parameters.
        """
        program, *script_args = text.split()
        if program.endswith(".sh"):
            return role_script_command(self.role, program, *script_args, *args)
        return shlex.join(["sh", "-c", text, self.name, *args])


def member_with_san(running: RunningSite, members: Iterable[str]) -> str:
    """Return the first reachable member that has access to the SAN; raise if none has.

    Without this check, an unmounted mount point would look like an empty store.
    """
    san = running.site.san
    assert san is not None
    mount = shlex.quote(san.filesystem.mount)
    probe = f"mountpoint {mount} >&2 && ls {mount} >/dev/null"
    if san.driver is SanDriver.LVM:
        probe = shlex.join(["lvm", "vgs", "--readonly", san.volume_group])
    reasons = []
    for name in members:
        result = running.hosts.run(name, probe)
        if result.code == 0:
            return name
        reasons.append(f"{name} cannot reach the SAN: {' '.join(result.reason.split())}")
    raise B2ctError("; ".join(reasons), f"see: {running.command('status')}")


def _with_site_paths(store: Store, site: Site) -> Store:
    """Return a store with the site's datastore folder in place of OpenNebula's default.

    ``room`` is the folder that needs free space for a restore, and ``keep`` the command that lists
    the files not to overwrite. A store on the SAN gets the SAN's mount point as its ``room``.
    """
    if store.room != DATASTORES:
        return store
    if store.node == "member" and site.san:
        return store.model_copy(update={"room": site.san.filesystem.mount})
    keep = store.keep.replace(DATASTORES, shlex.quote(datastore_location(site)))
    return store.model_copy(update={"keep": keep, "room": datastore_location(site)})


def site_stores(running: RunningSite) -> list[SiteStore]:
    """Return the stores that a site has, in the order in which they are restored.

    A store is data that a role declares for backup in its meta/b2ct.yml. It applies to the nodes of
    its ``group`` whose variables match its ``when``.
    """
    stores = []
    for role in sorted(arguments_by_role()):
        declared = role_declaration(role)
        if not declared:
            continue
        for name, store in declared.backup.items():
            nodes = []
            for node in running.ordered_nodes(running.fleet.groups.get(store.group, ())):
                variables = running.targets[node].variables
                if all(variables.get(key) == value for key, value in store.when.items()):
                    nodes.append(node)
            if nodes:
                stores.append(
                    SiteStore(name, role, _with_site_paths(store, running.site), tuple(nodes))
                )
    phases = ("first", "stopped", "last")
    return sorted(stores, key=lambda site_store: phases.index(site_store.store.restore))
