"""Tests of fetching Debian's netboot installer package through apt.

Most tests use a small signed archive. The slow test uses the real Debian archive.
"""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.downloads import netboot
from b2ct.downloads.catalogue import NetbootEntry, load_catalogue
from b2ct.downloads.manage import verify_record
from b2ct.downloads.netboot import archive_address, fetch_netboot
from b2ct.downloads.resolve import resolve_base
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from tests.support.doubles.web_server import WebServer
from tests.support.keys import Key, KeyMaker

pytestmark = pytest.mark.integration

PACKAGE = "debian-installer-13-netboot-amd64"
INSTALLER_FOLDER = "usr/lib/debian-installer/images/13/amd64/text/debian-installer/amd64"
INSTALLER_FILES = ("linux", "initrd.gz", "bootnetx64.efi", "grubx64.efi", "grub/grub.cfg")


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def build_package(folder: Path, version: str, files: tuple[str, ...] = INSTALLER_FILES) -> bytes:
    """Build the package as Debian lays it out, with a script that must never run."""
    tree = folder / f"tree-{version}"
    for name in files:
        path = tree / INSTALLER_FOLDER / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{name} of {version}")
    (tree / INSTALLER_FOLDER / "ldlinux.c32").symlink_to("/etc/passwd")
    control = tree / "DEBIAN"
    control.mkdir()
    (control / "control").write_text(
        f"Package: {PACKAGE}\nVersion: {version}\nArchitecture: all\n"
        "Maintainer: X <x@example.org>\nDescription: x\n"
    )
    (control / "postinst").write_text(f"#!/bin/sh\ntouch {folder}/script-ran\n")
    (control / "postinst").chmod(0o755)
    subprocess.run(
        ["dpkg-deb", "--root-owner-group", "-Znone", "-b", tree, folder / "p.deb"],
        check=True,
        capture_output=True,
    )
    return (folder / "p.deb").read_bytes()


@dataclass
class FakeAptArchive:
    web: WebServer
    maker: KeyMaker
    folder: Path

    @property
    def url(self) -> str:
        return self.web.url + "/debian"

    def publish(
        self, version: str, key: Key | None, files: tuple[str, ...] = INSTALLER_FILES
    ) -> bytes:
        """Publish the package in a suite signed by ``key``, or not signed at all."""
        package = build_package(self.folder, version, files)
        packages = (
            f"Package: {PACKAGE}\nVersion: {version}\nArchitecture: all\n"
            f"Maintainer: X <x@example.org>\nFilename: pool/p_{version}.deb\n"
            f"Size: {len(package)}\nSHA256: {sha256(package)}\nDescription: x\n"
        ).encode()
        release = (
            "Origin: Debian\nSuite: stable\nCodename: trixie\nArchitectures: amd64\n"
            "Components: main\nDate: Thu, 02 Jan 2025 00:00:00 UTC\nSHA256:\n"
            f" {sha256(packages)} {len(packages)} main/binary-amd64/Packages\n"
        ).encode()
        suite = "/debian/dists/trixie/"
        self.web.files.clear()
        if key is None:
            self.web.put(suite + "Release", release)
        else:
            self.web.put(suite + "InRelease", self.maker.clearsign(key, release))
        self.web.put(suite + "main/binary-amd64/Packages", packages)
        self.web.put(f"/debian/pool/p_{version}.deb", package)
        return package


@pytest.fixture
def archive(
    web: WebServer,
    key_maker: KeyMaker,
    vendor_key: Key,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[FakeAptArchive]:
    """Provide an apt archive whose signing key replaces Debian's keyring."""
    # Not below tmp_path: apt's sandbox user must be able to read the keyring.
    with tempfile.TemporaryDirectory(prefix="b2ct-keyring-", dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        keyring = Path(folder) / "archive.gpg"
        keyring.write_bytes(key_maker.gpg("--export", vendor_key.fingerprint))
        monkeypatch.setattr(netboot, "_KEYRING", keyring)
        yield FakeAptArchive(web, key_maker, tmp_path)


@pytest.fixture
def entry() -> NetbootEntry:
    netboot_entry = load_catalogue().get("debian-13-netboot")
    assert isinstance(netboot_entry, NetbootEntry)
    return netboot_entry


def test_installer_from_signed_archive_is_unpacked_cached_and_refreshed(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, vendor_key: Key
) -> None:
    """``fresh`` is true if the call has downloaded the package.

    Unpacking must not keep the package's symlink to /etc/passwd, or run its postinst script.
    """
    package = archive.publish("1.0", vendor_key)
    result = fetch_netboot(entry, store, mirror=archive.url)
    assert result.fresh
    assert (result.record.sha256, result.record.size) == (sha256(package), len(package))
    base = resolve_base("debian-13-netboot")
    assert base.netboot is not None
    assert base.netboot.initrd == base.path / "initrd.gz"
    assert base.netboot.kernel.read_text() == "linux of 1.0"
    assert base.netboot.shim.read_text() == "bootnetx64.efi of 1.0"
    assert base.netboot.grub.is_file()
    assert (base.path / "grub/grub.cfg").is_file()
    assert base.name == f"{PACKAGE} 1.0"
    assert not (base.path / "ldlinux.c32").is_symlink()
    assert not (archive.folder / "script-ran").exists()
    request_count = len(archive.web.asked)
    assert not fetch_netboot(entry, store, mirror=archive.url).fresh
    assert len(archive.web.asked) == request_count, "what is here and verified needs no network"
    assert not fetch_netboot(entry, store, mirror=archive.url, refresh=True).fresh
    archive.publish("1.1", vendor_key)
    assert fetch_netboot(entry, store, mirror=archive.url, refresh=True).fresh
    assert resolve_base("debian-13-netboot").name == f"{PACKAGE} 1.1"


def test_downgrade_of_installer_package_needs_accept_older(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, vendor_key: Key
) -> None:
    archive.publish("1.10", vendor_key)
    fetch_netboot(entry, store, mirror=archive.url)
    archive.publish("1.9", vendor_key)
    with pytest.raises(B2ctError, match=r"has \S+ 1\.9, but \S+ 1\.10 was already verified"):
        fetch_netboot(entry, store, mirror=archive.url, refresh=True)
    assert resolve_base("debian-13-netboot").name == f"{PACKAGE} 1.10"
    result = fetch_netboot(entry, store, mirror=archive.url, refresh=True, accept_older=True)
    assert result.record.vendor_name == f"{PACKAGE} 1.9"


def assert_refused(archive: FakeAptArchive, entry: NetbootEntry, store: Store, message: str) -> str:
    """Assert that the fetch fails with ``message`` and stores nothing; return the error text."""
    with pytest.raises(B2ctError) as caught:
        fetch_netboot(entry, store, mirror=archive.url)
    assert message in caught.value.message, caught.value.message
    assert store.records() == ()
    assert not list(store.root.rglob("linux"))
    return caught.value.message


def test_suite_signed_by_unknown_key_is_refused(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, stranger_key: Key
) -> None:
    archive.publish("1.0", stranger_key)
    message = assert_refused(
        archive, entry, store, f"apt cannot read Debian trixie from {archive.url}"
    )
    assert "NO_PUBKEY" in message


def test_unsigned_suite_is_refused(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This holds even if the workstation's apt allows unsigned repositories."""
    insecure_conf = archive.folder / "loose.conf"
    insecure_conf.write_text('Acquire::AllowInsecureRepositories "true";\n')
    monkeypatch.setenv("APT_CONFIG", str(insecure_conf))
    archive.publish("1.0", None)
    assert_refused(archive, entry, store, "is not signed")


def test_tampered_package_is_refused(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, vendor_key: Key
) -> None:
    archive.publish("1.0", vendor_key)
    file = archive.web.files["/debian/pool/p_1.0.deb"]
    file.body = file.body[:-1] + bytes([file.body[-1] ^ 1])
    assert_refused(archive, entry, store, f"apt cannot get {PACKAGE}")


def test_package_without_installer_kernel_is_refused(
    archive: FakeAptArchive, entry: NetbootEntry, store: Store, vendor_key: Key
) -> None:
    archive.publish("1.0", vendor_key, INSTALLER_FILES[1:])
    assert_refused(archive, entry, store, f"has no {INSTALLER_FOLDER}/linux")


def test_missing_package_archive_keyring_or_apt_is_reported(
    archive: FakeAptArchive,
    entry: NetbootEntry,
    store: Store,
    vendor_key: Key,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    archive.publish("1.0", vendor_key)
    missing_package = entry.model_copy(update={"package": "no-such-package"})
    assert_refused(
        archive, missing_package, store, "apt finds no package no-such-package of Debian trixie"
    )
    archive.web.files.clear()
    assert_refused(archive, entry, store, "apt cannot read Debian trixie")
    monkeypatch.setattr(netboot, "_KEYRING", Path("/nonexistent/keyring.gpg"))
    assert_refused(
        archive, entry, store, "Debian's archive keys are not installed (/nonexistent/keyring.gpg)"
    )
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(B2ctError, match="the program apt-get is missing"):
        archive_address(entry, None)


def test_workstations_apt_hooks_are_not_run(
    archive: FakeAptArchive,
    entry: NetbootEntry,
    store: Store,
    vendor_key: Key,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    hook_conf = archive.folder / "hook.conf"
    marker_file = archive.folder / "hook-ran"
    hook_conf.write_text(
        f'APT::Update::Pre-Invoke {{ "touch {marker_file}"; }};\n'
        f'APT::Update::Post-Invoke {{ "touch {marker_file}"; }};\n'
        f'APT::Update::Post-Invoke-Success {{ "touch {marker_file}"; }};\n'
    )
    monkeypatch.setenv("APT_CONFIG", str(hook_conf))
    archive.publish("1.0", vendor_key)
    assert fetch_netboot(entry, store, mirror=archive.url).fresh
    assert not marker_file.exists()


@pytest.mark.parametrize(
    ("sources", "address"),
    [
        ("deb http://a.example/debian trixie main\n", "http://a.example/debian/"),
        (
            "deb http://b.example/debian bookworm main\n"
            "deb http://c.example/debian trixie main contrib\n",
            "http://c.example/debian/",
        ),
        (
            "Types: deb\nURIs: http://d.example/debian\nSuites: bookworm bookworm-updates\n"
            "Components: main\n",
            "http://d.example/debian/",
        ),
        ("deb http://e.example/debian-security bookworm-security main\n", None),
        ("deb http://f.example/ubuntu noble main\n", None),
        ("", None),
    ],
)
def test_workstations_debian_mirror_is_used_unless_overridden(
    entry: NetbootEntry,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    sources: str,
    address: str | None,
) -> None:
    """``address`` is None if the apt sources have no Debian mirror, so deb.debian.org is used."""
    for folder in ("lists/partial", "parts"):
        (tmp_path / folder).mkdir(parents=True)
    name = "a.sources" if sources.startswith("Types") else "a.list"
    (tmp_path / "parts" / name).write_text(sources)
    config = tmp_path / "apt.conf"
    config.write_text(
        f'Dir::Etc::sourcelist "/dev/null";\nDir::Etc::sourceparts "{tmp_path}/parts";\n'
        f'Dir::State::lists "{tmp_path}/lists";\n'
    )
    monkeypatch.setenv("APT_CONFIG", str(config))
    assert archive_address(entry, None) == (address or "https://deb.debian.org/debian")
    assert archive_address(entry, "http://mine/debian") == "http://mine/debian"


def apt_state() -> list[tuple[str, int, int]]:
    """Return the path, mtime and size of each system file that an apt run could change."""
    return [
        (str(path), path.stat().st_mtime_ns, path.stat().st_size)
        for root in ("/var/lib/apt", "/var/cache/apt", "/etc/apt", "/var/lib/dpkg/status")
        for path in [Path(root), *sorted(Path(root).rglob("*"))]
        if os.access(path, os.R_OK) and not path.name.startswith("lock")
    ]


@pytest.mark.slow
@pytest.mark.parametrize("release", ["12", "13"])
def test_real_debian_installer_is_fetched_without_changing_system_apt(
    release: str, store: Store
) -> None:
    """This needs the Debian mirror that the workstation's apt sources name."""
    entry = load_catalogue().get(f"debian-{release}-netboot")
    assert isinstance(entry, NetbootEntry)
    state_before = apt_state()
    progress_reports: list[tuple[str, int, int]] = []
    result = fetch_netboot(entry, store, progress=lambda *step: progress_reports.append(step))
    assert apt_state() == state_before
    assert any(0 < done <= total for task, done, total in progress_reports if "downloading" in task)
    base = resolve_base(entry.id)
    files = base.netboot
    assert files is not None
    # Magic numbers: "HdrS" at 0x202 for the Linux boot protocol, then gzip and PE.
    assert files.kernel.read_bytes()[0x202:0x206] == b"HdrS"
    assert files.initrd.read_bytes()[:2] == b"\x1f\x8b"
    for efi in (files.shim, files.grub):
        assert efi.read_bytes()[:2] == b"MZ"
    assert (base.path / "grub/grub.cfg").is_file()
    assert (base.path / "grub/font.pf2").is_file()
    assert json.loads(json.dumps(base.verified_by)).startswith("apt: Debian's signature")
    verify_record(result.record, load_catalogue(), store)
    assert not fetch_netboot(entry, store).fresh
