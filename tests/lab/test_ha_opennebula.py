"""The failover pair with the real OpenNebula: it fails over, is updated, and is restored.

The tests build on each other and run in their order. They need the packages that
tests/opennebula/README.md describes. With B2CT_TEST_KEEP=FOLDER the lab stays in that folder, and
the next run goes on with it. B2CT_TEST_ENGINE=pacemaker replaces Heartbeat.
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
from tests.lab.cloud import nodes as machines
from tests.lab.maintenance import offer_update
from tests.lab.pairs import PATIENCE_S
from tests.lab.runs import ANSIBLE, BOOT_ID, SITES, b2ct, told, until, with_vault
from tests.opennebula import which

pytestmark = [
    pytest.mark.lab,
    pytest.mark.xdist_group("lab-ha-opennebula"),
    pytest.mark.skipif(not which.is_real(), reason=f"{which.VARIABLE} is not set"),
]

ENGINE = os.environ.get("B2CT_TEST_ENGINE") or "heartbeat"
#: Moves the services away from a node, without the lock that `b2ct ha switch` takes.
MOVE = {
    "heartbeat": "/usr/share/heartbeat/hb_standby all",
    "pacemaker": f"crm_resource -r {RESOURCE_GROUP} --move && crm_resource --wait"
    f" && crm_resource -r {RESOURCE_GROUP} --clear",
}
NODES = ("control1", "control2")
FRONT = "https://10.77.0.5"
ADMIN = "oneadmin:of-the-admin-123"
USER = "grace:of-the-user-1234"
VAULT = f"""\
vault_opennebula_db_password: of-the-database-12
vault_oneadmin_password: {ADMIN.partition(":")[2]}
vault_backup_password: of-the-backups-12345
"""
CURL = "curl --silent --show-error --fail-with-body --max-time 120 --cacert /etc/b2ct/tls/ca.pem"
#: The user's objects: their method of XML-RPC, and its arguments.
POOLS = {
    "one.imagepool.info": (-3, -1, -1),
    "one.templatepool.info": (-3, -1, -1),
    "one.vmpool.info": (-3, -1, -1, -1),
}


@dataclass
class Cloud:
    """The site in its lab."""

    folder: Path
    lab: Lab

    @property
    def site(self) -> Path:
        return self.lab.folder / INVENTORY_FOLDER

    def b2ct(self, command: str, *words: str) -> str:
        begun = time.monotonic()
        done = b2ct(*command.split(), str(self.site), *words)
        told(f"{command}: {time.monotonic() - begun:.0f} s\n{done.stdout}{done.stderr}")
        if done.returncode:
            pytest.fail(f"b2ct {command} has failed")
        return done.stdout

    def said(self, node: str, command: str, stdin: str | None = None) -> str:
        done = self.lab.run(node, command, stdin=stdin, limit_s=600)
        assert done.returncode == 0, f"{node}: {command}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def succeeds(self, node: str, command: str) -> bool:
        return self.lab.run(node, command, limit_s=600).returncode == 0

    def roles(self) -> tuple[str, str]:
        """Return the node on which oned runs, and the other one."""
        (active,) = (node for node in NODES if self.said(node, "pgrep -x oned || true"))
        return active, NODES[active == NODES[0]]

    def wait_whole(self) -> None:
        until("the pair is whole", self._is_whole, 2 * PATIENCE_S, pause_s=15)

    def _is_whole(self) -> bool:
        return b2ct("ha", "status", str(self.site)).returncode == 0


@dataclass(frozen=True)
class Client:
    """Calls the service address from a node, as users do."""

    cloud: Cloud
    node: str

    def call(self, login: str, method: str, *arguments: Any) -> Any:
        body = xmlrpc.client.dumps((login, *arguments), method)
        post = f"{CURL} --header 'Content-Type: text/xml' --data-binary @- {FRONT}/RPC2"
        ((answer,), _) = xmlrpc.client.loads(self.cloud.said(self.node, post, body))
        assert isinstance(answer, list) and answer[0], answer
        return answer[1]

    def _in_fireedge(self, path: str) -> subprocess.CompletedProcess[str]:
        login = json.dumps(dict(zip(("user", "token"), USER.split(":"), strict=True)))
        curl = f"{CURL} --cookie /run/cookies --cookie-jar /run/cookies"
        return self.cloud.lab.run(
            self.node,
            f"rm -f /run/cookies; {curl} --json {shlex.quote(login)} {FRONT}/fireedge/api/auth/ >&2"
            f" && {curl} {FRONT}/fireedge/api/{path}",
        )

    def machine_in_fireedge(self, number: int) -> Any:
        """Log in as the user, and read a machine. FireEdge does both through the guard."""
        answers = []

        def is_answered() -> bool:
            answers.append(self._in_fireedge(f"vm/info/{number}"))
            return answers[-1].returncode == 0

        try:
            until("FireEdge lets the user in", is_answered, PATIENCE_S, pause_s=15)
        except AssertionError as error:
            raise AssertionError(f"{error}: {answers[-1]}") from None
        return json.loads(answers[-1].stdout)["data"]["VM"]

    def make(self, name: str) -> None:
        """Let the user make an image, a template with it, and a machine, which waits for a host."""
        image = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1"
        number = self.call(USER, "one.image.allocate", image, 1)

        def shown(key: str) -> str:
            return ElementTree.fromstring(self.call(USER, "one.image.info", number)).findtext(
                key, ""
            )

        until("the image is ready", lambda: shown("STATE") == "1", PATIENCE_S, pause_s=3)
        write = f"printf {name} | dd of={shown('SOURCE')} conv=notrunc,fsync"
        self.cloud.said(self.cloud.roles()[0], write)
        template = f"NAME={name}\nCPU=1\nMEMORY=64\nDISK=[IMAGE_ID={number}]"
        number = self.call(USER, "one.template.allocate", template)
        self.call(USER, "one.template.instantiate", number, name, True, "", False)

    def finds(self, *names: str) -> None:
        """Assert that the user logs in, and has just the objects of these names."""
        assert self.machine_in_fireedge(0)["UNAME"] == USER.partition(":")[0]
        self.cloud.said(self.node, f"{CURL} --user {USER} {FRONT}/oneflow/service")
        pools = {
            method: ElementTree.fromstring(self.call(USER, method, *arguments))
            for method, arguments in POOLS.items()
        }
        for pool in pools.values():
            assert sorted(one.findtext("NAME", "") for one in pool) == sorted(names)
        active, standby = self.cloud.roles()
        assert not self.cloud.said(standby, "pgrep -f 'onehem-serve[r]' || true")
        for image in pools["one.imagepool.info"]:
            content = self.cloud.said(active, f"tr -d '\\0' <{image.findtext('SOURCE')}")
            assert content == image.findtext("NAME")
        assert self.cloud.said(active, "systemctl is-active b2ct-guard.service") == "active"


def installed(folder: Path) -> Lab:
    """Return a lab whose machines run, and are as after their installation."""
    lab = real.new_lab(folder / "site", folder / "lab")
    lab.start_supervisor(end_with_caller="B2CT_TEST_KEEP" not in os.environ)
    machines.boot(lab)
    for node in NODES:
        machines.prepare(lab, node)
    return lab


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    kept = os.environ.get("B2CT_TEST_KEEP")
    folder = Path(kept).absolute() if kept else tmp_path_factory.mktemp("pair")
    shutil.copytree(SITES / "ha2one", folder / "site", dirs_exist_ok=True)
    site_file = folder / "site/site.yml"
    site_file.write_text(site_file.read_text().replace("\nha:\n", f"\nha:\n  engine: {ENGINE}\n"))
    real.allow_slow_starts(folder / "site")
    with ExitStack() as stack:
        stack.enter_context(with_vault(folder / "site", folder, VAULT))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        packages = stack.enter_context(real.repository(folder))
        found = Cloud(folder, Lab.at(folder / "lab") or installed(folder))
        if not kept:
            stack.callback(lambda: found.lab.down())  # noqa: PLW0108 - a test replaces the lab
        real.add_repositories(found.site, folder / "backups", *packages)
        yield found


def test_it_is_deployed(cloud: Cloud) -> None:
    cloud.b2ct("deploy")
    active, _ = cloud.roles()
    assert "OpenNebula 7.4." in cloud.said(active, "oned --version")


def test_a_user_makes_objects(cloud: Cloud) -> None:
    client = Client(cloud, cloud.roles()[1])
    client.call(ADMIN, "one.user.allocate", *USER.split(":"), "core", [])
    client.make("first")
    client.finds("first")


def test_it_is_accepted(cloud: Cloud) -> None:
    cloud.b2ct("backup", "--init")
    cloud.b2ct("verify")


def test_the_active_node_hangs_and_is_fenced(cloud: Cloud) -> None:
    active, standby = cloud.roles()
    hanging = cloud.lab.process(active)
    assert hanging is not None
    cloud.lab.freeze(active)
    until("the other node has cut its power", lambda: not hanging.alive, PATIENCE_S)
    cloud.wait_whole()
    assert cloud.roles() == (standby, active)
    client = Client(cloud, active)
    client.finds("first")
    client.make("after-the-failover")


def test_the_active_node_loses_its_power(cloud: Cloud) -> None:
    active, standby = cloud.roles()
    cloud.lab.power(active, "off")
    cloud.wait_whole()
    assert cloud.roles() == (standby, active)
    Client(cloud, active).finds("first", "after-the-failover")


def test_both_nodes_are_updated(cloud: Cloud) -> None:
    for node in NODES:
        offer_update(cloud.lab, node, alone=False)
    boots = {cloud.said(node, BOOT_ID) for node in NODES}
    processes = [cloud.lab.process(node) for node in NODES]
    cloud.b2ct("update", "--timeout", "30")
    for node in NODES:
        assert cloud.said(node, "dpkg-query -W -f '${Version}' offer") == "2"
        assert cloud.said(node, BOOT_ID) not in boots
    assert all(process and process.alive for process in processes), "no node was fenced"
    Client(cloud, cloud.roles()[1]).finds("first", "after-the-failover")


def test_one_node_starts_alone_after_a_shutdown(cloud: Cloud) -> None:
    dead, survivor = cloud.roles()
    cloud.b2ct("shutdown", "--consent")
    until("both are off", lambda: not any(map(cloud.lab.process, NODES)), PATIENCE_S)
    cloud.lab.power(survivor, "on")
    cloud.b2ct("startup", "--is-off", dead, "--consent")
    assert cloud.lab.process(dead), "fencing has switched it on"
    assert not cloud.succeeds(dead, f"systemctl is-active {ENGINE}")
    assert cloud.roles() == (survivor, dead)
    Client(cloud, survivor).finds("first", "after-the-failover")


def test_its_peer_returns(cloud: Cloud) -> None:
    before = cloud.roles()
    cloud.b2ct("startup")
    cloud.wait_whole()
    assert cloud.roles() == before


def test_it_is_backed_up(cloud: Cloud) -> None:
    cloud.b2ct("backup")
    assert "machines: 2, images: 2" in cloud.b2ct("backups")


def test_both_nodes_are_lost_and_installed_again(cloud: Cloud) -> None:
    site = (cloud.site / "site.yml").read_text()
    cloud.lab.down()
    cloud.lab = installed(cloud.folder)
    (cloud.site / "site.yml").write_text(site)


def test_a_restore_meets_a_failover_and_is_killed(cloud: Cloud) -> None:
    """The services move while OpenNebula's packages are installed."""
    argv = [Path(sys.executable).with_name("b2ct"), "restore", cloud.site]
    environment = os.environ | {"ANSIBLE_TIMEOUT": ANSIBLE["ANSIBLE_TIMEOUT"]}
    has_volume = "mountpoint /var/lib/one"
    with subprocess.Popen(argv, env=environment, start_new_session=True) as restore:

        def is_installing() -> bool:
            assert restore.poll() is None
            return cloud.succeeds(NODES[0], "test -e /var/lib/b2ct/unconfigured-opennebula")

        def has_installed() -> bool:
            has_files = (cloud.succeeds(node, "test -e /etc/one/oned.conf") for node in NODES)
            return restore.poll() is not None or all(has_files)

        try:
            until("the installation begins", is_installing, 6 * PATIENCE_S, pause_s=15)
            standby, active = sorted(NODES, key=lambda node: cloud.succeeds(node, has_volume))
            cloud.said(active, MOVE[ENGINE])
            until("the volume has moved", lambda: cloud.succeeds(standby, has_volume), PATIENCE_S)
            until("the installation ends", has_installed, PATIENCE_S, pause_s=5)
        finally:
            if restore.poll() is None:
                os.killpg(restore.pid, signal.SIGKILL)
    assert not any(cloud.succeeds(node, "pgrep -x oned") for node in NODES)


def test_it_is_restored(cloud: Cloud) -> None:
    cloud.b2ct("restore")
    client = Client(cloud, cloud.roles()[1])
    client.finds("first", "after-the-failover")
    client.make("after-the-restore")


def test_the_other_node_was_restored_too(cloud: Cloud) -> None:
    active, standby = cloud.roles()
    cloud.b2ct("ha switch")
    assert cloud.roles() == (standby, active)
    Client(cloud, active).finds("first", "after-the-failover", "after-the-restore")
    cloud.b2ct("backup")
    cloud.b2ct("verify")
