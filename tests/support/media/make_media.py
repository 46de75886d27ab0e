"""A site and a base ISO for making media."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.media.bases import cached_base

ROOT = Path(__file__).resolve().parents[3]
SITE = ROOT / "inventories/example"


@pytest.fixture
def base_iso(tmp_path, monkeypatch):
    """An EL 9 base ISO, added to an empty store with ``b2ct base add --sha256``."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = cached_base("el9")
    digest = hashlib.sha256(iso.read_bytes()).hexdigest()
    run_b2ct("base", "add", iso, "--sha256", digest)
    return iso


def run_b2ct(*arguments, code=0):
    """Run b2ct with the example's vault password, and assert that it exits with ``code``."""
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(SITE / "vault-password.example")}
    result = CliRunner().invoke(main, [str(argument) for argument in arguments], env=environment)
    assert result.exit_code == code, result.output
    return result
