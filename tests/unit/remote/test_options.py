"""Tests that the real Ansible and ssh receive the options that b2ct passes.

tests/contract/test_passed_options.py lists those options.
"""

from __future__ import annotations

import contextlib
import io
import json
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.bmc.systems import probe_with_any_host_key
from b2ct.cli import main
from b2ct.deploy import playbook
from b2ct.deploy.installed import SKIP_LINE_CHECK_ARGS
from b2ct.load import VaultOptions
from b2ct.remote.connection import Connection, NodeBackend, socket_folder
from b2ct.remote.fleet import Login, connection_lookup
from b2ct.text import debug
from b2ct.text.redact import Redactor
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD, SECRET
from tests.support.deploy.workstation import Node
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.slow


@pytest.mark.ansible_release
def test_ansible_playbook_receives_every_option_of_the_call(tmp_path: Path, monkeypatch) -> None:
    """The playbook report.yml prints the settings that it runs with.

    b2ct's options must win over conflicting ANSIBLE_* variables in the environment.
    """
    folder = tmp_path / "my site"
    (folder / "group_vars").mkdir(parents=True)
    (folder / "hosts").write_text("node1 ansible_user=other\nnode2\n")
    (folder / "group_vars/all.yml").write_bytes((EXAMPLE / "vault.yml").read_bytes())
    monkeypatch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", str(tmp_path / "missing"))
    monkeypatch.setenv("ANSIBLE_VAULT_IDENTITY_LIST", f"old@{tmp_path}/missing")
    for name in ("ASK_VAULT_PASS", "BECOME_ASK_PASS", "FORCE_COLOR"):
        monkeypatch.setenv(f"ANSIBLE_{name}", "true")
    for name in ("FORKS", "GATHERING", "PIPELINING", "INJECT_FACT_VARS"):
        monkeypatch.delenv(f"ANSIBLE_{name}", raising=False)
    call = playbook.PlaybookOptions(
        inventory=folder / "hosts",
        limit="all:!node2",
        check=True,
        user="ada",
        vault=(("my id", Path(PASSWORD).read_bytes().strip()),),
        extra=(
            *SKIP_LINE_CHECK_ARGS,
            "--tags",
            "report",
            "--extra-vars",
            json.dumps({"note": "a b"}),
        ),
        verbosity=1,
        forks=3,
        inject_facts=False,
        mitogen=False,
    )
    log = io.StringIO()
    with debug.enabled(), contextlib.closing(playbook.AnsibleProcess(call)) as ansible:
        result = ansible.run(Path(__file__).with_name("report.yml"), log, Redactor([]), print)
    assert result.code == 0, log.getvalue()
    assert "\x1b" not in log.getvalue()
    report = json.JSONDecoder().raw_decode(log.getvalue().partition('"msg": ')[2])[0]
    assert {name: str(value) for name, value in report.items()} == {
        "hosts": "node1",
        "check": "True",
        "diff": "True",
        "user": "ada",
        "secret": SECRET,
        "note": "a b",
        "call_log": "1",
        "verbosity": "1",
        "forks": "3",
        "gathering": "smart",
        "pipelining": "True",
        "inject_facts": "False",
        "unparsed_fails": "True",
    }


def test_vault_commands_take_ansibles_password_options(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("my vault.yml").write_text("name: value\n")
    Path("old password").write_text("old\n")
    Path("new password").write_text("new\n")
    for subcommand, *options in (
        ("encrypt", "--vault-id", "site@old password"),
        (
            "rekey",
            "--vault-password-file",
            "old password",
            "--new-vault-password-file=new password",
        ),
    ):
        assert (
            CliRunner().invoke(main, ["vault", subcommand, "my vault.yml", *options]).exit_code == 0
        )
    # Without a terminal, Ansible reads the password from standard input.
    view_argv = [sys.executable, "-c", "from b2ct.cli import main; main()", "vault", "view"]
    result = subprocess.run(
        [*view_argv, "my vault.yml", "-J"],
        input=b"new\n",
        capture_output=True,
        start_new_session=True,
        check=True,
    )
    assert result.stdout == b"name: value\n"


def test_ssh_uses_ansible_ssh_settings_from_host_vars(
    site: Path, node: Node, tmp_path: Path, monkeypatch
) -> None:
    """The temporary folder has a space in its name, and ssh's control socket must still work."""
    (site / "host_vars/node1/more.yml").write_text(
        "ansible_ssh_timeout: 77\nansible_ssh_host_key_checking: false\n"
        "ansible_ssh_common_args: -o ControlMaster=auto -o ControlPersist=60\n"
    )
    (tmp_path / "ssh_config").write_text("UserKnownHostsFile /dev/null\nIdentityAgent none\n")
    with tempfile.TemporaryDirectory(prefix="a b", dir="/tmp") as temp_dir:
        monkeypatch.setattr(tempfile, "tempdir", temp_dir)
        connection_to = connection_lookup(
            site / "site.yml", VaultOptions((), (PASSWORD,)), Login("bob")
        )
        with socket_folder() as sockets:
            backend = NodeBackend(connection_to("node1"), sockets, LONG_TIMEOUT_S)
            with contextlib.closing(backend):
                assert backend.run("echo $SUDO_USER").stdout == "bob\n"
                assert len(list(sockets.iterdir())) == 1
    settings = subprocess.check_output([*backend.ssh(), "-G", "node1"], text=True).splitlines()
    assert {"connecttimeout 77", "batchmode yes", "identitiesonly yes"} <= {*settings}


def test_new_system_is_probed_without_checking_or_storing_its_host_key(
    node: Node, tmp_path: Path
) -> None:
    known_hosts = tmp_path / "known_hosts"
    config = node.ssh_config(tmp_path / "ssh_config", f"UserKnownHostsFile {known_hosts}")
    connection = Connection("127.0.0.1", user="bob", port=node.port, key=str(node.key))
    assert probe_with_any_host_key(replace(connection, options=("-F", str(config)))).ssh_error == ""
    assert not known_hosts.exists()
