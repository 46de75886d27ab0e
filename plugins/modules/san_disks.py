"""The module ``b2ct.cloud.san_disks``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_disks
short_description: Checks the disks of a SAN before they are used
version_added: "0.1.0"
description:
  - Finds each disk by its WWID, counts its working paths and reads its contents. Changes nothing.
  - Fails, with all reasons at once, when a disk is missing or has too few paths, when it has
    contents that may not be erased, and when the volume group belongs to another cluster.
options:
  luns:
    description: Disks by name, each with C(wwid) and C(paths).
    type: dict
    required: true
  mount:
    description: Future mount point of the file system; empty for none.
    type: path
    default: ""
extends_documentation_fragment:
  - b2ct.cloud.attributes.no_diff
  - b2ct.cloud.disks
  - b2ct.cloud.disks.group
"""

EXAMPLES = r"""
- name: Check the disks
  b2ct.cloud.san_disks:
    luns: {disk1: {wwid: 3600508b400105e210000900000490000, paths: 2}}
    volume_group: vg-san
    cluster: example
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
paths:
  description: Number of working paths of each disk.
  type: dict
  returned: success
holds:
  description: Contents of each disk, as text.
  type: dict
  returned: success
erases:
  description: Disks that M(b2ct.cloud.san_volume) will erase with the given consent.
  type: list
  elements: str
  returned: success
"""


from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.upload_folder import UPLOAD_FOLDER
from ansible_collections.b2ct.cloud.plugins.module_utils.san import (
    ERASE_OPTION,
    GROUP_OPTIONS,
    inspect_each_lun,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.san_contents import (
    foreign_disks,
    inspect_lun,
    lock_owner,
    volume_group_refusals,
)


def main() -> None:
    """Inspect the SAN's LUNs without changing them, and fail if they must not be used."""
    module = AnsibleModule(
        argument_spec={
            "luns": {"type": "dict", "required": True},
            **ERASE_OPTION,
            **GROUP_OPTIONS,
            "mount": {"type": "path", "default": ""},
        },
        supports_check_mode=True,
    )
    luns, problems = inspect_each_lun(module.params["luns"], lambda lun: inspect_lun(run, lun))
    group = module.params["volume_group"]
    lock_cluster = (
        lock_owner(run, group) if any(lun.contents.group == group for lun in luns.values()) else ""
    )
    problems += volume_group_refusals(
        luns, group, module.params["erase"], module.params["cluster"], lock_cluster
    )
    mount = Path(module.params["mount"] or "/nonexistent")
    covered_entries = mount.iterdir() if mount.is_dir() and not mount.is_mount() else ()
    # The upload folder may be hidden by the mount: a front-end creates it again.
    if any(entry.name != UPLOAD_FOLDER for entry in covered_entries):
        problems.append(
            f"{mount} is not empty, and the mounted file system would hide its files; move them"
            " away first"
        )
    if problems:
        module.fail_json(msg="; ".join(problems), problems=problems)
    module.exit_json(
        changed=False,
        devices={name: lun.device for name, lun in luns.items()},
        sizes={name: lun.size for name, lun in luns.items()},
        paths={name: lun.paths for name, lun in luns.items()},
        holds={name: list(lun.contents.signatures) for name, lun in luns.items()},
        erases=list(foreign_disks(luns, group)),
    )


if __name__ == "__main__":
    main()
