"""A user from site.yml can work at once, within limits.

The tests use only the API, so that ``tests.opennebula.real_new_user`` can run them with the real
oned.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from b2ct.shared.node.client import Client, RefusedError
from b2ct.shared.node.vms import RUNNING, read_vm
from tests.support.opennebula.deployed import deploy, password_of, role_variables_of
from tests.support.opennebula.either_cloud import cloud
from tests.support.opennebula.fixtures import make_oned
from tests.support.pages import DOCS
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.new_command import REQUIRED_OPTIONS, blank_workstation, run_new
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

__all__ = ["blank_workstation", "cloud", "make_oned"]  # for pytest

pytestmark = pytest.mark.integration

SMALL_VM = "CPU=0.01\nMEMORY=32"
WORKERS = """
workers:
  fill:
    organisation: grid
    repositories: []
    image: debian-13
    size: {cpu: 2, memory: 8GiB, disk: 10GiB}
    number: 30
    network: NETWORK
"""


def add_user(cloud, name: str, group: str = "users") -> Client:
    cloud.run_ok("user", name=name, password=password_of(name), groups=[group])
    return client_of(cloud, name)


def client_of(cloud, name: str) -> Client:
    return Client(cloud.oned.endpoint, login=f"{name}:{password_of(name)}")


def admin_of(cloud) -> Client:
    return Client(cloud.oned.endpoint, str(cloud.auth_file))


def hold_vm(user: Client, template: str = SMALL_VM) -> int:
    return user.call("one.vm.allocate", template, True)


def new_image(user: Client, name: str) -> int:
    return user.call("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1", 1, False)


def add_network(cloud, name: str, **options) -> str:
    """Create a network, and return the attribute of a NIC on it."""
    ranges = [{"type": "ETHER", "size": 100}]
    result = cloud.run_ok(
        "network", name=name, vn_mad="dummy", bridge=name, address_ranges=ranges, **options
    )
    return f"\nNIC=[NETWORK_ID={result['id']}]"


def deploy_new_site(cloud, folder: Path, *additions: str) -> list[str]:
    """Deploy a site from `b2ct new` with some blocks of YAML, on one dummy host."""
    file = folder / "torino/site.yml"
    if not file.exists():
        result = run_new(str(file.parent), "--yes", "--release=debian-13", *REQUIRED_OPTIONS)
        assert result.exit_code == 0, result.output
    text = file.read_text()
    network = re.search(r"NIC: \[\{NETWORK: (\w+)", text)[1]
    site = yaml.compose(text)
    for block in additions:
        complete = re.sub(r"ssh-ed25519 [^}]*", SSH_KEY, block).replace("NETWORK", network)
        site = merge_yaml_nodes(site, yaml.compose(complete))
    file.write_text(yaml.serialize(site))
    hosts = [{"name": "node1", "drivers": "dummy"}]
    return deploy(cloud, role_variables_of(file) | {"opennebula_objects_hosts": hosts})


def test_page_leads_from_no_account_to_a_running_vm_and_to_higher_limits(cloud, tmp_path) -> None:
    page = (DOCS / "core/add-a-user.md").read_text()
    account, limits = site_yaml_blocks(page)
    template_name, vm_name = re.search(r"onetemplate instantiate (\S+) --name (\S+)", page).groups()
    deploy_new_site(cloud, tmp_path, account)
    ada = client_of(cloud, "ada")
    templates = ada.info("one.templatepool.info", -2, -1, -1)
    template_id = int(templates.findtext(f"VMTEMPLATE[NAME='{template_name}']/ID"))
    # The web interface sends attributes along, which needs the right to create templates.
    vm_id = ada.call("one.template.instantiate", template_id, vm_name, False, "VCPU=1", False)
    until("the VM runs", lambda: read_vm(ada, vm_id).lcm == RUNNING)
    assert read_vm(ada, vm_id).element.findtext("TEMPLATE/CONTEXT/SSH_PUBLIC_KEY") == SSH_KEY
    for _ in range(9):
        hold_vm(ada)
    with pytest.raises(RefusedError, match="limit of 10 reached for VMS"):
        hold_vm(ada)
    deploy_new_site(cloud, tmp_path, limits)
    hold_vm(ada, "CPU=30\nMEMORY=32")
    with pytest.raises(RefusedError, match="limit of 51200 reached for MEMORY"):
        hold_vm(ada, "CPU=1\nMEMORY=51200")
    assert deploy_new_site(cloud, tmp_path) == []


def test_worker_user_keeps_its_number_and_gains_no_rights(cloud, tmp_path) -> None:
    deploy_new_site(cloud, tmp_path, WORKERS)
    worker = client_of(cloud, "fill")
    templates = worker.info("one.templatepool.info", -2, -1, -1)
    template_id = int(templates.findtext("VMTEMPLATE[NAME='fill']/ID"))
    for _ in range(30):
        worker.call("one.template.instantiate", template_id, "", True, "", False)
    with pytest.raises(RefusedError, match="CREATE IMAGE"):
        new_image(worker, "own")
    assert deploy_new_site(cloud, tmp_path) == []


def test_workers_do_not_take_over_a_persons_account(cloud) -> None:
    ada = add_user(cloud, "ada")
    for group in ("grid", "other"):
        cloud.run_ok("group", name=group)
    worker = {"name": "ada", "password": "of-the-workers", "groups": ["grid"], "service": True}
    assert "it is not taken over" in cloud.run_failing("user", **worker)
    hold_vm(ada)
    cloud.run_ok("user", name="ada", groups=["users", "grid"])
    assert cloud.run_ok("user", **worker)["changed"]
    assert cloud.run_ok("user", **worker | {"groups": ["other"]})["changed"]


def test_group_may_create_what_onegroup_create_allows_unless_told_otherwise(cloud) -> None:
    group_id = cloud.run_ok("group", name="physics")["id"]
    rules = [rule.findtext("STRING") for rule in admin_of(cloud).info("one.acl.info")]
    types = "VM+IMAGE+TEMPLATE+DOCUMENT+SECGROUP+VROUTER+VMGROUP+BACKUPJOB"
    assert f"@{group_id} {types}/* CREATE *" in rules
    ada = add_user(cloud, "ada", "physics")
    new_image(ada, "own")
    cloud.run_ok("group", name="physics", may_create=["VM"])
    assert not cloud.run_ok("group", name="physics")["changed"]
    hold_vm(ada)
    with pytest.raises(RefusedError, match="CREATE IMAGE"):
        new_image(ada, "another")
    cloud.run_ok("group", name="physics", may_create=[])
    with pytest.raises(RefusedError, match="CREATE VM"):
        hold_vm(ada)


def test_group_of_an_earlier_release_gets_its_rights(cloud) -> None:
    admin_of(cloud).call("one.group.allocate", "physics")
    ada = add_user(cloud, "ada", "physics")
    with pytest.raises(RefusedError, match="CREATE VM"):
        hold_vm(ada)
    assert cloud.run_ok("group", check=True, name="physics")["changed"]
    cloud.run_ok("group", name="physics")
    hold_vm(ada)
    assert not cloud.run_ok("group", entries=[{"name": "oneadmin"}, {"name": "users"}])["changed"]


def test_users_of_a_network_may_use_its_security_groups_and_no_others(cloud) -> None:
    rules = [{"protocol": "all", "rule_type": "outbound"}]
    ids = {
        name: cloud.run_ok("security_group", name=name, rules=rules, mode="600")["id"]
        for name in ("ssh", "later", "private")
    }
    ada = add_user(cloud, "ada")
    hold_vm(ada, SMALL_VM + add_network(cloud, "lab", security_groups=["ssh"]))
    hold_vm(ada, SMALL_VM + add_network(cloud, "lab", security_groups=["ssh", "later"]))
    assert not cloud.run_ok("network", name="lab")["changed"]
    assert not cloud.run_ok("security_group", name="ssh", mode="600")["changed"]
    with pytest.raises(RefusedError, match="USE SECGROUP"):
        ada.call("one.secgroup.info", ids["private"])
    with pytest.raises(RefusedError, match="MANAGE SECGROUP"):
        ada.call("one.secgroup.delete", ids["ssh"])


def test_default_quota_limits_cpus_disks_addresses_and_images(cloud) -> None:
    ada = add_user(cloud, "ada")
    nic = add_network(cloud, "lab")
    cloud.run_ok("default_quota", each_datastore={"IMAGES": 1})
    new_image(ada, "first")
    for metric, template in {
        "CPU": "CPU=21\nMEMORY=32",
        "SYSTEM_DISK_SIZE": f"{SMALL_VM}\nDISK=[TYPE=fs,FORMAT=raw,SIZE=512001]",
        "LEASES": SMALL_VM + nic * 21,
    }.items():
        with pytest.raises(RefusedError, match=f"reached for {metric} "):
            hold_vm(ada, template)
    with pytest.raises(RefusedError, match="reached for IMAGES"):
        new_image(ada, "second")


def test_default_quota_cuts_off_no_existing_user_or_service_account(cloud) -> None:
    nic = add_network(cloud, "lab")
    large_vm = "CPU=100\nMEMORY=32" + nic * 21
    users = {name: add_user(cloud, name) for name in ("idle", "limited", "service", "unused")}
    users["idle"].call("one.vm.action", "terminate", hold_vm(users["idle"]))
    hold_vm(users["limited"])
    cloud.run_ok("quota", user="limited", vm={"CPU": 2})
    assert cloud.run_ok("default_quota", check=True)["changed"]
    cloud.run_ok("default_quota", exempt_users=["service"])
    assert not cloud.run_ok("default_quota", exempt_users=["service"])["changed"]
    hold_vm(users["idle"], large_vm)
    hold_vm(users["service"], large_vm)
    for name, limit in (("limited", 2), ("unused", 20)):
        with pytest.raises(RefusedError, match=f"limit of {limit} reached for CPU"):
            hold_vm(users[name], "CPU=100\nMEMORY=32")


@pytest.mark.parametrize("limit", ["default", 1])
def test_exempt_users_stay_exempt_on_later_networks_and_datastores(cloud, limit) -> None:
    def deploy_quotas() -> bool:
        limits = {"each_network": {"LEASES": limit}, "each_datastore": {"IMAGES": limit}}
        return cloud.run_ok("default_quota", exempt_users=["service"], quotas=quotas, **limits)[
            "changed"
        ]

    users = {name: add_user(cloud, name) for name in ("service", "free", "partly", "ordinary")}
    add_network(cloud, "lab")
    add_network(cloud, "public")
    leases = {"LEASES": "unlimited"}
    images = {"IMAGES": "unlimited"}
    quotas = [
        {
            "user": "free",
            "networks": {"lab": leases, "public": leases},
            "datastores": {"default": images, "files": images},
        },
        {"user": "partly", "networks": {"lab": leases}, "datastores": {"default": images}},
    ]
    cloud.run_ok("quota", entries=quotas)
    deploy_quotas()
    large_vm = SMALL_VM + add_network(cloud, "later") * 21
    store_id = cloud.run_ok(
        "datastore", name="later", type="image", ds_mad="dummy", tm_mad="dummy"
    )["id"]
    assert deploy_quotas()
    assert not deploy_quotas()
    for name, user in users.items():
        path = f"DATASTORE_QUOTA/DATASTORE[ID='{store_id}']/IMAGES"
        is_unlimited = user.info("one.user.info", -1).findtext(path) == "-2"
        assert is_unlimited == (name in ("service", "free")), name
        if is_unlimited:
            hold_vm(user, large_vm)
        else:
            with pytest.raises(RefusedError, match="reached for LEASES"):
                hold_vm(user, large_vm)


def test_default_quota_keeps_the_admins_own_limits(cloud) -> None:
    ada = add_user(cloud, "ada")
    nic = add_network(cloud, "closed")
    closed = {"all_users": True, "networks": {"closed": {"LEASES": 0}}}
    cloud.run_ok("quota", entries=[closed, {"all_users": True, "vm": {"CPU": 64}}])
    settings = {"vm": {"MEMORY": "unlimited"}, "each_network": {"LEASES": 5}, "quotas": [closed]}
    cloud.run_ok("default_quota", exempt_users=["ada"], **settings)
    assert not cloud.run_ok("default_quota", **settings)["changed"]
    hold_vm(ada, "CPU=64\nMEMORY=999999")
    with pytest.raises(RefusedError, match="limit of 64 reached for CPU"):
        hold_vm(ada)
    with pytest.raises(RefusedError, match="limit of 0 reached for LEASES"):
        hold_vm(add_user(cloud, "grace"), SMALL_VM + nic)
    assert "correct the name" in cloud.run_failing("default_quota", vm={"CPUS": 1})
