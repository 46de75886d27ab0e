"""When no node answers, each command says just that, as docs/reference/compatibility.md has it."""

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

WHY = "ssh: connect to host port 22: No route to host"
SAID = f"error: no node answers\n  control1 does not answer: {WHY}\n  hint: try: ssh 10.20.0.11\n"
#: With -G, ssh only prints its settings.
SSH = f"""#!/bin/sh
for word; do host=$last; last=$word; done
[ "$host" != -G ] || exec {shutil.which("ssh")} "$@"
[ "$host" != "$ANSWERING" ] || exit 0
echo "${{REFUSAL:-{WHY}}}" >&2; exit 255
"""
#: What a command needs after SITE.
NEEDS = {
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
TABLE = [
    (f"{name}{option}", int(code), "short" in report)
    for names, real, dry, report in re.findall(r"(?m)^\| (`.*`) \| (\d) \| ?(\d?) \|(.*)", PAGE)
    for name in re.findall(r"`(.*?)`", names)
    for option, code in (("", real), (" --dry-run", dry))
    if code
]


@pytest.fixture(autouse=True)
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The example with all sections that commands need. A stand-in for ssh reaches no node."""
    text = (EXAMPLE / "site.yml").read_text() + "backup: {repository: 'sftp:b:/c'}\n"
    for old, more in {
        "      rule: {type: nvme": "      raid: 1\n      count: 2\n",
        "    roles: [hypervisor]": "    building: hall\n",
        "backup: {repository": "usage: {}\nidle: {}\n",
    }.items():
        text = text.replace(f"\n{old}", f"\n{more}{old}", 1)
    (tmp_path / "site.yml").write_text(text)
    shutil.copy(EXAMPLE / "vault.yml", tmp_path)
    (tmp_path / "site.key").touch()
    (tmp_path / "site.pub").write_text(f"RW{'Q' * 54}\n")
    (tmp_path / "ssh").write_text(SSH)
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", PASSWORD)
    return tmp_path


@pytest.fixture
def repository(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stand in for a repository with one backup."""
    restic = type("Restic", (), {"repository": "sftp:b:/c"})
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: restic)
    for module in ("backup", "restore"):
        saved = [StoredBackup("a", "2026-12-01", {})]
        monkeypatch.setattr(
            f"b2ct.maintain.backups.{module}.whole_backups", lambda *_, it=saved: it
        )


def command_of(line: str) -> str:
    return max(
        (name for name, _ in VISIBLE_PARAMETERS if f"{line} ".startswith(f"{name} ")), key=len
    )


def b2ct(line: str, *more: str) -> Result:
    name = command_of(line)
    needs = NEEDS.get(line.removesuffix(" --dry-run"), "")
    words = [*name.split(), ".", *needs.split(), *line.removeprefix(name).split(), *more]
    return CliRunner().invoke(main, words, catch_exceptions=False)


def test_the_table_has_each_command_that_logs_in() -> None:
    logging_in = {name for name, one in VISIBLE_PARAMETERS if "--ask-become-pass" in one.opts}
    assert {command_of(line) for line, *_ in TABLE} == logging_in - {
        "startup",
        "install",
        "rehearse",
    }
    dry = {name for name, one in VISIBLE_PARAMETERS if "--dry-run" in one.opts} & logging_in
    listed = {command_of(line) for line, *_ in TABLE if line.endswith("--dry-run")}
    assert listed == dry - {"startup", "install"}


@pytest.mark.slow
@pytest.mark.usefixtures("repository")
@pytest.mark.parametrize(("line", "code", "short"), TABLE, ids=[one[0] for one in TABLE])
def test_programs_get_the_code_and_a_report(line: str, code: int, short: bool) -> None:
    done = b2ct(line, "--json")
    assert done.exit_code == code, done.output
    assert done.stderr.endswith(SAID)
    assert not re.search("note:|hint:", done.stderr.removesuffix(SAID))
    report = json.loads(done.stdout)
    assert WHY in done.stdout and not report.get("good")
    assert (report.get("silent", {}).get("cache1") == WHY) == short


@pytest.mark.parametrize("line", ["status", "deploy", "prune --dry-run", "verify", "shutdown"])
def test_people_get_just_that(line: str) -> None:
    assert b2ct(line).output == SAID


@pytest.mark.parametrize("line", ["user list", "vm try", "node drain"])
def test_a_single_control_node_is_not_asked_whether_it_is_active(site: Path, line: str) -> None:
    (site / "site.yml").write_text(BASE)
    done = b2ct(line)
    assert (done.exit_code, done.output) == (2, SAID)


def test_one_node_that_answers_is_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANSWERING", "10.20.0.31")
    done = b2ct("database list")
    assert done.exit_code == 2
    assert "control1 does not answer" in done.stderr and "no node" not in done.stderr


@pytest.mark.parametrize(
    ("line", "refusal"), [("shutdown --suspend", "add --consent"), ("backup", "no section backup")]
)
def test_a_refusal_that_needs_no_node_comes_alone(site: Path, line: str, refusal: str) -> None:
    (site / "site.yml").write_text(BASE)
    done = b2ct(line)
    assert done.exit_code == 2
    assert done.output.startswith("error: ") and refusal in done.output


@pytest.mark.parametrize(
    "setting", ["REFUSAL=Host key verification failed.", "ANSIBLE_SSH_EXECUTABLE=tunnel"]
)
def test_ansible_may_try_where_it_has_other_means(
    setting: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stages(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setenv(*setting.split("="))
    monkeypatch.setattr("b2ct.deploy.session.Session.stages", stages)
    done = b2ct("deploy --stage base")
    assert done.exit_code == 130 and "no node keeps the lock" in done.stderr


def test_a_typing_error_is_not_taken_for_silence() -> None:
    done = CliRunner().invoke(main, ["fence", "test", ".", "nosuch", "--consent"])
    assert done.exit_code == 2
    assert "'nosuch' is not a member" in done.stderr and "no node" not in done.stderr
