"""The module ``b2ct.cloud.sbd_watchdog``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: sbd_watchdog
short_description: Finds the watchdog of a host, or loads softdog
version_added: "0.1.0"
description:
  - Loads the kernel module in O(module). When it is empty, loads C(softdog) if the kernel has found
    no hardware watchdog. Fails when O(device) does not exist after that. Does not start the
    watchdog.
  - Returns the kernel module to load at boot; configuring that is left to the caller.
options:
  device:
    description: Device of the watchdog.
    type: path
    default: /dev/watchdog
  module:
    description:
      - Kernel module of the watchdog. Empty for the watchdog that the system has found, or else
        C(softdog).
    type: str
    default: ""
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Find the watchdog
  b2ct.cloud.sbd_watchdog:
    device: /dev/watchdog
"""

RETURN = r"""
identity:
  description: Name of the watchdog as the kernel reports it; empty when check mode loaded none.
  type: str
  returned: success
software:
  description: Whether it is a software watchdog.
  type: bool
  returned: success
module:
  description: Kernel module to load at boot; empty for none.
  type: str
  returned: success
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import run
from ansible_collections.b2ct.cloud.plugins.module_utils.watchdog import (
    SOFT_MODULE,
    behind,
    loaded,
    module_for,
    watchdogs,
)


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "device": {"type": "path", "default": "/dev/watchdog"},
            "module": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    device = module.params["device"]
    needed = module_for(module.params["module"], watchdogs())
    changed = bool(needed) and not loaded(needed)
    if changed and module.check_mode:
        module.exit_json(changed=True, identity="", software=needed == SOFT_MODULE, module=needed)
    if changed:
        rc, _, err = run("modprobe", needed)
        if rc != 0:
            module.fail_json(msg=f"the kernel cannot load {needed}: {err.strip()}")
    devices = watchdogs()
    here = behind(device, devices)
    if here is None or not Path(device).exists():
        others = ", ".join(f"/dev/{one.name} ({one.identity})" for one in devices.values())
        module.fail_json(
            msg=f"the watchdog {device} does not exist; this host has {others or 'none'}"
        )
    else:
        module.exit_json(
            changed=changed, identity=here.identity, software=here.is_software, module=needed
        )


if __name__ == "__main__":
    main()
