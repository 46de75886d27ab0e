"""The module ``b2ct.cloud.san_files``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_files
short_description: Grows the mounted GFS2 file system of a SAN
version_added: "0.1.0"
description:
  - Grows the file system to the size of its volume, and adds journals for new members, while it is
    in use.
  - Run it on one member, after M(b2ct.cloud.san_refresh) on all. Does nothing when the file system
    is not mounted.
options:
  mount:
    description: Mount point of the file system.
    type: path
    required: true
  journals:
    description: Number of journals.
    type: int
    required: true
  journal_size:
    description: Size of each journal in bytes.
    type: int
    required: true
  grown:
    description: Whether the volume has just grown. Otherwise a small difference in size is ignored.
    type: bool
    default: false
extends_documentation_fragment:
  - b2ct.cloud.attributes
  - b2ct.cloud.disks.volume
"""

EXAMPLES = r"""
- name: Grow the file system to the size of its volume
  b2ct.cloud.san_files:
    volume_group: vg-san
    name: one
    mount: /var/lib/one/datastores
    journals: 4
    journal_size: 134217728
"""

RETURN = r"""
steps:
  description: The changes that were made, or in check mode would be made.
  type: list
  elements: str
  returned: success
"""

import os

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import VOLUME_OPTIONS, run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_volume import (
    SharedVolume,
    grow_file_system_steps,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import StepRunner


def main() -> None:
    """Grow the mounted GFS2 file system to its volume's size, and add missing journals."""
    module = AnsibleModule(
        argument_spec={
            **VOLUME_OPTIONS,
            "mount": {"type": "path", "required": True},
            "journals": {"type": "int", "required": True},
            "journal_size": {"type": "int", "required": True},
            "grown": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    params = module.params
    volume = SharedVolume(
        group=params["volume_group"],
        disks={},
        cluster="",
        **{key: params[key] for key in ("name", "mount", "journals", "journal_size")},
    )
    steps = StepRunner(module, run)
    rc, volume_bytes, _ = run("blockdev", "--getsize64", volume.device)
    if rc == 0 and os.path.ismount(volume.mount):
        usage = os.statvfs(volume.mount)
        fs_bytes = usage.f_blocks * usage.f_frsize
        steps.run_steps(
            grow_file_system_steps(run, volume, fs_bytes, int(volume_bytes), params["grown"])
        )
    module.exit_json(**steps.result())


if __name__ == "__main__":
    main()
