"""Images of virtual machines go from one site to another, and a revocation reaches the cloud."""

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


def disk(path: Path, *options: str) -> Path:
    subprocess.run(
        ["qemu-img", "create", "-q", "-f", "qcow2", *options, str(path), "64M"],
        check=True,
        cwd=path.parent,  # where it creates a data_file
    )
    return path


@dataclass
class Publisher:
    """A site that publishes images, and another one that trusts it."""

    key: Path
    folder: Path
    web: WebServer
    tmp_path: Path

    def publish(self, file: Path) -> str:
        done = b2ct_image("publish", file, self.folder, "--key", self.key, "--json")
        self.upload()
        name: str = json.loads(done.stdout)["name"]
        return name

    def revoke(self, name: str, reason: str) -> None:
        b2ct_image("revoke", name, self.folder, "--key", self.key, "--reason", reason)
        self.upload()

    def upload(self) -> None:
        self.web.files.clear()
        for path in self.folder.iterdir():
            self.web.put(f"/images/{path.name}", path.read_bytes())

    def site(self, name: str, key: Path | None = None) -> Site:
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
def kek(tmp_path: Path, tls_web: WebServer) -> Publisher:
    return Publisher(make_signing_key(tmp_path, "kek"), tmp_path / "published", tls_web, tmp_path)


@pytest.fixture
def verified(cloud: ModuleCloud) -> Callable[[Site], str]:
    """Return a function that runs the check of `b2ct verify`, and returns what it says."""

    def run(site: Site) -> str:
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

    return run


def test_a_revoked_image_is_found_where_it_is_used(
    kek: Publisher, cloud: ModuleCloud, verified: Callable[[Site], str]
) -> None:
    name = kek.publish(disk(kek.tmp_path / "alma-belle.qcow2"))
    other = kek.publish(disk(kek.tmp_path / "other.qcow2", "-o", "cluster_size=4096"))
    site = kek.site(name)
    assert missing_images(site, lambda: {"belle"}) == (), "OpenNebula has it"
    assert missing_images(site, set) == (name,)
    fetch_image(site, name, silent)
    (image,) = inventory(site, local_files(site)).site_variables["opennebula_objects_images"]
    assert Path(image["file"]).read_bytes() == (kek.tmp_path / "alma-belle.qcow2").read_bytes()
    # Caches may keep the disk, but not the signature.
    asked = {Path(request.path).suffix: request.cache_control for request in kek.web.asked}
    assert (asked[".minisig"], asked[".qcow2"]) == ("no-cache", None)

    # As the role imports it.
    template = {"B2CT_SHA256": image["sha256"]}
    cloud.run_ok("image", name="belle", datastore="default", size=64, template=template)
    cloud.run_ok("image", name="mine", datastore="default", size=64)
    attributes = {"CPU": 1, "MEMORY": 128, "DISK": [{"IMAGE": "belle"}, {"IMAGE": "belle"}]}
    cloud.run_ok("template", name="belle", template=attributes)
    oned = xmlrpc.client.ServerProxy(cloud.oned.endpoint)
    for name_of_machine in ("worker-0", "worker-1"):
        login = cloud.auth_file.read_text().strip()
        assert oned.one.template.instantiate(login, 0, name_of_machine, False, "", False)[0]
    assert verified(site) == "skipped: no publisher is known that has revoked an image"

    kek.revoke(other, "it is old")
    assert verified(site) == "passed"
    kek.revoke(name, "its sshd has a hole")
    told = verified(site)
    assert "The image 'belle' was revoked: its sshd has a hole. 2 VMs run from it: 0 1." in told
    assert "oneimage delete 'belle'" in told
    # What is known stays known without the publisher.
    kek.web.files.clear()
    assert "There may be more: kek: its list was last read 0 days ago (" in verified(site)
    # It is neither imported again nor used.
    assert published_image(name) is None
    assert local_files(site) == {}
    kek.upload()
    with pytest.raises(ProblemsError) as caught:
        fetch_image(site, name, silent)
    assert "this image was revoked: its sshd has a hole" in str(caught.value.problems[0])
    checked = CliRunner().invoke(main, ["check", str(kek.tmp_path / "site")]).output
    assert f"{name}: note: this published image was revoked: its sshd has a hole" in checked


def test_without_the_publisher_the_age_is_told(
    kek: Publisher, verified: Callable[[Site], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    name = kek.publish(disk(kek.tmp_path / "alma.qcow2"))
    site = kek.site(name)
    kek.web.files.clear()
    assert "kek: this workstation has never read its list (" in verified(site)
    # From a copy on a stick.
    told = b2ct_image("import", kek.folder, kek.tmp_path / "site", "--cloud").output
    assert "Disk alma for VMs of " in told
    assert published_image(name) is not None

    class Later(disks.datetime):
        @classmethod
        def now(cls, tz=None):
            return super().now(tz) + timedelta(days=3)

    monkeypatch.setattr(disks, "datetime", Later)
    assert verified(site).startswith("skipped: kek: its list was last read 3 days ago (")


def test_only_trusted_publishers_and_only_their_images_count(kek: Publisher) -> None:
    name = kek.publish(disk(kek.tmp_path / "alma.qcow2"))
    stranger = make_signing_key(kek.tmp_path, "stranger")
    with pytest.raises(ProblemsError) as caught:
        fetch_image(kek.site(name, stranger), name, silent)
    assert "no publisher of opennebula.publishers offers this image; " in str(
        caught.value.problems[0]
    )
    assert "is not one of: kek (" in str(caught.value.problems[0])
    unknown = f"{name[:-12]}{'0' * 12}"
    with pytest.raises(ProblemsError):
        fetch_image(kek.site(unknown), unknown, silent)
    file = kek.tmp_path / "site" / "site.yml"
    file.write_text(f"{BASE}opennebula: {{images: {{belle: {{cloud_image: {name}}}}}}}\n")
    checked = CliRunner().invoke(main, ["check", str(file.parent)])
    assert checked.exit_code == 2
    assert "is a published image, and the site trusts no publisher" in checked.output


def test_images_that_site_yml_names_survive_newer_ones(kek: Publisher) -> None:
    file = disk(kek.tmp_path / "alma.qcow2")
    first = kek.publish(file)
    fetch_image(kek.site(first), first, silent)
    file.unlink()
    second = kek.publish(disk(file, "-o", "cluster_size=4096"))
    fetch_image(kek.site(second), second, silent)
    assert None not in (published_image(first), published_image(second))


@pytest.mark.parametrize(
    ("name", "options", "told"),
    [
        ("Alma 9.qcow2", (), "rename the file"),
        ("alma.qcow2", ("-b", "base.qcow2", "-F", "qcow2"), "needs another file"),
        ("alma.qcow2", ("-o", "data_file=data.raw"), "needs another file"),
        ("alma.raw.gz", None, "rename the file"),
        ("alma", None, "is not a qcow2 file"),
    ],
)
def test_an_incomplete_disk_is_not_published(
    kek: Publisher, name: str, options: tuple[str, ...] | None, told: str
) -> None:
    disk(kek.tmp_path / "base.qcow2")
    file = kek.tmp_path / name
    if options is None:
        file.write_bytes(b"a disk")
    else:
        disk(file, *options)
    assert told in b2ct_image("publish", file, kek.folder, "--key", kek.key, code=2).output
    assert not kek.folder.exists()


def test_the_folder_is_a_marketplace(kek: Publisher) -> None:
    """As the driver ``one`` of OpenNebula reads it: src/market_mad/remotes/one/monitor."""
    file = disk(kek.tmp_path / "alma-belle.qcow2")
    name = kek.publish(file)
    (app,) = json.loads((kek.folder / "appliance").read_bytes())["appliances"]
    # What a client makes of the address: RFC 3986, 5.2.4.
    rest = f"{app['_id']['$oid']}/download/0"
    address = urllib.parse.urljoin(f"{kek.web.url}/images/appliance/", rest)
    plain = urllib.parse.urldefrag(address).url
    assert kek.web.files[plain.removeprefix(kek.web.url)].body == file.read_bytes()
    told = subprocess.check_output(["md5sum", str(file)], text=True).split()[0]
    assert app["files"] == [{"size": 64 << 20, "md5": told, "type": "OS", "dev_prefix": "vd"}]
    assert (app["name"], app["format"], app["os-arch"]) == (name, "qcow2", "x86_64")
    # The driver takes texts only, also within the template.
    values = json.loads(app["opennebula_template"]).values()
    parts = [part for one in values for part in (one.values() if isinstance(one, dict) else [one])]
    assert all(isinstance(part, str) and part for part in parts)
    kek.revoke(name, "it is old")
    assert not (kek.folder / "appliance").exists()


def test_a_copy_without_the_disk_is_named(kek: Publisher) -> None:
    """The message is about the stick, not about the folder to which its files are copied."""
    name = kek.publish(disk(kek.tmp_path / "alma.qcow2"))
    kek.site(name)
    missing = kek.folder / f"{name}.disk.qcow2"
    missing.unlink()
    told = b2ct_image("import", kek.folder, kek.tmp_path / "site", "--cloud", code=2).output
    assert f"cannot read {missing}: No such file or directory" in told


def test_a_revoked_disk_is_not_published_again(kek: Publisher) -> None:
    file = disk(kek.tmp_path / "alma.qcow2")
    name = kek.publish(file)
    kek.site(name)
    kek.revoke(name, "its sshd has a hole")
    b2ct_image("import", kek.folder, kek.tmp_path / "site", "--cloud", code=2)
    told = b2ct_image("publish", file, kek.folder, "--key", kek.key, code=2).output
    assert f"error: {name} was revoked: its sshd has a hole\n" in told
    # This machine has never had it, but knows of the revocation.
    checked = CliRunner().invoke(main, ["check", str(kek.tmp_path / "site")]).output
    assert f"{name}: note: this published image was revoked: its sshd has a hole" in checked


def test_wrong_arguments_are_named(kek: Publisher) -> None:
    file = kek.tmp_path / "alma.qcow2"
    told = b2ct_image("publish", file, kek.folder, "--key", kek.key, code=2).output
    assert f"{file} does not exist" in told
    name = kek.publish(disk(file))
    assert "packages" not in b2ct_image("list", kek.folder).output
    kek.site(name)
    told = b2ct_image("import", kek.folder, kek.tmp_path / "site", code=2).output
    assert "add --cloud for VM images" in told
