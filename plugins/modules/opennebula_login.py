#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_login``."""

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
"""

EXAMPLES = r"""
- name: Set oneadmin's password
  b2ct.cloud.opennebula_login:
    password: "{{ vault_oneadmin_password }}"
"""

RETURN = ""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.atomic import replace_file
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    AUTHENTICATION,
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    OneError,
    RefusedError,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import connect


def _write_auth_file(path: Path, text: str) -> None:
    """Replace an auth file atomically, with mode 0600 and the owner of its folder."""
    folder_stat = path.parent.stat()
    replace_file(path, text, 0o600, folder_stat.st_uid, folder_stat.st_gid)


def _authenticated_user_id(endpoint: str, auth_file: Path) -> int | None:
    """Return the user ID for an auth file's credentials; None if oned rejects them."""
    try:
        client = connect(endpoint, str(auth_file))
    except OneError:  # the file contains no credentials
        return None
    try:
        return number_of(client.info("one.user.info", -1), "ID")
    except RefusedError as error:
        if error.code == AUTHENTICATION:
            return None
        raise


def _change_password(endpoint: str, auth_file: Path, credentials: str) -> None:
    """Set the password in oned, then in the auth file.

    At any moment, the credentials that oned accepts are in the auth file or in
    ``<auth_file>.next``, so that a run can resume after an interrupted one.
    """
    next_file = auth_file.with_name(f"{auth_file.name}.next")
    for stale_temp_file in auth_file.parent.glob(f".{auth_file.name}*.part"):
        stale_temp_file.unlink()
    user_id = None
    for path in (auth_file, next_file):
        if path.exists():
            user_id = _authenticated_user_id(endpoint, path)
        if user_id is not None:
            path.replace(auth_file)
            break
    if user_id is not None and auth_file.read_text(encoding="utf-8").strip() == credentials:
        next_file.unlink(missing_ok=True)
        return
    _write_auth_file(next_file, credentials + "\n")
    if user_id is not None:
        client = connect(endpoint, str(auth_file))
        client.call("one.user.passwd", user_id, credentials.partition(":")[2])
    elif _authenticated_user_id(endpoint, next_file) is None:
        next_file.unlink()
        raise OneError(
            f"oned accepts neither the login in {auth_file} nor the password of the vault",
            f"it was changed outside of b2ct: write the login that works, user:password, into"
            f" {auth_file}, and run this again",
        )
    next_file.replace(auth_file)


def main() -> None:
    """Set a user's password in oned and in the auth file, and make that file private.

    With ``first_start``, only the file is written: oned reads the password from it when it first
    starts.
    """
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
    credentials = f"{module.params['name']}:{module.params['password']}"
    try:
        before = auth_file.read_text(encoding="utf-8") if auth_file.exists() else ""
        changed = before.strip() != credentials
        if auth_file.exists():
            folder_stat = auth_file.parent.stat()
            changed = module.set_mode_if_different(str(auth_file), 0o600, changed)
            changed = module.set_owner_if_different(str(auth_file), folder_stat.st_uid, changed)
            changed = module.set_group_if_different(str(auth_file), folder_stat.st_gid, changed)
        if module.check_mode:
            pass
        elif not module.params["first_start"]:
            _change_password(module.params["endpoint"], auth_file, credentials)
        elif changed:
            _write_auth_file(auth_file, credentials + "\n")
    except (OneError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
