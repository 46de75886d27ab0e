"""The cloud of the files test_tenant_*.py: the tutorial's site with two ordinary users.

bea owns a VM, and carl has one beside it. The fixtures need the site of test_first_cloud.py.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.containers.session import admin_public_key
from tests.opennebula import small_guest
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, SITE, add_to_vault, edit_site, oneadmin, run, run_on
from tests.opennebula.tenant import (
    MARKER,
    MARKER_FILE,
    NAMED_URL,
    SERVED_FOLDER,
    SERVER,
    UNTRUSTED_URL,
    Tenant,
)

FILES = Path(__file__).parents[1] / "files"
USERS = ("bea", "carl")
#: OpenNebula's operation of one.vm.recover.
DELETE = 3
SERVERS_SCRIPT = f"""
mkdir -p {SERVED_FOLDER}/named; cd {SERVED_FOLDER}
serve() {{
    systemctl is-active --quiet images-$2 ||
        systemd-run --same-dir --unit=images-$2 image_server "$@"
}}
"""


def start_web_servers() -> None:
    """Serve the small guest outside the site, and an empty folder on the front-end's loopback."""
    for node in ("packages", "control1"):
        for program in ("image_server", "observe"):
            run("podman", "cp", FILES / f"{program}.py", f"{node}:/usr/local/bin/{program}")
    run_on("control1", f"{SERVERS_SCRIPT} serve 127.0.0.1 8080")
    certify = (
        "openssl req -x509 -newkey ed25519 -noenc -keyout /srv/own.pem -out /srv/own.pem"
        f" -subj /CN={SERVER} -addext subjectAltName=IP:{SERVER}"
    )
    serve = f"serve {SERVER} 8080; serve {SERVER} 8443 /srv/own.pem"
    run_on("packages", f"{SERVERS_SCRIPT} {certify}; {serve}")
    small_guest.build(FOLDER / "small.qcow2")
    run("podman", "cp", FOLDER / "small.qcow2", f"packages:{SERVED_FOLDER}/named/")


def add_tenants(site: dict) -> None:
    """Add the users, a small guest for them, a source of images, and node2 as a backup server."""
    # VMs may reach a time server with a private address only if the site gives that address.
    site["site"]["time_servers"] = [SERVER]
    cloud = site["opennebula"]
    for name in USERS:
        key = {"SSH_PUBLIC_KEY": admin_public_key()}
        cloud["users"][name] = {"groups": ["users"], "attributes": key}
    cloud["image_sources"] = [NAMED_URL, UNTRUSTED_URL]
    cloud["images"]["small"] = {"path": f"{NAMED_URL}/small.qcow2", "mode": "644"}
    attributes = cloud["templates"]["debian-13"]["attributes"] | {
        "CPU": 0.1,
        "MEMORY": 256,
        "DISK": [{"IMAGE": "small"}],
        "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0"},
        "CONTEXT": {"NETWORK": True, "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]", "TOKEN": True},
    }
    cloud["templates"]["small"] = {"attributes": attributes, "mode": "644"}
    server = {"RSYNC_HOST": "node2.scenario.example.org", "RSYNC_USER": "oneadmin"}
    cloud["datastores"] = {"backups": {"ds_mad": "rsync", "attributes": server}}


def read_vault() -> dict:
    return yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))


def deploy_tenants() -> None:
    """Start the web servers, write the marker files, and deploy the site with its users."""
    start_web_servers()
    for node in ("control1", "node1", "node2"):
        run_on(node, f"install -o oneadmin /dev/stdin {MARKER_FILE}", stdin=f"{MARKER}\n" * 512)
    edit_site(add_tenants)
    passwords = read_vault().get("vault_opennebula_user_passwords") or {}
    passwords |= {name: f"password-of-{name}" for name in USERS}
    add_to_vault({"vault_opennebula_user_passwords": passwords})
    run("b2ct", "deploy", "torino")


@pytest.fixture(scope="session")
def admin() -> Iterator[Tenant]:
    """Yield oneadmin of a cloud that has the users. Afterwards, delete the users' VMs."""
    if "small" not in oneadmin("onetemplate list").split():
        deploy_tenants()
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", FOLDER / "ca.pem")
    client = Tenant("oneadmin", read_vault()["vault_oneadmin_password"])
    yield client
    for name in USERS:
        for vm_id in Tenant(name).vm_ids():
            client.call("one.vm.recover", vm_id, DELETE)


@pytest.fixture(scope="session")
def bea(admin: Tenant) -> Tenant:
    return Tenant("bea")


@pytest.fixture(scope="session")
def carl(admin: Tenant) -> Tenant:
    return Tenant("carl")


@pytest.fixture(scope="session")
def beas_vm(bea: Tenant) -> Guest:
    return bea.wait_for_guest(bea.instantiate())


@pytest.fixture(scope="session")
def carls_vm(carl: Tenant, beas_vm: Guest) -> Guest:
    return carl.wait_for_guest(carl.instantiate())
