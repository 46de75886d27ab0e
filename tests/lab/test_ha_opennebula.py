"""The HA pair with the real OpenNebula: failover, update, backup and restore.

The tests depend on each other and run in order. They need the packages that
tests/opennebula/README.md describes. With B2CT_TEST_KEEP=FOLDER the lab is kept in that folder, and
the next run reuses it. B2CT_TEST_ENGINE=pacemaker replaces Heartbeat.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
import xmlrpc.client
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from b2ct.clusters.switch import RESOURCE_GROUP
from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.lab.lab import Lab
from tests.lab import real
from tests.lab.cloud import nodes as lab_nodes
from tests.lab.maintenance import offer_update
from tests.lab.pairs import TIMEOUT_S
from tests.lab.runs import ANSIBLE_ENV, READ_BOOT_ID, SITES, b2ct, log_progress, until, with_vault
from tests.opennebula import which

pytestmark = [
    pytest.mark.lab,
    pytest.mark.xdist_group("lab-ha-opennebula"),
    pytest.mark.skipif(not which.is_real(), reason=f"{which.REPO_ENV_VAR} is not set"),
]

ENGINE = os.environ.get("B2CT_TEST_ENGINE") or "heartbeat"
#: By engine, the command that moves the services off a node without the lock that `b2ct ha switch`
#: takes.
FAILOVER_COMMANDS = {
    "heartbeat": "/usr/share/heartbeat/hb_standby all",
    "pacemaker": f"crm_resource -r {RESOURCE_GROUP} --move && crm_resource --wait"
    f" && crm_resource -r {RESOURCE_GROUP} --clear",
}
NODES = ("control1", "control2")
VIP_URL = "https://10.77.0.5"
ADMIN_LOGIN = "oneadmin:of-the-admin-123"
USER_LOGIN = "grace:of-the-user-1234"
VAULT = f"""\
vault_opennebula_db_password: of-the-database-12
vault_oneadmin_password: {ADMIN_LOGIN.partition(":")[2]}
vault_backup_password: of-the-backups-12345
"""
CURL = "curl --silent --show-error --fail-with-body --max-time 120 --cacert /etc/b2ct/tls/ca.pem"
#: The XML-RPC methods that list the user's objects, with their arguments.
USER_POOL_CALLS = {
    "one.imagepool.info": (-3, -1, -1),
    "one.templatepool.info": (-3, -1, -1),
    "one.vmpool.info": (-3, -1, -1, -1),
}


@dataclass
class HaCloud:
    """An HA pair with OpenNebula, running in the lab."""

    folder: Path
    lab: Lab

    @property
    def site(self) -> Path:
        return self.lab.folder / INVENTORY_FOLDER

    def b2ct(self, command: str, *arguments: str) -> str:
        """Run a b2ct command on the site, fail the test on error, and return its stdout."""
        started_at = time.monotonic()
        result = b2ct(*command.split(), str(self.site), *arguments)
        log_progress(
            f"{command}: {time.monotonic() - started_at:.0f} s\n{result.stdout}{result.stderr}"
        )
        if result.returncode:
            pytest.fail(f"b2ct {command} has failed")
        return result.stdout

    def output_of(self, node: str, command: str, stdin: str | None = None) -> str:
        """Run a command on a node, assert that it succeeds, and return its output."""
        result = self.lab.run(node, command, stdin=stdin, limit_s=600)
        assert result.returncode == 0, f"{node}: {command}: {result.stdout}{result.stderr}"
        return result.stdout.strip()

    def succeeds(self, node: str, command: str) -> bool:
        return self.lab.run(node, command, limit_s=600).returncode == 0

    def active_and_standby(self) -> tuple[str, str]:
        """Return the node on which oned runs, and its peer."""
        (active,) = (node for node in NODES if self.output_of(node, "pgrep -x oned || true"))
        return active, NODES[active == NODES[0]]

    def wait_healthy(self) -> None:
        until("the pair is whole", self._is_healthy, 2 * TIMEOUT_S, pause_s=15)

    def _is_healthy(self) -> bool:
        return b2ct("ha", "status", str(self.site)).returncode == 0


@dataclass(frozen=True)
class VipClient:
    """Call OpenNebula's APIs at the virtual IP with curl on a node, like a user."""

    cloud: HaCloud
    node: str

    def call(self, login: str, method: str, *arguments: Any) -> Any:
        """Call an XML-RPC method of oned, assert success and return the result."""
        body = xmlrpc.client.dumps((login, *arguments), method)
        post = f"{CURL} --header 'Content-Type: text/xml' --data-binary @- {VIP_URL}/RPC2"
        ((response,), _) = xmlrpc.client.loads(self.cloud.output_of(self.node, post, body))
        assert isinstance(response, list) and response[0], response
        return response[1]

    def _fireedge_get(self, path: str) -> subprocess.CompletedProcess[str]:
        """Log in to FireEdge as the user, then request a path of its API."""
        login = json.dumps(dict(zip(("user", "token"), USER_LOGIN.split(":"), strict=True)))
        curl = f"{CURL} --cookie /run/cookies --cookie-jar /run/cookies"
        return self.cloud.lab.run(
            self.node,
            f"rm -f /run/cookies; {curl} --json {shlex.quote(login)} {VIP_URL}/fireedge/api/auth/"
            f" >&2 && {curl} {VIP_URL}/fireedge/api/{path}",
        )

    def vm_from_fireedge(self, vm_id: int) -> Any:
        """Log in to FireEdge as the user and read a VM; both requests pass through the guard."""
        attempts = []

        def has_succeeded() -> bool:
            attempts.append(self._fireedge_get(f"vm/info/{vm_id}"))
            return attempts[-1].returncode == 0

        try:
            until("FireEdge lets the user in", has_succeeded, TIMEOUT_S, pause_s=15)
        except AssertionError as error:
            raise AssertionError(f"{error}: {attempts[-1]}") from None
        return json.loads(attempts[-1].stdout)["data"]["VM"]

    def create_objects(self, name: str) -> None:
        """As the user, create an image, a template that uses it, and a VM that is not deployed.

        All three get this name, which is also written into the image's file.
        """
        image_template = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1"
        object_id = self.call(USER_LOGIN, "one.image.allocate", image_template, 1)

        def image_field(key: str) -> str:
            return ElementTree.fromstring(
                self.call(USER_LOGIN, "one.image.info", object_id)
            ).findtext(key, "")

        until("the image is ready", lambda: image_field("STATE") == "1", TIMEOUT_S, pause_s=3)
        write_command = f"printf {name} | dd of={image_field('SOURCE')} conv=notrunc,fsync"
        self.cloud.output_of(self.cloud.active_and_standby()[0], write_command)
        template = f"NAME={name}\nCPU=1\nMEMORY=64\nDISK=[IMAGE_ID={object_id}]"
        object_id = self.call(USER_LOGIN, "one.template.allocate", template)
        self.call(USER_LOGIN, "one.template.instantiate", object_id, name, True, "", False)

    def assert_has_objects(self, *names: str) -> None:
        """Assert that the user can log in, and owns exactly the objects with these names.

        This goes through FireEdge, OneFlow and XML-RPC. Each image's file must contain its name,
        the API guard must run, and the standby must not run OpenNebula's hook manager.
        """
        assert self.vm_from_fireedge(0)["UNAME"] == USER_LOGIN.partition(":")[0]
        self.cloud.output_of(self.node, f"{CURL} --user {USER_LOGIN} {VIP_URL}/oneflow/service")
        pools = {
            method: ElementTree.fromstring(self.call(USER_LOGIN, method, *arguments))
            for method, arguments in USER_POOL_CALLS.items()
        }
        for pool in pools.values():
            assert sorted(element.findtext("NAME", "") for element in pool) == sorted(names)
        active, standby = self.cloud.active_and_standby()
        assert not self.cloud.output_of(standby, "pgrep -f 'onehem-serve[r]' || true")
        for image in pools["one.imagepool.info"]:
            content = self.cloud.output_of(active, f"tr -d '\\0' <{image.findtext('SOURCE')}")
            assert content == image.findtext("NAME")
        assert self.cloud.output_of(active, "systemctl is-active b2ct-guard.service") == "active"


def fresh_lab(folder: Path) -> Lab:
    """Create and boot a lab whose nodes are freshly installed."""
    lab = real.new_lab(folder / "site", folder / "lab")
    lab.start_supervisor(end_with_caller="B2CT_TEST_KEEP" not in os.environ)
    lab_nodes.boot(lab)
    for node in NODES:
        lab_nodes.prepare(lab, node)
    return lab


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HaCloud]:
    """Return the lab with the HA pair, reusing the lab in B2CT_TEST_KEEP if it exists."""
    keep_dir = os.environ.get("B2CT_TEST_KEEP")
    folder = Path(keep_dir).absolute() if keep_dir else tmp_path_factory.mktemp("pair")
    shutil.copytree(SITES / "ha2one", folder / "site", dirs_exist_ok=True)
    site_file = folder / "site/site.yml"
    site_file.write_text(site_file.read_text().replace("\nha:\n", f"\nha:\n  engine: {ENGINE}\n"))
    real.allow_slow_starts(folder / "site")
    with ExitStack() as stack:
        stack.enter_context(with_vault(folder / "site", folder, VAULT))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        packages = stack.enter_context(real.repository(folder))
        ha_cloud = HaCloud(folder, Lab.at(folder / "lab") or fresh_lab(folder))
        if not keep_dir:
            stack.callback(lambda: ha_cloud.lab.down())  # noqa: PLW0108 - a test replaces the lab
        real.add_repositories(ha_cloud.site, folder / "backups", *packages)
        yield ha_cloud


def test_deploy_starts_opennebula_on_the_active_node(cloud: HaCloud) -> None:
    cloud.b2ct("deploy")
    active, _ = cloud.active_and_standby()
    assert "OpenNebula 7.4." in cloud.output_of(active, "oned --version")


def test_user_creates_image_template_and_vm_through_the_vip(cloud: HaCloud) -> None:
    client = VipClient(cloud, cloud.active_and_standby()[1])
    client.call(ADMIN_LOGIN, "one.user.allocate", *USER_LOGIN.split(":"), "core", [])
    client.create_objects("first")
    client.assert_has_objects("first")


def test_verify_passes_after_the_first_backup(cloud: HaCloud) -> None:
    cloud.b2ct("backup", "--init")
    cloud.b2ct("verify")


def test_hung_active_node_is_fenced_and_peer_serves_user_objects(cloud: HaCloud) -> None:
    active, standby = cloud.active_and_standby()
    qemu_process = cloud.lab.process(active)
    assert qemu_process is not None
    cloud.lab.freeze(active)
    until("the other node has cut its power", lambda: not qemu_process.alive, TIMEOUT_S)
    cloud.wait_healthy()
    assert cloud.active_and_standby() == (standby, active)
    client = VipClient(cloud, active)
    client.assert_has_objects("first")
    client.create_objects("after-the-failover")


def test_power_loss_of_active_node_fails_over_with_all_objects(cloud: HaCloud) -> None:
    active, standby = cloud.active_and_standby()
    cloud.lab.power(active, "off")
    cloud.wait_healthy()
    assert cloud.active_and_standby() == (standby, active)
    VipClient(cloud, active).assert_has_objects("first", "after-the-failover")


def test_update_reboots_both_nodes_without_fencing(cloud: HaCloud) -> None:
    """``offer`` is a dummy package with an update. Fencing would replace a node's QEMU process."""
    for node in NODES:
        offer_update(cloud.lab, node, alone=False)
    old_boot_ids = {cloud.output_of(node, READ_BOOT_ID) for node in NODES}
    processes = [cloud.lab.process(node) for node in NODES]
    cloud.b2ct("update", "--timeout", "30")
    for node in NODES:
        assert cloud.output_of(node, "dpkg-query -W -f '${Version}' offer") == "2"
        assert cloud.output_of(node, READ_BOOT_ID) not in old_boot_ids
    assert all(process and process.alive for process in processes), "no node was fenced"
    VipClient(cloud, cloud.active_and_standby()[1]).assert_has_objects(
        "first", "after-the-failover"
    )


def test_one_node_starts_alone_after_a_shutdown(cloud: HaCloud) -> None:
    """``startup --is-off`` fences the peer, which powers it on, but must not start its cluster."""
    dead, survivor = cloud.active_and_standby()
    cloud.b2ct("shutdown", "--consent")
    until("both are off", lambda: not any(map(cloud.lab.process, NODES)), TIMEOUT_S)
    cloud.lab.power(survivor, "on")
    cloud.b2ct("startup", "--is-off", dead, "--consent")
    assert cloud.lab.process(dead), "fencing has switched it on"
    assert not cloud.succeeds(dead, f"systemctl is-active {ENGINE}")
    assert cloud.active_and_standby() == (survivor, dead)
    VipClient(cloud, survivor).assert_has_objects("first", "after-the-failover")


def test_startup_rejoins_the_peer_without_a_failover(cloud: HaCloud) -> None:
    roles_before = cloud.active_and_standby()
    cloud.b2ct("startup")
    cloud.wait_healthy()
    assert cloud.active_and_standby() == roles_before


def test_backup_includes_the_user_vms_and_images(cloud: HaCloud) -> None:
    cloud.b2ct("backup")
    assert "machines: 2, images: 2" in cloud.b2ct("backup list")


def test_both_nodes_are_replaced_by_fresh_installations(cloud: HaCloud) -> None:
    """This only prepares the restore tests that follow."""
    site_text = (cloud.site / "site.yml").read_text()
    cloud.lab.down()
    cloud.lab = fresh_lab(cloud.folder)
    (cloud.site / "site.yml").write_text(site_text)


def test_failover_during_killed_restore_starts_oned_on_no_node(cloud: HaCloud) -> None:
    """The HA services fail over while the restore installs OpenNebula, and it is then killed.

    OpenNebula is installed but not yet configured or restored, so neither node may start it.
    """
    argv = [Path(sys.executable).with_name("b2ct"), "restore", cloud.site]
    environment = os.environ | {"ANSIBLE_TIMEOUT": ANSIBLE_ENV["ANSIBLE_TIMEOUT"]}
    has_volume = "mountpoint /var/lib/one"
    with subprocess.Popen(argv, env=environment, start_new_session=True) as restore:

        def is_installing() -> bool:
            assert restore.poll() is None
            return cloud.succeeds(NODES[0], "test -e /var/lib/b2ct/unconfigured-opennebula")

        def has_installed() -> bool:
            has_files = (cloud.succeeds(node, "test -e /etc/one/oned.conf") for node in NODES)
            return restore.poll() is not None or all(has_files)

        try:
            until("the installation begins", is_installing, 6 * TIMEOUT_S, pause_s=15)
            standby, active = sorted(NODES, key=lambda node: cloud.succeeds(node, has_volume))
            cloud.output_of(active, FAILOVER_COMMANDS[ENGINE])
            until("the volume has moved", lambda: cloud.succeeds(standby, has_volume), TIMEOUT_S)
            until("the installation ends", has_installed, TIMEOUT_S, pause_s=5)
        finally:
            if restore.poll() is None:
                os.killpg(restore.pid, signal.SIGKILL)
    assert not any(cloud.succeeds(node, "pgrep -x oned") for node in NODES)


def test_repeated_restore_brings_back_the_user_objects(cloud: HaCloud) -> None:
    """Run the restore again, after the previous test has killed it halfway."""
    cloud.b2ct("restore")
    client = VipClient(cloud, cloud.active_and_standby()[1])
    client.assert_has_objects("first", "after-the-failover")
    client.create_objects("after-the-restore")


def test_standby_can_take_over_after_the_restore(cloud: HaCloud) -> None:
    active, standby = cloud.active_and_standby()
    cloud.b2ct("ha switch")
    assert cloud.active_and_standby() == (standby, active)
    VipClient(cloud, active).assert_has_objects("first", "after-the-failover", "after-the-restore")
    cloud.b2ct("backup")
    cloud.b2ct("verify")
