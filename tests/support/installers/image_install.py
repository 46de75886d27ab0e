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
from tests.boot.installer import RELEASE, blank_disk, digest
from tests.boot.qemu import Drive, Firmware, MachineSpec, Network
from tests.support.installers.vm_install import (
    FIRST_MAC,
    SECOND_MAC,
    SITE,
    TARGET,
    RootHash,
    machine_spec,
    public,
)

#: Images stay here for the next run.
STORE = Path(__file__).resolve().parents[3] / "build" / "base"
#: The other server of the site.
OTHER = """\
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
class Server:
    """A server with the site's key, and another disk before its own."""

    folder: Path
    firmware: Firmware
    stick: Path
    blank: bool = True

    def __post_init__(self) -> None:
        if self.blank:
            blank_disk(self.folder / "wrong.img", 16)
            blank_disk(self.folder / "right.img", 16)

    def disks(self) -> tuple[str, str]:
        """Return digests of the key and of the other disk, which nobody may change."""
        return digest(self.stick), digest(self.folder / "wrong.img")

    def spec(self, name: str, macs: tuple[str, ...] = (FIRST_MAC, SECOND_MAC)) -> MachineSpec:
        """Return the machine; its cards lead nowhere."""
        drives = (
            Drive(self.stick, "usb", boot=True, serial="KEY01", keep_writes=True),
            Drive(self.folder / "wrong.img", "virtio", serial="WRONG01", keep_writes=True),
            Drive(self.folder / "right.img", "virtio", serial=TARGET, keep_writes=True),
        )
        plain = machine_spec(name, drives, None)
        return dataclasses.replace(
            plain,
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
class Prepared:
    """The site of the tests, its images, and its key."""

    site: Site
    images: tuple[Image, ...]
    key: FinishedMedium

    def sha256(self, release: str) -> str:
        """Return the SHA256 of the release's preseed."""
        return self.key.manifest.kickstarts[f"/b2ct/lab-{release}.preseed"]


def prepare(folder: Path, ssh_key: Path, mirror, **choices: str) -> Prepared:
    """Make the key of the site; ``choices`` are those of :func:`site_text`."""
    (folder / "site.yml").write_text(site_text(mirror.address, public(ssh_key), **choices))
    site = load_site(folder / "site.yml")
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(STORE))
        images = tuple(ensure_image(recipe, silent) for recipe in site_recipes(site))
    return Prepared(site, images, make_key(site, images, folder / "key.img"))


def site_text(mirror: str, ssh_key: str, release: str = RELEASE, other: str = "hypervisor") -> str:
    """Return the site file, with the release of server1 and the role of the other server.

    With a hypervisor, the site has the same system image as the rehearsed cloud.
    """
    address = f'{{url: "{mirror}", security: "{mirror}-security"}}'
    text = SITE.replace("{mirror}", mirror).replace("{ssh_key}", ssh_key)
    text = text.replace("  mirrors: {", f"  ask: []\n  mirrors: {{debian-12: {address}, ")
    text = text.replace("  server1:\n", f"  server1:\n    release: {release}\n")
    return text + OTHER.replace("{role}", other)


def make_key(site: Site, images: tuple[Image, ...], out: Path) -> FinishedMedium:
    """Make the key of the whole site, for VMs that are smaller than its servers."""
    site = site.without_requirements()
    everything = MediumRequest(everything=True, kernel_arguments=SPEEDUP_ARGUMENTS["tcg"])
    return make_usb_from_image(site, RootHash(), everything, images, out, keys={})


def has_boot_entry(variables: Path) -> bool:
    """Return whether variables of UEFI have a boot entry for Debian."""
    return "debian\0".encode("utf-16le") in variables.read_bytes()
