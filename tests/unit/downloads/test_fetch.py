"""Tests of ``fetch_file``: it stores a verified medium, or leaves no file at all."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.downloads.catalogue import Catalogue
from b2ct.downloads.download import Client
from b2ct.downloads.fetch import FetchResult, fetch_file
from b2ct.downloads.proof import Overrides
from b2ct.downloads.store import Method, Store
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
def fetch(vendor_site: VendorSite, store: Store, client: Client):
    """Provide a function that writes a catalogue and fetches its entry vendor-9."""

    def fetch_with_catalogue(
        overrides: Overrides | None = None, *, refresh: bool = False, text: str = ""
    ) -> FetchResult:
        catalogue: Catalogue = vendor_site.write(text or SIGNED_ENTRY)
        entry = catalogue.get_file("vendor-9")
        return fetch_file(entry, overrides or Overrides(), store, client, refresh=refresh)

    return fetch_with_catalogue


def stored_files(store: Store) -> list[str]:
    folder = store.root / "vendor-9"
    return sorted(path.name for path in folder.glob("*"))


def assert_refused(
    fetch, store: Store, message: str, overrides: Overrides | None = None, text: str = ""
) -> B2ctError:
    """Assert that the fetch fails with ``message`` and stores nothing; return the error."""
    with pytest.raises(B2ctError) as caught:
        fetch(overrides, text=text)
    assert message in caught.value.message, caught.value.message
    assert caught.value.hint
    assert stored_files(store) == []
    assert store.records() == ()
    return caught.value


def test_medium_with_signed_checksum_list_is_verified_and_fetched_once(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    result = fetch()
    assert result.fresh
    assert Path(result.record.path).read_bytes() == ISO
    assert result.record.method is Method.SIGNATURE
    assert result.record.verified_by == f"SHA256 and signature of {vendor_site.key.fingerprint}"
    assert result.record.source == vendor_site.web.url + "/9/" + ISO_NAME
    assert stored_files(store) == [ISO_NAME]
    request_count = len(vendor_site.web.asked)
    assert not fetch().fresh
    assert len(vendor_site.web.asked) == request_count, "a verified medium needs no network"


def test_gnu_checksum_list_with_detached_signature_is_accepted(
    fetch, vendor_site: VendorSite, key_maker: KeyMaker
) -> None:
    checksum_list = f"{'0' * 64}  other.iso\n{sha256_hex(ISO)}  {ISO_NAME}\n".encode()
    vendor_site.web.put("/9/SHA256SUMS", checksum_list)
    vendor_site.web.put(
        "/9/SHA256SUMS.sign", key_maker.detach_sign(vendor_site.key, checksum_list, armour=False)
    )
    text = SIGNED_ENTRY.replace("CHECKSUM", "SHA256SUMS").replace("inline", "SHA256SUMS.sign")
    assert fetch(text=text).record.method is Method.SIGNATURE


def test_medium_that_differs_from_signed_list_is_refused_and_removed(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    vendor_site.web.put("/9/" + ISO_NAME, ISO + b"x")
    error = assert_refused(
        fetch, store, f"SHA256 is {sha256_hex(ISO + b'x')}, the distribution's signed list says"
    )
    assert "it was removed" in error.message


def test_resumed_download_with_wrong_checksum_is_retried_from_start(
    fetch, vendor_site: VendorSite
) -> None:
    """The mirror changes its file during the download, but keeps the same ETag."""
    half = len(ISO) // 2
    old_body = b"?" * len(ISO)
    vendor_site.web.put("/9/" + ISO_NAME, ISO, etag='"same"', truncate=[half], bodies=[old_body])
    result = fetch()
    assert Path(result.record.path).read_bytes() == ISO
    ranges = [request.range for request in vendor_site.web.asked if request.path.endswith(ISO_NAME)]
    assert ranges == [None, f"bytes={half}-", None]


def test_checksum_list_signed_by_unknown_key_is_refused(
    fetch, vendor_site: VendorSite, store: Store, key_maker: KeyMaker, stranger_key: Key
) -> None:
    checksum_list = bsd_checksums(**{ISO_NAME: ISO})
    vendor_site.web.put("/9/CHECKSUM", key_maker.clearsign(stranger_key, checksum_list))
    assert_refused(fetch, store, f"CHECKSUM is signed by {stranger_key.fingerprint}")
    # The list is still refused if the mirror also serves the unknown key.
    vendor_site.web.put("/KEY", stranger_key.public)
    assert_refused(fetch, store, f"/KEY holds the key {stranger_key.fingerprint}, but")


def test_tampered_checksum_list_is_refused_before_medium_is_downloaded(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    malicious_iso = ISO + b"evil"
    vendor_site.web.put("/9/" + ISO_NAME, malicious_iso)
    checksum_file = vendor_site.web.files["/9/CHECKSUM"]
    checksum_file.body = checksum_file.body.replace(
        sha256_hex(ISO).encode(), sha256_hex(malicious_iso).encode()
    )
    assert_refused(fetch, store, "is wrong: it was changed")
    assert not any(request.path.endswith(ISO_NAME) for request in vendor_site.web.asked)


def test_checksum_line_outside_signed_text_is_ignored(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    vendor_site.web.files["/9/CHECKSUM"].body += bsd_checksums(**{"Extra.iso": b"extra"})
    vendor_site.web.put("/9/Extra.iso", b"extra")
    text = SIGNED_ENTRY.replace(ISO_NAME, "Extra.iso")
    assert_refused(fetch, store, "does not list Extra.iso", text=text)


def test_expired_key_is_refused_unless_catalogue_accepts_it(
    fetch, vendor_site: VendorSite, store: Store, key_maker: KeyMaker, expired_key: Key
) -> None:
    checksum_list = bsd_checksums(**{ISO_NAME: ISO})
    vendor_site.web.put(
        "/9/CHECKSUM", key_maker.clearsign(expired_key, checksum_list, clock="20200101T120000")
    )
    vendor_site.web.put("/KEY", expired_key.public)
    vendor_site.key = expired_key
    assert_refused(fetch, store, "expired on 2020-01-02")
    text = SIGNED_ENTRY.replace("fingerprint: %FPR%", "fingerprint: %FPR%, accept_expired: true")
    assert fetch(text=text).record.fingerprint == expired_key.fingerprint


def test_entry_without_fingerprint_needs_correct_fingerprint_option(
    fetch, vendor_site: VendorSite, store: Store, stranger_key: Key
) -> None:
    text = SIGNED_ENTRY.replace(", fingerprint: %FPR%", "")
    error = assert_refused(fetch, store, "does not know the fingerprint", text=text)
    assert "--fingerprint" in error.hint
    wrong_fingerprint = Overrides(fingerprint=stranger_key.fingerprint)
    assert_refused(fetch, store, "holds the key", wrong_fingerprint, text=text)
    assert_refused(fetch, store, "the catalogue knows the distribution's key as", wrong_fingerprint)
    right_fingerprint = Overrides(fingerprint=vendor_site.key.fingerprint)
    assert fetch(right_fingerprint, text=text).record.fingerprint == vendor_site.key.fingerprint


def test_signing_key_can_be_read_from_local_file(
    fetch, vendor_site: VendorSite, tmp_path: Path
) -> None:
    del vendor_site.web.files["/KEY"]
    (tmp_path / "key").write_bytes(vendor_site.key.public)
    assert fetch(Overrides(key=tmp_path / "key")).fresh


def test_pinned_sha256_must_match_signed_checksum_list(fetch, store: Store) -> None:
    pinned = SIGNED_ENTRY + "  sha256: " + "a" * 64 + "\n"
    assert_refused(fetch, store, f"the catalogue pins {'a' * 64}", text=pinned)
    assert fetch(text=SIGNED_ENTRY + f"  sha256: {sha256_hex(ISO)}\n").fresh


UNSIGNED_ENTRY = """
- id: vendor-9
  title: Vendor 9
  addresses: ["%URL%/old/", "%URL%/9/"]
  file: Vendor-9-boot.iso
  checksums: CHECKSUM
  signature: none
"""


def test_unsigned_medium_needs_correct_sha256_from_admin(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    error = assert_refused(
        fetch,
        store,
        "the distribution signs no list of checksums; it publishes",
        text=UNSIGNED_ENTRY,
    )
    assert error.hint == "b2ct base fetch vendor-9 --sha256 HEX"
    assert_refused(
        fetch, store, f"you gave {'a' * 64}", Overrides(sha256="a" * 64), text=UNSIGNED_ENTRY
    )
    result = fetch(Overrides(sha256=sha256_hex(ISO)), text=UNSIGNED_ENTRY)
    assert result.record.verified_by == "SHA256 given by the admin"


def test_unsigned_medium_is_verified_by_sha256_pinned_in_catalogue(fetch, store: Store) -> None:
    assert_refused(
        fetch, store, "the catalogue pins", text=UNSIGNED_ENTRY + f"  sha256: {'a' * 64}\n"
    )
    result = fetch(text=UNSIGNED_ENTRY + f"  sha256: {sha256_hex(ISO)}\n")
    assert result.record.verified_by == "checksum pinned in the catalogue"
    assert result.fresh, "the second address was tried after the first had no such file"


ENTRY_WITH_ARCHIVE = """
- id: vendor-9
  title: Vendor 9
  addresses: ["%URL%/current/", "%URL%/archive/"]
  file: vendor-9.*-boot.iso
  checksums: CHECKSUM
  signature: inline
  key: {address: "%URL%/KEY", fingerprint: %FPR%}
"""


def test_archive_url_is_tried_when_current_list_lacks_the_medium(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    assert_refused(fetch, store, "is not where the catalogue says", text=ENTRY_WITH_ARCHIVE)
    vendor_site.publish(b"ten", "vendor-10.0-boot.iso", folder="/current/")
    assert_refused(
        fetch, store, "/current/CHECKSUM does not list vendor-9.*-boot.iso", text=ENTRY_WITH_ARCHIVE
    )
    vendor_site.publish(ISO, "vendor-9.11-boot.iso", folder="/archive/")
    assert Path(fetch(text=ENTRY_WITH_ARCHIVE).record.path).name == "vendor-9.11-boot.iso"


def test_newer_medium_is_downloaded_only_with_refresh(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    """``fresh`` is true if the call has downloaded the file."""
    assert fetch().fresh
    assert not fetch(refresh=True).fresh, "the vendor still lists the same"
    vendor_site.publish(ISO + b"newer")
    assert not fetch().fresh
    assert fetch(refresh=True).fresh
    record = store.by_id("vendor-9")
    assert record is not None
    assert record.sha256 == sha256_hex(ISO + b"newer")
    assert stored_files(store) == [ISO_NAME]


def test_a_failed_refresh_leaves_the_old_medium(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    fetch()
    vendor_site.publish(ISO + b"newer")
    vendor_site.web.put("/9/" + ISO_NAME, b"wrong")
    with pytest.raises(B2ctError, match="is not the expected file"):
        fetch(refresh=True)
    record = store.by_id("vendor-9")
    assert record is not None
    assert Path(record.path).read_bytes() == ISO


def test_rollback_to_older_signed_list_needs_accept_older(
    fetch, vendor_site: VendorSite, store: Store
) -> None:
    vendor_site.publish(ISO + b"newer", clock="20250601T120000")
    fetch()
    vendor_site.publish(ISO, clock="20250101T120000")
    with pytest.raises(B2ctError) as caught:
        fetch(refresh=True)
    assert "was signed on 2025-01-01 12:00, but one of 2025-06-01 12:00" in caught.value.message
    assert "--accept-older" in caught.value.hint
    record = store.by_id("vendor-9")
    assert record is not None
    assert Path(record.path).read_bytes() == ISO + b"newer"
    assert fetch(Overrides(accept_older=True), refresh=True).fresh
    assert Path(record.path).read_bytes() == ISO


def test_mirror_option_overrides_catalogue_url(fetch, vendor_site: VendorSite) -> None:
    vendor_site.publish(folder="/mirror/")
    del vendor_site.web.files["/9/" + ISO_NAME]
    result = fetch(Overrides(mirror=vendor_site.web.url + "/mirror"))
    assert result.record.source == vendor_site.web.url + "/mirror/" + ISO_NAME


def test_medium_modified_in_store_is_refused_until_refreshed(fetch, store: Store) -> None:
    path = Path(fetch().record.path)
    path.write_bytes(ISO + b"x")
    with pytest.raises(B2ctError) as caught:
        fetch()
    assert "has changed since it was verified" in caught.value.message
    assert caught.value.hint.endswith("b2ct base fetch vendor-9 --refresh")
    assert fetch(refresh=True).fresh
    assert path.read_bytes() == ISO
