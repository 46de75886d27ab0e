"""Build a medium from a site and a base medium, and write its manifest beside it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.image.store import Image as SystemImage
from b2ct.media.debian import archive_path, build_debian_key, preseed_archive, select_debian
from b2ct.media.image_key import (
    build_image_iso,
    build_image_key,
    demand_raid,
    demand_volumes,
    image_archive,
    image_path,
)
from b2ct.media.manifest import Manifest, tool_versions, write_manifest
from b2ct.media.plan import (
    OEMDRV_KICKSTART,
    Selection,
    media_plan,
    menu,
    oemdrv_files,
    oemdrv_releases,
    refuse_for_preseed,
    refuse_kept_volumes,
    render_selection,
    require_release,
    select_nodes,
    text_path,
)
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Release, ReleaseId, Site
from b2ct.render import Hashes, Rendered
from b2ct.vendor.catalogue import BaseKind
from b2ct.vendor.checksums import sha256_of
from b2ct.vendor.resolve import VerifiedBase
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
_PROGRAMS = {
    "usb": ("mtools", "syslinux"),
    "iso": ("xorriso", "mtools"),
    "oemdrv-iso": ("xorriso",),
    "oemdrv-stick": (),
}


@dataclass(frozen=True)
class PreparedMedium:
    """The input of a builder: nodes, kickstart or preseed, plan, and unfinished manifest."""

    selection: Selection
    rendered: Rendered
    plan: MediaPlan
    manifest: Manifest


@dataclass(frozen=True)
class FinishedMedium:
    """A finished medium. ``size`` is in bytes."""

    out: Path
    manifest_file: Path
    manifest: Manifest
    selection: Selection
    size: int


def prepare(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    base: VerifiedBase,
    *,
    kind: str,
    image: SystemImage | None = None,
) -> PreparedMedium:
    """Choose the nodes, render their kickstart or preseed, and plan the medium.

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
    layout_major = None if base.id else _major(base.path)
    require_release(selection, base.id, layout_major)
    _refuse_other_cpu_level(base, selection.release)
    refuse_kept_volumes(selection, request)
    if image is None:
        rendered = render_selection(selection, hashes)
    else:
        # Keys for Debian need no pykickstart.
        from b2ct.media.captured import render_with_image

        demand_volumes(selection, image)
        rendered = render_with_image(selection, hashes, image)
    manifest = _manifest(kind, selection, [rendered], _base_facts(base), [image] if image else [])
    plan = media_plan(selection, manifest, [rendered], {})
    return PreparedMedium(selection, rendered, plan, manifest)


def _prepare_debian(
    site: Site, hashes: Hashes, request: MediumRequest, base: VerifiedBase
) -> PreparedMedium:
    selection = select_debian(site, request, base)
    refuse_for_preseed(selection)
    refuse_kept_volumes(selection, request)
    rendered = render_selection(selection, hashes)
    manifest = _manifest("usb", selection, [rendered], _base_facts(base))
    plan = media_plan(
        selection, manifest, [rendered], {archive_path(rendered): preseed_archive(rendered)}
    )
    return PreparedMedium(selection, rendered, plan, manifest)


def _manifest(
    kind: str,
    selection: Selection,
    texts: Iterable[Rendered],
    base: Mapping[str, str | int | None],
    images: Iterable[SystemImage] = (),
) -> Manifest:
    return Manifest(
        kind=kind,
        site=selection.site.site.name,
        release=" ".join(release.id for release in selection.releases),
        label=selection.label,
        nodes=tuple(node.name for node in selection.nodes),
        kickstarts={text_path(rendered): rendered.sha256 for rendered in texts},
        images={image_path(image): image.sha256 for image in images},
        arguments={entry.ident: entry.arguments for entry in menu(selection, None)},
        base=base,
        tools=tool_versions(_PROGRAMS[kind]),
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
    """Build the USB key of some nodes, or of a whole site, and write its manifest beside it.

    :param image: a captured system image, which the key carries and installs.
    :param size: length of the image in bytes; None for as small as it can be.
    """
    prepared = prepare(site, hashes, request, base, kind="usb", image=image)
    files: dict[str, Source] = {}
    if image is not None:
        image.check(progress)
        files[image_path(image)] = whole_file(image.system)
    if base.netboot is not None:
        result = build_debian_key(base.netboot, out, prepared.plan, size=size, progress=progress)
    else:
        result = build_usb_image(
            base.path, out, prepared.plan, files=files, size=size, progress=progress
        )
    lines = tuple(entry.command_line for entry in result.entries if entry.kernel)
    return _finish(prepared.selection, prepared.manifest, out, {"menu": lines}, progress=progress)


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
    """Build a key that installs from system images on it, and write its manifest beside it.

    :param images: one for each release. Nodes of other releases are left out.
    :param keys: the signing keys of the site's further package repositories, by address.
    """
    selection, manifest, plan, chosen = _prepare_images(
        site, hashes, request, images, keys, progress=progress, kind="usb"
    )
    arguments = request.kernel_arguments
    result = build_image_key(chosen, out, plan, arguments, size=size, progress=progress)
    lines = tuple(entry.command_line for entry in result.entries if entry.kernel)
    return _finish(selection, manifest, out, {"menu": lines}, progress=progress)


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
    selection, manifest, plan, chosen = _prepare_images(
        site, hashes, request, images, keys, progress=progress, kind="iso"
    )
    entries = build_image_iso(chosen, out, plan, request.kernel_arguments, progress)
    lines = tuple(entry.command_line for entry in entries if entry.kernel)
    return _finish(selection, manifest, out, {"menu": lines}, progress=progress)


def _prepare_images(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    images: Iterable[SystemImage],
    keys: Mapping[str, bytes],
    *,
    kind: str,
    progress: Progress,
) -> tuple[Selection, Manifest, MediaPlan, list[SystemImage]]:
    """Plan a medium with system images; the last value are those that it needs."""
    given = {RELEASES[ReleaseId(image.manifest.release)]: image for image in images}
    selection = select_nodes(site, replace(request, release=None), among=given, several=True)
    if kind == "iso":
        # With the site's own label, GRUB could start a key that was left in the server.
        selection = replace(selection, label_end="CD")
    chosen = {release: given[release] for release in selection.releases}
    for image in chosen.values():
        demand_volumes(selection, image)
        demand_raid(selection, image)
    for image in chosen.values():
        image.check(progress)
    texts = [render_selection(replace(selection, releases=(one,)), hashes) for one in chosen]
    made = [f"{release.title} of {image.manifest.date[:10]}" for release, image in chosen.items()]
    facts = {
        "id": None,
        "name": f"the system image of {' and that of '.join(made)}",
        "verified_by": "apt: Debian's signature on InRelease, SHA256 of each package",
    }
    manifest = _manifest(kind, selection, texts, facts, chosen.values())
    arguments = request.kernel_arguments
    archives = {
        archive_path(text): image_archive(selection, text, chosen[text.release], keys, arguments)
        for text in texts
    }
    plan = media_plan(selection, manifest, texts, archives)
    return selection, manifest, plan, list(chosen.values())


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
    """Build the install ISO of some nodes, or of a whole site, and its manifest beside it.

    :param media_check: implant the MD5 of the new content, which the installer checks.
    """
    prepared = prepare(site, hashes, request, base, kind="iso")
    result = build_iso(base.path, out, prepared.plan, media_check=media_check, progress=progress)
    lines: dict[str, tuple[str, ...]] = {}
    for line in result.command_lines:
        lines[line.file] = (*lines.get(line.file, ()), line.text)
    return _finish(
        prepared.selection,
        prepared.manifest,
        out,
        lines,
        progress=progress,
        media_check=result.media_check,
    )


def make_oemdrv(
    site: Site,
    hashes: Hashes,
    request: MediumRequest,
    out: Path,
    *,
    kind: OemdrvKind,
    progress: Progress = silent,
) -> FinishedMedium:
    """Build an OEMDRV medium, used beside the vendor's unmodified boot ISO, and its manifest."""
    selection = select_nodes(site, request, among=oemdrv_releases())
    refuse_kept_volumes(selection, request)
    return _write_oemdrv(selection, render_selection(selection, hashes), out, kind)


def make_worker_oemdrv(site: Site, release: Release, out: Path) -> FinishedMedium:
    """Build the OEMDRV CD that makes a virtual machine's disk the image of the site's workers.

    :raises B2ctError: the release is none for such an image, or the key of the CVMFS client's
        packages cannot be downloaded.
    """
    from b2ct.image.workers.el import worker_kickstart

    selection = Selection(site, (release,), nodes=(), whole_site=False)
    made = _write_oemdrv(selection, worker_kickstart(site, release), out, "iso")
    out.chmod(0o644)  # It has no secret, and OpenNebula must be able to import it.
    return made


def _write_oemdrv(
    selection: Selection, rendered: Rendered, out: Path, kind: OemdrvKind
) -> FinishedMedium:
    manifest = Manifest(
        kind=f"oemdrv-{kind}",
        site=selection.site.site.name,
        release=selection.release.id,
        label=OEMDRV_LABEL,
        nodes=tuple(node.name for node in selection.nodes),
        kickstarts={OEMDRV_KICKSTART: rendered.sha256},
        tools=tool_versions(_PROGRAMS[f"oemdrv-{kind}"]),
    )
    result = build_oemdrv(out, oemdrv_files(rendered, manifest), kind=kind)
    finished = manifest.finished(out, sha256=result.sha256)
    return FinishedMedium(out, write_manifest(finished, out), finished, selection, result.size)


def _finish(
    selection: Selection,
    manifest: Manifest,
    out: Path,
    lines: Mapping[str, tuple[str, ...]],
    *,
    progress: Progress,
    media_check: str | None = None,
) -> FinishedMedium:
    digest = sha256_of(out, progress)
    finished = manifest.finished(out, sha256=digest, command_lines=lines, media_check=media_check)
    path = write_manifest(finished, out)
    return FinishedMedium(out, path, finished, selection, out.stat().st_size)


def _base_facts(base: VerifiedBase) -> dict[str, str | int | None]:
    return {
        "id": base.id,
        "name": base.name,
        "sha256": base.sha256,
        "size": base.size,
        "verified_by": base.verified_by,
    }


def _refuse_other_cpu_level(base: VerifiedBase, release: Release) -> None:
    """Refuse an ISO for other processors than those of the repositories that b2ct uses."""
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


def _major(base: Path) -> int | None:
    """Return the major release that an ISO's ``.discinfo`` names; None if it names none."""
    with Image(base) as image:
        release = read_medium(image).release
    digits = release.partition(".")[0]
    return int(digits) if digits.isdecimal() else None
