"""The inventory groups of a site: one for each role, service, release, family and hardware."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from operator import methodcaller
from typing import Final

from b2ct.compat.old_names import Kind, plain_aliases
from b2ct.derived.lvs_resolved import lvs_members
from b2ct.derived.pair import resolve_ha_pair
from b2ct.inventory.roles import PARTS
from b2ct.inventory.roles.batch import batch_members
from b2ct.inventory.roles.cluster import cluster_members, sbd_members
from b2ct.inventory.roles.mariadb import database_members
from b2ct.inventory.roles.storage_clients import ceph_members, nfs_members
from b2ct.inventory.roles.vm_network import members as vm_network_members
from b2ct.model import RELEASES, HaEngine, Role, Site

#: Prefix of the groups of hardware: ``hardware_control`` must differ from the role ``control``.
HARDWARE_PREFIX = "hardware_"


@dataclass(frozen=True)
class Group:
    """A group: the hosts that are directly in it, and its child groups."""

    name: str
    hosts: tuple[str, ...]
    children: tuple[str, ...] = ()


def _pair_members(engine: HaEngine, site: Site) -> tuple[str, ...]:
    found = resolve_ha_pair(site)
    if found is None or found.engine is not engine:
        return ()
    return tuple(node.name for node in found.nodes)


_SERVICES: Final = {part.group: part.group_members for part in PARTS if part.group}
_ENGINES: Final = {
    f"pair_{engine.value}": functools.partial(_pair_members, engine)
    for engine in (HaEngine.HEARTBEAT, HaEngine.PACEMAKER)
}
#: The groups that every site has, even if empty: Ansible warns about plays for unknown groups.
_MEMBERS: Final[Mapping[str, Callable[[Site], tuple[str, ...]]]] = {
    **{role.value: methodcaller("with_role", role) for role in Role},
    "database": database_members,
    "cvmfs": lambda site: site.with_role(*site.cvmfs.clients),
    "batch": batch_members,
    **_ENGINES,
    "cluster": cluster_members,
    "sbd": sbd_members,
    **_SERVICES,
    "nfs_client": nfs_members,
    "ceph_client": ceph_members,
    "lvs": lvs_members,
    "vm_network": vm_network_members,
}
#: The groups that consist of other groups. Every site has them.
_CHILDREN: Final[Mapping[str, tuple[str, ...]]] = {"ha": tuple(_ENGINES)}
#: All possible names of groups, but for those of hardware: they have an underscore, which host
#: names cannot have. ``all`` and ``ungrouped`` are Ansible's own.
GROUP_NAMES: Final = frozenset(
    {
        "all",
        "ungrouped",
        *_MEMBERS,
        *_CHILDREN,
        *(release.group for release in RELEASES.values()),
        *(release.family.value for release in RELEASES.values()),
    }
)
#: The groups of optional services. At a site without the service, a node may have such a name.
#: Ansible takes a bare name for the host, so plays select these groups with ``all:&NAME``.
OPTIONAL_GROUPS: Final = frozenset({"batch", "cluster", "ha", "lvs", "sbd", *_SERVICES})


def is_group(name: str, site: Site) -> bool:
    """Return whether a name is taken by a group, so that no node can have it."""
    if name not in OPTIONAL_GROUPS:
        return name in GROUP_NAMES
    return any(_MEMBERS[group](site) for group in _CHILDREN.get(name, (name,)))


def groups(site: Site) -> tuple[Group, ...]:
    """Return one group of each role and service, one of each release that a node has (``el9``,
    ``debian13``) below its family (``el``, ``debian``), and one of each hardware
    (``hardware_<name>``).

    ``database`` are the members of the database, a cluster's arbitrator among them, ``cvmfs`` are
    the nodes that mount repositories. ``ha`` is the failover pair, in ``pair_heartbeat`` or in
    ``pair_pacemaker``; ``cluster`` are the hypervisors that fence each other, ``sbd`` those that do
    it through shared disks, ``san`` those that share disks, ``lvs`` directors and servers of
    service addresses, ``vm_network`` the nodes that the network with ``nat`` connects. ``batch`` is
    the node of the Slurm controller. ``nfs_client`` and ``ceph_client`` use storage servers.
    """
    # A group's old name is its sibling, not its child, so that the new name's group_vars win.
    old_names = plain_aliases(Kind.GROUP).items()
    host_groups = [Group(name, members(site)) for name, members in _MEMBERS.items()]
    aliases = [Group(old_name, _MEMBERS[new_name](site)) for old_name, new_name in old_names]
    parent_groups = []
    for parent, children in _CHILDREN.items():
        child_aliases = [old_name for old_name, new_name in old_names if new_name in children]
        parent_groups.append(Group(parent, (), (*children, *child_aliases)))
    return (
        *host_groups,
        *aliases,
        *parent_groups,
        *_release_groups(site),
        *_hardware_groups(site),
    )


def _release_groups(site: Site) -> tuple[Group, ...]:
    members: dict[str, list[str]] = {}
    families: dict[str, list[str]] = {}
    for name, node in site.resolved.items():
        release = node.release
        members.setdefault(release.group, []).append(name)
        below = families.setdefault(release.family.value, [])
        if release.group not in below:
            below.append(release.group)
    return (
        *(Group(name, tuple(hosts)) for name, hosts in sorted(members.items())),
        *(Group(name, (), tuple(sorted(below))) for name, below in sorted(families.items())),
    )


def _hardware_groups(site: Site) -> tuple[Group, ...]:
    return tuple(
        Group(
            HARDWARE_PREFIX + hardware,
            tuple(name for name, node in site.nodes.items() if node.hardware == hardware),
        )
        for hardware in site.hardware
    )
