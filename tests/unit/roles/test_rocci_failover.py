"""rOCCI-server runs wherever oned can, and starts with every OpenNebula release."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.inventory.restricted import with_restrictions
from b2ct.load import load_site
from b2ct.verify.checks import test_lvs
from tests.support.pages import section
from tests.support.sites.site_texts import notes_of

ROOT = Path(__file__).parents[3]
CONTROL = ("control1", "control2")


def example(**rocci):
    site = yaml.safe_load((ROOT / "inventories/example/site.yml").read_text())
    return site | {"rocci": {"enabled": True, **rocci}}


def host_variables(folder, site):
    (folder / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
    return inventory(load_site(folder)).host_variables


def rocci_notes(folder, site):
    found = notes_of(folder, yaml.safe_dump(site, sort_keys=False))
    return [note for note in found if "rocci" in note.partition(": ")[2]]


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
@pytest.mark.parametrize("rocci", [{}, {"node": "control1"}])
@pytest.mark.parametrize("names", [[], ["cloud.example.org"]])
def test_both_nodes_of_an_ha_pair_serve_the_virtual_ip(tmp_path, engine, rocci, names):
    site = example(**rocci)
    site["ha"]["engine"] = engine
    site["opennebula"]["names"] = names
    for name in CONTROL:
        site["nodes"][name]["release"] = "debian-13"
    hosts = host_variables(tmp_path, site)
    for variables in (hosts[name] for name in CONTROL):
        virtual_ip = variables["opennebula_frontend_failover_address"]
        assert variables["rocci_enabled"] is True
        assert variables["rocci_names"][0] == (names[0] if names else virtual_ip)
        assert {virtual_ip, *names} <= set(variables["tls_certificates"][0]["hosts"])
        assert "11443" in str(variables["base_firewall_rules"])


def test_without_a_pair_only_the_active_front_end_runs_it(tmp_path):
    site = example()
    del site["ha"]
    hosts = host_variables(tmp_path, site)
    assert [hosts[name]["rocci_enabled"] for name in CONTROL] == [True, False]


def test_check_explains_a_node_that_cannot_be_used(tmp_path):
    assert rocci_notes(tmp_path, example()) == []
    site = example(node="control2")
    (note,) = rocci_notes(tmp_path, site)
    assert "runs on both nodes of the HA pair" in note
    del site["ha"]
    (note,) = rocci_notes(tmp_path, site)
    assert "oned runs on control1" in note


@pytest.mark.parametrize("kind", ["rocci", "fireedge"])
def test_verify_accepts_a_load_balancer_that_leaves_out_the_standby(tmp_path, kind):
    site = example()
    site["lvs"]["services"]["front"]["kind"] = kind
    (service,) = host_variables(tmp_path, site)["control1"]["lvs_services"]
    assert [server["name"] for server in service["servers"]] == list(CONTROL)

    def director(*weights):
        lines = [f"-A -f {service['mark']} -s {service['scheduler']}"]
        for server, weight in zip(service["servers"], weights, strict=True):
            lines.append(f"-a -f {service['mark']} -r {server['address']}:0 -g -w {weight}")
        return SimpleNamespace(check_output=lambda _: "\n".join(lines))

    test_lvs.test_servers_are_well(director(0, 1), [service])
    with pytest.raises(AssertionError, match="is left out"):
        test_lvs.test_servers_are_well(director(0, 0), [service])
    with pytest.raises(AssertionError, match="control1 is left out"):
        test_lvs.test_servers_are_well(director(0, 1), [service | {"active_standby": False}])


def test_the_load_balancer_asks_a_path_that_needs_oned(tmp_path):
    site = example()
    site["lvs"]["services"]["front"]["kind"] = "rocci"
    (service,) = host_variables(tmp_path, site)["control1"]["lvs_services"]
    nginx = (ROOT / "roles/rocci/templates/etc/nginx/conf.d/b2ct-rocci.conf.j2").read_text()
    assert f"location = {service['path']} {{\n        proxy_pass {{{{ rocci_endpoint" in nginx


def test_xmlrpc_is_loaded_at_startup_also_in_systems_of_earlier_releases():
    unit = (ROOT / "roles/rocci/templates/etc/systemd/system/rocci.service.j2").read_text()
    assert "Environment=RUBYOPT=-rxmlrpc/client" in unit.splitlines()
    boot = (ROOT / "b2ct/image/rocci_hooks/boot.rb").read_text()
    assert "require 'xmlrpc/client'" in boot.splitlines()


def test_check_says_that_the_batch_queue_does_not_fail_over(tmp_path):
    site = example()
    site["nodes"]["control1"]["release"] = "debian-13"
    site["nodes"]["control2"]["release"] = "debian-13"
    next(iter(site["workers"].values()))["started_by"] = "slurm"
    expected = "stay on control1 in a failover"
    assert expected in str(notes_of(tmp_path, yaml.safe_dump(site, sort_keys=False)))
    site["batch"] = {"node": "control1"}
    assert expected not in str(notes_of(tmp_path, yaml.safe_dump(site, sort_keys=False)))


def test_the_how_to_sends_an_ssh_key():
    """rOCCI-server blanks the template's key, and accepts the attribute only with its mixin."""
    page = (ROOT / "docs/core/set-up-rocci.md").read_text()
    request = page.split("```text\n")[1].partition("```")[0]
    assert 'ssh_key; scheme="http://schemas.ogf.org/occi/infrastructure/credentials#"' in request
    assert 'X-OCCI-Attribute: occi.credentials.ssh.publickey="ssh-' in request


def test_the_how_to_says_who_can_import_from_a_marketplace():
    settings = with_restrictions(load_site(ROOT / "inventories/example"), {})
    page = section("optional/share-images-and-volumes.md", "Share signed VM images between sites")
    restricted = "FORMAT" in settings.get("IMAGE_RESTRICTED_ATTR", ())
    assert restricted == ("Ordinary users cannot" in " ".join(page.split()))
