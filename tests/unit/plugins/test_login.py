"""oneadmin's password: in oned and in the file, wherever a run was killed."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client
from ansible_collections.b2ct.cloud.plugins.modules import opennebula_login

from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest


def good(cloud: ModuleCloud, password: str) -> bool:
    """Whether file and oned have the password, and nothing else is left."""
    login = f"oneadmin:{password}"
    left = {path.name for path in cloud.auth_file.parent.glob("*one_auth*")}
    return (
        cloud.auth_file.read_text() == login + "\n"
        and cloud.auth_file.stat().st_mode & 0o777 == 0o600
        and cloud.oned.world.authenticate(login) is not None
        and left == {"one_auth"}
    )


def test_the_password_is_changed_once(cloud: ModuleCloud) -> None:
    assert cloud.run_ok("login", password=PASSWORD)["changed"] is False
    assert cloud.run_ok("login", password="another-one", check=True)["changed"] is True
    assert good(cloud, PASSWORD)
    answer = cloud.run_ok("login", password="another-one")
    assert answer["changed"] is True
    assert "another-one" not in str(answer)
    assert good(cloud, "another-one")
    assert cloud.run_ok("login", password="another-one")["changed"] is False


def test_before_the_first_start_only_the_file_is_written(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    cloud.auth_file.unlink()
    cloud.run_ok("login", password="first", first_start=True)
    assert cloud.auth_file.read_text() == "oneadmin:first\n"
    assert cloud.auth_file.stat().st_mode & 0o777 == 0o600
    assert cloud.oned.calls == []


class Killed(BaseException):
    """The process ends here."""


def deadly(monkeypatch: pytest.MonkeyPatch, point: int) -> None:
    """Kill the module at this point: before or after one of the steps that leave traces."""
    passed = 0

    def step() -> None:
        nonlocal passed
        passed += 1
        if passed == point:
            raise Killed

    def around(function: Callable[..., Any]) -> Callable[..., Any]:
        def run(*arguments: Any, **named: Any) -> Any:
            step()
            result = function(*arguments, **named)
            step()
            return result

        return run

    monkeypatch.setattr(os, "fsync", around(os.fsync))
    monkeypatch.setattr(Client, "call", around(Client.call))
    monkeypatch.setattr(Path, "replace", around(Path.replace))


@pytest.mark.parametrize("following", ["second", "third", PASSWORD])
def test_every_killed_run_is_taken_up(cloud: ModuleCloud, following: str) -> None:
    """Also where the vault has yet another password by then, or the first one again."""
    point = 0
    killed = True
    while killed:
        point += 1
        with pytest.MonkeyPatch.context() as patch:
            deadly(patch, point)
            try:
                opennebula_login._change_password(
                    cloud.oned.endpoint, cloud.auth_file, "oneadmin:second"
                )
                killed = False
            except Killed:
                pass
        cloud.run_ok("login", password=following)
        assert good(cloud, following), f"killed at point {point}"
        cloud.run_ok("login", password=PASSWORD)
    assert point > 10


def test_what_an_older_version_left_is_taken_up(cloud: ModuleCloud) -> None:
    """It told oned first, was killed, and had nothing but the old password in the file."""
    cloud.auth_file.write_text("oneadmin:the old one\n")
    cloud.run_ok("login", password=PASSWORD)
    assert good(cloud, PASSWORD)


def test_an_unknown_password_is_told(cloud: ModuleCloud) -> None:
    cloud.auth_file.write_text("oneadmin:not a secret to show\n")
    told = cloud.run_failing("login", password="neither this")
    assert "accepts neither the login in" in told
    assert "write the login that works" in told
    assert "secret to show" not in told
    assert "neither this" not in told
    assert cloud.auth_file.read_text() == "oneadmin:not a secret to show\n"


def test_why_it_fails_is_told(cloud: ModuleCloud) -> None:
    told = cloud.run_failing("login", password="another-one", endpoint="http://127.0.0.1:1/RPC2")
    assert "oned cannot be reached" in told
    assert "systemctl status opennebula" in told
