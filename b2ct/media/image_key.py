"""Build a USB key or an ISO that installs Debian from a system image on it.

The key boots with the image's own kernel, initrd and signed boot loaders; with those of the newest
one, if it has images of several releases. An archive for each image, loaded after the initrd, has
the files of the site: the preseed with its script, and the scripts that check the image and install
it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from b2ct.derived.sources import media_sources
from b2ct.errors import B2ctError
from b2ct.image.build import ensure_image
from b2ct.image.recipe import RAID_PACKAGE, has_raid, system_recipe
from b2ct.image.revocations import refuse_revoked
from b2ct.image.store import Image
from b2ct.media.plan import KICKSTART_DIR, Selection, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import DEBIAN_RELEASES, RELEASES, Family, ReleaseId, Site
from b2ct.render import Rendered, choose_nodes
from b2ct.render.debian.facts import BOOT_MIB, EFI_MIB, PRESEED_PATH
from b2ct.render.debian.sources import key_addresses
from b2ct.render.debian.storage import least_mib
from b2ct.render.environment import raw
from b2ct.render.quoting import shell_quote
from b2ct.vendor.download import Client, Retries
from iso_builder.bootconfig import MenuEntry
from iso_builder.cpio import newc
from iso_builder.hybrid import build_iso_from_files
from iso_builder.plan import MediaPlan
from iso_builder.progress import Progress, silent
from iso_builder.sources import whole_file
from iso_builder.usb import UsbResult, build_usb_from_files

#: The path where the signed GRUB of an installed Debian reads its configuration.
_GRUB_CONFIG = "/EFI/debian/grub.cfg"
_ARGUMENTS = ("boot=b2ct", "quiet")
#: The space that an installed system needs, as a multiple of its files' size.
_SPARE = 1.2
_SYSTEM_FOLDERS = ("/", "/usr", "/var")
#: The folder where the initrd mounts the key.
_KEY = "/run/b2ct/key"


def image_path(image: Image) -> str:
    """Return the path of a system image on a key."""
    return f"{image_folder(image)}/{image.system.name}"


def image_folder(image: Image) -> str:
    """Return the folder of an image on a key."""
    return f"{KICKSTART_DIR}/{image.manifest.release}"


def image_archive(
    selection: Selection,
    rendered: Rendered,
    image: Image,
    keys: Mapping[str, bytes],
    kernel_arguments: Sequence[str],
) -> bytes:
    """Return the archive with what the initrd needs to install an image.

    :param keys: the signing keys of further package repositories, by address.
    """
    site = selection.site
    # A server that is not in site.yml gets the site's default release, if the medium has it.
    usual = next(
        (release for release in selection.releases if release.id is site.install.release),
        selection.release,
    )
    common = {"LABEL": selection.label, "USUAL_RELEASE": usual.id}
    facts = {
        "IMAGE": f"{_KEY}{image_path(image)}",
        "IMAGE_SHA256": image.sha256,
        "IMAGE_BYTES": image.manifest.unpacked,
        "EFI_MIB": EFI_MIB,
        "BOOT_MIB": BOOT_MIB,
        "KERNEL_ARGUMENTS": " ".join(kernel_arguments),
    }
    own = {
        PRESEED_PATH: rendered.text.encode(),
        "image": _assignments(facts),
        "install.sh": raw("partials/image/install.sh").encode(),
        "keep.sh": raw("partials/image/keep.sh").encode(),
        "raid.sh": raw("partials/image/raid.sh").encode(),
        "keys/.keep": b"",
    }
    for name, address in key_addresses(media_sources(site, rendered.release)).items():
        if address in keys:
            own[f"keys/{name}"] = keys[address]
    return newc(
        {
            "scripts/b2ct": raw("partials/image/initrd.sh").encode(),
            "b2ct/key": _assignments(common),
            # No array is assembled, and so none is changed, before the disks are chosen.
            "etc/mdadm/mdadm.conf": b"AUTO -all\n",
            **{f"b2ct/{rendered.release.id}/{path}": data for path, data in own.items()},
        }
    )


def _assignments(values: Mapping[str, object]) -> bytes:
    return "".join(f"{name}={shell_quote(value)}\n" for name, value in values.items()).encode()


def build_image_key(
    images: Sequence[Image],
    out: Path,
    plan: MediaPlan,
    kernel_arguments: Sequence[str],
    *,
    size: int | None = None,
    progress: Progress = silent,
) -> UsbResult:
    """Build the key of ``plan`` with some images on it. It boots the first one."""
    kernel, initrd, files, loaders = _contents(images)
    return build_usb_from_files(
        {path: whole_file(file) for path, file in (files | loaders).items()},
        out,
        plan,
        kernel=kernel,
        initrd=initrd,
        grub_config=_GRUB_CONFIG,
        arguments=" ".join([*_ARGUMENTS, *kernel_arguments]),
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
    """Build the hybrid ISO of ``plan`` with some images on it, and return its menu."""
    kernel, initrd, files, loaders = _contents(images)
    return build_iso_from_files(
        files,
        loaders,
        out,
        plan,
        kernel=kernel,
        initrd=initrd,
        grub_config=_GRUB_CONFIG,
        arguments=" ".join([*_ARGUMENTS, *kernel_arguments]),
        progress=progress,
    )


def _contents(images: Sequence[Image]) -> tuple[str, str, dict[str, Path], dict[str, Path]]:
    """Return the paths of kernel and initrd on a medium, its large files, and its UEFI loaders."""
    image = images[0]
    folder = image_folder(image)
    kernel = f"{folder}/vmlinuz"
    initrd = f"{folder}/initrd.img"
    files = {
        kernel: image.folder / "vmlinuz",
        initrd: image.folder / "initrd.img",
        **{image_path(one): one.system for one in images},
    }
    loaders = {
        "/EFI/BOOT/BOOTX64.EFI": image.folder / "shimx64.efi",
        "/EFI/BOOT/grubx64.efi": image.folder / "grubx64.efi",
    }
    return kernel, initrd, files, loaders


def installs_debian(site: Site, request: MediumRequest) -> bool:
    """Return whether a chosen node is installed with Debian, whose images need no boot ISO."""
    nodes = choose_nodes(site, request.nodes or None)
    return any(
        node.release.family is Family.DEBIAN
        for node in nodes
        if request.release in (None, node.release.id)
    )


def installs_only_debian(site: Site, request: MediumRequest) -> bool:
    """Return whether the chosen nodes are all installed with Debian."""
    nodes = choose_nodes(site, request.nodes or None)
    chosen = [node.release for node in nodes if request.release in (None, node.release.id)]
    return {release.family for release in chosen} == {Family.DEBIAN}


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


def demand_volumes(selection: Selection, image: Image) -> None:
    """Raise an error for nodes whose volumes are too small for the image."""
    needed = int(image.manifest.unpacked * _SPARE) >> 20
    small = []
    for node in selection.nodes:
        if node.release.id != image.manifest.release:
            continue
        holding = [volume for volume in node.volumes.values() if volume.mount in _SYSTEM_FOLDERS]
        size = sum(map(least_mib, holding))
        if size < needed:
            small.append(f"{node.name} ({size} MiB)")
    if small:
        raise B2ctError(
            f"the system image needs {needed} MiB on / (with /usr and /var), which is more than"
            f" these nodes have: {', '.join(small)}",
            "give the volume on / a larger size in site.yml",
        )


def demand_raid(selection: Selection, image: Image) -> None:
    """Raise an error if a medium with this image could not install the RAID of a node.

    Each image of a medium needs mdadm: the initrd of one brings the drivers for all.
    """
    nodes = [node.name for node in selection.nodes if has_raid(node)]
    if nodes and RAID_PACKAGE not in image.manifest.packages:
        raise B2ctError(
            f"the system image {image.manifest.name} has no {RAID_PACKAGE}, but site.yml has raid:"
            f" for {', '.join(nodes)}",
            "build an image for this site.yml: b2ct image build SITE",
        )


def fetch_keys(site: Site, images: Iterable[Image]) -> tuple[dict[str, bytes], tuple[str, ...]]:
    """Download the signing keys of the site's further package repositories.

    Return them by address, and a sentence about each that cannot be downloaded.
    """
    client = Client(Retries(attempts=1))
    # Releases can have the same key.
    names: dict[str, str] = {}
    for image in images:
        release = RELEASES[ReleaseId(image.manifest.release)]
        for name, address in key_addresses(media_sources(site, release)).items():
            names.setdefault(address, name)
    keys: dict[str, bytes] = {}
    missing: list[str] = []
    for address, name in names.items():
        try:
            keys[address] = client.get_small_file(address)
        except B2ctError as error:
            missing.append(
                "a package repository stays disabled, for lack of its signing key:"
                f" {name}: {error.message}"
            )
    return keys, tuple(missing)
