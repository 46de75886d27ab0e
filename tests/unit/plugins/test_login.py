"""oneadmin's password stays the same in oned and in one_auth, wherever a run is killed."""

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


def is_password_in_sync(cloud: ModuleCloud, password: str) -> bool:
    """Return whether oned and a private one_auth have the password, with no leftover files."""
    login = f"oneadmin:{password}"
    auth_files = {path.name for path in cloud.auth_file.parent.glob("*one_auth*")}
    return (
        cloud.auth_file.read_text() == login + "\n"
        and cloud.auth_file.stat().st_mode & 0o777 == 0o600
        and cloud.oned.world.authenticate(login) is not None
        and auth_files == {"one_auth"}
    )


def test_password_change_updates_oned_and_file_and_is_idempotent(cloud: ModuleCloud) -> None:
    assert cloud.run_ok("login", password=PASSWORD)["changed"] is False
    assert cloud.run_ok("login", password="another-one", check=True)["changed"] is True
    assert is_password_in_sync(cloud, PASSWORD)
    result = cloud.run_ok("login", password="another-one")
    assert result["changed"] is True
    assert "another-one" not in str(result)
    assert is_password_in_sync(cloud, "another-one")
    assert cloud.run_ok("login", password="another-one")["changed"] is False


def test_before_the_first_start_only_the_file_is_written(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    cloud.auth_file.unlink()
    cloud.run_ok("login", password="first", first_start=True)
    assert cloud.auth_file.read_text() == "oneadmin:first\n"
    assert cloud.auth_file.stat().st_mode & 0o777 == 0o600
    assert cloud.oned.calls == []


class SimulatedKill(BaseException):
    """Stands for the process being killed."""


def kill_at_point(monkeypatch: pytest.MonkeyPatch, point: int) -> None:
    """Raise ``SimulatedKill`` at the nth point before or after an fsync, oned call or rename."""
    points_passed = 0

    def maybe_kill() -> None:
        nonlocal points_passed
        points_passed += 1
        if points_passed == point:
            raise SimulatedKill

    def with_kill_points(function: Callable[..., Any]) -> Callable[..., Any]:
        def run(*arguments: Any, **named: Any) -> Any:
            maybe_kill()
            result = function(*arguments, **named)
            maybe_kill()
            return result

        return run

    monkeypatch.setattr(os, "fsync", with_kill_points(os.fsync))
    monkeypatch.setattr(Client, "call", with_kill_points(Client.call))
    monkeypatch.setattr(Path, "replace", with_kill_points(Path.replace))


@pytest.mark.parametrize("next_password", ["second", "third", PASSWORD])
def test_next_run_recovers_from_a_kill_at_any_point(cloud: ModuleCloud, next_password: str) -> None:
    """The next run may set the same password, another one, or the original one again."""
    point = 0
    killed = True
    while killed:
        point += 1
        with pytest.MonkeyPatch.context() as patch:
            kill_at_point(patch, point)
            try:
                opennebula_login._change_password(
                    cloud.oned.endpoint, cloud.auth_file, "oneadmin:second"
                )
                killed = False
            except SimulatedKill:
                pass
        cloud.run_ok("login", password=next_password)
        assert is_password_in_sync(cloud, next_password), f"killed at point {point}"
        cloud.run_ok("login", password=PASSWORD)
    assert point > 10


def test_stale_auth_file_is_repaired_if_oned_has_the_desired_password(cloud: ModuleCloud) -> None:
    """An older b2ct changed oned first; a kill then left only the old password in the file."""
    cloud.auth_file.write_text("oneadmin:the old one\n")
    cloud.run_ok("login", password=PASSWORD)
    assert is_password_in_sync(cloud, PASSWORD)


def test_unknown_password_in_oned_is_reported_without_showing_secrets(cloud: ModuleCloud) -> None:
    cloud.auth_file.write_text("oneadmin:not a secret to show\n")
    message = cloud.run_failing("login", password="neither this")
    assert "accepts neither the login in" in message
    assert "write the login that works" in message
    assert "secret to show" not in message
    assert "neither this" not in message
    assert cloud.auth_file.read_text() == "oneadmin:not a secret to show\n"


def test_unreachable_oned_is_reported_with_a_hint(cloud: ModuleCloud) -> None:
    message = cloud.run_failing("login", password="another-one", endpoint="http://127.0.0.1:1/RPC2")
    assert "oned cannot be reached" in message
    assert "systemctl status opennebula" in message
