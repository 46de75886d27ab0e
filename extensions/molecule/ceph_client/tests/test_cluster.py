"""A VM boots from Ceph, wrong settings do not replace working ones, and the key does not leak."""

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
from tests.support.media.boot_sector import GREETING, SECTOR, domain_xml
from tests.support.waiting import until

SCENARIO = SCENARIOS / "ceph_client"
#: The datastore attributes that oned and OpenNebula's drivers receive.
DATASTORE = datastores(load_site(SCENARIO / "inventory"))["default"].section.attributes
CEPH_OPTIONS = f"--id {DATASTORE['CEPH_USER']} --conf {DATASTORE['CEPH_CONF']}"
NODE, CEPH_SERVER = (testinfra.get_host(f"podman://{name}") for name in ("node1", "control1"))


def converge(variables: dict[str, object], *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the scenario's converge.yml with extra variables and arguments."""
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"),
         "--extra-vars", json.dumps(variables), *arguments, str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


def as_oneadmin(command: str) -> str:
    return str(NODE.check_output("runuser -u oneadmin -- sh -c %s", f"cd /tmp && {command}"))


def boot_vm_from_clone(name: str) -> None:
    """Boot a VM from an RBD clone of the image, with the disk XML that oned would write."""
    as_oneadmin(f"rbd {CEPH_OPTIONS} clone one/one-1@snap one/{name}")
    disk = f"""<disk type="network"><driver name="qemu" type="raw"/><target dev="vda"/>
<source protocol="rbd" name="one/{name}">\
<host name="{DATASTORE["CEPH_HOST"]}" port="6789"/></source>
<auth username="{DATASTORE["CEPH_USER"]}">
<secret type="ceph" uuid="{DATASTORE["CEPH_SECRET"]}"/></auth></disk>"""
    log = f"/var/log/libvirt/qemu/{name}.serial"
    as_oneadmin(f"echo '{domain_xml(name, disk, log)}' >{name}.xml")
    as_oneadmin(f"virsh -c qemu:///system create {name}.xml")
    until("it has started", lambda: GREETING in NODE.file(log).content_string, pause_s=1)


def test_driver_commands_import_image_and_vm_boots_from_it() -> None:
    """Run the commands of OpenNebula's Ceph drivers by hand, on an image with a boot sector."""
    as_oneadmin(
        f"echo {base64.b64encode(SECTOR).decode()} | base64 -d >image; truncate -s 4M image"
    )
    target = f"rbd:one/one-1:id={DATASTORE['CEPH_USER']}:conf={DATASTORE['CEPH_CONF']}"
    as_oneadmin(f"qemu-img convert -O rbd image {target}")
    as_oneadmin(
        f"rbd {CEPH_OPTIONS} snap create one/one-1@snap && rbd {CEPH_OPTIONS} snap protect"
        " one/one-1@snap"
    )
    assert "<stats>" in as_oneadmin(f"ceph {CEPH_OPTIONS} df detail --format xml")
    boot_vm_from_clone("one-1-1-0")


@pytest.mark.parametrize(
    ("wrong_variables", "message"),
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
def test_wrong_settings_do_not_replace_working_ones(
    wrong_variables: dict[str, object], message: str
) -> None:
    """The role must fail, keep the files in /etc/ceph, and leave no temporary files in /run."""
    before = NODE.check_output("cat /etc/ceph/b2ct.*")
    result = converge(wrong_variables)
    assert result.returncode == 2 and message in result.stdout, result.stdout[-3000:]
    assert NODE.check_output("cat /etc/ceph/b2ct.*") == before
    assert NODE.check_output("find /run -name 'b2ct-ceph*'") == ""


def test_new_ceph_key_reaches_libvirt_without_leaking(tmp_path) -> None:
    """Replace the key in Ceph and run the role. A VM that boots proves that libvirt has the key.

    The key must not show in Ansible's verbose output, the journal, processes or readable files.
    """
    key = CEPH_SERVER.check_output("ceph-authtool --gen-print-key")
    caps = 'caps mon = "profile rbd"\ncaps osd = "profile rbd pool=one"'
    CEPH_SERVER.check_output(
        "echo %s | ceph auth import -i -", f"[client.libvirt]\nkey = {key}\n{caps}"
    )
    (tmp_path / "vault.yml").write_text(f"vault_ceph_key: {key}\n")
    with secrets.processes([key]) as process_leaks:
        result = converge({}, "--extra-vars", f"@{tmp_path}/vault.yml", "-vvv", "--diff")
        assert result.returncode == 0, result.stdout[-3000:]
        boot_vm_from_clone("one-1-2-0")
    log_leaks = [*secrets.printed(result, [key]), *secrets.journal("node1", [key])]
    assert [*log_leaks, *process_leaks, *secrets.readable("node1", [key])] == []
