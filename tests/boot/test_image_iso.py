"""The ISO with a system image boots in four ways, and its initrd finds and verifies the image."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from b2ct.image.build import ensure_image
from b2ct.image.recipe import site_recipes
from b2ct.lab.qemu import SPEEDUP_ARGUMENTS
from b2ct.load import load_site
from b2ct.media.make import make_iso_from_image
from b2ct.media.request import MediumRequest
from iso_builder.progress import silent
from tests.boot.qemu import Drive, QemuVm
from tests.support.installers.image_install import IMAGE_STORE, site_text
from tests.support.installers.vm_install import RootHash, server_spec
from tests.support.sites.site_texts import SSH_KEY

pytestmark = [pytest.mark.boot, pytest.mark.install]


@pytest.fixture(scope="module")
def iso(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build an installer ISO for all nodes of a site, with their Debian system images on it."""
    folder = tmp_path_factory.mktemp("iso")
    (folder / "site.yml").write_text(site_text("http://mirror.example.org/debian", SSH_KEY))
    site = load_site(folder / "site.yml").without_requirements()
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
        images = [ensure_image(recipe, silent) for recipe in site_recipes(site)]
    request = MediumRequest(everything=True, kernel_arguments=SPEEDUP_ARGUMENTS["tcg"])
    return make_iso_from_image(site, RootHash(), request, images, folder / "cd.iso", keys={}).out


@pytest.mark.parametrize(
    ("firmware", "bus"),
    [("uefi-secure", "ahci-cd"), ("bios", "ahci-cd"), ("uefi", "usb"), ("bios", "usb")],
)
def test_image_iso_boots_and_never_installs_on_its_own_medium(
    iso: Path, tmp_path: Path, firmware, bus
) -> None:
    """The VM has no disk, so the installer finds its system image and then stops.

    Attached by USB, the ISO looks like a disk, and the installer must refuse to install on it.
    """
    spec = server_spec("iso", (Drive(iso, bus, boot=True),), None)
    with QemuVm(dataclasses.replace(spec, firmware=firmware), tmp_path) as vm:
        vm.wait_for(r"b2ct: this server is server1 of site lab", limit_s=900)
        vm.wait_for(r"install disk of server1 was not found", limit_s=300)
        if bus == "usb":
            vm.wait_for(r"never: this installer runs from it", limit_s=60)
