"""Tests of unusual workstations: another locale, no Linux, no Debian, an old setpriv."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.commands._options import login_options
from b2ct.errors import B2ctError
from b2ct.image import bootstrap
from b2ct.remote.connection import Connection, NodeBackend, NotReachableError
from b2ct.system.workstation import ansible_locale
from iso_builder.errors import MediaError
from iso_builder.programs import tied
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD
from tests.support.sites.site_texts import SSH_KEY


@pytest.fixture
def no_locale(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith(("LC_", "LANG"))]:
        monkeypatch.delenv(name)


@pytest.mark.usefixtures("no_locale")
@pytest.mark.parametrize(
    ("settings", "is_usable"),
    [
        ("LANG=xx_XX.UTF-8", False),
        ("LANG=C.UTF-8 LC_TIME=xx_XX.UTF-8", False),
        ("LANG=C.UTF-8 LC_CTYPE=UTF-8", False),
        ("LC_ALL=C", False),
        ("LANG=C.UTF-8", True),
    ],
)
def test_only_a_locale_that_ansible_refuses_is_replaced(settings, is_usable, monkeypatch) -> None:
    for setting in settings.split():
        monkeypatch.setenv(*setting.split("="))
    assert ansible_locale() == ({} if is_usable else {"LC_ALL": "C.UTF-8"})


@pytest.mark.slow
def test_the_vault_opens_in_the_c_locale(monkeypatch) -> None:
    monkeypatch.setenv("LC_ALL", "C")
    argv = ["vault", "view", str(EXAMPLE), "--vault-password-file", PASSWORD]
    b2ct = [sys.executable, "-c", "from b2ct.cli import main; main()"]
    assert b"vault_root_password" in subprocess.check_output([*b2ct, *argv])


def test_commands_that_log_in_use_c_utf8_locale_and_restore_the_old_one(monkeypatch) -> None:
    @click.command()
    @login_options
    def command(**_: object) -> None:
        click.echo(os.environ["LC_ALL"])

    monkeypatch.setenv("LC_ALL", "de_DE.UTF-8")
    assert CliRunner().invoke(command).output == "C.UTF-8\n"
    assert os.environ["LC_ALL"] == "de_DE.UTF-8"


@pytest.mark.slow
def test_site_authoring_commands_work_without_linux(tmp_path: Path) -> None:
    """without_linux.py imitates another OS, and runs each tab-separated b2ct command line."""
    site = "inventories/torino"
    new_argv = ["new", "torino", "--domain", "example.org", "--ssh-key", SSH_KEY, "--disk", "only"]
    example_args = [str(EXAMPLE), "--vault-password-file", PASSWORD]
    commands = [
        [*new_argv, "--release", "debian-13", "--yes"],
        ["show", site],
        ["show", site, "-o", "site.html", "--format", "html"],
        ["check", *example_args],
        ["kickstart", *example_args, "-o", "kickstarts"],
        ["schema"],
        ["base", "list"],
    ]
    result = subprocess.run(
        [
            sys.executable,
            Path(__file__).parents[2] / "support/deploy/without_linux.py",
            *map("\t".join, commands),
        ],
        cwd=tmp_path,
        env={"HOME": str(tmp_path), "PATH": str(tmp_path), "USER": "ada"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    assert (tmp_path / "site.html").exists()
    assert list((tmp_path / "kickstarts").glob("*.ks"))


@pytest.mark.parametrize(
    ("command_line", "alternative"),
    [("deploy . -K", "ansible-playbook -i"), ("status .", "VM"), ("usb list", "VM")],
)
def test_linux_only_command_fails_early_and_suggests_an_alternative(
    command_line: str, alternative: str, monkeypatch
) -> None:
    assert CliRunner().invoke(main, [*command_line.split(), "--help"]).exit_code == 0
    monkeypatch.setattr(sys, "platform", "darwin")
    result = CliRunner().invoke(main, command_line.split())
    assert result.exit_code == 2
    assert result.output.startswith(
        f"error: b2ct {command_line.split(maxsplit=1)[0]} needs Linux\n"
    )
    assert alternative in result.output
    assert CliRunner().invoke(main, [*command_line.split(), "--help"]).exit_code == 0


def test_missing_program_hint_does_not_mention_apt_outside_debian(monkeypatch) -> None:
    monkeypatch.setattr(bootstrap, "is_debian", lambda: False)
    with pytest.raises(B2ctError) as refusal:
        bootstrap.require_programs({"no-such-program": "its-package"})
    assert "b2ct iso build" in refusal.value.hint
    assert "apt" not in refusal.value.hint


def test_ubuntus_restriction_of_user_namespaces_is_named(tmp_path: Path, monkeypatch) -> None:
    refusal_text = "unshare: write failed /proc/self/uid_map: Operation not permitted"
    for name in ("unshare", "mmdebstrap", "newuidmap", "apparmor_restrict_unprivileged_userns"):
        (tmp_path / name).write_text(f"#!/bin/sh\necho {refusal_text} >&2; exit 1\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr(bootstrap, "_KEYRING", tmp_path / "unshare")
    monkeypatch.setattr(bootstrap, "_APPARMOR_RESTRICTION", tmp_path / name)
    with pytest.raises(B2ctError, match=refusal_text) as refusal:
        bootstrap.require_programs({})
    assert "sysctl kernel.apparmor_restrict_unprivileged_userns=0" in refusal.value.hint


def test_setpriv_without_pdeathsig_is_reported(tmp_path: Path, monkeypatch) -> None:
    """``tied`` needs that option, so that a child process dies with its parent."""
    (tmp_path / "setpriv").write_text("#!/bin/sh\necho ' --reuid <uid>'\n")
    (tmp_path / "setpriv").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(MediaError, match="lacks --pdeathsig"):
        tied(["true"])
    result = CliRunner().invoke(main, ["deploy", "no-such-site"])
    assert (result.exit_code, "lacks --pdeathsig" in result.stderr) == (2, True)


def test_missing_ssh_program_is_reported(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(NotReachableError, match="ssh is not installed"):
        NodeBackend(Connection("127.0.0.1"), None, 1).run("true")
