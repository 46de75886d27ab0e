"""Workstations other than the tests' own: another locale, no Linux, no Debian, an old setpriv."""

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
def test_the_vault_opens_in_the_c_locale(monkeypatch, capfd) -> None:
    monkeypatch.setenv("LC_ALL", "C")
    words = ["vault", "view", str(EXAMPLE), "--vault-password-file", PASSWORD]
    assert CliRunner().invoke(main, words).exit_code == 0
    assert "vault_root_password" in capfd.readouterr().out


def test_ssh_sends_a_locale_that_nodes_have(monkeypatch) -> None:
    @click.command()
    @login_options
    def command(**_: object) -> None:
        click.echo(os.environ["LC_ALL"])

    monkeypatch.setenv("LC_ALL", "de_DE.UTF-8")
    assert CliRunner().invoke(command).output == "C.UTF-8\n"
    assert os.environ["LC_ALL"] == "de_DE.UTF-8"


@pytest.mark.slow
def test_a_site_is_described_without_linux(tmp_path: Path) -> None:
    site = "inventories/torino"
    new = ["new", "torino", "--domain", "example.org", "--ssh-key", SSH_KEY, "--disk", "only"]
    example = [str(EXAMPLE), "--vault-password-file", PASSWORD]
    commands = [
        [*new, "--release", "debian-13", "--yes"],
        ["show", site],
        ["show", site, "-o", "site.html", "--format", "html"],
        ["check", *example],
        ["kickstart", *example, "-o", "kickstarts"],
        ["schema"],
        ["base", "list"],
    ]
    done = subprocess.run(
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
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "site.html").exists()
    assert list((tmp_path / "kickstarts").glob("*.ks"))


@pytest.mark.parametrize(
    ("line", "way"),
    [("deploy . -K", "ansible-playbook -i"), ("status .", "VM"), ("usb list", "VM")],
)
def test_a_command_that_needs_linux_says_so_at_once(line: str, way: str, monkeypatch) -> None:
    assert CliRunner().invoke(main, [*line.split(), "--help"]).exit_code == 0
    monkeypatch.setattr(sys, "platform", "darwin")
    done = CliRunner().invoke(main, line.split())
    assert done.exit_code == 2
    assert done.output.startswith(f"error: b2ct {line.split(maxsplit=1)[0]} needs Linux\n")
    assert way in done.output
    assert CliRunner().invoke(main, [*line.split(), "--help"]).exit_code == 0


def test_without_debian_nobody_is_sent_to_apt(monkeypatch) -> None:
    monkeypatch.setattr(bootstrap, "is_debian", lambda: False)
    with pytest.raises(B2ctError) as refusal:
        bootstrap.require_programs({"no-such-program": "its-package"})
    assert "b2ct iso build" in refusal.value.hint
    assert "apt" not in refusal.value.hint


def test_a_setpriv_that_is_too_old_is_named(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "setpriv").write_text("#!/bin/sh\necho ' --reuid <uid>'\n")
    (tmp_path / "setpriv").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(MediaError, match="lacks --pdeathsig"):
        tied(["true"])
    done = CliRunner().invoke(main, ["deploy", "no-such-site"])
    assert (done.exit_code, "lacks --pdeathsig" in done.stderr) == (2, True)


def test_a_missing_ssh_is_named(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(NotReachableError, match="ssh is not installed"):
        NodeBackend(Connection("127.0.0.1"), None, 1).run("true")
