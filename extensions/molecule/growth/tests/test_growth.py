"""Move the front-end, then convert its database to Galera, while a VM with data keeps running.

The commands come from the how-to pages. In a persistent session, a run resumes at the failed step.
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
from tests.opennebula.first_site import FOLDER, edit_site, oneadmin, run, run_on, run_unchecked
from tests.opennebula.reader import accept_host_key, configure_ssh, run_commands
from tests.opennebula.steps import in_order
from tests.support.pages import section
from tests.support.waiting import until

OLD_FRONT = "control1"
NEW_FRONT = "control2"
NODES = {
    OLD_FRONT: "10.89.0.11",
    NEW_FRONT: "10.89.0.12",
    "node1": "10.89.0.21",
    "node2": "10.89.0.22",
}
GUEST_ADDRESS = "10.89.0.200"
DISK_CONTENT = "the only copy of a thesis"
READ_CA_KEY = "openssl x509 -in /etc/b2ct/tls/ca.pem -noout -pubkey"
CA_PUBLIC_KEY_FILE = FOLDER / "ca.pub"


def code_blocks(text: str) -> list[str]:
    return [textwrap.dedent(block) for block in re.findall(r"(?s)```\w+\n(.*?) *```", text)]


MOVE = section("guides/replace-and-remove-nodes.md", "Move the front-end to another server")
MOVE_BACKUP, MOVE_STOP, MOVE_RESTORE = code_blocks(MOVE)
GALERA = section("optional/use-galera-and-lvs.md", "Convert a single server to Galera")
GALERA_BACKUP, GALERA_SETTINGS, GALERA_DEPLOY = code_blocks(GALERA)


def run_in_guest(command: str, address: str = GUEST_ADDRESS) -> subprocess.CompletedProcess[str]:
    options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=60")
    return run_unchecked("ssh", *(f"-o{option}" for option in options), f"root@{address}", command)


def vm_field(vm: str, path: str, front: str = NEW_FRONT) -> str:
    return ElementTree.fromstring(oneadmin(f"onevm show --xml {vm}", front)).findtext(path, "")


def wait_for_vm_field(vm: str, path: str, value: str, front: str = NEW_FRONT) -> None:
    def is_reached() -> bool:
        assert not (error := vm_field(vm, "USER_TEMPLATE/ERROR", front)), error
        return vm_field(vm, path, front) == value

    until(f"{vm} has the {path} {value}", is_reached, pause_s=3)


def boot(vm: str, node: str, front: str = NEW_FRONT) -> None:
    """Create a VM and start it on ``node``, where not done yet; wait until ssh works."""
    if vm not in oneadmin("onevm list --csv --list NAME", front).split():
        oneadmin(f"onetemplate instantiate debian-13 --name {vm} --hold", front)
    if vm_field(vm, "STATE", front) != "3":
        oneadmin(f"onevm deploy {vm} {node}", front)
    wait_for_vm_field(vm, "LCM_STATE", "3", front)
    address = vm_field(vm, "TEMPLATE/NIC/IP", front)
    until(f"{vm} answers", lambda: not run_in_guest("true", address).returncode, pause_s=3)


def assert_disk_is_intact() -> None:
    """Assert that the guest reads its data from the disk /dev/vdb, bypassing its page cache."""
    result = run_in_guest(f"echo 3 >/proc/sys/vm/drop_caches; head -c {len(DISK_CONTENT)} /dev/vdb")
    assert result.stdout == DISK_CONTENT, result.stderr


def assert_vm_is_untouched() -> None:
    """Assert that the VM "thesis" runs, was never rebooted, and still has its data."""
    assert vm_field("thesis", "LCM_STATE") == "3"
    assert run_in_guest("test -e /run/first-boot").returncode == 0
    assert_disk_is_intact()


def configure_site(site: dict) -> None:
    """Give the VM template a volatile data disk, and enable backups."""
    volatile = {"TYPE": "fs", "SIZE": 8, "FORMAT": "raw", "TARGET": "vdb"}
    disks = [{"IMAGE": "debian-13", "TARGET": "vda"}, volatile]
    cloud = site["opennebula"]
    cloud["templates"]["debian-13"]["attributes"] |= {"MEMORY": 256, "CPU": 0.1, "DISK": disks}
    del cloud["test_template"]  # the small guest cannot run the test VM's measurements
    site["backup"] = {"repository": str(FOLDER / "backups")}


def replace_control_node(site: dict) -> None:
    """Replace the old front-end with the new one in the site's nodes, unless that is done."""
    if entry := site["nodes"].pop(OLD_FRONT, None):
        site["nodes"][NEW_FRONT] = entry | {"addresses": {"service": NODES[NEW_FRONT]}}


def add_galera_settings(site: dict) -> None:
    site.update(yaml.safe_load(GALERA_SETTINGS.replace(OLD_FRONT, NEW_FRONT)))


def write_site() -> None:
    """Create the site from scratch, with a backup password and a small guest image."""
    if FOLDER.exists():
        shutil.rmtree(FOLDER)
    first_site.create_site(f"{GUEST_ADDRESS}-10.89.0.249", hypervisors=2)
    edit_site(configure_site)
    first_site.add_to_vault({"vault_backup_password": f"{secrets.token_hex(8)}x"})
    small_guest.build(FOLDER / "guest.qcow2")
    os.environ["B2CT_TEST_OPENNEBULA_IMAGE"] = str(FOLDER / "guest.qcow2")
    first_site.add_image()


def accept_host_keys() -> None:
    configure_ssh()
    for address in NODES.values():
        accept_host_key(address)


def deploy() -> None:
    """Deploy and back up the site, and save the CA's public key to compare after the move."""
    run_commands("b2ct deploy torino")
    CA_PUBLIC_KEY_FILE.write_text(run_on("node1", READ_CA_KEY))
    run_commands("b2ct backup torino --init")


def start_vm() -> None:
    """Boot the VM "thesis", write data to its disk, and create a marker that a reboot removes."""
    boot("thesis", "node1", OLD_FRONT)
    run_in_guest(
        f"touch /run/first-boot && test -b /dev/vdb && echo {DISK_CONTENT} | dd of=/dev/vdb"
        " conv=fsync"
    )
    assert_disk_is_intact()


def stop_old_front_end() -> None:
    """Make a complete backup and stop the front-end as documented, then switch it off."""
    assert "not saved" not in run_commands(MOVE_BACKUP)
    run("ssh", NODES[OLD_FRONT], MOVE_STOP)
    run("podman", "stop", "--time=120", OLD_FRONT)


def refuse_empty_cloud() -> None:
    """Check that deploy refuses to create an empty cloud while a hypervisor runs a VM."""
    edit_site(replace_control_node)
    assert "in use by VM 0 on node1" in run_commands("! b2ct deploy torino")


def restore() -> None:
    run_commands(MOVE_RESTORE)


def check_new_front_end() -> None:
    """Check that the VM and the CA survived the move, and that a new VM gets a new ID and IP."""
    assert_vm_is_untouched()
    assert (
        run_on(NEW_FRONT, READ_CA_KEY)
        == run_on("node1", READ_CA_KEY)
        == CA_PUBLIC_KEY_FILE.read_text()
    )
    boot("newer", "node2")  # from the restored image
    assert int(vm_field("newer", "ID")) > int(vm_field("thesis", "ID"))
    assert vm_field("newer", "TEMPLATE/NIC/IP") != GUEST_ADDRESS
    oneadmin("onevm terminate --hard newer", NEW_FRONT)


def back_up_single_server() -> None:
    run_commands(GALERA_BACKUP)


def convert_to_galera() -> None:
    edit_site(add_galera_settings)
    run_commands(GALERA_DEPLOY)


def check_galera() -> None:
    """Check that the conversion kept the VM and made a dump, and that changes replicate."""
    assert_vm_is_untouched()
    run_on(
        NEW_FRONT, "zgrep -c thesis /var/backups/b2ct/database/opennebula-before-galera-*.sql.gz"
    )
    oneadmin("onevm chmod thesis 640", NEW_FRONT)
    query = "SELECT group_u FROM opennebula.vm_pool WHERE name = 'thesis'"
    for node in (NEW_FRONT, "node1", "node2"):
        assert run_on(node, "mariadb --skip-column-names", stdin=query) == "1\n"


def restart_database() -> None:
    """Check that oned is restarted when MariaDB returns.

    oned does not recover from requests that it gets while MariaDB is down.
    """
    run_on(NEW_FRONT, "systemctl stop mariadb")
    oneadmin("for request in $(seq 10); do onevm list || true; done", NEW_FRONT)
    read_invocation_id = "systemctl show --value --property=InvocationID opennebula"
    before = run_on(NEW_FRONT, read_invocation_id)
    run_on(NEW_FRONT, "systemctl start mariadb")
    until("oned restarts", lambda: run_on(NEW_FRONT, read_invocation_id) != before)
    until("oned answers", lambda: "thesis" in oneadmin("onevm list || true", NEW_FRONT), pause_s=3)
    assert_vm_is_untouched()


def catch_up_on_showback() -> None:
    """Check that the showback unit succeeds while oned is stopped or still starting.

    Its timer fires on a standby node, and at a boot after midnight. A failed unit would fail
    verify.
    """
    run_on(NEW_FRONT, "systemctl stop opennebula")
    run_on(NEW_FRONT, "systemctl start opennebula-showback")
    run_on(
        NEW_FRONT, "systemctl start --no-block opennebula && systemctl start opennebula-showback"
    )
    exec_status = run_on(NEW_FRONT, "systemctl show --property=ExecStart opennebula-showback")
    assert "code=exited ; status=0" in exec_status


def move_disks_through_new_front_end() -> None:
    """Undeploy the VM and boot it on node2, which copies its disks via the new front-end."""
    if vm_field("thesis", "STATE") == "3":
        oneadmin("onevm undeploy --hard thesis", NEW_FRONT)
    wait_for_vm_field("thesis", "STATE", "9")
    boot("thesis", "node2")
    assert_disk_is_intact()


test_step = in_order(
    *(write_site, accept_host_keys, deploy, start_vm),
    *(stop_old_front_end, refuse_empty_cloud, restore, check_new_front_end),
    *(back_up_single_server, convert_to_galera, check_galera),
    *(restart_database, catch_up_on_showback, move_disks_through_new_front_end),
)
