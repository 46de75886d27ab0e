"""Test cases for the kickstart tests: every release with every kind of node."""

from __future__ import annotations

import copy
import hashlib
from dataclasses import replace
from functools import cache
from pathlib import Path

import yaml

from b2ct.model import RELEASES, Family, Kind, ReleaseId, Site
from b2ct.render import Rendered, el, render_node, render_site
from b2ct.render.el.view import LiveImage

#: One release per major version; the rebuilds of a major version differ only in their URLs.
EL_RELEASES = ("centos-6", "centos-7", "almalinux-8", "rocky-9", "almalinux-9", "almalinux-10",
               "centos-stream-10")  # fmt: skip
EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"
IMAGE = b"a system image"
IMAGE_SHA256 = hashlib.sha256(IMAGE).hexdigest()
NODES = {Kind.CONTROL: "control1", Kind.HYPERVISOR: "node1"}


class RootAndAdminHashes:
    """Fake password hashes for root, the admin ``ada`` and the boot loader."""

    def hashed(self, account: str) -> str | None:
        return f"$6$saltsalt${account:x<86}" if account in {"root", "ada"} else None

    def bootloader_hash(self) -> str | None:
        return "grub.pbkdf2.sha512.10000.5A17.F00D"


@cache
def example_values() -> dict:
    return yaml.safe_load(EXAMPLE.read_text())


@cache
def example_site_on(release: str) -> Site:
    """Return the example site with every node on ``release``, adjusted to what it supports.

    It also gets an extra package and repository. EL 8 gets the older OpenNebula 6.10, and CentOS 6
    an HTTP mirror.
    """
    site_data = copy.deepcopy(example_values())
    site_data["install"]["release"] = release
    site_data["install"]["allow_legacy"] = True
    site_data["install"]["packages"] = ["tcpdump"]
    site_data["install"]["repositories"] = [
        {
            "name": "epel",
            "url": "https://epel.example.org/{major}/{arch}",
            "gpg_key": "https://epel.example.org/KEY-{major}",
        }
    ]
    if release.endswith("-8"):
        site_data["opennebula"]["version"] = "6.10"
    if release == "centos-6":
        # The CentOS 6 installer brings up the network automatically only for http:// URLs.
        site_data["install"]["mirrors"] = {release: {"url": "http://mirror.example.org/6.7"}}
    return Site.model_validate(site_data)


@cache
def rendered_kickstart(release: str, kind: Kind | None) -> Rendered:
    """Return the kickstart for a node of this kind, or for the whole site if kind is None."""
    site = example_site_on(release)
    if kind is None:
        return render_site(site, RELEASES[ReleaseId(release)], RootAndAdminHashes())
    return render_node(site, site.resolved[NODES[kind]], RootAndAdminHashes())


def kickstart_with_image(release: str, kind: Kind | None) -> Rendered:
    """Return a kickstart that installs a system image from the USB key, not from a mirror."""
    site = example_site_on(release)
    node = site.resolved[NODES[kind]] if kind else None
    image = LiveImage(f"/run/install/repo/b2ct/{release}/system.tar.gz", IMAGE_SHA256)
    text = el.text(site, RELEASES[ReleaseId(release)], node, RootAndAdminHashes(), image)
    return replace(rendered_kickstart(release, kind), text=text)


def every_el_release() -> list[str]:
    return [
        release_id.value for release_id, release in RELEASES.items() if release.family is Family.EL
    ]
