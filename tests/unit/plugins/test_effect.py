"""Each setting takes effect in oned or fails the deployment; entries made by others are kept."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.doubles.oned import Oned, people
from tests.support.opennebula.fixtures import ModuleCloud, cloud, make_oned
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud", "make_oned"]  # for pytest

pytestmark = pytest.mark.integration

BELLE_GROUP = "groups: {belle: {quota: {vm: {VMS: 20, CPU: 80}}}}"
ADA_USER = "users: {ada: {groups: [belle]}}"
ADMIN_VIEWS = {"GROUP_ADMIN_VIEWS": "groupadmin", "GROUP_ADMIN_DEFAULT_VIEW": "groupadmin"}


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    return RecordedSite(cloud, tmp_path)


def quota_by_clusters(
    site: RecordedSite, metric: str = "VMS", group: str = "belle"
) -> dict[str, str | None]:
    """Return one VM quota limit of a group, keyed by cluster IDs (empty for all clusters)."""
    entries = site.find_object("group", group).findall("VM_QUOTA/VM")
    return {entry.findtext("CLUSTER_IDS", ""): entry.findtext(metric) for entry in entries}


def set_quota_by_hand(site: RecordedSite, entry: str) -> None:
    """Set a VM quota of the group belle directly in oned, bypassing b2ct."""
    site.client.call("one.group.quota", site.object_id("group", "belle"), f"VM=[{entry}]")


@pytest.mark.slow
def test_manually_set_cluster_quota_survives_deploy_and_prune(site: RecordedSite) -> None:
    """Cluster 100 is ``gpu``, "" is the quota for all clusters, and -1 means the default.

    ``leftovers`` lists what site.yml no longer has, and ``remove`` prunes it.
    """
    site.write("clusters: {gpu: {}}", BELLE_GROUP).deploy()
    set_quota_by_hand(site, "CLUSTER_IDS=100, VMS=2, MEMORY=4096")
    assert site.deploy() == []
    assert site.failures() == ""
    set_quota_by_hand(site, "VMS=5, CPU=80")
    assert "lacks the limit VMS 20" in site.failures()
    site.deploy()
    assert quota_by_clusters(site) == {"": "20", "100": "2"}
    site.write("clusters: {gpu: {}}", "groups: {belle: {quota: {vm: {CPU: 80}}}}")
    site.remove(site.leftovers()["quota group/belle"])
    assert quota_by_clusters(site) == {"": "-1", "100": "2"}
    site.cloud.run_ok("quota", group="belle", state="absent")
    assert quota_by_clusters(site)["100"] == "2"


@pytest.mark.slow
def test_cluster_quota_from_site_yml_is_set_verified_and_pruned(site: RecordedSite) -> None:
    """Cluster 100 is ``gpu``, "" is the quota for all clusters, and -2 means unlimited.

    Pruning removes only the limits that site.yml had, so the manual MEMORY limit stays.
    """
    cluster_quotas = (
        "groups: {belle: {quota: {clusters: {gpu: {VMS: 2, CPU: default}, default: {VMS: 0}}}}}"
    )
    site.write("clusters: {gpu: {}}", BELLE_GROUP, cluster_quotas).deploy()
    assert quota_by_clusters(site) == {"": "20", "0": "0", "100": "2"}
    assert (site.deploy(), site.failures(), site.leftovers()) == ([], "", {})
    set_quota_by_hand(site, "CLUSTER_IDS=100, VMS=3, MEMORY=512")
    assert "lacks the limit VMS 2 in gpu" in site.failures()
    site.deploy()
    site.write("clusters: {gpu: {}}", BELLE_GROUP)
    site.remove(site.leftovers()["quota group/belle"])
    assert quota_by_clusters(site) == {"": "20", "100": "-2"}
    assert quota_by_clusters(site, "MEMORY")["100"] == "512"


def test_quota_shared_by_several_clusters_is_not_replaced(site: RecordedSite) -> None:
    site.write("clusters: {gpu: {}}", BELLE_GROUP).deploy()
    set_quota_by_hand(site, 'CLUSTER_IDS="0,100", VMS=2')
    message = site.cloud.run_failing("quota", group="belle", clusters={"gpu": {"VMS": 9}})
    assert "one quota for the clusters 0,100 together" in message
    assert "is not a limit" in site.cloud.run_failing("quota", group="belle", vm={"CLUSTER_IDS": 0})
    assert quota_by_clusters(site) == {"": "20", "0,100": "2"}


def test_cluster_quota_is_refused_on_opennebula_6_10(
    make_oned: Callable[..., Oned], tmp_path: Path
) -> None:
    with make_oned(version="6.10.0") as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        message = cloud.run_failing("quota", group="users", clusters={"default": {"VMS": 1}})
        assert "need OpenNebula 7" in message
        assert cloud.find_object("group", "users")["quotas"] == {}


def test_quota_task_fails_if_oned_silently_drops_a_limit(
    cloud: ModuleCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    """oned stores a limit such as VCPU only if ``QUOTA_VM_ATTRIBUTE`` in oned.conf names it."""
    message = cloud.run_failing("quota", group="users", vm={"VCPU": 80, "RAM": 1000, "VMS": 3})
    assert "did not store it: limit RAM to 1000, VCPU to 80 for group 'users'" in message
    monkeypatch.setattr(people, "EXTRA_ONED_CONF", [["QUOTA_VM_ATTRIBUTE", "VCPU"]])
    assert cloud.run_ok("quota", group="users", vm={"VCPU": 80})["changed"]


@pytest.mark.parametrize(
    ("kind", "task", "key"),
    [
        ("user", {"password": "a-password", "template": {"KEYS": ["a", "b"]}}, "KEYS"),
        ("image", {"datastore": "default", "size": 1, "template": {"A": [1, 2]}}, "A"),
        ("backup_job", {"template": {"MODE": "INCREMENTAL"}}, "MODE"),
    ],
)
def test_task_fails_if_oned_silently_drops_an_attribute(
    cloud: ModuleCloud, kind: str, task: Any, key: str
) -> None:
    for _ in ("new", "existing"):
        assert f"did not store it: set {key} of" in cloud.run_failing(kind, name="a", **task)


@pytest.mark.parametrize(
    ("kind", "task"),
    [
        ("quota", {"group": "users", "vm": {"CPU": 0.125, "MEMORY": 123456789}}),
        ("backup_job", {"name": "a", "template": {"MODE": "increment", "PRIORITY": 7}}),
        ("backup_job", {"name": "a", "template": {"DISK_IDS": "2, 1"}}),
        (
            "datastore",
            {
                "name": "a",
                "ds_mad": "fs",
                "tm_mad": "shared",
                "template": {"DISK_TYPE_SSH": "file"},
            },
        ),
        ("cluster", {"name": "a", "template": {"NOTHING": {}, "NONE": []}}),
    ],
)
def test_value_that_oned_normalizes_succeeds_and_is_idempotent(
    cloud: ModuleCloud, kind: str, task: Any
) -> None:
    assert [cloud.run_ok(kind, **task)["changed"] for _ in range(2)] == [True, False]


def test_backup_job_priority_can_be_changed_within_0_to_99(cloud: ModuleCloud) -> None:
    for priority in (7, 80):
        cloud.run_ok("backup_job", name="a", template={"PRIORITY": priority})
        assert cloud.find_object("backupjob", "a")["priority"] == priority
    assert "write 0 to 99" in cloud.run_failing("backup_job", name="a", template={"PRIORITY": 100})


def test_image_task_fails_if_oned_creates_another_format(cloud: ModuleCloud) -> None:
    cloud.run_ok("datastore", name="a", ds_mad="fs", tm_mad="qcow2")
    message = cloud.run_failing("image", name="b", datastore="a", size=1, format="raw")
    assert "has format 'qcow2', not 'raw'" in message


@pytest.mark.parametrize(
    ("group_attributes", "expected_views"),
    [
        ("{}", ADMIN_VIEWS),
        ("{FIREEDGE: {VIEWS: cloud}}", ADMIN_VIEWS | {"VIEWS": "cloud"}),
        ("{FIREEDGE: {GROUP_ADMIN_VIEWS: user}}", {"GROUP_ADMIN_VIEWS": "user"}),
    ],
)
def test_group_with_admins_gets_the_groupadmin_view_unless_overridden(
    site: RecordedSite, group_attributes: str, expected_views: Any
) -> None:
    site.write(
        f"groups: {{belle: {{admins: [ada], attributes: {group_attributes}}}, other: {{}}}}",
        ADA_USER,
    ).deploy()
    assert site.cloud.attributes("group", "belle") == {"FIREEDGE": expected_views}
    assert site.cloud.attributes("group", "other") == {}
    assert site.deploy() == []


def test_6_10_also_gets_sunstone_views_and_oneadmin_group_gets_none(
    make_oned: Callable[..., Oned], tmp_path: Path
) -> None:
    with make_oned(version="6.10.0") as oned:
        site = RecordedSite(ModuleCloud(oned, tmp_path / "one_auth"), tmp_path)
        groups = "groups: {belle: {admins: [ada]}, oneadmin: {admins: [ada]}}"
        site.write("version: '6.10'", groups, "users: {ada: {groups: [oneadmin, belle]}}").deploy()
        assert site.cloud.attributes("group", "belle") == {
            "FIREEDGE": ADMIN_VIEWS,
            "SUNSTONE": ADMIN_VIEWS,
        }
        assert "FIREEDGE" not in site.cloud.attributes("group", "oneadmin")


def test_format_option_is_ignored_for_an_image_imported_from_a_file(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """The role imports a cloud image with a path, and later manages it without the path."""
    (file := tmp_path / "image").write_bytes(b"QFI\xfb")
    cloud.oned.world.data["files"] = str(tmp_path)
    cloud.run_ok("image", name="a", datastore="default", path=str(file))
    assert not cloud.run_ok("image", name="a", format="raw")["changed"]


def test_acl_rule_created_outside_site_yml_is_not_replaced(site: RecordedSite) -> None:
    """b2ct may replace its own rule, and add one beside that of the default VDC.

    It refuses to replace the hand-made IMAGE rule, unless site.yml asks for the same rights.
    """
    acl_template = "acls: [{users: '@belle', resources: [%s], rights: [%s]}]"
    site.write(BELLE_GROUP, acl_template % ("IMAGE", "USE")).deploy()
    # replaces b2ct's rule
    site.write(BELLE_GROUP, acl_template % ("IMAGE", "USE, MANAGE")).deploy()
    # like a rule of the default VDC
    site.write(BELLE_GROUP, acl_template % ("HOST", "USE")).deploy()
    site.cloud.run_ok("acl", users="@belle", resources=["IMAGE"], rights=["ADMIN"])
    rules = site.acl_rules()
    rule_id = max(site.pools().all_of("rule"))
    site.write(BELLE_GROUP, acl_template % ("IMAGE", "USE"))
    assert f"run on the front-end: oneacl delete {rule_id}" in site.refusal()
    assert rules[-1] in site.acl_rules()
    site.write(BELLE_GROUP, acl_template % ("IMAGE", "ADMIN")).deploy()
