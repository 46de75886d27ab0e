"""The inventory groups of a site: one for each role, service, release, family and hardware."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from operator import methodcaller
from typing import Final

from b2ct.derived.lvs_resolved import lvs_members
from b2ct.derived.pair import resolve_ha_pair
from b2ct.inventory.roles import ROLE_SOURCES
from b2ct.inventory.roles.batch import batch_members
from b2ct.inventory.roles.cluster import cluster_members, sbd_members
from b2ct.inventory.roles.mariadb import database_members
from b2ct.inventory.roles.storage_clients import ceph_members, nfs_members
from b2ct.inventory.roles.vm_network import members as vm_network_members
from b2ct.model import RELEASES, HaEngine, Role, Site

#: Prefix of the hardware groups: ``hardware_control`` must differ from the role ``control``.
HARDWARE_PREFIX = "hardware_"
#: The group of all nodes. The playbooks leave an inventory's other hosts alone.
NODES_GROUP: Final = "b2ct_nodes"


@dataclass(frozen=True)
class Group:
    """A group: the hosts that are directly in it, and its child groups."""

    name: str
    hosts: tuple[str, ...]
    children: tuple[str, ...] = ()


def _ha_pair_members(engine: HaEngine, site: Site) -> tuple[str, ...]:
    """Return the nodes of the site's HA pair if it uses ``engine``, else nothing."""
    ha_pair = resolve_ha_pair(site)
    if ha_pair is None or ha_pair.engine is not engine:
        return ()
    return tuple(node.name for node in ha_pair.nodes)


_SERVICE_GROUPS: Final = {part.group: part.group_members for part in ROLE_SOURCES if part.group}
_HA_ENGINE_GROUPS: Final = {
    f"pair_{engine.value}": functools.partial(_ha_pair_members, engine)
    for engine in (HaEngine.HEARTBEAT, HaEngine.PACEMAKER)
}
#: The groups that every site has, even if empty: Ansible warns about plays for unknown groups.
_MEMBERS_BY_GROUP: Final[Mapping[str, Callable[[Site], tuple[str, ...]]]] = {
    NODES_GROUP: lambda site: tuple(site.resolved),
    **{role.value: methodcaller("with_role", role) for role in Role},
    "database": database_members,
    "cvmfs": lambda site: site.with_role(*site.cvmfs.clients),
    "batch": batch_members,
    **_HA_ENGINE_GROUPS,
    "cluster": cluster_members,
    "sbd": sbd_members,
    **_SERVICE_GROUPS,
    "nfs_client": nfs_members,
    "ceph_client": ceph_members,
    "lvs": lvs_members,
    "vm_network": vm_network_members,
}
#: The groups that consist of other groups. Every site has them.
_CHILD_GROUPS: Final[Mapping[str, tuple[str, ...]]] = {"ha": tuple(_HA_ENGINE_GROUPS)}
#: All possible group names except the hardware groups, whose underscore no host name can have.
#: ``all`` and ``ungrouped`` are Ansible's own.
GROUP_NAMES: Final = frozenset(
    {
        "all",
        "ungrouped",
        *_MEMBERS_BY_GROUP,
        *_CHILD_GROUPS,
        *(release.group for release in RELEASES.values()),
        *(release.family.value for release in RELEASES.values()),
    }
)
#: The groups of optional services. At a site without the service, a node may have such a name.
OPTIONAL_GROUPS: Final = frozenset({"batch", "cluster", "ha", "lvs", "sbd", *_SERVICE_GROUPS})


def is_group(name: str, site: Site) -> bool:
    """Return whether a name is taken by an inventory group, so that no node can have it.

    The group of an optional service takes its name only if it has members at this site.
    """
    if name not in OPTIONAL_GROUPS:
        return name in GROUP_NAMES
    return any(_MEMBERS_BY_GROUP[group](site) for group in _CHILD_GROUPS.get(name, (name,)))


def groups(site: Site) -> tuple[Group, ...]:
    """Return a site's groups: by role, by service, by release and by hardware.

    A release in use (``el9``, ``debian13``) is a child of its family (``el``, ``debian``). Hardware
    groups are named ``hardware_<name>``.

    ``database`` holds the database members, including a cluster's arbitrator, and ``cvmfs`` the
    nodes that mount repositories. ``ha`` is the HA pair, in ``pair_heartbeat`` or
    ``pair_pacemaker``. ``cluster`` holds the hypervisors that fence each other, ``sbd`` those that
    do so through SBD disks, and ``san`` those that share LUNs. ``lvs`` holds the directors and
    servers of virtual IPs, and ``vm_network`` the nodes that the network with ``nat`` connects.
    ``batch`` is the Slurm controller. ``nfs_client`` and ``ceph_client`` use storage servers.
    """
    host_groups = [Group(name, members(site)) for name, members in _MEMBERS_BY_GROUP.items()]
    parent_groups = [Group(name, (), children) for name, children in _CHILD_GROUPS.items()]
    return (*host_groups, *parent_groups, *_release_groups(site), *_hardware_groups(site))


def _release_groups(site: Site) -> tuple[Group, ...]:
    """Return a group for each release in use, and a parent group for each OS family."""
    members: dict[str, list[str]] = {}
    families: dict[str, list[str]] = {}
    for name, node in site.resolved.items():
        release = node.release
        members.setdefault(release.group, []).append(name)
        child_groups = families.setdefault(release.family.value, [])
        if release.group not in child_groups:
            child_groups.append(release.group)
    return (
        *(Group(name, tuple(hosts)) for name, hosts in sorted(members.items())),
        *(
            Group(name, (), tuple(sorted(child_groups)))
            for name, child_groups in sorted(families.items())
        ),
    )


def _hardware_groups(site: Site) -> tuple[Group, ...]:
    hardware_groups = []
    for hardware in site.hardware:
        members = tuple(name for name, node in site.nodes.items() if node.hardware == hardware)
        hardware_groups.append(Group(HARDWARE_PREFIX + hardware, members))
    return tuple(hardware_groups)
