"""The README's four steps with the real OpenNebula, from a spreadsheet to a virtual machine.

The tests run in file order. The site is as `b2ct new` writes it, except for the tests' packages and
guest. The workstation is that of tests/support/ordinary.py.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from tests.opennebula import first_site
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    SITE,
    VAULT_PASSWORD_FILE,
    oneadmin,
    run,
    run_on,
    run_unchecked,
)
from tests.opennebula.four_steps import (
    ACCEPT_SERVERS,
    NEW_SITE_ANSWERS,
    assert_summary_leads_to_the_cloud,
    hosts_of_past_vms,
    type_command,
    write_server_list,
)
from tests.support.browser import chromium
from tests.support.ordinary import SUDO_PASSWORD
from tests.support.project.readme import first_cloud_commands
from tests.support.sites.vaults import vault_texts
from tests.support.waiting import until

#: A range bridges the VMs into the nodes' network, instead of the default network with NAT.
VM_RANGE = os.environ.get("B2CT_TEST_VM_RANGE", "")
#: Exits with 0 if the port accepts the connection, 1 if it refuses, and 2 on a timeout.
PROBE_PORT_SCRIPT = """
import socket, sys
try: socket.create_connection(sys.argv[1:], 5)
except TimeoutError: sys.exit(2)
"""
SSH_ONLY_GROUP = """
NAME = only_ssh
RULE = [PROTOCOL = TCP, RULE_TYPE = inbound, RANGE = 22]
RULE = [PROTOCOL = ALL, RULE_TYPE = outbound]
"""


def from_control1(*argv: str) -> subprocess.CompletedProcess[str]:
    """Run a workstation program in the network namespace of the control node."""
    pid = run("podman", "inspect", "--format={{.State.Pid}}", "control1").strip()
    return run_unchecked("nsenter", "--net", f"--target={pid}", *argv)


class Guest:
    """A virtual machine, started as in the tutorial."""

    def __init__(self) -> None:
        self.id = oneadmin("onetemplate instantiate debian-13 --name hello").split()[-1]
        self.address = self.xml_field("TEMPLATE/NIC/IP")

    def xml_field(self, path: str) -> str:
        """Return the text at ``path`` in the VM's XML; fail if the VM has an error."""
        vm_xml = ElementTree.fromstring(oneadmin(f"onevm show --xml {self.id}"))
        assert not vm_xml.findtext("USER_TEMPLATE/ERROR"), vm_xml.findtext("USER_TEMPLATE/ERROR")
        return vm_xml.findtext(path, "")

    def ssh(self, command: str) -> subprocess.CompletedProcess[str]:
        options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes",
                   "ConnectTimeout=30", "IdentitiesOnly=yes")  # fmt: skip
        key = os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
        ssh_options = [f"-o{option}" for option in options]
        return from_control1("ssh", "-i", key, *ssh_options, f"root@{self.address}", command)

    def port_state(self, port: int) -> str:
        """Probe a TCP port of the VM from control1; return "open", "refused" or "dropped"."""
        result = from_control1("python3", "-c", PROBE_PORT_SCRIPT, self.address, str(port))
        return ("open", "refused", "dropped")[result.returncode]


@pytest.fixture(scope="module")
def guest() -> Iterator[Guest]:
    vm = Guest()
    yield vm
    oneadmin(f"onevm terminate --hard {vm.id}")


def test_first_step_writes_the_site_from_a_vendors_export() -> None:
    """Create the site that all later tests use."""
    write_server_list("servers.csv", {"control1": "Front-end", "node1": "Compute", "node2": "KVM"})
    new, create_key, _ = first_cloud_commands()
    if VM_RANGE:
        new += f" --vm-range {VM_RANGE}"

    output = type_command(new, NEW_SITE_ANSWERS)

    assert output.splitlines()[-1] == f"Next: {create_key}"
    first_site.use_test_packages()
    first_site.add_image()


def test_last_step_ends_with_a_cloud_that_has_run_a_vm() -> None:
    """The containers are the installed servers: tests/boot/test_rehearse.py has steps 2 and 3."""
    *_, up = first_cloud_commands()

    output = type_command(up, ACCEPT_SERVERS)

    assert hosts_of_past_vms() in (["node1"], ["node2"])
    assert_summary_leads_to_the_cloud(output)
    version = yaml.safe_load((SITE / "site.yml").read_text())["opennebula"]["version"]
    assert f"OpenNebula {version}." in oneadmin("oned --version")


def test_sunstone_login_shows_monitored_hypervisor(tmp_path: Path) -> None:
    vault = yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))
    ca_file = tmp_path / "ca.pem"
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", ca_file)
    with chromium(tmp_path, ca_file) as browser:
        browser.open(f"https://{FRONTEND_IP}/")
        browser.type("[data-cy=login-user]", "oneadmin")
        browser.type("[data-cy=login-token]", vault["vault_oneadmin_password"])
        browser.click("[data-cy=login-button]")
        until("the dashboard", lambda: "Dashboard" in browser.text, 120, pause_s=1)
        browser.open(f"https://{FRONTEND_IP}/fireedge/sunstone/host")
        until("the list of hosts", lambda: "node1" in browser.text, 120, pause_s=1)
        assert "MONITORED" in browser.text.upper()


def test_vm_boots_and_accepts_admin_ssh_key(guest: Guest) -> None:
    until("it runs", lambda: guest.xml_field("LCM_STATE") == "3", pause_s=2)
    until("ssh takes the key", lambda: guest.ssh("true").returncode == 0, pause_s=2)


def test_guest_reports_ready_and_queries_onegate(guest: Guest) -> None:
    until("it is ready", lambda: guest.xml_field("USER_TEMPLATE/READY") == "YES", pause_s=2)
    result = guest.ssh("onegate vm show --json")
    assert result.returncode == 0, result.stdout + result.stderr
    assert json.loads(result.stdout)["VM"]["NAME"] == "hello"


def test_vm_live_migrates_between_hosts_with_same_firmware_uuid(guest: Guest) -> None:
    """libvirt refuses to migrate between hosts with the same UUID, so b2ct gives each its own.

    An unchanged boot ID proves that the guest was not restarted.
    """
    hosts = {"node1", "node2"}
    assert len({run_on(host, "cat /sys/class/dmi/id/product_uuid") for host in hosts}) == 1
    source = guest.xml_field("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME").partition(".")[0]
    (target,) = hosts - {source}
    read_boot_id = "cat /proc/sys/kernel/random/boot_id"
    boot_id = guest.ssh(read_boot_id).stdout
    assert boot_id

    run("b2ct", "node", "drain", "torino", source)
    run("b2ct", "node", "resume", "torino", source)

    assert f"one-{guest.id}" in run_on(target, "virsh -c qemu:///system list --name").split()
    assert guest.ssh(read_boot_id).stdout == boot_id


def test_a_security_group_closes_a_port(guest: Guest) -> None:
    """The guest listens on port 8000, and then gets a security group that allows only ssh."""
    serve = "systemd-socket-activate --listen=8000 --accept --inetd true"
    assert guest.ssh(f"systemd-run {serve}").returncode == 0
    until("the port is open", lambda: guest.port_state(8000) == "open", pause_s=1)
    created = oneadmin(
        f"echo {shlex.quote(SSH_ONLY_GROUP)} >only_ssh && onesecgroup create only_ssh"
    )
    # Also detach the default security group 0, which allows all traffic.
    for verb, group in (("sg-attach", created.split()[-1]), ("sg-detach", "0")):
        oneadmin(f"onevm {verb} {guest.id} 0 {group}")
        until("it runs", lambda: guest.xml_field("LCM_STATE") == "3", pause_s=1)
    until("the port is closed", lambda: guest.port_state(8000) == "dropped", 120)
    assert guest.ssh("true").returncode == 0


def test_a_second_deploy_changes_nothing(guest: Guest) -> None:
    """The VM's security group from the previous test must still block port 8000 afterwards."""
    events = map(json.loads, run("b2ct", "deploy", "torino", "--full", "--json").splitlines())
    results = [event for event in events if event["event"] == "result"]
    assert {"opennebula_frontend", "opennebula_node"} <= {event["role"] for event in results}
    assert [
        (event["host"], event["task"]) for event in results if event["status"] == "changed"
    ] == []
    assert (guest.port_state(22), guest.port_state(8000)) == ("open", "dropped")


def test_support_bundle_has_logs_but_no_secrets() -> None:
    """The secrets are the vault, the sudo password, oneadmin's keys and a VM's logged context."""
    context_secret = "context-Zq7x41"
    # oned logs the whole context if it cannot parse a variable in it.
    template = f'CPU=1\nMEMORY=8\nCONTEXT=[LOGIN="{context_secret} $NIC["]'
    oneadmin(f"echo {shlex.quote(template)} >bad_context && ! onevm create bad_context")
    assert context_secret in run_on("control1", "cat /var/log/one/oned.log")
    generated = oneadmin("find .one .ssh/id_rsa -type f -exec awk 1 {} +")
    secrets = {line.rpartition(":")[2] for line in generated.splitlines() if len(line) > 20}
    secrets |= {context_secret, SUDO_PASSWORD} | vault_texts(SITE, VAULT_PASSWORD_FILE)

    run("b2ct", "support-bundle", "torino", "-o", "bundle.tar.gz")

    with tarfile.open(FOLDER / "bundle.tar.gz") as archive:
        files = {
            member.name.partition("/")[2]: archive.extractfile(member).read().decode()
            for member in archive
        }
    assert [name for name in files if any(secret in files[name] for secret in secrets)] == []
    assert "Error parsing:[hidden]" in files["nodes/control1/log/one/oned.log"]
    assert "opennebula-node-kvm" in files["nodes/node2/packages.txt"]
    assert "node1 passed" in files["checks.txt"]
    assert any(name.startswith("logs/deploy-") for name in files)
