"""Move the front-end, then convert its database to Galera, under a VM with data on its disk.

The commands come from the how-to pages. In a session that stays, a run resumes at the failed step.
"""

from __future__ import annotations

import os
import re
import secrets
import shutil
import subprocess
import textwrap
from xml.etree import ElementTree

import yaml

from tests.opennebula import first_site, small_guest
from tests.opennebula.first_site import FOLDER, attempt, edit_site, on, oneadmin, run
from tests.opennebula.reader import accept_host_key, enter, use_ssh
from tests.opennebula.steps import in_order
from tests.support.pages import section
from tests.support.waiting import until

OLD = "control1"
NEW = "control2"
NODES = {OLD: "10.89.0.11", NEW: "10.89.0.12", "node1": "10.89.0.21", "node2": "10.89.0.22"}
GUEST = "10.89.0.200"
DATA = "the only copy of a thesis"
READ_CA_KEY = "openssl x509 -in /etc/b2ct/tls/ca.pem -noout -pubkey"
CA_KEY = FOLDER / "ca.pub"


def blocks(text: str) -> list[str]:
    return [textwrap.dedent(block) for block in re.findall(r"(?s)```\w+\n(.*?) *```", text)]


MOVE = section("guides/replace-and-remove-nodes.md", "Move the front-end to another server")
MOVE_BACKUP, MOVE_STOP, MOVE_RESTORE = blocks(MOVE)
GALERA = section("optional/use-galera-and-lvs.md", "Convert a single server to Galera")
GALERA_BACKUP, GALERA_SETTINGS, GALERA_DEPLOY = blocks(GALERA)


def in_guest(command: str, address: str = GUEST) -> subprocess.CompletedProcess[str]:
    options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=60")
    return attempt("ssh", *(f"-o{option}" for option in options), f"root@{address}", command)


def shown(vm: str, path: str, front: str = NEW) -> str:
    return ElementTree.fromstring(oneadmin(f"onevm show --xml {vm}", front)).findtext(path, "")


def wait_for(vm: str, path: str, value: str, front: str = NEW) -> None:
    def is_reached() -> bool:
        assert not (error := shown(vm, "USER_TEMPLATE/ERROR", front)), error
        return shown(vm, path, front) == value

    until(f"{vm} has the {path} {value}", is_reached, pause_s=3)


def boot(vm: str, node: str, front: str = NEW) -> None:
    if vm not in oneadmin("onevm list --csv --list NAME", front).split():
        oneadmin(f"onetemplate instantiate debian-13 --name {vm} --hold", front)
    if shown(vm, "STATE", front) != "3":
        oneadmin(f"onevm deploy {vm} {node}", front)
    wait_for(vm, "LCM_STATE", "3", front)
    address = shown(vm, "TEMPLATE/NIC/IP", front)
    until(f"{vm} answers", lambda: not in_guest("true", address).returncode, pause_s=3)


def assert_disk_is_intact() -> None:
    read = in_guest(f"echo 3 >/proc/sys/vm/drop_caches; head -c {len(DATA)} /dev/vdb")
    assert read.stdout == DATA, read.stderr


def assert_vm_is_untouched() -> None:
    assert shown("thesis", "LCM_STATE") == "3"
    assert in_guest("test -e /run/first-boot").returncode == 0
    assert_disk_is_intact()


def describe_site(site: dict) -> None:
    volatile = {"TYPE": "fs", "SIZE": 8, "FORMAT": "raw", "TARGET": "vdb"}
    disks = [{"IMAGE": "debian-13", "TARGET": "vda"}, volatile]
    cloud = site["opennebula"]
    cloud["templates"]["debian-13"]["attributes"] |= {"MEMORY": 256, "CPU": 0.1, "DISK": disks}
    del cloud["test_template"]  # the small guest cannot be measured
    site["backup"] = {"repository": str(FOLDER / "backups")}


def replace_control_node(site: dict) -> None:
    if entry := site["nodes"].pop(OLD, None):
        site["nodes"][NEW] = entry | {"addresses": {"service": NODES[NEW]}}


def list_galera_servers(site: dict) -> None:
    site.update(yaml.safe_load(GALERA_SETTINGS.replace(OLD, NEW)))


def write_site() -> None:
    if FOLDER.exists():
        shutil.rmtree(FOLDER)
    first_site.new(f"{GUEST}-10.89.0.249", hypervisors=2)
    edit_site(describe_site)
    first_site.add_to_vault({"vault_backup_password": f"{secrets.token_hex(8)}x"})
    small_guest.build(FOLDER / "guest.qcow2")
    os.environ["B2CT_TEST_OPENNEBULA_IMAGE"] = str(FOLDER / "guest.qcow2")
    first_site.add_image()


def accept_host_keys() -> None:
    use_ssh()
    for address in NODES.values():
        accept_host_key(address)


def deploy() -> None:
    enter("b2ct deploy torino")
    CA_KEY.write_text(on("node1", READ_CA_KEY))
    enter("b2ct backup torino --init")


def start_vm() -> None:
    boot("thesis", "node1", OLD)
    in_guest(
        f"touch /run/first-boot && test -b /dev/vdb && echo {DATA} | dd of=/dev/vdb conv=fsync"
    )
    assert_disk_is_intact()


def stop_old_front_end() -> None:
    assert "not saved" not in enter(MOVE_BACKUP)
    run("ssh", NODES[OLD], MOVE_STOP)
    run("podman", "stop", "--time=120", OLD)


def refuse_empty_cloud() -> None:
    edit_site(replace_control_node)
    assert "in use by VM 0 on node1" in enter("! b2ct deploy torino")


def restore() -> None:
    enter(MOVE_RESTORE)


def check_new_front_end() -> None:
    assert_vm_is_untouched()
    assert on(NEW, READ_CA_KEY) == on("node1", READ_CA_KEY) == CA_KEY.read_text()
    boot("newer", "node2")  # from the restored image
    assert int(shown("newer", "ID")) > int(shown("thesis", "ID"))
    assert shown("newer", "TEMPLATE/NIC/IP") != GUEST
    oneadmin("onevm terminate --hard newer", NEW)


def back_up_single_server() -> None:
    enter(GALERA_BACKUP)


def convert_to_galera() -> None:
    edit_site(list_galera_servers)
    enter(GALERA_DEPLOY)


def check_galera() -> None:
    assert_vm_is_untouched()
    on(NEW, "zgrep -c thesis /var/backups/b2ct/database/opennebula-before-galera-*.sql.gz")
    oneadmin("onevm chmod thesis 640", NEW)
    query = "SELECT group_u FROM opennebula.vm_pool WHERE name = 'thesis'"
    for node in (NEW, "node1", "node2"):
        assert on(node, "mariadb --skip-column-names", feed=query) == "1\n"


def restart_database() -> None:
    """oned does not recover from requests that it gets while MariaDB is down."""
    on(NEW, "systemctl stop mariadb")
    oneadmin("for request in $(seq 10); do onevm list || true; done", NEW)
    started = "systemctl show --value --property=InvocationID opennebula"
    before = on(NEW, started)
    on(NEW, "systemctl start mariadb")
    until("oned restarts", lambda: on(NEW, started) != before)
    until("oned answers", lambda: "thesis" in oneadmin("onevm list || true", NEW), pause_s=3)
    assert_vm_is_untouched()


def catch_up_on_showback() -> None:
    """Its timer fires on a standby, and at a boot after midnight. A failed unit fails verify."""
    on(NEW, "systemctl stop opennebula")
    on(NEW, "systemctl start opennebula-showback")
    on(NEW, "systemctl start --no-block opennebula && systemctl start opennebula-showback")
    ran = on(NEW, "systemctl show --property=ExecStart opennebula-showback")
    assert "code=exited ; status=0" in ran


def move_disks_through_new_front_end() -> None:
    if shown("thesis", "STATE") == "3":
        oneadmin("onevm undeploy --hard thesis", NEW)
    wait_for("thesis", "STATE", "9")
    boot("thesis", "node2")
    assert_disk_is_intact()


test_step = in_order(
    *(write_site, accept_host_keys, deploy, start_vm),
    *(stop_old_front_end, refuse_empty_cloud, restore, check_new_front_end),
    *(back_up_single_server, convert_to_galera, check_galera),
    *(restart_database, catch_up_on_showback, move_disks_through_new_front_end),
)
