"""Test worker VM images: their contents, their disk layout, and which image a site uses."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive, ThirdPartyRepo
from b2ct.image.local import local_files
from b2ct.image.workers import cvmfs
from b2ct.image.workers import debian as worker
from b2ct.image.workers.debian import worker_image, worker_recipe
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Release, Site
from b2ct.opennebula.workers.software import DIRAC_SETTINGS
from iso_builder.image import Image
from iso_builder.partitions import read_mbr
from tests.support.keys import Key
from tests.support.media.node_images import TODAY, TOMORROW, install_fake_mmdebstrap
from tests.support.media.worker_images import EXAMPLE, write_example_site

pytestmark = pytest.mark.integration

#: Replaces mmdebstrap: writes a system with the files that pack.sh extracts from it.
FAKE_MMDEBSTRAP = r"""#!/bin/sh
set -eu
sources=$(cat)
for argument; do
    case $argument in --customize-hook=copy-out*) out=${argument#*\"} ; out=${out%\"} ;; esac
done
mkdir "$out/b2ct"
printf 'cloud-init 25.1\n' >"$out/b2ct/packages"
root=$TMPDIR/root
mkdir -p "$root/boot/grub" "$root/boot/b2ct-efi/EFI/BOOT" "$root/etc"
head -c 512 /dev/zero | tr '\0' B >"$root/boot/grub/boot.img"
head -c 40000 /dev/zero | tr '\0' C >"$root/boot/grub/core.img"
echo loader >"$root/boot/b2ct-efi/EFI/BOOT/BOOTX64.EFI"
echo "$sources" >"$root/etc/sources"
tar -C "$root" -c .
"""


@pytest.fixture(autouse=True)
def fake_bin_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Set up a separate store, a fake mmdebstrap and a fixed state of Debian's archive."""
    monkeypatch.setattr(worker, "read_archive", lambda *_: TODAY)
    return install_fake_mmdebstrap(tmp_path, monkeypatch, FAKE_MMDEBSTRAP)


def unreachable_cvmfs_repo(site: Site, release: Release) -> tuple[ThirdPartyRepo, bytes]:
    raise B2ctError("cannot get the packages")


def fake_cvmfs_repo(site: Site, release: Release) -> tuple[ThirdPartyRepo, bytes]:
    return ThirdPartyRepo(
        "cernvm", "https://mirror.example.org/apt", f"{release.suite}-prod", b"key"
    ), b""


def build_worker_image(folder: Path, *options: str) -> Result:
    return CliRunner().invoke(main, ["image", "build", str(folder), "--worker", *options])


def shell_variable(text: str, variable: str) -> str:
    """Return a variable's value after a shell has read the settings, as CVMFS does."""
    command = ["sh", "-c", f"{text}\necho ${variable}"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def test_workers_use_the_caches_of_the_site() -> None:
    """CVMFS uses the site's Squid, and a local cache of half the disk, at most 20 GiB."""
    lines = worker_recipe(load_site(EXAMPLE)).settings()["/etc/cvmfs/default.local"]
    text = "\n".join(lines)
    assert shell_variable(text, "CVMFS_HTTP_PROXY") == "http://10.20.0.31:3128;DIRECT"
    assert "belle.cern.ch" in shell_variable(text, "CVMFS_REPOSITORIES").split(",")
    half_disk_mib = (shutil.disk_usage("/").total >> 20) // 2
    assert abs(int(shell_variable(text, "CVMFS_QUOTA_LIMIT")) - min(half_disk_mib, 20480)) < 2


@pytest.mark.parametrize("domain", ["cern.ch", "kek.jp", "egi.eu", "opensciencegrid.org"])
def test_cvmfs_domain_settings_override_dirac_user_data(domain: str) -> None:
    """DIRAC's user data sets its own CVMFS options, but the image's domain files must win.

    The files are read in the client's order. A backup proxy from the config repository moves into
    the proxy list, before DIRECT.
    """
    files = worker_recipe(load_site(EXAMPLE)).settings()
    general_settings = "\n".join((*files["/etc/cvmfs/default.d/90-b2ct.conf"], DIRAC_SETTINGS))
    domain_settings = "\n".join(files[f"/etc/cvmfs/domain.d/{domain}.local"])
    text = f"{general_settings}\n{domain_settings}"
    assert shell_variable(text, "CVMFS_HTTP_PROXY") == "http://10.20.0.31:3128;DIRECT"
    assert shell_variable(text, "CVMFS_CACHE_BASE") == "/var/lib/cvmfs"
    assert shell_variable(text, "CVMFS_USE_CDN") == "no"
    assert int(shell_variable(text, "CVMFS_QUOTA_LIMIT")) > 0
    text = f"{general_settings}\nCVMFS_FALLBACK_PROXY=http://b:3126\n{domain_settings}"
    assert shell_variable(text, "CVMFS_HTTP_PROXY") == "http://10.20.0.31:3128;http://b:3126;DIRECT"
    assert shell_variable(text, "CVMFS_FALLBACK_PROXY") == ""


def test_worker_image_has_etc_hosts_with_localhost() -> None:
    assert "127.0.0.1 localhost" in worker_recipe(load_site(EXAMPLE)).settings()["/etc/hosts"]


def test_custom_cvmfs_domain_gets_its_server_and_public_key(tmp_path: Path) -> None:
    key = "-----BEGIN PUBLIC KEY-----\n        AAAA\n        -----END PUBLIC KEY-----\n"
    server = "http://s1.example.org/cvmfs/@fqrn@"
    text = f"""
cvmfs:
  repositories: [own.example.org]
  domains:
    example.org:
      servers: [{server}]
      keys:
      - |-
        {key}"""
    settings = worker_recipe(load_site(write_example_site(tmp_path, text))).settings()
    domain = "\n".join(settings["/etc/cvmfs/domain.d/example.org.local"])
    assert shell_variable(domain, "CVMFS_SERVER_URL") == server
    (file,) = shell_variable(domain, "CVMFS_PUBLIC_KEY").split(":")
    assert settings[file][1] == "AAAA"


@pytest.mark.main_path
def test_the_disk_has_a_boot_loader_and_the_system(tmp_path: Path, monkeypatch) -> None:
    """The fake system has GRUB's boot.img filled with B, and its core.img with C.

    The partition types are 0x0E for the EFI partition (FAT16), and 0x83 for Linux.
    """
    monkeypatch.setattr(cvmfs, "read_apt_repository", fake_cvmfs_repo)
    result = build_worker_image(EXAMPLE)
    assert (result.exit_code, result.stderr) == (0, ""), result.output
    assert result.output.startswith("Debian 13 for workers of 2026-01-02: ")
    image = worker_image(load_site(EXAMPLE))
    assert sorted(path.name for path in image.folder.iterdir()) == [
        "disk.qcow2",
        "manifest.json",
        "vulnerabilities.txt",
    ]
    image.check()

    raw = tmp_path / "disk.raw"
    subprocess.run(["qemu-img", "convert", "-O", "raw", image.system, raw], check=True)
    assert raw.stat().st_size == image.manifest.unpacked
    with raw.open("rb") as disk:
        first_mib = disk.read(1 << 20)
    assert first_mib[:440] == b"B" * 440
    assert first_mib[512:40512] == b"C" * 40000
    with Image(raw) as opened:
        table = read_mbr(opened)
    assert table is not None
    efi, root = table.partitions
    assert (efi.kind, root.kind, root.active) == (0x0E, 0x83, True)
    assert (root.start + root.sectors) * 512 == raw.stat().st_size, (
        "cloud-init could not enlarge it"
    )
    offset = efi.start * 512
    read_loader = ["mtype", "-i", f"{raw}@@{offset}", "::EFI/BOOT/BOOTX64.EFI"]
    assert subprocess.run(read_loader, capture_output=True, check=True).stdout == b"loader\n"
    root_device = f"{raw}?offset={root.start * 512}"
    read_sources = ["debugfs", "-R", "cat /etc/sources", root_device]
    sources = subprocess.run(read_sources, capture_output=True, check=True, text=True).stdout
    assert "https://mirror.example.org/apt trixie-prod main" in sources


@pytest.mark.slow
def test_image_is_built_without_cvmfs_if_its_repository_is_unreachable(monkeypatch) -> None:
    monkeypatch.setattr(cvmfs, "read_apt_repository", unreachable_cvmfs_repo)
    result = build_worker_image(EXAMPLE, "--json")
    assert result.exit_code == 0, result.output
    assert "note: the image has no CVMFS client: cannot get the packages" in result.stderr
    (listed,) = json.loads(result.stdout)
    assert "cvmfs" not in listed["settings"]["packages"]
    assert worker_image(load_site(EXAMPLE)).sha256 == listed["files"]["disk.qcow2"]

    # An image with the CVMFS client is preferred, even if it is older.
    monkeypatch.setattr(cvmfs, "read_apt_repository", fake_cvmfs_repo)
    assert build_worker_image(EXAMPLE).exit_code == 0
    monkeypatch.setattr(cvmfs, "read_apt_repository", unreachable_cvmfs_repo)
    monkeypatch.setattr(worker, "read_archive", lambda *_: TOMORROW)
    assert build_worker_image(EXAMPLE).exit_code == 0
    assert "cvmfs" in worker_image(load_site(EXAMPLE)).manifest.settings["packages"]


def test_build_fails_if_configured_cvmfs_mirror_is_unreachable(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(cvmfs, "read_apt_repository", unreachable_cvmfs_repo)
    result = build_worker_image(
        write_example_site(
            tmp_path, "\ncvmfs: {package_repository: 'https://mirror.example.org'}\n"
        )
    )
    assert (result.exit_code, "cannot get the packages" in result.output) == (2, True)
    assert not (tmp_path / "store/images").exists()


def test_worker_image_no_longer_matches_after_cvmfs_setting_changes(
    tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(cvmfs, "read_apt_repository", fake_cvmfs_repo)
    with pytest.raises(B2ctError, match="has no image for workers") as caught:
        worker_image(load_site(EXAMPLE))
    assert "b2ct image build SITE --worker" in caught.value.hint
    assert build_worker_image(EXAMPLE, "--release", "debian-12").exit_code == 0
    assert worker_image(load_site(EXAMPLE)).manifest.release == "debian-12"
    changed = load_site(write_example_site(tmp_path, "\ncvmfs: {quota: 5GiB}\n"))
    with pytest.raises(B2ctError, match="has no image for workers"):
        worker_image(changed)


def test_inventory_gets_file_and_checksum_of_built_worker_image(
    tmp_path: Path, monkeypatch
) -> None:
    """The role gets the same variables as for a distribution's cloud image."""
    monkeypatch.setattr(cvmfs, "read_apt_repository", fake_cvmfs_repo)
    text = (EXAMPLE / "site.yml").read_text()
    assert "\n  images:\n" in text
    folder = write_example_site(tmp_path)
    text = text.replace("\n  images:\n", "\n  images:\n    jobs: {cloud_image: worker}\n")
    (folder / "site.yml").write_text(text)
    loaded = load_site(folder)
    (image,) = (entry for entry in inventory_images(loaded) if entry["name"] == "jobs")
    assert "file" not in image
    assert build_worker_image(folder).exit_code == 0
    (image,) = (entry for entry in inventory_images(loaded) if entry["name"] == "jobs")
    built = worker_image(loaded)
    assert (image["file"], image["sha256"]) == (str(built.system), built.sha256)
    assert image["attributes"] == {"DEV_PREFIX": "vd"}


def inventory_images(loaded: Site) -> list[dict[str, Any]]:
    return inventory(loaded, local_files(loaded)).site_variables["opennebula_objects_images"]


def test_check_warns_of_an_old_image(monkeypatch) -> None:
    monkeypatch.setattr(cvmfs, "read_apt_repository", fake_cvmfs_repo)
    assert build_worker_image(EXAMPLE).exit_code == 0
    output = CliRunner().invoke(main, ["check", str(EXAMPLE)]).output
    assert "this image for workers lacks" in output
    assert "b2ct image build SITE --worker" in output


def test_cvmfs_repository_needs_key_with_configured_fingerprint(
    tmp_path, tls_web, vendor_key: Key, stranger_key
) -> None:
    """The key may be downloaded from a mirror, because only its fingerprint is trusted."""
    text = f"""
cvmfs:
  package_repository: {tls_web.url}/repo
  gpg_key: {tls_web.url}/key
  gpg_fingerprint: "{vendor_key.fingerprint}"
"""
    loaded = load_site(write_example_site(tmp_path, text))
    with pytest.raises(B2ctError, match="trixie-prod/InRelease is not there") as caught:
        cvmfs.read_apt_repository(loaded, worker.RELEASE)
    assert "correct cvmfs.package_repository" in caught.value.hint
    tls_web.put("/repo/apt/dists/trixie-prod/InRelease", b"signed")
    tls_web.put("/key", vendor_key.public)
    repository, in_release = cvmfs.read_apt_repository(loaded, worker.RELEASE)
    assert (repository.address, in_release) == (f"{tls_web.url}/repo/apt", b"signed")
    sources = AptArchive((), b"", TODAY.date, (repository,)).sources(tmp_path)
    assert f"[signed-by={tmp_path}/cernvm.gpg] {tls_web.url}/repo/apt trixie-prod main" in sources
    assert (tmp_path / "cernvm.gpg").read_bytes() == repository.keyring
    tls_web.put("/key", stranger_key.public)
    with pytest.raises(B2ctError, match="is expected"):
        cvmfs.read_apt_repository(loaded, worker.RELEASE)
