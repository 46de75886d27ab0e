"""The module ``b2ct.cloud.san_volume``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_volume
short_description: Creates and grows the volume group of a SAN, and creates its GFS2 file system
version_added: "0.1.0"
description:
  - Creates a volume group on the disks, shared through dlm when O(cluster) is set. Adds new disks,
    and the additional space of disks that have grown.
  - With O(name), creates a logical volume with GFS2, and grows the volume. Run it on one member.
  - An existing file system is grown with M(b2ct.cloud.san_files), after all members have reloaded
    the volume.
  - Erases only disks in O(erase), and never a volume group or a disk in use. Run
    M(b2ct.cloud.san_disks) on all members first.
  - Does not take the lock of OpenNebula's LVM drivers. The role C(san) does.
options:
  disks:
    description: Devices of the disks by name.
    type: dict
    required: true
  name:
    description: Name of the logical volume and its file system; empty for none.
    type: str
    default: ""
  size:
    description: Size of the logical volume in bytes; 0 for all of the volume group.
    type: int
    default: 0
  journals:
    description: Number of journals of the file system.
    type: int
    default: 0
  journal_size:
    description: Size of each journal in bytes.
    type: int
    default: 134217728
extends_documentation_fragment:
  - b2ct.cloud.attributes
  - b2ct.cloud.disks
  - b2ct.cloud.disks.group
"""

EXAMPLES = r"""
- name: Create the shared file system
  b2ct.cloud.san_volume:
    volume_group: vg-san
    disks: {disk1: /dev/mapper/disk1}
    cluster: example
    name: one
    journals: 4
"""

RETURN = r"""
existed:
  description: Whether the volume group was there before.
  type: bool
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
    GROUP_OPTIONS,
    SanError,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.san_volume import (
    SharedVolume,
    group_steps,
    volume_steps,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import StepRunner


def main() -> None:
    """Create or extend the volume group and, if one is named, its GFS2 volume."""
    module = AnsibleModule(
        argument_spec={
            "disks": {"type": "dict", "required": True},
            **ERASE_OPTION,
            **GROUP_OPTIONS,
            "name": {"type": "str", "default": ""},
            "size": {"type": "int", "default": 0},
            "journals": {"type": "int", "default": 0},
            "journal_size": {"type": "int", "default": 128 << 20},
        },
        supports_check_mode=True,
    )
    params = module.params
    volume = SharedVolume(
        group=params["volume_group"],
        disks=params["disks"],
        **{key: params[key] for key in ("cluster", "name", "size", "journals", "journal_size")},
    )
    steps = StepRunner(module, run)
    try:
        uses_dlm_locks = bool(volume.cluster) and not module.check_mode
        if (
            uses_dlm_locks
        ):  # harmless when the group does not exist yet, or its locks are already running
            run("vgchange", "--lockstart", volume.group)
        existed = run("vgs", volume.group)[0] == 0
        steps.run_steps(group_steps(run, volume, params["erase"]))
        if volume.name:
            if uses_dlm_locks:
                run("lvchange", "--activate", "sy", f"{volume.group}/{volume.name}")
            steps.run_steps(volume_steps(run, volume))
    except SanError as error:
        module.fail_json(msg=str(error))
    module.exit_json(existed=existed, **steps.result())


if __name__ == "__main__":
    main()
