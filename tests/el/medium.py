"""Identify and verify a distribution's boot ISO, and check that its package mirror responds."""

from __future__ import annotations

import re
import ssl
from dataclasses import dataclass
from pathlib import Path

import certifi
import requests

from b2ct.downloads.add import add_file
from b2ct.downloads.catalogue import load_catalogue, normalise_sha256
from b2ct.downloads.download import Client, innermost_reason
from b2ct.downloads.proof import Overrides
from b2ct.downloads.resolve import VerifiedBase, resolve_base
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from b2ct.model import RELEASES, Release
from b2ct.render.el.facts import FACTS
from iso_builder.image import Image
from iso_builder.layouts import read_medium
from iso_builder.progress import Progress

_RHEL = ("RHEL", "Red Hat Enterprise")
#: Maps the name in ISO labels and boot menus to b2ct's name. b2ct has no RHEL release; Rocky Linux
#: has the same packages and uses the same third-party ones.
_DISTRO_IDS = {
    "AlmaLinux": "almalinux",
    "Rocky": "rocky",
    "CentOS Stream": "centos-stream",
    **dict.fromkeys(_RHEL, "rocky"),
}
_PRODUCT_NAME = re.compile(rf"({'|'.join(_DISTRO_IDS)})(?: Linux)? (\d+)")


@dataclass(frozen=True)
class Product:
    """The distribution on an ISO. With ``is_rhel``, its packages need a subscription."""

    release: Release
    title: str
    is_rhel: bool


def read_product(iso: Path) -> Product:
    """Return the distribution that an ISO installs, according to its label or boot menu.

    :raises B2ctError: it is not here, or of a release that this test does not know.
    :raises MediaError: it is not an install medium.
    """
    if not iso.is_file():
        raise B2ctError(f"there is no ISO {iso}", "name a vendor's boot ISO: make el-test ISO=FILE")
    with Image(iso) as image:
        medium = read_medium(image)
    texts = (medium.volume.label, *(config.text for config in medium.configs))
    for text in texts:
        match = _PRODUCT_NAME.search(text.replace("-", " "))
        if match is None:
            continue
        release_id = f"{_DISTRO_IDS[match[1]]}-{match[2]}"
        release = next(
            (candidate for candidate in RELEASES.values() if candidate.id == release_id), None
        )
        if release is not None and not release.legacy:
            return Product(release, match[0], match[1] in _RHEL)
    raise B2ctError(
        f"{iso} is of a release that is not tested here: {medium.volume.label!r}",
        "name a boot ISO of AlmaLinux, Rocky Linux, CentOS Stream or RHEL, 8 to 10",
    )


def verify_iso(iso: Path, product: Product, sha256: str, progress: Progress) -> VerifiedBase:
    """Return the ISO as a verified base, verifying it unless ``b2ct base`` already has.

    :param sha256: the checksum given by the admin; if empty, the distribution's signed list is
    used.
    """
    store = Store()
    if sha256 or store.by_path(iso) is None:
        if product.is_rhel and not sha256:
            raise B2ctError(
                f"b2ct knows no signed list that has {iso.name}",
                "give the SHA256 that Red Hat's download page shows: SHA256=…",
            )
        try:
            overrides = Overrides(sha256=normalise_sha256(sha256) if sha256 else None)
        except ValueError as error:
            raise B2ctError(f"SHA256={sha256}: {error}", "copy it from the vendor's list") from None
        entry = None if product.is_rhel else load_catalogue().get_file(product.release.id)
        add_file(iso, entry, overrides, store, Client(), progress=progress)
    return resolve_base(str(iso), progress)


def read_mirror_ca(file: str) -> str:
    """Return the PEM text of the mirror's CA; empty if no file is named."""
    if not file:
        return ""
    try:
        text = Path(file).expanduser().read_text(encoding="ascii")
        ssl.create_default_context(cadata=text or "empty")
    except (OSError, UnicodeDecodeError) as error:
        raise B2ctError(
            f"MIRROR_CA={file} is not a readable certificate: {error}",
            "name the PEM file of the CA that has signed the mirror's certificate",
        ) from None
    return text


def check_mirror(product: Product, mirror: str, authority: str = "") -> None:
    """Raise B2ctError unless the mirror responds to a request like those of the guests.

    :param mirror: their base address; the vendor's own if empty.
    :param authority: the file of the mirror's CA; the public ones if empty.
    """
    if product.is_rhel and not mirror:
        raise B2ctError(
            f"the packages of {product.title} are for subscribers only",
            "name a mirror of your own: MIRROR=https://…, with BaseOS/x86_64/os below it",
        )
    if mirror and not mirror.startswith("https://"):
        raise B2ctError(
            f"MIRROR={mirror}: the installer checks no package signatures, so its mirror must be "
            "encrypted",
            "name one whose address begins with https://",
        )
    (_, tree), *_ = FACTS[product.release.major].trees
    treeinfo_url = f"{mirror or product.release.url}/{tree}.treeinfo"
    with requests.Session() as session:
        # A guest has neither this host's proxy settings nor its additional CAs.
        session.trust_env = False
        try:
            ca_bundle = str(Path(authority).expanduser()) if authority else certifi.where()
            session.get(treeinfo_url, timeout=30, verify=ca_bundle).raise_for_status()
        except requests.RequestException as error:
            raise B2ctError(
                f"the packages of {product.title} do not answer at {treeinfo_url}: "
                f"{innermost_reason(error)}",
                "name a mirror that this machine reaches without a proxy: MIRROR=https://…, with "
                "BaseOS/x86_64/os below it; for a private CA, add MIRROR_CA=FILE",
            ) from None


def read_label(iso: Path) -> str:
    """Return the volume label of an ISO."""
    with Image(iso) as image:
        return read_medium(image).volume.label


def extract_boot_file(iso: Path, target: Path, name: str = "vmlinuz") -> Path:
    """Copy the installer's kernel, or its initrd, out of an ISO."""
    with Image(iso) as image:
        file = read_medium(image).volume.files[f"/images/pxeboot/{name}"]
        with target.open("wb") as kernel:
            for extent in file.extents:
                for chunk in image.chunks(extent):
                    kernel.write(chunk)
    return target
