"""System images: their contents, when they are rebuilt, and the errors of a failed build."""

from __future__ import annotations

import dataclasses
import json
import os
import shutil
import subprocess
import sys
import zlib
from collections import namedtuple
from datetime import timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image import build as building
from b2ct.image.age import age_notes
from b2ct.image.archive import AptArchive, read_archive
from b2ct.image.build import build_image, ensure_image, find_stored_image
from b2ct.image.recipe import PROGRAMS, Recipe, site_recipes
from b2ct.image.store import stored_images
from b2ct.image.vulnerabilities import REPORT_FILE, summary, write_report
from b2ct.load import load_site
from b2ct.model import RELEASES, Release, ReleaseId, Role
from iso_builder.progress import silent
from tests.support.doubles.web_server import serve
from tests.support.media.node_images import TODAY, TOMORROW, install_fake_mmdebstrap

pytestmark = pytest.mark.integration

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
DEBIAN = RELEASES[ReleaseId.DEBIAN_13]
RECIPE = Recipe(DEBIAN, "it_IT.UTF-8", ("it", "", ""), ("lvm2", "sudo"), ("qemu-utils",))
#: Replaces mmdebstrap, which needs Debian's archive and takes minutes. It accepts the same
#: arguments, and writes a system of one file plus the files that the hooks copy out.
FAKE_MMDEBSTRAP = r"""#!/bin/sh
set -eu
echo "I: running apt-get update..." >&2
sources=$(cat)
for argument; do
    case $argument in --customize-hook=copy-out*) out=${argument#*\"} ; out=${out%\"} ;; esac
done
mkdir "$out/b2ct" "$TMPDIR/root"
for name in vmlinuz initrd.img shimx64.efi grubx64.efi; do echo "$name" >"$out/b2ct/$name"; done
printf 'lvm2 2.03\nsudo 1.9\n' >"$out/b2ct/packages"
echo 123456 >"$out/b2ct/unpacked"
echo "$sources" >"$TMPDIR/root/file"
printf 'Package: sudo\nStatus: install ok installed\nVersion: 1.9\n' >"$out/status"
tar -C "$TMPDIR/root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 -c .
"""


@pytest.fixture(autouse=True)
def fake_bin_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install the fake build programs, and return their folder."""
    return install_fake_mmdebstrap(tmp_path, monkeypatch, FAKE_MMDEBSTRAP)


def test_recipe_has_base_packages_and_separate_hypervisor_packages(tmp_path: Path) -> None:
    example = load_site(EXAMPLE)
    (recipe,) = site_recipes(example, ReleaseId.DEBIAN_13)
    assert {"linux-image-amd64", "openssh-server", "lvm2", "intel-microcode"} <= set(
        recipe.packages
    )
    assert "libvirt-daemon-system" in recipe.hypervisor
    assert not set(recipe.hypervisor) & set(recipe.packages)


def test_recipe_for_enterprise_linux_is_refused() -> None:
    example = load_site(EXAMPLE)
    with pytest.raises(B2ctError, match="images of AlmaLinux 9 are not built, but captured"):
        site_recipes(example, ReleaseId.ALMALINUX_9)


def test_build_is_reproducible_and_newer_archive_replaces_image() -> None:
    """``TODAY`` and ``TOMORROW`` are two states of Debian's package archive."""
    first = build_image(RECIPE, TODAY, silent)
    assert find_stored_image(RECIPE, TODAY) == first
    assert first.manifest.packages == {"lvm2": "2.03", "sudo": "1.9"}
    assert first.manifest.unpacked == 123456
    assert "installed: sudo" in (first.folder / REPORT_FILE).read_text()
    assert REPORT_FILE in first.manifest.files, "it is published with the image"
    shutil.rmtree(first.folder)
    rebuilt = build_image(RECIPE, TODAY, silent)
    assert rebuilt == first
    assert find_stored_image(RECIPE, TOMORROW) is None
    newer = build_image(RECIPE, TOMORROW, silent)
    assert newer.sha256 != first.sha256
    # The newer image replaces the older one; the image of another recipe is kept beside it.
    assert stored_images() == (newer,)
    other_recipe_image = build_image(
        Recipe(DEBIAN, "de_DE.UTF-8", ("de", "nodeadkeys", ""), ("sudo",), ()), TODAY, silent
    )
    assert stored_images() == (newer, other_recipe_image)


def test_known_vulnerabilities_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Use the real debsecan, and a small list in the format of Debian's security tracker."""
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    status = tmp_path / "status"
    status.write_text(
        "Package: libsudo0\nStatus: install ok installed\nSource: sudo (1.9-1)\nVersion: 1.9-1\n\n"
        "Package: lvm2\nStatus: install ok installed\nVersion: 2.03\n"
    )
    tracker_list = (
        "VERSION 1\nCVE-2026-0001,,a hole in sudo\nCVE-2026-0002,,an old hole\n\n"
        "sudo,0,SHRF,1.9-2,\nlvm2,1,SL F,2.01,\n\nsudo,libsudo0 sudo\nlvm2,lvm2\n\n"
    )
    with serve() as web:
        source = ("--source", f"{web.url}/")
        write_report(status, DEBIAN, tmp_path, *source)
        assert summary(tmp_path) == f"known vulnerabilities: not checked, see {REPORT_FILE}"
        web.put("/trixie", zlib.compress(tracker_list.encode()))
        write_report(status, DEBIAN, tmp_path, *source)
        assert (
            "CVE-2026-0001 (fixed, remotely exploitable, high urgency)"
            in (tmp_path / REPORT_FILE).read_text()
        )
        assert summary(tmp_path) == f"known vulnerabilities: 1, see {REPORT_FILE}"
        status.write_text("Package: lvm2\nStatus: install ok installed\nVersion: 2.03\n")
        write_report(status, DEBIAN, tmp_path, *source)
        assert summary(tmp_path) == f"known vulnerabilities: 0, see {REPORT_FILE}"


def test_existing_image_is_still_usable_after_adding_a_service() -> None:
    """`b2ct deploy` then downloads the service's packages; the next build includes them.

    Without an archive state, ``find_stored_image`` returns any usable image. With one (``TODAY``),
    it returns only an up-to-date image.
    """
    image = build_image(RECIPE, TODAY, silent)
    with_squid = dataclasses.replace(RECIPE, services=((Role.CACHE, ("squid",)),))
    assert find_stored_image(with_squid) == image
    assert find_stored_image(with_squid, TODAY) is None
    newer = build_image(with_squid, TODAY, silent)
    assert stored_images() == (newer,)


def test_image_built_by_concurrent_run_is_reused(monkeypatch: pytest.MonkeyPatch) -> None:
    """Both runs start without an image; the other run's site has an additional service."""
    concurrent_images = []

    def build_concurrently(release: Release) -> AptArchive:
        with_squid = dataclasses.replace(RECIPE, services=((Role.CACHE, ("squid",)),))
        concurrent_images.append(build_image(with_squid, TODAY, silent))
        return TODAY

    monkeypatch.setattr(building, "read_archive", build_concurrently)
    assert [ensure_image(RECIPE, silent)] == concurrent_images


@pytest.mark.main_path
def test_intact_image_is_not_rebuilt(fake_bin_dir: Path) -> None:
    """mmdebstrap is deleted, so a second build would fail.

    This also applies to a run that waited while another run built the image.
    """
    image = build_image(RECIPE, TODAY, silent)
    (fake_bin_dir / "mmdebstrap").unlink()
    assert build_image(RECIPE, TODAY, silent) == image


def test_a_changed_image_is_refused_and_built_again() -> None:
    image = build_image(RECIPE, TODAY, silent)
    image.check()
    with image.system.open("r+b") as file:
        file.seek(200)
        file.write(b"x")
    with pytest.raises(B2ctError, match="has changed since it was built") as caught:
        image.check()
    assert "b2ct image build" in caught.value.hint
    build_image(RECIPE, TODAY, silent).check()


def test_failed_build_reports_cause_and_leaves_no_files(fake_bin_dir: Path, tmp_path: Path) -> None:
    (fake_bin_dir / "mmdebstrap").write_text(
        "#!/bin/sh\ncat >/dev/null\necho 'I: x' >&2\n"
        "echo 'E: Unable to locate package tmuxx' >&2\nexit 25\n"
    )
    with pytest.raises(B2ctError, match="Unable to locate package tmuxx") as caught:
        build_image(RECIPE, TODAY, silent)
    assert "install.packages" in caught.value.hint
    assert [path.name for path in (tmp_path / "store/images").iterdir()] == [".lock"]


def test_missing_programs_are_named_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(PROGRAMS, "no-such-program", "its-package")
    monkeypatch.setitem(PROGRAMS, "nor-this", "another")
    with pytest.raises(B2ctError, match="needs no-such-program, nor-this") as caught:
        build_image(RECIPE, TODAY, silent)
    assert caught.value.hint == "install what is missing: apt install its-package another"


def test_build_hook_cannot_write_to_workstation(fake_bin_dir: Path, tmp_path: Path) -> None:
    """Build hooks run as root, so they must not reach the workstation's own files."""
    outside_file = tmp_path / "precious"
    outside_file.write_text("of this machine")
    mmdebstrap = fake_bin_dir / "mmdebstrap"
    mmdebstrap.write_text(
        FAKE_MMDEBSTRAP.replace("sources=$(cat)", f"sources=$(cat); echo x >{outside_file}")
    )
    with pytest.raises(B2ctError, match="could not be built"):
        build_image(RECIPE, TODAY, silent)
    assert outside_file.read_text() == "of this machine"


def test_low_free_space_is_reported_before_build_starts(monkeypatch: pytest.MonkeyPatch) -> None:
    usage = namedtuple("usage", "total used free")
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage(9, 9, 5 << 20))
    with pytest.raises(B2ctError, match="and 5 MiB are free") as caught:
        build_image(RECIPE, TODAY, silent)
    assert "TMPDIR" in caught.value.hint


def test_build_stopped_by_sigterm_removes_its_temp_folder(tmp_path: Path) -> None:
    """The folder must not stay, because an unpacked system has several hundred megabytes."""
    program = """if True:
        import os, pathlib, signal, sys, time
        from b2ct.image.bootstrap import build_directory
        with build_directory(pathlib.Path(sys.argv[1])) as place:
            print(len(list(place.iterdir())), flush=True)
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(600)
    """
    argv = [sys.executable, "-c", program, str(RECIPE.hooks)]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)
    assert (result.stdout, "KeyboardInterrupt" in result.stderr) == ("1\n", True), result.stderr
    assert list(tmp_path.glob("b2ct-image-*")) == []


def test_mirror_without_the_release_is_reported() -> None:
    with serve() as web, pytest.raises(B2ctError, match="has no usable trixie") as caught:
        read_archive(DEBIAN, f"{web.url}/debian")
    assert "b2ct image build SITE --mirror URL" in caught.value.hint


def test_image_list_shows_stored_images() -> None:
    empty = CliRunner().invoke(main, ["image", "list"])
    assert (empty.exit_code, empty.output.count("\n")) == (0, 1)
    image = build_image(RECIPE, TODAY, silent)
    output = CliRunner().invoke(main, ["image", "list"]).output
    assert output.startswith("Debian 13 of 2026-01-02: ")
    assert image.sha256 in output
    (listed,) = json.loads(CliRunner().invoke(main, ["image", "list", "--json"]).stdout)
    assert listed["packages"] == {"lvm2": "2.03", "sudo": "1.9"}


def test_check_warns_of_image_older_than_30_days(tmp_path: Path) -> None:
    site = load_site(EXAMPLE)
    (recipe,) = site_recipes(site, ReleaseId.DEBIAN_13)
    assert age_notes(site) == ()
    image = build_image(recipe, TODAY, silent)
    assert age_notes(site, TODAY.date + timedelta(days=30)) == ()
    (note,) = age_notes(site, TODAY.date + timedelta(days=31))
    assert (note.file, "lacks 31 days" in note.message) == (str(image.folder), True)
    output = CliRunner().invoke(main, ["check", str(EXAMPLE)]).output
    assert "b2ct image build SITE --release debian-13" in output
