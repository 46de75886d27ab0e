"""The module ``b2ct.cloud.san_rescan``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_rescan
short_description: Rescans disks of a SAN that are new or have grown in the array
version_added: "0.1.0"
description:
  - Rescans the size of each path, and resizes the multipath device of a disk that has grown. When a
    disk is missing, scans all SCSI hosts for new disks. The scans also run in check mode.
  - Fails when the paths of a disk report different sizes, and when a disk has become smaller.
  - M(b2ct.cloud.san_disks) reports a disk that is still missing.
options:
  luns:
    description: Disks by name, each with C(wwid) and C(paths).
    type: dict
    required: true
extends_documentation_fragment:
  - b2ct.cloud.attributes
"""

EXAMPLES = r"""
- name: Rescan disks that have grown
  b2ct.cloud.san_rescan:
    luns: {disk1: {wwid: 3600508b400105e210000900000490000, paths: 2}}
"""

RETURN = r"""
steps:
  description: The changes that were made, or in check mode would be made.
  type: list
  elements: str
  returned: success
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import inspect_each_lun, run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_rescan import (
    has_device,
    rescan_size,
    scan_scsi_hosts,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import StepRunner


def main() -> None:
    """Scan for missing LUNs, and resize the multipath devices of LUNs that have grown."""
    module = AnsibleModule(
        argument_spec={"luns": {"type": "dict", "required": True}}, supports_check_mode=True
    )
    luns = module.params["luns"]
    is_visible, _ = inspect_each_lun(luns, has_device)
    if not all(is_visible.values()):
        scan_scsi_hosts(run, [name for name, lun in luns.items() if int(lun["paths"]) > 1])
    steps_by_lun, problems = inspect_each_lun(luns, rescan_size)
    if problems:
        module.fail_json(msg="; ".join(problems), problems=problems)
    steps = StepRunner(module, run)
    for lun_steps in steps_by_lun.values():
        steps.run_steps(lun_steps)
    module.exit_json(**steps.result())


if __name__ == "__main__":
    main()
