"""The host-failure hook follows from a SAN; an existing cloud gets it only with consent."""

from __future__ import annotations

import pytest

from b2ct.inventory.roles import opennebula, opennebula_objects
from b2ct.load import read_site
from tests.support.opennebula.fixtures import cloud
from tests.support.sites.san_cluster import FENCE_AGENT, SAN, VALID_SAN_SITE
from tests.support.sites.site_texts import notes_of

__all__ = ["cloud"]  # for pytest

OWN_HOOK = "  hooks:\n    mine: {resource: HOST, state: ERROR, command: ft/host_error.rb}\n"
HOOK = {
    "name": "host_error",
    "type": "state",
    "resource": "HOST",
    "resource_state": "ERROR",
    "command": "b2ct/host_failure",
}


def with_cloud(lines, text=VALID_SAN_SITE):
    return text.replace("opennebula:\n", f"opennebula:\n{lines}")


@pytest.fixture
def site_of(tmp_path):
    def read(text):
        (tmp_path / "site.yml").write_text(text)
        return read_site(tmp_path / "site.yml").site

    return read


def hooks(site):
    return opennebula_objects.site_variables(site).get("opennebula_objects_hooks", [])


def test_a_san_alone_gives_the_hook(site_of):
    site = site_of(VALID_SAN_SITE)
    (hook,) = hooks(site)
    assert (hook["command"], hook["state"]) == ("b2ct/host_failure", "ERROR")
    assert "fence_failed_hosts: true" in hook["consent_hint"]
    member = opennebula.host_variables(site, site.resolved["node2"])
    assert member["opennebula_node_fence_history"]
    assert hooks(site_of(VALID_SAN_SITE.replace(SAN, ""))) == []


@pytest.mark.parametrize("text", [VALID_SAN_SITE, VALID_SAN_SITE.replace(SAN, "")])
def test_consent_gives_it_to_any_site(site_of, text):
    (hook,) = hooks(site_of(with_cloud("  fence_failed_hosts: true\n", text)))
    assert "consent_hint" not in hook


def test_an_explicit_hook_wins(site_of):
    assert [hook["name"] for hook in hooks(site_of(with_cloud(OWN_HOOK)))] == ["mine"]


def test_declining_also_withdraws_the_right_to_fence(site_of):
    site = site_of(with_cloud("  fence_failed_hosts: false\n"))
    assert hooks(site) == []
    variables = opennebula.host_variables(site, site.resolved["control1"])
    assert not {"opennebula_frontend_fenced_hosts", "opennebula_frontend_cluster_hosts"} & {
        *variables
    }


def test_fencing_that_leaves_the_power_on_gets_no_hook(site_of, tmp_path):
    text = VALID_SAN_SITE.replace(FENCE_AGENT, "agent: fence_scsi")
    assert hooks(site_of(text)) == []
    assert any("VMs are not relaunched" in note for note in notes_of(tmp_path, text))


def test_a_new_cloud_gets_the_hook_and_keeps_it(cloud):
    assert cloud.run_ok("hook", **HOOK, consent_hint="write it")["changed"]
    cloud.run_ok("host", name="node1", wait=False)
    again = cloud.run_ok("hook", **HOOK, consent_hint="write it")
    assert (again["changed"], again["warnings"]) == (False, [])


@pytest.mark.parametrize("check", [False, True])
def test_an_existing_cloud_is_only_told_about_it(cloud, check):
    cloud.run_ok("host", name="node1", wait=False)
    answer = cloud.run_ok("hook", check=check, **HOOK, consent_hint="write it")
    assert answer["warnings"] == ["hook 'host_error' is left out of this existing cloud: write it"]
    assert not answer["changed"]
    assert cloud.find_object("hook", "host_error") is None
    assert cloud.run_ok("hook", check=check, **HOOK)["changed"]


def test_a_hook_that_the_admin_made_by_hand_is_kept(cloud):
    cloud.run_ok("hook", **HOOK | {"command": "ft/host_error.rb"})
    answer = cloud.run_ok("hook", **HOOK, consent_hint="write it")
    assert (answer["changed"], answer["warnings"]) == (False, [])
