"""Tests of objects removed from site.yml: deploy revokes, verify reports, leftovers deletes."""

from __future__ import annotations

import copy
import hashlib
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.leftovers import cloud as source
from b2ct.leftovers.model import Unknown
from b2ct.leftovers.sources import SearchResult
from b2ct.shared.node.client import OneError
from b2ct.shared.opennebula.pools import (
    RECORD_TYPE,
)
from tests.support.doubles.oned.faults import Fault
from tests.support.opennebula.deployed import deploy, password_of
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.objects_role import run_objects_role
from tests.support.opennebula.recorded_site import RecordedSite
from tests.support.opennebula.site_vault import write_vault
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

ADA_ADMIN_RULE = "{users: '#ada', resources: [HOST], rights: [ADMIN]}"
ADA_AND_BOB = (
    "groups: {lab: {admins: [ada], quota: {vm: {CPU: 8}}}}",
    "users: {ada: {groups: [oneadmin, lab]}, bob: {groups: [lab]}}",
    f"acls: [{ADA_ADMIN_RULE}]",
)
ONLY_BOB = ("groups: {lab: {}}", "users: {bob: {groups: [lab]}}")
MOVED_RANGE = "private: {ipv4: {vm_ranges: [{first: 10.30.2.0, last: 10.30.2.9}]}}"
NETWORK_YAML = "virtual_networks: {%s: {bridge: %s, ranges: [{type: IP4, ip: 10.9.0.1, size: 9}]}}"


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    return RecordedSite(cloud, tmp_path)


# -- access


@pytest.mark.parametrize("by_earlier_release", [False, True])
def test_removed_user_loses_all_access_and_can_be_added_again(
    site: RecordedSite, by_earlier_release: bool
) -> None:
    """Remove ada from site.yml, deploy, then list her again.

    ``site.failures()`` is what `b2ct verify` reports, and leftovers are objects that site.yml no
    longer lists. With ``by_earlier_release``, ada was created by a b2ct that kept no record of its
    objects. Group 1 is OpenNebula's default group ``users``.
    """
    site.write(*ADA_AND_BOB).deploy(recorded=not by_earlier_release)
    site.deploy()
    rule = f"#{site.object_id('user', 'ada')} HOST/* ADMIN #0"
    assert rule in site.acl_rules()
    site.write(*ONLY_BOB)
    assert "user ada: can still log in" in site.failures()
    assert {name for name, leftover in site.leftovers().items() if leftover.access} > {
        *("user ada", "administrator ada/lab", "membership ada/lab", "membership ada/oneadmin")
    }
    assert "disable user 'ada'" in site.deploy()
    assert not site.can_log_in("ada")
    assert site.can_log_in("bob")
    assert rule not in site.acl_rules()
    assert [group_id.text for group_id in site.find_object("user", "ada").findall("GROUPS/ID")] == [
        "1"
    ]
    assert site.find_object("group", "lab").findall("ADMINS/ID") == []
    assert (site.deploy(), site.failures()) == ([], "")
    assert list(site.leftovers()) == ["quota group/lab", "user ada"]

    assert "ada is in site.yml again" in site.write(*ADA_AND_BOB).failures()
    site.deploy()
    assert site.can_log_in("ada")
    assert (site.deploy(), site.failures(), site.leftovers()) == ([], "", {})


def test_manually_disabled_user_stays_disabled_when_added_again(site: RecordedSite) -> None:
    site.write(*ONLY_BOB).deploy()
    site.cloud.run_ok("user", name="bob", enabled=False)
    site.write().deploy()
    site.write(*ONLY_BOB).deploy()
    assert not site.can_log_in("bob")


def test_objects_not_created_by_b2ct_are_never_revoked_or_leftovers(site: RecordedSite) -> None:
    """Built-in and hand-made objects are listed in site.yml for a while, then dropped.

    The next deployment may only update b2ct's record of the objects that it created.
    """
    base_settings = (
        "{users: {oneadmin: {}, serveradmin: {groups: [oneadmin]}}, groups: {users: {}}}",
        "{datastores: {default: {}}, clusters: {default: {}}, groups: {lab: {}}}",
        "acls: [{users: '@users', resources: [HOST], rights: [MANAGE]},"
        " {users: '@lab', resources: [HOST], rights: [MANAGE]}]",
    )
    site.write(*base_settings).deploy()
    site.cloud.run_ok("user", name="eve", password=password_of("eve"))
    site.cloud.run_ok("user", name="ada", auth_driver="ldap")
    site.cloud.run_ok("acl", users="#ada", resources=["HOST"], rights=["ADMIN"])
    site.cloud.run_ok("image", name="os", datastore="default", size=1024)
    rules_before = site.acl_rules()
    site.write(
        *base_settings, IMAGE, "users: {ada: {auth_driver: ldap}}", f"acls: [{ADA_ADMIN_RULE}]"
    ).deploy()
    assert set(site.write("groups: {lab: {}}").deploy()) <= {"record what b2ct makes"}
    assert (site.acl_rules(), site.leftovers()) == (rules_before, {})


def test_deploy_trusts_only_oneadmins_readable_record(site: RecordedSite) -> None:
    """The record is the OpenNebula document that lists the objects that b2ct created.

    A user's document with the same name is ignored, and the user cannot change the real one. A
    damaged or newer record stops the deployment. ``e30=`` is ``{}`` in base64.
    """
    site.cloud.run_ok("user", name="eve", password=password_of("eve"))
    eve_client = site.login("eve")
    eve_client.call("one.document.allocate", 'NAME="b2ct"\nRECORD="e30="', RECORD_TYPE)
    site.write(*ONLY_BOB).deploy()
    (record,) = site.pools().root.findall("DOCUMENT")
    with pytest.raises(OneError, match="Not authorized"):
        eve_client.call("one.document.update", int(record.findtext("ID", "")), 'RECORD=""', 0)
    site.client.call("one.document.update", int(record.findtext("ID", "")), 'RECORD="e30="', 0)
    assert "is damaged" in site.refusal()
    newer_format = 'RECORD="eyJmb3JtYXQiOjJ9"'  # {"format":2}
    site.client.call("one.document.update", int(record.findtext("ID", "")), newer_format, 0)
    assert "by a newer b2ct: it has format 2" in site.refusal()


@pytest.mark.slow
def test_next_deploy_converges_after_interruption_at_any_api_call(site: RecordedSite) -> None:
    """Access granted by the interrupted run is revoked, though no later site.yml lists it.

    A run that adds the users, or removes them, is interrupted at each changing call in turn: oned
    executes the call, then drops the connection. The next run deploys the opposite site.yml.
    """
    oned = site.cloud.oned
    site.deploy()
    without_users = site.variables
    with_users = site.write(*ADA_AND_BOB).variables
    for interrupted_vars, next_vars in ((with_users, without_users), (without_users, with_users)):
        state_before = copy.deepcopy(oned.world.data)
        oned.calls.clear()
        deploy(site.cloud, interrupted_vars)
        calls = oned.changes()
        state_after = oned.world.data
        for index, method in enumerate(calls):
            oned.world.data = copy.deepcopy(state_before)
            oned.faults[:] = [Fault(method, "drop-after", after=calls[:index].count(method))]
            with pytest.raises(AssertionError, match="may have made this change"):
                deploy(site.cloud, interrupted_vars)
            deploy(site.cloud, next_vars)
            assert site.can_log_in("ada") == (next_vars is with_users), (index, method)
            assert any("HOST/* ADMIN" in rule for rule in site.acl_rules()) == (
                next_vars is with_users
            )
        oned.world.data = state_after


@pytest.mark.slow
def test_role_disables_old_name_of_renamed_user_and_moves_address_range(site: RecordedSite) -> None:
    passwords = {name: password_of(name) for name in ("ada", "bob")}
    write_vault(site.folder, vault_opennebula_user_passwords=passwords)
    site.write("users: {ada: {}}").deploy()
    site.write("users: {bob: {}}", networks=MOVED_RANGE)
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


def test_moving_range_removes_old_range_but_keeps_manually_added_one(site: RecordedSite) -> None:
    site.deploy()
    foreign = 'AR=[TYPE="IP4", IP="10.30.255.1", SIZE="5"]'
    site.client.call("one.vn.add_ar", site.object_id("network", "private"), foreign)
    site.write(networks=MOVED_RANGE)
    assert "private still has the range IP4 10.30.1.0" in site.failures()
    assert "private lacks its range IP4 10.30.2.0" in site.failures()
    site.deploy()
    assert site.range_starts() == ["10.30.255.1", "10.30.2.0"]
    assert (site.deploy(), site.failures()) == ([], "")


def test_removing_range_in_use_fails_but_user_access_is_still_revoked(site: RecordedSite) -> None:
    """The new site.yml drops bob, and moves the address range in which a VM has a lease."""
    site.write(IMAGE, SMALL_TEMPLATE, *ONLY_BOB).deploy()
    site.instantiate_vm("web")
    assert (
        "is used by VM 0 (web)" in site.write(IMAGE, SMALL_TEMPLATE, networks=MOVED_RANGE).refusal()
    )
    assert site.range_starts() == ["10.30.1.0"]
    assert not site.can_log_in("bob")


def test_renamed_network_is_refused_until_old_network_is_removed(site: RecordedSite) -> None:
    """Both networks have the same address range, so b2ct suggests ``onevnet rename``."""
    site.write(NETWORK_YAML % ("old", "br-old")).deploy()
    assert "onevnet rename old new" in site.write(NETWORK_YAML % ("new", "br-new")).refusal()
    site.remove(site.leftovers()["network old"])
    site.deploy()
    assert site.range_starts("new") == ["10.9.0.1"]


@pytest.mark.parametrize("bridge", ["br-a", "br-elsewhere"])
def test_overlapping_ranges_conflict_only_on_the_same_bridge(
    site: RecordedSite, bridge: str
) -> None:
    """A hand-made network on ``bridge`` shares 10.9.0.9 with the site's network on br-a.

    ``recorded=False`` deploys like an earlier release, which did not check for overlaps.
    """
    site.deploy()
    address_range = {"type": "IP4", "ip": "10.9.0.9", "size": 2}
    site.cloud.run_ok(
        "network", name="hand", vn_mad="bridge", bridge=bridge, address_ranges=[address_range]
    )
    site.write(NETWORK_YAML % ("a", "br-a"))
    if bridge == "br-a":
        assert "of network 'hand', so two VMs" in site.refusal()
        site.deploy(recorded=False)  # an overlap that already exists does not stop a deployment
    site.deploy()
    assert ("overlaps" in site.failures()) == (bridge == "br-a")


def test_networks_may_share_addresses_only_in_different_vlans(site: RecordedSite) -> None:
    """Networks a and b are in different VLANs. Network c is in b's VLAN, and is refused."""
    address_range = {"type": "IP4", "ip": "10.9.0.1", "size": 9}
    for name, vlan in (("a", 101), ("b", 102)):
        attributes = {"PHYDEV": "bond0", "VLAN_ID": vlan}
        network = {
            "name": name,
            "vn_mad": "802.1Q",
            "attributes": attributes,
            "ranges": [address_range],
        }
        site.variables["opennebula_objects_networks"] = [network]
        site.deploy()
    assert site.failures() == ""
    network["name"] = "c"
    assert "onevnet rename b c" in site.refusal()


def test_verify_reports_node_address_inside_manually_added_range(site: RecordedSite) -> None:
    """10.20.0.21 is the address of one of the site's nodes."""
    site.deploy()
    manual_range = 'AR=[TYPE="IP4", IP="10.20.0.20", SIZE="2"]'
    site.client.call("one.vn.add_ar", site.object_id("network", "private"), manual_range)
    assert site.failures().startswith("10.20.0.21 is in the range 1 of private. ")


# -- images


def write_cloud_image(site: RecordedSite, cloud_image: str, content: str) -> RecordedSite:
    """Write a site whose image ``os`` is a cloud image with the checksum of ``content``."""
    site.write(f"images: {{os: {{cloud_image: {cloud_image}}}}}")
    site.variables["opennebula_objects_images"][0]["sha256"] = hashlib.sha256(
        content.encode()
    ).hexdigest()
    return site


def test_changing_cloud_image_of_existing_image_is_refused(site: RecordedSite) -> None:
    """A newer build of the same cloud image deploys, and only verify reports it."""
    write_cloud_image(site, "debian-12-cloud", "a").deploy()
    write_cloud_image(site, "debian-12-cloud", "a newer build").deploy()
    assert site.failures().startswith("the image 'os' keeps its data")
    message = "'os' has the data of debian-12-cloud, and cannot get those of debian-13-cloud"
    assert message in write_cloud_image(site, "debian-13-cloud", "b").refusal()
    assert message in site.failures()
    site.cloud.run_ok("image", name="os", state="absent")
    site.deploy()
    assert site.failures() == ""


@pytest.mark.parametrize("is_first_run", [True, False])
def test_image_marked_existing_is_checked_but_never_created_or_removed(
    site: RecordedSite, is_first_run: bool
) -> None:
    """With ``existing: true``, site.yml refers to an image that the admin creates by hand.

    ``site.failures()`` is what `b2ct verify` reports.
    """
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
    assert site.failures() == ""  # the image is not a leftover


def test_marking_managed_image_as_existing_changes_nothing(site: RecordedSite) -> None:
    write_cloud_image(site, "debian-12-cloud", "a").deploy()
    assert site.write("images: {os: {existing: true}}").deploy() == []
    assert site.failures() == ""


# -- a restored database


def test_verify_reports_outdated_objects_of_restored_database(site: RecordedSite) -> None:
    """Manual changes to a password, quotas and rules imitate the old database.

    A deployment repairs them, once the ACL rule that b2ct did not create is deleted. Document 0 is
    b2ct's record of the objects that it created, and verify also reports its loss.
    """
    security_group = (
        "security_groups: {ssh: {rules: [{protocol: tcp, direction: inbound, ports: '22'}]}}"
    )
    site.write(
        *ADA_AND_BOB, security_group, "users: {bob: {quota: {networks: {private: {LEASES: 0}}}}}"
    ).deploy()
    assert site.failures() == ""
    site.cloud.run_ok("user", name="bob", password="an-old-word")
    site.cloud.run_ok("quota", group="lab", vm={"CPU": 9})
    site.cloud.run_ok("quota", user="bob", state="absent")
    site.cloud.run_ok("acl", users="#ada", resources=["HOST"], rights=["ADMIN", "USE"])
    site.cloud.run_ok(
        "security_group", name="ssh", rules=[{"protocol": "all", "rule_type": "inbound"}]
    )
    failures = site.failures()
    for message in (
        "another password than in the vault: bob;",
        "group lab lacks the limit CPU 8",
        "user bob lacks the limit LEASES 0 in private",
        "the rule #ada HOST/* does not give exactly ADMIN",
        "ssh has other rules",
    ):
        assert message in failures
    assert "b2ct has not made the rule" in site.refusal()
    site.client.call("one.acl.delrule", max(site.pools().all_of("rule")))
    site.deploy()
    assert site.failures() == ""
    site.client.call("one.document.delete", 0)
    assert "no record" in site.failures()


# -- leftovers

ALL_OBJECT_KINDS = (
    *ONLY_BOB,
    SMALL_TEMPLATE,
    "images: {os: {size: 1GiB, datastore: store, owner: bob}}",
    "{datastores: {store: {ds_mad: fs, clusters: [default, far]}}, clusters: {far: {}}}",
    "security_groups: {ssh: {rules: [{protocol: all, direction: inbound}]}}",
    "virtual_networks: {extra: {bridge: br-x, security_groups: [ssh]}}",
    "hooks: {note: {command: a, type: api, call: one.vm.allocate}}",
    "templates: {small: {attributes: {DISK: {IMAGE_UNAME: bob}}}}",
)


@pytest.mark.slow
def test_leftovers_of_every_kind_are_removed_in_dependency_order(site: RecordedSite) -> None:
    """Leftovers are objects that b2ct created and that site.yml no longer lists.

    ``data`` is set if removing one loses data, ``access`` if it still grants access, and
    ``blocked`` if it cannot be removed. Removing the hook a second time does no harm.
    """
    site.write(*ALL_OBJECT_KINDS).deploy()
    del site.write().variables["opennebula_objects_hosts"][1]
    site.deploy()
    leftovers = site.leftovers()
    assert list(leftovers) == [
        *("hook note", "template small", "image os", "network extra", "security-group ssh"),
        *("datastore store", "host node2", "cluster far", "user bob", "group lab"),
    ]
    assert [name for name in leftovers if leftovers[name].data] == [
        *("image os", "datastore store", "user bob")
    ]
    assert not [leftover for leftover in leftovers.values() if leftover.blocked or leftover.access]
    with pytest.raises(B2ctError, match="it is used by image os"):  # no consent for the image
        site.remove(leftovers["datastore store"])
    for leftover in leftovers.values():
        site.remove(leftover)
    site.remove(leftovers["hook note"])
    assert (site.leftovers(), site.failures()) == ({}, "")


def test_leftover_group_is_blocked_until_its_user_may_be_deleted(site: RecordedSite) -> None:
    """Deleting the user bob loses data, so it needs the admin's consent.

    ``keeping_data`` takes the IDs of the leftovers that have this consent, and keeps the others
    that hold data.
    """
    site.write(*ONLY_BOB).deploy()
    site.write().deploy()
    findings = SearchResult(dict.fromkeys(site.leftovers().values(), source))
    _, group = findings.keeping_data(()).leftovers
    assert group.blocked == "it is used by control1:user:bob"
    consented = findings.keeping_data(["control1:user:bob"]).leftovers
    assert not any(leftover.blocked for leftover in consented)
    for leftover in consented:
        site.remove(leftover)
    assert site.leftovers() == {}


def test_leftover_in_use_is_blocked_with_name_of_object_using_it(site: RecordedSite) -> None:
    site.write(*ALL_OBJECT_KINDS).deploy()
    site.instantiate_vm("web")
    site.write().deploy()
    leftovers = site.leftovers()
    assert leftovers["image os"].blocked == "it is used by VM 0 (web)"
    assert (
        leftovers["datastore store"].blocked
        == leftovers["user bob"].blocked
        == "it is used by image os"
    )
    with pytest.raises(B2ctError, match=r"VM 0 \(web\)"):
        site.remove(leftovers["image os"])


def test_removing_quota_leftover_resets_only_the_dropped_limit(site: RecordedSite) -> None:
    """CPU is dropped from site.yml, VMS is still listed, and MEMORY was set manually."""
    site.write("groups: {lab: {quota: {vm: {CPU: 8, VMS: 2}}}}").deploy()
    site.cloud.run_ok("quota", group="lab", vm={"MEMORY": 512})
    site.write("groups: {lab: {quota: {vm: {VMS: 3}}}}")
    site.remove(site.leftovers()["quota group/lab"])
    limits = site.find_object("group", "lab").find("VM_QUOTA/VM")
    assert [limits.findtext(key) for key in ("CPU", "VMS", "MEMORY")] == ["-1", "2", "512"]


def test_default_quota_is_verified_and_removable_as_leftover(site: RecordedSite) -> None:
    """The default quota (``all_users``) closes the network ``private`` with 0 leases.

    If the quota and the network both leave the site, only the network is a leftover, so that it
    stays closed. If the network stays in the site, the quota is the leftover.
    """
    no_leases_quota = [{"all_users": True, "networks": {"private": {"LEASES": 0}}}]
    site.deploy()
    site.variables["opennebula_objects_quotas"] = no_leases_quota
    assert "default quota lacks the limit LEASES 0 in private" in site.failures()
    site.deploy()
    assert site.failures() == ""
    site.variables |= {"opennebula_objects_quotas": [], "opennebula_objects_networks": []}
    assert list(site.leftovers()) == ["network private"]  # its limit of 0 leases stays
    site.remove(site.write().leftovers()["quota all-users"])
    assert site.leftovers() == {}


def test_disabled_ldap_user_is_not_a_leftover(site: RecordedSite) -> None:
    """If the user were deleted, the next LDAP login would create the account again."""
    site.write("users: {ada: {auth_driver: ldap}}").deploy()
    assert "disable user 'ada'" in site.write().deploy()
    assert site.leftovers() == {}


def test_no_leftovers_are_listed_without_active_frontend_or_vault(site: RecordedSite) -> None:
    """The search for leftovers cannot answer in three situations.

    It returns ``Unknown`` if no node of the HA pair has the virtual IP, or if the vault is locked.
    It returns nothing if OpenNebula is not installed.
    """
    site.write(*ONLY_BOB).deploy()
    (unknown,) = source.find(*site.hosts_and_fleet("a", "b", failover_address="192.0.2.77"))
    assert unknown == Unknown("a", "OpenNebula is active on no node of the HA pair")
    assert (
        list(source.find(*site.hosts_and_fleet(auth_file=str(site.folder / "not-installed")))) == []
    )
    del site.variables["opennebula_objects_users"]  # as with a locked vault
    (unknown,) = source.find(*site.hosts_and_fleet())
    assert "attributes from the vault" in unknown.reason
