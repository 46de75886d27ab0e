"""Logins through the real ssh, sshd and sudo: -u and -K work, and a refusal gets its remedy."""

from __future__ import annotations

import contextlib
import shutil
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.remote.connection import (
    Connection,
    LineProgram,
    NodeBackend,
    NotReachableError,
    SessionBackend,
)
from b2ct.remote.hosts import CommandResult
from b2ct.remote.liveness import Liveness, liveness_of
from tests.support import ordinary
from tests.support.deploy.fixtures import PASSWORD, ROOT
from tests.support.deploy.workstation import SUDO_PASSWORD, Node
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.slow

MANY_KEYS = "\n".join(f"IdentityFile {{folder}}/other{number}" for number in range(7))
JUMP = "Host 127.0.0.1\nProxyJump jump\nHost jump\nHostName 127.0.0.1\nUser bob\n"
GOOD_JUMP = JUMP + 'Port {port}\nIdentityFile "{folder}/site key"'
#: ssh's configuration, the connection's other values, the reason, the remedy, and what that proves.
REFUSALS = {
    "many keys": (MANY_KEYS, {"key": None}, "Too many authentication", "name the site's key", True),
    "refused key": ("", {"key": None}, "Permission denied (publickey)", "-u NAME", True),
    "missing key": ("", {"key": "/no/key"}, "/no/key not accessible", "key that exists", True),
    "unknown host key": (
        "UserKnownHostsFile /dev/null",
        {},
        "Host key verification failed",
        "accept it: ssh -p {port} bob@127.0.0.1",
        True,
    ),
    "changed host key": (
        "UserKnownHostsFile {changed}",
        {},
        "the host key has changed",
        "ssh-keygen -f {changed} -R '[127.0.0.1]:{port}'",
        True,
    ),
    # The resolver refuses this name without asking a server.
    "unknown name": ("", {"address": "no..name"}, "Could not resolve", "ansible_host", False),
    "jump host refuses": (
        JUMP + "Port {port}",
        {},
        "at the jump host: bob@127.0.0.1: Permission denied",
        "ssh to the jump host",
        False,
    ),
    "jump host is down": (
        JUMP + "Port {closed}",
        {},
        "at the jump host: ssh: connect to host",
        "ssh to the jump host",
        False,
    ),
    "behind a jump host": (GOOD_JUMP, {"key": None}, "Permission denied", "-u NAME", True),
    "sudo asks": ("", {"user": "ada"}, "sudo needs a password", "use -K", True),
}


@pytest.fixture
def closed_port() -> Iterator[int]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


@pytest.fixture
def bob(node: Node, tmp_path: Path) -> Connection:
    options = ("-F", str(node.ssh_config(tmp_path / "ssh_config")))
    return Connection("127.0.0.1", user="bob", port=node.port, key=str(node.key), options=options)


def with_password(site: Path, command: str, password: str, *words: str) -> Result:
    arguments = [command, str(site), "--vault-password-file", PASSWORD, "-u", "ada", "-K", *words]
    return CliRunner().invoke(main, arguments, input=f"{password}\n")


@pytest.mark.parametrize("case", REFUSALS)
def test_a_refusal_has_its_reason_and_remedy(
    case: str, node: Node, bob: Connection, closed_port: int, tmp_path: Path
) -> None:
    config, values, reason, remedy, is_alive = REFUSALS[case]
    changed = tmp_path / "changed"
    changed.write_text(f"[127.0.0.1]:{node.port} {(node.folder / 'other0.pub').read_text()}")
    names = {"folder": node.folder, "port": node.port, "closed": closed_port, "changed": changed}
    node.ssh_config(tmp_path / "ssh_config", config.format(**names))
    with pytest.raises(NotReachableError) as refusal:
        NodeBackend(replace(bob, **values), None, LONG_TIMEOUT_S).run("true")
    shown_reason, _, shown_remedy = str(refusal.value).partition("; hint: ")
    assert reason in shown_reason
    assert remedy.format(**names) in shown_remedy
    assert (liveness_of(CommandResult(-1, "", str(refusal.value))) is Liveness.ALIVE) == is_alive


def test_the_named_key_is_offered_alone_also_behind_a_jump_host(
    node: Node, bob: Connection, tmp_path: Path
) -> None:
    node.ssh_config(tmp_path / "ssh_config", GOOD_JUMP.format(folder=node.folder, port=node.port))
    backend = NodeBackend(bob, None, LONG_TIMEOUT_S)
    assert backend.run("id -un; echo $SUDO_USER").stdout.split() == ["root", "bob"]


@pytest.mark.parametrize("line", ["status", "verify", "prune", "deploy", "plan --stage base"])
def test_commands_show_the_reason_and_the_remedy(
    line: str, b2ct, site: Path, stages: Path, node: Node, tmp_path: Path
) -> None:
    shutil.copy(ROOT / "playbooks/precheck.yml", stages)
    node.ssh_config(tmp_path / "ssh_config", MANY_KEYS.format(folder=node.folder))
    (site / "host_vars/node1/no_key.yml").write_text("ansible_private_key_file: ''\n")
    done = b2ct(*line.split(), "-u", "bob")
    assert done.exit_code == 1, done.output
    assert "Too many authentication failures" in done.output
    assert "export ANSIBLE_PRIVATE_KEY_FILE" in done.output
    assert "switch it on" not in done.output
    assert "Disconnected from" not in done.output


@pytest.mark.ansible_release
@pytest.mark.parametrize(("command", "strategy"), [("plan", "linear"), ("deploy", "")])
def test_ansible_gets_the_sudo_password_in_a_locale_that_is_not_installed(
    command: str, strategy: str, site: Path, stages: Path, scratch: Path, monkeypatch
) -> None:
    (stages / "base.yml").write_text("- {hosts: all, become: true, roles: [writer]}\n")
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    monkeypatch.setenv("ANSIBLE_BECOME_ASK_PASS", "true")
    if not strategy:
        monkeypatch.delenv("ANSIBLE_STRATEGY")
    done = with_password(site, command, SUDO_PASSWORD, "--stage", "base")
    assert done.exit_code == 0, done.output
    assert "note:" not in done.output
    assert "2 change" in done.output
    assert (scratch / "node1.conf").exists() == (command == "deploy")


@pytest.mark.parametrize("strategy", ["linear", ""])
def test_ansible_offers_only_the_named_key_and_logs_in_as_the_named_user(
    strategy: str, b2ct, site: Path, stages: Path, node: Node, tmp_path: Path, monkeypatch
) -> None:
    (stages / "base.yml").write_text("- {hosts: all, become: true, roles: [writer]}\n")
    (site / "host_vars/node1/old_name.yml").write_text("ansible_ssh_user: somebody-else\n")
    if not strategy:
        monkeypatch.delenv("ANSIBLE_STRATEGY")
    with ordinary.workstation("") as environment:
        node.ssh_config(tmp_path / "ssh_config", f"IdentityAgent {environment['SSH_AUTH_SOCK']}")
        done = b2ct("plan", "-u", "bob", "--stage", "base")
    assert done.exit_code == 0, done.output
    assert "2 change" in done.output


@pytest.mark.parametrize("command", ["verify", "plan"])
def test_a_wrong_sudo_password_is_named(command: str, site: Path, stages: Path) -> None:
    shutil.copy(ROOT / "playbooks/precheck.yml", stages)
    done = with_password(site, command, "wrong")
    assert done.exit_code == 1, done.output
    assert "use -K with the account's password" in done.output


def test_a_session_does_not_wait_after_a_wrong_password(bob: Connection, tmp_path: Path) -> None:
    backend = SessionBackend(
        replace(bob, user="ada", become_password="wrong"), tmp_path, LONG_TIMEOUT_S
    )
    with pytest.raises(NotReachableError, match="sudo refuses the password"):
        backend.run("true")


@pytest.mark.parametrize("user", ["ada", "bob"])
def test_a_program_does_not_read_the_password(user: str, bob: Connection) -> None:
    backend = NodeBackend(
        replace(bob, user=user, become_password=SUDO_PASSWORD), None, LONG_TIMEOUT_S
    )
    with contextlib.closing(LineProgram(backend, "print(input())")) as program:
        program.write("first line")
        assert program.read(LONG_TIMEOUT_S) == "first line\n"
