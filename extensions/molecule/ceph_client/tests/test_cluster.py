"""A machine starts from Ceph; wrong settings replace nothing; the key shows nowhere."""

from __future__ import annotations

import base64
import json
import subprocess

import pytest
import testinfra

from b2ct.derived.datastores import datastores
from b2ct.load import load_site
from tests.containers import secrets
from tests.containers.places import SCENARIOS
from tests.support.media.boot_sector import GREETING, SECTOR, domain
from tests.support.waiting import until

SCENARIO = SCENARIOS / "ceph_client"
#: What OpenNebula's drivers and oned get.
STORE = datastores(load_site(SCENARIO / "inventory"))["default"].section.attributes
LOGIN = f"--id {STORE['CEPH_USER']} --conf {STORE['CEPH_CONF']}"
NODE, SERVER = (testinfra.get_host(f"podman://{name}") for name in ("node1", "control1"))


def run(variables: dict[str, object], *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"),
         "--extra-vars", json.dumps(variables), *arguments, str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


def as_oneadmin(command: str) -> str:
    return str(NODE.check_output("runuser -u oneadmin -- sh -c %s", f"cd /tmp && {command}"))


def starts(name: str) -> None:
    """Start a machine from a clone of the image, with the disk that oned writes for it."""
    as_oneadmin(f"rbd {LOGIN} clone one/one-1@snap one/{name}")
    disk = f"""<disk type="network"><driver name="qemu" type="raw"/><target dev="vda"/>
<source protocol="rbd" name="one/{name}"><host name="{STORE["CEPH_HOST"]}" port="6789"/></source>
<auth username="{STORE["CEPH_USER"]}">
<secret type="ceph" uuid="{STORE["CEPH_SECRET"]}"/></auth></disk>"""
    log = f"/var/log/libvirt/qemu/{name}.serial"
    as_oneadmin(f"echo '{domain(name, disk, log)}' >{name}.xml")
    as_oneadmin(f"virsh -c qemu:///system create {name}.xml")
    until("it has started", lambda: GREETING in NODE.file(log).content_string, pause_s=1)


def test_the_commands_of_the_drivers_work_and_a_machine_starts() -> None:
    as_oneadmin(
        f"echo {base64.b64encode(SECTOR).decode()} | base64 -d >image; truncate -s 4M image"
    )
    target = f"rbd:one/one-1:id={STORE['CEPH_USER']}:conf={STORE['CEPH_CONF']}"
    as_oneadmin(f"qemu-img convert -O rbd image {target}")
    as_oneadmin(
        f"rbd {LOGIN} snap create one/one-1@snap && rbd {LOGIN} snap protect one/one-1@snap"
    )
    assert "<stats>" in as_oneadmin(f"ceph {LOGIN} df detail --format xml")
    starts("one-1-1-0")


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (
            {"vault_ceph_key": "AQCATStrAAAAABAAbm90LXRoZS1yZWFsLWtleQ=="},
            "Ceph refuses client.libvirt",
        ),
        ({"ceph_client_fsid": "00000000-0000-4000-8000-000000000000"}, "has the ID 3f0c6f0e"),
        ({"ceph_client_pools": ["one", "foreign"]}, "cannot use the pool foreign"),
        ({"ceph_client_monitors": ["10.89.0.31:1"]}, "no monitor of Ceph answers"),
    ],
)
def test_wrong_settings_do_not_replace_working_ones(wrong: dict[str, object], message: str) -> None:
    before = NODE.check_output("cat /etc/ceph/b2ct.*")
    done = run(wrong)
    assert done.returncode == 2 and message in done.stdout, done.stdout[-3000:]
    assert NODE.check_output("cat /etc/ceph/b2ct.*") == before
    assert NODE.check_output("find /run -name 'b2ct-ceph*'") == ""


def test_a_new_key_reaches_libvirt_and_shows_nowhere(tmp_path) -> None:
    key = SERVER.check_output("ceph-authtool --gen-print-key")
    caps = 'caps mon = "profile rbd"\ncaps osd = "profile rbd pool=one"'
    SERVER.check_output("echo %s | ceph auth import -i -", f"[client.libvirt]\nkey = {key}\n{caps}")
    (tmp_path / "vault.yml").write_text(f"vault_ceph_key: {key}\n")
    with secrets.processes([key]) as listed:
        done = run({}, "--extra-vars", f"@{tmp_path}/vault.yml", "-vvv", "--diff")
        assert done.returncode == 0, done.stdout[-3000:]
        starts("one-1-2-0")
    found = [*secrets.printed(done, [key]), *secrets.journal("node1", [key])]
    assert [*found, *listed, *secrets.readable("node1", [key])] == []
