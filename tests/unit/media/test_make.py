"""`b2ct usb image`, `b2ct usb inspect` and `b2ct oemdrv` from a site to a finished medium."""

from __future__ import annotations

import hashlib
import json
import re
import sys
from types import ModuleType

import pytest

from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.media.base import choose_base
from b2ct.media.request import MediumRequest
from b2ct.model import ReleaseId
from b2ct.vendor.catalogue import BaseKind
from b2ct.vendor.store import Method, Record, Store, now, stamp
from tests.support.media import fattools
from tests.support.media.bases import cached_base
from tests.support.media.make_media import SITE, base_iso, run_b2ct

__all__ = ["base_iso"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def kickstarts(monkeypatch):
    """Short texts in place of real kickstarts: what is in them is not the question here."""
    texts = ModuleType("b2ct.render.el")
    texts.SUFFIX = "ks"
    texts.text = lambda site, release, node, hashes: (
        f"# {node.name}\n"
        if node
        else f"# {site.site.name}: {', '.join(site.resolved)}\n# {hashes.hashed('root')}\n"
    )
    texts.problems = lambda rendered: ()
    monkeypatch.setitem(sys.modules, "b2ct.render.el", texts)


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


@pytest.mark.usefixtures("kickstarts")
def test_one_key_for_the_whole_site(base_iso, tmp_path):
    out = tmp_path / "site.img"
    result = run_b2ct(
        "usb", "image", SITE, "--all", "--release", "almalinux-9", "--base", base_iso, "-o", out
    )
    assert "site.img: " in result.stdout
    assert "label B2CT-EXAMPL" in result.stdout
    assert "installs control1, control2, node1, node2" in result.stdout
    assert "another USB key or ISO is needed for node3 (Debian 13): b2ct usb image" in result.stderr
    beside = json.loads((tmp_path / "site.img.manifest.json").read_text())
    assert beside["sha256"] == sha256(out)
    assert beside["size"] == out.stat().st_size
    assert beside["base"]["sha256"] == sha256(base_iso)
    assert beside["base"]["verified_by"] == "SHA256 given by the admin"
    assert {"mtools", "syslinux"} <= set(beside["tools"])
    assert any("inst.ks=hd:LABEL=B2CT-EXAMPL:/b2ct/" in x for x in beside["command_lines"]["menu"])
    (path, digest) = next(iter(beside["kickstarts"].items()))
    content = fattools.read_file(out, path)
    assert hashlib.sha256(content).hexdigest() == digest
    assert b"control1, control2, node1, node2\n# $6$" in content
    on_key = json.loads(fattools.read_file(out, "/b2ct/manifest.json"))
    assert on_key["kickstarts"] == beside["kickstarts"]
    assert "sha256" not in on_key


@pytest.mark.usefixtures("kickstarts")
def test_inspection_of_a_key_finds_all_in_order(base_iso, tmp_path):
    out = tmp_path / "k.img"
    run_b2ct("usb", "image", SITE, "control1", "--base", base_iso, "-o", out)
    result = run_b2ct("usb", "inspect", out)
    assert "FAT32 at 1.0 MB, label B2CT-EXAMPL" in result.stdout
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
@pytest.mark.parametrize("place", ["label", "name", "discinfo"])
def test_a_base_for_another_cpu_level_is_refused(tmp_path, monkeypatch, command, place):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    label = "AlmaLinux-9-x86_64_v2-dvd" if place == "label" else None
    content = cached_base("el9", label=label).read_bytes()
    if place == "discinfo":
        content, count = re.subn(rb"000(\n9\.\d\n)x86_64\n", rb"\1x86_64_v2\n", content)
        assert count == 1
    iso = tmp_path / ("alma-x86_64_v2-boot.iso" if place == "name" else "boot.iso")
    iso.write_bytes(content)
    run_b2ct("base", "add", iso, "--sha256", sha256(iso))
    refused = run_b2ct(*command, SITE, "control1", "--base", iso, "-o", tmp_path / "out", code=2)
    assert "is built for x86_64_v2, but b2ct installs the x86_64 packages" in refused.stderr
    assert not (tmp_path / "out").exists()


def test_inspection_of_something_else_says_so(tmp_path):
    (tmp_path / "x").write_bytes(bytes(4096))
    assert (
        "is not an image of a USB key" in run_b2ct("usb", "inspect", tmp_path / "x", code=2).stderr
    )


@pytest.mark.usefixtures("kickstarts")
def test_inspection_of_a_damaged_key_fails(tmp_path):
    out = tmp_path / "o.img"
    run_b2ct("oemdrv", SITE, "control1", "-o", out)
    content = out.read_bytes()
    at = content.index(b"# control1\n")
    out.write_bytes(content[:at] + b"# CONTROL1\n" + content[at + 11 :])
    # OEMDRV's manifest names the text; a changed one must not pass.
    result = run_b2ct("usb", "inspect", out, code=2)
    assert "NOT as in the manifest" in result.stdout
    assert "/ks.cfg differs from the manifest" in result.stdout
    assert "has 1 problem" in result.stderr


@pytest.mark.usefixtures("kickstarts")
@pytest.mark.parametrize(("name", "kind"), [("o.img", "vfat"), ("o.iso", "iso9660")])
def test_the_name_of_the_output_chooses_stick_or_iso(tmp_path, name, kind):
    out = tmp_path / name
    result = run_b2ct("oemdrv", SITE, "--all", "-o", out)
    assert "label OEMDRV" in result.stdout
    offset = fattools.PARTITION_OFFSET if kind == "vfat" else 0
    found = fattools.probe(out, offset)
    assert (found["TYPE"], found["LABEL"]) == (kind, "OEMDRV")
    beside = json.loads((tmp_path / f"{name}.manifest.json").read_text())
    assert beside["sha256"] == sha256(out)
    assert list(beside["kickstarts"]) == ["/ks.cfg"]


@pytest.mark.usefixtures("kickstarts")
def test_the_manifest_is_there_for_programs(base_iso, tmp_path):
    out = tmp_path / "k.img"
    result = run_b2ct("usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--json")
    assert json.loads(result.stdout)["nodes"] == ["node1"]
    assert all(json.loads(line)["event"] == "progress" for line in result.stderr.splitlines())


@pytest.mark.usefixtures("kickstarts")
def test_a_size_as_in_the_site_file(base_iso, tmp_path):
    out = tmp_path / "k.img"
    run_b2ct("usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--size", "64MiB")
    assert out.stat().st_size == 64 << 20
    result = run_b2ct(
        "usb", "image", SITE, "node1", "--base", base_iso, "-o", out, "--size", "much", code=2
    )
    assert "'much' is not a size" in result.stderr


@pytest.mark.usefixtures("kickstarts")
@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ((), "say which nodes to install"),
        (("nodex",), "has no node nodex (did you mean node"),
        (("node3",), "is installed with debian-13"),
        (("--all",), "use several releases"),
    ],
)
def test_what_cannot_be_made_is_said_and_nothing_is_left(base_iso, tmp_path, arguments, says):
    out = tmp_path / "out"
    out.mkdir()
    result = run_b2ct(
        "usb", "image", SITE, *arguments, "--base", base_iso, "-o", out / "k.img", code=2
    )
    assert says in result.stderr
    assert "hint:" in result.stderr
    assert list(out.iterdir()) == []


@pytest.fixture
def needed(tmp_path, monkeypatch):
    """What b2ct takes for ``--base``, by the ids of the media that are here."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    store = Store()
    site = load_site(SITE)

    def choose(here, *nodes, kind="usb", release=None):
        for ident in here:
            path = tmp_path / (ident or "mine.iso")
            path.write_text(ident or "")
            file = stamp(path, "", "0" * 64)
            store.save(
                Record(
                    ident, BaseKind.ISO, str(path), "0" * 64, 1, (file,), Method.ADMIN, None,
                    accept_expired=False, vendor_name="", source="", verified_at=now(),
                )
            )  # fmt: skip
        return choose_base(site, MediumRequest(nodes, not nodes, release), kind=kind)

    return choose


def test_the_base_is_that_of_the_release(needed, tmp_path):
    """The example has nodes of AlmaLinux 9, Debian 12 and Debian 13."""
    assert needed([], "node1") == "almalinux-9"
    assert needed([], "node3") == "debian-13-netboot"
    assert needed([], release=ReleaseId.DEBIAN_12) == "debian-12-netboot"
    assert needed([], kind="iso") == "almalinux-9", "the only one that an ISO installs"
    with pytest.raises(B2ctError, match="use several releases"):
        needed([])
    assert needed([None], "node1") == str(tmp_path / "mine.iso")
    assert needed(["rocky-9", "almalinux-9"]) == "almalinux-9", "the only one that is here"
    with pytest.raises(B2ctError, match="use several releases") as caught:
        needed(["debian-13-netboot"])
    assert "--release" in caught.value.hint


@pytest.mark.usefixtures("kickstarts", "base_iso")
def test_with_one_verified_base_none_is_asked_for(tmp_path):
    result = run_b2ct("usb", "image", SITE, "node1", "-o", tmp_path / "k.img")
    assert "made from " in result.stdout
    result = run_b2ct(
        "usb", "image", SITE, "node3", "--from", "mirror", "-o", tmp_path / "d", code=2
    )
    assert "hint: b2ct base fetch debian-13-netboot" in result.stderr


@pytest.mark.usefixtures("kickstarts")
def test_a_base_that_nobody_verified_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    result = run_b2ct(
        "usb", "image", SITE, "node1", "--base", cached_base("el9"), "-o", tmp_path / "k", code=2
    )
    assert "b2ct base add" in result.stderr
    assert not (tmp_path / "k").exists()


@pytest.mark.usefixtures("kickstarts")
def test_a_base_of_another_release_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = cached_base("el10")
    run_b2ct("base", "add", iso, "--sha256", sha256(iso))
    result = run_b2ct("usb", "image", SITE, "node1", "--base", iso, "-o", tmp_path / "k", code=2)
    assert "laid out as EL 10, but node1 is installed with almalinux-9" in result.stderr
