"""An ordinary user's work with the real oned, as packaged and with b2ct: `make real-user-test`."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.node.client import DEFAULT_ENDPOINT, Client, RefusedError
from b2ct.node.programs.guard.devices import INHERITED
from b2ct.node.programs.guard.relay import REFUSAL_MARKER
from b2ct.node.programs.guard.tampering import TamperingScan
from b2ct.node.programs.uploads import TMPDIR_LINK
from plugins.module_utils.oned_conf import parse
from tests.containers.places import ROOT
from tests.opennebula.alone import isolate
from tests.opennebula.user_cloud import CEPH, FILES, NETWORK_OF_B2CT, ON_DISK, UserCloud
from tests.opennebula.user_work import WORK, new_image, started
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.frontend_role import run_frontend_tasks
from tests.support.sites.site_texts import BASE

#: The rows of the page, each with the actions that b2ct refuses, and those that work instead.
DIFFERENCES = {
    ("The button *Save as template*", "`onevm save`"): (
        {"vm:save_as_template"}, {"cli:onevm save"},
    ),
    ("A VM's button *Create App*", "`onemarketapp vm import`"): (
        {"vm:create_app_dialog"}, {"cli:onemarketapp vm import"},
    ),
    ("A template's button *Export*", "`onemarketapp vm-template import`"): (
        {"export a template"}, {"cli:onemarketapp vm-template import"},
    ),
    ("Publishing another user's image", "`oneimage clone` it first"): (
        {"publish another user's image"}, {"cli:oneimage clone"},
    ),
    ("An empty image with a custom format", "raw or qcow2"): (
        {"image with a custom format"}, {"image:create_dialog"},
    ),
    ("A disk's or NIC's restricted attribute", "an admin's template"): (
        {"restricted DISK", "restricted NIC"}, {"an admin's template"},
    ),
    ("A script that ends in `]]`", "`START_SCRIPT_BASE64`"): (
        {"script that ends in ]]"}, {"script in Base64"},
    ),
    ("Another text that ends in `]]`", "append a full stop"): (
        {"text that ends in ]]"}, {"text with a full stop"},
    ),
    ("Setting `LOGIN_TOKEN`", "`oneuser token-create`"): (
        {"own LOGIN_TOKEN"}, {"cli:oneuser token-create"},
    ),
    ("`onevm exec`", "ask an admin"): ({"cli:onevm exec"}, {"an admin's onevm exec"}),
}  # fmt: skip
#: The views offer these, but the packaged ACL rules and restrictions leave them to admins.
FOR_ADMINS = re.compile(
    r".*:chown|user:quotas_dialog|vm:((un)?resched|(live-)?migrate|recover|backup|nic-update)"
)
#: The clipboard; consoles, which first_cloud opens; OneKS, which b2ct does not install.
NOT_TRIED = re.compile(r".*:copy|vm:(vnc|ssh|rdp)|oneks:.*")
PACKAGED_ETC = Path(os.environ.get("ONE_LOCATION", ""), "etc")


def after_the_work(folder: Path, *, hardened: bool) -> Iterator[UserCloud]:
    with UserCloud(folder, hardened=hardened) as cloud:
        cloud.open()
        for part in WORK:
            part(cloud)
        yield cloud


@pytest.fixture(scope="module")
def packaged(tmp_path_factory) -> dict[str, str]:
    """The errors with the packaged configuration, and without the guard."""
    (cloud,) = after_the_work(tmp_path_factory.mktemp("packaged"), hardened=False)
    return cloud.errors


@pytest.fixture(scope="module")
def cloud(packaged, tmp_path_factory) -> Iterator[UserCloud]:
    """It needs the ports of the other one."""
    yield from after_the_work(tmp_path_factory.mktemp("hardened"), hardened=True)


@pytest.fixture(scope="module")
def deployed_etc(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("role")
    shutil.copytree(PACKAGED_ETC, folder / "one")
    (folder / "site.yml").write_text(BASE)
    assert run_frontend_tasks(folder, "web_interfaces")
    return folder / "one"


def buttons(etc: Path) -> set[str]:
    """Return the actions that the views user and cloud offer."""

    def enabled(node: Any, panel: str = "") -> Iterator[str]:
        if not isinstance(node, dict) or node.get("enabled") is False:
            return
        for action, state in (node.get("actions") or {}).items():
            if state is True or (isinstance(state, dict) and state.get("enabled")):
                yield "attributes" if panel == "attributes_panel" else action
        for name, child in node.items():
            yield from enabled(child, name)

    return {
        f"{file.name.removesuffix('-tab.yaml')}:{action}"
        for view in ("user", "cloud")
        for file in (etc / "fireedge/sunstone/views" / view).glob("*-tab.yaml")
        for action in enabled(yaml.safe_load(file.read_text()))
    }


def lost(packaged: dict[str, str], cloud: UserCloud) -> dict[str, str]:
    return {action: cloud.errors[action] for action in packaged
            if cloud.errors[action] and not packaged[action]}  # fmt: skip


def test_the_work_has_each_button_of_the_views(packaged):
    offered = {button for button in buttons(PACKAGED_ETC) if not NOT_TRIED.fullmatch(button)}
    assert len(offered) > 100
    assert offered - packaged.keys() == set()


def test_with_the_packaged_configuration_only_admins_actions_fail(packaged):
    unexpected = {
        action: error
        for action, error in packaged.items()
        if bool(error) != bool(FOR_ADMINS.fullmatch(action))
    }
    assert unexpected == {}


def test_b2ct_refuses_nothing_but_the_listed_differences(packaged, cloud):
    listed = {action for refused, _ in DIFFERENCES.values() for action in refused}
    assert cloud.errors.keys() == packaged.keys()
    assert lost(packaged, cloud).keys() == listed, lost(packaged, cloud)


def test_b2ct_allows_nothing_more(packaged, cloud):
    assert [
        action for action, error in packaged.items() if error and not cloud.errors[action]
    ] == []


def test_each_difference_has_a_way_that_works(cloud):
    ways = {way: cloud.errors[way] for _, instead in DIFFERENCES.values() for way in instead}
    assert ways == dict.fromkeys(ways, "")


def test_the_page_has_these_differences():
    page = (ROOT / "docs/reference/api-filter.md").read_text()
    section = page.partition("\n## What users do differently\n")[2].partition("\n## ")[0]
    assert re.findall(r"^\| (.+) \| (.+) \|$", section, re.MULTILINE)[1:] == list(DIFFERENCES)


def test_just_the_buttons_that_cannot_work_are_switched_off(packaged, cloud, deployed_etc):
    offered = buttons(PACKAGED_ETC)
    assert offered - buttons(deployed_etc) == offered & lost(packaged, cloud).keys()


def test_a_vm_from_a_saved_template_inherits_its_protection_again(cloud):
    vm = cloud.shown("vm", cloud.copy_of_saved)
    nics = [{key: nic.findtext(key) for key in NETWORK_OF_B2CT} for nic in vm.iter("NIC")]
    assert nics == [NETWORK_OF_B2CT] * 2
    saved, volatile = vm.findall("TEMPLATE/DISK")
    assert saved.findtext("IMAGE") == "saved-disk-0"
    assert {key: volatile.findtext(key) for key in (*CEPH, "FS")} == CEPH | {"FS": "ext4"}


def test_saving_leaves_out_all_that_is_both_inherited_and_restricted(cloud):
    entries = parse((cloud.one / "etc/oned.conf").read_text())

    def listed(name: str, prefix: str = "") -> set[str]:
        return {prefix + it.single.value for it in entries if it.name == name and it.single}

    inherited = listed("INHERIT_VNET_ATTR", "NIC/") | listed("INHERIT_DATASTORE_ATTR", "DISK/")
    assert inherited & listed("VM_RESTRICTED_ATTR") <= INHERITED


@pytest.mark.parametrize(
    "attribute",
    ["FS=ext4$x", "FORMAT=raw$x", "SIZE=1$x", "DISK_TYPE=RBD", "POOL_NAME=a", "SOURCE=a"],
)
def test_the_filter_refuses_what_oned_leaves_to_it(cloud, attribute):
    disk = f"DISK=[TYPE=fs,{attribute},SIZE=1]"
    vm = started(cloud)
    own = cloud.call("template.clone", 0, attribute.partition("=")[0], False)
    calls = (
        ("one.vm.attach", vm, disk),
        ("one.vm.allocate", f"CPU=0.1 MEMORY=1 {disk}", True),
        ("one.template.instantiate", 0, "", True, disk, False),
        ("one.template.update", own, disk, 1),
    )
    for client in (cloud.browser, Client(cloud.for_users, str(cloud.folder / "ada"))):
        for call in calls:
            with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: .*DISK/"):
                client.call(*call)


def test_only_those_who_may_use_an_appliance_import_it(cloud):
    text = "NAME=private TYPE=IMAGE ORIGIN_ID=0"
    app = cloud.oned.call("one.marketapp.allocate", text, cloud.market)
    cloud.wait("marketapp", app, "STATE", "1")
    (rule,) = (
        rule for rule in cloud.oned.info("one.acl.info")
        if "MARKETPLACE+MARKETPLACEAPP" in rule.findtext("STRING", "")
    )  # fmt: skip
    cloud.oned.call("one.acl.delrule", int(rule.findtext("ID")))
    with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: FROM_APP"):
        cloud.call("image.allocate", {"NAME": "taken", "FROM_APP": str(app)}, ON_DISK, False)
    # oned itself does not ask.
    direct = Client(auth_file=str(cloud.folder / "ada"))
    assert direct.call("one.image.allocate", f"NAME=taken FROM_APP={app}", ON_DISK, False)


def test_an_admin_in_the_browser_may_still_set_them(cloud):
    admin = Client(cloud.for_services, login=cloud.token_of("oneadmin"))
    number = admin.call("one.template.allocate", "NAME=rbd DISK=[DISK_TYPE=RBD,FS=btrfs]")
    assert cloud.shown("template", number).findtext("TEMPLATE/DISK/FS") == "btrfs"


def test_the_scan_suspects_nothing_of_this_work(cloud):
    assert TamperingScan(cloud.oned).suspects() == []


def test_uploads_are_imported_from_the_datastores_volume_and_removed(cloud, deployed_etc):
    settings = (deployed_etc / "fireedge/sunstone/sunstone-server.conf").read_text()
    tmpdir = Path(yaml.safe_load(settings)["tmpdir"])
    TMPDIR_LINK.parent.mkdir()
    place = oned_replacements(DEFAULT_ENDPOINT, cloud.login)
    program = install_program("uploads", cloud.folder / "b2ct-uploads", place)
    subprocess.run([program, "link", cloud.datastores], check=True)
    for name in ("disk", "script", "arriving"):
        (tmpdir / name).write_bytes(bytes(1 << 20))
    assert tmpdir.resolve().parent == cloud.datastores

    def import_fails(path: Path) -> bool:
        try:
            image = cloud.call("image.allocate", {"NAME": "x", "PATH": str(path)}, ON_DISK, False)
        except RefusedError:
            return True
        cloud.wait("image", image, "STATE", lambda state: state in ("1", "5"))
        error = cloud.shown("image", image).findtext("TEMPLATE/ERROR", "")
        cloud.call("image.delete", image, True)
        return "RESTRICTED_DIRS" in error

    assert import_fails(tmpdir / "disk")
    subprocess.run([program, "tidy", cloud.datastores], check=True)
    new_image(cloud, ON_DISK, NAME="uploaded", TYPE="OS", PATH=str(tmpdir / "disk"))
    new_image(cloud, FILES, NAME="uploaded file", TYPE="CONTEXT", PATH=str(tmpdir / "script"))
    others = Path(cloud.shown("image", 0).findtext("SOURCE", ""))
    assert import_fails(tmpdir / ".." / others.relative_to(cloud.datastores))
    subprocess.run([program, "tidy", cloud.datastores], check=True)
    assert [file.name for file in tmpdir.iterdir()] == ["arriving"]


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
