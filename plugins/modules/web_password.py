"""The module ``b2ct.cloud.web_password``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: web_password
short_description: Keeps a random password in a file of the node, and returns its bcrypt hash
version_added: "0.4.0"
description:
  - For a web server whose clients are all on the same node. The password never leaves the node.
  - Makes the password if the file is missing or empty. Only its owner and O(group) can read it.
  - The hash comes from the node's libcrypt, and is the same in each run.
extends_documentation_fragment:
  - b2ct.cloud.attributes.no_diff
options:
  path:
    description: The file with the password. Its directory must exist.
    type: path
    required: true
  group:
    description: The group that may read it.
    type: str
    required: true
"""

EXAMPLES = r"""
- name: Make the password of Prometheus
  b2ct.cloud.web_password:
    path: /etc/b2ct/prometheus/prometheus.password
    group: prometheus
"""

RETURN = r"""
hash:
  description: The bcrypt hash; empty in check mode if there is no password yet.
  type: str
  returned: success
"""

import ctypes
import ctypes.util
import hashlib
import secrets
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.atomic import replace_file


def bcrypt(password: bytes) -> str:
    """Return a password's bcrypt hash, computed with the system's libcrypt.

    If libcrypt lacks bcrypt, the result does not start with ``$2b$``. The password has 256 random
    bits, so the lowest cost and a derived salt are enough.
    """
    crypt = ctypes.CDLL(ctypes.util.find_library("crypt") or "libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    salt = hashlib.sha256(password).hexdigest()[:21] + "."
    return bytes(crypt(password, f"$2b$04${salt}".encode()) or b"").decode()


def main() -> None:
    """Create a random password file if there is none, and return its bcrypt hash."""
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "group": {"type": "str", "required": True},
        },
        supports_check_mode=True,
    )
    path = Path(module.params["path"])
    changed = not (path.exists() and path.read_bytes().strip())
    if changed and module.check_mode:
        module.exit_json(changed=True, hash="")
    if changed:
        replace_file(path, secrets.token_hex(32), 0o600)
    changed = module.set_group_if_different(str(path), module.params["group"], changed)
    changed = module.set_mode_if_different(str(path), "0640", changed)
    hashed = bcrypt(path.read_bytes().strip())
    if not hashed.startswith("$2b$"):
        module.fail_json(msg="This node's libcrypt has no bcrypt; libxcrypt 4 has it")
    module.exit_json(changed=changed, hash=hashed)


if __name__ == "__main__":
    main()
