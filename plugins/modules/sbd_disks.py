"""The module ``b2ct.cloud.sbd_disks``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: sbd_disks
short_description: Checks the disks of SBD, and initializes empty ones
version_added: "0.1.0"
description:
  - Finds each disk by its WWID and reads its contents. Fails, with all reasons at once, when a disk
    is missing or has too few paths, and when it contains anything but an SBD header with the
    expected timeouts and may not be erased.
  - With O(make), writes the header on disks that have none. An expected header is never
    overwritten. Run this on one member only.
options:
  disks:
    description: Disks by name, each with C(wwid) and C(paths).
    type: dict
    required: true
  watchdog_timeout:
    description: Watchdog timeout in the header in seconds.
    type: int
    required: true
  msgwait:
    description: Seconds after which a message counts as received; C(msgwait) in the header.
    type: int
    required: true
  make:
    description: Whether to write missing headers.
    type: bool
    default: false
  running:
    description: Hosts on which SBD runs. No header is replaced while there is any.
    type: list
    elements: str
    default: []
extends_documentation_fragment: [b2ct.cloud.attributes, b2ct.cloud.disks]
"""

EXAMPLES = r"""
- name: Initialize the disk of SBD
  b2ct.cloud.sbd_disks:
    disks: {sbd1: {wwid: 3600508b400105e2100009000004b0000, paths: 2}}
    watchdog_timeout: 30
    msgwait: 60
    make: true
  run_once: true
"""

RETURN = r"""
devices:
  description: Device of each disk.
  type: dict
  returned: success
sizes:
  description: Size of each disk in bytes.
  type: dict
  returned: success
running:
  description: Whether SBD runs on this host.
  type: bool
  returned: success
erases:
  description: Disks whose contents are erased, with consent, when headers are written.
  type: list
  elements: str
  returned: success
steps:
  description: The changes that were made, or in check mode would be made.
  type: list
  elements: str
  returned: success
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import (
    ERASE_OPTION,
    inspect_each_lun,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.sbd import (
    SbdHeader,
    foreign_disks,
    header_refusals,
    header_steps,
    inspect_sbd_disk,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import StepRunner


def main() -> None:
    """Inspect the SBD disks; with ``make``, write the SBD header where it is needed.

    The option ``running`` lists the nodes on which SBD runs, and the result ``running`` says
    whether it runs here. ``erases`` names the disks whose contents a header overwrites.
    """
    module = AnsibleModule(
        argument_spec={
            "disks": {"type": "dict", "required": True},
            "watchdog_timeout": {"type": "int", "required": True},
            "msgwait": {"type": "int", "required": True},
            **ERASE_OPTION,
            "make": {"type": "bool", "default": False},
            "running": {"type": "list", "elements": "str", "default": []},
        },
        supports_check_mode=True,
    )
    params = module.params
    expected = SbdHeader(params["watchdog_timeout"], params["msgwait"])
    disks, problems = inspect_each_lun(params["disks"], lambda lun: inspect_sbd_disk(run, lun))
    sbd_is_active = run("systemctl", "is-active", "--quiet", "sbd")[0] == 0
    # The option ``running`` is set only with ``make``: one node alone does not know about the
    # others.
    problems += header_refusals(disks, expected, params["erase"], params["running"])
    if problems:
        module.fail_json(msg="; ".join(problems), problems=problems)
    steps = StepRunner(module, run)
    for name, disk in disks.items() if params["make"] else ():
        steps.run_steps(header_steps(name, disk, expected))
    module.exit_json(
        devices={name: disk.device for name, disk in disks.items()},
        sizes={name: disk.size for name, disk in disks.items()},
        running=sbd_is_active,
        erases=list(foreign_disks(disks, expected)),
        **steps.result(),
    )


if __name__ == "__main__":
    main()
