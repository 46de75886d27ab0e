"""The repositories' GnuPG home folders stay in the cache, but their gpg-agent must not linger."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers import el
from tests.containers.vendor import Package, Vendor
from tests.support.keys import KeyMaker


@pytest.fixture
def gpg_home() -> Iterator[Path]:
    """Yield a GnuPG home folder with a signing key and a running gpg-agent."""
    maker = KeyMaker()
    maker.make("b2ct tests")
    assert has_agent(maker.home)
    yield maker.home
    maker.close()


def has_agent(home: Path) -> bool:
    argv = ["gpg-connect-agent", "--homedir", home, "--no-autostart", "GETINFO pid", "/bye"]
    return subprocess.run(argv, capture_output=True, check=False).stdout.startswith(b"D ")


def test_no_gpg_agent_is_left_running_after_signing(
    gpg_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Try all three signers: a mock vendor's repository, a detached signature and an RPM."""
    monkeypatch.setattr(Vendor, "_gpg_home", gpg_home)
    monkeypatch.setattr(el, "_GPG_HOME", gpg_home)
    monkeypatch.setattr(el, "key_file", lambda: None)
    folder = gpg_home / "repository"
    Vendor("b2ct tests", gpg_home, "example.org").dnf_repository([Package("one")], "1", folder)
    assert not has_agent(gpg_home)
    (package,) = folder.glob("*.rpm")
    el._gpg("--armor", "--detach-sign", str(package))
    assert not has_agent(gpg_home)
    el._sign([package], gpg_home)
    assert not has_agent(gpg_home)
