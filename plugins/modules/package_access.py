"""The module ``b2ct.cloud.package_access``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: package_access
short_description: Sets the proxy, the certificate authorities and the mirror for apt or dnf
version_added: "0.3.0"
description:
  - Calls neither apt nor dnf, so it also works while they cannot reach their repositories.
  - What an option no longer has is removed, and what the module had switched off comes back.
options:
  proxy:
    description: Address of an HTTP proxy, without credentials; none if empty.
    type: str
    default: ""
  direct:
    description:
      - Domains, hosts and subnets that are reached without the proxy.
      - For apt, only hosts count.
    type: list
    elements: str
    default: []
  trust:
    description: Certificates in PEM form, of CAs that all programs of the node trust.
    type: list
    elements: str
    default: []
  mirror:
    description:
      - Base address of a mirror of Enterprise Linux, above C(BaseOS); the distribution's if empty.
      - Repositories other than BaseOS and AppStream stay unchanged if the mirror lacks them.
    type: str
    default: ""
  packages:
    description: Names to record in C(/etc/b2ct/packages), as packages that the site has asked for.
    type: list
    elements: str
    default: []
extends_documentation_fragment: [b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Get packages through a proxy
  b2ct.cloud.package_access:
    proxy: http://squid.example.org:3128
    direct: [mirror.example.org]
"""

RETURN = r"""
files:
  description: The files that were different.
  returned: success
  type: list
  elements: str
sources_changed:
  description: Whether anything but the record of packages was different.
  returned: success
  type: bool
"""

import subprocess

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.package_access import apply


def main() -> None:
    """Configure the node's proxy, trusted CAs and mirror, and record requested packages.

    ``sources_changed`` is false if only those records in /etc/b2ct/packages have changed.
    """
    module = AnsibleModule(
        argument_spec={
            "proxy": {"type": "str", "default": ""},
            "direct": {"type": "list", "elements": "str", "default": []},
            "trust": {"type": "list", "elements": "str", "default": []},
            "mirror": {"type": "str", "default": ""},
            "packages": {"type": "list", "elements": "str", "default": []},
        },
        supports_check_mode=True,
    )
    try:
        files = apply({**module.params, "ask_mirror": True}, check=module.check_mode)
    except subprocess.CalledProcessError as error:
        module.fail_json(msg=f"{error.cmd[0]} has failed: {error.stderr.strip()}")
    sources_changed = any(not file.startswith("/etc/b2ct/packages/") for file in files)
    module.exit_json(changed=bool(files), files=files, sources_changed=sources_changed)


if __name__ == "__main__":
    main()
