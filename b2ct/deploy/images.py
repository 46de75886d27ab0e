"""Download the cloud images, and build the rOCCI archive, that a deployment needs."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final

from b2ct.derived.rocci import rocci_nodes
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.model.opennebula.cloud import WORKER_IMAGE
from b2ct.opennebula.images import fetch_image, images_in_cloud, missing_images
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, SelectedHosts
from b2ct.remote.hosts import RemoteHosts
from b2ct.text.console import ProgressPrinter, say

#: Succeeds if the role rocci finds the root file system that the service uses now.
_HAS_ROCCI_COMMAND: Final = (
    """test -d "$(sed -n 's/^RootDirectory=//p' /etc/systemd/system/rocci.service)\""""
)


def prepare_images(loaded: LoadedSite, vault: VaultOptions, login: Login) -> bool:
    """Download the cloud images that OpenNebula and the workstation lack; return whether any did.

    :raises ProblemsError: with every image that cannot be downloaded.
    """
    image_ids = missing_images(loaded.site, lambda: images_in_cloud(loaded, vault, login))
    problems: list[Problem] = []
    for image_id in image_ids:
        if image_id == WORKER_IMAGE:
            # Not an error: OpenNebula may have the image but be down. The stage checks again.
            say(
                "note: OpenNebula needs the image for workers, which is not built yet\n"
                "  build it, and deploy again:"
                f" b2ct image build {shlex.quote(str(loaded.path.parent))} --worker"
            )
            continue
        say(f"Downloading the VM image {image_id} first: usually 400 to 600 MB, once.")
        try:
            with ProgressPrinter() as progress:
                fetch_image(loaded.site, image_id, progress)
        except ProblemsError as error:
            problems += error.problems
        except B2ctError as error:
            problems.append(Problem(image_id, 0, error.message, error.hint))
    if problems:
        raise ProblemsError(problems)
    return bool(image_ids)


def prepare_rocci(site: Site, selected: SelectedHosts) -> bool:
    """Build the rOCCI archive if a selected node needs it; return whether it was built."""
    names = (name for name in rocci_nodes(site) if name in selected.hosts)
    if all(_has_rocci(site, selected, name) for name in names):
        return False
    say("Building rOCCI-server first: it downloads 40 MB, and takes a few minutes, once.")
    try:
        build_rocci_archive(None, as_json=False)
    except B2ctError as error:
        mirror_hint = "for another mirror: b2ct image build SITE --rocci --mirror URL"
        hint = "; ".join(filter(None, (error.hint, mirror_hint)))
        raise B2ctError(f"cannot build rOCCI-server: {error.message}", hint) from error
    return True


def build_rocci_archive(mirror: str | None, *, as_json: bool) -> Path:
    """Build the root file system for rOCCI-server with a progress display; return its archive."""
    from b2ct.image.rocci import build_rocci

    with ProgressPrinter(as_json=as_json, unit="%") as progress:
        archive, updates_error = build_rocci(mirror, progress)
    if updates_error:
        say(f"note: it lacks Debian 11's last security updates:\n{updates_error}")
    return archive


def _has_rocci(site: Site, selected: SelectedHosts, name: str) -> bool:
    """Return whether the inventory has an archive for a node, or the node has one unpacked."""
    try:
        target = selected.target(name)
    except B2ctError:  # only Ansible can reach this node, so leave the decision to the role
        return True
    if target.variables.get("rocci_system") or "rocci_system" in target.unknown:
        return True
    with socket_folder() as sockets:
        hosts = RemoteHosts(site, {name: target.connection}, sockets)
        return hosts.without_new_masters().run(name, _HAS_ROCCI_COMMAND).code == 0
