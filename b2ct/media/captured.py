"""Choose the captured system image that an install key for Enterprise Linux carries."""

from __future__ import annotations

from dataclasses import replace

from b2ct.derived.sources import distribution_packages
from b2ct.errors import B2ctError, ProblemsError
from b2ct.image.capture import BOOT_LOADERS
from b2ct.image.store import Image, captured_images
from b2ct.media.image_key import image_path
from b2ct.media.plan import Selection, render_selection, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, Role, Site
from b2ct.render import Hashes, Rendered, el
from b2ct.render.el.facts import FACTS
from b2ct.render.el.view import LiveImage

#: The folder where the installer mounts the medium from which it was started.
_MEDIUM = "/run/install/repo"


def choose_captured(site: Site, request: MediumRequest) -> Image:
    """Return the newest image with the packages that the chosen nodes need.

    :raises B2ctError: there is none; the message names the packages that the newest one lacks.
    """
    among = [release for release in RELEASES.values() if release.family is Family.EL]
    selection = select_nodes(site, request, among=among)
    release = selection.release
    captured = captured_images(release)
    if not captured:
        raise B2ctError(
            f"there is no system image of {release.title} yet",
            "capture it from an installed node: b2ct image capture SITE NODE",
        )
    needed = _needed_packages(selection)
    for image in captured:
        if needed <= set(image.manifest.packages):
            return image
    missing = ", ".join(sorted(needed - set(captured[0].manifest.packages)))
    raise B2ctError(
        f"the system image {captured[0].folder} lacks packages that these nodes need: {missing}",
        "install them on the node from which it was captured, and capture it again",
    )


def _needed_packages(selection: Selection) -> set[str]:
    """Return the packages that a kickstart names for these nodes, kernel and boot loaders."""
    facts = FACTS[selection.release.major]
    own = distribution_packages(selection.site, selection.release)
    needed = {"kernel-core", *BOOT_LOADERS, *(name for name in own if not name.startswith("@"))}
    for node in selection.nodes:
        kind = facts.hypervisor if Role.HYPERVISOR in node.roles else facts.control
        needed.update(kind.packages)
        needed.update("mdadm" for group in node.groups if group.raid is not None)
    return needed


def render_with_image(selection: Selection, hashes: Hashes, image: Image) -> Rendered:
    """Return the kickstart of a key that installs an image.

    :raises ProblemsError: everything that is wrong with it.
    """
    node = None if selection.whole_site else selection.nodes[0]
    live = LiveImage(f"{_MEDIUM}{image_path(image)}", image.sha256)
    text = el.text(selection.site, selection.release, node, hashes, live)
    rendered = replace(render_selection(selection, hashes), text=text)
    if problems := el.problems(rendered):
        raise ProblemsError(problems)
    return rendered
