"""The marketplace's refusals and limits. The scenario ``appliances`` has the real OpenNebula."""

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
from b2ct.node import appliances
from b2ct.node.client import Client, RefusedError
from b2ct.node.programs import marketplace
from b2ct.node.programs.guard.calls import Call
from b2ct.node.programs.guard.publishing import check_appliance
from b2ct.node.programs.guard.values import RejectionError
from b2ct.node.programs.storage_step.market import _commit_disk
from b2ct.opennebula.endorse import Endorsement, endorse
from tests.support.ansible import role_settings
from tests.support.doubles.oned.methods import METHODS
from tests.support.media.desktops import qemu_img
from tests.support.node.guard import running_frontend
from tests.support.node.node_programs import install_program
from tests.support.sites.site_texts import BASE, problems_of

pytestmark = pytest.mark.integration

MIB = 1 << 20
FIRST = "a" * 32
SECOND = "b" * 32
RULE = "{users: '@users', resources: [MARKETPLACEAPP], rights: [MANAGE]}"


def app(number=1, owner="ada", file=FIRST, state=1, market=100, more=""):
    return (
        f"<MARKETPLACEAPP><ID>{number}</ID><UNAME>{owner}</UNAME><STATE>{state}</STATE>"
        f"<SOURCE>https://cloud.example.org/marketplace/{file}</SOURCE>"
        f"<MARKETPLACE_ID>{market}</MARKETPLACE_ID>{more}</MARKETPLACEAPP>"
    )


def market_xml(folder, size=4 * MIB, keep_free=0):
    return (
        f"<MARKETPLACE><ID>100</ID><UID>0</UID><TEMPLATE><PUBLIC_DIR>{folder}</PUBLIC_DIR>"
        f"<B2CT_SIZE>{size}</B2CT_SIZE><B2CT_KEEP_FREE>{keep_free}</B2CT_KEEP_FREE>"
        "</TEMPLATE></MARKETPLACE>"
    )


def oned_with(*apps, images=""):
    """Return a stand-in that records its calls, in which mallory is banned."""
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
def front(tmp_path_factory):
    with running_frontend(tmp_path_factory.mktemp("guard")) as front:
        front.deploy()
        yield front


@pytest.mark.parametrize(
    ("section", "words"),
    [
        ("marketplace: {groups: [user]}", "did you mean 'users'"),
        ("marketplace: {groups: []}", "marketplace.groups"),
        ("marketplace: {groups: [users], size: 1KiB}", "marketplace.size"),
        (f"marketplace: {{groups: [users]}}\nopennebula: {{acls: [{RULE}]}}", "already sets"),
    ],
)
def test_a_bad_setting_is_reported(tmp_path, section, words):
    (problem,) = problems_of(tmp_path, f"{BASE}{section}\n")
    assert words in problem


def test_the_section_reaches_the_program_and_the_acl(tmp_path):
    (tmp_path / "site.yml").write_text(BASE + "marketplace: {groups: [users, users], size: 1GiB}\n")
    found = inventory(load_site(tmp_path))
    (rule,) = found.site_variables["opennebula_objects_acls"]
    assert (rule["users"], rule["rights"]) == ("@users", ["CREATE"])
    variables = found.host_variables["control1"].items()
    of_role = {name: value for name, value in variables if name.startswith("marketplace_")}
    assert role_settings.settings("marketplace", **of_role)["size"] == 1 << 30


def test_the_marketplace_is_registered_once_and_follows_its_settings(front):
    oned = Client(front.oned.endpoint, str(front.folder / "one_auth"))
    for size in (1, 2):
        marketplace.register(oned, {"url": "https://example.org", "size": size, "keep_free": 0})
    (market,) = oned.info("one.marketpool.info")
    assert market.findtext("TEMPLATE/B2CT_SIZE") == "2"


def test_only_an_image_of_the_caller_is_published(front, monkeypatch):
    monkeypatch.setitem(METHODS, "one.marketapp.allocate", ("si", lambda *_: 7))
    own, foreign = (
        front.admin("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1", 1)
        for name in ("own", "foreign")
    )
    front.admin("one.image.chown", own, front.ada, -1)
    front.admin("one.image.chmod", foreign, 1, 1, 0, 1, 0, 0, 1, 0, 0)
    token = f"serveradmin:ada:{front.token('ada')}"
    for ada in (Client(front.filter, login="ada:ada-s-own"), Client(front.guard, login=token)):
        for origin in (own, -1):
            assert ada.call("one.marketapp.allocate", f"ORIGIN_ID={origin}", 100) == 7
        for template in (
            f"origin_id={foreign}",
            f"ORIGIN_ID=+{foreign}x",
            f"ORIGIN_ID={own}\nORIGIN_ID={foreign}",
            f"<T><origin_id>-1</origin_id><ORIGIN_ID>{foreign}</ORIGIN_ID></T>",
        ):
            with pytest.raises(RefusedError, match="one image that you own"):
                ada.call("one.marketapp.allocate", template, 100)


@pytest.mark.parametrize(
    ("template", "image", "words"),
    [
        ("TYPE=OS", "<TYPE>0</TYPE>", "TYPE of an appliance"),
        ("", "<TYPE>0</TYPE><LOCK/>", "is locked"),
        ("", "<TYPE>5</TYPE>", "must have the type"),
        ("TYPE=image", "<TYPE>0</TYPE><SNAPSHOTS><SNAPSHOT/></SNAPSHOTS>", "has snapshots"),
    ],
)
def test_an_unfit_image_is_not_published(template, image, words):
    user_and_image = ElementTree.fromstring(f"<BOTH><ID>2</ID><UID>2</UID>{image}</BOTH>")
    call = Call("one.marketapp.allocate", "ada:password", (f"ORIGIN_ID=2\n{template}", 100))
    with pytest.raises(RejectionError, match=words):
        check_appliance(call, lambda _: SimpleNamespace(info=lambda *_: user_and_image))


@pytest.fixture
def publisher(tmp_path):
    """Start the driver's scripts. Its ``import`` writes so many bytes, and exits with a code."""
    program = install_program("storage_step", tmp_path / "storage_step")
    folder = tmp_path / "files"
    script = tmp_path / "market/http/import"
    folder.mkdir()
    script.parent.mkdir(parents=True)
    shutil.copy(Path(__file__).parents[2] / "support/doubles/storage_hosts/market-import", script)

    def start(size, code=0, action="import", **limits):
        message = base64.b64encode(f"<DATA>{app()}{market_xml(folder, **limits)}</DATA>".encode())
        return subprocess.Popen([program, script.with_name(action), message, str(size), str(code)])

    return SimpleNamespace(start=start, folder=folder, disks=lambda: list(folder.rglob("[!.]*")))


def test_simultaneous_copies_share_the_limit(publisher, capfd):
    copies = [publisher.start(3 * MIB) for _ in range(2)]
    assert sorted(copy.wait() for copy in copies) == [0, 1]
    assert [disk.stat().st_size for disk in publisher.disks()] == [3 * MIB]
    assert "the marketplace has only 1 MiB left" in capfd.readouterr().err


@pytest.mark.parametrize("options", [{"keep_free": 1 << 60}, {"code": 1}])
def test_a_full_volume_or_a_failed_copy_leaves_no_file(publisher, options):
    assert publisher.start(MIB, **options).wait() == 1
    assert publisher.disks() == []


def test_only_an_interrupted_copy_and_a_deleted_appliance_are_removed(publisher):
    (publisher.folder / ".incoming").mkdir()
    for name in (FIRST, SECOND, f".incoming/{'c' * 32}"):
        (publisher.folder / name).touch()
    assert publisher.start(1).wait() == publisher.start(0, action="delete").wait() == 0
    assert sorted(disk.name[0] for disk in publisher.disks()) == ["0", "b"]


def test_a_deletion_removes_an_interrupted_copy_but_not_a_running_one(publisher):
    partial = publisher.folder / ".incoming" / SECOND
    partial.parent.mkdir()
    partial.touch()
    with (publisher.folder / ".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert publisher.start(0, action="delete").wait(timeout=600) == 0
        assert partial.exists()
    assert publisher.start(0, action="delete").wait() == 0
    assert not partial.exists()


def test_the_data_and_the_name_of_a_disk_are_flushed(tmp_path, monkeypatch):
    disk = tmp_path / ".incoming" / FIRST
    disk.parent.mkdir()
    disk.touch()
    flushed = []

    def record(descriptor):
        is_renamed = (tmp_path / FIRST).exists()
        flushed.append((Path(f"/proc/self/fd/{descriptor}").resolve(), is_renamed))

    monkeypatch.setattr(os, "fsync", record)
    _commit_disk(disk)
    assert flushed == [(disk, False), (tmp_path, True)]


def test_a_file_without_an_appliance_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(marketplace, "LINKS_DIR", str(tmp_path / "links"))
    monkeypatch.setattr(appliances, "FOLDER", str(tmp_path))
    for name in (FIRST, SECOND):
        (tmp_path / name).touch()
    (problem,) = marketplace.run_round(oned_with(app()), role_settings.settings("marketplace"))
    assert SECOND in problem and problem.cause == "limit"


def test_a_ban_withdraws_downloads_appliances_and_endorsed_images(tmp_path, monkeypatch):
    monkeypatch.setattr(marketplace, "LINKS_DIR", str(tmp_path))
    (tmp_path / SECOND).symlink_to("disk")
    images = "".join(
        f"<IMAGE><ID>{number}</ID><PERMISSIONS><OTHER_U>1</OTHER_U></PERMISSIONS>"
        f"<TEMPLATE><B2CT_AUTHOR>{author}</B2CT_AUTHOR></TEMPLATE></IMAGE>"
        for number, author in ((8, "ada"), (9, "mallory"))
    )
    disguised = app(2, "mallory", SECOND, more="<TEMPLATE><UNAME>ada</UNAME></TEMPLATE>")
    disabled = app(3, file="c" * 32, state=4)
    elsewhere = app(4, file="d" * 32, market=0)
    oned = oned_with(app(), disguised, disabled, elsewhere, images=images)
    (problem,) = marketplace.run_round(oned, role_settings.settings("marketplace"))
    assert "appliance 1 has no file" in problem
    assert [link.name for link in tmp_path.iterdir()] == [FIRST]
    assert [call[:2] for call in oned.calls] == [
        *(("one.market.update", 100), ("one.image.chmod", 9)),
        *(("one.marketapp.unlock", 2), ("one.marketapp.enable", 2)),
    ]


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({}, "refers to other files"),
        ({"more": "<MD5>0</MD5>"}, "does not match its checksum"),
        ({"owner": "mallory"}, "is banned"),
        ({"state": 2}, "not a disk in the state READY"),
        ({"file": ".."}, "not a disk in the state READY"),
        ({"market": 0}, "has no appliance 1"),
    ],
)
def test_an_unfit_appliance_is_neither_signed_nor_imported(tmp_path, fields, words):
    qemu_img("create", "-f", "qcow2", "-u", "-b", "parent", "-F", "raw", tmp_path / "disk", "1M")
    content = (tmp_path / "disk").read_bytes()
    md5 = hashlib.md5(content, usedforsecurity=False).hexdigest()
    oned = oned_with(app(**{"more": f"<MD5>{md5}</MD5>"} | fields))
    transfer = SimpleNamespace(oned=oned, read=lambda *_: [content])
    with pytest.raises(B2ctError, match=words):
        endorse(transfer, Endorsement(1, "analysis", tmp_path / "signed", Path("key"), "1"), "lab")
    assert oned.calls == [] and not (tmp_path / "signed").exists()


@pytest.mark.parametrize("name", ["../a", "42", "b2ct-import", "Analysis", "a" * 61, "a\n"])
def test_a_bad_name_is_refused(name):
    with pytest.raises(B2ctError, match="cannot be the name"):
        Endorsement(1, name, Path(), Path("key"), "default").check()
