"""What a site says has an effect in oned, or the deployment fails; others' entries stay."""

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

BELLE = "groups: {belle: {quota: {vm: {VMS: 20, CPU: 80}}}}"
ADA = "users: {ada: {groups: [belle]}}"
VIEWS = {"GROUP_ADMIN_VIEWS": "groupadmin", "GROUP_ADMIN_DEFAULT_VIEW": "groupadmin"}


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    return RecordedSite(cloud, tmp_path)


def limits(site: RecordedSite, metric: str = "VMS", group: str = "belle") -> dict[str, str | None]:
    """Return a limit of each entry, by its clusters."""
    entries = site.find_object("group", group).findall("VM_QUOTA/VM")
    return {one.findtext("CLUSTER_IDS", ""): one.findtext(metric) for one in entries}


def by_hand(site: RecordedSite, entry: str) -> None:
    site.client.call("one.group.quota", site.object_id("group", "belle"), f"VM=[{entry}]")


@pytest.mark.slow
def test_a_limit_for_a_cluster_that_somebody_else_has_set_stays(site: RecordedSite) -> None:
    site.write("clusters: {gpu: {}}", BELLE).deploy()
    by_hand(site, "CLUSTER_IDS=100, VMS=2, MEMORY=4096")
    assert site.deploy() == []
    assert site.failures() == ""
    by_hand(site, "VMS=5, CPU=80")
    assert "lacks the limit VMS 20" in site.failures()
    site.deploy()
    assert limits(site) == {"": "20", "100": "2"}
    site.write("clusters: {gpu: {}}", "groups: {belle: {quota: {vm: {CPU: 80}}}}")
    site.remove(site.leftovers()["quota group/belle"])
    assert limits(site) == {"": "-1", "100": "2"}
    site.cloud.run_ok("quota", group="belle", state="absent")
    assert limits(site)["100"] == "2"


@pytest.mark.slow
def test_a_limit_for_a_cluster_is_set_compared_and_pruned(site: RecordedSite) -> None:
    own = "groups: {belle: {quota: {clusters: {gpu: {VMS: 2, CPU: default}, default: {VMS: 0}}}}}"
    site.write("clusters: {gpu: {}}", BELLE, own).deploy()
    assert limits(site) == {"": "20", "0": "0", "100": "2"}
    assert (site.deploy(), site.failures(), site.leftovers()) == ([], "", {})
    by_hand(site, "CLUSTER_IDS=100, VMS=3, MEMORY=512")
    assert "lacks the limit VMS 2 in gpu" in site.failures()
    site.deploy()
    site.write("clusters: {gpu: {}}", BELLE)
    site.remove(site.leftovers()["quota group/belle"])
    assert limits(site) == {"": "20", "100": "-2"}
    assert limits(site, "MEMORY")["100"] == "512"


def test_a_limit_that_clusters_share_is_not_replaced(site: RecordedSite) -> None:
    site.write("clusters: {gpu: {}}", BELLE).deploy()
    by_hand(site, 'CLUSTER_IDS="0,100", VMS=2')
    words = site.cloud.run_failing("quota", group="belle", clusters={"gpu": {"VMS": 9}})
    assert "one quota for the clusters 0,100 together" in words
    assert "is not a limit" in site.cloud.run_failing("quota", group="belle", vm={"CLUSTER_IDS": 0})
    assert limits(site) == {"": "20", "0,100": "2"}


def test_6_10_has_no_limits_for_a_cluster(make_oned: Callable[..., Oned], tmp_path: Path) -> None:
    with make_oned(version="6.10.0") as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        words = cloud.run_failing("quota", group="users", clusters={"default": {"VMS": 1}})
        assert "need OpenNebula 7" in words
        assert cloud.find_object("group", "users")["quotas"] == {}


def test_a_limit_that_oned_drops_fails(cloud: ModuleCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    words = cloud.run_failing("quota", group="users", vm={"VCPU": 80, "RAM": 1000, "VMS": 3})
    assert "did not store it: limit RAM to 1000, VCPU to 80 for group 'users'" in words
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
def test_an_attribute_that_oned_drops_fails(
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
def test_another_form_of_a_value_is_no_failure(cloud: ModuleCloud, kind: str, task: Any) -> None:
    assert [cloud.run_ok(kind, **task)["changed"] for _ in range(2)] == [True, False]


def test_the_priority_of_a_backup_job_changes(cloud: ModuleCloud) -> None:
    for priority in (7, 80):
        cloud.run_ok("backup_job", name="a", template={"PRIORITY": priority})
        assert cloud.find_object("backupjob", "a")["priority"] == priority
    assert "write 0 to 99" in cloud.run_failing("backup_job", name="a", template={"PRIORITY": 100})


def test_an_image_that_gets_another_format_fails(cloud: ModuleCloud) -> None:
    cloud.run_ok("datastore", name="a", ds_mad="fs", tm_mad="qcow2")
    words = cloud.run_failing("image", name="b", datastore="a", size=1, format="raw")
    assert "has format 'qcow2', not 'raw'" in words


@pytest.mark.parametrize(
    ("own", "views"),
    [
        ("{}", VIEWS),
        ("{FIREEDGE: {VIEWS: cloud}}", VIEWS | {"VIEWS": "cloud"}),
        ("{FIREEDGE: {GROUP_ADMIN_VIEWS: user}}", {"GROUP_ADMIN_VIEWS": "user"}),
    ],
)
def test_administrators_of_a_group_get_their_view(site: RecordedSite, own: str, views: Any) -> None:
    site.write(
        f"groups: {{belle: {{admins: [ada], attributes: {own}}}, other: {{}}}}", ADA
    ).deploy()
    assert site.cloud.attributes("group", "belle") == {"FIREEDGE": views}
    assert site.cloud.attributes("group", "other") == {}
    assert site.deploy() == []


def test_views_of_6_10_and_of_oneadmin(make_oned: Callable[..., Oned], tmp_path: Path) -> None:
    with make_oned(version="6.10.0") as oned:
        site = RecordedSite(ModuleCloud(oned, tmp_path / "one_auth"), tmp_path)
        groups = "groups: {belle: {admins: [ada]}, oneadmin: {admins: [ada]}}"
        site.write("version: '6.10'", groups, "users: {ada: {groups: [oneadmin, belle]}}").deploy()
        assert site.cloud.attributes("group", "belle") == {"FIREEDGE": VIEWS, "SUNSTONE": VIEWS}
        assert "FIREEDGE" not in site.cloud.attributes("group", "oneadmin")


def test_format_is_no_failure_for_an_image_from_a_file(cloud: ModuleCloud, tmp_path: Path) -> None:
    """The role imports a cloud image with a path, and then names it without one."""
    (file := tmp_path / "image").write_bytes(b"QFI\xfb")
    cloud.oned.world.data["files"] = str(tmp_path)
    cloud.run_ok("image", name="a", datastore="default", path=str(file))
    assert not cloud.run_ok("image", name="a", format="raw")["changed"]


def test_a_rule_that_somebody_else_has_made_is_not_replaced(site: RecordedSite) -> None:
    acl = "acls: [{users: '@belle', resources: [%s], rights: [%s]}]"
    site.write(BELLE, acl % ("IMAGE", "USE")).deploy()
    site.write(BELLE, acl % ("IMAGE", "USE, MANAGE")).deploy()  # its own
    site.write(BELLE, acl % ("HOST", "USE")).deploy()  # that of the default VDC
    site.cloud.run_ok("acl", users="@belle", resources=["IMAGE"], rights=["ADMIN"])
    rules = site.acl_rules()
    number = max(site.pools().all_of("rule"))
    site.write(BELLE, acl % ("IMAGE", "USE"))
    assert f"run on the front-end: oneacl delete {number}" in site.refusal()
    assert rules[-1] in site.acl_rules()
    site.write(BELLE, acl % ("IMAGE", "ADMIN")).deploy()
