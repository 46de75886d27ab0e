"""A server that is installed from an image in QEMU, with its site and USB key."""

from __future__ import annotations

import dataclasses
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.image.build import ensure_image
from b2ct.image.recipe import site_recipes
from b2ct.image.store import Image
from b2ct.lab.qemu import SPEEDUP_ARGUMENTS
from b2ct.load import load_site
from b2ct.media.make import FinishedMedium, make_usb_from_image
from b2ct.media.request import MediumRequest
from b2ct.model import Site
from iso_builder.progress import silent
from tests.boot.installer import RELEASE, blank_disk, sparse_file_digest
from tests.boot.qemu import Drive, Firmware, Network, VmSpec
from tests.support.installers.vm_install import (
    FIRST_MAC,
    SECOND_MAC,
    SITE,
    TARGET_SERIAL,
    RootHash,
    read_public_key,
    server_spec,
)

#: Built images are cached here between test runs.
IMAGE_STORE = Path(__file__).resolve().parents[3] / "build" / "base"
#: The site.yml entry of the site's second server.
SECOND_SERVER_YAML = """\
  server2:
    roles: [{role}]
    macs: {lan1: "52:54:00:b2:c7:31"}
    attach: {service: {device: lan1}}
    addresses: {service: 10.0.2.16}
    disk: {serial: OTHER01}
    volumes:
      root: {size: 10GiB, mount: /}
"""


@dataclass(frozen=True)
class QemuServer:
    """A QEMU server with the site's USB key, and a decoy disk ahead of its target disk.

    The decoy is ``wrong.img`` and the target ``right.img``. ``blank=False`` keeps the disks that
    are already in ``folder``.
    """

    folder: Path
    firmware: Firmware
    usb_key: Path
    blank: bool = True

    def __post_init__(self) -> None:
        if self.blank:
            blank_disk(self.folder / "wrong.img", 16)
            blank_disk(self.folder / "right.img", 16)

    def untouched_disk_digests(self) -> tuple[str, str]:
        """Return the digests of the USB key and the decoy disk, which must not change."""
        return sparse_file_digest(self.usb_key), sparse_file_digest(self.folder / "wrong.img")

    def spec(self, name: str, macs: tuple[str, ...] = (FIRST_MAC, SECOND_MAC)) -> VmSpec:
        """Return the QEMU specification of the server; its NICs have no outside access."""
        drives = (
            Drive(self.usb_key, "usb", boot=True, serial="KEY01", keep_writes=True),
            Drive(self.folder / "wrong.img", "virtio", serial="WRONG01", keep_writes=True),
            Drive(self.folder / "right.img", "virtio", serial=TARGET_SERIAL, keep_writes=True),
        )
        base_spec = server_spec(name, drives, None)
        return dataclasses.replace(
            base_spec,
            firmware=self.firmware,
            efi_variables=self.folder / "efi-variables.fd",
            networks=tuple(Network(restrict=True, mac=mac) for mac in macs),
        )


@pytest.fixture(scope="module")
def ssh_key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    key = tmp_path_factory.mktemp("ssh") / "id"
    subprocess.run(
        ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "t", "-f", key], check=True
    )
    return key


@dataclass(frozen=True)
class PreparedSite:
    """The test site with its system images and its USB key."""

    site: Site
    images: tuple[Image, ...]
    key: FinishedMedium

    def sha256(self, release: str) -> str:
        """Return the SHA256 of the release's preseed."""
        return self.key.manifest.kickstarts[f"/b2ct/lab-{release}.preseed"]


def prepare_site(folder: Path, ssh_key: Path, mirror, **choices: str) -> PreparedSite:
    """Build the test site's images and USB key; ``choices`` go to :func:`site_text`."""
    (folder / "site.yml").write_text(site_text(mirror.address, read_public_key(ssh_key), **choices))
    site = load_site(folder / "site.yml")
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
        images = tuple(ensure_image(recipe, silent) for recipe in site_recipes(site))
    return PreparedSite(site, images, make_usb_key(site, images, folder / "key.img"))


def site_text(mirror: str, ssh_key: str, release: str = RELEASE, other: str = "hypervisor") -> str:
    """Return site.yml with the release of server1, and ``other`` as the role of server2.

    With a hypervisor, the site uses the same system image as the rehearsal cloud.
    """
    mirror_entry = f'{{url: "{mirror}", security: "{mirror}-security"}}'
    text = SITE.replace("{mirror}", mirror).replace("{ssh_key}", ssh_key)
    text = text.replace("  mirrors: {", f"  ask: []\n  mirrors: {{debian-12: {mirror_entry}, ")
    text = text.replace("  server1:\n", f"  server1:\n    release: {release}\n")
    return text + SECOND_SERVER_YAML.replace("{role}", other)


def make_usb_key(site: Site, images: tuple[Image, ...], out: Path) -> FinishedMedium:
    """Build the whole-site USB key without hardware requirements, so that small VMs pass."""
    site = site.without_requirements()
    request = MediumRequest(everything=True, kernel_arguments=SPEEDUP_ARGUMENTS["tcg"])
    return make_usb_from_image(site, RootHash(), request, images, out, keys={})


def has_debian_boot_entry(variables: Path) -> bool:
    """Return whether a file of UEFI variables has a boot entry for Debian."""
    return "debian\0".encode("utf-16le") in variables.read_bytes()
