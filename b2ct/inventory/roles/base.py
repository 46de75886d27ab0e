"""The role ``base``: names, time, admins, ssh, firewall, updates."""

from __future__ import annotations

from itertools import count
from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.derived.reach import guest_bridges, guest_facing_interfaces
from b2ct.derived.sources import (
    PINNED_REPOS,
    custom_packages,
    custom_sources,
    needs_opennebula,
    package_access,
)
from b2ct.derived.vlans import guest_trunks
from b2ct.inventory.roles import qdevice
from b2ct.inventory.roles.mariadb import database_members
from b2ct.inventory.shared import shared_list, shared_mapping
from b2ct.model import Family, ResolvedNode, Role, Site

#: The number of update windows per night. Members of a larger cluster may share a window, but never
#: a majority of them.
UPDATE_WINDOWS: Final = 4


def site_variables(site: Site) -> dict[str, Any]:
    """Return the names, time servers and admins, which are the same on every node."""
    return {
        "base_hosts": shared_list("base_hosts", _etc_hosts_entries(site)),
        "base_updates_groups": _update_windows_by_group(site),
        "base_time_servers": list(site.site.time_servers),
        "base_admins": [
            {"name": admin.name, "comment": admin.full_name, "ssh_keys": list(admin.ssh_keys)}
            for admin in site.site.admins
        ],
    }


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's host name, mount options, packages, firewall and update settings.

    The host name is the one that the installer set: the FQDN on EL, the short name on Debian.
    ``base_updates_turn`` is the node's nightly update window, so that redundant nodes do not all
    update at once.
    """
    uses_short_name = node.release.family is Family.DEBIAN
    variables: dict[str, Any] = {
        "base_hostname": node.name if uses_short_name else node.fqdn,
        "base_fqdn": node.fqdn,
        "base_mount_options": {
            volume.mount: list(volume.options) for volume in node.volumes.values() if volume.options
        },
        "base_keep_volumes": {name: volume.keep for name, volume in node.volumes.items()},
        **_repository_variables(site, node),
        **_package_variables(site, node),
    }
    if Role.HYPERVISOR in node.roles:
        variables["base_firewall_bridges"] = True
        variables["base_firewall_guest_ports"] = ["one-*"]  # oned's names for tap devices
        if trunks := guest_trunks(site):
            variables["base_firewall_guest_trunks"] = trunks
    if bridges := guest_bridges(site, node):
        variables["base_firewall_guest_bridges"] = bridges
    if links := guest_facing_interfaces(site, node):
        variables["base_firewall_guest_links"] = links
        variables["base_firewall_node_subnets"] = list(site.service_subnets)
    if site.install.selinux and node.release.family is Family.EL:
        variables["base_selinux"] = site.install.selinux.value
    if node.name in site.ha_nodes and node.release.family is Family.EL:
        # DRBD's module may lag behind the kernel.
        variables["base_updates_kernel"] = False
    turn = _update_turns(site).get(node.name, 0) % UPDATE_WINDOWS
    return variables | ({"base_updates_turn": turn} if turn else {})


def _package_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the site's extra packages, and the node's settings for reaching repositories."""
    access = package_access(site, node.release)
    access["proxy_direct"] = access.pop("direct")
    return {
        "base_packages": list(
            dict.fromkeys(package.name for package in custom_packages(site, node.release))
        ),
        **{f"base_{name}": value for name, value in access.items() if value},
    }


def _repository_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the site's own repositories, and whether to remove OpenNebula's from the node."""
    sources = [
        source for source in custom_sources(site, node.release) if source.name not in PINNED_REPOS
    ]
    return {
        "base_repositories": [
            {
                "name": source.name,
                "url": source.url,
                "url_type": source.url_type.value,
                "gpg_key": source.gpg_key,
                "suite": source.suite,
                "components": list(source.components),
                "signed_metadata": source.signed_metadata,
            }
            for source in sources
        ],
        "base_repository_logins": {source.name: source.login for source in sources if source.login},
        "base_remove_opennebula_repository": not needs_opennebula(node.roles),
    }


def _redundant_groups(site: Site) -> list[tuple[str, ...]]:
    """Return the redundant node groups: HA pair, LVS directors, database, quorum voters."""
    directors = site.lvs.directors if site.lvs is not None else ()
    voters = qdevice.group_members(site) or site.cluster_nodes
    return [site.ha_nodes, directors, database_members(site), voters]


def _update_windows_by_group(site: Site) -> list[dict[str, int]]:
    """Return, for each group of redundant nodes, the update window of each member."""
    turns = _update_turns(site)
    groups = [group for group in _redundant_groups(site) if len(group) > 1]
    return [
        shared_mapping("update_turns", {name: turns[name] % UPDATE_WINDOWS for name in group})
        for group in groups
    ]


@cache_per_site
def _update_turns(site: Site) -> dict[str, int]:
    """Return an update turn (0, 1, ...) for each node that belongs to a redundant group.

    Two nodes of one group, such as an HA pair, never get the same turn. An update can restart or
    break a service, so the group's other nodes must keep working meanwhile.
    """
    groups = _redundant_groups(site)
    turns: dict[str, int] = {}
    for name in dict.fromkeys(name for group in groups for name in group):
        own_groups = [group for group in groups if name in group]
        used_turns = {turns[peer] for group in own_groups for peer in group if peer in turns}
        turns[name] = next(turn for turn in count() if turn not in used_turns)
    return turns


def _etc_hosts_entries(site: Site) -> list[dict[str, Any]]:
    """Return every fixed address of the site with its names, those of the service network first.

    A node's name resolves to its address on the service network. On other networks the node is
    called ``<name>-<network>``.
    """
    service_entries = []
    other_entries = []
    for node in site.resolved.values():
        for link in node.links:
            for address in link.fixed:
                if link.is_service:
                    service_entries.append({"address": address, "names": [node.fqdn, node.name]})
                else:
                    name = f"{node.name}-{link.network_name.replace('_', '-')}"
                    names = [f"{name}.{site.site.domain}", name]
                    other_entries.append({"address": address, "names": names})
    node_names = set(site.resolved)
    for network in site.networks.values():
        for vip_name, vip_address in network.service_addresses.items():
            name = vip_name.replace("_", "-")
            if name not in node_names:
                names = [f"{name}.{site.site.domain}", name]
                other_entries.append({"address": str(vip_address), "names": names})
    return service_entries + other_entries
