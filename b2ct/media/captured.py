"""Choose the captured system image for an Enterprise Linux installer USB key."""

from __future__ import annotations

from dataclasses import replace

from b2ct.derived.sources import distribution_packages
from b2ct.errors import B2ctError, ProblemsError
from b2ct.image.capture import BOOT_LOADERS
from b2ct.image.store import Image, captured_images
from b2ct.media.image_key import image_path
from b2ct.media.plan import NodeSelection, render_selection, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, Role, Site
from b2ct.render import Hashes, Rendered, el
from b2ct.render.el.facts import FACTS
from b2ct.render.el.view import LiveImage

#: The folder where the installer mounts the medium from which it was started.
_MEDIUM_MOUNT = "/run/install/repo"


def choose_captured(site: Site, request: MediumRequest) -> Image:
    """Return the newest captured image that has all packages the selected nodes need.

    :raises B2ctError: there is none; the message names the packages that the newest one lacks.
    """
    el_releases = [release for release in RELEASES.values() if release.family is Family.EL]
    selection = select_nodes(site, request, among=el_releases)
    release = selection.release
    images = captured_images(release)
    if not images:
        raise B2ctError(
            f"there is no system image of {release.title} yet",
            "capture it from an installed node: b2ct image capture SITE NODE",
        )
    needed = _needed_packages(selection)
    for image in images:
        if needed <= set(image.manifest.packages):
            return image
    missing = ", ".join(sorted(needed - set(images[0].manifest.packages)))
    raise B2ctError(
        f"the system image {images[0].folder} lacks packages that these nodes need: {missing}",
        "install them on the node from which it was captured, and capture it again",
    )


def _needed_packages(selection: NodeSelection) -> set[str]:
    """Return the packages in these nodes' kickstart, plus the kernel and boot loaders.

    Package groups (``@name``) are left out, because an image's manifest lists only single packages.
    """
    facts = FACTS[selection.release.major]
    site_packages = distribution_packages(selection.site, selection.release)
    needed = {
        "kernel-core",
        *BOOT_LOADERS,
        *(name for name in site_packages if not name.startswith("@")),
    }
    for node in selection.nodes:
        node_profile = facts.hypervisor if Role.HYPERVISOR in node.roles else facts.control
        needed.update(node_profile.packages)
        needed.update("mdadm" for group in node.groups if group.raid is not None)
    return needed


def render_with_image(selection: NodeSelection, hashes: Hashes, image: Image) -> Rendered:
    """Return the kickstart for a USB key that installs a captured image.

    It is the normal kickstart of these nodes, rendered again with the image on the USB key as the
    install source.

    :raises ProblemsError: with all problems of the kickstart.
    """
    node = None if selection.whole_site else selection.nodes[0]
    live_image = LiveImage(f"{_MEDIUM_MOUNT}{image_path(image)}", image.sha256)
    text = el.text(selection.site, selection.release, node, hashes, live_image)
    rendered = replace(render_selection(selection, hashes), text=text)
    if problems := el.problems(rendered):
        raise ProblemsError(problems)
    return rendered
