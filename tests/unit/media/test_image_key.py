"""Test USB keys and ISOs that carry the system images of several releases."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.downloads.catalogue import NetbootEntry
from b2ct.errors import B2ctError
from b2ct.image import build as build_module
from b2ct.image.recipe import Recipe, system_recipe
from b2ct.image.store import Image, stored_images
from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.media.make import make_usb_from_image
from b2ct.media.plan import refuse_for_preseed, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Disk, Drive, ReleaseId, Volume
from iso_builder.inspection import inspect_iso
from iso_builder.keyinspect import inspect_key, read_key_folder
from tests.support.media.image_key import EXAMPLE, REPOSITORY_KEY, store, store_fake_image

__all__ = ["store"]  # for pytest

pytestmark = pytest.mark.integration


def make_usb_image(out: Path, *arguments: str, code: int = 0, site: Path = EXAMPLE) -> str:
    """Run ``b2ct usb image`` for the example site, and return its output."""
    argv = ["usb", "image", str(site), *arguments, "-o", str(out)]
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE / "vault-password.example")}
    result = CliRunner().invoke(main, argv, env=environment)
    assert result.exit_code == code, result.output
    return result.output


def test_one_usb_key_installs_all_debian_releases(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    store_fake_image(ReleaseId.DEBIAN_13)
    out = tmp_path / "key.img"
    output = make_usb_image(out, "--all")
    assert "installs node3 (Debian 13)" in output and "installs cache1 (Debian 12)" in output
    assert (
        "another USB key or ISO is needed for control1, control2, node1, node2 (AlmaLinux 9)"
        in output
    )
    assert "b2ct usb image SITE --all --release almalinux-9" in output
    files = read_key_folder(out, "/b2ct")
    # The USB key boots the newest release; for the others it has only the system image.
    assert files["/b2ct/debian-13/vmlinuz"] == b"vmlinuz of debian-13"
    assert files["/b2ct/debian-12/system.squashfs"] == b"system.squashfs of debian-12"
    assert "/b2ct/debian-12/vmlinuz" not in files
    for release, node, other in (
        ("debian-12", "cache1", "node3"),
        ("debian-13", "node3", "cache1"),
    ):
        preseed = files[f"/b2ct/example-{release}.preseed"]
        assert f"NODES={node}\n".encode() in preseed, other
        archive = files[f"/b2ct/example-{release}.img"]
        assert preseed in archive
        assert REPOSITORY_KEY not in archive, (
            "the deployment adds OpenNebula's key, by its fingerprint"
        )
        assert f"IMAGE=/run/b2ct/key/b2ct/{release}/system.squashfs\n".encode() in archive
        assert b"USUAL_RELEASE=debian-13\n" in archive, "install.release is not on the USB key"
    report = inspect_key(out)
    assert not report.problems and len(report.texts) == 2
    manifest = json.loads(out.with_name("key.img.manifest.json").read_text())
    assert manifest["release"] == "debian-13 debian-12"
    assert list(manifest["images"]) == [
        "/b2ct/debian-13/system.squashfs",
        "/b2ct/debian-12/system.squashfs",
    ]


def test_release_option_limits_usb_key_to_that_release(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    output = make_usb_image(tmp_path / "key.img", "--all", "--release", "debian-12")
    assert "installs cache1 (Debian 12)" in output
    assert "another USB key or ISO is needed for node3 (Debian 13)" in output
    files = read_key_folder(tmp_path / "key.img", "/b2ct")
    assert files["/b2ct/debian-12/vmlinuz"] == b"vmlinuz of debian-12"
    assert not any("debian-13" in path for path in files)


def test_signing_key_of_extra_repository_is_on_the_usb_key(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    file = shutil.copytree(EXAMPLE, tmp_path / "example") / "site.yml"
    file.write_text(file.read_text().replace("family: el", "family: debian"))
    make_usb_image(tmp_path / "key.img", "--all", "--release", "debian-12", site=file.parent)
    assert (
        REPOSITORY_KEY
        in read_key_folder(tmp_path / "key.img", "/b2ct")["/b2ct/example-debian-12.img"]
    )


def test_a_missing_image_is_built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    built = []

    def install_packages(recipe: Recipe, *_: object, **__: object) -> Image | None:
        built.append(recipe.release.id)
        store_fake_image(recipe.release.id)
        return build_module.find_stored_image(recipe)

    monkeypatch.setattr(build_module, "read_archive", lambda _: None)
    monkeypatch.setattr(build_module, "build_image", install_packages)
    store_fake_image(ReleaseId.DEBIAN_13)
    assert "installs node3 (Debian 13)" in make_usb_image(tmp_path / "key.img", "--all")
    assert built == [ReleaseId.DEBIAN_12]


def unreachable_archive(entry: NetbootEntry, *_: object, **__: object) -> None:
    raise B2ctError(f"cannot get {entry.id}")


def test_netboot_base_is_fetched_by_and_only_for_from_mirror(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A base is the distribution's own installer; a system image does not use one."""
    monkeypatch.setattr("b2ct.media.base.fetch_netboot", unreachable_archive)
    output = make_usb_image(tmp_path / "key.img", "node3", "--from", "mirror", code=2)
    assert "cannot get debian-13-netboot" in output
    output = make_usb_image(
        tmp_path / "key.img", "node3", "--from", "image", "--base", "debian-13-netboot", code=2
    )
    assert "leave out --base or --from image" in output
    assert not (tmp_path / "key.img").exists()


def make_iso(out: Path, *arguments: str, code: int = 0, site: Path = EXAMPLE) -> str:
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE / "vault-password.example")}
    argv = ["iso", "build", str(site), *arguments, "-o", str(out)]
    result = CliRunner().invoke(main, argv, env=environment)
    assert result.exit_code == code, result.output
    return result.output


def test_iso_has_same_installer_as_usb_key_but_another_label(tmp_path: Path) -> None:
    """With the same label, the ISO's boot loader could start a USB key left in the server."""
    store_fake_image(ReleaseId.DEBIAN_12)
    store_fake_image(ReleaseId.DEBIAN_13)
    make_usb_image(tmp_path / "key.img", "cache1", "node3")
    output = make_iso(tmp_path / "cd.iso", "cache1", "node3")
    assert "installs node3 (Debian 13)" in output and "installs cache1 (Debian 12)" in output
    extract = ["xorriso", "-osirrox", "on", "-indev", tmp_path / "cd.iso", "-extract", "/"]
    subprocess.run([*extract, tmp_path / "cd"], check=True, capture_output=True)
    report = inspect_iso(tmp_path / "cd.iso")
    label = load_site(EXAMPLE).site.label
    assert report.label == f"{label}-CD" and not report.problems
    assert [method.reason for method in report.boot_methods] == [""] * 4
    for path, content in read_key_folder(tmp_path / "key.img", "/b2ct").items():
        on_iso = (tmp_path / "cd" / path.lstrip("/")).read_bytes()
        if re.fullmatch(r"/b2ct/example-.*\.img", path):
            assert f"LABEL={label}-CD\n".encode() in on_iso
        elif path != "/b2ct/manifest.json":
            assert on_iso == content, path
    assert json.loads((tmp_path / "cd.iso.manifest.json").read_text())["kind"] == "iso"


def test_an_iso_for_debian_needs_no_base(tmp_path: Path) -> None:
    """A base is the distribution's own installer; Debian nodes get a system image instead."""
    store_fake_image(ReleaseId.DEBIAN_13)
    output = make_iso(tmp_path / "x.iso", "--all", "--release", "debian-13")
    assert "b2ct iso build SITE --all --release almalinux-9 -o almalinux-9.iso" in output
    output = make_iso(tmp_path / "y.iso", "node3", "--base", "debian-13", code=2)
    assert "leave out --base" in output and not (tmp_path / "y.iso").exists()


def test_image_needs_mdadm_only_if_site_uses_raid(tmp_path: Path) -> None:
    """Sites without RAID do not get mdadm, so their stored images remain usable.

    A site with RAID is refused both with an image that lacks mdadm, and with Debian's own
    installer.
    """
    plain_site = load_site(EXAMPLE)
    single_disk = {"disk": Disk(serial="A", raid="none"), "disks": {}, "hardware": None}
    single_disk["volumes"] = {"root": Volume(size="rest", mount="/")}
    nodes = {name: node.model_copy(update=single_disk) for name, node in plain_site.nodes.items()}
    plain_site = plain_site.with_sections(nodes=nodes)
    mirror = Disk(raid=1, members=(Drive(serial="A"), Drive(serial="B")))
    raid_site = plain_site.with_sections(
        nodes=nodes | {"cache1": nodes["cache1"].model_copy(update={"disk": mirror})}
    )
    newest = RELEASES[ReleaseId.DEBIAN_13]
    assert "mdadm" not in system_recipe(plain_site, newest, services=False).packages
    assert "mdadm" in system_recipe(raid_site, newest, services=False).packages, (
        "its initrd starts cache1"
    )
    store_fake_image(ReleaseId.DEBIAN_12)
    request = MediumRequest(("cache1",))
    out = tmp_path / "key.img"
    with pytest.raises(B2ctError, match=r"has no mdadm, but site\.yml has raid: for cache1"):
        make_usb_from_image(raid_site, Secrets("site"), request, stored_images(), out, keys={})
    assert not out.exists()
    make_usb_from_image(plain_site, Secrets("site"), request, stored_images(), out, keys={})
    refuse_for_preseed(select_nodes(plain_site, request))
    with pytest.raises(B2ctError, match=r"installer cannot set up .*: disk.raid \(cache1\)"):
        refuse_for_preseed(select_nodes(raid_site, request))
