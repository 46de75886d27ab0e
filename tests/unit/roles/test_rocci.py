"""Tests of rOCCI-server: its site.yml settings, the role's validation, and its files."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.image.local import local_files
from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, alter_site_text, problems_of

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
ROLE = ROOT / "roles/rocci"
ROCCI_ENABLED = "rocci: {enabled: true} #!\ninstall:\n"
SHA256 = "5a" * 32
ANSIBLE_BIN = Path(sys.executable).parent


def test_control_node_gets_rocci_variables_and_the_built_archive(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``rocci_system`` is the built archive. It is set only if the inventory gets local files."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    text, _ = alter_site_text("install:\n", ROCCI_ENABLED)
    (tmp_path / "site.yml").write_text(text)
    variables = inventory(load_site(tmp_path)).host_variables
    assert variables["control1"]["rocci_enabled"] is True
    assert variables["control1"]["rocci_clients"] == ["10.20.0.0/24"]
    assert not [name for name in variables["node1"] if name.startswith("rocci_")]

    archive = tmp_path / "store/rocci" / f"rocci-{SHA256}.tar.gz"
    archive.parent.mkdir(parents=True)
    archive.touch()
    site = load_site(tmp_path)
    assert "rocci_system" not in inventory(site).site_variables
    variables = inventory(site, local_files(site)).site_variables
    assert (variables["rocci_system"], variables["rocci_sha256"]) == (str(archive), SHA256)


def test_check_refuses_rocci_on_non_control_node(tmp_path: Path) -> None:
    text, line = alter_site_text(
        "install:\n", ROCCI_ENABLED.replace("enabled", "node: node1, enabled")
    )
    (problem,) = problems_of(tmp_path, text)
    assert problem == f"{line}: rocci.node: 'node1' is not a control node; choose from: control1"


def test_rocci_is_disabled_by_default(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    variables = inventory(load_site(tmp_path)).host_variables
    assert variables["control1"]["rocci_enabled"] is False


def _run_tasks(folder: Path, tasks: list[dict[str, Any]], family: str) -> str:
    """Run tasks locally with a faked OS family; return the exit code, then the output."""
    facts = {"ansible_os_family": family}
    (folder / "library").mkdir()
    (folder / "library/other_system.py").write_text(
        "#!/usr/bin/python\nimport json\n# WANT_JSON\n"
        f"print(json.dumps({{'changed': False, 'ansible_facts': {facts!r}}}))\n"
    )
    play = {"hosts": "localhost", "gather_facts": False, "tasks": [{"other_system": None}, *tasks]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    result = subprocess.run(  # noqa: PLW1510
        [ANSIBLE_BIN / "ansible-playbook", "-i", "localhost,", "-c", "local", folder / "play.yml",
         "-e", json.dumps({"ansible_python_interpreter": sys.executable})],
        capture_output=True, text=True, cwd=folder,
        env={**os.environ, "ANSIBLE_NOCOLOR": "1", "ANSIBLE_ROLES_PATH": str(ROLE.parent)},
    )  # fmt: skip
    return f"{result.returncode}\n{result.stdout}{result.stderr}"


VALID_VARIABLES = {
    "rocci_enabled": True,
    "rocci_names": ["cloud.example.org"],
    "rocci_certificate": "/etc/b2ct/tls/opennebula",
    "rocci_clients": ["10.20.0.0/24"],
    "rocci_system": "/nowhere/rocci.tar.gz",
    "rocci_sha256": SHA256,
}


@pytest.mark.parametrize("family", ["RedHat", "Debian"])
def test_role_without_archive_fails_and_names_the_build_command(
    tmp_path: Path, family: str
) -> None:
    """``rocci_system`` is the archive's path. The output starts with Ansible's exit code."""
    without_archive = VALID_VARIABLES | {"rocci_system": "", "rocci_sha256": ""}
    task = {"ansible.builtin.include_role": {"name": "rocci"}, "vars": without_archive}
    output = " ".join(_run_tasks(tmp_path, [task], family).split())
    assert output.startswith("2 ")
    assert "Nothing was changed. Build it with: b2ct image build SITE --rocci" in output
    assert "changed=0" in output
    assert "Install nginx" not in output


def test_role_without_archive_keeps_root_directory_of_current_unit(tmp_path: Path) -> None:
    """With no archive given, the role uses the unpacked folder that the systemd unit names.

    The other folders are left by updates interrupted before the unit was written. The output starts
    with Ansible's exit code.
    """
    home = tmp_path / "rocci"
    unit = tmp_path / "rocci.service"
    for name in (SHA256, "00" * 32, "ff" * 32):
        (home / name).mkdir(parents=True)
    unit.write_text(f"[Service]\nRootDirectory={home}/{SHA256}\n")
    role = {"name": "rocci", "tasks_from": "validate", "public": True}
    paths = {"__rocci_home": str(home), "__rocci_unit_file": str(unit)}
    tasks = [
        {
            "ansible.builtin.set_fact": VALID_VARIABLES
            | paths
            | {"rocci_system": "", "rocci_sha256": ""}
        },
        {"ansible.builtin.include_role": role},
        {"ansible.builtin.debug": {"msg": "root={{ __rocci_root }}"}},
    ]
    output = _run_tasks(tmp_path, tasks, "Debian")
    assert output.startswith("0") and f"root={home}/{SHA256}" in output, output


@pytest.mark.parametrize(
    "overrides",
    [
        {"rocci_clients": ["0.0.0.0/0"]},
        {"rocci_clients": ["all"]},
        {"rocci_keystone": "http://keystorm.example.org/"},
        {"rocci_certificate": ""},
    ],
    ids=lambda overrides: next(iter(overrides)),
)
def test_role_refuses_open_client_list_or_missing_tls(
    tmp_path: Path, overrides: dict[str, Any]
) -> None:
    """The output starts with Ansible's exit code, which is 2 for a failed task."""
    task = {"ansible.builtin.include_role": {"name": "rocci"}, "vars": VALID_VARIABLES | overrides}
    output = " ".join(_run_tasks(tmp_path, [task], "RedHat").split())
    assert output.startswith("2 ")
    assert "rOCCI-server needs rocci_names, rocci_certificate and rocci_clients" in output


def render_unit_and_nginx(folder: Path, **overrides: str) -> tuple[str, str]:
    """Return the unit and nginx's configuration, as the role writes them on Debian."""
    variables = {}
    for name in ("defaults/main", "vars/main", "vars/Debian"):
        variables |= yaml.safe_load((ROLE / f"{name}.yml").read_text())
    names = ("systemd/system/rocci.service", "nginx/conf.d/b2ct-rocci.conf")
    tasks = [
        {
            "ansible.builtin.template": {
                "src": str(ROLE / "templates/etc" / f"{name}.j2"),
                "dest": str(folder / Path(name).name),
                "mode": "0644",
            },
            "vars": variables | VALID_VARIABLES | overrides,
        }
        for name in names
    ]
    output = _run_tasks(folder, tasks, "Debian")
    assert output.startswith("0\n"), output
    unit, nginx_conf = ((folder / Path(name).name).read_text() for name in names)
    return unit, nginx_conf


def test_unit_is_sandboxed_and_nginx_restricts_clients(tmp_path: Path) -> None:
    unit, nginx_conf = render_unit_and_nginx(
        tmp_path, rocci_client_authorities="/etc/b2ct/clients.pem"
    )
    for line in (
        "User=rocci", "Group=www-data", f"RootDirectory=/opt/b2ct/rocci/{SHA256}",
        "ProtectSystem=strict", "PrivateTmp=yes", "NoNewPrivileges=yes", "IPAddressDeny=any",
        "IPAddressAllow=localhost", "CapabilityBoundingSet=",
        "Requires=b2ct-rocci-firewall.service",
        # Lower log levels write the users' passwords to the journal.
        "Environment=ROCCI_SERVER_LOG_LEVEL=warn",
    ):  # fmt: skip
        assert line in unit.splitlines()
    assert "KEYSTONE" not in unit
    assert "ssl_protocols TLSv1.2 TLSv1.3;" in nginx_conf
    assert "allow 10.20.0.0/24;\n    deny all;" in nginx_conf
    assert "zone=b2ct_rocci:1m rate=20r/s;" in nginx_conf
    assert "limit_req zone=b2ct_rocci burst=200;" in nginx_conf
    assert "ssl_verify_client on;" in nginx_conf
    assert "listen 11443 ssl;" in nginx_conf
    assert "add_header WWW-Authenticate $b2ct_rocci_challenge always;" in nginx_conf


def test_keystone_setting_replaces_basic_auth_challenge(tmp_path: Path) -> None:
    keystone = "https://keystorm.example.org:5000/"
    unit, nginx_conf = render_unit_and_nginx(tmp_path, rocci_keystone=keystone)
    assert f"Environment=ROCCI_SERVER_KEYSTONE_URI={keystone}" in unit.splitlines()
    assert "Basic realm" not in nginx_conf
