"""rOCCI-server: what site.yml may say, what the role refuses, and what it writes."""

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
ON = "rocci: {enabled: true} #!\ninstall:\n"
SHA256 = "5a" * 32
ANSIBLE = Path(sys.executable).parent


def test_its_node_gets_the_system_that_was_built(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    text, _ = alter_site_text("install:\n", ON)
    (tmp_path / "site.yml").write_text(text)
    variables = inventory(load_site(tmp_path)).host_variables
    assert variables["control1"]["rocci_enabled"] is True
    assert variables["control1"]["rocci_clients"] == ["10.20.0.0/24"]
    assert not [name for name in variables["node1"] if name.startswith("rocci_")]

    built = tmp_path / "store/rocci" / f"rocci-{SHA256}.tar.gz"
    built.parent.mkdir(parents=True)
    built.touch()
    site = load_site(tmp_path)
    assert "rocci_system" not in inventory(site).site_variables
    variables = inventory(site, local_files(site)).site_variables
    assert (variables["rocci_system"], variables["rocci_sha256"]) == (str(built), SHA256)


def test_check_refuses_another_node(tmp_path: Path) -> None:
    text, line = alter_site_text("install:\n", ON.replace("enabled", "node: node1, enabled"))
    (said,) = problems_of(tmp_path, text)
    assert said == f"{line}: rocci.node: 'node1' is not a control node; choose from: control1"


def test_it_is_off_by_default(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    variables = inventory(load_site(tmp_path)).host_variables
    assert variables["control1"]["rocci_enabled"] is False


def _run(folder: Path, tasks: list[dict[str, Any]], family: str) -> str:
    """Run tasks on this machine with the facts of another system."""
    facts = {"ansible_os_family": family}
    (folder / "library").mkdir()
    (folder / "library/other_system.py").write_text(
        "#!/usr/bin/python\nimport json\n# WANT_JSON\n"
        f"print(json.dumps({{'changed': False, 'ansible_facts': {facts!r}}}))\n"
    )
    play = {"hosts": "localhost", "gather_facts": False, "tasks": [{"other_system": None}, *tasks]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    done = subprocess.run(  # noqa: PLW1510
        [ANSIBLE / "ansible-playbook", "-i", "localhost,", "-c", "local", folder / "play.yml",
         "-e", json.dumps({"ansible_python_interpreter": sys.executable})],
        capture_output=True, text=True, cwd=folder,
        env={**os.environ, "ANSIBLE_NOCOLOR": "1", "ANSIBLE_ROLES_PATH": str(ROLE.parent)},
    )  # fmt: skip
    return f"{done.returncode}\n{done.stdout}{done.stderr}"


WANTED = {
    "rocci_enabled": True,
    "rocci_names": ["cloud.example.org"],
    "rocci_certificate": "/etc/b2ct/tls/opennebula",
    "rocci_clients": ["10.20.0.0/24"],
    "rocci_system": "/nowhere/rocci.tar.gz",
    "rocci_sha256": SHA256,
}


@pytest.mark.parametrize("family", ["RedHat", "Debian"])
def test_role_says_how_to_build_the_system(tmp_path: Path, family: str) -> None:
    missing = WANTED | {"rocci_system": "", "rocci_sha256": ""}
    task = {"ansible.builtin.include_role": {"name": "rocci"}, "vars": missing}
    said = " ".join(_run(tmp_path, [task], family).split())
    assert said.startswith("2 ")
    assert "Nothing was changed. Build it with: b2ct image build SITE --rocci" in said
    assert "changed=0" in said
    assert "Install nginx" not in said


def test_without_the_archive_the_system_in_use_stays(tmp_path: Path) -> None:
    """Not that of an update which was interrupted before the unit was written."""
    home = tmp_path / "rocci"
    unit = tmp_path / "rocci.service"
    for name in (SHA256, "00" * 32, "ff" * 32):
        (home / name).mkdir(parents=True)
    unit.write_text(f"[Service]\nRootDirectory={home}/{SHA256}\n")
    role = {"name": "rocci", "tasks_from": "validate", "public": True}
    paths = {"__rocci_home": str(home), "__rocci_unit_file": str(unit)}
    tasks = [
        {"ansible.builtin.set_fact": WANTED | paths | {"rocci_system": "", "rocci_sha256": ""}},
        {"ansible.builtin.include_role": role},
        {"ansible.builtin.debug": {"msg": "root={{ __rocci_root }}"}},
    ]
    output = _run(tmp_path, tasks, "Debian")
    assert output.startswith("0") and f"root={home}/{SHA256}" in output, output


@pytest.mark.parametrize(
    "bad",
    [
        {"rocci_clients": ["0.0.0.0/0"]},
        {"rocci_clients": ["all"]},
        {"rocci_keystone": "http://keystorm.example.org/"},
        {"rocci_certificate": ""},
    ],
    ids=lambda bad: next(iter(bad)),
)
def test_role_refuses_a_service_without_protection(tmp_path: Path, bad: dict[str, Any]) -> None:
    task = {"ansible.builtin.include_role": {"name": "rocci"}, "vars": WANTED | bad}
    said = " ".join(_run(tmp_path, [task], "RedHat").split())
    assert said.startswith("2 ")
    assert "rOCCI-server needs rocci_names, rocci_certificate and rocci_clients" in said


def written(folder: Path, **more: str) -> tuple[str, str]:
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
            "vars": variables | WANTED | more,
        }
        for name in names
    ]
    said = _run(folder, tasks, "Debian")
    assert said.startswith("0\n"), said
    unit, front = ((folder / Path(name).name).read_text() for name in names)
    return unit, front


def test_what_the_role_writes(tmp_path: Path) -> None:
    unit, front = written(tmp_path, rocci_client_authorities="/etc/b2ct/clients.pem")
    for line in (
        "User=rocci", "Group=www-data", f"RootDirectory=/opt/b2ct/rocci/{SHA256}",
        "ProtectSystem=strict", "PrivateTmp=yes", "NoNewPrivileges=yes", "IPAddressDeny=any",
        "IPAddressAllow=localhost", "CapabilityBoundingSet=",
        "Requires=b2ct-rocci-firewall.service",
        # The levels below it write the users' passwords into the journal.
        "Environment=ROCCI_SERVER_LOG_LEVEL=warn",
    ):  # fmt: skip
        assert line in unit.splitlines()
    assert "KEYSTONE" not in unit
    assert "ssl_protocols TLSv1.2 TLSv1.3;" in front
    assert "allow 10.20.0.0/24;\n    deny all;" in front
    assert "zone=b2ct_rocci:1m rate=20r/s;" in front
    assert "limit_req zone=b2ct_rocci burst=200;" in front
    assert "ssl_verify_client on;" in front
    assert "listen 11443 ssl;" in front
    assert "add_header WWW-Authenticate $b2ct_rocci_challenge always;" in front


def test_with_keystorm_clients_are_sent_there(tmp_path: Path) -> None:
    keystone = "https://keystorm.example.org:5000/"
    unit, front = written(tmp_path, rocci_keystone=keystone)
    assert f"Environment=ROCCI_SERVER_KEYSTONE_URI={keystone}" in unit.splitlines()
    assert "Basic realm" not in front
