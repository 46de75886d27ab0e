"""The files that the role ``opennebula_frontend`` changes, in folders that only it sees."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node.programs.uploads import TMPDIR_LINK
from plugins.module_utils.oned_conf import parse
from tests.support.opennebula.front import ROOT
from tests.support.opennebula.frontend_role import run_frontend_tasks
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import BASE, SSH_KEY

GATE = ":host: 0.0.0.0\n:restricted_actions:\n  #- deploy\n  #- hold\n"


@pytest.mark.parametrize(
    ("text", "url"),
    [
        (BASE, "https://10.20.0.11"),
        (PAIR, "https://10.20.0.5"),
        (PAIR + "opennebula: {names: [cloud.example.org]}\n", "https://cloud.example.org"),
    ],
    ids=["one", "pair", "named"],
)
def test_guests_get_an_address_unless_the_site_has_a_name(
    tmp_path: Path, text: str, url: str
) -> None:
    (tmp_path / "site.yml").write_text(text)
    hosts = inventory(load_site(tmp_path)).host_variables
    assert {hosts[name]["opennebula_frontend_url"] for name in hosts if "control" in name} == {url}


@pytest.mark.slow
def test_settings_and_addresses(tmp_path: Path) -> None:
    one = tmp_path / "one"
    one.mkdir()
    for name in ("oned.conf", "monitord.conf"):
        shutil.copy(ROOT / "tests/opennebula/files" / name, one)
    for name in ("oneflow", "fireedge"):
        (one / f"{name}-server.conf").touch()
    (one / "schedulers").mkdir()
    for name in ("sched.conf", "schedulers/rank.conf"):
        (one / name).write_text("MAX_HOST = 1\n")
    (one / "onegate-server.conf").write_text(GATE)
    (one / "sunstone-server.conf").write_text(":public_fireedge_endpoint: http://localhost:2616\n")

    def values(name: str, file: str = "oned.conf") -> list[str]:
        entries = parse((one / file).read_text())
        return [entry.single.value for entry in entries if entry.name == name and entry.single]

    def read(name: str) -> dict[str, object]:
        return dict(yaml.safe_load((one / f"{name}-server.conf").read_text()))

    site = BASE + 'opennebula:\n  version: "6.10"\n  settings:\n'
    (tmp_path / "site.yml").write_text(site + "    VM_RESTRICTED_ATTR: [CPU_MODEL, OS/KERNEL]\n")
    run_frontend_tasks(tmp_path, "oned", "services")
    assert values("ONEGATE_ENDPOINT") == ["https://10.20.0.11"]
    assert values("MAX_HOST", "sched.conf") + values("MAX_DISPATCH", "sched.conf") == ["8", "128"]
    restricted = values("VM_RESTRICTED_ATTR")
    assert restricted[:4] == ["CONTEXT/FILES", "NIC/MAC", "CPU_MODEL", "OS/KERNEL"]
    assert "DISK/ISCSI_HOST" in restricted
    assert read("sunstone")[":public_fireedge_endpoint"] == "https://10.20.0.11"
    assert "attachdisk" in str(read("onegate")[":restricted_actions"])
    assert not run_frontend_tasks(tmp_path, "oned", "services")

    site = site.replace("6.10", "7.4")
    (tmp_path / "site.yml").write_text(site + "    ONEGATE_ENDPOINT: https://192.0.2.10\n")
    by_onecfg = ":server:\n    :bind: 0.0.0.0\n    :port: 5030\n"
    (one / "onegate-server.conf").write_text(by_onecfg + GATE.replace("#- hold", "- hold"))
    run_frontend_tasks(tmp_path, "oned", "services")
    assert read("onegate")[":server"] == {":bind": "127.0.0.1", ":port": 5030}
    assert values("ONEGATE_ENDPOINT") == ["https://192.0.2.10"]
    assert values("MAX_HOST", "schedulers/rank.conf") == values("MAX_ACTIONS_PER_HOST") == ["8"]
    assert read("onegate")[":restricted_actions"] == ["hold"]
    assert values("VM_RESTRICTED_ATTR") == restricted[:2] + restricted[4:]


@pytest.mark.slow
def test_uploads_and_buttons_of_the_web_interfaces(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE + 'opennebula: {version: "6.10"}\n')
    fireedge = tmp_path / "one/fireedge/sunstone/sunstone-server.conf"
    sunstone = tmp_path / "one/sunstone-server.conf"
    view = fireedge.parent / "cloud/vm-tab.yaml"
    view.parent.mkdir(parents=True)
    fireedge.write_text("tmpdir: '/var/tmp/own'\n")
    sunstone.write_text(":tmpdir: /var/tmp\n")
    view.write_text(
        "actions:\n  create_app_dialog: true # a\n  save_as_template: true\n  vnc: true\n"
    )
    run_frontend_tasks(tmp_path, "web_interfaces")
    assert fireedge.read_text() == "tmpdir: '/var/tmp/own'\n"
    assert sunstone.read_text() == f":tmpdir: {TMPDIR_LINK}\n"
    actions = yaml.safe_load(view.read_text())["actions"]
    assert actions == {"create_app_dialog": False, "save_as_template": False, "vnc": True}
    assert not run_frontend_tasks(tmp_path, "web_interfaces")


@pytest.mark.slow
def test_a_new_key_of_oneadmin_replaces_the_old_one(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    ssh = tmp_path / "home/.ssh"
    ssh.mkdir(parents=True)
    ssh.parent.chmod(0o775)
    hypervisor = "# BEGIN b2ct: x\nssh-rsa AAAA oneadmin@control1\n# END b2ct: x\n"
    others = f"{SSH_KEY}\nssh-rsa BBBB oneadmin@control10\n{hypervisor}"
    (ssh / "authorized_keys").write_text(f"ssh-rsa OLD oneadmin@control1.example.org\n{others}")
    for _ in range(2):
        for key in ssh.glob("id_rsa*"):
            key.unlink()
        assert run_frontend_tasks(tmp_path, "ssh")
        text = (ssh / "authorized_keys").read_text()
        assert text.startswith(others)
        own = [line for line in text.removeprefix(others).splitlines() if line[0] != "#"]
        assert [line.split()[1] for line in own] == [(ssh / "id_rsa.pub").read_text().split()[1]]
    assert ssh.parent.stat().st_mode & 0o777 == 0o755
    assert not run_frontend_tasks(tmp_path, "ssh")
    subprocess.run(
        ["ssh-keygen", "-q", "-p", "-N", "a passphrase", "-f", ssh / "id_rsa"], check=True
    )
    assert not run_frontend_tasks(tmp_path, "ssh")


@pytest.mark.slow
@pytest.mark.parametrize("admin", [False, True])
def test_former_rules_for_fencing_go_and_an_admin_s_stays(tmp_path: Path, admin: bool) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    folder = tmp_path / "sudoers.d"
    folder.mkdir()
    hook = "oneadmin ALL=(root) NOPASSWD: /usr/local/sbin/b2ct-fence * off\n"
    own = "fence ALL=(ALL) NOPASSWD: ALL\n" * admin
    (folder / "b2ct-fence").write_text(own or hook)
    (folder / "b2ct_fence").write_text(hook)
    run_frontend_tasks(tmp_path, "former_fencing")
    assert "".join(file.read_text() for file in folder.iterdir()) == own


@pytest.mark.slow
def test_the_hook_can_use_a_ping_without_capabilities(tmp_path, monkeypatch):
    """As on a minimal Debian 13. Otherwise all hosts seem dead, and none is ever fenced."""
    (tmp_path / "site.yml").write_text(BASE)
    shutil.copy(shutil.which("ping"), tmp_path)
    runuser = tmp_path / "runuser"
    runuser.write_text(f'#!/bin/sh\nshift 3; setpriv --bounding-set=-all "$@" >>{tmp_path}/log\n')
    runuser.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert run_frontend_tasks(tmp_path, "ping", "ping")
    assert (tmp_path / "log").read_text().count("1 received") == 1
    assert "= 0 0" in (tmp_path / "sysctl.d/40-b2ct-ping.conf").read_text()
