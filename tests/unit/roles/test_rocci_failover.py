"""Tests that rOCCI-server runs wherever oned can, and starts with every OpenNebula release."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.verify.checks import test_lvs
from tests.support.node.allow_list import TABLE
from tests.support.pages import section
from tests.support.sites.site_texts import notes_of

ROOT = Path(__file__).parents[3]
CONTROL_NODES = ("control1", "control2")


def example_with_rocci(**rocci):
    site = yaml.safe_load((ROOT / "inventories/example/site.yml").read_text())
    return site | {"rocci": {"enabled": True, **rocci}}


def host_variables(folder, site):
    (folder / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
    return inventory(load_site(folder)).host_variables


def rocci_notes(folder, site):
    """Return the notes from ``b2ct check`` that mention rocci."""
    all_notes = notes_of(folder, yaml.safe_dump(site, sort_keys=False))
    return [note for note in all_notes if "rocci" in note.partition(": ")[2]]


@pytest.mark.parametrize("engine", ["heartbeat", "pacemaker"])
@pytest.mark.parametrize("rocci", [{}, {"node": "control1"}])
@pytest.mark.parametrize("names", [[], ["cloud.example.org"]])
def test_both_nodes_of_an_ha_pair_serve_the_virtual_ip(tmp_path, engine, rocci, names):
    site = example_with_rocci(**rocci)
    site["ha"]["engine"] = engine
    site["opennebula"]["names"] = names
    for name in CONTROL_NODES:
        site["nodes"][name]["release"] = "debian-13"
    hosts = host_variables(tmp_path, site)
    for variables in (hosts[name] for name in CONTROL_NODES):
        virtual_ip = variables["opennebula_frontend_failover_address"]
        assert variables["rocci_enabled"] is True
        assert variables["rocci_names"][0] == (names[0] if names else virtual_ip)
        assert {virtual_ip, *names} <= set(variables["tls_certificates"][0]["hosts"])
        assert "11443" in str(variables["base_firewall_rules"])


def test_without_ha_only_the_active_frontend_runs_rocci(tmp_path):
    site = example_with_rocci()
    del site["ha"]
    hosts = host_variables(tmp_path, site)
    assert [hosts[name]["rocci_enabled"] for name in CONTROL_NODES] == [True, False]


def test_check_explains_why_rocci_node_setting_cannot_be_used(tmp_path):
    assert rocci_notes(tmp_path, example_with_rocci()) == []
    site = example_with_rocci(node="control2")
    (note,) = rocci_notes(tmp_path, site)
    assert "runs on both nodes of the HA pair" in note
    del site["ha"]
    (note,) = rocci_notes(tmp_path, site)
    assert "oned runs on control1" in note


@pytest.mark.parametrize("kind", ["rocci", "fireedge"])
def test_verify_accepts_a_load_balancer_that_leaves_out_the_standby(tmp_path, kind):
    """The fake director prints ipvsadm's rules, where weight 0 is a server that is left out.

    An active/standby service needs only one server with a weight. Other services need all.
    """
    site = example_with_rocci()
    site["lvs"]["services"]["front"]["kind"] = kind
    (service,) = host_variables(tmp_path, site)["control1"]["lvs_services"]
    assert [server["name"] for server in service["servers"]] == list(CONTROL_NODES)

    def director_with_weights(*weights):
        lines = [f"-A -f {service['mark']} -s {service['scheduler']}"]
        for server, weight in zip(service["servers"], weights, strict=True):
            lines.append(f"-a -f {service['mark']} -r {server['address']}:0 -g -w {weight}")
        return SimpleNamespace(check_output=lambda _: "\n".join(lines))

    test_lvs.test_servers_are_well(director_with_weights(0, 1), [service])
    with pytest.raises(AssertionError, match="is left out"):
        test_lvs.test_servers_are_well(director_with_weights(0, 0), [service])
    with pytest.raises(AssertionError, match="control1 is left out"):
        test_lvs.test_servers_are_well(
            director_with_weights(0, 1), [service | {"active_standby": False}]
        )


def test_lvs_health_check_uses_path_that_nginx_proxies_to_oned(tmp_path):
    site = example_with_rocci()
    site["lvs"]["services"]["front"]["kind"] = "rocci"
    (service,) = host_variables(tmp_path, site)["control1"]["lvs_services"]
    nginx = (ROOT / "roles/rocci/templates/etc/nginx/conf.d/b2ct-rocci.conf.j2").read_text()
    assert f"location = {service['path']} {{\n        proxy_pass {{{{ rocci_endpoint" in nginx


def test_unit_and_boot_script_both_load_xmlrpc_client():
    """The unit's RUBYOPT covers rOCCI images that earlier releases built."""
    unit = (ROOT / "roles/rocci/templates/etc/systemd/system/rocci.service.j2").read_text()
    assert "Environment=RUBYOPT=-rxmlrpc/client" in unit.splitlines()
    boot = (ROOT / "b2ct/image/rocci_hooks/boot.rb").read_text()
    assert "require 'xmlrpc/client'" in boot.splitlines()


def test_check_says_that_the_batch_queue_does_not_fail_over(tmp_path):
    """The note appears for Slurm on an HA pair, unless ``batch.node`` names the node explicitly."""
    site = example_with_rocci()
    site["nodes"]["control1"]["release"] = "debian-13"
    site["nodes"]["control2"]["release"] = "debian-13"
    next(iter(site["workers"].values()))["started_by"] = "slurm"
    expected = "stay on control1 in a failover"
    assert expected in str(notes_of(tmp_path, yaml.safe_dump(site, sort_keys=False)))
    site["batch"] = {"node": "control1"}
    assert expected not in str(notes_of(tmp_path, yaml.safe_dump(site, sort_keys=False)))


def test_example_request_in_docs_sends_ssh_key_with_its_mixin():
    """rOCCI-server blanks the template's key, and accepts the attribute only with its mixin."""
    page = (ROOT / "docs/core/set-up-rocci.md").read_text()
    request = page.split("```text\n")[1].partition("```")[0]
    assert 'ssh_key; scheme="http://schemas.ogf.org/occi/infrastructure/credentials#"' in request
    assert 'X-OCCI-Attribute: occi.credentials.ssh.publickey="ssh-' in request


def test_docs_on_marketplace_import_match_restricted_image_attributes():
    """The page must say that ordinary users cannot import exactly if FORMAT is restricted."""
    settings = TABLE.restricted_attributes()
    page = section("optional/share-images-and-volumes.md", "Share signed VM images between sites")
    restricted = "FORMAT" in settings.get("IMAGE_RESTRICTED_ATTR", ())
    assert restricted == ("Ordinary users cannot" in " ".join(page.split()))
