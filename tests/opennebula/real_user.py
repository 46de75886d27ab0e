"""Compare what a user can do on stock OpenNebula and with b2ct: `make real-user-test`."""

from __future__ import annotations

import json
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

from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client, RefusedError
from b2ct.shared.node.programs.guard.tampering import TamperingScan
from b2ct.shared.node.programs.guard.values import REFUSAL_MARKER
from b2ct.shared.node.programs.uploads import TMPDIR_LINK
from b2ct.shared.node.serveradmin import RELAYED_ENDPOINT
from tests.containers.places import ROOT
from tests.opennebula.alone import isolate
from tests.opennebula.user_cloud import (
    B2CT_NETWORK_ATTRIBUTES,
    CEPH_ATTRIBUTES,
    IMAGES_DS,
    ON_DISK_DS,
    UserCloud,
)
from tests.opennebula.user_forms import FORM_WORKFLOWS, due_policy, service_body, start_service
from tests.opennebula.user_work import RUNNING, WORKFLOWS, new_image, start_vm, wait_for_state
from tests.support.node.allow_list import TABLE
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.frontend_role import run_frontend_tasks
from tests.support.sites.site_texts import BASE
from tests.support.waiting import until

#: The table rows of docs/reference/api-filter.md, each with the actions that b2ct refuses and the
#: alternatives that work.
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
    ("A *Dummy* NIC", "choose a network"): ({"a NIC without a network"}, {"vm:nic-attach"}),
    ("A script that ends in `]]`", "`START_SCRIPT_BASE64`"): (
        {"script that ends in ]]"}, {"script in Base64"},
    ),
    ("Another text that ends in `]]`", "append a full stop"): (
        {"text that ends in ]]"}, {"text with a full stop"},
    ),
    ("Setting `LOGIN_TOKEN`", "`oneuser token-create`"): (
        {"own LOGIN_TOKEN"}, {"cli:oneuser token-create"},
    ),
    ("A kernel's path on the host", "`KERNEL_DS`"): (
        {"a kernel by its path"}, {"kernels and context files"},
    ),
    ("A file's name with spaces", "letters, digits and `_.-`"): (
        {"a file whose name has a space"}, {"file:rename"},
    ),
    ("Backup jobs", "a scheduled action of the VM"): ({"a backup job"}, {"vm:sched-add"}),
    ("A token for over 31 days", "a shorter one"): (
        {"a token that never ends"}, {"cli:oneuser token-create"},
    ),
    ("`onevm exec`", "ask an admin"): ({"cli:onevm exec"}, {"an admin's onevm exec"}),
}  # fmt: skip
#: The views offer these, but the packaged ACL rules and restrictions leave them to admins.
ADMIN_ONLY_ACTIONS = re.compile(
    r".*:chown|user:quotas_dialog|vm:((un)?resched|(live-)?migrate|recover|backup|nic-update)"
)
#: Not tested here: the clipboard; consoles, which first_cloud tests; OneKS, which b2ct does not
#: install.
UNTESTED_ACTIONS = re.compile(r".*:copy|vm:(vnc|ssh|rdp)|oneks:.*")
PACKAGED_ETC = Path(os.environ.get("ONE_LOCATION", ""), "etc")


def cloud_after_workflows(folder: Path, *, hardened: bool) -> Iterator[UserCloud]:
    """Start a cloud, run all of the user's workflows, and yield the cloud."""
    with UserCloud(folder, hardened=hardened) as cloud:
        cloud.open()
        for workflow in (*WORKFLOWS, *FORM_WORKFLOWS):
            workflow(cloud)
        yield cloud


@pytest.fixture(scope="module")
def stock_errors(tmp_path_factory) -> dict[str, str]:
    """Return the error of each action ("" if none) on stock OpenNebula, without the guard."""
    (cloud,) = cloud_after_workflows(tmp_path_factory.mktemp("packaged"), hardened=False)
    return cloud.errors


@pytest.fixture(scope="module")
def hardened_cloud(stock_errors, tmp_path_factory) -> Iterator[UserCloud]:
    """Yield the cloud with b2ct's guard; it starts after the stock one has freed the ports."""
    yield from cloud_after_workflows(tmp_path_factory.mktemp("hardened"), hardened=True)


@pytest.fixture(scope="module")
def deployed_etc(tmp_path_factory) -> Path:
    """Return a copy of OpenNebula's etc folder, as the front-end role configures it."""
    folder = tmp_path_factory.mktemp("role")
    shutil.copytree(PACKAGED_ETC, folder / "one")
    (folder / "site.yml").write_text(BASE)
    assert run_frontend_tasks(folder, "web_interfaces")
    return folder / "one"


def enabled_buttons(etc: Path) -> set[str]:
    """Return the actions, as ``TAB:NAME``, that FireEdge's user and cloud views enable."""

    def enabled(node: Any, panel: str = "") -> Iterator[str]:
        """Yield the enabled actions below a node of a view's YAML.

        All actions of the attributes panel count as the one action ``attributes``.
        """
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


def refused_only_by_b2ct(packaged: dict[str, str], cloud: UserCloud) -> dict[str, str]:
    """Return the error of each action that works on stock OpenNebula but fails with b2ct.

    ``packaged`` maps each action to its error on stock OpenNebula, or to "" if it worked.
    """
    return {action: cloud.errors[action] for action in packaged
            if cloud.errors[action] and not packaged[action]}  # fmt: skip


def test_workflows_cover_every_button_of_the_user_views(stock_errors):
    """The simulated user has tried each FireEdge button: ``stock_errors`` has a key for it."""
    offered = {
        button for button in enabled_buttons(PACKAGED_ETC) if not UNTESTED_ACTIONS.fullmatch(button)
    }
    assert len(offered) > 100
    assert offered - stock_errors.keys() == set()


def test_stock_configuration_refuses_exactly_the_admin_actions(stock_errors):
    unexpected = {
        action: error
        for action, error in stock_errors.items()
        if bool(error) != bool(ADMIN_ONLY_ACTIONS.fullmatch(action))
    }
    assert unexpected == {}


def test_b2ct_refuses_nothing_but_the_listed_differences(stock_errors, hardened_cloud):
    """Only the actions in ``DIFFERENCES`` work on stock OpenNebula but fail with b2ct."""
    listed = {action for refused, _ in DIFFERENCES.values() for action in refused}
    assert hardened_cloud.errors.keys() == stock_errors.keys()
    assert refused_only_by_b2ct(stock_errors, hardened_cloud).keys() == listed, (
        refused_only_by_b2ct(stock_errors, hardened_cloud)
    )


def test_b2ct_allows_no_action_that_stock_configuration_refuses(stock_errors, hardened_cloud):
    assert [
        action
        for action, error in stock_errors.items()
        if error and not hardened_cloud.errors[action]
    ] == []


def test_each_refused_action_has_a_working_alternative(hardened_cloud):
    """The alternatives that the docs recommend ran without error on the cloud with b2ct."""
    errors = {
        action: hardened_cloud.errors[action]
        for _, alternatives in DIFFERENCES.values()
        for action in alternatives
    }
    assert errors == dict.fromkeys(errors, "")


def test_api_filter_page_lists_the_same_differences():
    page = (ROOT / "docs/reference/api-filter.md").read_text()
    section = page.partition("\n## What users do differently\n")[2].partition("\n## ")[0]
    assert re.findall(r"^\| (.+) \| (.+) \|$", section, re.MULTILINE)[1:] == list(DIFFERENCES)


def test_deploy_disables_exactly_the_buttons_that_b2ct_refuses(
    stock_errors, hardened_cloud, deployed_etc
):
    offered = enabled_buttons(PACKAGED_ETC)
    assert (
        offered - enabled_buttons(deployed_etc)
        == offered & refused_only_by_b2ct(stock_errors, hardened_cloud).keys()
    )


def test_vm_from_saved_template_inherits_nic_and_ceph_attributes(hardened_cloud):
    """Restricted attributes that `onevm save` must leave out are inherited again.

    The user's workflows saved a VM with two NICs, an image disk and a volatile disk, and started a
    new VM from that template.
    """
    vm = hardened_cloud.info("vm", hardened_cloud.vm_from_saved)
    nics = [{key: nic.findtext(key) for key in B2CT_NETWORK_ATTRIBUTES} for nic in vm.iter("NIC")]
    assert nics == [B2CT_NETWORK_ATTRIBUTES] * 2
    saved, volatile = vm.findall("TEMPLATE/DISK")
    assert saved.findtext("IMAGE") == "saved-disk-0"
    assert {key: volatile.findtext(key) for key in (*CEPH_ATTRIBUTES, "FS")} == CEPH_ATTRIBUTES | {
        "FS": "ext4"
    }


@pytest.mark.parametrize(
    "attribute",
    ["FS=ext4$x", "FORMAT=raw$x", "SIZE=1$x", "DISK_TYPE=RBD", "POOL_NAME=a", "SOURCE=a"],
)
def test_filter_refuses_unsafe_disk_attribute_in_every_call(hardened_cloud, attribute):
    """Shell characters and admin-only attributes in a DISK are refused in all four calls.

    This holds both for calls from the browser, through FireEdge, and for the user's own API calls.
    """
    disk = f"DISK=[TYPE=fs,{attribute},SIZE=1]"
    vm = start_vm(hardened_cloud)
    own_template = hardened_cloud.call("template.clone", 0, attribute.partition("=")[0], False)
    calls = (
        ("one.vm.attach", vm, disk),
        ("one.vm.allocate", f"CPU=0.1 MEMORY=1 {disk}", True),
        ("one.template.instantiate", 0, "", True, disk, False),
        ("one.template.update", own_template, disk, 1),
    )
    for client in (
        hardened_cloud.browser,
        Client(hardened_cloud.user_endpoint, str(hardened_cloud.folder / "ada")),
    ):
        for call in calls:
            with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: .*DISK/"):
                client.call(*call)


def test_filter_refuses_import_of_appliance_without_use_right(hardened_cloud):
    """A user cannot create an image ``FROM_APP`` an admin's private appliance.

    The test first deletes the default ACL rule that lets everybody use all appliances.
    """
    app_template = "NAME=private TYPE=IMAGE ORIGIN_ID=0"
    app = hardened_cloud.oned.call("one.marketapp.allocate", app_template, hardened_cloud.market)
    hardened_cloud.wait("marketapp", app, "STATE", "1")
    (rule,) = (
        rule for rule in hardened_cloud.oned.info("one.acl.info")
        if "MARKETPLACE+MARKETPLACEAPP" in rule.findtext("STRING", "")
    )  # fmt: skip
    hardened_cloud.oned.call("one.acl.delrule", int(rule.findtext("ID")))
    with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: FROM_APP"):
        hardened_cloud.call(
            "image.allocate", {"NAME": "taken", "FROM_APP": str(app)}, ON_DISK_DS, False
        )
    # Without the filter, oned does not check this permission.
    unfiltered_client = Client(auth_file=str(hardened_cloud.folder / "ada"))
    assert unfiltered_client.call(
        "one.image.allocate", f"NAME=taken FROM_APP={app}", ON_DISK_DS, False
    )


def test_oneflow_does_not_terminate_a_foreign_vm_that_a_service_names(hardened_cloud):
    """A service's owner writes its list of VMs, and OneFlow scales it down by itself."""
    cloud = hardened_cloud
    foreign_vm = cloud.user("bob").call("one.vm.allocate", "CPU=0.1 MEMORY=1", False)
    wait_for_state(cloud, foreign_vm, RUNNING)
    service = start_service(cloud, min_vms=0, max_vms=2)
    body = service_body(cloud, service)
    (role,) = body["roles"]
    role["nodes"][0]["deploy_id"] = foreign_vm
    role["scheduled_policies"] = [due_policy(0)]
    cloud.call("document.update", service, {"BODY": json.dumps(body)}, 1)
    log = cloud.one_location / "var/oned.log"
    refusal = f"Not authorized to perform MANAGE VM [{foreign_vm}]"
    until("oned refuses OneFlow's call", lambda: refusal in log.read_text(errors="replace"), 120)
    assert cloud.info("vm", foreign_vm).findtext("LCM_STATE") == RUNNING[1]


def test_login_token_opens_the_api_and_oneflow_but_no_web_session(hardened_cloud):
    """A web session could set the password, and so outlast the token."""
    tim = hardened_cloud.user("tim")
    token = tim.call("one.user.login", "tim", "", 600, -1)
    web_endpoint = hardened_cloud.service_endpoint
    for endpoint in (hardened_cloud.user_endpoint, RELAYED_ENDPOINT):
        user = Client(endpoint, login=f"tim:{token}").info("one.user.info", -1)
        assert user.findtext("NAME") == "tim"
    with pytest.raises(RefusedError) as refusal:
        Client(web_endpoint, login=f"tim:{token}").call("one.user.info", -1)
    assert "not with a login token" in refusal.value.reason
    assert Client(web_endpoint, login="tim:a-long-password").call("one.user.info", -1)


def test_admin_in_browser_may_set_restricted_disk_attributes(hardened_cloud):
    admin = Client(hardened_cloud.service_endpoint, login=hardened_cloud.token_of("oneadmin"))
    template_id = admin.call("one.template.allocate", "NAME=rbd DISK=[DISK_TYPE=RBD,FS=btrfs]")
    assert hardened_cloud.info("template", template_id).findtext("TEMPLATE/DISK/FS") == "btrfs"


def test_tampering_scan_reports_nothing_after_ordinary_workflows(hardened_cloud):
    """The scan for objects with injected XML raises no false alarm on a user's normal work."""
    assert TamperingScan(hardened_cloud.oned, TABLE).suspects() == []


def test_uploads_go_to_the_datastore_volume_and_are_removed_once_imported(
    hardened_cloud, deployed_etc
):
    """``arriving`` is not imported yet. real_images.py imports uploads with the real drivers."""
    settings = (deployed_etc / "fireedge/sunstone/sunstone-server.conf").read_text()
    tmpdir = Path(yaml.safe_load(settings)["tmpdir"])
    TMPDIR_LINK.parent.mkdir()
    replacements = oned_replacements(DEFAULT_ENDPOINT, hardened_cloud.login)
    program = install_program("uploads", hardened_cloud.folder / "b2ct-uploads", replacements)
    subprocess.run([program, "link", hardened_cloud.datastores], check=True)
    disk, arriving = (tmpdir / (letter * 32) for letter in "ab")
    for file in (disk, arriving):
        file.write_bytes(bytes(1 << 20))
    assert tmpdir.resolve().parent == hardened_cloud.datastores
    new_image(hardened_cloud, IMAGES_DS, NAME="uploaded", TYPE="OS", PATH=str(disk))
    subprocess.run([program, "tidy", hardened_cloud.datastores], check=True)
    assert list(tmpdir.iterdir()) == [arriving]


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
