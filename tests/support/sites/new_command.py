"""Run `b2ct new` in a folder of the test."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import LoadedSite
from tests.support.sites.site_texts import SSH_KEY


@pytest.fixture(autouse=True)
def blank_workstation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Isolate the test in an empty home folder, as root on the host ``laptop``."""
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE", "SUDO_USER", "LANG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("XDG_CONFIG_HOME")
    monkeypatch.setenv("USER", "root")
    monkeypatch.setattr("socket.gethostname", lambda: "laptop")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def run_new(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["new", *arguments])


REQUIRED_OPTIONS = ("--domain", "cloud.example.org", "--ssh-key", SSH_KEY, "--disk", "only")


def hints_except_macs(loaded: LoadedSite) -> list[str]:
    """Return the hints of a site's notes, except those that advise adding MAC addresses."""
    return [note.hint for note in loaded.notes if not note.hint.startswith("add macs:")]
