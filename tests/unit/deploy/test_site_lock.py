"""The lock on the nodes: real ssh servers on loopback, and admins with a copy of the site each."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy import site_lock
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.remote.connection import Connection, socket_folder
from b2ct.system.process import _children, _descendants
from tests.support.deploy.fixtures import PASSWORD
from tests.support.doubles.ssh_vms import (
    USER,
    find_or_unpack_sshd,
    passwd_with_sshd_user,
    sshd_command,
)
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow

NAMES = ("control1", "node1", "node2", "node3")
KEEPERS = NAMES[:3]
SITE = BASE + "".join(
    f"  node{n}:\n    roles: [hypervisor]\n    hardware: box\n    serial: SN1{n}\n"
    f"    macs: {{eno1: '52:54:00:20:0{n}:11', ens1f0: '52:54:00:20:0{n}:12',"
    f" ens1f1: '52:54:00:20:0{n}:13'}}\n    addresses: {{service: 10.20.0.2{n}}}\n"
    for n in (2, 3)
)
OPTIONS = ("-F", "none", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null")
#: Each node works in a folder of its own, where its lock is.
SERVER = """
ListenAddress 127.0.0.1:{port}
HostKey {folder}/key
AuthorizedKeysFile {folder}/key.pub
PidFile none
StrictModes no
UsePAM no
SetEnv HOME={folder}
ForceCommand cd {folder}/{name} && PATH={folder}/bin:$PATH && eval "$SSH_ORIGINAL_COMMAND"
"""
#: An admin who takes the lock at a line of input, says how that went, and ends at the next line.
ADMIN = """
import json, sys
from pathlib import Path
from b2ct.deploy import site_lock
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.remote.connection import Connection
folder, site_lock.LEASE_S = Path(sys.argv[1]), int(sys.argv[2])
site, known = load_site(folder), json.loads((folder / "connections").read_text())
print("ready", flush=True)
while sys.stdin.readline():
    try:
        with site_lock.hold(site, lambda name: Connection(**known[name]), folder):
            print("held", flush=True)
            sys.stdin.readline()
        print("released", flush=True)
    except B2ctError as error:
        print(error.message, flush=True)
"""
REFUSED = "another run is changing the nodes of this site: "
LOST = "this run was stopped, because it has lost the lock of the site: "


class Admin:
    """A process of :data:`ADMIN`."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        assert self.answer() == "ready"

    def go(self) -> Admin:
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return self

    def answer(self) -> str:
        return self.process.stdout.readline().strip()

    def signal_all(self, number: signal.Signals) -> None:
        """Do to all of its processes what happens to its laptop."""
        for pid in [*(one.pid for one in _descendants(self.process.pid)), self.process.pid]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


class Nodes:
    """The nodes of the site, each an ssh server."""

    def __init__(self, sshd: Path, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        self._sshd = sshd
        self._stack = stack
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        self.ports = {}
        with contextlib.ExitStack() as trials:
            for name in NAMES:
                trial = trials.enter_context(socket.create_server(("127.0.0.1", 0)))
                self.ports[name] = trial.getsockname()[1]
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / "key")]
        subprocess.run(keygen, check=True)
        (folder / "passwd").write_text(passwd_with_sshd_user())
        self.site: Site = load_site(self.copy("here"))
        stack.callback(lambda: [self.power_off(name) for name in list(self._servers)])
        for name in NAMES:
            self.power_on(name)

    def power_on(self, name: str) -> None:
        (self.folder / name).mkdir()
        file = self.folder / f"{name}.conf"
        log = self.folder / f"{name}.log"
        file.write_text(SERVER.format(port=self.ports[name], folder=self.folder, name=name))
        with log.open("w") as stream:
            argv = sshd_command(self._sshd, file)
            self._servers[name] = subprocess.Popen(argv, stderr=stream)
        until(f"{name} listens", lambda: "Server listening" in log.read_text())

    def power_off(self, name: str) -> None:
        """End its server and sessions; its lock was in memory."""
        server = self._servers.pop(name)
        self.cut_sessions(server)
        server.kill()
        server.wait()
        shutil.rmtree(self.folder / name)

    def cut_sessions(self, *servers: subprocess.Popen[bytes]) -> None:
        for server in servers or self._servers.values():
            for one in list(_descendants(server.pid)):
                one.send_signal(signal.SIGKILL)

    def connection(self, name: str) -> Connection:
        key = str(self.folder / "key")
        return Connection("127.0.0.1", False, USER, self.ports[name], key, OPTIONS, become=False)

    def copy(self, admin: str) -> Path:
        """Return an admin's copy of the site."""
        folder = self.folder / admin
        (folder / "host_vars").mkdir(parents=True, exist_ok=True)
        (folder / "site.yml").write_text(SITE)
        known = {name: vars(self.connection(name)) for name in NAMES}
        (folder / "connections").write_text(json.dumps(known))
        for name in NAMES:
            variables = {
                **{"ansible_host": "127.0.0.1", "ansible_port": self.ports[name]},
                **{"ansible_user": USER, "ansible_become": False},
                "ansible_ssh_private_key_file": str(self.folder / "key"),
                "ansible_ssh_args": " ".join(OPTIONS),
            }
            (folder / "host_vars" / f"{name}.yml").write_text(yaml.safe_dump(variables))
        return folder

    def admin(self, name: str, lease_s: int = 600) -> Admin:
        argv = [sys.executable, "-c", ADMIN, str(self.copy(name)), str(lease_s)]
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return Admin(process)

    def holding(self, name: str, lease_s: int = 600) -> Admin:
        admin = self.admin(name, lease_s)
        assert admin.go().answer() == "held"
        return admin

    def hold(
        self, admin: str, connection: Callable[[str], Connection] | None = None
    ) -> contextlib.AbstractContextManager[str]:
        return site_lock.hold(self.site, connection or self.connection, self.copy(admin))

    def refusal(self, admin: str) -> str:
        """Take the lock and release it; return why that was refused, if it was."""
        try:
            with self.hold(admin) as why_not:
                assert why_not == ""
        except B2ctError as error:
            return error.message
        return ""

    def keeps(self, *names: str) -> bool:
        """Whether these nodes have the lock of a run that has begun."""
        files = [self.folder / name / "lock" for name in names]
        return all(file.exists() and " running " in file.read_text() for file in files)


@pytest.fixture(scope="module")
def sshd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


@pytest.fixture
def nodes(sshd: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Nodes]:
    monkeypatch.setenv("B2CT_LOCK_FILE", "lock")
    with contextlib.ExitStack() as stack:
        yield Nodes(sshd, tmp_path, stack)


def test_commands_from_another_copy_are_refused_or_note_the_run(stages: Path, nodes: Nodes) -> None:
    ada = nodes.holding("ada")
    words = [str(nodes.copy("bob")), "--vault-password-file", PASSWORD]
    run = f"(process {ada.process.pid} on {socket.gethostname()}: -c {nodes.folder}/ada 600)"
    refused = CliRunner().invoke(main, ["deploy", *words, "--stage", "cache", "--limit", "node3"])
    assert refused.exit_code == 2, refused.output
    assert f"{REFUSED}{os.environ.get('SUDO_USER', USER)} since 20" in refused.stderr
    assert run in refused.stderr
    for command in (["plan", "--full", "--stage", "cache"], ["verify", "--only", "squid"]):
        noted = CliRunner().invoke(main, [*command, *words])
        assert "note: another run is changing the nodes: " in noted.stderr
        assert run in noted.stderr
    assert ada.go().answer() == "released"
    assert site_lock.holder(nodes.site, nodes.connection) is None
    assert nodes.refusal("bob") == ""


@pytest.mark.parametrize("dead", [(), ("control1",), KEEPERS], ids=["none", "control", "keepers"])
def test_of_two_admins_at_the_same_instant_never_both_run(nodes: Nodes, dead: tuple[str]) -> None:
    for name in dead:
        nodes.power_off(name)
    admins = [nodes.admin("ada"), nodes.admin("bob")]
    for _ in range(4):
        for admin in admins:
            admin.go()
        answers = [admin.answer() for admin in admins]
        assert answers != ["held", "held"]
        for admin, answer in zip(admins, answers, strict=True):
            assert admin.go().answer() == "released" if answer == "held" else REFUSED in answer
    assert nodes.refusal("carl") == ""


def test_a_run_that_was_killed_releases_the_lock(nodes: Nodes) -> None:
    ada = nodes.holding("ada")
    (keeper,) = _children(ada.process.pid)
    ada.process.kill()
    until("its keeper has ended", lambda: not keeper.alive)
    assert nodes.refusal("bob") == ""


def test_after_a_laptop_has_vanished_its_admin_goes_on_at_once(nodes: Nodes) -> None:
    ada = nodes.holding("ada")
    ada.signal_all(signal.SIGSTOP)
    ada.signal_all(signal.SIGKILL)
    assert REFUSED in nodes.refusal("bob")
    assert nodes.refusal("ada") == ""


def test_a_suspended_laptop_loses_the_lock_and_its_run_stops(nodes: Nodes) -> None:
    ada = nodes.holding("ada", lease_s=4)
    ada.signal_all(signal.SIGSTOP)
    try:
        until("the lock has expired", lambda: not nodes.refusal("bob"), pause_s=1)
    finally:
        ada.signal_all(signal.SIGCONT)
    assert ada.answer().startswith(LOST)


def test_a_run_that_was_cut_off_stops_if_another_has_run_since(nodes: Nodes) -> None:
    """The other run has ended again, and the clock of the first one's machine shows no gap."""
    ada = nodes.holding("ada")
    (keeper,) = _children(ada.process.pid)
    keeper.send_signal(signal.SIGSTOP)
    try:
        for name in KEEPERS:
            nodes.power_off(name)
            nodes.power_on(name)
        assert nodes.refusal("bob") == ""
    finally:
        keeper.send_signal(signal.SIGCONT)
    answer = ada.answer()
    assert answer.startswith(f"{LOST}another run has taken it: ")
    assert f"process {os.getpid()} " in answer


def test_a_run_stops_if_nothing_renews_its_lock(nodes: Nodes) -> None:
    ada = nodes.holding("ada")
    _children(ada.process.pid)[0].kill()
    assert ada.answer() == f"{LOST}the program that keeps it was ended"


def test_the_lock_is_renewed_after_ctrl_z_because_ansible_goes_on(nodes: Nodes) -> None:
    ada = nodes.holding("ada", lease_s=24)
    file = nodes.folder / "control1/lock"
    ada.process.send_signal(signal.SIGSTOP)
    until("the run has begun", lambda: nodes.keeps("control1"))
    ends = set()
    until("it is renewed", lambda: ends.update(file.read_text().split()[3:4]) or len(ends) > 1)
    assert REFUSED in nodes.refusal("bob")


def test_the_lock_outlasts_restarts_and_broken_connections(nodes: Nodes) -> None:
    ada = nodes.holding("ada")
    until("all keep it", lambda: nodes.keeps(*KEEPERS))
    nodes.cut_sessions()
    assert REFUSED in nodes.refusal("bob")
    for name in KEEPERS:
        nodes.power_off(name)
        assert REFUSED in nodes.refusal("bob")
        nodes.power_on(name)
        until(f"{name} keeps it again", lambda name=name: nodes.keeps(name))
    assert ada.go().answer() == "released"
    assert nodes.refusal("bob") == ""


def test_a_node_that_hangs_is_not_waited_for(nodes: Nodes) -> None:
    nodes.power_off("control1")
    begun = time.monotonic()
    with socket.create_server(("127.0.0.1", nodes.ports["control1"])), nodes.hold("ada"):
        assert REFUSED in nodes.refusal("bob")
    assert time.monotonic() - begun < LONG_TIMEOUT_S / 10  # half of what a login may take


def test_a_site_without_a_control_node(nodes: Nodes) -> None:
    hypervisors = {name: node for name, node in nodes.site.nodes.items() if name != "control1"}
    nodes.site = nodes.site.model_copy(update={"nodes": hypervisors})
    with nodes.hold("ada"):
        until("they keep it", lambda: nodes.keeps(*hypervisors))
        assert REFUSED in nodes.refusal("bob")


def test_the_clock_of_the_holder_does_not_count(nodes: Nodes) -> None:
    nodes.holding("ada")
    until("all keep it", lambda: nodes.keeps(*KEEPERS))
    for name in KEEPERS:
        file = nodes.folder / name / "lock"
        file.write_text(file.read_text().replace('"since": "20', '"since": "19'))
    holder = site_lock.holder(nodes.site, nodes.connection)
    assert abs(datetime.now(UTC) - holder.since) < timedelta(seconds=LONG_TIMEOUT_S)


def test_a_damaged_lock_is_no_lock(nodes: Nodes) -> None:
    for name, text in zip(KEEPERS, ("", "\0\0\0", "a b running c d e\n"), strict=True):
        (nodes.folder / name / "lock").write_text(text)
    with nodes.hold("ada"):
        until("all keep it", lambda: nodes.keeps(*KEEPERS))


def test_nodes_that_only_ansible_reaches_are_left_out(nodes: Nodes) -> None:
    def only(*reached: str) -> Callable[[str], Connection]:
        def connection(name: str) -> Connection:
            if name not in reached:
                raise B2ctError("not over ssh")
            return nodes.connection(name)

        return connection

    with nodes.hold("ada", only()) as why_not:
        assert why_not == "not over ssh"
    with nodes.hold("ada", only("node3")), pytest.raises(B2ctError, match=REFUSED):
        nodes.hold("bob", only("node3")).__enter__()


def test_a_site_that_does_not_answer_is_named(nodes: Nodes) -> None:
    for name in NAMES:
        nodes.power_off(name)
    with nodes.hold("ada") as why_not:
        assert why_not.startswith("control1: ")
        assert "Connection refused" in why_not


@pytest.mark.parametrize("password", ["right", "wrong", "not needed"])
def test_sudo_gets_its_password_once(nodes: Nodes, password: str) -> None:
    sudo = nodes.folder / "bin/sudo"
    sudo.parent.mkdir()
    asks = 'while read -r word; echo "$word" >>tries; [ "$word" != right ]; do'
    asks += ' [ -n "$word" ] || exit; echo "Sorry, try again." >&2; done'
    sudo.write_text(f'#!/bin/sh\n{"" if password == "not needed" else asks}\nshift 3; exec "$@"\n')
    sudo.chmod(0o755)

    def connection(name: str) -> Connection:
        return Connection(
            **vars(nodes.connection(name)) | {"become": True, "become_password": password}
        )

    with nodes.hold("ada", connection) as why_not:
        assert why_not == ("control1: Sorry, try again." if password == "wrong" else "")
    tries = "".join(file.read_text() for file in nodes.folder.glob("*/tries")).split()
    assert set(tries) <= {password}
    assert len(tries) <= len(NAMES)


def test_both_locks_cost_one_login_and_outlive_its_loss(nodes: Nodes, tmp_path: Path) -> None:
    def locks() -> list[list[str]]:
        return [file.read_text().split() for file in (nodes.folder / "control1").glob("lock*")]

    def both_run() -> bool:
        return [words[2:3] for words in locks()] == [["running"]] * 2

    with socket_folder() as sockets:
        hold = partial(site_lock.hold, nodes.site, nodes.connection, tmp_path, sockets=sockets)
        with hold("-work"):
            until("it has logged in", locks)
            with hold():
                until("both are taken", both_run)
                assert (nodes.folder / "control1.log").read_text().count("Accepted") == 1
                nodes.power_off("control1")
                nodes.power_on("control1")
                until("both are taken again", both_run)
    assert [words[3] for words in locks()] == ["0", "0"]
