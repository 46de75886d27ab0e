"""Test USB key images built from base ISOs or loose files: contents and refused inputs."""

from __future__ import annotations

import io
import os
import re
import struct
import subprocess
import sys
from pathlib import Path

import pycdlib
import pytest

from iso_builder.bootconfig import dialect_of, label_references, read_entries
from iso_builder.errors import MediaError
from iso_builder.plan import BootEntry, MediaPlan
from iso_builder.sources import Data, whole_file
from iso_builder.usb import build_usb_from_files, build_usb_image
from tests.support.media import fattools
from tests.support.media.bases import INFO, STYLES, cached_base, make_base
from tests.support.media.usb_plan import LABEL, PLAN

pytestmark = pytest.mark.integration

#: Files that are needed only to boot from a CD.
CD_ONLY_FILES = re.compile(
    r"/isolinux/.*|/boot/grub2/.*|/images/(efiboot|eltorito)\.img|/boot\.cat|.*/TRANS\.TBL"
)


def iso_files(path: Path) -> dict[str, bytes]:
    """Return an ISO's files by path, using pycdlib, which shares no code with the builder."""
    iso = pycdlib.PyCdlib()
    iso.open(str(path))
    contents = {}
    for folder, _, names in iso.walk(rr_path="/"):
        for name in names:
            content = io.BytesIO()
            iso.get_file_from_iso_fp(content, rr_path=f"{folder.rstrip('/')}/{name}")
            contents[f"{folder.rstrip('/')}/{name}"] = content.getvalue()
    iso.close()
    return contents


@pytest.fixture(scope="module", params=STYLES)
def built_usb_key(request, tmp_path_factory):
    """Build a USB key; return style, base ISO, image, FAT volume file and extracted files."""
    folder = tmp_path_factory.mktemp(request.param)
    base = cached_base(request.param)
    image = folder / "key.img"
    build_usb_image(base, image, PLAN)
    volume = fattools.cut_partition(image, folder / "volume")
    return request.param, base, image, volume, fattools.extract(volume, folder / "out")


def test_base_files_are_copied_to_usb_key_byte_for_byte(built_usb_key):
    """Exceptions: CD-only files are dropped, menus are edited, syslinux and plan files added."""
    _, base, _, _, extracted = built_usb_key
    expected = {
        path: data for path, data in iso_files(base).items() if not CD_ONLY_FILES.fullmatch(path)
    }
    configs = {
        path for path in expected if path.startswith("/EFI/") and path.endswith((".cfg", ".conf"))
    }
    for path, content in expected.items():
        if path not in configs:
            assert extracted[path] == content, path
    added_files = {path for path in extracted if re.fullmatch("/syslinux/.+", path)} | set(
        PLAN.files
    )
    assert {path for path in extracted if not path.endswith("/")} == set(expected) | added_files
    assert {path: extracted[path] for path in PLAN.files} == PLAN.files


def test_volume_passes_fsck_and_has_label_in_both_places(built_usb_key):
    """FAT stores its label in the root folder (LABEL) and in the boot sector (LABEL_FATBOOT)."""
    _, _, image, volume, _ = built_usb_key
    fattools.fsck(volume)
    probed = fattools.probe(image, fattools.PARTITION_OFFSET)
    assert (probed["TYPE"], probed["VERSION"]) == ("vfat", "FAT32")
    assert probed["LABEL"] == probed["LABEL_FATBOOT"] == LABEL


def test_bios_finds_an_active_partition_and_syslinux_on_it(built_usb_key):
    """The MBR has a single partition: active (0x80), FAT32 (0x0C), from 1 MiB to the end.

    FAT32 keeps a backup of its boot sector in sector 6.
    """
    _, _, image, _, extracted = built_usb_key
    head = image.read_bytes()[: (1 << 20) + 16 * 512]
    mbr_code = Path("/usr/lib/syslinux/mbr/mbr.bin").read_bytes()
    assert head[: len(mbr_code)] == mbr_code
    active, kind, start, sectors = struct.unpack_from("<B3xB3xII", head, 446)
    assert (active, kind, start) == (0x80, 0x0C, 2048)
    assert (start + sectors) * 512 == image.stat().st_size
    assert head[462:510] == bytes(48)
    boot_sector = head[1 << 20 :][:512]
    backup_sector = head[(1 << 20) + 6 * 512 :][:512]
    assert boot_sector[3:11] == b"SYSLINUX"
    assert boot_sector == backup_sector
    assert {"/syslinux/ldlinux.sys", "/syslinux/ldlinux.c32", "/syslinux/menu.c32"} <= set(
        extracted
    )


def boot_menus(built_usb_key):
    """Return the text of each UEFI and syslinux boot menu on the USB key, by path."""
    _, _, _, _, extracted = built_usb_key
    return {
        path: content.decode()
        for path, content in extracted.items()
        if path.endswith((".cfg", ".conf")) and path.startswith(("/EFI/", "/syslinux/"))
    }


def test_no_menu_names_the_label_of_the_iso_or_checks_the_medium(built_usb_key):
    """The USB key has its own label, and no ISO checksum for ``rd.live.check`` to verify."""
    style = built_usb_key[0]
    texts = boot_menus(built_usb_key)
    assert len(texts) == (3 if style in {"el8", "el9"} else 2)
    iso_label = INFO[style].label
    for path, text in texts.items():
        assert "rd.live.check" not in text, path
        assert f"LABEL={iso_label}" not in text.replace("\\x20", " "), path
        if dialect := dialect_of(text):
            assert {ref.label for ref in label_references(text, dialect)} == {LABEL}


def test_bios_and_uefi_offer_the_same_kernels_with_the_same_arguments(built_usb_key):
    style = built_usb_key[0]
    texts = boot_menus(built_usb_key)
    uefi = texts["/EFI/BOOT/BOOTX64.conf" if style == "el6" else "/EFI/BOOT/grub.cfg"]
    bios = texts["/syslinux/syslinux.cfg"]
    dialect = dialect_of(uefi)
    assert dialect
    uefi_entries = [
        (entry.kernel, ",".join(entry.initrds), entry.command_line)
        for entry in read_entries(uefi, dialect)
        if entry.kernel
    ]
    bios_entries = re.findall(r"  kernel (\S+)\n  initrd (\S+)\n  append (.*)\n", bios)
    assert bios_entries == uefi_entries
    assert bios.index("menu default") < bios.index("b2ct-hv1") < bios.index("b2ct-local")
    assert "timeout 70\n" in bios


def test_kernel_arguments_point_to_kickstart_and_stage2_on_usb_key(built_usb_key):
    style = built_usb_key[0]
    bios = boot_menus(built_usb_key)["/syslinux/syslinux.cfg"]
    first_append = next(line for line in bios.splitlines() if line.startswith("  append"))
    if style == "el6":
        assert f"stage2=hd:LABEL={LABEL}:/images/install.img" in first_append
        assert f" ks=hd:LABEL={LABEL}:/ks.cfg" in first_append
    else:
        assert f"inst.stage2=hd:LABEL={LABEL}" in first_append
        assert f"inst.ks=hd:LABEL={LABEL}:/ks.cfg" in first_append
    assert "inst.text" in first_append
    # The rescue entry of EL 6 also looks for its stage 2 on the USB key.
    rescue = [
        line for line in bios.splitlines() if line.startswith("  append") and "rescue" in line
    ]
    assert len(rescue) == 1
    assert f"stage2=hd:LABEL={LABEL}" in rescue[0]


def test_usb_key_image_is_reproducible_in_another_time_zone(built_usb_key, tmp_path, monkeypatch):
    _, base, image, _, _ = built_usb_key
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    build_usb_image(base, tmp_path / "again.img", PLAN)
    assert (tmp_path / "again.img").read_bytes() == image.read_bytes()


def test_file_dates_are_1980_instead_of_build_time(built_usb_key):
    listing = fattools.run("mdir", "-/", "-a", "-i", built_usb_key[3], "::/")
    assert "ldlinux  sys" in listing.lower()
    assert set(re.findall(r"\d{4}-\d\d-\d\d", listing)) == {"1980-01-01"}


def test_requested_size_gives_sparse_image_of_that_size(tmp_path):
    build_usb_image(cached_base("el9"), tmp_path / "k", PLAN, size=301 * 10**6)
    assert (tmp_path / "k").stat().st_size == 301 * 10**6
    assert (tmp_path / "k").stat().st_blocks * 512 < 40 << 20
    fattools.fsck(fattools.cut_partition(tmp_path / "k", tmp_path / "volume"))


def test_a_serial_console_reaches_menu_and_kernel(tmp_path):
    plan = MediaPlan(LABEL, "T", PLAN.entries, PLAN.files, serial="ttyS1,9600n8")
    entries = build_usb_image(cached_base("el9"), tmp_path / "k", plan)
    text = fattools.read_file(tmp_path / "k", "/syslinux/syslinux.cfg").decode()
    assert text.startswith("serial 1 9600\n")
    assert all(
        "console=tty0 console=ttyS1,9600n8" in entry.command_line
        for entry in entries
        if entry.kernel
    )


def test_progress_ends_at_total_content_size(tmp_path):
    reports = []
    build_usb_image(
        cached_base("el9"), tmp_path / "k", PLAN, progress=lambda *report: reports.append(report)
    )
    extracted = fattools.extract(
        fattools.cut_partition(tmp_path / "k", tmp_path / "v"), tmp_path / "x"
    )
    # syslinux adds its ldlinux files after the copy.
    content = sum(len(data) for path, data in extracted.items() if "ldlinux" not in path.lower())
    assert reports[-1] == ("copying files", content, content)


# Refused inputs and outputs.


def modified_base(tmp_path, *commands, style="el9") -> Path:
    """Return a copy of a base ISO, edited by xorriso commands; its boot records are kept."""
    out = tmp_path / "changed.iso"
    subprocess.run(
        ["xorriso", "-indev", cached_base(style), "-outdev", out, "-boot_image", "any", "replay",
         "-follow", "off", *commands],
        check=True, capture_output=True,
    )  # fmt: skip
    return out


def assert_refused(base, tmp_path, match, plan=PLAN, **options):
    """Assert that the build fails with ``match`` and leaves no file; return the error."""
    out = tmp_path / "out"
    out.mkdir()
    with pytest.raises(MediaError, match=match) as caught:
        build_usb_image(base, out / "key.img", plan, **options)
    assert list(out.iterdir()) == []
    return caught.value


@pytest.mark.parametrize(
    ("label", "reason"),
    [
        ("TORINO-SITE-1", "has 13 characters, FAT holds 11"),
        ("b2ct", "may hold only A-Z"),
        ("B2CT KEY", "may hold only A-Z"),
        ("", "at least one character"),
    ],
)
def test_label_unsuitable_for_fat_or_boot_loaders_is_refused(tmp_path, label, reason):
    plan = MediaPlan(label, PLAN.title, PLAN.entries, PLAN.files)
    assert (
        reason
        in assert_refused(cached_base("el9"), tmp_path, "cannot be built as planned", plan).message
    )


def test_all_plan_problems_are_reported_in_one_error(tmp_path):
    plan = MediaPlan("b2ct", "T", (BootEntry("A", "", "/none.cfg"),), {"/.discinfo": b""})
    message = assert_refused(cached_base("el9"), tmp_path, "as planned", plan).message
    for part in ("'b2ct'", "'A'", "title", "/none.cfg", "/.discinfo is already on the base"):
        assert part in message


def fake_file_over_4_gib(base: Path) -> Path:
    """Patch an ISO so that BIG.IMG and BIG.IMH become the two extents of one file over 4 GiB.

    The ISO is extended sparsely, because writing such a file with xorriso takes half a minute.
    """
    content = bytearray(base.read_bytes())
    first, second = (content.index(name) - 33 for name in (b"BIG.IMG;1", b"BIG.IMH;1"))
    length = 0xFFFFF800
    content[first + 10 : first + 18] = struct.pack("<I", length) + struct.pack(">I", length)
    content[first + 25] |= 0x80  # more extents follow
    for offset in (second + 33, content.index(b"BIG.IMH", second + 40)):
        content[offset : offset + 7] = b"BIG.IMG"
    base.write_bytes(content)
    os.truncate(base, 5 << 30)
    return base


def test_huge_file_and_bad_symlinks_are_reported_before_writing(tmp_path):
    tree = tmp_path / "tree"
    (tree / "sub").mkdir(parents=True)
    (tree / "good").symlink_to("sub/file")
    (tree / "sub/file").write_text("x")
    (tree / "loop").symlink_to("loop")
    (tree / "round").symlink_to("sub/../circle")
    (tree / "circle").symlink_to("round")
    (tree / "folder-link").symlink_to("sub")
    (tree / "outside").symlink_to("/etc/passwd")
    (tree / "dangling").symlink_to("../none")
    (tree / "BIG.IMG").write_text("first part")
    (tree / "BIG.IMH").write_text("second part")
    base = fake_file_over_4_gib(modified_base(tmp_path, "-map", tree, "/x"))
    error = assert_refused(base, tmp_path, "cannot go on a USB key")
    for part in (
        "/x/BIG.IMG: 4.3 GB, but a file on FAT ends below 4 GiB",
        "/x/loop: a loop of symbolic links",
        "/x/round: a loop of symbolic links",
        "/x/folder-link: a symbolic link to the folder /x/sub",
        "/x/outside: a symbolic link to /etc/passwd, which is not on the ISO",
        "/x/dangling: a symbolic link to ../none, which is not on the ISO",
    ):
        assert part in error.message
    assert "/x/good" not in error.message


def test_symlinks_to_files_are_replaced_by_copies(tmp_path):
    tree = tmp_path / "tree"
    tree.mkdir()
    (tree / "also").symlink_to("../images/pxeboot/../install.img")
    (tree / "chain").symlink_to("also")
    build_usb_image(modified_base(tmp_path, "-map", tree, "/x"), tmp_path / "k", PLAN)
    install = fattools.read_file(tmp_path / "k", "/images/install.img")
    assert fattools.read_file(tmp_path / "k", "/x/also") == install
    assert fattools.read_file(tmp_path / "k", "/x/chain") == install


def test_names_that_differ_only_by_case_are_refused(tmp_path):
    (tmp_path / "empty").write_text("x")
    base = modified_base(tmp_path, "-map", tmp_path / "empty", "/.DiscInfo")
    message = assert_refused(base, tmp_path, "cannot go on a USB key").message
    assert "/.discinfo: differs only by case from .DiscInfo" in message


@pytest.mark.parametrize(
    ("removed_paths", "reason"),
    [
        (("/EFI/BOOT/grub.cfg", "/EFI/BOOT/BOOT.conf"), "no UEFI boot menu"),
        (("/EFI/BOOT/BOOTX64.EFI",), "no UEFI boot loader"),
        (("/images/pxeboot/vmlinuz",), "names /images/pxeboot/vmlinuz, which is not on it"),
    ],
)
def test_iso_without_uefi_menu_loader_or_kernel_is_refused(tmp_path, removed_paths, reason):
    commands = [argument for path in removed_paths for argument in ("-rm", path, "--")]
    base = modified_base(tmp_path, *commands)
    error = assert_refused(base, tmp_path, f"changed.iso is not a whole boot ISO: .*{reason}")
    assert "b2ct oemdrv" in error.hint


def test_non_bootable_iso_is_refused(tmp_path):
    tree = tmp_path / "tree"
    tree.mkdir()
    (tree / "file").write_text("x")
    subprocess.run(["genisoimage", "-quiet", "-R", "-o", tmp_path / "x.iso", tree], check=True)
    assert_refused(tmp_path / "x.iso", tmp_path, "not laid out as a boot ISO of Enterprise Linux")


def test_text_file_as_base_is_refused(tmp_path):
    (tmp_path / "text").write_text("no ISO\n" * 10_000)
    assert_refused(tmp_path / "text", tmp_path, "text is not an ISO image")


def test_output_that_is_the_base_iso_is_refused(tmp_path):
    base = make_base("el9", tmp_path / "base.iso")
    before = base.read_bytes()
    (tmp_path / "link.img").symlink_to(base)
    for out in (base, tmp_path / "link.img"):
        with pytest.raises(MediaError, match="is the base itself"):
            build_usb_image(base, out, PLAN)
    assert base.read_bytes() == before


def test_missing_base_iso_is_reported(tmp_path):
    assert_refused(tmp_path / "none.iso", tmp_path, r"cannot read .*none\.iso: No such file")


@pytest.mark.parametrize("fraction", [0.3, 0.6, 0.99])
def test_truncated_base_iso_is_refused(tmp_path, fraction):
    base = make_base("el9", tmp_path / "base.iso")
    os.truncate(base, int(base.stat().st_size * fraction) // 2048 * 2048)
    assert_refused(base, tmp_path, "cut short")


def test_too_small_requested_size_is_refused(tmp_path):
    error = assert_refused(cached_base("el9"), tmp_path, "the content needs", size=20 << 20)
    assert "ask for" in error.hint


_SIZE_LIMITED_BUILD = """
import resource, sys
from pathlib import Path
from tests.unit.iso_builder.test_usb import PLAN
from iso_builder.errors import MediaError
from iso_builder.usb import build_usb_image
resource.setrlimit(resource.RLIMIT_FSIZE, (int(sys.argv[3]),) * 2)
try:
    build_usb_image(Path(sys.argv[1]), Path(sys.argv[2]), PLAN)
except MediaError as error:
    print(error.message, "|", error.hint)
else:
    print("built")
"""


def test_file_size_limit_fails_build_cleanly(tmp_path):
    argv = [
        sys.executable,
        "-c",
        _SIZE_LIMITED_BUILD,
        cached_base("el9"),
        tmp_path / "key.img",
        str(9 << 20),
    ]
    process = subprocess.run(argv, check=True, capture_output=True, text=True)
    assert "key.img: File too large" in process.stdout
    assert list(tmp_path.iterdir()) == []


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounting a small tmpfs needs root")


@needs_root
@pytest.mark.parametrize(
    ("options", "reason"), [("size=3m", "No space left"), ("ro", "Read-only file system")]
)
def test_full_or_read_only_output_folder_fails_build_cleanly(tmp_path, options, reason):
    target = tmp_path / "small"
    target.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "none", target], check=True)
    try:
        with pytest.raises(MediaError, match=f"cannot write .*key.img: {reason}") as caught:
            build_usb_image(cached_base("el9"), target / "key.img", PLAN)
        assert "another folder" in caught.value.hint
        assert list(target.iterdir()) == []
    finally:
        subprocess.run(["umount", target], check=True)


@pytest.mark.parametrize("kind", ["no folder", "a folder"])
def test_output_that_is_a_folder_or_in_missing_folder_is_refused(tmp_path, kind):
    target = tmp_path if kind == "a folder" else tmp_path / "none/key.img"
    with pytest.raises(MediaError, match="cannot write") as caught:
        build_usb_image(cached_base("el9"), target, PLAN)
    assert caught.value.hint


_ENDLESS_BUILDS = """
import sys
from pathlib import Path
from tests.unit.iso_builder.test_usb import PLAN
from iso_builder.usb import build_usb_image
print("ready", flush=True)
while True:
    build_usb_image(Path(sys.argv[1]), Path(sys.argv[2]), PLAN)
"""


@pytest.mark.slow
@pytest.mark.parametrize("delay_ms", [1, 5, 13, 29, 47, 71, 97, 130, 170, 230])
def test_killed_build_leaves_no_partial_image_and_next_build_cleans_up(tmp_path, delay_ms):
    base = make_base("el9", tmp_path / "base.iso", payload_mib=60)
    out = tmp_path / "out"
    out.mkdir()
    argv = [sys.executable, "-c", _ENDLESS_BUILDS, base, out / "key.img"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as builder:
        assert builder.stdout
        builder.stdout.readline()
        try:
            builder.wait(timeout=delay_ms / 1000)
        except subprocess.TimeoutExpired:
            builder.kill()
    build_usb_image(base, tmp_path / "reference.img", PLAN)
    reference = (tmp_path / "reference.img").read_bytes()
    if (out / "key.img").exists():
        assert (out / "key.img").read_bytes() == reference
    build_usb_image(base, out / "key.img", PLAN)
    assert [path.name for path in out.iterdir()] == ["key.img"]
    assert (out / "key.img").read_bytes() == reference


# USB keys built from loose files.


def loose_files(tmp_path):
    """Return a fake kernel, initrd and UEFI boot loaders, by their paths on the USB key."""
    (tmp_path / "vmlinuz").write_bytes(os.urandom(70_001))
    (tmp_path / "initrd").write_bytes(os.urandom(300_000))
    return {
        "/install/vmlinuz": whole_file(tmp_path / "vmlinuz"),
        "/install/initrd.gz": whole_file(tmp_path / "initrd"),
        "/EFI/BOOT/BOOTX64.EFI": Data(b"MZ shim"),
        "/EFI/BOOT/grubx64.efi": Data(b"MZ grub"),
    }


DEBIAN_PLAN = MediaPlan(
    "B2CT-DEB",
    "Site 'T'",
    (
        BootEntry("n1", "Install n1", None, "auto=true file=/preseed.cfg", ("/b2ct/n1.cpio",)),
        BootEntry("n2", "Install n2", None, "auto=true file=/preseed.cfg", ("/b2ct/n2.cpio",)),
    ),
    {"/b2ct/n1.cpio": b"1" * 600, "/b2ct/n2.cpio": b"2"},
)
LOOSE_FILE_OPTIONS = {
    "kernel": "/install/vmlinuz",
    "initrd": "/install/initrd.gz",
    "grub_config": "/EFI/debian/grub.cfg",
}


def test_usb_key_from_loose_files_has_files_and_grub_and_syslinux_menus(tmp_path):
    files = loose_files(tmp_path)
    build_usb_from_files(
        files, tmp_path / "k", DEBIAN_PLAN, arguments="vga=788",
        rescue_arguments="rescue/enable=true",
        **LOOSE_FILE_OPTIONS,
    )  # fmt: skip
    volume = fattools.cut_partition(tmp_path / "k", tmp_path / "volume")
    fattools.fsck(volume)
    extracted = fattools.extract(volume, tmp_path / "out")
    assert extracted["/install/vmlinuz"] == (tmp_path / "vmlinuz").read_bytes()
    assert extracted["/install/initrd.gz"] == (tmp_path / "initrd").read_bytes()
    assert extracted["/EFI/BOOT/grubx64.efi"] == b"MZ grub"
    grub = extracted["/EFI/debian/grub.cfg"].decode()
    assert "search --no-floppy --set=root -l 'B2CT-DEB'\n" in grub
    assert 'set default="b2ct-n1"' in grub
    assert "linux /install/vmlinuz vga=788 auto=true file=/preseed.cfg\n" in grub
    assert "initrd /install/initrd.gz /b2ct/n2.cpio\n" in grub
    assert "linux /install/vmlinuz vga=788 rescue/enable=true\n" in grub
    bios = extracted["/syslinux/syslinux.cfg"].decode()
    assert "  initrd /install/initrd.gz,/b2ct/n1.cpio\n" in bios
    assert "  append vga=788 auto=true file=/preseed.cfg\n" in bios
    assert "  append vga=788 rescue/enable=true\n" in bios
    assert fattools.probe(tmp_path / "k", fattools.PARTITION_OFFSET)["LABEL"] == "B2CT-DEB"


def test_generated_grub_menu_passes_grub_script_check(tmp_path):
    build_usb_from_files(
        loose_files(tmp_path),
        tmp_path / "k",
        DEBIAN_PLAN,
        rescue_arguments="rescue/enable=true",
        **LOOSE_FILE_OPTIONS,
    )
    (tmp_path / "grub.cfg").write_bytes(fattools.read_file(tmp_path / "k", "/EFI/debian/grub.cfg"))
    fattools.run("grub-script-check", tmp_path / "grub.cfg")


def test_plain_installer_entry_can_be_left_out_of_menu(tmp_path):
    entries = build_usb_from_files(
        loose_files(tmp_path), tmp_path / "k", DEBIAN_PLAN, plain_entry=False, **LOOSE_FILE_OPTIONS
    )
    assert [entry.title for entry in entries if entry.kernel] == ["Install n1", "Install n2"]
    (tmp_path / "grub.cfg").write_bytes(fattools.read_file(tmp_path / "k", "/EFI/debian/grub.cfg"))
    fattools.run("grub-script-check", tmp_path / "grub.cfg")


@pytest.mark.parametrize(
    ("missing_path", "reason"),
    [
        ("/install/vmlinuz", "lack /install/vmlinuz"),
        ("/install/initrd.gz", "lack /install/initrd.gz"),
        ("/EFI/BOOT/BOOTX64.EFI", "no UEFI boot loader"),
    ],
)
def test_loose_files_without_kernel_initrd_or_loader_are_refused(tmp_path, missing_path, reason):
    files = loose_files(tmp_path)
    del files[missing_path]
    with pytest.raises(MediaError, match=reason):
        build_usb_from_files(files, tmp_path / "k", DEBIAN_PLAN, **LOOSE_FILE_OPTIONS)
    assert not (tmp_path / "k").exists()


def test_a_command_line_too_long_for_syslinux_is_refused(tmp_path):
    entry = BootEntry("n1", "Install n1", None, "x=" + "y" * 2010)
    plan = MediaPlan("B2CT-DEB", "T", (entry,), {})
    with pytest.raises(MediaError, match="syslinux passes 2047"):
        build_usb_from_files(loose_files(tmp_path), tmp_path / "k", plan, **LOOSE_FILE_OPTIONS)


def test_missing_syslinux_is_reported_with_its_package(tmp_path, monkeypatch):
    monkeypatch.setattr("iso_builder.syslinux._PLACES", ((tmp_path, tmp_path),))
    assert (
        "syslinux-common"
        in assert_refused(cached_base("el9"), tmp_path, "syslinux.*not installed").hint
    )
