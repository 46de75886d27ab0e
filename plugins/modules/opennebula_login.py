#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_login``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_login
short_description: Sets the password of the user that OpenNebula's own programs use
version_added: "0.2.0"
description:
  - Sets a user's password in oned and in the file from which programs read this user's login.
  - Can be interrupted at any point. The next run finds out which login oned accepts and continues
    from there, even if the password was changed again in the meantime.
options:
  name:
    description: Name of the user.
    type: str
    default: oneadmin
  password:
    description: Password of the user.
    type: str
    required: true
  first_start:
    description:
      - Whether oned was never started. Then only the file is written, from which oned reads the
        password at its first start.
    type: bool
    default: false
  endpoint:
    description: XML-RPC endpoint of oned on this host.
    type: str
    default: http://127.0.0.1:2633/RPC2
  auth_file:
    description:
      - File with C(user:password) on its first line. It gets the owner of its directory, and other
        users cannot read it.
    type: path
    default: /var/lib/one/.one/one_auth
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Set oneadmin's password
  b2ct.cloud.opennebula_login:
    password: "{{ vault_oneadmin_password }}"
"""

RETURN = ""

import os
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    AUTHENTICATION,
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    OneError,
    RefusedError,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import connect


def _write(path: Path, text: str) -> None:
    """Replace the file of a login atomically, with its final owner and mode."""
    temporary = path.with_name(f".{path.name}.part")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as stream:
        folder = path.parent.stat()
        os.fchown(descriptor, folder.st_uid, folder.st_gid)
        stream.write(text)
        stream.flush()
        os.fsync(descriptor)
    temporary.replace(path)


def _number(endpoint: str, auth_file: Path) -> int | None:
    """Return the ID of the user whose login is in a file; None if oned refuses the login."""
    try:
        client = connect(endpoint, str(auth_file))
    except OneError:  # it contains no login
        return None
    try:
        return number_of(client.info("one.user.info", -1), "ID")
    except RefusedError as error:
        if error.code == AUTHENTICATION:
            return None
        raise


def _set(endpoint: str, auth_file: Path, login: str) -> None:
    """Set the password in oned, then in the file.

    At any moment the login that oned accepts is in this file or in the one for the following
    login beside it, so that a run can continue after an interrupted one.
    """
    following = auth_file.with_name(f"{auth_file.name}.next")
    for left in auth_file.parent.glob(f".{auth_file.name}*.part"):
        left.unlink()
    number = None
    for path in (auth_file, following):
        if path.exists():
            number = _number(endpoint, path)
        if number is not None:
            path.replace(auth_file)
            break
    if number is not None and auth_file.read_text(encoding="utf-8").strip() == login:
        following.unlink(missing_ok=True)
        return
    _write(following, login + "\n")
    if number is not None:
        client = connect(endpoint, str(auth_file))
        client.call("one.user.passwd", number, login.partition(":")[2])
    elif _number(endpoint, following) is None:
        following.unlink()
        raise OneError(
            f"oned accepts neither the login in {auth_file} nor the password of the vault",
            f"it was changed outside of b2ct: write the login that works, user:password, into"
            f" {auth_file}, and run this again",
        )
    following.replace(auth_file)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "name": {"type": "str", "default": "oneadmin"},
            "password": {"type": "str", "required": True, "no_log": True},
            "first_start": {"type": "bool", "default": False},
            "endpoint": {"type": "str", "default": DEFAULT_ENDPOINT},
            "auth_file": {"type": "path", "default": DEFAULT_AUTH_FILE},
        },
        supports_check_mode=True,
    )
    auth_file = Path(module.params["auth_file"])
    login = f"{module.params['name']}:{module.params['password']}"
    try:
        before = auth_file.read_text(encoding="utf-8") if auth_file.exists() else ""
        changed = before.strip() != login
        if auth_file.exists():
            folder = auth_file.parent.stat()
            changed = module.set_mode_if_different(str(auth_file), 0o600, changed)
            changed = module.set_owner_if_different(str(auth_file), folder.st_uid, changed)
            changed = module.set_group_if_different(str(auth_file), folder.st_gid, changed)
        if module.check_mode:
            pass
        elif not module.params["first_start"]:
            _set(module.params["endpoint"], auth_file, login)
        elif changed:
            _write(auth_file, login + "\n")
    except (OneError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
