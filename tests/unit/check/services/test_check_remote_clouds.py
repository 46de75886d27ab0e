"""The sections ``vpn`` and ``clouds``: their checks, their effects, and the VPN handover."""

from __future__ import annotations

import json

import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.image.workers.debian import worker_recipe
from b2ct.inventory import inventory
from b2ct.lab.outside import remove_outside_servers
from b2ct.load import load_site
from tests.support.doubles.remote_clouds import SITE, WIREGUARD_KEYS
from tests.support.network.tunnel_site import PADOVA_SITE
from tests.support.sites.site_texts import alter_site_text, problems_of

PEER_SUBNETS = "subnets: [10.214.0.0/22]\n      gateway: 10.214.0.1"
LOCAL_ENDPOINT = "  endpoint: 10.20.0.11\n"
CONSENT = "    operator_can_read_all_jobs_and_homes: true\n"


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            PEER_SUBNETS,
            "subnets: [10.213.2.0/24] #!",
            "overlaps the network 'machines', 10.213.0.0/22",
        ),
        (PEER_SUBNETS, "subnets: [10.20.0.0/16] #!", "overlaps the network 'service'"),
        (PEER_SUBNETS, "subnets: [10.21.0.0/24] #!", "overlaps an endpoint, 10.21.0.11"),
        ("cloud.example.org/RPC2", "10.214.0.5/RPC2", "overlaps an endpoint, 10.214.0.5"),
        (PEER_SUBNETS, "subnets: [192.0.2.0/24] #!", "overlaps a server of the site, 192.0.2.53"),
        (
            LOCAL_ENDPOINT,
            f"{LOCAL_ENDPOINT}  workers: {{subnet: 10.214.0.0/24}} #!\n",
            "overlaps the site 'padova'",
        ),
        (
            LOCAL_ENDPOINT,
            f"{LOCAL_ENDPOINT}  workers: {{subnet: 10.99.0.0/30}} #!\n",
            "for 4 workers",
        ),
        (
            LOCAL_ENDPOINT,
            f"{LOCAL_ENDPOINT}  workers: {{port: 51820}} #!\n",
            "the site-to-site VPN already uses it",
        ),
        ("gateway: 10.214.0.1", "gateway: 10.215.0.1 #!", "in none of the subnets"),
        (
            "10.213.0.20, ports: [2049]}]",
            "10.20.0.21}] #!",
            "BMC networks are never routed over the VPN",
        ),
        (
            "10.213.0.20, ports: [2049]}]",
            "10.0.0.0/8}] #!",
            "BMC networks are never routed over the VPN",
        ),
        (WIREGUARD_KEYS["padova"][1], "abc #!", "a WireGuard public key"),
        (CONSENT, CONSENT.replace("true", "no #!"), "run jobs as each user of the queue"),
        (CONSENT, "", "if you accept that, write operator_can_read_all_jobs_and_homes: true"),
        ("https://cloud.example.org/RPC2", "http://cloud.example.org/RPC2 #!", "in the clear"),
        ("cloud.example.org/RPC2", "[fd00::1/RPC2 #!", "write it like https://"),
        ("jobs\n    number: 3", "job #!\n    number: 3", "did you mean 'jobs'"),
        ("    hours_per_month: 100\n", "", "hours_per_month"),
        ("type: small", "type: small\n    region: west #!", "only EC2 has this"),
        ("ami-0123456789abcdef0", "worker #!", "the ID of the workers' image"),
        ("type: large", "type: large\n    parameters: {MaxCount: 9} #!", "b2ct decides that"),
        ("  rented:", "  default: #!", "no partition of this name"),
        ("  rented:", "  jobs: #!", "each is a partition"),
        (SITE[SITE.index("vpn:") : SITE.index("clouds:")], "", "over a VPN"),
    ],
    ids=lambda text: text[:20],
)
def test_invalid_vpn_or_cloud_setting_is_reported_with_its_line(tmp_path, old, new, message):
    """Each case must cause one error. If it marks a line with ``#!``, the error is there."""
    text, line = alter_site_text(old, new, SITE)
    (problem,) = problems_of(tmp_path, text)
    assert message in problem and problem.startswith(f"{line}:" if line else "")


def test_only_control_node_gets_vpn_key_and_lab_drops_vpn_and_clouds(tmp_path):
    """The VPN and cloud bursting (``overflow``) run only on control1, and not in the lab.

    The WireGuard ports are open to all, but NFS and b2ct's own ports 4482 and 4483 are not.
    """
    (tmp_path / "site.yml").write_text(SITE)
    site = load_site(tmp_path)
    site_inventory = inventory(site)
    assert site_inventory.members()["vpn"] == site_inventory.members()["overflow"] == ("control1",)
    assert "vault_vpn_key" not in str(
        [site_inventory.site_variables, site_inventory.host_variables["node1"]]
    )
    rules = site_inventory.host_variables["control1"]["base_firewall_rules"]
    open_to_all = {port for rule in rules if not rule.get("sources") for port in rule["ports"]}
    assert {"51820", "51821"} <= open_to_all and not {"2049", "4482", "4483"} & open_to_all
    data = site.model_dump(mode="json")
    assert {"vpn", "clouds"} <= {*remove_outside_servers(site, data, ())} - data.keys()


def test_vpn_handover_prints_peer_settings_but_never_the_private_key(tmp_path, monkeypatch):
    """`b2ct vpn handover` prints the entry for this site that the partner adds to site.yml.

    An invalid private key is refused without being echoed.
    """

    def handover(key, *options):
        """Put this private key in the vault, and run ``b2ct vpn handover``."""
        secret = [("default", VaultSecret(b"password"))]
        (tmp_path / "vault.yml").write_bytes(VaultLib(secret).encrypt(f"vault_vpn_key: {key}"))
        return CliRunner().invoke(main, ["vpn", "handover", str(tmp_path), *options])

    (tmp_path / "site.yml").write_text(SITE)
    (tmp_path / "password").write_text("password")
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(tmp_path / "password"))
    result = handover(WIREGUARD_KEYS["torino"][0])
    assert result.exit_code == 0 and WIREGUARD_KEYS["torino"][0] not in result.output
    printed = yaml.safe_load(result.stdout)
    peer_site = yaml.safe_load(PADOVA_SITE)
    assert printed == json.loads(handover(WIREGUARD_KEYS["torino"][0], "--json").stdout)
    assert printed["vpn"]["sites"] == {
        "unit": peer_site["vpn"]["sites"]["padova"] | {"port": 51820}
    }
    bad_key_result = handover("open-sesame")
    assert bad_key_result.exit_code == 2 and "openssl rand -base64 32" in bad_key_result.stderr
    assert "sesame" not in bad_key_result.output


def test_worker_image_for_ec2_has_wireguard_and_forces_cloud_init(tmp_path):
    """``policy: enabled`` makes cloud-init run even if it does not recognise the cloud."""
    (tmp_path / "site.yml").write_text(SITE)
    settings = worker_recipe(load_site(tmp_path), with_cvmfs=False).settings()
    assert {"nftables", "wireguard-tools"} <= {*settings["packages"]}
    assert settings["/etc/cloud/ds-identify.cfg"] == ("policy: enabled",)
