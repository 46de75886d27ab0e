"""The homes of the repositories' keys stay in the cache, but their gpg-agent must not stay."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers import el
from tests.containers.vendor import Package, Vendor
from tests.support.keys import KeyMaker


@pytest.fixture
def home() -> Iterator[Path]:
    maker = KeyMaker()
    maker.make("b2ct tests")
    assert has_agent(maker.home)
    yield maker.home
    maker.close()


def has_agent(home: Path) -> bool:
    argv = ["gpg-connect-agent", "--homedir", home, "--no-autostart", "GETINFO pid", "/bye"]
    return subprocess.run(argv, capture_output=True, check=False).stdout.startswith(b"D ")


def test_signing_ends_the_agent(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Vendor, "_gpg_home", home)
    monkeypatch.setattr(el, "_GPG", home)
    monkeypatch.setattr(el, "key_file", lambda: None)
    folder = home / "repository"
    Vendor("b2ct tests", home, "example.org").dnf_repository([Package("one")], "1", folder)
    assert not has_agent(home)
    (package,) = folder.glob("*.rpm")
    el._gpg("--armor", "--detach-sign", str(package))
    assert not has_agent(home)
    el._sign([package], home)
    assert not has_agent(home)
