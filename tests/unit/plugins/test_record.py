"""What has left site.yml: withdrawn by a deployment, named by verify, or removed as a leftover."""

from __future__ import annotations

import copy
import hashlib
from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    RECORD_TYPE,
)

from b2ct.errors import B2ctError
from b2ct.leftovers import cloud as source
from b2ct.leftovers.model import Unknown
from b2ct.leftovers.sources import SearchResult
from tests.support.doubles.oned.faults import Fault
from tests.support.opennebula.deployed import deploy, password_of
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.objects_role import run_objects_role
from tests.support.opennebula.recorded_site import RecordedSite
from tests.support.opennebula.site_vault import write_vault
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

RULE = "{users: '#ada', resources: [HOST], rights: [ADMIN]}"
PEOPLE = (
    "groups: {lab: {admins: [ada], quota: {vm: {CPU: 8}}}}",
    "users: {ada: {groups: [oneadmin, lab]}, bob: {groups: [lab]}}",
    f"acls: [{RULE}]",
)
BOB = ("groups: {lab: {}}", "users: {bob: {groups: [lab]}}")
MOVED = "private: {ipv4: {vm_ranges: [{first: 10.30.2.0, last: 10.30.2.9}]}}"
RENAMED = "virtual_networks: {%s: {bridge: %s, ranges: [{type: IP4, ip: 10.9.0.1, size: 9}]}}"


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    return RecordedSite(cloud, tmp_path)


# -- access


@pytest.mark.parametrize("by_earlier_release", [False, True])
def test_a_removed_user_loses_all_access_and_can_come_back(
    site: RecordedSite, by_earlier_release: bool
) -> None:
    site.write(*PEOPLE).deploy(recorded=not by_earlier_release)
    site.deploy()
    rule = f"#{site.object_id('user', 'ada')} HOST/* ADMIN #0"
    assert rule in site.acl_rules()
    site.write(*BOB)
    assert "user ada: can still log in" in site.failures()
    assert {name for name, one in site.leftovers().items() if one.access} > {
        *("user ada", "administrator ada/lab", "membership ada/lab", "membership ada/oneadmin")
    }
    assert "disable user 'ada'" in site.deploy()
    assert not site.can_log_in("ada")
    assert site.can_log_in("bob")
    assert rule not in site.acl_rules()
    assert [one.text for one in site.find_object("user", "ada").findall("GROUPS/ID")] == ["1"]
    assert site.find_object("group", "lab").findall("ADMINS/ID") == []
    assert (site.deploy(), site.failures()) == ([], "")
    assert list(site.leftovers()) == ["quota group/lab", "user ada"]

    assert "ada is in site.yml again" in site.write(*PEOPLE).failures()
    site.deploy()
    assert site.can_log_in("ada")
    assert (site.deploy(), site.failures(), site.leftovers()) == ([], "", {})


def test_a_user_disabled_by_hand_stays_disabled(site: RecordedSite) -> None:
    site.write(*BOB).deploy()
    site.cloud.run_ok("user", name="bob", enabled=False)
    site.write().deploy()
    site.write(*BOB).deploy()
    assert not site.can_log_in("bob")


def test_what_b2ct_did_not_make_is_never_touched(site: RecordedSite) -> None:
    own = (
        "{users: {oneadmin: {}, serveradmin: {groups: [oneadmin]}}, groups: {users: {}}}",
        "{datastores: {default: {}}, clusters: {default: {}}, groups: {lab: {}}}",
        "acls: [{users: '@users', resources: [HOST], rights: [MANAGE]},"
        " {users: '@lab', resources: [HOST], rights: [MANAGE]}]",
    )
    site.write(*own).deploy()
    site.cloud.run_ok("user", name="eve", password=password_of("eve"))
    site.cloud.run_ok("user", name="ada", auth_driver="ldap")
    site.cloud.run_ok("acl", users="#ada", resources=["HOST"], rights=["ADMIN"])
    site.cloud.run_ok("image", name="os", datastore="default", size=1024)
    rules = site.acl_rules()
    site.write(*own, IMAGE, "users: {ada: {auth_driver: ldap}}", f"acls: [{RULE}]").deploy()
    assert set(site.write("groups: {lab: {}}").deploy()) <= {"record what b2ct makes"}
    assert (site.acl_rules(), site.leftovers()) == (rules, {})


def test_a_users_document_is_not_the_record(site: RecordedSite) -> None:
    site.cloud.run_ok("user", name="eve", password=password_of("eve"))
    eve = site.login("eve")
    eve.call("one.document.allocate", 'NAME="b2ct"\nRECORD="e30="', RECORD_TYPE)
    site.write(*BOB).deploy()
    (record,) = site.pools().root.findall("DOCUMENT")
    with pytest.raises(OneError, match="Not authorized"):
        eve.call("one.document.update", int(record.findtext("ID", "")), 'RECORD=""', 0)
    site.client.call("one.document.update", int(record.findtext("ID", "")), 'RECORD="e30="', 0)
    assert "is damaged" in site.refusal()
    newer = 'RECORD="eyJmb3JtYXQiOjJ9"'  # {"format":2}
    site.client.call("one.document.update", int(record.findtext("ID", "")), newer, 0)
    assert "by a newer b2ct: it has format 2" in site.refusal()


@pytest.mark.slow
def test_a_run_may_end_after_any_call(site: RecordedSite) -> None:
    """What the broken run made is withdrawn, although no later site.yml names it."""
    oned = site.cloud.oned
    site.deploy()
    nobody = site.variables
    people = site.write(*PEOPLE).variables
    for first, second in ((people, nobody), (nobody, people)):
        start = copy.deepcopy(oned.world.data)
        oned.calls.clear()
        deploy(site.cloud, first)
        calls = oned.changes()
        end = oned.world.data
        for place, method in enumerate(calls):
            oned.world.data = copy.deepcopy(start)
            oned.faults[:] = [Fault(method, "drop-after", after=calls[:place].count(method))]
            with pytest.raises(AssertionError, match="may have made this change"):
                deploy(site.cloud, first)
            deploy(site.cloud, second)
            assert site.can_log_in("ada") == (second is people), (place, method)
            assert any("HOST/* ADMIN" in rule for rule in site.acl_rules()) == (second is people)
        oned.world.data = end


@pytest.mark.slow
def test_the_role_disables_a_renamed_user_and_moves_a_range(site: RecordedSite) -> None:
    passwords = {name: password_of(name) for name in ("ada", "bob")}
    write_vault(site.folder, vault_opennebula_user_passwords=passwords)
    site.write("users: {ada: {}}").deploy()
    site.write("users: {bob: {}}", networks=MOVED)
    run_objects_role(
        site.cloud,
        site.folder,
        site=site.folder,
        extra_variables={},
        other_secrets=tuple(passwords.values()),
    )
    assert (site.can_log_in("ada"), site.can_log_in("bob")) == (False, True)
    assert site.range_starts() == ["10.30.2.0"]
    assert site.deploy() == []


# -- ranges


def test_a_moved_range_is_removed_but_not_a_foreign_one(site: RecordedSite) -> None:
    site.deploy()
    foreign = 'AR=[TYPE="IP4", IP="10.30.255.1", SIZE="5"]'
    site.client.call("one.vn.add_ar", site.object_id("network", "private"), foreign)
    site.write(networks=MOVED)
    assert "private still has the range IP4 10.30.1.0" in site.failures()
    assert "private lacks its range IP4 10.30.2.0" in site.failures()
    site.deploy()
    assert site.range_starts() == ["10.30.255.1", "10.30.2.0"]
    assert (site.deploy(), site.failures()) == ([], "")


def test_a_used_range_is_refused_after_access_is_withdrawn(site: RecordedSite) -> None:
    site.write(IMAGE, SMALL_TEMPLATE, *BOB).deploy()
    site.instantiate_vm("web")
    assert "is used by VM 0 (web)" in site.write(IMAGE, SMALL_TEMPLATE, networks=MOVED).refusal()
    assert site.range_starts() == ["10.30.1.0"]
    assert not site.can_log_in("bob")


def test_a_renamed_network_is_refused_until_the_old_one_is_gone(site: RecordedSite) -> None:
    site.write(RENAMED % ("old", "br-old")).deploy()
    assert "onevnet rename old new" in site.write(RENAMED % ("new", "br-new")).refusal()
    site.remove(site.leftovers()["network old"])
    site.deploy()
    assert site.range_starts("new") == ["10.9.0.1"]


@pytest.mark.parametrize("bridge", ["br-a", "br-elsewhere"])
def test_only_networks_on_one_wire_conflict(site: RecordedSite, bridge: str) -> None:
    site.deploy()
    part = {"type": "IP4", "ip": "10.9.0.9", "size": 2}
    site.cloud.run_ok("network", name="hand", vn_mad="bridge", bridge=bridge, address_ranges=[part])
    site.write(RENAMED % ("a", "br-a"))
    if bridge == "br-a":
        assert "of network 'hand', so two VMs" in site.refusal()
        site.deploy(recorded=False)  # an overlap that is there already stops no deployment
    site.deploy()
    assert ("overlaps" in site.failures()) == (bridge == "br-a")


def test_tenants_in_their_own_vlans_may_have_the_same_addresses(site: RecordedSite) -> None:
    part = {"type": "IP4", "ip": "10.9.0.1", "size": 9}
    for name, vlan in (("a", 101), ("b", 102)):
        attributes = {"PHYDEV": "bond0", "VLAN_ID": vlan}
        network = {"name": name, "vn_mad": "802.1Q", "attributes": attributes, "ranges": [part]}
        site.variables["opennebula_objects_networks"] = [network]
        site.deploy()
    assert site.failures() == ""
    network["name"] = "c"
    assert "onevnet rename b c" in site.refusal()


def test_verify_finds_a_nodes_address_in_an_unrecorded_range(site: RecordedSite) -> None:
    site.deploy()
    old = 'AR=[TYPE="IP4", IP="10.20.0.20", SIZE="2"]'
    site.client.call("one.vn.add_ar", site.object_id("network", "private"), old)
    assert site.failures().startswith("10.20.0.21 is in the range 1 of private. ")


# -- images


def with_image(site: RecordedSite, cloud_image: str, content: str) -> RecordedSite:
    site.write(f"images: {{os: {{cloud_image: {cloud_image}}}}}")
    site.variables["opennebula_objects_images"][0]["sha256"] = hashlib.sha256(
        content.encode()
    ).hexdigest()
    return site


def test_another_cloud_image_under_the_same_name_is_refused(site: RecordedSite) -> None:
    with_image(site, "debian-12-cloud", "a").deploy()
    with_image(site, "debian-12-cloud", "a newer build").deploy()
    assert site.failures().startswith("the image 'os' keeps its data")
    words = "'os' has the data of debian-12-cloud, and cannot get those of debian-13-cloud"
    assert words in with_image(site, "debian-13-cloud", "b").refusal()
    assert words in site.failures()
    site.cloud.run_ok("image", name="os", state="absent")
    site.deploy()
    assert site.failures() == ""


@pytest.mark.parametrize("is_first_run", [True, False])
def test_an_image_made_by_hand_is_only_looked_for(site: RecordedSite, is_first_run: bool) -> None:
    if not is_first_run:
        site.deploy()
    site.write("images: {os: {existing: true, persistent: true}}")
    (task,) = site.variables["opennebula_objects_images"]
    assert "but OpenNebula does not have it" in site.cloud.run_failing("image", **task)
    assert "images missing in OpenNebula: os" in site.failures()
    site.cloud.run_ok("image", name="os", datastore="default", size=1)
    assert [change for change in site.deploy() if "image" in change] == []
    assert site.failures() == ""
    assert "belongs to oneadmin, not to" in site.cloud.run_failing(
        "image", **task, owner="serveradmin"
    )
    site.write().deploy()
    assert site.failures() == ""  # it is no leftover


def test_an_image_of_b2ct_may_become_an_existing_one(site: RecordedSite) -> None:
    with_image(site, "debian-12-cloud", "a").deploy()
    assert site.write("images: {os: {existing: true}}").deploy() == []
    assert site.failures() == ""


# -- a restored database


def test_verify_finds_what_an_old_database_has(site: RecordedSite) -> None:
    group = "security_groups: {ssh: {rules: [{protocol: tcp, direction: inbound, ports: '22'}]}}"
    site.write(*PEOPLE, group, "users: {bob: {quota: {networks: {private: {LEASES: 0}}}}}").deploy()
    assert site.failures() == ""
    site.cloud.run_ok("user", name="bob", password="an-old-word")
    site.cloud.run_ok("quota", group="lab", vm={"CPU": 9})
    site.cloud.run_ok("quota", user="bob", state="absent")
    site.cloud.run_ok("acl", users="#ada", resources=["HOST"], rights=["ADMIN", "USE"])
    site.cloud.run_ok(
        "security_group", name="ssh", rules=[{"protocol": "all", "rule_type": "inbound"}]
    )
    found = site.failures()
    for words in (
        "another password than in the vault: bob;",
        "group lab lacks the limit CPU 8",
        "user bob lacks the limit LEASES 0 in private",
        "the rule #ada HOST/* does not give exactly ADMIN",
        "ssh has other rules",
    ):
        assert words in found
    assert "b2ct has not made the rule" in site.refusal()
    site.client.call("one.acl.delrule", max(site.pools().all_of("rule")))
    site.deploy()
    assert site.failures() == ""
    site.client.call("one.document.delete", 0)
    assert "no record" in site.failures()


# -- leftovers

EVERYTHING = (
    *BOB,
    SMALL_TEMPLATE,
    "images: {os: {size: 1GiB, datastore: store, owner: bob}}",
    "{datastores: {store: {ds_mad: fs, clusters: [default, far]}}, clusters: {far: {}}}",
    "security_groups: {ssh: {rules: [{protocol: all, direction: inbound}]}}",
    "virtual_networks: {extra: {bridge: br-x, security_groups: [ssh]}}",
    "hooks: {note: {command: a, type: api, call: one.vm.allocate}}",
    "templates: {small: {attributes: {DISK: {IMAGE_UNAME: bob}}}}",
)


@pytest.mark.slow
def test_leftovers_of_every_kind_are_removed_in_their_order(site: RecordedSite) -> None:
    site.write(*EVERYTHING).deploy()
    del site.write().variables["opennebula_objects_hosts"][1]
    site.deploy()
    found = site.leftovers()
    assert list(found) == [
        *("hook note", "template small", "image os", "network extra", "security-group ssh"),
        *("datastore store", "host node2", "cluster far", "user bob", "group lab"),
    ]
    assert [name for name in found if found[name].data] == [
        *("image os", "datastore store", "user bob")
    ]
    assert not [one for one in found.values() if one.blocked or one.access]
    with pytest.raises(B2ctError, match="it is used by image os"):  # no consent for the image
        site.remove(found["datastore store"])
    for one in found.values():
        site.remove(one)
    site.remove(found["hook note"])
    assert (site.leftovers(), site.failures()) == ({}, "")


def test_the_group_of_a_user_who_is_kept_stays_too(site: RecordedSite) -> None:
    site.write(*BOB).deploy()
    site.write().deploy()
    found = SearchResult(dict.fromkeys(site.leftovers().values(), source))
    _, group = found.keeping_data(()).leftovers
    assert group.blocked == "it is used by control1:user:bob"
    consented = found.keeping_data(["control1:user:bob"]).leftovers
    assert not any(leftover.blocked for leftover in consented)
    for leftover in consented:
        site.remove(leftover)
    assert site.leftovers() == {}


def test_leftovers_in_use_are_refused_by_name(site: RecordedSite) -> None:
    site.write(*EVERYTHING).deploy()
    site.instantiate_vm("web")
    site.write().deploy()
    found = site.leftovers()
    assert found["image os"].blocked == "it is used by VM 0 (web)"
    assert found["datastore store"].blocked == found["user bob"].blocked == "it is used by image os"
    with pytest.raises(B2ctError, match=r"VM 0 \(web\)"):
        site.remove(found["image os"])


def test_a_lost_limit_goes_and_the_others_stay(site: RecordedSite) -> None:
    site.write("groups: {lab: {quota: {vm: {CPU: 8, VMS: 2}}}}").deploy()
    site.cloud.run_ok("quota", group="lab", vm={"MEMORY": 512})
    site.write("groups: {lab: {quota: {vm: {VMS: 3}}}}")
    site.remove(site.leftovers()["quota group/lab"])
    limits = site.find_object("group", "lab").find("VM_QUOTA/VM")
    assert [limits.findtext(key) for key in ("CPU", "VMS", "MEMORY")] == ["-1", "2", "512"]


def test_the_default_quota_is_compared_and_reset(site: RecordedSite) -> None:
    closed = [{"all_users": True, "networks": {"private": {"LEASES": 0}}}]
    site.deploy()
    site.variables["opennebula_objects_quotas"] = closed
    assert "default quota lacks the limit LEASES 0 in private" in site.failures()
    site.deploy()
    assert site.failures() == ""
    site.variables |= {"opennebula_objects_quotas": [], "opennebula_objects_networks": []}
    assert list(site.leftovers()) == ["network private"]  # which stays closed
    site.remove(site.write().leftovers()["quota all-users"])
    assert site.leftovers() == {}


def test_a_disabled_user_of_a_directory_is_no_leftover(site: RecordedSite) -> None:
    """After a deletion, the next login would create the user anew."""
    site.write("users: {ada: {auth_driver: ldap}}").deploy()
    assert "disable user 'ada'" in site.write().deploy()
    assert site.leftovers() == {}


def test_nothing_is_a_leftover_where_b2ct_cannot_tell(site: RecordedSite) -> None:
    site.write(*BOB).deploy()
    (found,) = source.find(*site.hosts_and_fleet("a", "b", failover_address="192.0.2.77"))
    assert found == Unknown("a", "OpenNebula is active on no node of the HA pair")
    assert (
        list(source.find(*site.hosts_and_fleet(auth_file=str(site.folder / "not-installed")))) == []
    )
    del site.variables["opennebula_objects_users"]  # as with a locked vault
    (found,) = source.find(*site.hosts_and_fleet())
    assert "attributes from the vault" in found.reason
