"""How one machine is installed: the fragments of its kickstart, and the files for it."""

from __future__ import annotations

from b2ct.derived.interfaces import interfaces
from b2ct.derived.sources import custom_packages, distribution_packages, media_sources
from b2ct.model import Release, ResolvedNode, Role, Site
from b2ct.render import kernel
from b2ct.render.el import network_files, network_install, unknown_network
from b2ct.render.el.facts import GROUPS, Facts
from b2ct.render.el.storage import BootLoader, kept_mounts, needed_mib, raw_volumes, storage_lines
from b2ct.render.parts import Fragment, TargetFile
from b2ct.render.rendered import Hashes
from b2ct.render.views import Installation, UnknownMachine, installed_json


def installation(
    facts: Facts, site: Site, hashes: Hashes, machine: ResolvedNode | UnknownMachine
) -> Installation:
    """Return how a node or an unknown machine is installed."""
    if isinstance(machine, ResolvedNode):
        network = network_install.network_lines(facts, site, machine)
        routes = network_install.node_routes(machine)
        files = network_files.network_files(facts, interfaces(site, machine))
    else:
        network = unknown_network.network_lines(facts, site, machine)
        routes = unknown_network.routes(machine)
        files = unknown_network.network_files(facts, site, machine)
    files = (*files, installed_json(site, machine))
    groups = machine.groups
    raw_volume_lines = []
    for group in groups:
        for volume in raw_volumes(group.volumes):
            group_suffix = f" {group.name}" if group.key else ""
            raw_volume_lines.append(f"{volume.name} {volume.mib}{group_suffix}")
    # %post creates the raw volumes, mounts the kept ones, and removes both lists.
    for name, lines in (("volumes", tuple(raw_volume_lines)), ("fstab", kept_mounts(groups))):
        if lines:
            files = (*files, TargetFile(f"/etc/b2ct/{name}", "0644", lines))
    files = (*files, *kernel.record(site, machine))
    append = " ".join(kernel.command_line(site, machine))
    boot_loader = BootLoader(append, hashes.bootloader_hash())
    return Installation(
        need_mib=needed_mib(facts, groups[0].volumes),
        fragments=(
            Fragment("network.ks", network),
            *routes,
            Fragment("storage.ks", storage_lines(facts, groups, boot_loader)),
            Fragment("packages.ks", package_lines(facts, site, machine)),
        ),
        files=files,
    )


def package_lines(
    facts: Facts, site: Site, machine: ResolvedNode | UnknownMachine
) -> tuple[str, ...]:
    """Return the lines of %packages for a machine."""
    release = machine.release
    base = facts.hypervisor if Role.HYPERVISOR in machine.roles else facts.control
    environment = (f"@^{base.environment}",) if base.environment else ()
    groups = tuple(f"@{group}" for group in base.groups)
    own = {*distribution_packages(site, release)} - {*later_packages(site, release), *groups}
    if any(group.raid is not None for group in machine.groups):
        own.add("mdadm")
    return (*environment, *groups, *sorted({*base.packages, *own}))


def later_packages(site: Site, release: Release) -> tuple[str, ...]:
    """Return the site's packages that dnf installs in %post instead.

    Anaconda would not verify the signatures of a further repository, and stops at a group that
    does not exist.
    """
    sources = {source.name for source in media_sources(site, release)}
    names = []
    for package in custom_packages(site, release):
        if release.legacy:
            continue
        if package.repository:
            if package.repository in sources:
                names.append(package.name)
        elif package.is_group and package.name[1:] not in GROUPS[release.major]:
            names.append(package.name)
    return tuple(names)
