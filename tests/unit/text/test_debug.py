"""Tests that ``b2ct --debug`` logs remote commands and API calls with durations, no secrets."""

import contextlib
import re
import shutil
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from b2ct.downloads.download import Client, Retries
from b2ct.errors import B2ctError
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.oned import RefusedError, open_oned
from b2ct.remote.connection import CommandTimeoutError, Connection, NodeBackend, SessionBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.packing import inline
from b2ct.text import debug
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD, ROOT, SECRET
from tests.support.doubles.oned import Oned
from tests.support.sites.site_texts import BASE

LOCAL_CONNECTION = Connection("node1", local=True, become=False, become_password="it's sesame")


def logged_calls(text):
    """Return the calls in a debug log, after asserting that the test secret is absent."""
    assert "sesame" not in text
    return re.findall(r"^debug: \d+\.\d{3} s (.*)", text, re.M)


@pytest.fixture
def frontend(tmp_path):
    """Provide a front-end with a simulated oned."""
    auth_file = tmp_path / "one_auth"
    auth_file.write_text("oneadmin:open-sesame\n")
    with Oned(auth_file) as oned:
        yield Frontend("node1", oned.endpoint, str(auth_file), "")


def test_nothing_is_logged_by_default(capsys):
    assert NodeBackend(LOCAL_CONNECTION, None, 60).run("echo $B2CT_CALL_LOG").stdout == "\n"
    assert capsys.readouterr().err == ""


def test_a_command_is_logged_without_input_output_and_secrets(capsys):
    """Every secret here contains "sesame", which ``logged_calls`` asserts to be absent."""
    with debug.enabled():
        backend = NodeBackend(LOCAL_CONNECTION, None, 60)
        assert backend.run("cat; exit 3", feed="sesame").stdout == "sesame\n"
        backend.run(": %s https://ada:sesame@host/a?token=sesame", LOCAL_CONNECTION.become_password)
        with pytest.raises(CommandTimeoutError):
            NodeBackend(LOCAL_CONNECTION, None, 0.01).run("exec sleep 60")
    assert logged_calls(capsys.readouterr().err) == [
        "ssh node1: cat; exit 3 -> exit code 3",
        "ssh node1: : '[secret]' https://[secret]@host/a?[secret] -> exit code 0",
        "ssh node1: exec sleep 60 -> CommandTimeoutError",
    ]


def test_logged_duration_is_the_elapsed_time_of_the_call(capsys, monkeypatch):
    with monkeypatch.context() as patch, debug.enabled():
        patch.setattr(debug.time, "monotonic", lambda: 10.0)
        with debug.timed("ssh", "node1", "true"):
            patch.setattr(debug.time, "monotonic", lambda: 12.5)
    assert capsys.readouterr().err == "debug: 2.500 s ssh node1: true -> done\n"


def test_truncated_log_line_contains_no_part_of_a_secret(capsys):
    """``logged_calls`` asserts that "sesame" is absent, so hiding must precede truncation."""
    with debug.enabled():
        debug.hide(["sesame" * 40])
        debug.log("ssh", "node1", "sesame" * 40 + " word" * 1000, 1, "done")
    (line,) = logged_calls(capsys.readouterr().err)
    assert len(line) < 400


def test_calls_of_oned_are_logged_without_arguments(frontend, tmp_path, capsys):
    """The last line is the ssh command of the program that relays the calls to oned."""
    hosts = RemoteHosts(None, {"node1": LOCAL_CONNECTION}, tmp_path)
    with debug.enabled(), open_oned(hosts, frontend) as oned:
        oned.call("one.user.allocate", "ada", "open-sesame", "core", [1])
        with pytest.raises(RefusedError):
            oned.call("one.user.info", 99)
    *api_calls, relay = logged_calls(capsys.readouterr().err)
    assert api_calls == [
        "oned node1: one.user.allocate -> done",
        "oned node1: one.user.info -> RefusedError",
    ]
    assert relay.startswith("ssh node1: python3 -c ")


@pytest.mark.parametrize("backend_class", [NodeBackend, SessionBackend])
def test_calls_inside_a_remote_program_are_logged(frontend, tmp_path, capsys, backend_class):
    program = inline("oned_session") + (
        "from b2ct_node.oned_session import OnedSession\n"
        "OnedSession().client.info('one.hostpool.info')\nraise SystemExit('its own error')"
    )
    args = (sys.executable, program, frontend.endpoint, frontend.auth_file)
    with debug.enabled():
        result = backend_class(LOCAL_CONNECTION, tmp_path, 60).run("%s -c %s %s %s", *args)
    assert result.stderr == "its own error"
    api_call, command = logged_calls(capsys.readouterr().err)
    assert api_call == "oned node1: one.hostpool.info -> done"
    assert command.endswith("exit code 1")


@pytest.mark.parametrize("path", ["/Sessions/?token=sesame", "/Sessions/sesame"])
def test_a_request_is_logged_without_credentials(capsys, monkeypatch, path):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr(BaseHTTPRequestHandler, "log_message", lambda *_: None)
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        host = f"127.0.0.1:{server.server_port}"
        with debug.enabled(), contextlib.suppress(B2ctError):
            Client(Retries(attempts=1)).get_small_file(f"http://ada:sesame@{host}{path}")
    assert logged_calls(capsys.readouterr().err) == [f"http {host}: GET /Sessions/ -> 501"]


def test_every_module_that_starts_ssh_directly_uses_debug_timed():
    """Such a module is recognized by the ``.call()`` with which it builds ssh's command line."""
    sources = {file: file.read_text() for file in ROOT.glob("b2ct/**/*.py")}
    ssh_callers = [
        file for file, text in sources.items() if re.search(r"argv, \w+ = .*\.call\(", text)
    ]
    assert len(ssh_callers) > 5
    assert [file for file in ssh_callers if "debug.timed(" not in sources[file]] == []


@pytest.mark.slow
def test_debug_option_logs_verify_commands_without_vault_values(tmp_path):
    (tmp_path / "site.yml").write_text(BASE)
    shutil.copy(EXAMPLE / "vault.yml", tmp_path)
    for folder in ("group_vars", "checks"):
        (tmp_path / folder).mkdir()
    (tmp_path / "group_vars/all.yml").write_text("ansible_connection: local\nansible_become: no\n")
    (tmp_path / "checks/test_own.py").write_text(
        f'GROUPS = ("all",)\ndef test_x(host):\n    """It runs"""\n    host.run(": {SECRET}")\n'
    )
    argv = [Path(sys.executable).with_name("b2ct"), "--debug", "verify", tmp_path, "node1"]
    argv += ["--only", "own", "--vault-password-file", PASSWORD]
    result = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "ssh localhost: : [secret] -> exit code 0" in logged_calls(result.stderr)
    assert SECRET not in result.stderr
    assert "debug:" not in result.stdout
