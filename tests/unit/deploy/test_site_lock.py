"""Test the site lock on the nodes, with real SSH servers on loopback and several admins."""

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
from b2ct.system.process import _process_tree, _with_descendants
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

NODE_NAMES = ("control1", "node1", "node2", "node3")
LOCK_NODES = NODE_NAMES[:3]
SITE = BASE + "".join(
    f"  node{n}:\n    roles: [hypervisor]\n    hardware: box\n    serial: SN1{n}\n"
    f"    macs: {{eno1: '52:54:00:20:0{n}:11', ens1f0: '52:54:00:20:0{n}:12',"
    f" ens1f1: '52:54:00:20:0{n}:13'}}\n    addresses: {{service: 10.20.0.2{n}}}\n"
    for n in (2, 3)
)
SSH_OPTIONS = ("-F", "none", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null")
#: Each node has its own working folder, which holds its lock file.
SSHD_CONFIG = """
ListenAddress 127.0.0.1:{port}
HostKey {folder}/key
AuthorizedKeysFile {folder}/key.pub
PidFile none
StrictModes no
UsePAM no
SetEnv HOME={folder}
ForceCommand cd {folder}/{name} && PATH={folder}/bin:$PATH && eval "$SSH_ORIGINAL_COMMAND"
"""
#: Simulates an admin: one input line takes the lock, the next releases it. Each outcome is printed.
ADMIN_SCRIPT = """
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


def descendants(pid):
    tree = _process_tree()
    return _with_descendants(tree[pid], tree)


class AdminProcess:
    """A running :data:`ADMIN_SCRIPT`, which takes and releases the lock on request."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        assert self.answer() == "ready"

    def toggle_lock(self) -> AdminProcess:
        """Tell the process to take the lock, or to release it if it holds it."""
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return self

    def answer(self) -> str:
        return self.process.stdout.readline().strip()

    def signal_all(self, signum: signal.Signals) -> None:
        """Signal the process and its descendants, as if the laptop were suspended or off."""
        for pid in [*(child.pid for child in descendants(self.process.pid)), self.process.pid]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signum)


class SshNodes:
    """The nodes of the site, each simulated by an SSH server."""

    def __init__(self, sshd: Path, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        self._sshd = sshd
        self._stack = stack
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        self.ports = {}
        with contextlib.ExitStack() as probes:
            for name in NODE_NAMES:
                probe = probes.enter_context(socket.create_server(("127.0.0.1", 0)))
                self.ports[name] = probe.getsockname()[1]
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / "key")]
        subprocess.run(keygen, check=True)
        (folder / "passwd").write_text(passwd_with_sshd_user())
        self.site: Site = load_site(self.site_copy("here"))
        stack.callback(lambda: [self.power_off(name) for name in list(self._servers)])
        for name in NODE_NAMES:
            self.power_on(name)

    def power_on(self, name: str) -> None:
        """Start the node's SSH server in an empty folder, and wait until it listens."""
        (self.folder / name).mkdir()
        file = self.folder / f"{name}.conf"
        log = self.folder / f"{name}.log"
        file.write_text(SSHD_CONFIG.format(port=self.ports[name], folder=self.folder, name=name))
        with log.open("w") as stream:
            argv = sshd_command(self._sshd, file)
            self._servers[name] = subprocess.Popen(argv, stderr=stream)
        until(f"{name} listens", lambda: "Server listening" in log.read_text())

    def power_off(self, name: str) -> None:
        """Kill the node's SSH server and sessions, and drop its lock, as a reboot would."""
        server = self._servers.pop(name)
        self.cut_sessions(server)
        server.kill()
        server.wait()
        shutil.rmtree(self.folder / name)

    def cut_sessions(self, *servers: subprocess.Popen[bytes]) -> None:
        """Kill the SSH sessions of the given servers; by default, of all servers."""
        for server in servers or self._servers.values():
            for session in list(descendants(server.pid)):
                session.send_signal(signal.SIGKILL)

    def connection(self, name: str) -> Connection:
        key = str(self.folder / "key")
        return Connection(
            "127.0.0.1", False, USER, self.ports[name], key, SSH_OPTIONS, become=False
        )

    def site_copy(self, admin: str) -> Path:
        """Write this admin's own copy of the site, and return its folder."""
        folder = self.folder / admin
        (folder / "host_vars").mkdir(parents=True, exist_ok=True)
        (folder / "site.yml").write_text(SITE)
        connections = {name: vars(self.connection(name)) for name in NODE_NAMES}
        (folder / "connections").write_text(json.dumps(connections))
        for name in NODE_NAMES:
            variables = {
                **{"ansible_host": "127.0.0.1", "ansible_port": self.ports[name]},
                **{"ansible_user": USER, "ansible_become": False},
                "ansible_ssh_private_key_file": str(self.folder / "key"),
                "ansible_ssh_args": " ".join(SSH_OPTIONS),
            }
            (folder / "host_vars" / f"{name}.yml").write_text(yaml.safe_dump(variables))
        return folder

    def admin(self, name: str, lease_s: int = 600) -> AdminProcess:
        """Start an admin's process with its own copy of the site; it has no lock yet."""
        argv = [sys.executable, "-c", ADMIN_SCRIPT, str(self.site_copy(name)), str(lease_s)]
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return AdminProcess(process)

    def start_lock_holder(self, name: str, lease_s: int = 600) -> AdminProcess:
        """Start an admin's process, and return it once it holds the lock."""
        admin = self.admin(name, lease_s)
        assert admin.toggle_lock().answer() == "held"
        return admin

    def hold(
        self, admin: str, connection: Callable[[str], Connection] | None = None
    ) -> contextlib.AbstractContextManager[str]:
        """Return a context manager that holds the lock in this process, as this admin."""
        return site_lock.hold(self.site, connection or self.connection, self.site_copy(admin))

    def try_lock(self, admin: str) -> str:
        """Take the lock and release it; return the refusal message, or "" on success."""
        try:
            with self.hold(admin) as lock_problem:
                assert lock_problem == ""
        except B2ctError as error:
            return error.message
        return ""

    def have_lock(self, *names: str) -> bool:
        """Return whether all these nodes hold a lock in the state ``running``."""
        files = [self.folder / name / "lock" for name in names]
        return all(file.exists() and " running " in file.read_text() for file in files)


@pytest.fixture(scope="module")
def sshd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


@pytest.fixture
def nodes(sshd: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SshNodes]:
    monkeypatch.setenv("B2CT_LOCK_FILE", "lock")
    with contextlib.ExitStack() as stack:
        yield SshNodes(sshd, tmp_path, stack)


def test_other_admin_cannot_deploy_but_plan_and_verify_note_the_run(
    stages: Path, nodes: SshNodes
) -> None:
    """ada holds the lock. The messages to bob name her process and its command line."""
    ada = nodes.start_lock_holder("ada")
    args = [str(nodes.site_copy("bob")), "--vault-password-file", PASSWORD]
    holder_text = (
        f"(process {ada.process.pid} on {socket.gethostname()}: -c {nodes.folder}/ada 600)"
    )
    refused = CliRunner().invoke(main, ["deploy", *args, "--stage", "cache", "node3"])
    assert refused.exit_code == 2, refused.output
    assert f"{REFUSED}{os.environ.get('SUDO_USER', USER)} since 20" in refused.stderr
    assert holder_text in refused.stderr
    for command in (["plan", "--full", "--stage", "cache"], ["verify", "--only", "squid"]):
        result = CliRunner().invoke(main, [*command, *args])
        assert "note: another run is changing the nodes: " in result.stderr
        assert holder_text in result.stderr
    assert ada.toggle_lock().answer() == "released"
    assert site_lock.holder(nodes.site, nodes.connection) is None
    assert nodes.try_lock("bob") == ""


@pytest.mark.parametrize(
    "dead", [(), ("control1",), LOCK_NODES], ids=["none", "control", "keepers"]
)
def test_two_simultaneous_admins_never_both_get_the_lock(nodes: SshNodes, dead: tuple[str]) -> None:
    """The ``dead`` nodes are off: none, the control node, or all three that usually store it."""
    for name in dead:
        nodes.power_off(name)
    admins = [nodes.admin("ada"), nodes.admin("bob")]
    for _ in range(4):
        for admin in admins:
            admin.toggle_lock()
        answers = [admin.answer() for admin in admins]
        assert answers != ["held", "held"]
        for admin, answer in zip(admins, answers, strict=True):
            assert (
                admin.toggle_lock().answer() == "released"
                if answer == "held"
                else REFUSED in answer
            )
    assert nodes.try_lock("carl") == ""


def test_a_run_that_was_killed_releases_the_lock(nodes: SshNodes) -> None:
    ada = nodes.start_lock_holder("ada")
    (lock_agent,) = _process_tree()[ada.process.pid]
    ada.process.kill()
    until("its keeper has ended", lambda: not lock_agent.alive)
    assert nodes.try_lock("bob") == ""


def test_after_laptop_crash_only_same_admin_can_retake_lock_at_once(nodes: SshNodes) -> None:
    """ada's processes are frozen before they are killed, so that none can release the lock."""
    ada = nodes.start_lock_holder("ada")
    ada.signal_all(signal.SIGSTOP)
    ada.signal_all(signal.SIGKILL)
    assert REFUSED in nodes.try_lock("bob")
    assert nodes.try_lock("ada") == ""


def test_a_suspended_laptop_loses_the_lock_and_its_run_stops(nodes: SshNodes) -> None:
    """SIGSTOP plays the suspend, during which ada's lease of 4 s expires."""
    ada = nodes.start_lock_holder("ada", lease_s=4)
    ada.signal_all(signal.SIGSTOP)
    try:
        until("the lock has expired", lambda: not nodes.try_lock("bob"), pause_s=1)
    finally:
        ada.signal_all(signal.SIGCONT)
    assert ada.answer().startswith(LOST)


def test_disconnected_run_stops_if_another_run_took_lock_meanwhile(nodes: SshNodes) -> None:
    """While ada's lock agent is frozen, the nodes reboot, and bob takes and releases the lock.

    So ada must notice the loss although bob's run has already ended, and her workstation's clock
    shows no gap.
    """
    ada = nodes.start_lock_holder("ada")
    (lock_agent,) = _process_tree()[ada.process.pid]
    lock_agent.send_signal(signal.SIGSTOP)
    try:
        for name in LOCK_NODES:
            nodes.power_off(name)
            nodes.power_on(name)
        assert nodes.try_lock("bob") == ""
    finally:
        lock_agent.send_signal(signal.SIGCONT)
    answer = ada.answer()
    assert answer.startswith(f"{LOST}another run has taken it: ")
    assert f"process {os.getpid()} " in answer


def test_run_stops_if_its_lock_agent_is_killed(nodes: SshNodes) -> None:
    """The lock agent is the child process that renews the lock on the nodes."""
    ada = nodes.start_lock_holder("ada")
    _process_tree()[ada.process.pid][0].kill()
    assert ada.answer() == f"{LOST}the program that keeps it was ended"


def test_the_lock_is_renewed_after_ctrl_z_because_ansible_goes_on(nodes: SshNodes) -> None:
    """Only the main process is stopped. The lock file's fourth field, its expiry, must change."""
    ada = nodes.start_lock_holder("ada", lease_s=24)
    file = nodes.folder / "control1/lock"
    ada.process.send_signal(signal.SIGSTOP)
    until("the run has begun", lambda: nodes.have_lock("control1"))
    expiry_times = set()
    until(
        "it is renewed",
        lambda: expiry_times.update(file.read_text().split()[3:4]) or len(expiry_times) > 1,
    )
    assert REFUSED in nodes.try_lock("bob")


def test_the_lock_outlasts_restarts_and_broken_connections(nodes: SshNodes) -> None:
    ada = nodes.start_lock_holder("ada")
    until("all keep it", lambda: nodes.have_lock(*LOCK_NODES))
    nodes.cut_sessions()
    assert REFUSED in nodes.try_lock("bob")
    for name in LOCK_NODES:
        nodes.power_off(name)
        assert REFUSED in nodes.try_lock("bob")
        nodes.power_on(name)
        until(f"{name} keeps it again", lambda name=name: nodes.have_lock(name))
    assert ada.toggle_lock().answer() == "released"
    assert nodes.try_lock("bob") == ""


def test_a_node_that_hangs_is_not_waited_for(nodes: SshNodes) -> None:
    """control1's port accepts connections, but never answers."""
    nodes.power_off("control1")
    started_at = time.monotonic()
    with socket.create_server(("127.0.0.1", nodes.ports["control1"])), nodes.hold("ada"):
        assert REFUSED in nodes.try_lock("bob")
    assert time.monotonic() - started_at < LONG_TIMEOUT_S / 10  # half of the SSH login timeout


def test_hypervisors_hold_lock_if_site_has_no_control_node(nodes: SshNodes) -> None:
    hypervisors = {name: node for name, node in nodes.site.nodes.items() if name != "control1"}
    nodes.site = nodes.site.model_copy(update={"nodes": hypervisors})
    with nodes.hold("ada"):
        until("they keep it", lambda: nodes.have_lock(*hypervisors))
        assert REFUSED in nodes.try_lock("bob")


def test_lock_start_time_ignores_wrong_clock_of_holder(nodes: SshNodes) -> None:
    """The start time that the holder wrote into the lock files is set back by a century."""
    nodes.start_lock_holder("ada")
    until("all keep it", lambda: nodes.have_lock(*LOCK_NODES))
    for name in LOCK_NODES:
        file = nodes.folder / name / "lock"
        file.write_text(file.read_text().replace('"since": "20', '"since": "19'))
    holder = site_lock.holder(nodes.site, nodes.connection)
    assert abs(datetime.now(UTC) - holder.since) < timedelta(seconds=LONG_TIMEOUT_S)


def test_damaged_lock_files_are_overwritten(nodes: SshNodes) -> None:
    for name, text in zip(LOCK_NODES, ("", "\0\0\0", "a b running c d e\n"), strict=True):
        (nodes.folder / name / "lock").write_text(text)
    with nodes.hold("ada"):
        until("all keep it", lambda: nodes.have_lock(*LOCK_NODES))


def test_lock_skips_nodes_that_are_not_reached_over_ssh(nodes: SshNodes) -> None:
    """With no SSH node, ``hold`` yields why there is no lock. A single SSH node is enough."""

    def ssh_only_to(*reachable: str) -> Callable[[str], Connection]:
        def connection(name: str) -> Connection:
            if name not in reachable:
                raise B2ctError("not over ssh")
            return nodes.connection(name)

        return connection

    with nodes.hold("ada", ssh_only_to()) as lock_problem:
        assert lock_problem == "not over ssh"
    with nodes.hold("ada", ssh_only_to("node3")), pytest.raises(B2ctError, match=REFUSED):
        nodes.hold("bob", ssh_only_to("node3")).__enter__()


def test_lock_reports_ssh_error_if_all_nodes_are_unreachable(nodes: SshNodes) -> None:
    for name in NODE_NAMES:
        nodes.power_off(name)
    with nodes.hold("ada") as lock_problem:
        assert lock_problem.startswith("control1: ")
        assert "Connection refused" in lock_problem


@pytest.mark.parametrize("password", ["right", "wrong", "not needed"])
def test_sudo_gets_its_password_once(nodes: SshNodes, password: str) -> None:
    """The fake sudo logs each password that it reads. No node may see a second attempt."""
    sudo = nodes.folder / "bin/sudo"
    sudo.parent.mkdir()
    prompt_loop = 'while read -r word; echo "$word" >>tries; [ "$word" != right ]; do'
    prompt_loop += ' [ -n "$word" ] || exit; echo "Sorry, try again." >&2; done'
    sudo.write_text(
        f'#!/bin/sh\n{"" if password == "not needed" else prompt_loop}\nshift 3; exec "$@"\n'
    )
    sudo.chmod(0o755)

    def connection(name: str) -> Connection:
        return Connection(
            **vars(nodes.connection(name)) | {"become": True, "become_password": password}
        )

    with nodes.hold("ada", connection) as lock_problem:
        assert lock_problem == ("control1: Sorry, try again." if password == "wrong" else "")
    tries = "".join(file.read_text() for file in nodes.folder.glob("*/tries")).split()
    assert set(tries) <= {password}
    assert len(tries) <= len(NODE_NAMES)


def test_both_locks_share_one_ssh_login_and_survive_its_loss(
    nodes: SshNodes, tmp_path: Path
) -> None:
    """Hold the site lock inside a second lock (suffix ``-work``), and reboot control1.

    A lock file's third field is its state. The fourth is its expiry time, which is 0 after the
    release.
    """

    def lock_fields() -> list[list[str]]:
        return [file.read_text().split() for file in (nodes.folder / "control1").glob("lock*")]

    def both_running() -> bool:
        return [fields[2:3] for fields in lock_fields()] == [["running"]] * 2

    with socket_folder() as sockets:
        hold = partial(site_lock.hold, nodes.site, nodes.connection, tmp_path, sockets=sockets)
        with hold("-work"):
            until("it has logged in", lock_fields)
            with hold():
                until("both are taken", both_running)
                assert (nodes.folder / "control1.log").read_text().count("Accepted") == 1
                nodes.power_off("control1")
                nodes.power_on("control1")
                until("both are taken again", both_running)
    assert [fields[3] for fields in lock_fields()] == ["0", "0"]
