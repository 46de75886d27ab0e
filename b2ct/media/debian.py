"""Build a USB key that installs Debian, from the files of the packaged netboot installer.

The preseed is in a second archive that is loaded after the installer's initrd. The installer finds
/preseed.cfg there by itself, under both BIOS and UEFI, before it asks its first question.
"""

from __future__ import annotations

from pathlib import Path

from b2ct.derived.sources import proxy_for, security_mirror
from b2ct.downloads.resolve import NetbootFiles, VerifiedBase
from b2ct.errors import B2ctError
from b2ct.media.plan import KICKSTART_DIR, NodeSelection, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Release, Site
from b2ct.render import Rendered
from b2ct.render.debian.facts import INSTALLER_ARGUMENTS, PRESEED_PATH, RESCUE_ARGUMENTS
from iso_builder.bootconfig import MenuEntry
from iso_builder.cpio import newc
from iso_builder.plan import MediaPlan
from iso_builder.progress import Progress, silent
from iso_builder.sources import Source, whole_file
from iso_builder.usb import build_usb_from_files

#: The folder where the packaged installer's signed GRUB looks for its configuration.
_INSTALLER_FOLDER = "/debian-installer/amd64"
_KERNEL = f"{_INSTALLER_FOLDER}/linux"
_INITRD = f"{_INSTALLER_FOLDER}/initrd.gz"
_GRUB_CONFIG = f"{_INSTALLER_FOLDER}/grub/grub.cfg"


def select_debian(site: Site, request: MediumRequest, base: VerifiedBase) -> NodeSelection:
    """Select the requested nodes that have the release of a Debian netboot installer.

    Raise if ``--release`` or a named node has another release, or if the installer would need the
    site's proxy or extra CAs.
    """
    release_id = next(
        (candidate.id for candidate in RELEASES.values() if candidate.base_id == base.id), None
    )
    if release_id is None:
        raise B2ctError(f"{base.name} is not an installer of a release that b2ct supports")
    if request.release not in (None, release_id):
        raise B2ctError(
            f"the base is {base.id}, but --release says {request.release}",
            f"use --base {RELEASES[request.release].base_id}",
        )
    _refuse_proxy_and_trust(site, RELEASES[release_id])
    if not request.nodes:
        return select_nodes(site, MediumRequest(everything=True, release=release_id))
    selection = select_nodes(site, MediumRequest(request.nodes))
    if selection.release.id is not release_id:
        raise B2ctError(
            f"the base is {base.id}, but {selection.nodes[0].name} is installed with "
            f"{selection.release.id}",
            f"use --base {selection.release.base_id}",
        )
    return selection


def _refuse_proxy_and_trust(site: Site, release: Release) -> None:
    """Raise if Debian's own installer would need the site's proxy or its extra CAs.

    b2ct does not pass these settings to that installer. The CAs of ``site.trust`` matter only for a
    custom mirror that uses HTTPS.
    """
    mirrors = site.install.address(release), security_mirror(site, release)
    custom_mirrors = (url for url in mirrors if not url.startswith(release.url))
    if any(proxy_for(site, url) for url in mirrors):
        setting = "site.proxy"
    elif site.site.trust and any(url.startswith("https://") for url in custom_mirrors):
        setting = "site.trust"
    else:
        return
    raise B2ctError(
        f"Debian's own installer does not get {setting}, so it may not reach its mirror",
        "install from a system image, which needs no network: leave out --from mirror and --base",
    )


def archive_path(rendered: Rendered) -> str:
    """Return the path of the preseed's initrd archive on the USB key."""
    return f"{KICKSTART_DIR}/{Path(rendered.path).stem}.img"


def preseed_archive(rendered: Rendered) -> bytes:
    """Return the archive with the preseed, which the kernel unpacks over the installer's initrd."""
    return newc({PRESEED_PATH: rendered.text.encode()})


def build_debian_usb_key(
    netboot: NetbootFiles,
    out: Path,
    plan: MediaPlan,
    *,
    size: int | None = None,
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build a USB key for ``plan`` from the files of the packaged installer; return its menu."""
    files: dict[str, Source] = {
        _KERNEL: whole_file(netboot.kernel),
        _INITRD: whole_file(netboot.initrd),
        "/EFI/BOOT/BOOTX64.EFI": whole_file(netboot.shim),
        "/EFI/BOOT/grubx64.efi": whole_file(netboot.grub),
    }
    return build_usb_from_files(
        files,
        out,
        plan,
        kernel=_KERNEL,
        initrd=_INITRD,
        grub_config=_GRUB_CONFIG,
        arguments=INSTALLER_ARGUMENTS,
        rescue_arguments=RESCUE_ARGUMENTS,
        size=size,
        progress=progress,
    )
