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
def base(tmp_path, monkeypatch):
    """An EL 9 ISO that the admin vouched for."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = cached_base("el9")
    digest = hashlib.sha256(iso.read_bytes()).hexdigest()
    run("base", "add", iso, "--sha256", digest)
    return iso


def run(*arguments, code=0):
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(SITE / "vault-password.example")}
    result = CliRunner().invoke(main, [str(a) for a in arguments], env=environment)
    assert result.exit_code == code, result.output
    return result
