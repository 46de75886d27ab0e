"""An unsafe choice is not deployed unless the site accepts it by name, but the site opens."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import read_site
from tests.support.sites.server_lists import SITE

REPOSITORY = {
    "name": "extra",
    "url": "https://example.org/debian",
    "gpg_key": "https://example.org/key",
}
PCI_NIC = {"TYPE": "NIC", "NETWORK_ID": 0, "VENDOR": "15b3"}
CHOICES: dict[str, dict[str, Any]] = {
    "debian_sources_replaced": {"install": {"repositories": [REPOSITORY | {"name": "debian"}]}},
    "password_in_url": {
        "install": {"repositories": [REPOSITORY | {"url": "https://a:b@example.org"}]}
    },
    "encryption_key_in_site": {"opennebula": {"settings": {"ONE_KEY": "key"}}},
    "public_appliances": {"marketplace": {"groups": ["users"]}},
    "saml_login": {"opennebula": {"settings": {"DEFAULT_AUTH": "saml"}}},
    "literal_braces": {"opennebula": {"images": {"a": {"path": "/{{ vault_a }}"}}}},
    "group_admins_as_oneadmin": {
        "opennebula": {
            "server_accounts": {"portal": "server_cipher"},
            "groups": {"belle": {"admins": ["bob"]}},
            "users": {"bob": {"groups": ["belle"]}},
        }
    },
    "open_vswitch": {
        "opennebula": {"virtual_networks": {"t": {"vn_mad": "ovswitch", "bridge": "br9"}}}
    },
    "pci_nics": {
        "opennebula": {"templates": {"t": {"attributes": {"CPU": 1, "MEMORY": 64, "PCI": PCI_NIC}}}}
    },
    "nfs_soft_mount": {
        "nfs": {
            "vms": {
                "source": "192.0.2.9:/vms",
                "options": ["soft"],
                "mount": "/var/lib/one/datastores/100",
            }
        }
    },
}


def write_site(folder: Path, risk: str, accepted: list[str]) -> Path:
    data = yaml.safe_load(SITE)
    for section, values in CHOICES[risk].items():
        data[section] = data.get(section, {}) | values
    data["site"]["accepted_risks"] = accepted
    file = folder / "site.yml"
    file.write_text(yaml.safe_dump(data, sort_keys=False))
    return file


@pytest.mark.parametrize("risk", CHOICES)
def test_unsafe_choice_is_refused_until_its_own_name_is_accepted(tmp_path: Path, risk: str) -> None:
    file = write_site(tmp_path, risk, [other for other in CHOICES if other != risk])
    # Asserted first, so that a regression cannot reach the nodes' addresses.
    assert read_site(file).hazards
    result = CliRunner().invoke(main, ["check", str(file)])
    assert (result.exit_code, f"add {risk} to site.accepted_risks" in result.stderr) == (2, True)
    assert CliRunner().invoke(main, ["show", str(file)]).exit_code == 0
    assert read_site(write_site(tmp_path, risk, [risk])).hazards == []


@pytest.mark.parametrize("command", ["plan", "deploy"])
def test_no_session_is_opened_for_an_unsafe_site(tmp_path: Path, monkeypatch, command: str) -> None:
    monkeypatch.setattr("b2ct.deploy.session.open_session", lambda *_, **__: pytest.fail("opened"))
    result = CliRunner().invoke(main, [command, str(write_site(tmp_path, "saml_login", []))])
    assert (result.exit_code, "add saml_login to" in result.stderr) == (2, True)


@pytest.mark.slow
def test_precheck_of_plain_ansible_refuses_an_unsafe_site(tmp_path: Path) -> None:
    """The precheck only reads, so the workstation stands in for the node."""
    file = write_site(tmp_path, "saml_login", [])
    variables = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    argv = [Path(sys.executable).with_name("ansible-playbook"), "-i", file, "--limit=node1"]
    argv += ["playbooks/precheck.yml", "--extra-vars", json.dumps(variables)]
    result = subprocess.run(
        argv, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False
    )
    assert result.returncode
    assert "add saml_login to site.accepted_risks" in " ".join(result.stdout.split())
