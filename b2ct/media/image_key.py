"""Build a USB key or an ISO that installs Debian from a system image on the medium.

The medium boots with the image's own kernel, initrd and signed boot loaders; if it has images of
several releases, with those of the newest. For each image, an archive is loaded after the initrd.
It has the site's files: the preseed with its script, and the scripts that check and install the
image.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from b2ct.derived.sources import media_sources
from b2ct.downloads.download import Client, Retries
from b2ct.errors import B2ctError
from b2ct.image.build import ensure_image
from b2ct.image.recipe import RAID_PACKAGE, has_raid, system_recipe
from b2ct.image.revocations import refuse_revoked
from b2ct.image.store import Image
from b2ct.media.plan import KICKSTART_DIR, NodeSelection, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import DEBIAN_RELEASES, RELEASES, Family, ReleaseId, Site
from b2ct.render import Rendered, choose_nodes
from b2ct.render.debian.facts import BOOT_MIB, EFI_MIB, PRESEED_PATH
from b2ct.render.debian.sources import key_urls
from b2ct.render.debian.storage import min_volume_mib
from b2ct.render.environment import raw
from b2ct.render.quoting import shell_quote
from iso_builder.bootconfig import MenuEntry
from iso_builder.cpio import newc
from iso_builder.hybrid import build_iso_from_files
from iso_builder.plan import MediaPlan
from iso_builder.progress import Progress, silent
from iso_builder.sources import whole_file
from iso_builder.usb import build_usb_from_files

#: The path where the signed GRUB of an installed Debian reads its configuration.
_GRUB_CONFIG = "/EFI/debian/grub.cfg"
_KERNEL_ARGUMENTS = ("boot=b2ct", "quiet")
#: The space that an installed system needs, as a multiple of its files' size.
_SPACE_FACTOR = 1.2
_SYSTEM_FOLDERS = ("/", "/usr", "/var")
#: The folder where the initrd mounts the USB key or ISO.
_MEDIUM_MOUNT = "/run/b2ct/key"


def image_path(image: Image) -> str:
    """Return the path of a system image on the medium."""
    return f"{image_folder(image)}/{image.system.name}"


def image_folder(image: Image) -> str:
    """Return the folder of a system image on the medium."""
    return f"{KICKSTART_DIR}/{image.manifest.release}"


def image_archive(
    selection: NodeSelection,
    rendered: Rendered,
    image: Image,
    signing_keys: Mapping[str, bytes],
    kernel_arguments: Sequence[str],
) -> bytes:
    """Return the cpio archive with the files that the initrd needs to install an image.

    :param signing_keys: the signing keys of additional package repositories, by URL.
    """
    site = selection.site
    # A server that is not in site.yml gets the site's default release, if the medium has it.
    default_release = next(
        (release for release in selection.releases if release.id is site.install.release),
        selection.release,
    )
    medium_variables = {"LABEL": selection.label, "USUAL_RELEASE": default_release.id}
    image_variables = {
        "IMAGE": f"{_MEDIUM_MOUNT}{image_path(image)}",
        "IMAGE_SHA256": image.sha256,
        "IMAGE_BYTES": image.manifest.unpacked,
        "EFI_MIB": EFI_MIB,
        "BOOT_MIB": BOOT_MIB,
        "KERNEL_ARGUMENTS": " ".join(kernel_arguments),
    }
    release_files = {
        PRESEED_PATH: rendered.text.encode(),
        "image": _shell_assignments(image_variables),
        "install.sh": raw("partials/image/install.sh").encode(),
        "keep.sh": raw("partials/image/keep.sh").encode(),
        "raid.sh": raw("partials/image/raid.sh").encode(),
        "keys/.keep": b"",
    }
    for name, url in key_urls(media_sources(site, rendered.release)).items():
        if url in signing_keys:
            release_files[f"keys/{name}"] = signing_keys[url]
    return newc(
        {
            "scripts/b2ct": raw("partials/image/initrd.sh").encode(),
            "b2ct/key": _shell_assignments(medium_variables),
            # Assemble no RAID array, and so change none, before the disks are chosen.
            "etc/mdadm/mdadm.conf": b"AUTO -all\n",
            **{f"b2ct/{rendered.release.id}/{path}": data for path, data in release_files.items()},
        }
    )


def _shell_assignments(values: Mapping[str, object]) -> bytes:
    """Return a shell file with a quoted ``NAME=value`` line for each value."""
    return "".join(f"{name}={shell_quote(value)}\n" for name, value in values.items()).encode()


def build_image_usb_key(
    images: Sequence[Image],
    out: Path,
    plan: MediaPlan,
    kernel_arguments: Sequence[str],
    *,
    size: int | None = None,
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build a USB key for ``plan`` with system images; it boots the first. Return its menu."""
    kernel, initrd, files, loaders = _medium_files(images)
    return build_usb_from_files(
        {path: whole_file(file) for path, file in (files | loaders).items()},
        out,
        plan,
        kernel=kernel,
        initrd=initrd,
        grub_config=_GRUB_CONFIG,
        arguments=" ".join([*_KERNEL_ARGUMENTS, *kernel_arguments]),
        plain_entry=False,
        size=size,
        progress=progress,
    )


def build_image_iso(
    images: Sequence[Image],
    out: Path,
    plan: MediaPlan,
    kernel_arguments: Sequence[str],
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build a hybrid ISO for ``plan`` with system images, and return its boot menu."""
    kernel, initrd, files, loaders = _medium_files(images)
    return build_iso_from_files(
        files,
        loaders,
        out,
        plan,
        kernel=kernel,
        initrd=initrd,
        grub_config=_GRUB_CONFIG,
        arguments=" ".join([*_KERNEL_ARGUMENTS, *kernel_arguments]),
        progress=progress,
    )


def _medium_files(images: Sequence[Image]) -> tuple[str, str, dict[str, Path], dict[str, Path]]:
    """Return a medium's kernel path, initrd path, large files, and UEFI boot loaders.

    The medium boots with the kernel, initrd and loaders of the first image. The last two results
    map paths on the medium to local files.
    """
    image = images[0]
    folder = image_folder(image)
    kernel = f"{folder}/vmlinuz"
    initrd = f"{folder}/initrd.img"
    files = {
        kernel: image.folder / "vmlinuz",
        initrd: image.folder / "initrd.img",
        **{image_path(system_image): system_image.system for system_image in images},
    }
    loaders = {
        "/EFI/BOOT/BOOTX64.EFI": image.folder / "shimx64.efi",
        "/EFI/BOOT/grubx64.efi": image.folder / "grubx64.efi",
    }
    return kernel, initrd, files, loaders


def installed_families(site: Site, request: MediumRequest) -> set[Family]:
    """Return the OS families that the selected nodes get."""
    nodes = choose_nodes(site, request.nodes or None)
    return {node.release.family for node in nodes if request.release in (None, node.release.id)}


def choose_images(
    site: Site, request: MediumRequest, progress: Progress = silent
) -> tuple[Image, ...]:
    """Return the newest image of each release of the chosen nodes, the newest release first.

    An image that is not in the store is built.

    :raises B2ctError: for unknown nodes, for nodes of Enterprise Linux, and if an image cannot be
        built or was revoked.
    """
    releases = select_nodes(site, request, among=DEBIAN_RELEASES, several=True).releases
    images = tuple(ensure_image(system_recipe(site, release), progress) for release in releases)
    for image in images:
        refuse_revoked(image)
    return images


def require_volume_space(selection: NodeSelection, image: Image) -> None:
    """Raise if a node's system volumes are too small for the unpacked image."""
    needed_mib = int(image.manifest.unpacked * _SPACE_FACTOR) >> 20
    too_small = []
    for node in selection.nodes:
        if node.release.id != image.manifest.release:
            continue
        system_volumes = [
            volume for volume in node.volumes.values() if volume.mount in _SYSTEM_FOLDERS
        ]
        size_mib = sum(map(min_volume_mib, system_volumes))
        if size_mib < needed_mib:
            too_small.append(f"{node.name} ({size_mib} MiB)")
    if too_small:
        raise B2ctError(
            f"the system image needs {needed_mib} MiB on / (with /usr and /var), which is more than"
            f" these nodes have: {', '.join(too_small)}",
            "give the volume on / a larger size in site.yml",
        )


def require_raid_support(selection: NodeSelection, image: Image) -> None:
    """Raise if a selected node needs software RAID, but the image lacks mdadm.

    Every image on a medium needs mdadm, because the initrd of one image provides the drivers for
    all.
    """
    raid_nodes = [node.name for node in selection.nodes if has_raid(node)]
    if raid_nodes and RAID_PACKAGE not in image.manifest.packages:
        raise B2ctError(
            f"the system image {image.manifest.name} has no {RAID_PACKAGE}, but site.yml has raid:"
            f" for {', '.join(raid_nodes)}",
            "build an image for this site.yml: b2ct image build SITE",
        )


def fetch_signing_keys(
    site: Site, images: Iterable[Image]
) -> tuple[dict[str, bytes], tuple[str, ...]]:
    """Download the signing keys of the site's additional package repositories.

    Return the keys by URL, and a warning for each key that cannot be downloaded.
    """
    client = Client(Retries(attempts=1))
    # Several releases can share a signing key, so download each URL once.
    names_by_url: dict[str, str] = {}
    for image in images:
        release = RELEASES[ReleaseId(image.manifest.release)]
        for name, url in key_urls(media_sources(site, release)).items():
            names_by_url.setdefault(url, name)
    keys: dict[str, bytes] = {}
    warnings: list[str] = []
    for url, name in names_by_url.items():
        try:
            keys[url] = client.get_small_file(url)
        except B2ctError as error:
            warnings.append(
                "a package repository stays disabled, for lack of its signing key:"
                f" {name}: {error.message}"
            )
    return keys, tuple(warnings)
