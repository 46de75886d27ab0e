"""Debian images for worker VMs: a disk with cloud-init and the site's CVMFS client."""

from __future__ import annotations

import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ClassVar, Final

from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.image.archive import read_archive
from b2ct.image.bootstrap import as_root, mmdebstrap
from b2ct.image.build import build_image, find_stored_image
from b2ct.image.store import Image, Kind, build_command
from b2ct.image.workers import cvmfs
from b2ct.model import DEBIAN_RELEASES, Release, Site
from b2ct.model.services.clouds import CloudKind
from b2ct.render.debian.facts import SSHD
from b2ct.render.debian.sources import debian_source
from b2ct.render.logins import refuse_url_credentials
from b2ct.render.quoting import shell_quote_all
from b2ct.shared.network.target_files import TargetFile
from iso_builder.progress import Progress

#: Debian's newest release has the drivers for every kind of VM that OpenNebula offers.
RELEASE: Final = max(DEBIAN_RELEASES, key=lambda release: release.major)
_PACKAGES: Final = (
    "bzip2",
    "ca-certificates",
    "cloud-guest-utils",
    "cloud-init",
    "curl",
    "dbus",
    "initramfs-tools",
    "iproute2",
    "libpam-systemd",
    "linux-image-cloud-amd64",
    "openssh-server",
    "python3",
    "sudo",
    "systemd-resolved",
    "systemd-sysv",
    "systemd-timesyncd",
    "udev",
    "xz-utils",
)
#: Extra packages for workers of the batch queue.
_BATCH_PACKAGES: Final = ("munge", "nfs-common", "slurmd")
#: Extra packages for workers in a remote cloud.
_REMOTE_PACKAGES: Final = ("nftables", "wireguard-tools")
#: Installed during the build only.
_BOOT_LOADERS: Final = ("grub-efi-amd64-signed", "grub-pc-bin", "shim-signed")


@dataclass(frozen=True)
class WorkerRecipe:
    """The contents of a worker image, except for the versions of the packages."""

    kind: ClassVar[Kind] = Kind.WORKER
    hooks: ClassVar[Path] = Path(__file__).parent / "hooks"
    programs: ClassVar[dict[str, str]] = {"mke2fs": "e2fsprogs", "qemu-img": "qemu-utils"}
    required_bytes: ClassVar[int] = 1 << 30

    release: Release
    packages: tuple[str, ...]
    files: tuple[TargetFile, ...]

    def command(self, hooks: Path, facts_dir: Path) -> list[str]:
        """Return the mmdebstrap command that installs the system and writes the recipe's files.

        The hooks collect the package list in ``/b2ct``. That folder is then moved out of the new
        system into ``facts_dir``.
        """
        return mmdebstrap(
            self.release.suite,
            "apt",
            (*self.packages, *_BOOT_LOADERS),
            f'--essential-hook=sh "{hooks}/early.sh" "$1"',
            *map(_write_file_hook, self.files),
            f'--customize-hook=sh "{hooks}/finish.sh" "$1" {" ".join(_BOOT_LOADERS)}',
            f'--customize-hook=copy-out /b2ct "{facts_dir}"',
            '--customize-hook=rm -r "$1/b2ct"',
        )

    def pack_command(self, image_dir: Path) -> list[str]:
        """Return the command that writes the system into a disk in the folder of the image."""
        return as_root([sys.executable, "-m", "b2ct.image.workers.disk", str(image_dir)])

    def without_optional(self) -> WorkerRecipe:
        """Return the recipe unchanged: a worker image has no optional contents."""
        return self

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return what distinguishes this recipe from others: its packages and file contents."""
        return {"packages": self.packages, **{file.path: file.lines for file in self.files}}


def _write_file_hook(file: TargetFile) -> str:
    """Return the mmdebstrap hook that writes a file into the new system."""
    path = f'"$1"{file.path}'
    return (
        f"--customize-hook=mkdir -p {path.rpartition('/')[0]}"
        f" && printf '%s\\n' {shell_quote_all(file.lines)} >{path} && chmod {file.mode} {path}"
    )


def worker_releases(site: Site) -> tuple[Release, ...]:
    """Return the releases that workers may run, the preferred one first.

    Workers of a batch queue must run the release of its controller: each Debian release has its own
    Slurm version, and these versions are incompatible.
    """
    controller = site.nodes.get(batch_node(site) or "")
    if controller is not None:
        return (site.release_of(controller),)
    return (RELEASE, *(release for release in DEBIAN_RELEASES if release is not RELEASE))


def worker_recipe(
    site: Site, release: Release | None = None, *, with_cvmfs: bool = True
) -> WorkerRecipe:
    """Return the recipe of a site's worker image, with or without the CVMFS client."""
    release = release or worker_releases(site)[0]
    time_servers = " ".join(site.site.time_servers)
    files = [
        debian_source(site, site.install.address(release), release),
        # The CVMFS client mounts nothing without this file, and no package here is sure to create
        # it.
        TargetFile("/etc/hosts", "0644", ("127.0.0.1 localhost", "::1 localhost")),
        TargetFile("/etc/ssh/sshd_config.d/b2ct.conf", "0644", SSHD),
        TargetFile(
            "/etc/systemd/timesyncd.conf.d/b2ct.conf", "0644", ("[Time]", f"NTP={time_servers}")
        ),
    ]
    if with_cvmfs:
        files += cvmfs.config_files(site)
    extra_packages: tuple[str, ...] = _BATCH_PACKAGES if batch_node(site) else ()
    if site.clouds:
        extra_packages += _REMOTE_PACKAGES
    if any(cloud.kind is CloudKind.EC2 for cloud in site.clouds.values()):
        lines = ("datasource_list: [OpenNebula, Ec2, None]",)
        files.append(TargetFile("/etc/cloud/cloud.cfg.d/91_b2ct_ec2.cfg", "0644", lines))
        # With two datasources, cloud-init's generator would look for the context drive before that
        # drive appears.
        files.append(TargetFile("/etc/cloud/ds-identify.cfg", "0644", ("policy: enabled",)))
    packages = {*_PACKAGES, *extra_packages, *(cvmfs.PACKAGES if with_cvmfs else ())}
    return WorkerRecipe(release, tuple(sorted(packages)), tuple(files))


def build_worker(
    site: Site, release: Release, mirror: str | None, progress: Progress
) -> tuple[Image, str]:
    """Build the site's worker image, unless it is already stored.

    Return the image, and the reason if it lacks the CVMFS client. The client may be left out only
    if ``site.yml`` names no package repository for it and the upstream repository is unreachable.
    """
    recipe = worker_recipe(site, release)
    refuse_url_credentials("\n".join(line for file in recipe.files for line in file.lines))
    archive = read_archive(release, mirror)
    reason = ""
    try:
        repository, in_release = cvmfs.read_apt_repository(site, release)
        archive = replace(archive, state=archive.state + in_release, vendors=(repository,))
    except B2ctError as error:
        if site.cvmfs.package_repository is not None:
            raise
        recipe = worker_recipe(site, release, with_cvmfs=False)
        reason = error.message
    return build_image(recipe, archive, progress), reason


def worker_image(site: Site) -> Image:
    """Return the newest stored worker image that matches the site.

    An image with the CVMFS client is preferred. An image built before a change to the worker
    settings in ``site.yml`` does not match.

    :raises B2ctError: there is none.
    """
    for with_cvmfs in (True, False):
        recipes = [
            worker_recipe(site, release, with_cvmfs=with_cvmfs) for release in worker_releases(site)
        ]
        matching_images = [image for image in map(find_stored_image, recipes) if image is not None]
        if matching_images:
            return max(matching_images, key=lambda image: image.manifest.date)
    raise B2ctError(
        f"site {site.site.name} has no image for workers that fits its site.yml",
        f"build it: {build_command(Kind.WORKER)}",
    )
