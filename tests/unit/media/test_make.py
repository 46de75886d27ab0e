"""Test ``b2ct usb image``, ``usb inspect`` and ``oemdrv``, from a site to a finished image."""

from __future__ import annotations

import hashlib
import json
import re
import sys
from types import ModuleType

import pytest

from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.store import Method, Record, Store, now, stamp
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.media.base import choose_base
from b2ct.media.request import MediumRequest
from b2ct.model import ReleaseId
from tests.support.media import fattools
from tests.support.media.bases import cached_base
from tests.support.media.make_media import SITE, base_iso, run_b2ct

__all__ = ["base_iso"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def fake_kickstarts(monkeypatch):
    """Replace real kickstarts with short texts, as their content does not matter here."""
    fake_renderer = ModuleType("b2ct.render.el")
    fake_renderer.SUFFIX = "ks"
    fake_renderer.text = lambda site, release, node, hashes: (
        f"# {node.name}\n"
        if node
        else f"# {site.site.name}: {', '.join(site.resolved)}\n# {hashes.hashed('root')}\n"
    )
    fake_renderer.problems = lambda rendered: ()
    monkeypatch.setitem(sys.modules, "b2ct.render.el", fake_renderer)


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


@pytest.mark.usefixtures("fake_kickstarts")
def test_whole_site_usb_key_matches_its_manifest(base_iso, tmp_path):
    """One manifest lies beside the image, and another is on the USB key itself.

    The one on the USB key cannot hold the hash of the finished image. The fake kickstart consists
    of the node names and root's password hash (``$6$``).
    """
    out = tmp_path / "site.img"
    result = run_b2ct(
        "usb", "image", SITE, "--all", "--release", "almalinux-9", "--base", base_iso, "-o", out
    )
    assert "site.img: " in result.stdout
    assert "label B2CT-EXAMPL" in result.stdout
    assert "installs control1, control2, node1, node2" in result.stdout
    assert "another USB key or ISO is needed for node3 (Debian 13): b2ct usb image" in result.stderr
    manifest = json.loads((tmp_path / "site.img.manifest.json").read_text())
    assert manifest["sha256"] == sha256(out)
    assert manifest["size"] == out.stat().st_size
    assert manifest["base"]["sha256"] == sha256(base_iso)
    assert manifest["base"]["verified_by"] == "SHA256 given by the admin"
    assert {"mtools", "syslinux"} <= set(manifest["tools"])
    assert any(
        "inst.ks=hd:LABEL=B2CT-EXAMPL:/b2ct/" in line for line in manifest["command_lines"]["menu"]
    )
    (path, digest) = next(iter(manifest["kickstarts"].items()))
    content = fattools.read_file(out, path)
    assert hashlib.sha256(content).hexdigest() == digest
    assert b"control1, control2, node1, node2\n# $6$" in content
    manifest_on_key = json.loads(fattools.read_file(out, "/b2ct/manifest.json"))
    assert manifest_on_key["kickstarts"] == manifest["kickstarts"]
    assert "sha256" not in manifest_on_key


@pytest.mark.usefixtures("fake_kickstarts")
def test_inspect_reports_boot_methods_and_no_problem_on_new_key(base_iso, tmp_path):
    out = tmp_path / "k.img"
    run_b2ct("usb", "image", SITE, "control1", "--base", base_iso, "-o", out)
    result = run_b2ct("usb", "inspect", out)
    assert "FAT32 at 1 MB, label B2CT-EXAMPL" in result.stdout
    assert "BIOS: boots by syslinux" in result.stdout
    assert "UEFI: boots /EFI/BOOT/BOOTX64.EFI" in result.stdout
    assert "as in the manifest" in result.stdout
    assert (
        "menu in /EFI/BOOT/BOOT.conf, /EFI/BOOT/grub.cfg, /syslinux/syslinux.cfg:" in result.stdout
    )
    assert result.stdout.count("Install control1") == 1
    assert "problem" not in result.stdout
    assert json.loads(run_b2ct("usb", "inspect", out, "--json").stdout)["label"] == "B2CT-EXAMPL"


@pytest.mark.parametrize("command", [("usb", "image"), ("iso", "build")])
@pytest.mark.parametrize("v2_marked_in", ["label", "name", "discinfo"])
def test_a_base_for_another_cpu_level_is_refused(tmp_path, monkeypatch, command, v2_marked_in):
    """The vendor's ISO shows that it is for x86_64_v2 in its label, name or .discinfo.

    The .discinfo text is patched inside the ISO. Three digits before it are dropped to make up for
    ``_v2``, so that the ISO keeps its length.
    """
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    label = "AlmaLinux-9-x86_64_v2-dvd" if v2_marked_in == "label" else None
    content = cached_base("el9", label=label).read_bytes()
    if v2_marked_in == "discinfo":
        content, count = re.subn(rb"000(\n9\.\d\n)x86_64\n", rb"\1x86_64_v2\n", content)
        assert count == 1
    iso = tmp_path / ("alma-x86_64_v2-boot.iso" if v2_marked_in == "name" else "boot.iso")
    iso.write_bytes(content)
    run_b2ct("base", "add", iso, "--sha256", sha256(iso))
    result = run_b2ct(*command, SITE, "control1", "--base", iso, "-o", tmp_path / "out", code=2)
    assert "is built for x86_64_v2, but b2ct installs the x86_64 packages" in result.stderr
    assert not (tmp_path / "out").exists()


def test_inspect_rejects_file_that_is_not_a_usb_key_image(tmp_path):
    (tmp_path / "x").write_bytes(bytes(4096))
    assert (
        "is not an image of a USB key" in run_b2ct("usb", "inspect", tmp_path / "x", code=2).stderr
    )


@pytest.mark.usefixtures("fake_kickstarts")
def test_inspect_detects_kickstart_that_differs_from_manifest(tmp_path):
    out = tmp_path / "o.img"
    run_b2ct("oemdrv", SITE, "control1", "-o", out)
    content = out.read_bytes()
    offset = content.index(b"# control1\n")
    out.write_bytes(content[:offset] + b"# CONTROL1\n" + content[offset + 11 :])
    # The OEMDRV manifest has the kickstart's hash, so a changed kickstart must fail.
    result = run_b2ct("usb", "inspect", out, code=2)
    assert "NOT as in the manifest" in result.stdout
    assert "/ks.cfg differs from the manifest" in result.stdout
    assert "has 1 problem" in result.stderr


@pytest.mark.usefixtures("fake_kickstarts")
@pytest.mark.parametrize(("name", "fs_type"), [("o.img", "vfat"), ("o.iso", "iso9660")])
def test_oemdrv_output_suffix_selects_usb_image_or_iso(tmp_path, name, fs_type):
    out = tmp_path / name
    result = run_b2ct("oemdrv", SITE, "--all", "-o", out)
    assert "label OEMDRV" in result.stdout
    offset = fattools.PARTITION_OFFSET if fs_type == "vfat" else 0
    probed = fattools.probe(out, offset)
    assert (probed["TYPE"], probed["LABEL"]) == (fs_type, "OEMDRV")
    manifest = json.loads((tmp_path / f"{name}.manifest.json").read_text())
    assert manifest["sha256"] == sha256(out)
    assert list(manifest["kickstarts"]) == ["/ks.cfg"]


@pytest.mark.usefixtures("fake_kickstarts")
def test_json_option_prints_manifest_and_progress_events(base_iso, tmp_path):
    out = tmp_path / "k.img"
    result = run_b2ct("usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--json")
    assert json.loads(result.stdout)["nodes"] == ["node1"]
    assert all(json.loads(line)["event"] == "progress" for line in result.stderr.splitlines())


@pytest.mark.usefixtures("fake_kickstarts")
def test_size_option_takes_units_and_rejects_other_text(base_iso, tmp_path):
    out = tmp_path / "k.img"
    run_b2ct("usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--size", "64MiB")
    assert out.stat().st_size == 64 << 20
    result = run_b2ct(
        "usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--size", "much", code=2
    )
    assert "'much' is not a size" in result.stderr


@pytest.mark.usefixtures("fake_kickstarts")
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("node1", "--all"), "--all goes with no node names"),
        (("nodex",), "has no node nodex (did you mean node"),
        (("node3",), "is installed with debian-13"),
        (("--all",), "use several releases"),
    ],
)
def test_bad_node_selection_is_reported_and_leaves_no_file(base_iso, tmp_path, arguments, message):
    out = tmp_path / "out"
    out.mkdir()
    result = run_b2ct(
        "usb", "image", SITE, *arguments, "--base", base_iso, "-o", out / "k.img", code=2
    )
    assert message in result.stderr
    assert "hint:" in result.stderr
    assert list(out.iterdir()) == []


@pytest.fixture
def choose_base_with(tmp_path, monkeypatch):
    """Return a function that stores base media, and returns the default for ``--base``.

    Its arguments are the IDs of the media (``None`` for an ISO without an ID) and the nodes to
    install. Without nodes, it selects the whole site.
    """
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    store = Store()
    site = load_site(SITE)

    def choose(base_ids, *nodes, kind="usb", release=None):
        for base_id in base_ids:
            path = tmp_path / (base_id or "mine.iso")
            path.write_text(base_id or "")
            file = stamp(path, "", "0" * 64)
            store.save(
                Record(
                    base_id, BaseKind.ISO, str(path), "0" * 64, 1, (file,), Method.ADMIN, None,
                    accept_expired=False, vendor_name="", source="", verified_at=now(),
                )
            )  # fmt: skip
        return choose_base(site, MediumRequest(nodes, not nodes, release), kind=kind)

    return choose


def test_default_base_matches_release_of_selected_nodes(choose_base_with, tmp_path):
    """The example site has nodes of AlmaLinux 9 (node1), Debian 12 and Debian 13 (node3).

    Each call first adds the listed base media to the store, where they stay for later calls.
    ``None`` is an ISO that the admin added without an ID. A call without a node name selects the
    whole site.
    """
    assert choose_base_with([], "node1") == "almalinux-9"
    assert choose_base_with([], "node3") == "debian-13-netboot"
    assert choose_base_with([], release=ReleaseId.DEBIAN_12) == "debian-12-netboot"
    assert choose_base_with([], kind="iso") == "almalinux-9", "the only one that an ISO installs"
    with pytest.raises(B2ctError, match="use several releases"):
        choose_base_with([])
    assert choose_base_with([None], "node1") == str(tmp_path / "mine.iso")
    assert choose_base_with(["rocky-9", "almalinux-9"]) == "almalinux-9", (
        "the only one that is here"
    )
    with pytest.raises(B2ctError, match="use several releases") as caught:
        choose_base_with(["debian-13-netboot"])
    assert "--release" in caught.value.hint


@pytest.mark.usefixtures("fake_kickstarts", "base_iso")
def test_without_base_option_the_stored_base_is_used(tmp_path):
    result = run_b2ct("usb", "image", SITE, "node1", "-o", tmp_path / "k.img")
    assert "made from " in result.stdout


@pytest.mark.usefixtures("fake_kickstarts")
def test_unverified_base_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    result = run_b2ct(
        "usb", "image", SITE, "node1", "--base", cached_base("el9"), "-o", tmp_path / "k", code=2
    )
    assert "b2ct base add" in result.stderr
    assert not (tmp_path / "k").exists()


@pytest.mark.usefixtures("fake_kickstarts")
def test_a_base_of_another_release_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = cached_base("el10")
    run_b2ct("base", "add", iso, "--sha256", sha256(iso))
    result = run_b2ct("usb", "image", SITE, "node1", "--base", iso, "-o", tmp_path / "k", code=2)
    assert "laid out as EL 10, but node1 is installed with almalinux-9" in result.stderr
