"""Run `b2ct new --servers` on a list that the test gives as text."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import SSH_KEY

FOLDER = Path("inventories/torino")
#: A MAC address without its last digit.
MAC = "52:54:00:00:01:0"


def b2ct(*arguments: str, answers: str | None = None) -> Result:
    return CliRunner().invoke(main, arguments, input=answers)


def run_with_list(text: str, options: str = "", answers: str | None = None) -> Result:
    """Run ``b2ct new`` with a list, or without one if ``text`` is empty."""
    Path("servers.csv").write_text(text)
    arguments = ["--domain", "example.org", "--ssh-key", SSH_KEY, *shlex.split(options)]
    if text:
        arguments += ["--servers", "servers.csv"]
    return b2ct("new", "torino", *arguments, answers=answers)


def checked_site(text: str, options: str = "") -> Site:
    result = run_with_list(text, options)
    assert result.exit_code == 0, result.output
    check_result = b2ct("check", "torino")
    assert check_result.exit_code == 0, check_result.output
    return load_site(FOLDER)


def roles_of(site: Site) -> dict[str, str]:
    return {name: " ".join(node.roles) for name, node in site.nodes.items()}


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True, raising=False)
