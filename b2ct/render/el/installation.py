"""Build the kickstart fragments and the target files that install one server."""

from __future__ import annotations

from b2ct.derived.interfaces import interfaces
from b2ct.derived.sources import (
    custom_packages,
    distribution_packages,
    excluded_packages,
    media_sources,
)
from b2ct.model import Release, ResolvedNode, Role, Site
from b2ct.render import kernel
from b2ct.render.el import network_files, network_install, unknown_network
from b2ct.render.el.facts import GROUPS, ReleaseFacts
from b2ct.render.el.storage import BootLoader, kept_mounts, needed_mib, raw_volumes, storage_lines
from b2ct.render.parts import Fragment
from b2ct.render.rendered import Hashes
from b2ct.render.views import Installation, UnknownServer, installed_json
from b2ct.shared.network.target_files import TargetFile


def installation(
    facts: ReleaseFacts, site: Site, hashes: Hashes, server: ResolvedNode | UnknownServer
) -> Installation:
    """Return the server-specific parts of a kickstart: minimum disk size, fragments and files.

    Fragments are the kickstart's network, storage and package commands, which %pre writes for the
    server. ``files`` go to the installed system. An UnknownServer is one that is not in site.yml.
    """
    if isinstance(server, ResolvedNode):
        network_commands = network_install.network_lines(facts, site, server)
        routes = network_install.node_routes(server)
        files = network_files.network_files(facts, interfaces(site, server))
    else:
        network_commands = unknown_network.network_lines(facts, site, server)
        routes = unknown_network.routes(server)
        files = unknown_network.network_files(facts, site, server)
    files = (*files, installed_json(site, server))
    groups = server.groups
    raw_volume_lines = []
    for group in groups:
        for volume in raw_volumes(group.volumes):
            group_suffix = f" {group.name}" if group.key else ""
            raw_volume_lines.append(f"{volume.name} {volume.mib}{group_suffix}")
    # %post creates the raw volumes, mounts the kept ones, and removes both lists.
    for name, lines in (("volumes", tuple(raw_volume_lines)), ("fstab", kept_mounts(groups))):
        if lines:
            files = (*files, TargetFile(f"/etc/b2ct/{name}", "0644", lines))
    files = (*files, *kernel.el_arguments_files(site, server))
    kernel_arguments = " ".join(kernel.command_line(site, server))
    boot_loader = BootLoader(kernel_arguments, hashes.bootloader_hash())
    return Installation(
        need_mib=needed_mib(facts, groups[0].volumes),
        fragments=(
            Fragment("network.ks", network_commands),
            *routes,
            Fragment("storage.ks", storage_lines(facts, groups, boot_loader)),
            Fragment("packages.ks", package_lines(facts, site, server)),
        ),
        files=files,
    )


def package_lines(
    facts: ReleaseFacts, site: Site, server: ResolvedNode | UnknownServer
) -> tuple[str, ...]:
    """Return the lines of %packages for a server, without the packages that %post installs."""
    release = server.release
    selection = facts.hypervisor if Role.HYPERVISOR in server.roles else facts.control
    environment = (f"@^{selection.environment}",) if selection.environment else ()
    groups = tuple(f"@{group}" for group in selection.groups)
    extra_packages = {*distribution_packages(site, release)} - {
        *post_install_packages(site, release),
        *groups,
    }
    if any(group.raid is not None for group in server.groups):
        extra_packages.add("mdadm")
    exclusions = (f"-{name}" for name in excluded_packages(site))
    return (*environment, *groups, *sorted({*selection.packages, *extra_packages}), *exclusions)


def post_install_packages(site: Site, release: Release) -> tuple[str, ...]:
    """Return the site's packages that dnf installs in %post, instead of Anaconda.

    These are packages from an additional repository, whose signatures Anaconda would not verify,
    and unknown package groups, at which it would stop if they do not exist. Legacy releases get
    none.
    """
    repository_names = {source.name for source in media_sources(site, release)}
    names = []
    for package in custom_packages(site, release):
        if release.legacy:
            continue
        if package.repository:
            if package.repository in repository_names:
                names.append(package.name)
        elif package.is_group and package.name[1:] not in GROUPS[release.major]:
            names.append(package.name)
    return tuple(names)
