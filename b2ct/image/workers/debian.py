"""Images of virtual workers: a disk with Debian, cloud-init and the CVMFS client of the site."""

from __future__ import annotations

import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ClassVar, Final

from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.image.archive import read_archive
from b2ct.image.bootstrap import as_root, mmdebstrap
from b2ct.image.build import build, existing
from b2ct.image.store import Image, Kind, build_command
from b2ct.image.workers import cvmfs
from b2ct.model import DEBIAN_RELEASES, Release, Site
from b2ct.model.services.clouds import CloudKind
from b2ct.render.debian.facts import SSHD
from b2ct.render.debian.sources import debian_source
from b2ct.render.logins import refuse_logins
from b2ct.render.parts import TargetFile
from b2ct.render.quoting import shell_words
from iso_builder.progress import Progress

#: Debian's newest release has the drivers for all kinds of machines that OpenNebula offers.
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
#: What a worker of the batch queue needs besides.
_BATCH: Final = ("munge", "nfs-common", "slurmd")
#: And one in another cloud.
_ABROAD: Final = ("nftables", "wireguard-tools")
#: Installed during the build only.
_BOOT_LOADERS: Final = ("grub-efi-amd64-signed", "grub-pc-bin", "shim-signed")


@dataclass(frozen=True)
class WorkerRecipe:
    """The contents of an image of workers, except for the versions of the packages."""

    kind: ClassVar[Kind] = Kind.WORKER
    hooks: ClassVar[Path] = Path(__file__).parent / "hooks"
    programs: ClassVar[dict[str, str]] = {"mke2fs": "e2fsprogs", "qemu-img": "qemu-utils"}
    room: ClassVar[int] = 1 << 30

    release: Release
    packages: tuple[str, ...]
    files: tuple[TargetFile, ...]

    def command(self, hooks: Path, facts: Path) -> list[str]:
        """Return the command that makes the system; ``facts`` receives the folder ``b2ct``."""
        return mmdebstrap(
            self.release.suite,
            "apt",
            (*self.packages, *_BOOT_LOADERS),
            f'--essential-hook=sh "{hooks}/early.sh" "$1"',
            *map(_writing, self.files),
            f'--customize-hook=sh "{hooks}/finish.sh" "$1" {" ".join(_BOOT_LOADERS)}',
            f'--customize-hook=copy-out /b2ct "{facts}"',
            '--customize-hook=rm -r "$1/b2ct"',
        )

    def packing(self, made: Path) -> list[str]:
        """Return the command that writes the system into a disk in the folder of the image."""
        return as_root([sys.executable, "-m", "b2ct.image.workers.disk", str(made)])

    def core(self) -> WorkerRecipe:
        """Return the recipe: an image has all of it."""
        return self

    def settings(self) -> dict[str, tuple[str, ...]]:
        """Return the packages, and the lines of each file."""
        return {"packages": self.packages, **{file.path: file.lines for file in self.files}}


def _writing(file: TargetFile) -> str:
    """Return the hook that writes a file into the system."""
    path = f'"$1"{file.path}'
    return (
        f"--customize-hook=mkdir -p {path.rpartition('/')[0]}"
        f" && printf '%s\\n' {shell_words(file.lines)} >{path} && chmod {file.mode} {path}"
    )


def worker_releases(site: Site) -> tuple[Release, ...]:
    """Return the releases that workers may have, the best one first.

    Those that join a batch queue have that of its controller: each release of Debian has one
    version of Slurm, and the two do not understand each other.
    """
    node = site.nodes.get(batch_node(site) or "")
    if node is not None:
        return (site.release_of(node),)
    return (RELEASE, *(release for release in DEBIAN_RELEASES if release is not RELEASE))


def worker_recipe(
    site: Site, release: Release | None = None, *, client: bool = True
) -> WorkerRecipe:
    """Return the recipe of a site's workers; ``client`` is whether they have that of CVMFS."""
    release = release or worker_releases(site)[0]
    servers = " ".join(site.site.time_servers)
    files = [
        debian_source(site, site.install.address(release), release),
        # The CVMFS client mounts nothing without this file, which no package here has to create.
        TargetFile("/etc/hosts", "0644", ("127.0.0.1 localhost", "::1 localhost")),
        TargetFile("/etc/ssh/sshd_config.d/b2ct.conf", "0644", SSHD),
        TargetFile("/etc/systemd/timesyncd.conf.d/b2ct.conf", "0644", ("[Time]", f"NTP={servers}")),
    ]
    if client:
        files += cvmfs.files(site)
    batch: tuple[str, ...] = _BATCH if batch_node(site) else ()
    if site.clouds:
        batch += _ABROAD
    if any(one.kind is CloudKind.EC2 for one in site.clouds.values()):
        lines = ("datasource_list: [OpenNebula, Ec2, None]",)
        files.append(TargetFile("/etc/cloud/cloud.cfg.d/91_b2ct_ec2.cfg", "0644", lines))
        # With two sources, its generator would look for the context before the drive is there.
        files.append(TargetFile("/etc/cloud/ds-identify.cfg", "0644", ("policy: enabled",)))
    packages = {*_PACKAGES, *batch, *(cvmfs.PACKAGES if client else ())}
    return WorkerRecipe(release, tuple(sorted(packages)), tuple(files))


def build_worker(
    site: Site, release: Release, mirror: str | None, progress: Progress
) -> tuple[Image, str]:
    """Build the image of a site's workers, unless it is there.

    Return why it has no CVMFS client, too. That is allowed only if ``site.yml`` does not say where
    the client's packages are, and their vendor does not answer.
    """
    recipe = worker_recipe(site, release)
    refuse_logins("\n".join(line for file in recipe.files for line in file.lines))
    archive = read_archive(release, mirror)
    reason = ""
    try:
        vendor, state = cvmfs.read_vendor(site, release)
        archive = replace(archive, state=archive.state + state, vendors=(vendor,))
    except B2ctError as error:
        if site.cvmfs.package_repository is not None:
            raise
        recipe = worker_recipe(site, release, client=False)
        reason = error.message
    return build(recipe, archive, progress), reason


def worker_image(site: Site) -> Image:
    """Return the newest image of a site's workers; its file is ``system``, and it has ``sha256``.

    One with the CVMFS client precedes one without. An image from before a change of ``site.yml``
    that concerns workers does not count.

    :raises B2ctError: there is none.
    """
    for client in (True, False):
        recipes = [worker_recipe(site, found, client=client) for found in worker_releases(site)]
        found = [image for image in map(existing, recipes) if image is not None]
        if found:
            return max(found, key=lambda image: image.manifest.date)
    raise B2ctError(
        f"site {site.site.name} has no image for workers that fits its site.yml",
        f"build it: {build_command(Kind.WORKER)}",
    )
