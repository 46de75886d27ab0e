"""The steps of tests/lab/test_ha_services.py. OpenNebula is a mock; everything else is real."""

from __future__ import annotations

import subprocess

import pytest
import yaml

from b2ct.shared.node import appliances
from tests.lab.pairs import TIMEOUT_S
from tests.lab.runs import ANSIBLE_ENV, READ_BOOT_ID, ROOT, log_progress, play_checked, until
from tests.lab.services import clients, grid, uses
from tests.lab.services import nodes as lab_nodes
from tests.lab.services.clients import USER, call, read
from tests.lab.services.guests import GuestVm, build_guest
from tests.lab.services.nodes import CONTROL1, CONTROL2, INVENTORY, current_lab, run_on
from tests.lab.services.uses import QUARANTINED, RELEASED
from tests.opennebula.cloud_user import EC2_SECRET
from tests.opennebula.first_site import ENVIRONMENT, FOLDER, run, run_unchecked
from tests.opennebula.steps import in_order, named_step
from tests.support.doubles.remote_clouds import WIREGUARD_KEYS

VAULT = {
    "vault_oneadmin_password": clients.PASSWORDS["oneadmin"],
    "vault_opennebula_user_passwords": {USER: clients.PASSWORDS[USER], "jobs": "of-the-queue-123"},
    "vault_ec2_secrets": {USER: EC2_SECRET},
    "vault_se01_hostkey": uses.HOST_KEY,
    "vault_vpn_key": WIREGUARD_KEYS["torino"][0],
}
_HOST_ENABLED = 0
_HOST_DISABLED = 1


@pytest.fixture(autouse=True)
def _environment(monkeypatch: pytest.MonkeyPatch) -> None:
    FOLDER.mkdir(exist_ok=True)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("ANSIBLE_TIMEOUT", ANSIBLE_ENV["ANSIBLE_TIMEOUT"])
    monkeypatch.setenv("ANSIBLE_LOG_PATH", str(FOLDER / "ansible.log"))


def _deploy(stage: str) -> None:
    with lab_nodes.repository():
        play_checked(INVENTORY, ROOT / f"playbooks/{stage}.yml")


def _await_services(node: str) -> None:
    """Wait until each helper service has written its state file on a node."""
    state_files = " ".join(f"/run/b2ct-{name}/state.json" for name in uses.SERVICES)

    def have_started() -> bool:
        return current_lab().run(node, f"ls {state_files}").returncode == 0

    seconds = until(f"the services run on {node}", have_started, TIMEOUT_S, pause_s=5)
    log_progress(f"the services run on {node} after {seconds:.0f} s")


def write_vault() -> None:
    (FOLDER / "vault-password").write_text("of-the-vault\n")
    run(
        "ansible-vault", "encrypt", "--output", INVENTORY / "vault.yml", stdin=yaml.safe_dump(VAULT)
    )


def deploy_base() -> None:
    _deploy("base")
    clients.CA.write_text(run_on(CONTROL1, "cat /etc/b2ct/tls/ca.pem"))


def deploy_ha() -> None:
    _deploy("ha")


def deploy_opennebula() -> None:
    _deploy("opennebula")
    _await_services(CONTROL1)


def create_template() -> None:
    """Create a small image, and a VM template that uses it, as the test user."""
    image_id = call("image.allocate", "NAME=small\nTYPE=OS\nSIZE=1", 1)
    until("the image is ready", lambda: read("image.info", image_id).findtext("STATE") == "1")
    devices = f"DISK=[IMAGE_ID={image_id}]\nNIC=[NETWORK_ID=0]"
    call("template.allocate", f"NAME=small\nCPU=1\nMEMORY=256\n{devices}")


def create_vms() -> None:
    """Create two VMs. The host is disabled, so they stay pending and unchecked until they boot."""
    call("host.status", 0, _HOST_DISABLED, user="oneadmin")
    assert call("template.instantiate", 0, "se01", False, "", False) == RELEASED.id
    clients.run_instance(uses.EC2_CLIENT_TOKEN)


def boot_guests() -> None:
    """Boot both VMs; one has a forbidden port open and so stays in quarantine.

    The other opens the same port only after its release, so any second check would fail it.
    """
    RELEASED.boot()
    QUARANTINED.boot()
    QUARANTINED.open_forbidden_port()
    call("host.status", 0, _HOST_ENABLED, user="oneadmin")
    until("one VM is released", lambda: RELEASED.verdict.startswith("free"), pause_s=5)
    RELEASED.open_forbidden_port()


def publish_appliance() -> None:
    """Add an appliance to the marketplace, and write its file on the active front-end."""
    market_id = int(read("marketpool.info").findtext("*[NAME='community']/ID", ""))
    appliance_id = call("marketapp.allocate", "NAME=analysis\nTYPE=IMAGE\nORIGIN_ID=0", market_id)
    name = appliances.file_name(read("marketapp.info", appliance_id))
    write_command = f"dd bs={uses.APPLIANCE_BYTES} conv=sync,fsync of={appliances.FOLDER}/{name}"
    run_on(CONTROL1, f"printf {uses.APPLIANCE_CONTENT} | {write_command}")


def use_before_failover() -> None:
    """All services work on the first front-end, and none runs on the standby."""
    uses.check_all_services(CONTROL1)
    uses.check_standby(CONTROL2)


def cut_power() -> None:
    """Power off the active front-end; the quarantined VM must stay blocked."""
    neighbour = RELEASED.address
    current_lab().power(CONTROL1, "off")
    assert not QUARANTINED.reaches(neighbour, 22)


def take_over() -> None:
    """The second front-end starts all services."""
    _await_services(CONTROL2)


def use_after_failover() -> None:
    """All services work on the second front-end."""
    uses.check_all_services(CONTROL2)


def start_vm_after_failover() -> None:
    """A new VM starts in quarantine, and the new front-end releases it."""
    call("host.status", 0, _HOST_DISABLED, user="oneadmin")
    instance = clients.run_instance("after-the-failover")
    guest = GuestVm(int(instance.removeprefix("i-"), 16))
    guest.boot()
    assert not guest.reaches(RELEASED.address, 22)
    call("host.status", 0, _HOST_ENABLED, user="oneadmin")
    until("it is released", lambda: guest.reaches(RELEASED.address, 22), pause_s=5)
    assert uses.partner_reaches(guest, 22)


def rejoin_as_standby() -> None:
    """The failed front-end comes back as the standby, and runs no service."""

    def is_healthy() -> bool:
        return run_unchecked("b2ct", "ha", "status", INVENTORY).returncode == 0

    # The peer has fenced this node, which also powers it on again.
    current_lab().await_ssh(current_lab().running.guest(CONTROL1))
    until("the pair is healthy", is_healthy, TIMEOUT_S, pause_s=15)
    uses.check_standby(CONTROL1)


def verify() -> None:
    """`b2ct verify` passes for all the services."""
    areas = [*uses.SERVICES, "vm_network", "opennebula_frontend"]
    log_progress(
        run("b2ct", "verify", INVENTORY, *(f"--only={area.replace('-', '_')}" for area in areas))
    )


def switch_back() -> None:
    """A planned switch succeeds while nginx holds a replicated file open for a download."""
    boot_id = run_on(CONTROL2, READ_BOOT_ID)
    with subprocess.Popen(uses.download_command("--limit-rate", "40K")) as curl:
        fuser_command = f"fuser {appliances.FOLDER}/*"
        until(
            "nginx has opened the file",
            lambda: current_lab().run(CONTROL2, fuser_command).returncode == 0,
        )
        switch = run_unchecked("b2ct", "ha", "switch", INVENTORY, "--to", CONTROL1)
        curl.terminate()
    assert switch.returncode == 0, switch.stdout + switch.stderr
    assert run_on(CONTROL2, READ_BOOT_ID) == boot_id, "it could not unmount the volume"
    _await_services(CONTROL1)


def use_after_switch() -> None:
    """All services work on the first front-end again, and none runs on the standby."""
    uses.check_all_services(CONTROL1)
    uses.check_standby(CONTROL2)


def release_quarantined_vm() -> None:
    """With its port closed the VM is released, so it was blocked by quarantine, not a fault."""
    QUARANTINED.sh("killall nc")
    until("it is released", lambda: QUARANTINED.reaches(RELEASED.address, 22), 2 * TIMEOUT_S)
    assert uses.partner_reaches(QUARANTINED, 22)


test_step = in_order(
    *(build_guest, lab_nodes.create_lab, write_vault, lab_nodes.start_partner),
    *(lab_nodes.start_hypervisor, lab_nodes.start_front_ends),
    *(deploy_base, deploy_ha, deploy_opennebula),
    *(create_template, create_vms, boot_guests, publish_appliance, use_before_failover),
    *(cut_power, take_over, use_after_failover, start_vm_after_failover),
    *(rejoin_as_standby, verify, switch_back, use_after_switch, release_quarantined_vm),
    *(grid.create_containers, grid.build_worker_image),
    *(grid.deploy_worker_template, grid.deploy_compute_element, grid.start_long_job),
    *(grid.submit_job_without_front_end, named_step("take_over_with_jobs", take_over)),
    grid.both_jobs_finish_once,
)
