"""The values for the preseed templates."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from b2ct.derived.interfaces import interfaces
from b2ct.derived.sources import PackageSource, media_sources
from b2ct.model import Release, ResolvedNode, Site
from b2ct.render import kernel
from b2ct.render.debian import network
from b2ct.render.debian.answers import answers, consoles
from b2ct.render.debian.facts import SERVICES, SSHD, keyboard, packages
from b2ct.render.debian.sources import (
    debian_source,
    key_addresses,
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
from b2ct.render.parts import Fragment, TargetFile
from b2ct.render.rendered import Hashes
from b2ct.render.views import (
    Account,
    Installation,
    InstallView,
    UnknownMachine,
    install_view,
    installed_json,
)

#: The fragment with the answers that the script passes to the installer when the disk is known.
ANSWERS = "answers.cfg"
#: The fragments with the steps that bring up the network, and with the volumes without file system.
NETWORK = "network"
RAW = "raw"
#: The fragments for an installation from a system image: the volumes of the system's group (those
#: of another are in ``volumes.GROUP``), and their mount options.
VOLUMES = "volumes"
OPTIONS = "options"

_NFTABLES = (
    "#!/usr/sbin/nft -f",
    "# Written by b2ct: ssh is what comes in; roles of the site open more.",
    "flush ruleset",
    "table inet b2ct {",  # the role base replaces the table with this name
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
    """The values of a preseed.

    ``answers`` are its own lines; ``files`` are written on every machine. ``passwords`` are pairs
    of account and hash. ``repository_keys`` are ``NAME=ADDRESS``. ``kept`` are the names of all
    volumes that keep their data on some node.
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


def preseed(site: Site, release: Release, node: ResolvedNode | None, hashes: Hashes) -> PreseedView:
    """Return the values of one node's preseed, or of the one for every node of ``release``."""
    common = install_view(site, release, node, hashes, partial(_installation, site))
    passwords = [("root", hashes.hashed("root"))]
    passwords += [(admin.name, admin.hashed) for admin in common.admins]
    mirror = site.install.address(release)
    further = media_sources(site, release)
    return PreseedView(
        **vars(common),
        answers=answers(site, release, mirror),
        mirror=mirror,
        files=_common_files(site, release, mirror, common.admins, further),
        passwords=tuple((name, hashed) for name, hashed in passwords if hashed),
        repository_keys=tuple(f"{n}={url}" for n, url in key_addresses(further).items()),
        access=access_lines(site, release),
        time_zone=site.site.timezone,
        consoles=consoles(site),
        kept=tuple(sorted({name for one in site.resolved.values() for name in one.kept})),
    )


def _installation(site: Site, machine: ResolvedNode | UnknownMachine) -> Installation:
    if isinstance(machine, ResolvedNode):
        directives = network.install_directives(site, machine)
        files = network.network_files(interfaces(site, machine))
        addresses = network.node_addresses(machine)
    else:
        directives = network.profile_directives(site, machine)
        files = network.profile_network_files(machine)
        addresses = ("@static @{address}", "@dhcp 127.0.1.1") if machine.subnet else ()
    return Installation(
        need_mib=needed_mib(machine.groups[0].volumes),
        fragments=(Fragment(NETWORK, directives), *_disk(site, machine)),
        files=(
            *files,
            network.hosts(site, machine.name, addresses),
            installed_json(site, machine),
            *kernel.drop_in(machine),
        ),
    )


def _disk(site: Site, machine: ResolvedNode | UnknownMachine) -> tuple[Fragment, ...]:
    chosen = f"d-i pkgsel/include string {' '.join(packages(site, machine.release, machine.roles))}"
    system, *further = machine.groups
    fragments = (
        Fragment(ANSWERS, (*storage_lines(system.volumes), chosen)),
        Fragment(VOLUMES, volume_lines(system.volumes)),
        *(Fragment(f"{VOLUMES}.{group.name}", volume_lines(group.volumes)) for group in further),
        Fragment(RAW, raw_volumes(machine.volumes)),
        Fragment(OPTIONS, option_lines(machine.volumes)),
    )
    return tuple(fragment for fragment in fragments if fragment.lines)


def _common_files(
    site: Site,
    release: Release,
    mirror: str,
    admins: tuple[Account, ...],
    further: tuple[PackageSource, ...],
) -> tuple[TargetFile, ...]:
    layout, variant = keyboard(site)
    servers = tuple(f"server {server} iburst" for server in site.site.time_servers)
    return (
        debian_source(site, mirror, release),
        *(repository_file(repository) for repository in further),
        TargetFile("/etc/chrony/sources.d/b2ct.sources", "0644", servers),
        TargetFile(
            "/etc/default/keyboard",
            "0644",
            (
                'XKBMODEL="pc105"',
                f'XKBLAYOUT="{layout}"',
                f'XKBVARIANT="{variant}"',
                'XKBOPTIONS=""',
                'BACKSPACE="guess"',
            ),
        ),
        TargetFile("/etc/nftables.conf", "0755", _NFTABLES),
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
