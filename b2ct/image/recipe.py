"""The packages of a system image, chosen from the site."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ClassVar, Final

from b2ct.derived.keyboards import xkb_settings
from b2ct.errors import B2ctError
from b2ct.image.bootstrap import mmdebstrap
from b2ct.image.service_packages import service_packages
from b2ct.image.store import SQUASHFS_FILE, Kind
from b2ct.model import Family, Release, ReleaseId, ResolvedNode, Role, Site
from b2ct.render.debian.facts import language, packages
from b2ct.render.quoting import shell_quote

#: The programs that pack the image, and the Debian packages that provide them.
PROGRAMS: Final = {"tar2sqfs": "squashfs-tools-ng"}
#: What Debian's installer would add in its own steps: kernel, boot loaders, locales, disk tools.
_BASE_PACKAGES = (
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
#: Packages that ``b2ct deploy`` would install on nearly every node; inactive until then.
_DEPLOY_PACKAGES = ("gpg", "unattended-upgrades")
#: Microcode, and firmware for the NICs and disk controllers of servers.
FIRMWARE = (
    "amd64-microcode",
    "firmware-bnx2",
    "firmware-bnx2x",
    "firmware-qlogic",
    "intel-microcode",
)
#: The firmware package for Intel's server NICs (ice), by major release.
_INTEL_NIC_FIRMWARE = {12: "firmware-misc-nonfree", 13: "firmware-intel-misc"}
#: Only the images of sites with a software RAID have this package.
RAID_PACKAGE: Final = "mdadm"
#: All servers boot the same initrd, so it cannot list their arrays. It assembles only arrays
#: created with this mdadm.conf, not those on a SAN disk or of a VM. Without an ARRAY line, Debian's
#: hook would add the arrays of the workstation that builds the image.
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

    ``hypervisor`` lists the packages whose services start only on hypervisors. The packages in
    ``services`` are not installed: the image carries them, by node role, for ``b2ct deploy``.
    """

    kind: ClassVar[Kind] = Kind.SYSTEM
    hooks: ClassVar[Path] = Path(__file__).parent / "hooks"
    programs: ClassVar[dict[str, str]] = PROGRAMS
    required_bytes: ClassVar[int] = 1 << 30

    release: Release
    locale: str
    keyboard: tuple[str, str, str]  #: XKB layout, variant and options
    packages: tuple[str, ...]
    hypervisor: tuple[str, ...]
    services: tuple[tuple[Role, tuple[str, ...]], ...] = ()

    def command(self, hooks: Path, facts_dir: Path) -> list[str]:
        """Return the mmdebstrap command that installs and configures the system.

        The hooks collect the package list and other loose files of the image in ``/b2ct``. That
        folder is then moved out of the new system into ``facts_dir``.
        """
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
            f'--customize-hook=copy-out /b2ct "{facts_dir}"',
            '--customize-hook=rm -r "$1/b2ct"',
        )

    def pack_command(self, image_dir: Path) -> list[str]:
        """Return the command that packs the system into the folder of the image."""
        argv = ["tar2sqfs", "--quiet", "--no-skip", "--compressor=zstd", "--comp-extra=level=12"]
        return [*argv, f"--num-jobs={len(os.sched_getaffinity(0))}", str(image_dir / SQUASHFS_FILE)]

    def without_optional(self) -> Recipe:
        """Return the recipe without the service packages, which an image may lack."""
        return replace(self, services=())

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return the settings that distinguish this recipe from others of its release.

        Each field but ``release`` and ``services`` becomes a tuple of its non-empty strings, as an
        image's manifest stores it.
        """
        return {
            name: (value,) if isinstance(value, str) else tuple(filter(None, value))
            for name, value in vars(self).items()
            if name not in {"release", "services"}
        }


def settings_differences(
    recipe: Recipe, image_settings: dict[str, tuple[str, ...]]
) -> tuple[str, ...]:
    """Return a line for each setting in which an image differs from the recipe."""
    lines = []
    for name, recipe_values in recipe.settings().items():
        image_values = image_settings.get(name, ())
        extra = ", ".join(value for value in image_values if value not in recipe_values)
        missing = ", ".join(value for value in recipe_values if value not in image_values)
        if extra or missing:
            lines.append(f"{name}: {extra or 'nothing'} instead of {missing or 'nothing'}")
    return tuple(lines)


def site_recipes(site: Site, release: ReleaseId | None = None) -> tuple[Recipe, ...]:
    """Return the recipe of each release of Debian that the site uses, or of the named one."""
    releases_by_id = {node.release.id: node.release for node in site.resolved.values()}
    if release is not None and release not in releases_by_id:
        raise B2ctError(
            f"no node of site {site.site.name} is installed with {release}",
            f"it uses: {', '.join(releases_by_id)}",
        )
    chosen_releases = [releases_by_id[release]] if release else list(releases_by_id.values())
    debian_releases = [
        candidate for candidate in chosen_releases if candidate.family is Family.DEBIAN
    ]
    if not debian_releases:
        raise B2ctError(
            f"images of {chosen_releases[0].title} are not built, but captured from an"
            " installed node",
            "capture one: b2ct image capture SITE NODE",
        )
    return tuple(
        system_recipe(site, candidate)
        for candidate in sorted(debian_releases, key=lambda candidate: candidate.major)
    )


def has_raid(node: ResolvedNode) -> bool:
    """Return whether a node has a software RAID."""
    return any(group.raid is not None for group in node.groups)


def system_recipe(site: Site, release: Release, *, services: bool = True) -> Recipe:
    """Return the recipe for the site's nodes that run a given Debian release.

    :param services: also find the packages that ``b2ct deploy`` will install, which the image
    carries uninstalled. This takes longer than all the rest.
    """
    nodes = [node for node in site.resolved.values() if node.release.id is release.id]
    common_packages = packages(site, release, ())
    has_hypervisors = any(Role.HYPERVISOR in node.roles for node in nodes)
    # The installer's dialog for unknown servers also offers the hypervisor role.
    roles = (Role.HYPERVISOR,) if has_hypervisors or site.install.ask else ()
    packages_with_roles = packages(site, release, roles)
    # Add mdadm for every release, because a USB key boots with the newest release's initrd.
    debian_nodes = (node for node in site.resolved.values() if node.release.family is Family.DEBIAN)
    raid_packages = (RAID_PACKAGE,) if any(map(has_raid, debian_nodes)) else ()
    return Recipe(
        release=release,
        locale=language(site),
        keyboard=xkb_settings(site.site.keyboard),
        packages=tuple(
            sorted(
                {
                    *common_packages,
                    *_BASE_PACKAGES,
                    *_DEPLOY_PACKAGES,
                    *FIRMWARE,
                    _INTEL_NIC_FIRMWARE[release.major],
                    *raid_packages,
                }
            )
        ),
        hypervisor=tuple(name for name in packages_with_roles if name not in common_packages),
        services=tuple(service_packages(site, release).items()) if services else (),
    )
