"""Tests of ``add_file``, which verifies and registers media that the admin already has."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.downloads.add import add_file
from b2ct.downloads.download import Client
from b2ct.downloads.proof import Overrides
from b2ct.downloads.store import Method, Record, Store
from b2ct.errors import B2ctError
from tests.support.doubles.vendor import (
    ISO,
    ISO_NAME,
    SIGNED_ENTRY,
    VendorSite,
    bsd_checksums,
    sha256_hex,
)
from tests.support.keys import KeyMaker

DETACHED_ENTRY = SIGNED_ENTRY.replace("inline", "CHECKSUM.asc")
PINNED_ENTRY = f"""
- id: vendor-9
  title: Vendor 9
  addresses: ["%URL%/9/"]
  file: {ISO_NAME}
  signature: none
  sha256: {sha256_hex(ISO)}
"""


@pytest.fixture
def iso(tmp_path: Path) -> Path:
    path = tmp_path / "renamed.iso"
    path.write_bytes(ISO)
    return path


@pytest.fixture
def add_iso(vendor_site: VendorSite, iso: Path, store: Store, client: Client):
    """Provide a function that writes a catalogue and adds the ``iso`` file as vendor-9."""

    def add_with_catalogue(
        overrides: Overrides | None = None, catalogue_text: str = SIGNED_ENTRY, **options: bool
    ) -> Record:
        entry = vendor_site.write(catalogue_text).get_file("vendor-9")
        return add_file(iso, entry, overrides or Overrides(), store, client, **options)

    return add_with_catalogue


def test_iso_is_verified_against_signed_list_and_registered_in_place(
    add_iso, iso: Path, store: Store
) -> None:
    record = add_iso()
    assert record.method is Method.SIGNATURE
    assert record.path == str(iso)
    assert record.vendor_name == ISO_NAME
    assert store.by_path(iso) == record
    assert store.by_id("vendor-9") == record


def test_copy_option_copies_iso_into_the_store(add_iso, iso: Path, store: Store) -> None:
    record = add_iso(copy=True)
    assert record.path == str(store.root / "vendor-9" / ISO_NAME)
    iso.unlink()
    assert Path(record.path).read_bytes() == ISO


def test_iso_is_verified_offline_with_local_list_signature_and_key(
    add_iso, vendor_site: VendorSite, key_maker: KeyMaker, tmp_path: Path
) -> None:
    checksum_list = bsd_checksums(**{"Vendor-9.1-boot.iso": ISO})
    (tmp_path / "L").write_bytes(checksum_list)
    (tmp_path / "S").write_bytes(key_maker.detach_sign(vendor_site.key, checksum_list))
    (tmp_path / "K").write_bytes(vendor_site.key.public)
    overrides = Overrides(checksums=tmp_path / "L", signature=tmp_path / "S", key=tmp_path / "K")
    assert add_iso(overrides, DETACHED_ENTRY).vendor_name == "Vendor-9.1-boot.iso"
    assert vendor_site.web.asked == []
    with pytest.raises(B2ctError) as caught:
        add_iso(Overrides(checksums=tmp_path / "L", key=tmp_path / "K"), DETACHED_ENTRY)
    assert caught.value.hint == "give the distribution's CHECKSUM.asc with --signature FILE"
    (tmp_path / "L").write_bytes(checksum_list + b"#")
    with pytest.raises(B2ctError, match="L is wrong: it was changed"):
        add_iso(overrides, DETACHED_ENTRY)


def test_checksum_list_older_than_stored_one_needs_accept_older(
    add_iso, vendor_site: VendorSite, iso: Path, store: Store
) -> None:
    vendor_site.publish(ISO, clock="20250601T120000")
    newer_record = add_iso(copy=True)
    iso.write_bytes(ISO + b"older")
    vendor_site.publish(ISO + b"older", clock="20250101T120000")
    with pytest.raises(B2ctError, match="was signed on 2025-01-01"):
        add_iso()
    assert store.by_id("vendor-9") == newer_record
    assert add_iso(Overrides(accept_older=True)).sha256 == sha256_hex(ISO + b"older")


def test_iso_is_verified_against_sha256_pinned_in_catalogue(add_iso) -> None:
    assert add_iso(catalogue_text=PINNED_ENTRY).method is Method.PINNED


def test_sha256_from_admin_verifies_iso_without_any_download(
    add_iso, vendor_site: VendorSite
) -> None:
    record = add_iso(Overrides(sha256=sha256_hex(ISO)))
    assert record.verified_by == "SHA256 given by the admin"
    assert vendor_site.web.asked == []


def test_file_without_catalogue_entry_needs_sha256_from_admin(
    iso: Path, store: Store, client: Client
) -> None:
    record = add_file(iso, None, Overrides(sha256=sha256_hex(ISO)), store, client, copy=True)
    assert record.id is None
    assert record.path == str(store.root / "other" / "renamed.iso")
    with pytest.raises(B2ctError, match=r"renamed\.iso cannot be verified: neither"):
        add_file(iso, None, Overrides(), store, client)


@pytest.mark.parametrize(
    ("overrides", "catalogue_text", "message"),
    [
        (Overrides(), SIGNED_ENTRY, "is not in the distribution's signed list: its SHA256 is"),
        (Overrides(), PINNED_ENTRY, "is not the Vendor-9-boot.iso that the catalogue pins"),
        (
            Overrides(sha256=sha256_hex(ISO)),
            SIGNED_ENTRY,
            "is not the expected file: its SHA256 is",
        ),
        (
            Overrides(),
            PINNED_ENTRY.replace(f"sha256: {sha256_hex(ISO)}", "note: none"),
            "signs no list",
        ),
        (
            Overrides(),
            SIGNED_ENTRY.replace("/9/", "/none/"),
            "the distribution's checksum list cannot be downloaded",
        ),
    ],
)
def test_unverifiable_iso_is_refused_and_not_stored(
    add_iso, iso: Path, store: Store, overrides: Overrides, catalogue_text: str, message: str
) -> None:
    """The ISO has an extra byte, so it matches none of the checksums."""
    iso.write_bytes(ISO + b"x")
    with pytest.raises(B2ctError) as caught:
        add_iso(overrides, catalogue_text, copy=True)
    assert message in caught.value.message
    assert caught.value.hint
    assert store.records() == ()
    assert not list(store.root.rglob("*.iso"))


def test_folder_or_missing_file_is_refused(iso: Path, store: Store, client: Client) -> None:
    for path in (iso.parent, iso.parent / "none.iso"):
        with pytest.raises(B2ctError, match="is not a file"):
            add_file(path, None, Overrides(sha256="a" * 64), store, client)
