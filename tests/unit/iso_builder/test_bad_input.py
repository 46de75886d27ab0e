"""Damaged, foreign and hostile ISOs give a prompt, clear error and leave no files behind."""

from __future__ import annotations

import errno
import functools
import os
import random
import re
import resource
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from iso_builder import copying
from iso_builder.build import build_iso
from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, Image
from iso_builder.inspection import inspect_iso
from iso_builder.layouts import read_medium
from iso_builder.verification import verify_against_base
from iso_builder.volume import read_volume
from tests.support.media.bases import LAYOUTS, cached_base
from tests.support.media.endless import endless_iso
from tests.support.media.iso_fixtures import PLAN
from tests.support.media.places import scratch

pytestmark = pytest.mark.integration

#: CPU seconds after which an operation counts as hung; it normally needs 0.1 s.
CPU_LIMIT_S = 60
ROOT = Path(__file__).parents[3]


#: No input may need more address space; without a limit, a bad ISO could use up the host's memory.
MEMORY_LIMIT_BYTES = 3 << 30


@pytest.fixture(autouse=True)
def _limited_memory():
    before = resource.getrlimit(resource.RLIMIT_AS)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_LIMIT_BYTES, before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_AS, before)


@pytest.fixture
def memory_path():
    """Yield a temporary folder in RAM, because the generated examples write about 50 GB."""
    with scratch() as folder:
        yield folder


@functools.cache
def base_iso_bytes(style):
    return cached_base(style).read_bytes()


@functools.cache
def metadata_regions(style):
    """Return (offset, size) of each structure that locates other data in the base ISO."""
    with Image(cached_base(style)) as image:
        medium = read_medium(image)
        regions = [(16 * BLOCK, 4 * BLOCK), (0, 34 * 512), (medium.catalog.offset, 256)]
        regions += [(folder.offset, 512) for folder in medium.volume.folders.values()]
        regions += [(medium.fat.extent.offset, 512), (medium.fat.extent.offset + 512, 4096)]
        regions += [(config.offset, config.size) for config in boot_config_files(medium)]
        regions += [(medium.bios.offset, 64), (len(base_iso_bytes(style)) - 34 * 512, 34 * 512)]
        volume_descriptor = image.read(16 * BLOCK, BLOCK)
        for field_offset in (140, 148):
            byte_order = "little" if field_offset == 140 else "big"
            regions.append(
                (
                    int.from_bytes(volume_descriptor[field_offset : field_offset + 4], byte_order)
                    * BLOCK,
                    256,
                )
            )
    return regions


def boot_config_files(medium):
    """Return the ISO file entries of the boot menus that are outside the EFI image."""
    paths = [config.path for config in medium.configs if not config.in_fat]
    return [medium.volume.files[path] for path in paths]


@dataclass(frozen=True)
class Damage:
    """Patches and truncation for a base ISO; small, as Hypothesis keeps every example."""

    style: str
    patches: tuple[tuple[int, bytes], ...]
    end: int | None

    def content(self):
        """Return the bytes of the damaged ISO."""
        raw = bytearray(base_iso_bytes(self.style))
        for offset, patch in self.patches:
            raw[offset : offset + len(patch)] = patch
        return bytes(raw[: len(base_iso_bytes(self.style))][: self.end])


@st.composite
def damages(draw):
    """Draw a base ISO layout and up to four patches of its metadata, and maybe a truncation."""
    style = draw(st.sampled_from(LAYOUTS))
    raw = base_iso_bytes(style)
    patches = []
    for _ in range(draw(st.integers(1, 4))):
        start, size = draw(st.sampled_from(metadata_regions(style)))
        offset = start + draw(st.integers(0, size - 1))
        kind = draw(st.sampled_from(["bit", "byte", "number", "zeros", "copy"]))
        if kind == "bit":
            patch = bytes([raw[offset] ^ (1 << draw(st.integers(0, 7)))])
        elif kind == "byte":
            patch = bytes([draw(st.integers(0, 255))])
        elif kind == "number":
            value = draw(st.sampled_from([0, 1, 16, 20, 0x7FFFFFFF, 0x80000000, 0xFFFFFFFF]))
            patch = value.to_bytes(4, draw(st.sampled_from(["little", "big"])))
        elif kind == "zeros":
            patch = bytes(draw(st.integers(1, 300)))
        else:
            # Copy a piece of another structure, which looks plausible but is wrong.
            source_offset, length = draw(st.sampled_from(metadata_regions(style)))
            patch = raw[source_offset : source_offset + min(length, 256)]
        patches.append((offset, patch))
    is_truncated = draw(st.integers(0, 5)) == 0
    end = draw(st.integers(0, len(raw))) if is_truncated else None
    return Damage(style, tuple(patches), end)


def assert_no_crash_or_hang(operation):
    """Run ``operation``; fail if it hangs or raises anything but a MediaError with a message."""

    def on_timeout(*_):
        pytest.fail(f"hangs: {CPU_LIMIT_S} s of CPU and no end")

    old_handler = signal.signal(signal.SIGVTALRM, on_timeout)
    signal.setitimer(signal.ITIMER_VIRTUAL, CPU_LIMIT_S)
    try:
        operation()
    except MediaError as error:
        assert error.message.strip()
        assert "Traceback" not in error.message
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, old_handler)


PROPERTY_SETTINGS = settings(
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)


@settings(PROPERTY_SETTINGS, max_examples=60)
@given(damage=damages())
def test_inspect_and_verify_survive_randomly_damaged_iso(memory_path, damage):
    iso = memory_path / "damaged.iso"
    iso.write_bytes(damage.content())
    assert_no_crash_or_hang(lambda: inspect_iso(iso))
    assert_no_crash_or_hang(lambda: verify_against_base(iso, cached_base("el9")))


@settings(PROPERTY_SETTINGS, max_examples=15)
@given(damage=damages())
def test_build_survives_randomly_damaged_iso_without_temp_files(memory_path, damage):
    folder = memory_path / "out"
    folder.mkdir(exist_ok=True)
    iso = memory_path / "damaged.iso"
    iso.write_bytes(damage.content())
    out = folder / "out.iso"
    out.unlink(missing_ok=True)
    assert_no_crash_or_hang(lambda: build_iso(iso, out, PLAN))
    assert {path.name for path in folder.iterdir()} <= {"out.iso"}


@pytest.mark.fuzz
@settings(PROPERTY_SETTINGS, max_examples=800)
@given(damage=damages())
def test_inspect_survives_long_fuzzing_of_damaged_isos(memory_path, damage):
    iso = memory_path / "damaged.iso"
    iso.write_bytes(damage.content())
    assert_no_crash_or_hang(lambda: inspect_iso(iso))


@pytest.mark.fuzz
@settings(PROPERTY_SETTINGS, max_examples=120)
@given(damage=damages())
def test_fuzzed_build_fails_cleanly_or_passes_media_check(memory_path, damage):
    iso = memory_path / "damaged.iso"
    out = memory_path / "out.iso"
    iso.write_bytes(damage.content())
    out.unlink(missing_ok=True)
    assert_no_crash_or_hang(lambda: build_iso(iso, out, PLAN))
    assert {path.name for path in memory_path.iterdir()} <= {"out.iso", "damaged.iso"}
    if out.exists():
        result = subprocess.run(["checkisomd5", out], capture_output=True, check=False)
        assert result.returncode == 0


def build_error(iso, out):
    """Assert that building from this ISO fails; return the error message."""
    with pytest.raises(MediaError) as caught:
        build_iso(iso, out, PLAN)
    return caught.value.message


@pytest.mark.parametrize("style", LAYOUTS)
@pytest.mark.parametrize("fraction", [0.001, 0.3, 0.8])
def test_truncated_iso_is_refused(tmp_path, style, fraction):
    iso = tmp_path / "cut.iso"
    raw = base_iso_bytes(style)
    iso.write_bytes(raw[: int(len(raw) * fraction)])
    message = build_error(iso, tmp_path / "out.iso")
    assert re.search("cut short|not an ISO|damaged|refers to", message), message
    assert [path.name for path in tmp_path.iterdir()] == ["cut.iso"]


NON_ISO_FILES = [
    (b"", "is empty"),
    (b"\x1f\x8b" + bytes(90_000), "gzip archive: unpack it"),
    (b"QFI\xfb" + bytes(90_000), "qcow2 disk image"),
    (b"<!DOCTYPE html>" + bytes(90_000), "a web page"),
    (b"hello", "is not an ISO image"),
    (bytes(200_000), "is not an ISO image"),
    (
        bytes(32768) + b"\x01CD001\x01" + bytes(90_000),
        "cannot be read|cut short|damaged|not an ISO",
    ),
    (random.Random(7).randbytes(300_000), "is not an ISO image"),
]


@pytest.mark.parametrize(("content", "reason"), NON_ISO_FILES)
def test_non_iso_file_is_refused_with_its_detected_type(tmp_path, content, reason):
    iso = tmp_path / "x.iso"
    iso.write_bytes(content)
    assert re.search(reason, build_error(iso, tmp_path / "out.iso"))
    with pytest.raises(MediaError, match=reason):
        inspect_iso(iso)


def make_iso(tmp_path, folders, *options):
    """Create an ISO that is no installer, with these folders and xorrisofs options."""
    tree = tmp_path / "tree"
    for folder in folders:
        (tree / folder).mkdir(parents=True)
    (tree / "boot.bin").write_bytes(bytes(4096))
    (tree / "efi.img").write_bytes(bytes(8192))
    iso = tmp_path / "foreign.iso"
    argv = ["xorrisofs", "-quiet", "-o", iso, "-R", "-V", "X", *options, tree]
    subprocess.run(argv, check=True, capture_output=True)
    return iso


BIOS_OPTIONS = ("-b", "boot.bin", "-no-emul-boot", "-boot-load-size", "4")
UEFI_OPTIONS = ("-eltorito-alt-boot", "-e", "efi.img", "-no-emul-boot")


@pytest.mark.parametrize(
    ("folders", "options", "reason"),
    [
        (("docs",), (), "no El Torito boot record"),
        (("docs",), BIOS_OPTIONS, "no boot entry for UEFI"),
        (
            ("install.amd", ".disk"),
            (*BIOS_OPTIONS, *UEFI_OPTIONS),
            "Debian's installer, which is not remastered",
        ),
        (("casper",), (*BIOS_OPTIONS, *UEFI_OPTIONS), "Ubuntu medium: not laid out"),
        (("docs",), (*BIOS_OPTIONS, *UEFI_OPTIONS), "not a FAT volume"),
    ],
)
def test_unsupported_iso_is_refused_and_inspect_gives_same_reason(
    tmp_path, folders, options, reason
):
    iso = make_iso(tmp_path, folders, *options)
    assert reason in build_error(iso, tmp_path / "out.iso")
    report = inspect_iso(iso)
    assert report.layout is None
    assert reason in report.layout_reason


@pytest.mark.parametrize(
    ("folder", "options", "has_hint"),
    [
        ("docs", (), True),
        ("docs", BIOS_OPTIONS, True),
        ("docs", (*BIOS_OPTIONS, *UEFI_OPTIONS), True),
        ("casper", (*BIOS_OPTIONS, *UEFI_OPTIONS), False),  # Ubuntu reads no OEMDRV volume
    ],
)
def test_an_unknown_layout_points_to_oemdrv(tmp_path, folder, options, has_hint):
    with pytest.raises(MediaError) as caught:
        build_iso(make_iso(tmp_path, (folder,), *options), tmp_path / "out.iso", PLAN)
    assert ("b2ct oemdrv" in caught.value.hint) == has_hint


def test_symlink_loops_are_kept_and_never_followed(tmp_path):
    base = tmp_path / "base.iso"
    shutil.copyfile(cached_base("el9"), base)
    for name, target in (("a", "b"), ("b", "a"), ("self", "self"), ("up", "..")):
        (tmp_path / name).symlink_to(target)
    argv = ["xorriso", "-dev", base, "-boot_image", "any", "replay"]
    for name in ("a", "b", "self", "up"):
        argv += ["-map", tmp_path / name, f"/loops/{name}"]
    subprocess.run([*argv, "-commit"], check=True, capture_output=True)
    result = build_iso(base, tmp_path / "out.iso", PLAN)
    with Image(result.out) as image:
        volume = read_volume(image)
    expected = {"/loops/a": "b", "/loops/b": "a", "/loops/self": "self", "/loops/up": ".."}
    assert volume.symlinks == expected
    assert verify_against_base(result.out, base).is_sound


def directory_record(style, name):
    """Return the offset of the root folder's record for ``name``, and the root folder.

    In an ISO 9660 directory record, the name starts at byte 33.
    """
    with Image(cached_base(style)) as image:
        root = read_volume(image).folders["/"]
    return base_iso_bytes(style).index(name, root.offset) - 33, root


@pytest.mark.parametrize("style", ["el9", "el10"])
def test_directory_loop_fails_build_without_hanging(tmp_path, style):
    """Point the folder /images back at the root; bytes 2 to 9 of its record hold its block."""
    raw = bytearray(base_iso_bytes(style))
    record, root = directory_record(style, b"IMAGES")
    block = root.offset // BLOCK
    raw[record + 2 : record + 10] = block.to_bytes(4, "little") + block.to_bytes(4, "big")
    iso = tmp_path / "loop.iso"
    iso.write_bytes(raw)
    assert_no_crash_or_hang(lambda: build_iso(iso, tmp_path / "out.iso", PLAN))
    # The folder's files are lost, so this is no installer, however the reader handles the loop.
    assert not (tmp_path / "out.iso").exists()


def test_directory_that_overlaps_the_next_one_is_refused(tmp_path):
    message = build_error(endless_iso(tmp_path), tmp_path / "out.iso")
    assert "damaged: /EFI has two lengths" in message
    assert [path.name for path in tmp_path.iterdir()] == ["endless.iso"]


def test_file_name_with_nul_byte_is_refused(tmp_path):
    """Overwrite a letter of "images" in its Rock Ridge name (NM) entry."""
    raw = bytearray(base_iso_bytes("el9"))
    raw[raw.index(b"NM\x0b\x01\0images") + 7] = 0
    iso = tmp_path / "name.iso"
    iso.write_bytes(raw)
    assert r"a name in / is 'im\x00ges'" in build_error(iso, tmp_path / "out.iso")


def test_directory_claiming_4_gib_is_inspected_in_little_memory(tmp_path):
    """Bytes 10 to 17 of the record hold the size. Peak memory must grow by less than 200 MiB."""
    raw = bytearray(base_iso_bytes("el9"))
    record, _ = directory_record("el9", b"IMAGES")
    size = 0xFFFFF800
    raw[record + 10 : record + 18] = size.to_bytes(4, "little") + size.to_bytes(4, "big")
    iso = tmp_path / "huge.iso"
    iso.write_bytes(raw)
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    assert_no_crash_or_hang(lambda: inspect_iso(iso))
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 200 << 10


# Problems with the output file


@pytest.mark.parametrize("out_path", ["missing/out.iso", "file/out.iso", "folder"])
def test_unwritable_output_path_is_refused(tmp_path, out_path):
    (tmp_path / "file").write_text("x")
    (tmp_path / "folder").mkdir()
    assert "cannot write" in build_error(cached_base("el9"), tmp_path / out_path)
    assert (tmp_path / "file").read_text() == "x"


def test_output_in_read_only_folder_is_refused():
    assert "cannot write" in build_error(cached_base("el9"), Path("/proc/out.iso"))


def test_low_free_space_is_reported_before_build_starts(tmp_path, monkeypatch):
    real_stats = os.statvfs(tmp_path)

    def almost_full(path):
        fields = list(real_stats)
        fields[4] = 100  # f_bavail
        return os.statvfs_result(fields)

    monkeypatch.setattr("iso_builder.build.os.statvfs", almost_full)
    assert "MiB are needed" in build_error(cached_base("el9"), tmp_path / "out.iso")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("good_writes", [0, 40, 41, 42])
@pytest.mark.parametrize("media_check", [True, False])
def test_full_disk_during_build_keeps_old_output_and_leaves_no_files(
    tmp_path, monkeypatch, good_writes, media_check
):
    """Writes fail with ENOSPC after the first ``good_writes`` calls.

    Whichever write fails, the error must give the cause, and no temporary file may stay.
    """
    out = tmp_path / "out.iso"
    out.write_bytes(b"the one before")
    real_pwrite = os.pwrite
    count = 0

    def failing_pwrite(*arguments):
        nonlocal count
        count += 1
        if count > good_writes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return real_pwrite(*arguments)

    monkeypatch.setattr(copying.os, "pwrite", failing_pwrite)
    with pytest.raises(MediaError) as caught:
        build_iso(cached_base("el9"), out, PLAN, media_check=media_check)
    assert "No space left" in caught.value.message
    assert "free some space" in caught.value.hint
    monkeypatch.undo()
    assert out.read_bytes() == b"the one before"
    assert [path.name for path in tmp_path.iterdir()] == ["out.iso"]


def build_script(base, out, *, copy_delay_s=0.0):
    """Return a Python program that builds an ISO and prints the error message, if any."""
    return f"""
import sys, time
from pathlib import Path
from iso_builder import sparse
from iso_builder.build import build_iso
from iso_builder.errors import MediaError
from tests.support.media.iso_fixtures import PLAN
copy = sparse.copy_range
def slow(*arguments):
    time.sleep({copy_delay_s})
    return copy(*arguments)
sparse.copy_range = slow
print("begin", flush=True)
try:
    build_iso(Path({str(base)!r}), Path({str(out)!r}), PLAN)
except MediaError as error:
    print(error.message)
    sys.exit(2)
"""


def test_file_size_limit_fails_build_cleanly(tmp_path):
    def limit():
        resource.setrlimit(resource.RLIMIT_FSIZE, (5 << 20, 5 << 20))

    result = subprocess.run(
        [sys.executable, "-c", build_script(cached_base("el9"), tmp_path / "out.iso")],
        cwd=ROOT,
        preexec_fn=limit,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 2, result.stderr
    assert "cannot write" in result.stdout
    assert list(tmp_path.iterdir()) == []


def build_and_kill(tmp_path, style, delay):
    """Kill a build in a subprocess after ``delay`` seconds; return base and output paths."""
    base = cached_base(style)
    out = tmp_path / "out.iso"
    program = build_script(base, out, copy_delay_s=0.01)
    with subprocess.Popen(
        [sys.executable, "-c", program], cwd=ROOT, stdout=subprocess.PIPE, start_new_session=True
    ) as process:
        process.stdout.readline()
        time.sleep(delay)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    if out.exists():  # an output that exists must be complete
        subprocess.run(["checkisomd5", out], check=True, capture_output=True)
    return base, out


def assert_next_run_is_clean(tmp_path, base, out):
    """Build again; assert a valid ISO, and that no temporary file of an earlier build is left."""
    build_iso(base, out, PLAN)
    subprocess.run(["checkisomd5", out], check=True, capture_output=True)
    assert [path.name for path in tmp_path.iterdir()] == ["out.iso"]


@pytest.mark.parametrize("delay", [0.0, 0.15, 0.3])
def test_next_build_removes_temp_files_of_killed_build(tmp_path, delay):
    base, out = build_and_kill(tmp_path, "el9", delay)
    assert_next_run_is_clean(tmp_path, base, out)


@pytest.mark.slow
@pytest.mark.parametrize("style", LAYOUTS)
def test_builds_killed_at_random_times_leave_no_partial_output(tmp_path, style):
    rng = random.Random(style)
    for _ in range(25):
        base, out = build_and_kill(tmp_path, style, rng.uniform(0, 0.6))
        out.unlink(missing_ok=True)
    assert_next_run_is_clean(tmp_path, base, out)
