"""The module ``b2ct.cloud.sbd_watchdog``."""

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
    SOFTDOG_MODULE,
    is_module_loaded,
    module_for,
    watchdog_for_device,
    watchdogs,
)


def main() -> None:
    """Load the watchdog's kernel module if needed, and report the watchdog of ``device``."""
    module = AnsibleModule(
        argument_spec={
            "device": {"type": "path", "default": "/dev/watchdog"},
            "module": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    device = module.params["device"]
    kernel_module = module_for(module.params["module"], watchdogs())
    changed = bool(kernel_module) and not is_module_loaded(kernel_module)
    if changed and module.check_mode:
        module.exit_json(
            changed=True,
            identity="",
            software=kernel_module == SOFTDOG_MODULE,
            module=kernel_module,
        )
    if changed:
        rc, _, err = run("modprobe", kernel_module)
        if rc != 0:
            module.fail_json(msg=f"the kernel cannot load {kernel_module}: {err.strip()}")
    devices = watchdogs()
    watchdog = watchdog_for_device(device, devices)
    if watchdog is None or not Path(device).exists():
        available = ", ".join(f"/dev/{other.name} ({other.identity})" for other in devices.values())
        module.fail_json(
            msg=f"the watchdog {device} does not exist; this host has {available or 'none'}"
        )
    else:
        module.exit_json(
            changed=changed,
            identity=watchdog.identity,
            software=watchdog.is_software,
            module=kernel_module,
        )


if __name__ == "__main__":
    main()
