"""A SAN implies the host-failure hook; an existing cloud gets the hook only with consent."""

from __future__ import annotations

import pytest

from b2ct.inventory.roles import opennebula, opennebula_objects
from b2ct.load import read_site
from tests.support.opennebula.fixtures import cloud
from tests.support.sites.san_cluster import FENCE_AGENT, SAN, VALID_SAN_SITE
from tests.support.sites.site_texts import notes_of

__all__ = ["cloud"]  # for pytest

CUSTOM_HOOK = "  hooks:\n    mine: {resource: HOST, state: ERROR, command: ft/host_error.rb}\n"
HOOK = {
    "name": "host_error",
    "type": "state",
    "resource": "HOST",
    "resource_state": "ERROR",
    "command": "b2ct/host_failure",
}


def with_opennebula_lines(lines, text=VALID_SAN_SITE):
    """Return the site's text with these lines added to its ``opennebula`` section."""
    return text.replace("opennebula:\n", f"opennebula:\n{lines}")


@pytest.fixture
def parse_site(tmp_path):
    """Return a function that writes the text to site.yml and loads the site."""

    def read(text):
        (tmp_path / "site.yml").write_text(text)
        return read_site(tmp_path / "site.yml").site

    return read


def derived_hooks(site):
    return opennebula_objects.site_variables(site).get("opennebula_objects_hooks", [])


def test_site_with_san_gets_host_failure_hook_by_default(parse_site):
    """The ``consent_hint`` tells the admin of an existing cloud how to enable the hook."""
    site = parse_site(VALID_SAN_SITE)
    (hook,) = derived_hooks(site)
    assert (hook["command"], hook["state"]) == ("b2ct/host_failure", "ERROR")
    assert "fence_failed_hosts: true" in hook["consent_hint"]
    member = opennebula.host_variables(site, site.resolved["node2"])
    assert member["opennebula_node_fence_history"]
    assert derived_hooks(parse_site(VALID_SAN_SITE.replace(SAN, ""))) == []


@pytest.mark.parametrize("text", [VALID_SAN_SITE, VALID_SAN_SITE.replace(SAN, "")])
def test_fence_failed_hosts_adds_hook_with_or_without_san(parse_site, text):
    """The explicit setting counts as consent, so the hook needs no ``consent_hint``."""
    (hook,) = derived_hooks(parse_site(with_opennebula_lines("  fence_failed_hosts: true\n", text)))
    assert "consent_hint" not in hook


def test_explicit_host_error_hook_replaces_default_hook(parse_site):
    assert [
        hook["name"] for hook in derived_hooks(parse_site(with_opennebula_lines(CUSTOM_HOOK)))
    ] == ["mine"]


def test_disabling_fence_failed_hosts_removes_hook_and_fencing_rights(parse_site):
    site = parse_site(with_opennebula_lines("  fence_failed_hosts: false\n"))
    assert derived_hooks(site) == []
    variables = opennebula.host_variables(site, site.resolved["control1"])
    assert not {"opennebula_frontend_fenced_hosts", "opennebula_frontend_cluster_hosts"} & {
        *variables
    }


def test_fencing_that_leaves_the_power_on_gets_no_hook(parse_site, tmp_path):
    text = VALID_SAN_SITE.replace(FENCE_AGENT, "agent: fence_scsi")
    assert derived_hooks(parse_site(text)) == []
    assert any("VMs are not relaunched" in note for note in notes_of(tmp_path, text))


def test_a_new_cloud_gets_the_hook_and_keeps_it(cloud):
    """A cloud without hosts counts as new, so the hook is added despite its ``consent_hint``."""
    assert cloud.run_ok("hook", **HOOK, consent_hint="write it")["changed"]
    cloud.run_ok("host", name="node1", wait=False)
    second_run = cloud.run_ok("hook", **HOOK, consent_hint="write it")
    assert (second_run["changed"], second_run["warnings"]) == (False, [])


@pytest.mark.parametrize("check_mode", [False, True])
def test_existing_cloud_gets_warning_instead_of_hook_without_consent(cloud, check_mode):
    """A cloud with a host counts as existing. ``consent_hint`` means that consent is missing."""
    cloud.run_ok("host", name="node1", wait=False)
    result = cloud.run_ok("hook", check=check_mode, **HOOK, consent_hint="write it")
    assert result["warnings"] == ["hook 'host_error' is left out of this existing cloud: write it"]
    assert not result["changed"]
    assert cloud.find_object("hook", "host_error") is None
    assert cloud.run_ok("hook", check=check_mode, **HOOK)["changed"]


def test_a_hook_that_the_admin_made_by_hand_is_kept(cloud):
    cloud.run_ok("hook", **HOOK | {"command": "ft/host_error.rb"})
    result = cloud.run_ok("hook", **HOOK, consent_hint="write it")
    assert (result["changed"], result["warnings"]) == (False, [])
