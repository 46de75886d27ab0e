"""Users' objects that have the names of the site's, and the attributes that only admins may set."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node.programs.trial_frontend import TrialVm
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite
from tests.support.sites.cloud_sites import write_site

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

EVE = "users: {eve: {}}"
OBJECTS = {
    "image": "images: {x: {size: 1GiB, mode: '644'%s}}",
    "template": "templates: {x: {mode: '644', attributes: {CPU: 1, MEMORY: 64, KEY: secret}%s}}",
    "secgroup": "security_groups: {x: {rules: [{protocol: all, direction: outbound}]%s}}",
}


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    site = RecordedSite(cloud, tmp_path).write(EVE)
    site.deploy()
    return site


def of_eve(site: RecordedSite, kind: str) -> dict:
    more = {"datastore": "default", "size": 1} if kind == "image" else {}
    noun = "security_group" if kind == "secgroup" else kind
    number = site.cloud.run_ok(noun, name="x", owner="eve", mode="600", **more)["id"]
    return site.cloud.oned.world.get(kind, number)


def owners(site: RecordedSite, kind: str) -> list[int]:
    pool = site.cloud.oned.world.pool(kind).values()
    return sorted(one["uid"] for one in pool if one["name"] == "x")


@pytest.mark.parametrize("kind", OBJECTS)
def test_an_object_of_a_user_does_not_become_the_sites(site: RecordedSite, kind: str) -> None:
    hers = of_eve(site, kind)
    before = str(hers)
    assert "missing in OpenNebula: x" in site.write(EVE, OBJECTS[kind] % "").failures()
    site.deploy()
    assert (str(hers), owners(site, kind)) == (before, [0, hers["uid"]])
    assert f"with ID {hers['id']} belongs to eve, and is not the site's" in site.failures()
    assert site.deploy() == []


@pytest.mark.parametrize("kind", OBJECTS)
def test_what_the_record_has_stays_the_sites_with_any_owner(site: RecordedSite, kind: str) -> None:
    site.write(EVE, OBJECTS[kind] % ", owner: eve").deploy()
    assert site.write(EVE, OBJECTS[kind] % "").deploy() == []
    assert owners(site, kind) == [site.object_id("user", "eve")]


def test_what_another_admin_has_made_gets_no_duplicate(site: RecordedSite) -> None:
    admin = "users: {eve: {groups: [oneadmin]}}"
    site.write(admin).deploy()
    hers = of_eve(site, "template")
    site.write(admin, OBJECTS["template"] % "").deploy()
    assert owners(site, "template") == [hers["uid"]]


def test_a_name_in_an_option_never_means_the_object_of_a_user(site: RecordedSite) -> None:
    hers = of_eve(site, "secgroup")
    network = {"name": "lan", "vn_mad": "fw", "bridge": "br0", "security_groups": ["x"]}
    assert "it belongs to eve" in site.cloud.run_failing("network", **network)
    site.cloud.run_ok("network", **network, owners={"security_groups": {"x": "eve"}})
    assert str(hers["id"]) in site.cloud.attributes("vn", "lan")["SECURITY_GROUPS"]


def test_the_test_machine_is_not_started_from_the_template_of_a_user(site: RecordedSite) -> None:
    of_eve(site, "template")
    machine = TrialVm(site.cloud.oned.endpoint, str(site.cloud.auth_file), "")
    with pytest.raises(Exception, match="is not the site's: it belongs to eve"):
        machine.start("x", "", "key", 0, {})


@pytest.mark.parametrize(
    ("driver", "expected"),
    [
        ("shared", set()),
        ("fs_lvm_ssh", set()),
        ("ceph", {"DISK/RBD_FORMAT"}),
    ],
)
def test_users_cannot_set_what_the_drivers_put_into_scripts(
    tmp_path: Path, driver: str, expected: set[str]
) -> None:
    own = "settings: {VM_RESTRICTED_ATTR: RANK}"
    file = write_site(tmp_path, own, f"datastores: {{system: {{tm_mad: {driver}}}}}")
    settings = inventory(load_site(file)).host_variables["control1"]["opennebula_frontend_settings"]
    restricted = set(settings["VM_RESTRICTED_ATTR"])
    assert restricted > {"RANK", "DISK/ISCSI_IQN", "NIC/IP_LINK_CONF", *expected}
    # The filter judges what a volatile disk needs: test_filter_devices.py.
    assert restricted.isdisjoint({"DISK/SIZE", "DISK/FORMAT", "DISK/DISK_TYPE", "DISK/POOL_NAME"})
    assert ("SERIAL/CEPH_CONF" in settings.get("IMAGE_RESTRICTED_ATTR", ())) == (driver == "ceph")
    assert "LOGIN_TOKEN/EGID" in settings["USER_RESTRICTED_ATTR"], "a plain name misses a vector"


def test_nor_what_the_driver_of_replicas_puts_there(tmp_path: Path) -> None:
    file = write_site(tmp_path, "datastores: {default: {attributes: {REPLICA_HOST: node1}}}")
    settings = inventory(load_site(file)).host_variables["control1"]["opennebula_frontend_settings"]
    assert "DISK/RECOVERY_SNAPSHOT_FREQ" in settings["VM_RESTRICTED_ATTR"]
