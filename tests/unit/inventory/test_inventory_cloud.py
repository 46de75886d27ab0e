"""Test the variables that the site gives the tls, front-end and node roles."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import Secret, inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE

EXAMPLE = Path(__file__).parents[3] / "inventories" / "example"
PEM = '"-----BEGIN CERTIFICATE-----\\nQUJD\\n-----END CERTIFICATE-----"'


def test_first_control_node_is_active_frontend_and_ca() -> None:
    site_inventory = inventory(load_site(EXAMPLE))
    control1 = site_inventory.host_variables["control1"]
    control2 = site_inventory.host_variables["control2"]
    assert (control1["opennebula_frontend_active"], control2["opennebula_frontend_active"]) == (
        True,
        False,
    )
    assert site_inventory.site_variables["tls_authority"] == "control1"
    assert site_inventory.site_variables["tls_authority_address"] == "10.20.0.11"
    assert site_inventory.site_variables["tls_publish"] is True


def test_frontend_certificate_covers_node_names_addresses_and_vips() -> None:
    (certificate,) = inventory(load_site(EXAMPLE)).host_variables["control2"]["tls_certificates"]
    assert certificate["hosts"] == [
        "control2.cloud.example.org",
        "control2",
        "10.20.0.12",
        "198.51.100.12",
        "2001:db8:40::12",
        "10.20.0.5",
        "198.51.100.5",
    ]
    assert certificate["reload"] == ["nginx.service"]


@pytest.mark.parametrize(
    ("node", "role", "address"),
    [
        ("control1", "frontend", "https://downloads.opennebula.io/repo/7.4/AlmaLinux/9/x86_64"),
        ("node3", "node", "https://downloads.opennebula.io/repo/7.4/Debian/13"),
    ],
)
def test_opennebula_repository_url_matches_os_release_of_node(
    node: str, role: str, address: str
) -> None:
    variables = inventory(load_site(EXAMPLE)).host_variables[node]
    assert variables[f"opennebula_{role}_repository"] == address
    assert len(variables[f"opennebula_{role}_gpg_fingerprint"]) == 40


def test_passwords_are_references_to_the_vault() -> None:
    variables = inventory(load_site(EXAMPLE)).host_variables["control1"]
    assert variables["opennebula_frontend_password"] == Secret("vault_oneadmin_password")
    assert variables["opennebula_frontend_db_password"] == Secret("vault_opennebula_db_password")
    assert variables["opennebula_frontend_db_backend"] == "mysql"


def test_frontend_and_node_variables_exist_only_on_their_nodes() -> None:
    hosts = inventory(load_site(EXAMPLE)).host_variables
    for name in ("node1", "cache1"):
        assert not any(key.startswith("opennebula_frontend_") for key in hosts[name])
        assert "tls_certificates" not in hosts[name]
    assert not any(key.startswith("opennebula_node_") for key in hosts["control1"])
    assert hosts["node1"]["opennebula_node_frontends"] == ["control1", "control2"]


@pytest.mark.parametrize(("drivers", "expected"), [("dummy", True), ("qemu", False)])
def test_dummy_drivers_are_enabled_only_if_a_host_uses_them(
    drivers: str, expected: bool, tmp_path: Path
) -> None:
    text = BASE.replace(
        "install:\n", f"opennebula:\n  hosts: {{node1: {{drivers: {drivers}}}}}\ninstall:\n", 1
    )
    (tmp_path / "site.yml").write_text(text)
    hosts = inventory(load_site(tmp_path)).host_variables
    assert hosts["control1"]["opennebula_frontend_dummy_drivers"] is expected


def test_custom_database_certificate_and_oned_settings_reach_the_roles(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(
        BASE.replace(
            "install:\n",
            "opennebula:\n  database: sqlite\n  names: [front.example.net]\n"
            "  settings:\n    LOG: {DEBUG_LEVEL: 5}\n"
            f"tls:\n  key_type: rsa\n  certificates:\n    opennebula: {{certificate: {PEM}}}\n"
            "install:\n",
            1,
        )
    )
    site_inventory = inventory(load_site(tmp_path))
    assert site_inventory.site_variables["tls_key_type"] == "rsa"
    (variables,) = (
        host_vars
        for host_vars in site_inventory.host_variables.values()
        if "tls_certificates" in host_vars
    )
    (certificate,) = variables["tls_certificates"]
    assert certificate["hosts"] == ["front.example.net"]
    assert certificate["key"] == Secret("vault_tls_key_opennebula")
    assert certificate["certificate"].endswith("-----END CERTIFICATE-----\n")
    assert "opennebula_frontend_db_backend" not in variables
    assert variables["opennebula_frontend_settings"]["LOG"] == {"DEBUG_LEVEL": 5}
