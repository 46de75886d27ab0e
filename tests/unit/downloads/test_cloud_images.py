"""Tests of cloud images: SHA512 pins, signatures, and import from the store into OpenNebula."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from b2ct.downloads.add import add_file
from b2ct.downloads.catalogue import BaseKind, FileEntry, load_catalogue
from b2ct.downloads.download import Client
from b2ct.downloads.fetch import fetch_file
from b2ct.downloads.manage import verify_record
from b2ct.downloads.proof import Overrides
from b2ct.downloads.store import Method, Store, stored_image
from b2ct.errors import B2ctError
from b2ct.image.local import local_files
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.opennebula.images import fetch_image, missing_images
from iso_builder.progress import silent
from tests.support.doubles.vendor import VendorSite as Vendor
from tests.support.doubles.vendor import sha256_hex
from tests.support.keys import KeyMaker
from tests.support.sites.site_texts import BASE

IMAGE = b"QFI\xfb" + b"a disk" * 5000
PINNED_ENTRY = f"""
- id: vendor-9
  kind: cloud-image
  title: Vendor 9, cloud image
  addresses: ["%URL%/9/build-7/"]
  file: vendor-9-build-7.qcow2
  checksums: SHA512SUMS
  signature: none
  sha512: {hashlib.sha512(IMAGE).hexdigest()}
"""


@pytest.fixture
def pinned_entry(vendor_site: Vendor) -> FileEntry:
    """Serve the image, and provide its catalogue entry with a pinned SHA512."""
    vendor_site.web.put("/9/build-7/vendor-9-build-7.qcow2", IMAGE)
    return vendor_site.write(PINNED_ENTRY).get_file("vendor-9")


@pytest.fixture
def site_with_image(tmp_path: Path) -> Site:
    """Provide a site whose OpenNebula image ``nine`` is the cloud image vendor-9."""
    file = tmp_path / "site.yml"
    file.write_text(f"{BASE}opennebula:\n  images: {{nine: {{cloud_image: vendor-9}}}}\n")
    return load_site(file)


def test_image_pinned_by_sha512_is_fetched_once_and_checked_against_pin(
    pinned_entry: FileEntry, vendor_site: Vendor, store: Store, client: Client
) -> None:
    """``fresh`` means newly downloaded. At the end, the pin's last digits are changed."""
    record = fetch_file(pinned_entry, Overrides(), store, client).record
    assert (record.method, record.kind) == (Method.PINNED, BaseKind.CLOUD_IMAGE)
    assert record.sha256 == sha256_hex(IMAGE)
    request_count = len(vendor_site.web.asked)
    assert not fetch_file(pinned_entry, Overrides(), store, client, refresh=True).fresh
    assert len(vendor_site.web.asked) == request_count
    assert verify_record(record, load_catalogue(), store)
    changed_catalogue = vendor_site.write(PINNED_ENTRY.replace(PINNED_ENTRY[-9:-1], "0" * 8))
    with pytest.raises(B2ctError, match="is not what the catalogue pins now"):
        verify_record(record, changed_catalogue, store)


def test_image_that_differs_from_pinned_sha512_is_refused(
    pinned_entry: FileEntry, vendor_site: Vendor, store: Store, client: Client, tmp_path: Path
) -> None:
    vendor_site.web.put("/9/build-7/vendor-9-build-7.qcow2", IMAGE + b"x")
    with pytest.raises(B2ctError, match=r"SHA512 is .*, the catalogue pins"):
        fetch_file(pinned_entry, Overrides(), store, client)
    file = tmp_path / "mine.qcow2"
    file.write_bytes(IMAGE + b"x")
    with pytest.raises(B2ctError, match="that the catalogue pins: SHA512 is"):
        add_file(file, pinned_entry, Overrides(), store, client)
    assert store.records() == ()
    file.write_bytes(IMAGE)
    assert add_file(file, pinned_entry, Overrides(), store, client).kind is BaseKind.CLOUD_IMAGE


def test_image_is_verified_by_checksum_list_with_detached_signature(
    vendor_site: Vendor, key_maker: KeyMaker, store: Store, client: Client
) -> None:
    checksum_list = f"{sha256_hex(IMAGE)}  vendor-latest.qcow2\n{'0' * 64}  other.qcow2\n".encode()
    vendor_site.web.put("/9/vendor-latest.qcow2", IMAGE)
    vendor_site.web.put("/9/CHECKSUM", checksum_list)
    vendor_site.web.put(
        "/9/CHECKSUM.asc", key_maker.detach_sign(vendor_site.key, checksum_list, armour=True)
    )
    text = """
- {id: vendor-9, kind: cloud-image, title: Vendor, addresses: ["%URL%/9/"],
   file: vendor-latest.qcow2, checksums: CHECKSUM, signature: CHECKSUM.asc,
   key: {address: "%URL%/KEY", fingerprint: %FPR%}}
"""
    record = fetch_file(
        vendor_site.write(text).get_file("vendor-9"), Overrides(), store, client
    ).record
    assert (record.method, record.kind) == (Method.SIGNATURE, BaseKind.CLOUD_IMAGE)


def test_deploy_downloads_image_only_if_opennebula_and_store_lack_it(
    pinned_entry: FileEntry, site_with_image: Site
) -> None:
    """The callback of ``missing_images`` returns the names of the images in OpenNebula.

    It is not called once the file is in the store, b2ct's download cache. A file that was modified
    there no longer counts.
    """
    before = inventory(site_with_image, local_files(site_with_image)).site_variables[
        "opennebula_objects_images"
    ][0]
    assert (before["cloud_image"], "file" in before) == ("vendor-9", False)
    assert missing_images(site_with_image, lambda: {"nine"}) == (), "OpenNebula has it"
    assert missing_images(site_with_image, set) == ("vendor-9",)
    fetch_image(site_with_image, "vendor-9", silent)
    after = inventory(site_with_image, local_files(site_with_image)).site_variables[
        "opennebula_objects_images"
    ][0]
    assert Path(after["file"]).read_bytes() == IMAGE
    assert after["sha256"] == sha256_hex(IMAGE)
    assert after["attributes"] == {"DEV_PREFIX": "vd"}
    assert missing_images(site_with_image, lambda: pytest.fail("nothing is missing")) == ()

    Path(after["file"]).write_bytes(b"changed")
    assert stored_image("vendor-9") is None


def test_failed_image_download_raises_error_with_base_add_hint(
    pinned_entry: FileEntry, vendor_site: Vendor, site_with_image: Site
) -> None:
    vendor_site.web.files.clear()
    with pytest.raises(B2ctError, match="OpenNebula needs this cloud image: ") as caught:
        fetch_image(site_with_image, "vendor-9", silent)
    assert "b2ct base add FILE --id vendor-9" in caught.value.hint
