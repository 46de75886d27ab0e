"""Build an install medium from a site and a base medium, and write its manifest next to it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.resolve import VerifiedBase
from b2ct.errors import B2ctError
from b2ct.image.store import Image as SystemImage
from b2ct.media.debian import archive_path, build_debian_usb_key, preseed_archive, select_debian
from b2ct.media.image_key import (
    build_image_iso,
    build_image_usb_key,
    image_archive,
    image_path,
    require_raid_support,
    require_volume_space,
)
from b2ct.media.manifest import Manifest, tool_versions, write_manifest
from b2ct.media.plan import (
    OEMDRV_KICKSTART,
    NodeSelection,
    answer_file_path,
    boot_menu,
    media_plan,
    oemdrv_files,
    oemdrv_releases,
    refuse_for_preseed,
    refuse_kept_volumes,
    render_selection,
    require_release,
    select_nodes,
)
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Release, ReleaseId, Site
from b2ct.render import Hashes, Rendered
from iso_builder.bootconfig import MenuEntry
from iso_builder.build import build_iso
from iso_builder.image import Image
from iso_builder.layouts import read_architecture, read_medium
from iso_builder.oemdrv import LABEL as OEMDRV_LABEL
from iso_builder.oemdrv import OemdrvKind, build_oemdrv
from iso_builder.plan import MediaPlan
from iso_builder.progress import Progress, silent
from iso_builder.sources import Source, whole_file
from iso_builder.usb import build_usb_image

#: AlmaLinux 10 also has a build for older processors, x86_64_v2, with repositories of its own.
_CPU_LEVEL = re.compile(r"x86[_-]64[_-]v\d", re.IGNORECASE)
#: The programs that build each kind of medium.
BUILD_PROGRAMS = {
    "usb": ("mtools", "syslinux"),
    "iso": ("xorriso", "mtools"),
    "oemdrv-iso": ("xorriso",),
    "oemdrv-stick": (),
}


@dataclass(frozen=True)
class PreparedMedium:
    """The input of a builder: nodes, kickstart or preseed, plan, and unfinished manifest."""

    selection: NodeSelection
    rendered: Rendered
    plan: MediaPlan
    manifest: Manifest


@dataclass(frozen=True)
class FinishedMedium:
    """A finished medium for nodes of a site."""

    out: Path
    manifest: Manifest
    selection: NodeSelection


def prepare_medium(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    base: VerifiedBase,
    *,
    kind: str,
    image: SystemImage | None = None,
) -> PreparedMedium:
    """Select the nodes, render their kickstart or preseed, and plan the medium.

    :param kind: the kind of medium in the manifest: ``usb`` or ``iso``.
    :param image: the captured system image that the kickstart installs.
    :raises B2ctError: unknown nodes, mixed releases, or a base of another release.
    :raises ProblemsError: everything that is wrong with the rendered text.
    """
    if base.kind is BaseKind.DEBIAN_NETBOOT and kind == "usb":
        return _prepare_debian(site, hashes, request, base)
    release = request.release
    if release is None and base.id in set(ReleaseId):
        release = ReleaseId(base.id)
    selection = select_nodes(site, replace(request, release=release))
    if base.kind is not BaseKind.ISO:
        raise B2ctError(
            f"{base.name} is not a boot ISO, but {selection.release.title} is installed from one",
            f"use --base {selection.release.id}",
        )
    layout_major = None if base.id else _iso_major_release(base.path)
    require_release(selection, base.id, layout_major)
    _refuse_other_cpu_level(base, selection.release)
    refuse_kept_volumes(selection, request)
    if image is None:
        rendered = render_selection(selection, hashes)
    else:
        # Imported late, because media for Debian need no pykickstart.
        from b2ct.media.captured import render_with_image

        require_volume_space(selection, image)
        rendered = render_with_image(selection, hashes, image)
    manifest = _new_manifest(
        kind, selection, [rendered], base_facts(base), [image] if image else []
    )
    plan = media_plan(selection, manifest, [rendered], {})
    return PreparedMedium(selection, rendered, plan, manifest)


def _prepare_debian(
    site: Site, hashes: Hashes, request: MediumRequest, base: VerifiedBase
) -> PreparedMedium:
    """Select the nodes and plan a USB key that boots Debian's netboot installer."""
    selection = select_debian(site, request, base)
    refuse_for_preseed(selection)
    refuse_kept_volumes(selection, request)
    rendered = render_selection(selection, hashes)
    manifest = _new_manifest("usb", selection, [rendered], base_facts(base))
    plan = media_plan(
        selection, manifest, [rendered], {archive_path(rendered): preseed_archive(rendered)}
    )
    return PreparedMedium(selection, rendered, plan, manifest)


def _new_manifest(
    kind: str,
    selection: NodeSelection,
    answer_files: Iterable[Rendered],
    base: Mapping[str, str | int | None],
    images: Iterable[SystemImage] = (),
) -> Manifest:
    """Return a medium's manifest, still without the name, size and hash of its file.

    ``answer_files`` are its kickstarts or preseeds, and ``base`` describes what it is built from.
    """
    return Manifest(
        kind=kind,
        site=selection.site.site.name,
        release=" ".join(release.id for release in selection.releases),
        label=selection.label,
        nodes=tuple(node.name for node in selection.nodes),
        kickstarts={answer_file_path(rendered): rendered.sha256 for rendered in answer_files},
        images={image_path(image): image.sha256 for image in images},
        arguments={entry.ident: entry.arguments for entry in boot_menu(selection, None)},
        base=base,
        tools=tool_versions(BUILD_PROGRAMS[kind]),
    )


def make_usb_image(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    base: VerifiedBase,
    out: Path,
    *,
    image: SystemImage | None = None,
    size: int | None = None,
    progress: Progress = silent,
) -> FinishedMedium:
    """Build the USB key for some nodes or a whole site, and write its manifest next to it.

    :param image: a captured system image, which the USB key carries and installs.

    :param size: the size of the disk image in bytes; None for the smallest possible.
    """
    prepared = prepare_medium(site, hashes, request, base, kind="usb", image=image)
    files: dict[str, Source] = {}
    if image is not None:
        image.check(progress)
        files[image_path(image)] = whole_file(image.system)
    if base.netboot is not None:
        entries = build_debian_usb_key(
            base.netboot, out, prepared.plan, size=size, progress=progress
        )
    else:
        entries = build_usb_image(
            base.path, out, prepared.plan, files=files, size=size, progress=progress
        )
    manifest = finish_manifest(prepared.manifest, out, entries, progress)
    return FinishedMedium(out, manifest, prepared.selection)


def make_usb_from_image(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    images: Iterable[SystemImage],
    out: Path,
    *,
    keys: Mapping[str, bytes],
    size: int | None = None,
    progress: Progress = silent,
) -> FinishedMedium:
    """Build a USB key that installs from system images, and write its manifest next to it.

    :param images: one for each release. Nodes of other releases are left out.

    :param keys: the signing keys of the site's additional package repositories, by URL.
    """
    selection, manifest, plan, needed_images = _prepare_images(
        site, hashes, request, images, keys, progress=progress, kind="usb"
    )
    arguments = request.kernel_arguments
    entries = build_image_usb_key(needed_images, out, plan, arguments, size=size, progress=progress)
    return FinishedMedium(out, finish_manifest(manifest, out, entries, progress), selection)


def make_iso_from_image(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    images: Iterable[SystemImage],
    out: Path,
    *,
    keys: Mapping[str, bytes],
    progress: Progress = silent,
) -> FinishedMedium:
    """Build a hybrid ISO with the contents of :func:`make_usb_from_image`, and its manifest."""
    selection, manifest, plan, needed_images = _prepare_images(
        site, hashes, request, images, keys, progress=progress, kind="iso"
    )
    entries = build_image_iso(needed_images, out, plan, request.kernel_arguments, progress)
    return FinishedMedium(out, finish_manifest(manifest, out, entries, progress), selection)


def _prepare_images(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    images: Iterable[SystemImage],
    signing_keys: Mapping[str, bytes],
    *,
    kind: str,
    progress: Progress,
) -> tuple[NodeSelection, Manifest, MediaPlan, list[SystemImage]]:
    """Plan a medium with system images; return selection, manifest, plan and used images.

    Only the images of the selected nodes' releases are used. Each is verified, and gets a preseed
    in an initrd archive of its own.
    """
    images_by_release = {RELEASES[ReleaseId(image.manifest.release)]: image for image in images}
    selection = select_nodes(
        site, replace(request, release=None), among=images_by_release, several=True
    )
    if kind == "iso":
        # Use a distinct label: with the site's own, GRUB could boot a USB key that was left in the
        # server.
        selection = replace(selection, label_suffix="CD")
    needed_images = {release: images_by_release[release] for release in selection.releases}
    for image in needed_images.values():
        require_volume_space(selection, image)
        require_raid_support(selection, image)
    for image in needed_images.values():
        image.check(progress)
    preseeds = [
        render_selection(replace(selection, releases=(release,)), hashes)
        for release in needed_images
    ]
    image_titles = [
        f"{release.title} of {image.manifest.date[:10]}" for release, image in needed_images.items()
    ]
    base_facts = {
        "id": None,
        "name": f"the system image of {' and that of '.join(image_titles)}",
        "verified_by": "apt: Debian's signature on InRelease, SHA256 of each package",
    }
    manifest = _new_manifest(kind, selection, preseeds, base_facts, needed_images.values())
    arguments = request.kernel_arguments
    archives = {
        archive_path(preseed): image_archive(
            selection, preseed, needed_images[preseed.release], signing_keys, arguments
        )
        for preseed in preseeds
    }
    plan = media_plan(selection, manifest, preseeds, archives)
    return selection, manifest, plan, list(needed_images.values())


def make_iso(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    base: VerifiedBase,
    out: Path,
    *,
    media_check: bool = True,
    progress: Progress = silent,
) -> FinishedMedium:
    """Build the installer ISO for some nodes or a whole site, with its manifest.

    :param media_check: implant the MD5 of the new content, which the installer checks.
    """
    prepared = prepare_medium(site, hashes, request, base, kind="iso")
    manifest = write_iso(
        base, out, prepared.plan, prepared.manifest, media_check=media_check, progress=progress
    )
    return FinishedMedium(out, manifest, prepared.selection)


def write_iso(
    base: VerifiedBase,
    out: Path,
    plan: MediaPlan,
    manifest: Manifest,
    *,
    media_check: bool,
    progress: Progress,
) -> Manifest:
    """Build a planned ISO from an Enterprise Linux base; write and return its finished manifest."""
    result = build_iso(base.path, out, plan, media_check=media_check, progress=progress)
    command_lines: dict[str, tuple[str, ...]] = {}
    for line in result.command_lines:
        command_lines[line.file] = (*command_lines.get(line.file, ()), line.text)
    manifest = replace(manifest, command_lines=command_lines, media_check=result.media_check)
    return finish_manifest(manifest, out, (), progress)


def make_oemdrv(
    site: Site, hashes: Hashes, request: MediumRequest, out: Path, *, kind: OemdrvKind
) -> FinishedMedium:
    """Build an OEMDRV medium, used with the distribution's own boot ISO, and its manifest."""
    selection = select_nodes(site, request, among=oemdrv_releases())
    refuse_kept_volumes(selection, request)
    return _write_oemdrv(selection, render_selection(selection, hashes), out, kind)


def make_worker_oemdrv(site: Site, release: Release, out: Path) -> FinishedMedium:
    """Build the OEMDRV ISO whose kickstart installs the site's worker image into a VM.

    :raises B2ctError: the release is unsupported, or the CVMFS signing key is unavailable.
    """
    from b2ct.image.workers.el import worker_kickstart

    selection = NodeSelection(site, (release,), nodes=(), whole_site=False)
    medium = _write_oemdrv(selection, worker_kickstart(site, release), out, "iso")
    out.chmod(0o644)  # no secrets inside, and OpenNebula must be able to import it
    return medium


def _write_oemdrv(
    selection: NodeSelection, rendered: Rendered, out: Path, kind: OemdrvKind
) -> FinishedMedium:
    """Write an OEMDRV volume with a kickstart, and its manifest next to it."""
    manifest = Manifest(
        kind=f"oemdrv-{kind}",
        site=selection.site.site.name,
        release=selection.release.id,
        label=OEMDRV_LABEL,
        nodes=tuple(node.name for node in selection.nodes),
        kickstarts={OEMDRV_KICKSTART: rendered.sha256},
        tools=tool_versions(BUILD_PROGRAMS[f"oemdrv-{kind}"]),
    )
    build_oemdrv(out, oemdrv_files(rendered, manifest), kind=kind)
    return FinishedMedium(out, finish_manifest(manifest, out, (), silent), selection)


def finish_manifest(
    manifest: Manifest, out: Path, menu: Iterable[MenuEntry], progress: Progress
) -> Manifest:
    """Hash a built medium, complete its manifest, and write the manifest next to it."""
    if command_lines := tuple(entry.command_line for entry in menu if entry.kernel):
        manifest = replace(manifest, command_lines={"menu": command_lines})
    finished = manifest.finished(out, sha256=sha256_of(out, progress))
    write_manifest(finished, out)
    return finished


def base_facts(base: VerifiedBase) -> dict[str, str | int | None]:
    """Return the manifest's description of the base medium."""
    return {
        "id": base.id,
        "name": base.name,
        "sha256": base.sha256,
        "size": base.size,
        "verified_by": base.verified_by,
    }


def _refuse_other_cpu_level(base: VerifiedBase, release: Release) -> None:
    """Raise if an ISO is built for another x86-64 level than b2ct's repositories.

    AlmaLinux 10 has a separate x86_64_v2 build for older CPUs. It is recognized by the ISO's
    architecture, volume label or name.
    """
    with Image(base.path) as image:
        volume = read_medium(image).volume
        architecture = read_architecture(image, volume)
    if level := _CPU_LEVEL.search(f"{architecture} {volume.label} {base.name}"):
        raise B2ctError(
            f"{base.name} is built for {level[0]}, but b2ct installs the x86_64 packages of"
            f" {release.title}, which may not run on such processors",
            f"use --base {release.id}; Enterprise Linux 10 needs x86-64-v3 (AVX2), so choose"
            " almalinux-9 or Debian in site.yml for older servers",
        )


def _iso_major_release(base: Path) -> int | None:
    """Return the major release that an ISO's ``.discinfo`` names; None if it names none."""
    with Image(base) as image:
        release = read_medium(image).release
    digits = release.partition(".")[0]
    return int(digits) if digits.isdecimal() else None
