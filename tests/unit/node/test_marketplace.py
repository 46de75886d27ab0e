"""The marketplace's refusals and limits. The ``appliances`` scenario tests the real OpenNebula."""

from __future__ import annotations

import base64
import fcntl
import hashlib
import os
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from b2ct.errors import B2ctError
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.opennebula.endorse import Endorsement, endorse
from b2ct.shared.node import appliances
from b2ct.shared.node.client import Client, RefusedError
from b2ct.shared.node.programs import marketplace
from b2ct.shared.node.programs.guard.values import RejectionError
from b2ct.shared.node.programs.storage_step.market import _commit_disk
from tests.support.ansible import role_settings
from tests.support.doubles.oned.methods import METHODS
from tests.support.media.desktops import qemu_img
from tests.support.node.allow_list import StubOned, filtered_arguments
from tests.support.node.guard import running_frontend
from tests.support.node.node_programs import install_program
from tests.support.sites.site_texts import BASE, problems_of

pytestmark = pytest.mark.integration

MIB = 1 << 20
FIRST_FILE = "a" * 32
SECOND_FILE = "b" * 32
CONFLICTING_ACL = "{users: '@users', resources: [MARKETPLACEAPP], rights: [MANAGE]}"


def appliance_xml(app_id=1, owner="ada", file=FIRST_FILE, state=1, market=100, more=""):
    return (
        f"<MARKETPLACEAPP><ID>{app_id}</ID><UNAME>{owner}</UNAME><STATE>{state}</STATE>"
        f"<SOURCE>https://cloud.example.org/marketplace/{file}</SOURCE>"
        f"<MARKETPLACE_ID>{market}</MARKETPLACE_ID>{more}</MARKETPLACEAPP>"
    )


def market_xml(folder, size=4 * MIB, keep_free=0):
    return (
        f"<MARKETPLACE><ID>100</ID><UID>0</UID><TEMPLATE><PUBLIC_DIR>{folder}</PUBLIC_DIR>"
        f"<B2CT_SIZE>{size}</B2CT_SIZE><B2CT_KEEP_FREE>{keep_free}</B2CT_KEEP_FREE>"
        "</TEMPLATE></MARKETPLACE>"
    )


def stub_oned(*apps, images=""):
    """Return an oned stub that has these appliances, bans mallory, and records its calls."""
    pools = {
        "one.marketpool.info": market_xml(appliances.FOLDER),
        "one.marketapppool.info": "".join(apps),
        "one.imagepool.info": images,
        "one.documentpool.info": "<DOCUMENT><TEMPLATE><USER>mallory</USER></TEMPLATE></DOCUMENT>",
        "one.datastorepool.info": "<DATASTORE><ID>1</ID><TYPE>0</TYPE></DATASTORE>",
    }
    calls = []
    return SimpleNamespace(
        info=lambda method, *_: ElementTree.fromstring(f"<POOL>{pools[method]}</POOL>"),
        call=lambda *call: calls.append(call),
        calls=calls,
    )


@pytest.fixture(scope="module")
def frontend(tmp_path_factory):
    """Yield a front-end mock with the guard deployed."""
    with running_frontend(tmp_path_factory.mktemp("guard")) as guarded:
        guarded.deploy()
        yield guarded


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("marketplace: {groups: [user]}", "did you mean 'users'"),
        ("marketplace: {groups: []}", "marketplace.groups"),
        ("marketplace: {groups: [users], size: 1KiB}", "marketplace.size"),
        (
            f"marketplace: {{groups: [users]}}\nopennebula: {{acls: [{CONFLICTING_ACL}]}}",
            "already sets",
        ),
    ],
)
def test_invalid_marketplace_setting_is_reported(tmp_path, section, message):
    (problem,) = problems_of(tmp_path, f"{BASE}{section}\n")
    assert message in problem


def test_marketplace_section_sets_the_size_limit_and_one_acl_rule(tmp_path):
    (tmp_path / "site.yml").write_text(BASE + "marketplace: {groups: [users, users], size: 1GiB}\n")
    site_inventory = inventory(load_site(tmp_path))
    (rule,) = site_inventory.site_variables["opennebula_objects_acls"]
    assert (rule["users"], rule["rights"]) == ("@users", ["CREATE"])
    variables = site_inventory.host_variables["control1"].items()
    role_variables = {name: value for name, value in variables if name.startswith("marketplace_")}
    assert role_settings.settings("marketplace", **role_variables)["size"] == 1 << 30


def test_registering_twice_updates_the_one_marketplace(frontend):
    oned = Client(frontend.oned.endpoint, str(frontend.folder / "one_auth"))
    for size in (1, 2):
        marketplace.register(oned, {"url": "https://example.org", "size": size, "keep_free": 0})
    (market,) = oned.info("one.marketpool.info")
    assert market.findtext("TEMPLATE/B2CT_SIZE") == "2"


def test_user_can_publish_only_an_own_image(frontend, monkeypatch):
    """``ORIGIN_ID=-1`` means no image, and is allowed. The mock answers each call with ID 7.

    The foreign image is usable by everybody, but is refused however its ID is written.
    """
    monkeypatch.setitem(METHODS, "one.marketapp.allocate", ("si", lambda *_: 7))
    own_image, foreign_image = (
        frontend.admin("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1", 1)
        for name in ("own", "foreign")
    )
    frontend.admin("one.image.chown", own_image, frontend.ada, -1)
    frontend.admin("one.image.chmod", foreign_image, 1, 1, 0, 1, 0, 0, 1, 0, 0)
    token = f"serveradmin:ada:{frontend.token('ada')}"
    for ada in (
        Client(frontend.filter, login="ada:ada-s-own"),
        Client(frontend.guard, login=token),
    ):
        for origin in (own_image, -1):
            assert ada.call("one.marketapp.allocate", f"ORIGIN_ID={origin}", 100) == 7
        for template in (
            f"origin_id={foreign_image}",
            f"ORIGIN_ID=+{foreign_image}x",
            f"ORIGIN_ID={own_image}\nORIGIN_ID={foreign_image}",
            f"<T><origin_id>-1</origin_id><ORIGIN_ID>{foreign_image}</ORIGIN_ID></T>",
        ):
            with pytest.raises(RefusedError, match="ORIGIN_ID must be"):
                ada.call("one.marketapp.allocate", template, 100)


@pytest.mark.parametrize(
    ("template", "image_xml", "message"),
    [
        ("TYPE=OS", "<TYPE>0</TYPE>", "TYPE must be IMAGE or"),
        ("", "<TYPE>0</TYPE><LOCK/>", "is locked"),
        ("", "<TYPE>5</TYPE>", "must have the type"),
        ("TYPE=image", "<TYPE>0</TYPE><SNAPSHOTS><SNAPSHOT/></SNAPSHOTS>", "has snapshots"),
    ],
)
def test_publishing_is_refused_for_wrong_type_lock_or_snapshots(template, image_xml, message):
    oned = StubOned(user_own="<ID>2</ID>", image_2=image_xml)
    with pytest.raises(RejectionError, match=message):
        filtered_arguments("marketapp.allocate", f"ORIGIN_ID=2\n{template}", 100, oned=oned)


@pytest.fixture
def publisher(tmp_path):
    """Return a launcher for the marketplace driver's scripts, wrapped by ``storage_step``.

    The fake ``import`` script writes ``size`` bytes and exits with ``code``.
    """
    program = install_program("storage_step", tmp_path / "storage_step")
    folder = tmp_path / "files"
    script = tmp_path / "market/http/import"
    folder.mkdir()
    script.parent.mkdir(parents=True)
    shutil.copy(Path(__file__).parents[2] / "support/doubles/storage_hosts/market-import", script)

    def start(size, code=0, action="import", **limits):
        message = base64.b64encode(
            f"<DATA>{appliance_xml()}{market_xml(folder, **limits)}</DATA>".encode()
        )
        return subprocess.Popen([program, script.with_name(action), message, str(size), str(code)])

    return SimpleNamespace(start=start, folder=folder, disks=lambda: list(folder.rglob("[!.]*")))


def test_concurrent_imports_together_cannot_exceed_the_size_limit(publisher, capfd):
    """Two imports of 3 MiB compete for a marketplace of 4 MiB."""
    copies = [publisher.start(3 * MIB) for _ in range(2)]
    assert sorted(copy.wait() for copy in copies) == [0, 1]
    assert [disk.stat().st_size for disk in publisher.disks()] == [3 * MIB]
    assert "the marketplace has only 1 MiB left" in capfd.readouterr().err


@pytest.mark.parametrize("options", [{"keep_free": 1 << 60}, {"code": 1}])
def test_a_full_volume_or_a_failed_copy_leaves_no_file(publisher, options):
    assert publisher.start(MIB, **options).wait() == 1
    assert publisher.disks() == []


def test_only_files_of_interrupted_imports_and_deleted_apps_are_removed(publisher):
    """The deleted appliance has the file ``a…``, and ``c…`` is an interrupted import.

    The unrelated ``b…`` stays, and so does the new import, whose name starts with 0.
    """
    (publisher.folder / ".incoming").mkdir()
    for name in (FIRST_FILE, SECOND_FILE, f".incoming/{'c' * 32}"):
        (publisher.folder / name).touch()
    assert publisher.start(1).wait() == publisher.start(0, action="delete").wait() == 0
    assert sorted(disk.name[0] for disk in publisher.disks()) == ["0", "b"]


def test_a_deletion_removes_an_interrupted_copy_but_not_a_running_one(publisher):
    """The test holds the lock, as a running import does."""
    partial_copy = publisher.folder / ".incoming" / SECOND_FILE
    partial_copy.parent.mkdir()
    partial_copy.touch()
    with (publisher.folder / ".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert publisher.start(0, action="delete").wait(timeout=600) == 0
        assert partial_copy.exists()
    assert publisher.start(0, action="delete").wait() == 0
    assert not partial_copy.exists()


def test_disk_is_fsynced_before_the_rename_and_its_folder_after(tmp_path, monkeypatch):
    disk = tmp_path / ".incoming" / FIRST_FILE
    disk.parent.mkdir()
    disk.touch()
    flushed = []

    def record(descriptor):
        is_renamed = (tmp_path / FIRST_FILE).exists()
        flushed.append((Path(f"/proc/self/fd/{descriptor}").resolve(), is_renamed))

    monkeypatch.setattr(os, "fsync", record)
    _commit_disk(disk)
    assert flushed == [(disk, False), (tmp_path, True)]


def test_a_file_without_an_appliance_is_reported(tmp_path, monkeypatch):
    """The only appliance refers to ``FIRST_FILE``, so the second file is an orphan."""
    monkeypatch.setattr(marketplace, "LINKS_DIR", str(tmp_path / "links"))
    monkeypatch.setattr(appliances, "FOLDER", str(tmp_path))
    for name in (FIRST_FILE, SECOND_FILE):
        (tmp_path / name).touch()
    (problem,) = marketplace.run_round(
        stub_oned(appliance_xml()), role_settings.settings("marketplace")
    )
    assert SECOND_FILE in problem and problem.cause == "limit"


def test_a_ban_withdraws_downloads_appliances_and_endorsed_images(tmp_path, monkeypatch):
    """The banned mallory owns appliance 2, which claims to be ada's, and authored image 9.

    Only ada's enabled appliance 1 keeps a download link. Its file does not exist here, which is the
    one problem.
    """
    monkeypatch.setattr(marketplace, "LINKS_DIR", str(tmp_path))
    (tmp_path / SECOND_FILE).symlink_to("disk")
    images = "".join(
        f"<IMAGE><ID>{image_id}</ID><PERMISSIONS><OTHER_U>1</OTHER_U></PERMISSIONS>"
        f"<TEMPLATE><B2CT_AUTHOR>{author}</B2CT_AUTHOR></TEMPLATE></IMAGE>"
        for image_id, author in ((8, "ada"), (9, "mallory"))
    )
    disguised = appliance_xml(
        2, "mallory", SECOND_FILE, more="<TEMPLATE><UNAME>ada</UNAME></TEMPLATE>"
    )
    disabled = appliance_xml(3, file="c" * 32, state=4)
    in_other_market = appliance_xml(4, file="d" * 32, market=0)
    oned = stub_oned(appliance_xml(), disguised, disabled, in_other_market, images=images)
    (problem,) = marketplace.run_round(oned, role_settings.settings("marketplace"))
    assert "appliance 1 has no file" in problem
    assert [link.name for link in tmp_path.iterdir()] == [FIRST_FILE]
    assert [call[:2] for call in oned.calls] == [
        *(("one.market.update", 100), ("one.image.chmod", 9)),
        *(("one.marketapp.unlock", 2), ("one.marketapp.enable", 2)),
    ]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "refers to other files"),
        ({"more": "<MD5>0</MD5>"}, "does not match its checksum"),
        ({"owner": "mallory"}, "is banned"),
        ({"state": 2}, "not a disk in the state READY"),
        ({"file": ".."}, "not a disk in the state READY"),
        ({"market": 0}, "has no appliance 1"),
    ],
)
def test_endorse_neither_signs_nor_imports_an_invalid_appliance(tmp_path, fields, message):
    """The disk is a qcow2 file with a backing file, so even the unchanged case is invalid."""
    qemu_img("create", "-f", "qcow2", "-u", "-b", "parent", "-F", "raw", tmp_path / "disk", "1M")
    content = (tmp_path / "disk").read_bytes()
    md5 = hashlib.md5(content, usedforsecurity=False).hexdigest()
    oned = stub_oned(appliance_xml(**{"more": f"<MD5>{md5}</MD5>"} | fields))
    transfer = SimpleNamespace(oned=oned, read=lambda *_: [content])
    with pytest.raises(B2ctError, match=message):
        endorse(transfer, Endorsement(1, "analysis", tmp_path / "signed", Path("key"), "1"), "lab")
    assert oned.calls == [] and not (tmp_path / "signed").exists()


@pytest.mark.parametrize("name", ["../a", "42", "b2ct-import", "Analysis", "a" * 61, "a\n"])
def test_invalid_name_for_an_endorsed_image_is_refused(name):
    with pytest.raises(B2ctError, match="cannot be the name"):
        Endorsement(1, name, Path(), Path("key"), "default").check()
