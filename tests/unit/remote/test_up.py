"""`b2ct up` with the real ssh, sshd and Ansible. The stages and the checks' results are doubles."""

from __future__ import annotations

import contextlib
import json
import platform
import shlex
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

import pexpect
import pytest
from click.testing import CliRunner, Result

from b2ct.bmc.systems import ProbedSystem
from b2ct.cli import main
from b2ct.commands._options import refuse_unknown_checks
from b2ct.errors import B2ctError
from b2ct.load import read_site
from b2ct.maintain import arrival
from b2ct.remote.connection import Connection, NodeBackend
from b2ct.remote.fleet import Login, Target
from b2ct.verify.model import Check, HostResult, Outcome, Report
from tests.support.deploy.fixtures import PASSWORD, Run
from tests.support.deploy.workstation import SITE, SUDO_PASSWORD, Node
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.slow

MAJOR = int(platform.freedesktop_os_release()["VERSION_ID"])
CLOUD = """\
opennebula:
  version: "7.4"
  test_template: small
  templates: {small: {attributes: {CPU: 1, MEMORY: 512}}}
"""
VM_STARTS = Check("node1", "vm", "test_machine_starts", "A VM starts", Outcome.PASSED, 0, 1)
#: The node is a system that b2ct has not installed, and its host key is unknown.
CONSENTS = ("--consent", "--consent-to-take-over")
OTHER_CHECK = replace(VM_STARTS, area="base", name="test_time", title="The clock is right")


@dataclass
class Steps:
    """Which of the last two steps have run, and the checks that the verification returns."""

    done: list[str] = field(default_factory=list)
    deployed_as: str | None = None
    checks: tuple[Check, ...] = (OTHER_CHECK, VM_STARTS)


@pytest.fixture
def known_hosts(node: Node, tmp_path: Path, site: Path) -> Path:
    """Return the file for ssh's host keys, which does not exist yet."""
    file = tmp_path / "dot ssh" / "known hosts"
    node.ssh_config(tmp_path / "ssh_config", f'UserKnownHostsFile "{file}"\nHashKnownHosts yes')
    return file


@pytest.fixture
def steps(site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Steps:
    """Give the site a test template and this host's release, and replace the checks."""
    steps = Steps()
    (site / "site.yml").write_text(SITE.replace('opennebula: {version: "7.4"}\n', CLOUD))
    set_variables(site, precheck_major=MAJOR)
    monkeypatch.chdir(tmp_path)

    def verify(*_: object) -> Report:
        steps.done.append("verify")
        host = HostResult("node1", ("all",), "192.0.2.11", steps.checks)
        return Report("unit", datetime.now().astimezone(), 1.0, "1", (host,))

    monkeypatch.setattr("b2ct.verify.verify", verify)
    monkeypatch.setattr("b2ct.verify.find_areas", lambda *_: ())
    return steps


@pytest.fixture
def up(b2ct: Run, steps: Steps, known_hosts: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs `b2ct up` as bob, without Ansible."""

    def deploy(_site: Path, _vault: object, login: Login, **_: object) -> bool:
        steps.deployed_as = login.user
        steps.done.append("deploy")
        return True

    monkeypatch.setattr("b2ct.commands.up.deploy", deploy)
    return lambda *options: b2ct("up", "-u", "bob", *options)


def set_variables(site: Path, **variables: object) -> None:
    file = site / "host_vars/node1/login.yml"
    file.write_text(json.dumps(json.loads(file.read_text()) | variables))


def set_sudo_password(site: Path) -> None:
    """Supply the password that sudo asks of ada."""
    text = f"ansible_become_password: !unsafe {json.dumps(SUDO_PASSWORD)}\n"
    (site / "host_vars/node1/sudo.yml").write_text(text)


def fingerprint(key: Path) -> str:
    return subprocess.check_output(["ssh-keygen", "-lf", key], text=True).split()[1]


def command_after(label: str, result: Result) -> list[str]:
    return shlex.split(result.output.partition(label)[2].splitlines()[0])


@contextlib.contextmanager
def installer_running(node: Node, tmp_path: Path) -> Iterator[Callable[[], object]]:
    """Create Anaconda's folder in the node's own /run; yield the function that removes it."""
    options = ("-F", str(node.ssh_config(tmp_path / "other_config")))
    connection = Connection("127.0.0.1", False, "bob", node.port, str(node.key), options)
    backend = NodeBackend(connection, None, LONG_TIMEOUT_S)
    assert backend.run("mkdir /run/install").rc == 0
    try:
        yield lambda: backend.run("rmdir /run/install")
    finally:
        backend.run("rmdir /run/install")


@pytest.fixture
def silent_node(site: Path) -> Iterator[None]:
    """Point the node at a port of this test that refuses connections."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        set_variables(site, ansible_port=closed.getsockname()[1])
        yield


def test_unknown_server_is_accepted_deployed_and_verified(
    b2ct: Run, steps: Steps, known_hosts: Path, node: Node, scratch: Path, stages: Path
) -> None:
    """The network stage fails until the flag exists; the printed command then continues."""
    for stage, role in (("base", "writer"), ("network", "maker")):
        play = f"- {{hosts: all, become: true, gather_facts: false, roles: [{role}]}}\n"
        (stages / f"{stage}.yml").write_text(play)
    failed = b2ct("up", "-u", "bob", *CONSENTS)
    assert (failed.exit_code, steps.done) == (1, []), failed.output
    assert fingerprint(node.folder / "host.pub") in failed.output
    assert fingerprint(known_hosts) == fingerprint(node.folder / "host.pub")
    assert (scratch / "node1.conf").exists()

    (scratch / "flag").touch()
    result = CliRunner().invoke(main, [*command_after("Continue with: b2ct", failed), *CONSENTS])
    assert result.exit_code == 0, result.output
    assert len(known_hosts.read_text().splitlines()) == 1
    assert "unit is up; a test VM has run.\n  Web interface: https://192.0.2.11\n" in result.stdout
    assert f"ssh -p {node.port} bob@127.0.0.1 cat /etc/b2ct/tls/ca.pem" in result.stdout
    assert "A VM starts" in Path(*command_after("Report:", result)).read_text()
    password = CliRunner().invoke(main, command_after("Password:      b2ct", result)).stdout
    assert f"vault_oneadmin_password: {password}" in run_vault_view(result).replace('"', "")
    assert password.strip() not in result.output


def run_vault_view(result: Result) -> str:
    """Return the whole vault, with the printed password command."""
    arguments = command_after("Password:      b2ct", result)
    arguments.remove("vault_oneadmin_password")
    return CliRunner().invoke(main, arguments).stdout


@pytest.fixture
def root_may_log_in(site: Path, stages: Path, scratch: Path) -> None:
    """Set the defaults of the role base, and replace the playbook that creates the accounts."""
    set_variables(site, base_ssh_harden=True, base_ssh_root_login="no")
    set_sudo_password(site)
    task = f"{{ansible.builtin.shell: 'id -un >{scratch}/creator'}}"
    (stages / "admins.yml").write_text(f"- {{hosts: all, gather_facts: false, tasks: [{task}]}}\n")


@pytest.mark.usefixtures("root_may_log_in")
def test_root_creates_the_admins_and_one_of_them_deploys(
    up: Run, steps: Steps, scratch: Path
) -> None:
    result = up(*CONSENTS, "-u", "root")
    assert (result.exit_code, steps.deployed_as) == (0, "ada"), result.output
    assert (scratch / "creator").read_text() == "root\n"
    assert "ada@127.0.0.1 cat" in result.stdout


@pytest.mark.usefixtures("root_may_log_in")
def test_root_login_stays_open_if_no_admin_can_log_in(up: Run, steps: Steps, site: Path) -> None:
    """The node has no account carla, and the site's vault has a password only for ada."""
    file = site / "site.yml"
    file.write_text(file.read_text().replace("name: ada", "name: carla"))
    (site / "vault.yml").unlink()
    result = up(*CONSENTS, "-u", "root")
    assert (result.exit_code, steps.done) == (2, []), result.output
    assert "no admin can log in to all servers" in result.stderr


def test_root_deploys_where_the_site_keeps_its_login(up: Run, steps: Steps, site: Path) -> None:
    set_variables(site, base_ssh_harden=True, base_ssh_root_login="prohibit-password")
    assert (up(*CONSENTS, "-u", "root").exit_code, steps.deployed_as) == (0, "root")


def test_admin_logs_in_where_the_default_user_is_refused(
    b2ct: Run, up: Run, steps: Steps, site: Path, tmp_path: Path
) -> None:
    """A login that the admin has chosen, other than root, is not replaced."""
    set_variables(site, ansible_user="")
    set_sudo_password(site)
    with (tmp_path / "ssh_config").open("a") as config:
        config.write("User carla\n")
    result = b2ct("up", *CONSENTS, "--timeout", "0.1s")
    assert (result.exit_code, steps.deployed_as) == (0, "ada"), result.output
    chosen = up(*CONSENTS, "-u", "carla", "--timeout", "0.1s")
    assert (chosen.exit_code, "Permission denied" in chosen.stderr) == (1, True)


def test_script_without_consent_stores_no_key(up: Run, steps: Steps, known_hosts: Path) -> None:
    result = up()
    assert (result.exit_code, steps.done, known_hosts.exists()) == (2, [], False), result.output
    assert "add --consent --consent-to-take-over" in result.stderr


@pytest.mark.parametrize("answer", [True, False])
def test_one_question_decides_on_the_key(
    answer: bool, up: Run, steps: Steps, known_hosts: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The file's last line has no line end."""
    known_hosts.parent.mkdir()
    known_hosts.write_text("# mine")
    answers = [answer]
    monkeypatch.setattr("b2ct.commands.up._confirm", lambda _: answers.pop())
    result = up()
    lines = known_hosts.read_text().splitlines()
    expected = (0, ["deploy", "verify"], 2) if answer else (1, [], 1)
    assert (result.exit_code, steps.done, len(lines)) == expected, result.output
    assert lines[0] == "# mine"


@pytest.mark.parametrize(("keys", "exit_code"), [("\n", 1), ("\x03", 130)])
def test_enter_or_ctrl_c_in_a_terminal_accepts_nothing(
    keys: str, exit_code: int, site: Path, steps: Steps, known_hosts: Path
) -> None:
    """The process lacks the doubles of the stages, so it must not be able to deploy."""
    arguments = ["up", str(site), "-u", "bob", "--vault-password-file", PASSWORD]
    program = ["-c", "import b2ct.cli, b2ct.commands.up as up; del up.deploy; b2ct.cli.main()"]
    with pexpect.spawn(sys.executable, [*program, *arguments], timeout=LONG_TIMEOUT_S) as terminal:
        terminal.expect_exact("Accept these servers, and deploy? [y/N]")
        terminal.send(keys)
        terminal.expect(pexpect.EOF)
    assert (terminal.exitstatus, known_hosts.exists()) == (exit_code, False)


def test_changed_key_is_refused_despite_consent_and_the_remedy_works(
    up: Run, steps: Steps, known_hosts: Path, node: Node
) -> None:
    old_line = f"[127.0.0.1]:{node.port} {(node.folder / 'other0.pub').read_text()}"
    known_hosts.parent.mkdir()
    known_hosts.write_text(old_line)
    result = up(*CONSENTS)
    assert (result.exit_code, steps.done, known_hosts.read_text()) == (2, [], old_line)
    assert f"has changed to {fingerprint(node.folder / 'host.pub')}" in result.stderr
    subprocess.run(command_after("run this again: ", result), check=True, capture_output=True)
    assert up(*CONSENTS).exit_code == 0


def test_it_waits_until_the_installer_has_ended(
    up: Run, steps: Steps, node: Node, known_hosts: Path, tmp_path: Path, monkeypatch
) -> None:
    with installer_running(node, tmp_path) as end_installer:
        early = up(*CONSENTS, "--timeout", "0.1s")
        assert (early.exit_code, steps.done, known_hosts.exists()) == (1, [], False), early.output
        assert "node1: the installer is running" in early.stderr
        monkeypatch.setattr(arrival, "POLL_INTERVAL_S", 0.1)
        monkeypatch.setattr(arrival, "say", lambda _: end_installer())
        assert up(*CONSENTS).exit_code == 0


def test_consent_to_host_keys_waits_until_the_old_system_is_replaced(
    up: Run, steps: Steps, known_hosts: Path
) -> None:
    result = up("--consent", "--timeout", "0.1s")
    assert (result.exit_code, steps.done, known_hosts.exists()) == (1, [], False), result.output
    assert "add --consent-to-take-over" in result.stderr


def test_consent_to_take_over_accepts_no_host_key(up: Run, steps: Steps, known_hosts: Path) -> None:
    result = up("--consent-to-take-over")
    assert (result.exit_code, steps.done, known_hosts.exists()) == (2, [], False), result.output
    assert result.stderr.endswith("add --consent\n")


def test_existing_system_on_other_hardware_is_not_ready(
    up: Run, steps: Steps, site: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("b2ct.commands.up._confirm", lambda _: True)
    file = site / "site.yml"
    file.write_text(file.read_text().replace("serial: SN0001", 'macs: {eno1: "52:54:00:AB:00:01"}'))
    result = up("--timeout", "0.1s")
    assert (result.exit_code, steps.done) == (1, []), result.output
    assert "has none of the node's MAC addresses" in result.stderr


def test_node_behind_a_jump_host_gets_its_own_key_stored(
    up: Run, node: Node, known_hosts: Path, tmp_path: Path
) -> None:
    """The node's sshd is also the jump host, whose key is known from another file."""
    node.ssh_config(
        tmp_path / "ssh_config",
        f'Host gate\nHostName 127.0.0.1\nPort {node.port}\nUser bob\nIdentityFile "{node.key}"\n'
        f'Host 127.0.0.1\nProxyJump gate\nUserKnownHostsFile "{known_hosts}"',
    )
    result = up(*CONSENTS, "--timeout", "0.1s")
    assert result.exit_code == 0, result.output
    assert fingerprint(known_hosts) == fingerprint(node.folder / "host.pub")


def test_old_system_of_another_release_is_not_ready(up: Run, steps: Steps, site: Path) -> None:
    set_variables(site, precheck_major=MAJOR + 1)
    result = up(*CONSENTS, "--timeout", "0.1s")
    assert (result.exit_code, steps.done) == (1, [])
    assert f"not Debian {MAJOR + 1}; hint: reinstall the node" in result.stderr


@pytest.mark.usefixtures("silent_node")
def test_long_work_is_announced_and_done_before_the_servers_answer(
    up: Run, site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (site / "site.yml").open("a") as file:
        file.write("rocci: {enabled: true, clients: [192.0.2.0/24]}\n")
    work = []
    monkeypatch.setattr("b2ct.image.rocci.rocci_system", lambda: None)
    monkeypatch.setattr("b2ct.deploy.images.missing_images", lambda *_: ("debian-13-cloud",))
    monkeypatch.setattr("b2ct.deploy.images.fetch_image", lambda *_: work.append("image"))
    monkeypatch.setattr(
        "b2ct.image.rocci.build_rocci", lambda *_: (work.append("rocci") or tmp_path, "")
    )
    result = up("--timeout", "0.1s")
    assert (result.exit_code, work) == (1, ["image", "rocci"]), result.output
    assert "Downloading the VM image debian-13-cloud first" in result.stderr
    assert "Building rOCCI-server first" in result.stderr
    assert "node1: ssh: connect to host 127.0.0.1" in result.stderr
    assert command_after("Continue with: ", result)[:5] == [
        "b2ct",
        "up",
        str(site),
        "--user",
        "bob",
    ]


@pytest.mark.usefixtures("silent_node")
def test_silent_servers_do_not_hide_a_failed_build(
    up: Run, site: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def build(*_: object) -> None:
        raise B2ctError("mmdebstrap is not installed")

    with (site / "site.yml").open("a") as file:
        file.write("rocci: {enabled: true, clients: [192.0.2.0/24]}\n")
    monkeypatch.setattr("b2ct.image.rocci.rocci_system", lambda: None)
    monkeypatch.setattr("b2ct.image.rocci.build_rocci", build)
    result = up()
    assert result.exit_code == 2, result.output
    assert "cannot build rOCCI-server: mmdebstrap is not installed" in result.stderr


@pytest.mark.usefixtures("silent_node")
def test_ctrl_c_ends_the_wait(up: Run, steps: Steps, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_: str) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(arrival, "say", interrupt)
    assert (up().exit_code, steps.done) == (130, [])


@pytest.mark.parametrize(
    ("checks", "fault"),
    [
        ((replace(OTHER_CHECK, outcome=Outcome.FAILED), VM_STARTS), "has failed its verification"),
        ((OTHER_CHECK, replace(VM_STARTS, outcome=Outcome.SKIPPED)), "no test VM has run"),
        ((OTHER_CHECK, replace(VM_STARTS, accepted_because="no KVM")), "no test VM has run"),
    ],
)
def test_site_is_not_up_without_passed_checks_and_a_vm(
    checks: tuple[Check, ...], fault: str, up: Run, steps: Steps
) -> None:
    steps.checks = checks
    result = up(*CONSENTS, "--html", "report.html")
    assert result.exit_code == 1, result.output
    assert f"{fault}: see report.html" in result.stderr
    assert "is up" not in result.output
    assert Path("report.html").exists()


def test_skipped_checks_are_only_counted(up: Run, steps: Steps) -> None:
    """A small site skips a hundred checks, among which a failed one would be lost."""
    skipped = replace(OTHER_CHECK, title="The SAN has all paths", outcome=Outcome.SKIPPED)
    steps.checks = (skipped, VM_STARTS)
    result = up(*CONSENTS, "--html", "report.html")
    assert "1 skipped" in result.output
    assert skipped.title not in result.output
    assert skipped.title in Path("report.html").read_text()


def test_the_vm_check_exists(tmp_path: Path) -> None:
    refuse_unknown_checks(tmp_path / "site.yml", (VM_STARTS.ident,))


@pytest.mark.parametrize(
    ("system", "obstacle", "is_foreign"),
    [
        (ProbedSystem(site="unit", node="node1"), "", False),
        (ProbedSystem(site="unit", node="node9", host_name="node1"), "", False),
        (ProbedSystem(site="unit", node="node2"), "installed as node2 of the site unit", False),
        (ProbedSystem(site="old", node="node1"), "installed as node1 of the site old", False),
        (ProbedSystem(site="unit", node="node1", state="starting"), "is starting", False),
        (ProbedSystem(host_name="node1", has_b2ct_files=True), "", False),
        (ProbedSystem(host_name="node1"), "", True),
    ],
)
def test_only_the_right_system_is_ready(
    system: ProbedSystem,
    obstacle: str,
    is_foreign: bool,
    site: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(arrival, "probe_with_any_host_key", lambda *_: system)
    [server] = arrival.wait_for_servers(
        read_site(site).site, [Target("node1", (), {}, Connection("unused"))], 0
    )
    assert obstacle in server.obstacle
    assert (bool(server.obstacle), server.is_foreign) == (bool(obstacle), is_foreign)


def test_missing_sudo_password_is_named_before_the_deployment(up: Run, steps: Steps) -> None:
    result = up(*CONSENTS, "-u", "ada")
    assert (result.exit_code, steps.done) == (2, []), result.output
    assert "node1: sudo needs a password; use -K" in result.stderr.replace("hint: ", "")
