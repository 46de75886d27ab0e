"""The values for the preseed templates."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from b2ct.derived.interfaces import interfaces
from b2ct.derived.keyboards import xkb_settings
from b2ct.derived.sources import PackageSource, media_sources
from b2ct.model import Release, ResolvedNode, Site
from b2ct.render import kernel
from b2ct.render.debian import network
from b2ct.render.debian.answers import answers, console_kernel_arguments
from b2ct.render.debian.facts import SERVICES, SSHD, packages
from b2ct.render.debian.sources import (
    debian_source,
    key_urls,
    repository_file,
)
from b2ct.render.debian.storage import (
    needed_mib,
    option_lines,
    raw_volumes,
    storage_lines,
    volume_lines,
)
from b2ct.render.package_access import access_lines
from b2ct.render.parts import Fragment
from b2ct.render.rendered import Hashes
from b2ct.render.views import (
    Account,
    Installation,
    InstallView,
    UnknownServer,
    install_view,
    installed_json,
)
from b2ct.shared.network.networkd import networkd_files
from b2ct.shared.network.target_files import TargetFile

#: The fragment with the answers that the script gives the installer once it has chosen the disk.
ANSWERS = "answers.cfg"
#: The fragments with the network directives, and with the volumes that have no file system.
NETWORK = "network"
RAW = "raw"
#: The fragments for an installation from a system image: the volumes of the system's volume group
#: (those of other groups are in ``volumes.GROUP``), and their mount options.
VOLUMES = "volumes"
OPTIONS = "options"

_NFTABLES_CONF = (
    "#!/usr/sbin/nft -f",
    "# Written by b2ct: ssh is what comes in; roles of the site open more.",
    "flush ruleset",
    "table inet b2ct {",  # the ``base`` role replaces the table of this name
    "    chain input {",
    "        type filter hook input priority filter; policy drop;",
    "        ct state established,related accept",
    "        ct state invalid drop",
    "        iifname lo accept",
    "        meta l4proto { icmp, ipv6-icmp } accept",
    "        udp sport 547 udp dport 546 accept",
    "        tcp dport ssh accept",
    "    }",
    "    chain forward {",
    "        type filter hook forward priority filter; policy accept;",
    "    }",
    "    chain output {",
    "        type filter hook output priority filter; policy accept;",
    "    }",
    "}",
)


@dataclass(frozen=True)
class PreseedView(InstallView):
    """The values for the preseed template.

    ``answers`` are the static debconf lines, and ``files`` are written on every server.
    ``passwords`` are pairs of account and hash. ``repository_keys`` are ``NAME=URL``. ``kept`` are
    the names of all volumes that keep their data on some node. ``consoles`` are the kernel's
    console arguments. ``access`` are shell lines that set up the proxy, CAs and mirror.
    """

    answers: tuple[str, ...]
    mirror: str
    files: tuple[TargetFile, ...]
    passwords: tuple[tuple[str, str], ...]
    repository_keys: tuple[str, ...]
    time_zone: str
    consoles: str
    kept: tuple[str, ...]
    access: tuple[str, ...]
    services: tuple[str, ...] = SERVICES


def preseed_view(
    site: Site, release: Release, node: ResolvedNode | None, hashes: Hashes
) -> PreseedView:
    """Return the values for one node's preseed, or for that of all nodes of ``release``."""
    common = install_view(site, release, node, hashes, partial(_installation, site))
    passwords = [("root", hashes.hashed("root"))]
    passwords += [(admin.name, admin.hashed) for admin in common.admins]
    mirror = site.install.address(release)
    repositories = media_sources(site, release)
    return PreseedView(
        **vars(common),
        answers=answers(site, release, mirror),
        mirror=mirror,
        files=_common_files(site, release, mirror, common.admins, repositories),
        passwords=tuple((name, hashed) for name, hashed in passwords if hashed),
        repository_keys=tuple(f"{name}={url}" for name, url in key_urls(repositories).items()),
        access=access_lines(site, release),
        time_zone=site.site.timezone,
        consoles=console_kernel_arguments(site),
        kept=tuple(
            sorted({name for site_node in site.resolved.values() for name in site_node.kept})
        ),
    )


def _installation(site: Site, server: ResolvedNode | UnknownServer) -> Installation:
    """Return the server-specific parts of a preseed: minimum disk size, fragments and files.

    Fragments are files that the installer script reads, whereas ``files`` go to the installed
    system. A server that is not in site.yml gets placeholders, which are filled from a dialog at
    its console.
    """
    if isinstance(server, ResolvedNode):
        directives = network.install_directives(site, server)
        files = networkd_files(interfaces(site, server))
        addresses = network.node_addresses(server)
    else:
        directives = network.profile_directives(site, server)
        files = network.profile_network_files(server)
        addresses = ("@static @{address}", "@dhcp 127.0.1.1") if server.subnet else ()
    return Installation(
        need_mib=needed_mib(server.groups[0].volumes),
        fragments=(Fragment(NETWORK, directives), *_disk_fragments(site, server)),
        files=(
            *files,
            network.hosts_file(site, server.name, addresses),
            installed_json(site, server),
            *kernel.grub_drop_in(server),
        ),
    )


def _disk_fragments(site: Site, server: ResolvedNode | UnknownServer) -> tuple[Fragment, ...]:
    """Return the files (fragments) from which the installer script sets up a server's disks.

    They hold the partman and package answers, the volumes of each volume group, the DRBD backing
    volumes, and the mount options. Empty ones are left out.
    """
    packages_answer = (
        f"d-i pkgsel/include string {' '.join(packages(site, server.release, server.roles))}"
    )
    system_group, *other_groups = server.groups
    fragments = (
        Fragment(ANSWERS, (*storage_lines(system_group.volumes), packages_answer)),
        Fragment(VOLUMES, volume_lines(system_group.volumes)),
        *(
            Fragment(f"{VOLUMES}.{group.name}", volume_lines(group.volumes))
            for group in other_groups
        ),
        Fragment(RAW, raw_volumes(server.volumes)),
        Fragment(OPTIONS, option_lines(server.volumes)),
    )
    return tuple(fragment for fragment in fragments if fragment.lines)


def _common_files(
    site: Site,
    release: Release,
    mirror: str,
    admins: tuple[Account, ...],
    repositories: tuple[PackageSource, ...],
) -> tuple[TargetFile, ...]:
    """Return the files that every node gets: apt, chrony, keyboard, firewall, sshd and sudo."""
    layout, variant, options = xkb_settings(site.site.keyboard)
    chrony_lines = tuple(f"server {server} iburst" for server in site.site.time_servers)
    return (
        debian_source(site, mirror, release),
        *(repository_file(repository) for repository in repositories),
        TargetFile("/etc/chrony/sources.d/b2ct.sources", "0644", chrony_lines),
        TargetFile(
            "/etc/default/keyboard",
            "0644",
            (
                'XKBMODEL="pc105"',
                f'XKBLAYOUT="{layout}"',
                f'XKBVARIANT="{variant}"',
                f'XKBOPTIONS="{options}"',
                'BACKSPACE="guess"',
            ),
        ),
        TargetFile("/etc/nftables.conf", "0755", _NFTABLES_CONF),
        TargetFile("/etc/ssh/sshd_config.d/01-b2ct.conf", "0644", SSHD),
        *(
            TargetFile(
                admin.sudoers_file,
                "0440",
                (f"{admin.name} ALL=(ALL) NOPASSWD: ALL",),
            )
            for admin in admins
        ),
    )
