"""The steps of tests/lab/test_ha_services.py. OpenNebula is the test double; the rest is real."""

from __future__ import annotations

import subprocess

import pytest
import yaml

from b2ct.node import appliances
from tests.lab.pairs import PATIENCE_S
from tests.lab.runs import ANSIBLE, BOOT_ID, ROOT, played, told, until
from tests.lab.services import clients, grid, uses
from tests.lab.services import nodes as machines
from tests.lab.services.clients import USER, call, read
from tests.lab.services.guests import Guest, build_guest
from tests.lab.services.nodes import FIRST, INVENTORY, SECOND, lab, on
from tests.lab.services.uses import QUARANTINED, RELEASED
from tests.opennebula.cloud_user import EC2_SECRET
from tests.opennebula.first_site import FOLDER, SETTINGS, attempt, run
from tests.opennebula.steps import in_order, named
from tests.support.doubles.remote_clouds import WIREGUARD_KEYS

VAULT = {
    "vault_oneadmin_password": clients.PASSWORDS["oneadmin"],
    "vault_opennebula_user_passwords": {USER: clients.PASSWORDS[USER], "jobs": "of-the-queue-123"},
    "vault_ec2_secrets": {USER: EC2_SECRET},
    "vault_se01_hostkey": uses.HOST_KEY,
    "vault_vpn_key": WIREGUARD_KEYS["torino"][0],
}
_ENABLED = 0
_DISABLED = 1


@pytest.fixture(autouse=True)
def _environment(monkeypatch: pytest.MonkeyPatch) -> None:
    FOLDER.mkdir(exist_ok=True)
    for name, value in SETTINGS.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("ANSIBLE_TIMEOUT", ANSIBLE["ANSIBLE_TIMEOUT"])
    monkeypatch.setenv("ANSIBLE_LOG_PATH", str(FOLDER / "ansible.log"))


def _deploy(stage: str) -> None:
    with machines.repository():
        played(INVENTORY, ROOT / f"playbooks/{stage}.yml")


def _await_services(node: str) -> None:
    states = " ".join(f"/run/b2ct-{name}/state.json" for name in uses.SERVICES)

    def have_started() -> bool:
        return lab().run(node, f"ls {states}").returncode == 0

    seconds = until(f"the services run on {node}", have_started, PATIENCE_S, pause_s=5)
    told(f"the services run on {node} after {seconds:.0f} s")


def write_vault() -> None:
    (FOLDER / "vault-password").write_text("of-the-vault\n")
    run("ansible-vault", "encrypt", "--output", INVENTORY / "vault.yml", feed=yaml.safe_dump(VAULT))


def deploy_base() -> None:
    _deploy("base")
    clients.CA.write_text(on(FIRST, "cat /etc/b2ct/tls/ca.pem"))


def deploy_ha() -> None:
    _deploy("ha")


def deploy_opennebula() -> None:
    _deploy("opennebula")
    _await_services(FIRST)


def create_template() -> None:
    image = call("image.allocate", "NAME=small\nTYPE=OS\nSIZE=1", 1)
    until("the image is ready", lambda: read("image.info", image).findtext("STATE") == "1")
    devices = f"DISK=[IMAGE_ID={image}]\nNIC=[NETWORK_ID=0]"
    call("template.allocate", f"NAME=small\nCPU=1\nMEMORY=256\n{devices}")


def create_vms() -> None:
    """They stay pending, and so unchecked, until their guests have booted."""
    call("host.status", 0, _DISABLED, user="oneadmin")
    assert call("template.instantiate", 0, "se01", False, "", False) == RELEASED.id
    clients.run_instance(uses.TOKEN)


def boot_guests() -> None:
    RELEASED.boot()
    QUARANTINED.boot()
    QUARANTINED.open_forbidden_port()
    call("host.status", 0, _ENABLED, user="oneadmin")
    until("one VM is released", lambda: RELEASED.verdict.startswith("free"), pause_s=5)
    RELEASED.open_forbidden_port()


def publish_appliance() -> None:
    market = int(read("marketpool.info").findtext("*[NAME='community']/ID", ""))
    appliance = call("marketapp.allocate", "NAME=analysis\nTYPE=IMAGE\nORIGIN_ID=0", market)
    name = appliances.file_name(read("marketapp.info", appliance))
    write = f"dd bs={uses.APPLIANCE_BYTES} conv=sync,fsync of={appliances.FOLDER}/{name}"
    on(FIRST, f"printf {uses.APPLIANCE} | {write}")


def use_before_failover() -> None:
    uses.everything(FIRST)
    uses.standby(SECOND)


def cut_power() -> None:
    neighbour = RELEASED.address
    lab().power(FIRST, "off")
    assert not QUARANTINED.reaches(neighbour, 22)


def take_over() -> None:
    _await_services(SECOND)


def use_after_failover() -> None:
    uses.everything(SECOND)


def start_vm_after_failover() -> None:
    """A new VM starts in quarantine, and the new front-end releases it."""
    call("host.status", 0, _DISABLED, user="oneadmin")
    instance = clients.run_instance("after-the-failover")
    guest = Guest(int(instance.removeprefix("i-"), 16))
    guest.boot()
    assert not guest.reaches(RELEASED.address, 22)
    call("host.status", 0, _ENABLED, user="oneadmin")
    until("it is released", lambda: guest.reaches(RELEASED.address, 22), pause_s=5)
    assert uses.partner_reaches(guest, 22)


def rejoin_as_standby() -> None:
    def is_healthy() -> bool:
        return attempt("b2ct", "ha", "status", INVENTORY).returncode == 0

    # The other node has fenced it, which switches it on again.
    lab().await_ssh(lab().running.guest(FIRST))
    until("the pair is healthy", is_healthy, PATIENCE_S, pause_s=15)
    uses.standby(FIRST)


def verify() -> None:
    areas = [*uses.SERVICES, "vm_network", "opennebula_frontend"]
    told(run("b2ct", "verify", INVENTORY, *(f"--only={area.replace('-', '_')}" for area in areas)))


def switch_back() -> None:
    """During a slow download, for which nginx holds a file of the replicated volume open."""
    boot = on(SECOND, BOOT_ID)
    with subprocess.Popen(uses.download("--limit-rate", "40K")) as curl:
        is_open = f"fuser {appliances.FOLDER}/*"
        until("nginx has opened the file", lambda: lab().run(SECOND, is_open).returncode == 0)
        switch = attempt("b2ct", "ha", "switch", INVENTORY, "--to", FIRST)
        curl.terminate()
    assert switch.returncode == 0, switch.stdout + switch.stderr
    assert on(SECOND, BOOT_ID) == boot, "it could not unmount the volume"
    _await_services(FIRST)


def use_after_switch() -> None:
    uses.everything(FIRST)
    uses.standby(SECOND)


def release_quarantined_vm() -> None:
    """It was the quarantine that blocked it, and not a broken network."""
    QUARANTINED.sh("killall nc")
    until("it is released", lambda: QUARANTINED.reaches(RELEASED.address, 22), 2 * PATIENCE_S)
    assert uses.partner_reaches(QUARANTINED, 22)


test_step = in_order(
    *(build_guest, machines.create_lab, write_vault, machines.start_partner),
    *(machines.start_hypervisor, machines.start_front_ends),
    *(deploy_base, deploy_ha, deploy_opennebula),
    *(create_template, create_vms, boot_guests, publish_appliance, use_before_failover),
    *(cut_power, take_over, use_after_failover, start_vm_after_failover),
    *(rejoin_as_standby, verify, switch_back, use_after_switch, release_quarantined_vm),
    *(grid.create_containers, grid.build_worker_image),
    *(grid.deploy_worker_template, grid.deploy_compute_element, grid.start_long_job),
    *(grid.submit_job_without_front_end, named("take_over_with_jobs", take_over)),
    grid.both_jobs_finish_once,
)
