"""Tests of resolving ``--base`` to a verified medium, and of media that are no longer valid."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from b2ct.downloads.add import add_file
from b2ct.downloads.catalogue import BaseKind, load_catalogue
from b2ct.downloads.download import Client
from b2ct.downloads.fetch import fetch_file
from b2ct.downloads.manage import State, find_records, listing, remove, verify_record
from b2ct.downloads.proof import Overrides
from b2ct.downloads.resolve import resolve_base
from b2ct.downloads.store import Record, Store
from b2ct.errors import B2ctError
from tests.support.doubles.vendor import (
    ISO,
    ISO_NAME,
    SIGNED_ENTRY,
    VendorSite,
    bsd_checksums,
    sha256_hex,
)
from tests.support.keys import Key, KeyMaker


@pytest.fixture
def fetched_record(vendor_site: VendorSite, store: Store, client: Client) -> Record:
    """Fetch vendor-9 into the store, and provide its record."""
    entry = vendor_site.write(SIGNED_ENTRY).get_file("vendor-9")
    return fetch_file(entry, Overrides(), store, client).record


@pytest.fixture
def added_iso(tmp_path: Path, store: Store, client: Client) -> Path:
    """Register a local ISO by its SHA256, and provide its path."""
    path = tmp_path / "my.iso"
    path.write_bytes(ISO)
    add_file(path, None, Overrides(sha256=sha256_hex(ISO)), store, client)
    return path


@pytest.fixture
def hashed_paths(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Provide a list that logs each file whose SHA256 the store computes."""
    from b2ct.downloads import store as module

    paths: list[Path] = []
    original = module.sha256_of

    def logging_sha256_of(path: Path, *args: object) -> str:
        paths.append(path)
        return original(path, *args)  # type: ignore[arg-type]

    monkeypatch.setattr(module, "sha256_of", logging_sha256_of)
    return paths


def test_catalogue_id_resolves_to_stored_medium_without_rehashing(
    fetched_record: Record, hashed_paths: list[Path]
) -> None:
    base = resolve_base("vendor-9")
    assert (base.id, base.kind, base.netboot) == ("vendor-9", BaseKind.ISO, None)
    assert base.path == Path(fetched_record.path)
    assert (base.sha256, base.size, base.name) == (sha256_hex(ISO), len(ISO), ISO_NAME)
    assert base.verified_by == f"SHA256 and signature of {fetched_record.fingerprint}"
    assert hashed_paths == []


def test_added_iso_resolves_by_absolute_relative_or_symlinked_path(
    added_iso: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert resolve_base(str(added_iso)).verified_by == "SHA256 given by the admin"
    monkeypatch.chdir(added_iso.parent)
    assert resolve_base("my.iso").path == added_iso
    (added_iso.parent / "link.iso").symlink_to(added_iso)
    assert resolve_base("link.iso").path == added_iso


def test_medium_with_changed_mtime_is_rehashed_only_once(
    added_iso: Path, hashed_paths: list[Path]
) -> None:
    os.utime(added_iso, (1, 1))
    resolve_base(str(added_iso))
    resolve_base(str(added_iso))
    assert hashed_paths == [added_iso]


def test_a_replaced_medium_of_same_size_and_time_is_noticed(added_iso: Path) -> None:
    """Only the new inode shows that the file must be hashed again."""
    stat = added_iso.stat()
    replacement = added_iso.with_name("other")
    replacement.write_bytes(ISO[:-1] + b"X")
    os.utime(replacement, ns=(stat.st_atime_ns, stat.st_mtime_ns))
    replacement.replace(added_iso)
    with pytest.raises(B2ctError, match="has changed since it was verified: SHA256 is"):
        resolve_base(str(added_iso))


@pytest.mark.parametrize(
    ("ref", "message", "hint"),
    [
        ("almalinux-9", "almalinux-9 is not downloaded yet", "b2ct base fetch almalinux-9"),
        (
            "centos-stream-9",
            "is not downloaded yet",
            "b2ct base fetch centos-stream-9 --sha256 HEX",
        ),
        ("almalinux-90", "no base medium 'almalinux-90'", "did you mean almalinux-9?"),
        ("none.iso", "no base medium none.iso", "b2ct base list"),
        ("{tmp}/debian-13.1.0-amd64-netinst.iso", "was never verified", "--id debian-13"),
        ("{tmp}/any.img", "was never verified", "or --sha256 HEX to vouch for it"),
    ],
)
def test_unknown_or_unverified_base_is_refused_with_hint(
    tmp_path: Path, ref: str, message: str, hint: str
) -> None:
    (tmp_path / "debian-13.1.0-amd64-netinst.iso").write_bytes(b"1")
    (tmp_path / "any.img").write_bytes(b"1")
    with pytest.raises(B2ctError) as caught:
        resolve_base(ref.format(tmp=tmp_path))
    assert message in caught.value.message
    assert hint in caught.value.hint


def test_medium_is_refused_after_catalogue_names_another_key(
    fetched_record: Record, vendor_site: VendorSite, stranger_key: Key
) -> None:
    vendor_site.key = stranger_key
    vendor_site.write(SIGNED_ENTRY)
    with pytest.raises(B2ctError, match=f"the catalogue now names {stranger_key.fingerprint}"):
        resolve_base("vendor-9")


def test_medium_with_damaged_record_counts_as_not_downloaded(
    fetched_record: Record, store: Store
) -> None:
    for path in (store.root / "records").glob("*.json"):
        path.write_text('{"id": "vendor-9"}')
    with pytest.raises(B2ctError, match="is not downloaded yet"):
        resolve_base("vendor-9")


def test_verify_rehashes_even_if_size_mtime_and_inode_are_unchanged(
    fetched_record: Record, store: Store, hashed_paths: list[Path]
) -> None:
    path = Path(fetched_record.path)
    verify_record(fetched_record, load_catalogue(), store)
    assert hashed_paths == [path]
    stat = path.stat()
    with path.open("r+b") as file:
        file.write(b"X")
    os.utime(path, ns=(stat.st_atime_ns, stat.st_mtime_ns))
    assert resolve_base("vendor-9").path == path, "neither size, time nor inode tell"
    with pytest.raises(B2ctError, match="has changed since it was verified"):
        verify_record(fetched_record, load_catalogue(), store)


def test_verify_rechecks_signature_of_stored_checksum_list(
    fetched_record: Record, store: Store, key_maker: KeyMaker, stranger_key: Key
) -> None:
    assert fetched_record.proof is not None
    proof_folder = store.root / "records" / fetched_record.proof
    original_list = (proof_folder / "checksums").read_bytes()
    (proof_folder / "checksums").write_bytes(
        key_maker.clearsign(stranger_key, bsd_checksums(**{ISO_NAME: ISO}))
    )
    with pytest.raises(B2ctError, match="the stored list of checksums is signed by"):
        verify_record(fetched_record, load_catalogue(), store)
    (proof_folder / "checksums").write_bytes(original_list)
    verify_record(fetched_record, load_catalogue(), store)
    (proof_folder / "key").unlink()
    with pytest.raises(B2ctError, match="are gone from the store"):
        verify_record(fetched_record, load_catalogue(), store)


def test_listing_shows_ready_absent_changed_and_partial_media(
    fetched_record: Record, added_iso: Path, store: Store
) -> None:
    catalogue = load_catalogue()
    states = {line.ident: line.state for line in listing(catalogue, store)}
    assert (states["vendor-9"], states["almalinux-9"]) == (State.READY, State.ABSENT)
    assert states[str(added_iso)] is State.READY
    Path(fetched_record.path).write_bytes(b"")
    (store.root / "almalinux-9").mkdir()
    (store.root / "almalinux-9/A.iso.partial").write_bytes(b"123")
    lines = {line.ident: line for line in listing(catalogue, store)}
    assert lines["vendor-9"].state is State.CHANGED
    assert lines["almalinux-9"].state is State.PARTIAL
    assert lines["almalinux-9"].partial_bytes == 3


def test_remove_deletes_stored_and_partial_files_but_not_admins_own(
    fetched_record: Record, added_iso: Path, store: Store
) -> None:
    catalogue = load_catalogue()
    (store.root / "almalinux-9").mkdir()
    part = store.root / "almalinux-9/A.iso.partial"
    part.write_bytes(b"123")
    assert remove("vendor-9", catalogue, store) == (Path(fetched_record.path),)
    assert not Path(fetched_record.path).exists()
    assert remove(str(added_iso), catalogue, store) == ()
    assert added_iso.exists(), "a file of the admin's own stays"
    assert remove("almalinux-9", catalogue, store) == (part,)
    assert store.records() == ()
    assert list((store.root / "records").iterdir()) == []
    for ref in ("vendor-9", "rocky-9", "nonsense"):
        with pytest.raises(B2ctError):
            remove(ref, catalogue, store)


def test_find_records_selects_by_id_or_path_and_defaults_to_all(
    fetched_record: Record, added_iso: Path, store: Store
) -> None:
    catalogue = load_catalogue()
    assert len(find_records((), catalogue, store)) == 2
    assert find_records(("vendor-9",), catalogue, store) == (fetched_record,)
    assert find_records((str(added_iso),), catalogue, store)[0].path == str(added_iso)
    with pytest.raises(B2ctError, match="rocky-9 is not a verified base medium"):
        find_records(("rocky-9",), catalogue, store)


def test_store_defaults_to_xdg_cache_home_or_home(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("B2CT_BASE_DIR")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "c"))
    assert Store().root == tmp_path / "c/b2ct/base"
    monkeypatch.delenv("XDG_CACHE_HOME")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert Store().root == tmp_path / ".cache/b2ct/base"


def test_store_folder_that_cannot_be_created_is_reported_with_hint(
    vendor_site: VendorSite, client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").write_text("")
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "file/store"))
    entry = load_catalogue().get_file("vendor-9")
    with pytest.raises(B2ctError, match="cannot create the folder") as caught:
        fetch_file(entry, Overrides(), Store(), client)
    assert "B2CT_BASE_DIR" in caught.value.hint
