"""Tests of the ssh_key_logins module: every reason why sshd would refuse a user's key."""

from __future__ import annotations

import os
import pwd
import runpy
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

MODULE = runpy.run_path(
    str(Path(__file__).parents[3] / "plugins" / "modules" / "ssh_key_logins.py"), run_name="module"
)
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a"
OTHER_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA"
SSHD_CONFIG = (
    "pubkeyauthentication yes\nauthorizedkeysfile .ssh/authorized_keys .ssh/authorized_keys2\n"
)
LoginProblem = Callable[..., str | None]


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """Provide a home directory with safe permissions whose authorized_keys lists KEY."""
    (tmp_path / ".ssh").mkdir(mode=0o700)
    keys = tmp_path / ".ssh" / "authorized_keys"
    keys.write_text(f"# the admin's\n{KEY} ada@home\n")
    keys.chmod(0o600)
    tmp_path.chmod(0o755)
    return tmp_path


@pytest.fixture
def login_problem(home: Path, monkeypatch: pytest.MonkeyPatch) -> LoginProblem:
    """Provide a function that returns why ada cannot log in, or None.

    Her account has the UID of the test process and the ``home`` fixture as home directory.
    """

    def check_login(
        sshd: str = SSHD_CONFIG, shell: str = "/bin/sh", shadow: str = "", keys: Any = (KEY,)
    ) -> Any:
        account = SimpleNamespace(
            pw_name="ada", pw_dir=str(home), pw_uid=os.getuid(), pw_shell=shell
        )
        monkeypatch.setattr(pwd, "getpwnam", lambda _: account)
        return MODULE["login_problem"](
            {"name": "ada", "ssh_keys": list(keys)}, sshd, ["ada", "wheel"], shadow
        )

    return check_login


def test_user_with_authorized_key_has_no_login_problem(login_problem: LoginProblem) -> None:
    assert login_problem() is None


def test_key_matches_despite_options_and_different_comment(
    login_problem: LoginProblem, home: Path
) -> None:
    (home / ".ssh" / "authorized_keys").write_text(f'from="10.0.0.0/8" {KEY} elsewhere\n')
    assert login_problem(keys=[f"{KEY} here"]) is None


def test_key_in_authorized_keys2_is_accepted(login_problem: LoginProblem, home: Path) -> None:
    (home / ".ssh" / "authorized_keys").rename(home / ".ssh" / "authorized_keys2")
    assert login_problem() is None


def test_missing_account_is_reported() -> None:
    user = {"name": "nobody-of-that-name", "ssh_keys": [KEY]}
    assert MODULE["login_problem"](user, SSHD_CONFIG, [], "") == "the account does not exist"


@pytest.mark.parametrize("shell", ["/usr/sbin/nologin", "/bin/false", "/bin/there-is-no-shell"])
def test_nologin_or_missing_shell_is_reported(login_problem: LoginProblem, shell: str) -> None:
    assert "does not allow logins" in str(login_problem(shell=shell))


@pytest.mark.parametrize(
    ("shadow", "expired"),
    [
        ("ada:!:19000:0:99999:7:::\n", False),
        ("ada:*:19000:0:99999:7::1:\n", True),
        ("ada:*:19000:0:99999:7::99999:\n", False),
        ("bob:*:19000:0:99999:7::1:\n", False),
    ],
)
def test_account_is_expired_only_with_past_date_in_its_shadow_entry(
    login_problem: LoginProblem, shadow: str, expired: bool
) -> None:
    """The eighth field is the expiry date in days since 1970. The user who logs in is ada."""
    assert (login_problem(shadow=shadow) == "the account has expired") is expired


@pytest.mark.parametrize(
    ("sshd", "message"),
    [
        ("pubkeyauthentication no\n", "accepts no keys"),
        (f"{SSHD_CONFIG}allowusers bob\n", "AllowUsers"),
        (f"{SSHD_CONFIG}denyusers a*\n", "DenyUsers"),
        (f"{SSHD_CONFIG}allowgroups staff\n", "AllowGroups"),
        (f"{SSHD_CONFIG}denygroups wheel\n", "DenyGroups"),
        ("authorizedkeysfile none\n", "missing"),
        ("authorizedkeysfile /etc/ssh/keys/%u\n", "/etc/ssh/keys/ada is missing"),
    ],
)
def test_sshd_setting_that_blocks_the_login_is_reported(
    login_problem: LoginProblem, sshd: str, message: str
) -> None:
    assert message in str(login_problem(sshd=sshd))


@pytest.mark.parametrize(
    "allow_setting", ["allowusers ada", "allowusers a*@10.0.0.1", "allowgroups wheel"]
)
def test_user_matching_allowusers_or_allowgroups_can_log_in(
    login_problem: LoginProblem, allow_setting: str
) -> None:
    """The user is ada, and she is in the group wheel."""
    assert login_problem(sshd=f"{SSHD_CONFIG}{allow_setting}\n") is None


@pytest.mark.parametrize("path", [".", ".ssh", ".ssh/authorized_keys"])
def test_world_writable_home_or_key_file_is_reported(
    login_problem: LoginProblem, home: Path, path: str
) -> None:
    (home / path).chmod(0o777)
    assert "writable for others" in str(login_problem())


def test_other_or_commented_out_key_is_not_accepted(
    login_problem: LoginProblem, home: Path
) -> None:
    (home / ".ssh" / "authorized_keys").write_text(f"{OTHER_KEY}\n#{KEY}\n")
    assert "none of the user's keys" in str(login_problem())


def test_missing_authorized_keys_file_is_reported(login_problem: LoginProblem, home: Path) -> None:
    (home / ".ssh" / "authorized_keys").unlink()
    assert "authorized_keys is missing" in str(login_problem())


def test_user_without_a_valid_key_is_reported(login_problem: LoginProblem) -> None:
    assert "none of the user's keys" in str(login_problem(keys=["not a key"]))
