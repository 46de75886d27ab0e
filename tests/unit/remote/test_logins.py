"""Tests of logins with the real ssh, sshd and sudo: -u, -K, and the hint for each failure."""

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

MANY_KEYS_CONFIG = "\n".join(f"IdentityFile {{folder}}/other{number}" for number in range(7))
JUMP_CONFIG = "Host 127.0.0.1\nProxyJump jump\nHost jump\nHostName 127.0.0.1\nUser bob\n"
WORKING_JUMP_CONFIG = JUMP_CONFIG + 'Port {port}\nIdentityFile "{folder}/site key"'
#: Each case has: the ssh config, overrides for the connection, the expected reason and hint, and
#: whether the failure proves that the node is alive.
REFUSALS = {
    "many keys": (
        MANY_KEYS_CONFIG,
        {"key": None},
        "Too many authentication",
        "name the site's key",
        True,
    ),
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
        JUMP_CONFIG + "Port {port}",
        {},
        "at the jump host: bob@127.0.0.1: Permission denied",
        "ssh to the jump host",
        False,
    ),
    "jump host is down": (
        JUMP_CONFIG + "Port {closed}",
        {},
        "at the jump host: ssh: connect to host",
        "ssh to the jump host",
        False,
    ),
    "behind a jump host": (
        WORKING_JUMP_CONFIG,
        {"key": None},
        "Permission denied",
        "-u NAME",
        True,
    ),
    "sudo asks": ("", {"user": "ada"}, "sudo needs a password", "use -K", True),
}


@pytest.fixture
def closed_port() -> Iterator[int]:
    """Provide a port that is reserved but on which nothing listens."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


@pytest.fixture
def bob_connection(node: Node, tmp_path: Path) -> Connection:
    options = ("-F", str(node.ssh_config(tmp_path / "ssh_config")))
    return Connection("127.0.0.1", user="bob", port=node.port, key=str(node.key), options=options)


def run_with_sudo_password(site: Path, command: str, password: str, *extra_args: str) -> Result:
    """Run a b2ct command as ada with -K, and enter ``password`` at the prompt."""
    arguments = [
        command,
        str(site),
        "--vault-password-file",
        PASSWORD,
        "-u",
        "ada",
        "-K",
        *extra_args,
    ]
    return CliRunner().invoke(main, arguments, input=f"{password}\n")


@pytest.mark.parametrize("case", REFUSALS)
def test_failed_login_reports_reason_hint_and_whether_node_is_alive(
    case: str, node: Node, bob_connection: Connection, closed_port: int, tmp_path: Path
) -> None:
    """A refusal by the node proves that it is alive. A DNS or jump host failure does not."""
    config, overrides, reason, hint, is_alive = REFUSALS[case]
    wrong_known_hosts = tmp_path / "changed"
    wrong_known_hosts.write_text(
        f"[127.0.0.1]:{node.port} {(node.folder / 'other0.pub').read_text()}"
    )
    placeholders = {
        "folder": node.folder,
        "port": node.port,
        "closed": closed_port,
        "changed": wrong_known_hosts,
    }
    node.ssh_config(tmp_path / "ssh_config", config.format(**placeholders))
    with pytest.raises(NotReachableError) as refusal:
        NodeBackend(replace(bob_connection, **overrides), None, LONG_TIMEOUT_S).run("true")
    shown_reason, _, shown_hint = str(refusal.value).partition("; hint: ")
    assert reason in shown_reason
    assert hint.format(**placeholders) in shown_hint
    assert (liveness_of(CommandResult(-1, "", refusal.value.failure)) is Liveness.ALIVE) == is_alive


def test_only_configured_key_is_offered_even_behind_jump_host(
    node: Node, bob_connection: Connection, tmp_path: Path
) -> None:
    node.ssh_config(
        tmp_path / "ssh_config", WORKING_JUMP_CONFIG.format(folder=node.folder, port=node.port)
    )
    backend = NodeBackend(bob_connection, None, LONG_TIMEOUT_S)
    assert backend.run("id -un; echo $SUDO_USER").stdout.split() == ["root", "bob"]


@pytest.mark.parametrize(
    "command_line", ["status", "verify", "prune", "deploy", "plan --stage base"]
)
def test_commands_show_reason_and_hint_when_login_fails(
    command_line: str, b2ct, site: Path, stages: Path, node: Node, tmp_path: Path
) -> None:
    """No key is configured, so ssh offers seven wrong ones until sshd disconnects."""
    shutil.copy(ROOT / "playbooks/precheck.yml", stages)
    node.ssh_config(tmp_path / "ssh_config", MANY_KEYS_CONFIG.format(folder=node.folder))
    (site / "host_vars/node1/no_key.yml").write_text("ansible_private_key_file: ''\n")
    result = b2ct(*command_line.split(), "-u", "bob")
    assert result.exit_code == 1, result.output
    assert "Too many authentication failures" in result.output
    assert "export ANSIBLE_PRIVATE_KEY_FILE" in result.output
    assert "switch it on" not in result.output
    assert "Disconnected from" not in result.output


@pytest.mark.ansible_release
@pytest.mark.parametrize(("command", "strategy"), [("plan", "linear"), ("deploy", "")])
def test_ansible_gets_sudo_password_when_locale_is_not_installed(
    command: str, strategy: str, site: Path, stages: Path, scratch: Path, monkeypatch
) -> None:
    """An empty ``strategy`` leaves the choice to b2ct. The role ``writer`` creates node1.conf."""
    (stages / "base.yml").write_text("- {hosts: all, become: true, roles: [writer]}\n")
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    monkeypatch.setenv("ANSIBLE_BECOME_ASK_PASS", "true")
    if not strategy:
        monkeypatch.delenv("ANSIBLE_STRATEGY")
    result = run_with_sudo_password(site, command, SUDO_PASSWORD, "--stage", "base")
    assert result.exit_code == 0, result.output
    assert "note:" not in result.output
    assert "2 change" in result.output
    assert (scratch / "node1.conf").exists() == (command == "deploy")


@pytest.mark.parametrize("strategy", ["linear", ""])
def test_ansible_uses_only_configured_key_and_user_from_command_line(
    strategy: str, b2ct, site: Path, stages: Path, node: Node, tmp_path: Path, monkeypatch
) -> None:
    """An SSH agent offers other keys, and host_vars names another user. Neither may be used.

    An empty ``strategy`` leaves the choice of Ansible's strategy to b2ct.
    """
    (stages / "base.yml").write_text("- {hosts: all, become: true, roles: [writer]}\n")
    (site / "host_vars/node1/old_name.yml").write_text("ansible_ssh_user: somebody-else\n")
    if not strategy:
        monkeypatch.delenv("ANSIBLE_STRATEGY")
    with ordinary.workstation("") as environment:
        node.ssh_config(tmp_path / "ssh_config", f"IdentityAgent {environment['SSH_AUTH_SOCK']}")
        result = b2ct("plan", "-u", "bob", "--stage", "base")
    assert result.exit_code == 0, result.output
    assert "2 change" in result.output


@pytest.mark.parametrize("command", ["verify", "plan"])
def test_wrong_sudo_password_is_reported_with_hint(command: str, site: Path, stages: Path) -> None:
    shutil.copy(ROOT / "playbooks/precheck.yml", stages)
    result = run_with_sudo_password(site, command, "wrong")
    assert result.exit_code == 1, result.output
    assert "use -K with the account's password" in result.output


def test_session_fails_without_waiting_after_wrong_sudo_password(
    bob_connection: Connection, tmp_path: Path
) -> None:
    backend = SessionBackend(
        replace(bob_connection, user="ada", become_password="wrong"), tmp_path, LONG_TIMEOUT_S
    )
    with pytest.raises(NotReachableError, match="sudo refuses the password"):
        backend.run("true")


@pytest.mark.parametrize("user", ["ada", "bob"])
def test_remote_program_does_not_get_sudo_password_on_stdin(
    user: str, bob_connection: Connection
) -> None:
    """sudo asks ada for a password, but not bob."""
    backend = NodeBackend(
        replace(bob_connection, user=user, become_password=SUDO_PASSWORD), None, LONG_TIMEOUT_S
    )
    with contextlib.closing(LineProgram(backend, "print(input())")) as program:
        program.write("first line")
        assert program.read(LONG_TIMEOUT_S) == "first line\n"
