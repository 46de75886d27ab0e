"""Tests of user-owned objects named like the site's objects, and of admin-only attributes."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.shared.node.programs.trial_frontend import TrialVm
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.recorded_site import RecordedSite

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

USER_EVE = "users: {eve: {}}"
OBJECT_YAML = {
    "image": "images: {x: {size: 1GiB, mode: '644'%s}}",
    "template": "templates: {x: {mode: '644', attributes: {CPU: 1, MEMORY: 64, KEY: secret}%s}}",
    "secgroup": "security_groups: {x: {rules: [{protocol: all, direction: outbound}]%s}}",
}


@pytest.fixture
def site(cloud: ModuleCloud, tmp_path: Path) -> RecordedSite:
    """Provide a deployed site with the ordinary user eve."""
    site = RecordedSite(cloud, tmp_path).write(USER_EVE)
    site.deploy()
    return site


def create_as_eve(site: RecordedSite, kind: str) -> dict:
    """Create eve's private object named x, and return the simulated oned's data for it."""
    image_options = {"datastore": "default", "size": 1} if kind == "image" else {}
    module_kind = "security_group" if kind == "secgroup" else kind
    object_id = site.cloud.run_ok(module_kind, name="x", owner="eve", mode="600", **image_options)[
        "id"
    ]
    return site.cloud.oned.world.get(kind, object_id)


def owner_ids(site: RecordedSite, kind: str) -> list[int]:
    """Return the sorted owner IDs of all objects of this kind that are named x."""
    pool = site.cloud.oned.world.pool(kind).values()
    return sorted(pool_object["uid"] for pool_object in pool if pool_object["name"] == "x")


@pytest.mark.parametrize("kind", OBJECT_YAML)
def test_users_object_with_same_name_is_not_adopted_by_the_site(
    site: RecordedSite, kind: str
) -> None:
    """eve owns an object named x. The site creates its own x for oneadmin (UID 0) beside it."""
    eves_object = create_as_eve(site, kind)
    before = str(eves_object)
    assert "missing in OpenNebula: x" in site.write(USER_EVE, OBJECT_YAML[kind] % "").failures()
    site.deploy()
    assert (str(eves_object), owner_ids(site, kind)) == (before, [0, eves_object["uid"]])
    assert f"with ID {eves_object['id']} belongs to eve, and is not the site's" in site.failures()
    assert site.deploy() == []


@pytest.mark.parametrize("kind", OBJECT_YAML)
def test_recorded_object_stays_managed_when_owned_by_a_user(site: RecordedSite, kind: str) -> None:
    """b2ct created x for eve, so it creates no second x when site.yml drops ``owner: eve``."""
    site.write(USER_EVE, OBJECT_YAML[kind] % ", owner: eve").deploy()
    assert site.write(USER_EVE, OBJECT_YAML[kind] % "").deploy() == []
    assert owner_ids(site, kind) == [site.object_id("user", "eve")]


def test_object_of_another_admin_is_not_duplicated(site: RecordedSite) -> None:
    """eve is in the group oneadmin, so her template x counts as the site's template x."""
    eve_as_admin = "users: {eve: {groups: [oneadmin]}}"
    site.write(eve_as_admin).deploy()
    eves_object = create_as_eve(site, "template")
    site.write(eve_as_admin, OBJECT_YAML["template"] % "").deploy()
    assert owner_ids(site, "template") == [eves_object["uid"]]


def test_name_in_option_matches_users_object_only_if_owner_is_given(site: RecordedSite) -> None:
    """A network refers to the security group x, which belongs to the ordinary user eve."""
    eves_object = create_as_eve(site, "secgroup")
    network = {"name": "lan", "vn_mad": "fw", "bridge": "br0", "security_groups": ["x"]}
    assert "it belongs to eve" in site.cloud.run_failing("network", **network)
    site.cloud.run_ok("network", **network, owners={"security_groups": {"x": "eve"}})
    assert str(eves_object["id"]) in site.cloud.attributes("vn", "lan")["SECURITY_GROUPS"]


def test_trial_vm_is_not_started_from_a_users_template(site: RecordedSite) -> None:
    """The only template named x belongs to the ordinary user eve, so it cannot be trusted."""
    create_as_eve(site, "template")
    trial_vm = TrialVm(site.cloud.oned.endpoint, str(site.cloud.auth_file), "")
    with pytest.raises(Exception, match="is not the site's: it belongs to eve"):
        trial_vm.start("x", "", "key", 0, {})
