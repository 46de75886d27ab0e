#!/usr/bin/python
"""The module ``b2ct.cloud.ssh_key_logins``."""

# The code must run with Python 3.7, the oldest version that ansible-core 2.17 supports on a node.
# ruff: noqa: UP006, UP035, UP045

from __future__ import annotations

DOCUMENTATION = r"""
module: ssh_key_logins
short_description: Finds out which users can log in over ssh with a key
description:
  - Checks everything that C(sshd) checks for a login with a key, without logging in. These are the
    account, its shell and expiry, sshd's settings for that user, owner and mode of the home
    directory and of C(authorized_keys), and the keys in it.
  - Use it before password logins are disabled. Changes nothing.
version_added: "0.1.0"
options:
  users:
    description: Users and their public keys.
    type: list
    elements: dict
    required: true
    suboptions:
      name:
        description: Login name.
        type: str
        required: true
      comment:
        description: Ignored.
        type: str
        default: ""
      ssh_keys:
        description: Public keys, of which at least one must be authorized.
        type: list
        elements: str
        required: true
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Check whether an admin can log in with a key
  b2ct.cloud.ssh_key_logins:
    users: "{{ base_admins }}"
  register: logins
"""

RETURN = r"""
usable:
  description: Names of the users who can log in.
  type: list
  elements: str
  returned: always
problems:
  description: The reason for each user who cannot log in.
  type: list
  elements: str
  returned: always
"""

import os
import pwd
import stat
import time
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Dict, List, Optional

from ansible.module_utils.basic import AnsibleModule

_DAY_S = 86400
_NO_LOGIN_SHELLS = ("nologin", "false", "sync", "halt", "shutdown")


def key_body(line: str) -> Optional[str]:
    """Return type and body of a public key, without options and comment."""
    fields = line.split()
    for kind, body in zip(fields, fields[1:]):
        if kind.startswith(("ssh-", "ecdsa-", "sk-")) and body.startswith("AAAA"):
            return f"{kind} {body}"
    return None


def expired(name: str, shadow: str, now: float) -> bool:
    """Return whether an account has expired; ``shadow`` is the text of /etc/shadow."""
    for line in shadow.splitlines():
        fields = line.split(":")
        if fields[0] == name and len(fields) > 7 and fields[7]:
            return int(fields[7]) * _DAY_S <= now
    return False


def settings_problem(
    user_name: str, groups: List[str], settings: Dict[str, List[str]]
) -> Optional[str]:
    """Return the setting of sshd (``sshd -T``) that prevents a login; None if there is none."""
    if settings.get("pubkeyauthentication", ["yes"]) != ["yes"]:
        return "sshd accepts no keys (PubkeyAuthentication)"
    for list_kind, names in (("users", [user_name]), ("groups", groups)):
        allowed = settings.get(f"allow{list_kind}", [])
        denied = settings.get(f"deny{list_kind}", [])
        if any(fnmatchcase(name, pattern) for name in names for pattern in denied):
            return f"sshd denies it (Deny{list_kind.capitalize()})"
        patterns = [pattern.split("@")[0] for pattern in allowed]
        if allowed and not any(
            fnmatchcase(name, pattern) for name in names for pattern in patterns
        ):
            return f"sshd does not allow it (Allow{list_kind.capitalize()})"
    return None


def parse_settings(text: str) -> Dict[str, List[str]]:
    """Return the settings in the output of ``sshd -T``."""
    settings: Dict[str, List[str]] = {}
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        settings.setdefault(name.lower(), []).extend(value.split())
    return settings


def mode_problem(path: Path, uid: int) -> Optional[str]:
    """Return why sshd's StrictModes would refuse a file or folder; None if it would not."""
    try:
        status = path.stat()
    except OSError as error:
        return f"{path}: {error.strerror}"
    if status.st_uid not in (0, uid):
        return f"{path} belongs to another user"
    if status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        return f"{path} is writable for others (mode {stat.S_IMODE(status.st_mode):04o})"
    return None


def files_problem(account: Any, user_keys: List[str], patterns: List[str]) -> Optional[str]:  # noqa: ANN401
    """Return why sshd would accept none of a user's keys, or None if it accepts one.

    ``patterns`` are the paths of sshd's ``AuthorizedKeysFile``, and ``account`` is the user's
    passwd entry.
    """
    problem = None
    home = Path(account.pw_dir)
    for pattern in patterns:
        expanded = pattern.replace("%%", "%").replace("%h", account.pw_dir)
        path = home / expanded.replace("%u", account.pw_name)
        if not path.exists():
            problem = problem or f"{path} is missing"
            continue
        checked_paths = [path, path.parent, *([home] if home in path.parents else [])]
        for checked_path in checked_paths:
            wrong_mode = mode_problem(checked_path, account.pw_uid)
            if wrong_mode:
                return wrong_mode
        lines = path.read_text(encoding="utf-8", errors="replace").splitlines()
        authorized_keys = {key_body(line) for line in lines if not line.lstrip().startswith("#")}
        if authorized_keys & {key_body(line) for line in user_keys} - {None}:
            return None
        problem = f"none of the user's keys is in {path}"
    return problem or "sshd reads no file with keys (AuthorizedKeysFile)"


def login_problem(user: Dict[str, Any], sshd: str, groups: List[str], shadow: str) -> Optional[str]:
    """Return why a user cannot log in; ``sshd`` is the output of ``sshd -T`` for that user."""
    try:
        account = pwd.getpwnam(user["name"])
    except KeyError:
        return "the account does not exist"
    if Path(account.pw_shell).name in _NO_LOGIN_SHELLS or not os.access(account.pw_shell, os.X_OK):
        return f"its shell {account.pw_shell} does not allow logins"
    if expired(user["name"], shadow, time.time()):
        return "the account has expired"
    settings = parse_settings(sshd)
    problem = settings_problem(user["name"], groups, settings)
    patterns = settings.get("authorizedkeysfile", [".ssh/authorized_keys"])
    return problem or files_problem(account, user["ssh_keys"], patterns)


def main() -> None:
    """Report which users can log in with an SSH key, and why the others cannot."""
    user_options = {
        "name": {"type": "str", "required": True},
        "comment": {"type": "str", "default": ""},
        "ssh_keys": {"type": "list", "elements": "str", "required": True, "no_log": False},
    }
    module = AnsibleModule(
        argument_spec={
            "users": {"type": "list", "elements": "dict", "required": True, "options": user_options}
        },
        supports_check_mode=True,
    )
    sshd = module.get_bin_path("sshd", required=True, opt_dirs=["/usr/sbin", "/sbin"])
    shadow = Path("/etc/shadow").read_text(encoding="utf-8", errors="replace")
    usable: List[str] = []
    problems: List[str] = []
    for user in module.params["users"]:
        name = user["name"]
        exit_code, settings, _ = module.run_command(
            [sshd, "-T", "-C", f"user={name},host=h,addr=127.0.0.1"]
        )
        _, groups, _ = module.run_command(["id", "-nG", "--", name])
        # Invalid settings of sshd are reported by the task that checks its configuration.
        reason = login_problem(user, settings if exit_code == 0 else "", groups.split(), shadow)
        if reason:
            problems.append(f"{name}: {reason}")
        else:
            usable.append(name)
    module.exit_json(changed=False, usable=usable, problems=problems)


if __name__ == "__main__":
    main()
