"""Tests of the files that the ``opennebula_frontend`` role changes, in private folders."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.node.programs.uploads import TMPDIR_LINK
from b2ct.shared.oned_conf import parse
from tests.support.opennebula.front import ROOT
from tests.support.opennebula.frontend_role import run_frontend_tasks
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import BASE, SSH_KEY

ONEGATE_CONF = ":host: 0.0.0.0\n:restricted_actions:\n  #- deploy\n  #- hold\n"


@pytest.mark.parametrize(
    ("site_text", "url"),
    [
        (BASE, "https://10.20.0.11"),
        (PAIR, "https://10.20.0.5"),
        (PAIR + "opennebula: {names: [cloud.example.org]}\n", "https://cloud.example.org"),
    ],
    ids=["one", "pair", "named"],
)
def test_frontend_url_is_ip_address_unless_site_sets_a_dns_name(
    tmp_path: Path, site_text: str, url: str
) -> None:
    (tmp_path / "site.yml").write_text(site_text)
    hosts = inventory(load_site(tmp_path)).host_variables
    assert {hosts[name]["opennebula_frontend_url"] for name in hosts if "control" in name} == {url}


@pytest.mark.slow
def test_role_writes_oned_scheduler_and_onegate_settings_for_6_10_and_7_4(tmp_path: Path) -> None:
    """Deploy 6.10, then change the site to 7.4 with other settings, as in an upgrade.

    The two restricted attributes that site.yml no longer lists must disappear.
    ``run_frontend_tasks`` returns whether anything changed.
    """
    etc_one = tmp_path / "one"
    etc_one.mkdir()
    for name in ("oned.conf", "monitord.conf"):
        shutil.copy(ROOT / "tests/opennebula/files" / name, etc_one)
    (etc_one / "oneflow-server.conf").touch()
    (etc_one / "fireedge-server.conf").write_text("debug_level: 2\n")
    (etc_one / "schedulers").mkdir()
    for name in ("sched.conf", "schedulers/rank.conf"):
        (etc_one / name).write_text("MAX_HOST = 1\n")
    (etc_one / "onegate-server.conf").write_text(ONEGATE_CONF)
    (etc_one / "sunstone-server.conf").write_text(
        ":public_fireedge_endpoint: http://localhost:2616\n"
    )

    def conf_values(name: str, file: str = "oned.conf") -> list[str]:
        entries = parse((etc_one / file).read_text())
        return [entry.single.value for entry in entries if entry.name == name and entry.single]

    def server_conf(name: str) -> dict[str, object]:
        return dict(yaml.safe_load((etc_one / f"{name}-server.conf").read_text()))

    site_text = BASE + 'opennebula:\n  version: "6.10"\n  settings:\n'
    (tmp_path / "site.yml").write_text(site_text + "    VM_RESTRICTED_ATTR: [CPU_MODEL, OS/ARCH]\n")
    run_frontend_tasks(tmp_path, "oned", "services")
    assert conf_values("ONEGATE_ENDPOINT") == ["https://10.20.0.11"]
    assert conf_values("MAX_HOST", "sched.conf") + conf_values("MAX_DISPATCH", "sched.conf") == [
        "8",
        "128",
    ]
    restricted = conf_values("VM_RESTRICTED_ATTR")
    assert restricted[:4] == ["CONTEXT/FILES", "NIC/MAC", "CPU_MODEL", "OS/ARCH"]
    assert {"DISK/ISCSI_HOST", "OS/KERNEL"} <= set(restricted)
    assert server_conf("sunstone")[":public_fireedge_endpoint"] == "https://10.20.0.11"
    assert server_conf("fireedge") == {"debug_level": 0, "host": "127.0.0.1"}
    assert "attachdisk" in str(server_conf("onegate")[":restricted_actions"])
    assert not run_frontend_tasks(tmp_path, "oned", "services")

    site_text = site_text.replace("6.10", "7.4")
    (tmp_path / "site.yml").write_text(site_text + "    ONEGATE_ENDPOINT: https://192.0.2.10\n")
    added_by_onecfg = ":server:\n    :bind: 0.0.0.0\n    :port: 5030\n"
    (etc_one / "onegate-server.conf").write_text(
        added_by_onecfg + ONEGATE_CONF.replace("#- hold", "- hold")
    )
    run_frontend_tasks(tmp_path, "oned", "services")
    assert server_conf("onegate")[":server"] == {":bind": "127.0.0.1", ":port": 5030}
    assert conf_values("ONEGATE_ENDPOINT") == ["https://192.0.2.10"]
    assert (
        conf_values("MAX_HOST", "schedulers/rank.conf")
        == conf_values("MAX_ACTIONS_PER_HOST")
        == ["8"]
    )
    assert server_conf("onegate")[":restricted_actions"] == ["hold"]
    packaged_since_7_0 = "NIC/VLAN_TAGGED_ID"
    assert set(restricted) - set(conf_values("VM_RESTRICTED_ATTR")) == {
        *("CPU_MODEL", "OS/ARCH", packaged_since_7_0),
    }


@pytest.mark.slow
def test_settings_in_group_vars_cannot_remove_the_restricted_attributes(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE + "opennebula: {allow_list: {vm/NIC/MTU: int}}\n")
    (tmp_path / "group_vars").mkdir()
    (tmp_path / "group_vars/control.yml").write_text(
        "opennebula_frontend_settings: {VM_RESTRICTED_ATTR: CPU_MODEL, VLAN_IDS: {RESERVED: 30}}\n"
    )
    oned_conf = tmp_path / "one/oned.conf"
    (oned_conf.parent / "schedulers").mkdir(parents=True)
    for name in ("oned.conf", "monitord.conf", "schedulers/rank.conf"):
        (oned_conf.parent / name).write_text("")
    run_frontend_tasks(tmp_path, "oned")
    values = {entry.single.value for entry in parse(oned_conf.read_text()) if entry.single}
    assert {"CPU_MODEL", "OS/KERNEL", "NIC/SCRIPT", "LOGIN_TOKEN/EGID"} <= values
    assert "NIC/MTU" not in values


@pytest.mark.slow
def test_role_redirects_default_upload_folder_and_hides_web_ui_buttons(tmp_path: Path) -> None:
    """The packaged upload folder /var/tmp is replaced, but one that an admin chose stays.

    The hidden buttons are those for which FireEdge runs commands without the user's token.
    """
    (tmp_path / "site.yml").write_text(BASE + 'opennebula: {version: "6.10"}\n')
    fireedge_conf = tmp_path / "one/fireedge/sunstone/sunstone-server.conf"
    sunstone_conf = tmp_path / "one/sunstone-server.conf"
    view_file = fireedge_conf.parent / "cloud/vm-tab.yaml"
    view_file.parent.mkdir(parents=True)
    fireedge_conf.write_text("tmpdir: '/var/tmp/own'\n")
    sunstone_conf.write_text(":tmpdir: /var/tmp\n")
    view_file.write_text(
        "actions:\n  create_app_dialog: true # a\n  save_as_template: true\n  vnc: true\n"
    )
    run_frontend_tasks(tmp_path, "web_interfaces")
    assert fireedge_conf.read_text() == "tmpdir: '/var/tmp/own'\n"
    assert sunstone_conf.read_text() == f":tmpdir: {TMPDIR_LINK}\n"
    actions = yaml.safe_load(view_file.read_text())["actions"]
    assert actions == {"create_app_dialog": False, "save_as_template": False, "vnc": True}
    assert not run_frontend_tasks(tmp_path, "web_interfaces")


@pytest.mark.slow
def test_new_oneadmin_ssh_key_replaces_only_its_old_authorized_key(tmp_path: Path) -> None:
    """The key pair is deleted twice. Each time, only the newly generated key is authorized.

    The role also fixes the mode of the home directory for sshd, and leaves a key with a passphrase
    alone. ``run_frontend_tasks`` returns whether anything changed.
    """
    (tmp_path / "site.yml").write_text(BASE)
    ssh_folder = tmp_path / "home/.ssh"
    ssh_folder.mkdir(parents=True)
    ssh_folder.parent.chmod(0o775)
    hypervisor_block = "# BEGIN b2ct: x\nssh-rsa AAAA oneadmin@control1\n# END b2ct: x\n"
    other_keys = f"{SSH_KEY}\nssh-rsa BBBB oneadmin@control10\n{hypervisor_block}"
    (ssh_folder / "authorized_keys").write_text(
        f"ssh-rsa OLD oneadmin@control1.example.org\n{other_keys}"
    )
    for _ in range(2):
        for key in ssh_folder.glob("id_rsa*"):
            key.unlink()
        assert run_frontend_tasks(tmp_path, "ssh")
        text = (ssh_folder / "authorized_keys").read_text()
        assert text.startswith(other_keys)
        oneadmin_keys = [
            line for line in text.removeprefix(other_keys).splitlines() if line[0] != "#"
        ]
        assert [line.split()[1] for line in oneadmin_keys] == [
            (ssh_folder / "id_rsa.pub").read_text().split()[1]
        ]
    assert ssh_folder.parent.stat().st_mode & 0o777 == 0o755
    assert not run_frontend_tasks(tmp_path, "ssh")
    subprocess.run(
        ["ssh-keygen", "-q", "-p", "-N", "a passphrase", "-f", ssh_folder / "id_rsa"], check=True
    )
    assert not run_frontend_tasks(tmp_path, "ssh")


@pytest.mark.slow
@pytest.mark.parametrize("has_admin_rule", [False, True])
def test_obsolete_fencing_sudo_rules_are_removed_but_admins_rule_stays(
    tmp_path: Path, has_admin_rule: bool
) -> None:
    """Earlier releases wrote sudoers.d/b2ct-fence, which is also the file of an admin "fence"."""
    (tmp_path / "site.yml").write_text(BASE)
    folder = tmp_path / "sudoers.d"
    folder.mkdir()
    obsolete_rule = "oneadmin ALL=(root) NOPASSWD: /usr/local/sbin/b2ct-fence * off\n"
    admin_rule = "fence ALL=(ALL) NOPASSWD: ALL\n" * has_admin_rule
    (folder / "b2ct-fence").write_text(admin_rule or obsolete_rule)
    (folder / "b2ct_fence").write_text(obsolete_rule)
    run_frontend_tasks(tmp_path, "former_fencing")
    assert "".join(file.read_text() for file in folder.iterdir()) == admin_rule


@pytest.mark.slow
def test_role_lets_fencing_hook_use_ping_without_capabilities(tmp_path, monkeypatch):
    """A minimal Debian 13 has a ping without capabilities, which needs a sysctl to work.

    If ping fails, all hosts seem dead, and none is ever fenced.
    """
    (tmp_path / "site.yml").write_text(BASE)
    shutil.copy(shutil.which("ping"), tmp_path)
    runuser = tmp_path / "runuser"
    runuser.write_text(f'#!/bin/sh\nshift 3; setpriv --bounding-set=-all "$@" >>{tmp_path}/log\n')
    runuser.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert run_frontend_tasks(tmp_path, "ping", "ping")
    assert (tmp_path / "log").read_text().count("1 received") == 1
    assert "= 0 0" in (tmp_path / "sysctl.d/40-b2ct-ping.conf").read_text()
