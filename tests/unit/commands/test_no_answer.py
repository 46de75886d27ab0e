"""When no node is reachable, each command reports only that: docs/reference/compatibility.md."""

from __future__ import annotations

import json
import os
import re
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.maintain.backups.saved import StoredBackup
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD, ROOT
from tests.support.project.command_line import VISIBLE_PARAMETERS
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

SSH_ERROR = "ssh: connect to host port 22: No route to host"
EXPECTED_ERROR = (
    f"error: no node answers\n  control1 does not answer: {SSH_ERROR}\n  hint: try: ssh"
    " 10.20.0.11\n"
)
#: With -G, ssh only prints its settings.
FAKE_SSH = f"""#!/bin/sh
for word; do host=$last; last=$word; done
[ "$host" != -G ] || exec {shutil.which("ssh")} "$@"
[ "$host" != "$ANSWERING" ] || exit 0
echo "${{REFUSAL:-{SSH_ERROR}}}" >&2; exit 255
"""
#: The arguments that a command needs after SITE.
REQUIRED_ARGUMENTS = {
    "verify": "control1 --only base",
    "database restore FILE": "--consent",
    "shutdown": "--consent",
    "rotate": "oneadmin",
    "node remove": "node3",
    "node drain": "node1",
    "node resume": "node1",
    "evacuate": "hall",
    "user ban": "ada",
    "user unban": "ada",
    "disk replace": "node1",
    "vm try": "--template worker",
    "vm import": "site.yml",
    "vm export": "1 -o a.ova",
    "image capture": "node1",
    "image endorse": "1 images --key site.key --name analysis",
    "image stage": "worker",
    "fence test": "--consent",
}
PAGE = (ROOT / "docs/reference/compatibility.md").read_text()
WITH_NORMAL_REPORT = re.findall(
    r"`(.*?)`", PAGE.partition("normal report:")[2].partition("\n\n")[0]
)
#: `startup` and `install` wait for the nodes, and `rehearse` uses lab VMs.
LOGGING_IN = {
    name for name, parameter in VISIBLE_PARAMETERS if "--ask-become-pass" in parameter.opts
} - {"startup", "install", "rehearse"}
WITH_DRY_RUN = {name for name, parameter in VISIBLE_PARAMETERS if "--dry-run" in parameter.opts}
COMMAND_LINES = [
    *sorted(LOGGING_IN),
    *(f"{name} --dry-run" for name in sorted(LOGGING_IN & WITH_DRY_RUN)),
    "database restore FILE",
    "rotate serveradmin",
    "rotate serveradmin --dry-run",
]


@pytest.fixture(autouse=True)
def site_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Work in a copy of the example with all needed sections; a mock ssh reaches no node."""
    text = (EXAMPLE / "site.yml").read_text() + "backup: {repository: 'sftp:b:/c'}\n"
    for anchor, inserted in {
        "      rule: {type: nvme": "      raid: 1\n      count: 2\n",
        "    roles: [hypervisor]": "    building: hall\n",
        "backup: {repository": "usage: {}\nidle: {}\n",
    }.items():
        text = text.replace(f"\n{anchor}", f"\n{inserted}{anchor}", 1)
    (tmp_path / "site.yml").write_text(text)
    shutil.copy(EXAMPLE / "vault.yml", tmp_path)
    (tmp_path / "site.key").touch()
    (tmp_path / "site.pub").write_text(f"RW{'Q' * 54}\n")
    (tmp_path / "ssh").write_text(FAKE_SSH)
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", PASSWORD)
    return tmp_path


@pytest.fixture
def fake_repository(monkeypatch: pytest.MonkeyPatch) -> None:
    """Mock a restic repository that has one backup."""
    restic = type("Restic", (), {"repository": "sftp:b:/c"})
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: restic)
    for module in ("backup", "restore"):
        saved = [StoredBackup("a", "2026-12-01", {})]
        monkeypatch.setattr(
            f"b2ct.maintain.backups.{module}.complete_backups", lambda *_, backups=saved: backups
        )


def command_of(line: str) -> str:
    """Return the name of the b2ct command with which a command line starts."""
    return max(
        (name for name, _ in VISIBLE_PARAMETERS if f"{line} ".startswith(f"{name} ")), key=len
    )


def run_b2ct(line: str, *options: str) -> Result:
    """Run a command on the site in the current folder, adding its required arguments."""
    name = command_of(line)
    required = REQUIRED_ARGUMENTS.get(line.removesuffix(" --dry-run"), "")
    argv = [*name.split(), ".", *required.split(), *line.removeprefix(name).split(), *options]
    return CliRunner().invoke(main, argv, catch_exceptions=False)


@pytest.mark.slow
@pytest.mark.usefixtures("fake_repository")
@pytest.mark.parametrize("line", COMMAND_LINES)
def test_every_command_exits_with_1_and_prints_its_documented_report(line: str) -> None:
    """With no node reachable, each command behaves as compatibility.md says.

    A short report replaces the command's normal one, and has each node's SSH error under
    ``silent``.
    """
    result = run_b2ct(line, "--json")
    assert result.exit_code == 1, result.output
    assert result.stderr.endswith(EXPECTED_ERROR)
    assert not re.search("note:|hint:", result.stderr.removesuffix(EXPECTED_ERROR))
    report = json.loads(result.stdout)
    assert SSH_ERROR in result.stdout and not report.get("good")
    has_short_report = command_of(line) not in WITH_NORMAL_REPORT
    assert (report.get("silent", {}).get("cache1") == SSH_ERROR) == has_short_report


@pytest.mark.parametrize("line", ["status", "deploy", "prune --dry-run", "verify", "shutdown"])
def test_text_mode_prints_only_the_unreachable_error(line: str) -> None:
    assert run_b2ct(line).output == EXPECTED_ERROR


@pytest.mark.parametrize("line", ["user list", "vm try", "node drain"])
def test_site_with_single_control_node_prints_the_same_error(site_dir: Path, line: str) -> None:
    (site_dir / "site.yml").write_text(BASE)
    result = run_b2ct(line)
    assert (result.exit_code, result.output) == (1, EXPECTED_ERROR)


def test_site_is_not_reported_unreachable_if_one_node_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The mock ssh reaches only the address in ``ANSWERING``, here that of cache1."""
    monkeypatch.setenv("ANSWERING", "10.20.0.31")
    result = run_b2ct("database list")
    assert result.exit_code == 2
    assert "control1 does not answer" in result.stderr and "no node" not in result.stderr


@pytest.mark.parametrize(
    ("line", "refusal"), [("shutdown --suspend", "add --consent"), ("backup", "no section backup")]
)
def test_refusal_that_needs_no_node_is_printed_before_any_login(
    site_dir: Path, line: str, refusal: str
) -> None:
    (site_dir / "site.yml").write_text(BASE)
    result = run_b2ct(line)
    assert result.exit_code == 2
    assert result.output.startswith("error: ") and refusal in result.output


@pytest.mark.parametrize(
    "setting", ["REFUSAL=Host key verification failed.", "ANSIBLE_SSH_EXECUTABLE=tunnel"]
)
def test_deploy_still_starts_ansible_if_it_might_connect_differently(
    setting: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ansible may succeed where b2ct's own ssh fails, so the deploy must go on.

    That is so if ssh reaches the node but refuses the login (``REFUSAL`` is the mock's error), or
    if Ansible uses another ssh program. Exit code 130 shows that the deploy reached the stages,
    which are mocked to interrupt.
    """

    def stages(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setenv(*setting.split("="))
    monkeypatch.setattr("b2ct.deploy.session.Session.stages", stages)
    result = run_b2ct("deploy --stage base")
    assert result.exit_code == 130 and "no node keeps the lock" in result.stderr


def test_unknown_node_name_is_not_reported_as_unreachable_site() -> None:
    result = CliRunner().invoke(main, ["fence", "test", ".", "nosuch", "--consent"])
    assert result.exit_code == 2
    assert "'nosuch' is not a member" in result.stderr and "no node" not in result.stderr
