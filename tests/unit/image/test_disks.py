"""VM images are published by one site and used by another; revocations reach the cloud."""

from __future__ import annotations

import json
import subprocess
import urllib.parse
import xmlrpc.client
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
import testinfra
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import ProblemsError
from b2ct.image.local import local_files
from b2ct.image.revocations import published_image
from b2ct.image.sharing import import_disks as disks
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.opennebula.images import fetch_image, missing_images
from b2ct.verify.checks.test_revoked_images import test_no_image_is_revoked as check
from iso_builder.progress import silent
from tests.support.doubles.web_server import WebServer
from tests.support.media.published_images import b2ct_image, make_signing_key, read_public_key
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

__all__ = ["cloud"]


def make_qcow2(path: Path, *options: str) -> Path:
    subprocess.run(
        ["qemu-img", "create", "-q", "-f", "qcow2", *options, str(path), "64M"],
        check=True,
        cwd=path.parent,  # qemu-img creates a data_file in its working directory
    )
    return path


@dataclass
class Publisher:
    """A site that publishes images on a web server, with helpers for a site that trusts it."""

    key: Path
    folder: Path
    web: WebServer
    tmp_path: Path

    def publish(self, file: Path) -> str:
        """Publish and upload the disk; return the name of the published image."""
        result = b2ct_image("publish", file, self.folder, "--key", self.key, "--json")
        self.upload()
        name: str = json.loads(result.stdout)["name"]
        return name

    def revoke(self, name: str, reason: str) -> None:
        b2ct_image("revoke", name, self.folder, "--key", self.key, "--reason", reason)
        self.upload()

    def upload(self) -> None:
        """Replace the web server's files with those of the published folder."""
        self.web.files.clear()
        for path in self.folder.iterdir():
            self.web.put(f"/images/{path.name}", path.read_bytes())

    def site(self, name: str, key: Path | None = None) -> Site:
        """Write and load a site that trusts this publisher and uses the image ``name``."""
        file = self.tmp_path / "site" / "site.yml"
        file.parent.mkdir(exist_ok=True)
        file.write_text(
            f"{BASE}opennebula:\n"
            f"  publishers: {{kek: {{address: '{self.web.url}/images',"
            f" key: '{read_public_key(key or self.key)}'}}}}\n"
            f"  images: {{belle: {{cloud_image: {name}}}}}\n"
        )
        return load_site(file)


@pytest.fixture
def publisher(tmp_path: Path, tls_web: WebServer) -> Publisher:
    return Publisher(make_signing_key(tmp_path, "kek"), tmp_path / "published", tls_web, tmp_path)


@pytest.fixture
def verify_revocations(cloud: ModuleCloud) -> Callable[[Site], str]:
    """Return a function that runs the revocation check of `b2ct verify` and gives its outcome."""

    def run_check(site: Site) -> str:
        variables = {
            "opennebula_frontend_failover_address": "",
            "opennebula_frontend_active": True,
            "opennebula_objects_endpoint": cloud.oned.endpoint,
            "opennebula_objects_auth_file": str(cloud.auth_file),
            "opennebula_objects_ca_file": "",
        }
        job = SimpleNamespace(site=site, target=SimpleNamespace(name="control1"))
        try:
            check(testinfra.get_host("local://"), variables, job)
        except pytest.skip.Exception as skipped:
            return f"skipped: {skipped}"
        except AssertionError as failure:
            return str(failure)
        return "passed"

    return run_check


def test_verify_reports_revoked_image_and_the_vms_that_use_it(
    publisher: Publisher, cloud: ModuleCloud, verify_revocations: Callable[[Site], str]
) -> None:
    """Fetch a published image, start two VMs from it, and then let its publisher revoke it.

    The callback of ``missing_images`` returns the names of the images that OpenNebula has.
    """
    name = publisher.publish(make_qcow2(publisher.tmp_path / "alma-belle.qcow2"))
    unused_name = publisher.publish(
        make_qcow2(publisher.tmp_path / "other.qcow2", "-o", "cluster_size=4096")
    )
    site = publisher.site(name)
    assert missing_images(site, lambda: {"belle"}) == (), "OpenNebula has it"
    assert missing_images(site, set) == (name,)
    fetch_image(site, name, silent)
    (image,) = inventory(site, local_files(site)).site_variables["opennebula_objects_images"]
    assert (
        Path(image["file"]).read_bytes() == (publisher.tmp_path / "alma-belle.qcow2").read_bytes()
    )
    # HTTP caches may keep the disk, but not the signature.
    cache_control = {
        Path(request.path).suffix: request.cache_control for request in publisher.web.asked
    }
    assert (cache_control[".minisig"], cache_control[".qcow2"]) == ("no-cache", None)

    # Register the image as the role does.
    template = {"B2CT_SHA256": image["sha256"]}
    cloud.run_ok("image", name="belle", datastore="default", size=64, template=template)
    cloud.run_ok("image", name="mine", datastore="default", size=64)
    attributes = {"CPU": 1, "MEMORY": 128, "DISK": [{"IMAGE": "belle"}, {"IMAGE": "belle"}]}
    cloud.run_ok("template", name="belle", template=attributes)
    oned = xmlrpc.client.ServerProxy(cloud.oned.endpoint)
    for vm_name in ("worker-0", "worker-1"):
        credentials = cloud.auth_file.read_text().strip()
        assert oned.one.template.instantiate(credentials, 0, vm_name, False, "", False)[0]
    assert verify_revocations(site) == "skipped: no publisher is known that has revoked an image"

    publisher.revoke(unused_name, "it is old")
    assert verify_revocations(site) == "passed"
    publisher.revoke(name, "its sshd has a hole")
    outcome = verify_revocations(site)
    assert "The image 'belle' was revoked: its sshd has a hole. 2 VMs run from it: 0 1." in outcome
    assert "oneimage delete 'belle'" in outcome
    # A known revocation is still reported when the publisher is unreachable.
    publisher.web.files.clear()
    assert "There may be more: kek: its list was last read 0 days ago (" in verify_revocations(site)
    # A revoked image is neither imported again nor used.
    assert published_image(name) is None
    assert local_files(site) == {}
    publisher.upload()
    with pytest.raises(ProblemsError) as caught:
        fetch_image(site, name, silent)
    assert "this image was revoked: its sshd has a hole" in str(caught.value.problems[0])
    check_output = CliRunner().invoke(main, ["check", str(publisher.tmp_path / "site")]).output
    assert f"{name}: note: this published image was revoked: its sshd has a hole" in check_output


def test_verify_reports_age_of_list_if_publisher_is_unreachable(
    publisher: Publisher, verify_revocations: Callable[[Site], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    name = publisher.publish(make_qcow2(publisher.tmp_path / "alma.qcow2"))
    site = publisher.site(name)
    publisher.web.files.clear()
    assert "kek: this workstation has never read its list (" in verify_revocations(site)
    # Import from a copy of the published folder, as from a USB key.
    output = b2ct_image("import", publisher.folder, publisher.tmp_path / "site", "--cloud").output
    assert "Disk alma for VMs of " in output
    assert published_image(name) is not None

    class ThreeDaysLater(disks.datetime):
        @classmethod
        def now(cls, tz=None):
            return super().now(tz) + timedelta(days=3)

    monkeypatch.setattr(disks, "datetime", ThreeDaysLater)
    assert verify_revocations(site).startswith("skipped: kek: its list was last read 3 days ago (")


def test_untrusted_publisher_and_unlisted_image_are_refused(publisher: Publisher) -> None:
    name = publisher.publish(make_qcow2(publisher.tmp_path / "alma.qcow2"))
    other_key = make_signing_key(publisher.tmp_path, "stranger")
    with pytest.raises(ProblemsError) as caught:
        fetch_image(publisher.site(name, other_key), name, silent)
    assert "no publisher of opennebula.publishers offers this image; " in str(
        caught.value.problems[0]
    )
    assert "is not one of: kek (" in str(caught.value.problems[0])
    unlisted_name = f"{name[:-12]}{'0' * 12}"
    with pytest.raises(ProblemsError):
        fetch_image(publisher.site(unlisted_name), unlisted_name, silent)
    file = publisher.tmp_path / "site" / "site.yml"
    file.write_text(f"{BASE}opennebula: {{images: {{belle: {{cloud_image: {name}}}}}}}\n")
    result = CliRunner().invoke(main, ["check", str(file.parent)])
    assert result.exit_code == 2
    assert "is a published image, and the site trusts no publisher" in result.output


def test_fetching_newer_image_keeps_older_one(publisher: Publisher) -> None:
    file = make_qcow2(publisher.tmp_path / "alma.qcow2")
    first = publisher.publish(file)
    fetch_image(publisher.site(first), first, silent)
    file.unlink()
    second = publisher.publish(make_qcow2(file, "-o", "cluster_size=4096"))
    fetch_image(publisher.site(second), second, silent)
    assert None not in (published_image(first), published_image(second))


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [
        ("Alma 9.qcow2", (), "rename the file"),
        ("alma.qcow2", ("-b", "base.qcow2", "-F", "qcow2"), "needs another file"),
        ("alma.qcow2", ("-o", "data_file=data.raw"), "needs another file"),
        ("alma.raw.gz", None, "rename the file"),
        ("alma", None, "is not a qcow2 file"),
    ],
)
def test_publish_refuses_bad_name_other_format_or_dependent_disk(
    publisher: Publisher, name: str, options: tuple[str, ...] | None, message: str
) -> None:
    """``options`` are for qemu-img; with None, the file is not a qcow2 disk at all."""
    make_qcow2(publisher.tmp_path / "base.qcow2")
    file = publisher.tmp_path / name
    if options is None:
        file.write_bytes(b"a disk")
    else:
        make_qcow2(file, *options)
    assert (
        message
        in b2ct_image("publish", file, publisher.folder, "--key", publisher.key, code=2).output
    )
    assert not publisher.folder.exists()


def test_published_folder_works_as_opennebula_marketplace(publisher: Publisher) -> None:
    """Read it like OpenNebula's ``one`` driver does: src/market_mad/remotes/one/monitor."""
    file = make_qcow2(publisher.tmp_path / "alma-belle.qcow2")
    name = publisher.publish(file)
    (app,) = json.loads((publisher.folder / "appliance").read_bytes())["appliances"]
    # Resolve the address as an HTTP client does: RFC 3986, 5.2.4.
    download_path = f"{app['_id']['$oid']}/download/0"
    address = urllib.parse.urljoin(f"{publisher.web.url}/images/appliance/", download_path)
    url = urllib.parse.urldefrag(address).url
    assert publisher.web.files[url.removeprefix(publisher.web.url)].body == file.read_bytes()
    md5 = subprocess.check_output(["md5sum", str(file)], text=True).split()[0]
    assert app["files"] == [{"size": 64 << 20, "md5": md5, "type": "OS", "dev_prefix": "vd"}]
    assert (app["name"], app["format"], app["os-arch"]) == (name, "qcow2", "x86_64")
    # The driver accepts only strings, also inside the template.
    values = json.loads(app["opennebula_template"]).values()
    parts = [
        part
        for value in values
        for part in (value.values() if isinstance(value, dict) else [value])
    ]
    assert all(isinstance(part, str) and part for part in parts)
    publisher.revoke(name, "it is old")
    assert not (publisher.folder / "appliance").exists()


def test_import_names_disk_missing_from_source_folder(publisher: Publisher) -> None:
    """The message names the file on the USB key, not in the folder that it is copied to."""
    name = publisher.publish(make_qcow2(publisher.tmp_path / "alma.qcow2"))
    publisher.site(name)
    missing = publisher.folder / f"{name}.disk.qcow2"
    missing.unlink()
    output = b2ct_image(
        "import", publisher.folder, publisher.tmp_path / "site", "--cloud", code=2
    ).output
    assert f"cannot read {missing}: No such file or directory" in output


def test_a_revoked_disk_is_not_published_again(publisher: Publisher) -> None:
    file = make_qcow2(publisher.tmp_path / "alma.qcow2")
    name = publisher.publish(file)
    publisher.site(name)
    publisher.revoke(name, "its sshd has a hole")
    b2ct_image("import", publisher.folder, publisher.tmp_path / "site", "--cloud", code=2)
    output = b2ct_image("publish", file, publisher.folder, "--key", publisher.key, code=2).output
    assert f"error: {name} was revoked: its sshd has a hole\n" in output
    # This workstation never had the image, but knows of the revocation.
    check_output = CliRunner().invoke(main, ["check", str(publisher.tmp_path / "site")]).output
    assert f"{name}: note: this published image was revoked: its sshd has a hole" in check_output


def test_missing_file_and_missing_cloud_option_are_reported(publisher: Publisher) -> None:
    file = publisher.tmp_path / "alma.qcow2"
    output = b2ct_image("publish", file, publisher.folder, "--key", publisher.key, code=2).output
    assert f"{file} does not exist" in output
    name = publisher.publish(make_qcow2(file))
    assert "packages" not in b2ct_image("list", publisher.folder).output
    publisher.site(name)
    output = b2ct_image("import", publisher.folder, publisher.tmp_path / "site", code=2).output
    assert "add --cloud for VM images" in output
