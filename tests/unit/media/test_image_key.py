"""A key with the system images of several releases."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image import build as build_module
from b2ct.image.recipe import Recipe, system_recipe
from b2ct.image.store import Image, stored_images
from b2ct.load import load_site
from b2ct.media.make import make_usb_from_image
from b2ct.media.plan import refuse_for_preseed, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Disk, Drive, ReleaseId, Volume
from b2ct.render import NoHashes
from iso_builder.inspection import inspect_iso
from iso_builder.keyinspect import inspect_key, read_key_folder
from tests.support.media.image_key import EXAMPLE, REPOSITORY_KEY, store, store_fake_image

__all__ = ["store"]  # for pytest

pytestmark = pytest.mark.integration


def make(out: Path, *words: str, code: int = 0, site: Path = EXAMPLE) -> str:
    """Make a key of the example site, and return what the command prints."""
    argv = ["usb", "image", str(site), *words, "-o", str(out)]
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE / "vault-password.example")}
    result = CliRunner().invoke(main, argv, env=environment)
    assert result.exit_code == code, result.output
    return result.output


def test_one_key_installs_all_releases_of_debian(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    store_fake_image(ReleaseId.DEBIAN_13)
    out = tmp_path / "key.img"
    told = make(out, "--all")
    assert "installs node3 (Debian 13)" in told and "installs cache1 (Debian 12)" in told
    assert (
        "another USB key or ISO is needed for control1, control2, node1, node2 (AlmaLinux 9)"
        in told
    )
    assert "b2ct usb image SITE --all --release almalinux-9" in told
    files = read_key_folder(out, "/b2ct")
    # It boots the newest release, and has only the system of the others.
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


def test_release_restricts_the_key(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    told = make(tmp_path / "key.img", "--all", "--release", "debian-12")
    assert "installs cache1 (Debian 12)" in told
    assert "another USB key or ISO is needed for node3 (Debian 13)" in told
    files = read_key_folder(tmp_path / "key.img", "/b2ct")
    assert files["/b2ct/debian-12/vmlinuz"] == b"vmlinuz of debian-12"
    assert not any("debian-13" in path for path in files)


def test_the_key_of_a_further_repository_is_on_the_key(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_12)
    file = shutil.copytree(EXAMPLE, tmp_path / "example") / "site.yml"
    file.write_text(file.read_text().replace("family: el", "family: debian"))
    make(tmp_path / "key.img", "--all", "--release", "debian-12", site=file.parent)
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
    assert "installs node3 (Debian 13)" in make(tmp_path / "key.img", "--all")
    assert built == [ReleaseId.DEBIAN_12]


def test_a_mirror_must_be_asked_for(tmp_path: Path) -> None:
    told = make(tmp_path / "key.img", "node3", "--from", "mirror", code=2)
    assert "b2ct base fetch debian-13-netboot" in told
    told = make(
        tmp_path / "key.img", "node3", "--from", "image", "--base", "debian-13-netboot", code=2
    )
    assert "leave out --base or --from image" in told
    assert not (tmp_path / "key.img").exists()


def make_iso(out: Path, *words: str, code: int = 0, site: Path = EXAMPLE) -> str:
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(EXAMPLE / "vault-password.example")}
    argv = ["iso", "build", str(site), *words, "-o", str(out)]
    result = CliRunner().invoke(main, argv, env=environment)
    assert result.exit_code == code, result.output
    return result.output


def test_an_iso_has_the_installer_of_the_key_and_a_label_of_its_own(tmp_path: Path) -> None:
    """With the key's label, its boot loader could start a key that was left in the server."""
    store_fake_image(ReleaseId.DEBIAN_12)
    store_fake_image(ReleaseId.DEBIAN_13)
    make(tmp_path / "key.img", "cache1", "node3")
    told = make_iso(tmp_path / "cd.iso", "cache1", "node3")
    assert "installs node3 (Debian 13)" in told and "installs cache1 (Debian 12)" in told
    extract = ["xorriso", "-osirrox", "on", "-indev", tmp_path / "cd.iso", "-extract", "/"]
    subprocess.run([*extract, tmp_path / "cd"], check=True, capture_output=True)
    report = inspect_iso(tmp_path / "cd.iso")
    label = load_site(EXAMPLE).site.label
    assert report.label == f"{label}-CD" and not report.problems
    assert [method.reason for method in report.boot_methods] == [""] * 4
    for path, content in read_key_folder(tmp_path / "key.img", "/b2ct").items():
        found = (tmp_path / "cd" / path.lstrip("/")).read_bytes()
        if re.fullmatch(r"/b2ct/example-.*\.img", path):
            assert f"LABEL={label}-CD\n".encode() in found
        elif path != "/b2ct/manifest.json":
            assert found == content, path
    assert json.loads((tmp_path / "cd.iso.manifest.json").read_text())["kind"] == "iso"


def test_an_iso_for_debian_needs_no_base(tmp_path: Path) -> None:
    store_fake_image(ReleaseId.DEBIAN_13)
    told = make_iso(tmp_path / "x.iso", "--all", "--release", "debian-13")
    assert "b2ct iso build SITE --all --release almalinux-9 -o almalinux-9.iso" in told
    told = make_iso(tmp_path / "y.iso", "node3", "--base", "debian-13", code=2)
    assert "leave out --base" in told and not (tmp_path / "y.iso").exists()


def test_a_raid_needs_mdadm_and_no_other_site_gets_it(tmp_path: Path) -> None:
    """So the images that a site without RAID has in its store stay in use."""
    plain = load_site(EXAMPLE)
    single = {"disk": Disk(serial="A", raid="none"), "disks": {}, "hardware": None}
    single["volumes"] = {"root": Volume(size="rest", mount="/")}
    nodes = {name: node.model_copy(update=single) for name, node in plain.nodes.items()}
    plain = plain.with_sections(nodes=nodes)
    mirror = Disk(raid=1, members=(Drive(serial="A"), Drive(serial="B")))
    site = plain.with_sections(
        nodes=nodes | {"cache1": nodes["cache1"].model_copy(update={"disk": mirror})}
    )
    newest = RELEASES[ReleaseId.DEBIAN_13]
    assert "mdadm" not in system_recipe(plain, newest, services=False).packages
    assert "mdadm" in system_recipe(site, newest, services=False).packages, (
        "its initrd starts cache1"
    )
    store_fake_image(ReleaseId.DEBIAN_12)
    request = MediumRequest(("cache1",))
    out = tmp_path / "key.img"
    with pytest.raises(B2ctError, match=r"has no mdadm, but site\.yml has raid: for cache1"):
        make_usb_from_image(site, NoHashes(), request, stored_images(), out, keys={})
    assert not out.exists()
    make_usb_from_image(plain, NoHashes(), request, stored_images(), out, keys={})
    refuse_for_preseed(select_nodes(plain, request))
    with pytest.raises(B2ctError, match=r"installer cannot set up .*: disk.raid \(cache1\)"):
        refuse_for_preseed(select_nodes(site, request))
