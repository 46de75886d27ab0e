"""Build an ISO or a USB image that starts the admin's own kickstart, unchanged."""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.resolve import VerifiedBase
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from b2ct.media.base import obtain_base
from b2ct.media.make import BUILD_PROGRAMS, base_facts, finish_manifest, write_iso
from b2ct.media.manifest import Manifest, tool_versions
from b2ct.media.plan import KICKSTART_DIR, MANIFEST_PATH
from b2ct.media.request import KickstartRequest
from b2ct.model import RELEASES, Family, Release
from b2ct.render.el.own import OwnKickstart, Target, read_kickstart, validate_kickstart
from b2ct.text.console import ProgressPrinter
from iso_builder.image import Image
from iso_builder.layouts import Layout, Medium, read_medium
from iso_builder.plan import BootEntry, MediaPlan
from iso_builder.usb import build_usb_image

KICKSTART_PATH = f"{KICKSTART_DIR}/ks.cfg"
UNATTENDED_TIMEOUT_S = 10
_EL_RELEASES = {
    release.base_id: release for release in RELEASES.values() if release.family is Family.EL
}
_MAJOR_BY_LAYOUT = {Layout.EL6: 6, Layout.EL7_8: 8, Layout.EL9: 9, Layout.EL10: 10}
#: The part of an install tree's URL that names its release, as the distributions lay it out.
_TREE_RELEASE = re.compile(
    r"^\s*url\s[^#\n]*?/(?:(?P<vendor>almalinux|rocky|centos)/(?P<major>\d+)[./]"
    r"|(?P<stream>\d+)-stream/)",
    re.MULTILINE,
)
#: The major release in the URL of any other tree or mirror list, such as ``/7.9.2009/os``.
_TREE_MAJOR = re.compile(
    r"^\s*url\s[^#\n]*?/([6-9]|10)(?:\.\d+)*(?:-stream)?/(?:baseos|os)\b",
    re.MULTILINE | re.IGNORECASE,
)
#: Anaconda writes this comment, which often stays when the file is adapted to a later release.
_VERSION_COMMENT = re.compile(r"^#version=RHEL(\d+)", re.MULTILINE)


@dataclass(frozen=True)
class KickstartMedium:
    """A finished medium, and what its kickstart does."""

    manifest: Manifest
    kickstart: OwnKickstart


def make_kickstart_medium(
    request: KickstartRequest, out: Path, progress: ProgressPrinter
) -> KickstartMedium:
    """Validate a kickstart, fetch its base if necessary, and build the medium with its manifest."""
    text = read_kickstart(request.file)
    if out.exists() and out.samefile(request.file):
        raise B2ctError(f"{out} is the kickstart itself", "name another file with -o")
    base, kickstart, major = _validated_inputs(request, text, progress)
    content = text.encode()
    digest = hashlib.sha256(content).hexdigest()
    # With a label of its own, the installer never takes the kickstart of a forgotten medium.
    label = f"KS-{digest[:8].upper()}" + ("-CD" if request.kind == "iso" else "")
    manifest = Manifest(
        kind=request.kind,
        site="",
        release=base.id or f"el{major}",
        label=label,
        nodes=(),
        kickstarts={KICKSTART_PATH: digest},
        base=base_facts(base),
        tools=tool_versions(BUILD_PROGRAMS[request.kind]),
    )
    name = ascii(request.file.name[:40])[1:-1][:40]
    plan = MediaPlan(
        label=label,
        title=f"b2ct: kickstart {name}",
        entries=(BootEntry("kickstart", f"Install with {name} (may ERASE disks)", KICKSTART_PATH),),
        files={KICKSTART_PATH: content, MANIFEST_PATH: manifest.text().encode()},
        # Unlike b2ct's kickstarts, this one checks neither the server nor what is on its disks.
        timeout_s=UNATTENDED_TIMEOUT_S if request.is_unattended else None,
        serial=kickstart.serial_console,
    )
    if request.kind == "iso":
        manifest = write_iso(
            base, out, plan, manifest, media_check=request.media_check, progress=progress
        )
    else:
        menu = build_usb_image(base.path, out, plan, size=request.size, progress=progress)
        manifest = finish_manifest(manifest, out, menu, progress)
    return KickstartMedium(manifest, kickstart)


def _validated_inputs(
    request: KickstartRequest, text: str, progress: ProgressPrinter
) -> tuple[VerifiedBase, OwnKickstart, int]:
    """Return the verified base, the kickstart as validated for it, and its major release."""
    ref = request.base or request.release or _default_base(request.file, text)
    for name in (ref, request.release):
        if any(name in (release.id, release.base_id) for release in RELEASES.values()):
            _require_el(name)
    target = Target(0, request.kind == "usb", request.is_unattended, has_packages=True)
    if release := _EL_RELEASES.get(ref):
        # Find the kickstart's problems before a long download.
        _require_major(request, text, release.major)
        validate_kickstart(request.file, text, replace(target, major=release.major))
    base = obtain_base(ref, progress)
    if base.kind is not BaseKind.ISO:
        raise B2ctError(f"{base.name} is not a boot ISO", "name one, such as --base almalinux-9")
    with Image(base.path) as image:
        medium = read_medium(image)
    release = _EL_RELEASES.get(base.id or "")
    major = release.major if release else _major_release(base, medium)
    _require_major(request, text, major)
    has_packages = any(path.endswith("/repodata/repomd.xml") for path in medium.volume.files)
    target = replace(target, major=major, has_packages=has_packages)
    return base, validate_kickstart(request.file, text, target), major


def _require_el(name: str | None) -> None:
    if name not in _EL_RELEASES:
        raise B2ctError(
            f"{name} is Debian, whose installer reads no kickstart",
            "choose Enterprise Linux, such as --base almalinux-9; or leave out --kickstart",
        )


def _tree_release(text: str) -> Release | None:
    """Return the release that the kickstart's ``url`` installs, if its path tells."""
    match = _TREE_RELEASE.search(text)
    if match is None:
        return None
    vendor = match["vendor"] or "centos-stream"
    return _EL_RELEASES.get(f"{vendor}-{match['major'] or match['stream']}")


def _default_base(file: Path, text: str) -> str:
    """Return the base of the release that the kickstart installs, or else the only stored ISO."""
    release = _tree_release(text)
    isos = [record for record in Store().present() if record.kind is BaseKind.ISO]
    if release is not None:
        return release.base_id
    if len(isos) == 1:
        return isos[0].id or isos[0].path
    raise B2ctError(
        f"{file} does not tell which release it installs",
        "name the installer: --base almalinux-9, another ID of b2ct base list, or an ISO",
    )


def _major_release(base: VerifiedBase, medium: Medium) -> int:
    """Return the EL release of an ISO that is not in the catalogue."""
    digits = medium.release.partition(".")[0]
    if not digits.isdecimal():
        # EL 7 and 8 have the same layout, except for the name of stage 2.
        is_el7 = "/LiveOS/squashfs.img" in medium.volume.files
        return 7 if is_el7 else _MAJOR_BY_LAYOUT[medium.layout]
    if int(digits) not in {release.major for release in _EL_RELEASES.values()}:
        raise B2ctError(
            f"{base.name} is of release {medium.release}, whose kickstarts b2ct cannot validate",
            "use a boot ISO of Enterprise Linux 6 to 10",
        )
    return int(digits)


def _require_major(request: KickstartRequest, text: str, major: int) -> None:
    """Raise if the kickstart or ``--release`` is for another major release than the base."""
    tree_release = _tree_release(text)
    tree_major = tree_release.major if tree_release else _number_in(text, _TREE_MAJOR)
    claims = {f"the url in {request.file}": tree_major}
    if release := _EL_RELEASES.get(request.release or ""):
        claims["--release"] = release.major
    if not (request.base or request.release or tree_major):
        claims[f"#version in {request.file}"] = _number_in(text, _VERSION_COMMENT)
    for source, claimed in claims.items():
        if claimed not in (None, major):
            raise B2ctError(
                f"{source} is for Enterprise Linux {claimed}, but the base is for {major}",
                f"name a boot ISO of release {claimed} with --base (b2ct base list shows them),"
                f" or change {source}",
            )


def _number_in(text: str, pattern: re.Pattern[str]) -> int | None:
    match = pattern.search(text)
    return int(match[1]) if match else None
