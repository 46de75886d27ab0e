"""The packages of a system image, chosen from the site."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ClassVar, Final

from b2ct.errors import B2ctError
from b2ct.image.bootstrap import mmdebstrap
from b2ct.image.service_packages import service_packages
from b2ct.image.store import SYSTEM, Kind
from b2ct.model import Family, Release, ReleaseId, ResolvedNode, Role, Site
from b2ct.render.debian.facts import keyboard, language, packages
from b2ct.render.quoting import shell_quote

#: Programs and the packages that bring them.
PROGRAMS: Final = {"tar2sqfs": "squashfs-tools-ng"}
#: What Debian's installer would add in its own steps: kernel, boot loaders, locales, disk tools.
_SYSTEM = (
    "busybox",
    "dosfstools",
    "efibootmgr",
    "gdisk",
    "grub-efi-amd64-bin",
    "grub-efi-amd64-signed",
    "grub-pc-bin",
    "grub2-common",
    "linux-image-amd64",
    "locales",
    "shim-signed",
    "zstd",
)
#: What ``b2ct deploy`` would install on nearly every node. They are inactive until then.
_DEPLOY = ("gpg", "unattended-upgrades")
#: Microcode, and firmware for network cards and disk controllers of servers.
FIRMWARE = (
    "amd64-microcode",
    "firmware-bnx2",
    "firmware-bnx2x",
    "firmware-qlogic",
    "intel-microcode",
)
#: The package with the firmware of Intel's server cards (ice), by major release.
_INTEL = {12: "firmware-misc-nonfree", 13: "firmware-intel-misc"}
#: Only the images of sites with a software RAID have this package.
RAID_PACKAGE: Final = "mdadm"
#: One initrd starts every server, so it cannot list their arrays. It assembles those that were made
#: with this mdadm.conf, and none of a SAN disk or of a virtual machine. Without any line ARRAY,
#: Debian's hook would add the arrays of the machine that builds the image.
_MDADM_CONF = (
    "HOMEHOST b2ct",
    "AUTO homehost -all",
    "ARRAY <ignore> UUID=00000000:00000000:00000000:00000000",
)
_MDADM_HOOK = (
    '--essential-hook=mkdir -p "$1/etc/mdadm" && printf "%s\\n"'
    f' {" ".join(map(shell_quote, _MDADM_CONF))} >"$1/etc/mdadm/mdadm.conf"'
)


@dataclass(frozen=True)
class Recipe:
    """The contents of a system image, except for the versions of the packages.

    ``hypervisor`` are the packages whose services only hypervisors start. Those of ``services`` are
    not installed: the image carries them for the nodes with a role, until ``b2ct deploy``.
    """

    kind: ClassVar[Kind] = Kind.SYSTEM
    hooks: ClassVar[Path] = Path(__file__).parent / "hooks"
    programs: ClassVar[dict[str, str]] = PROGRAMS
    room: ClassVar[int] = 1 << 30

    release: Release
    locale: str
    keyboard: tuple[str, str]  #: XKB layout and variant
    packages: tuple[str, ...]
    hypervisor: tuple[str, ...]
    services: tuple[tuple[Role, tuple[str, ...]], ...] = ()

    def command(self, hooks: Path, facts: Path) -> list[str]:
        """Return the command that makes the system; ``facts`` receives the folder ``b2ct``."""
        options = " ".join([self.locale, *map(shell_quote, self.keyboard), *self.hypervisor])
        services = " ".join(f"{role}={','.join(names)}" for role, names in self.services)
        return mmdebstrap(
            self.release.suite,
            "important",
            self.packages,
            f'--essential-hook=sh "{hooks}/early.sh" "$1"',
            *([_MDADM_HOOK] if RAID_PACKAGE in self.packages else []),
            f'--customize-hook=sh "{hooks}/archives.sh" "$1" {services}',
            f'--customize-hook=sh "{hooks}/finish.sh" "$1" {options}',
            f'--customize-hook=copy-out /b2ct "{facts}"',
            '--customize-hook=rm -r "$1/b2ct"',
        )

    def packing(self, made: Path) -> list[str]:
        """Return the command that packs the system into the folder of the image."""
        argv = ["tar2sqfs", "--quiet", "--no-skip", "--compressor=zstd", "--comp-extra=level=12"]
        return [*argv, f"--num-jobs={len(os.sched_getaffinity(0))}", str(made / SYSTEM)]

    def core(self) -> Recipe:
        """Return the recipe without what an image may lack: the packages of services."""
        return replace(self, services=())

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return by name what distinguishes the recipe from others for the same release."""
        return {
            name: (value,) if isinstance(value, str) else tuple(filter(None, value))
            for name, value in vars(self).items()
            if name not in {"release", "services"}
        }


def differences(recipe: Recipe, image: dict[str, tuple[str, ...]]) -> tuple[str, ...]:
    """Say how an image with other settings differs from the recipe."""
    found = []
    for name, wanted in recipe.settings().items():
        others = image.get(name, ())
        more = ", ".join(value for value in others if value not in wanted)
        less = ", ".join(value for value in wanted if value not in others)
        if more or less:
            found.append(f"{name}: {more or 'nothing'} instead of {less or 'nothing'}")
    return tuple(found)


def recipes(site: Site, release: ReleaseId | None = None) -> tuple[Recipe, ...]:
    """Return the recipe of each release of Debian that the site uses, or of the named one."""
    used = {node.release.id: node.release for node in site.resolved.values()}
    if release is not None and release not in used:
        raise B2ctError(
            f"no node of site {site.site.name} is installed with {release}",
            f"it uses: {', '.join(used)}",
        )
    chosen = [found for ident, found in used.items() if release in (None, ident)]
    made = [found for found in chosen if found.family is Family.DEBIAN]
    if not made:
        raise B2ctError(
            f"images of {chosen[0].title} are not built, but captured from an installed node",
            "capture one: b2ct image capture SITE NODE",
        )
    return tuple(recipe(site, found) for found in sorted(made, key=lambda found: found.major))


def has_raid(node: ResolvedNode) -> bool:
    """Return whether a node has a software RAID."""
    return any(group.raid is not None for group in node.groups)


def recipe(site: Site, release: Release, *, services: bool = True) -> Recipe:
    """Return the recipe for the site's nodes of a release of Debian.

    :param services: also find the packages of services, which takes longer than all the rest.
    """
    nodes = [node for node in site.resolved.values() if node.release.id is release.id]
    common = packages(site, release, ())
    hypervisors = any(Role.HYPERVISOR in node.roles for node in nodes)
    # The installer's dialog for unknown servers also offers the hypervisor role.
    roles = (Role.HYPERVISOR,) if hypervisors or site.install.ask else ()
    wanted = packages(site, release, roles)
    # In the images of all releases, because the initrd of the newest one starts a key.
    debian = (node for node in site.resolved.values() if node.release.family is Family.DEBIAN)
    raid = (RAID_PACKAGE,) if any(map(has_raid, debian)) else ()
    return Recipe(
        release=release,
        locale=language(site),
        keyboard=keyboard(site),
        packages=tuple(
            sorted({*common, *_SYSTEM, *_DEPLOY, *FIRMWARE, _INTEL[release.major], *raid})
        ),
        hypervisor=tuple(name for name in wanted if name not in common),
        services=tuple(service_packages(site, release).items()) if services else (),
    )
