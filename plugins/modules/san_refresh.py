"""The module ``b2ct.cloud.san_refresh``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_refresh
short_description: Reloads a shared volume that another member has extended
version_added: "0.1.0"
description:
  - When one member extends a shared volume, the kernels of the others keep the old size until they
    reload the volume. If the file system grew before that, they would write beyond the volume's
    end.
  - Run it on every member, before M(b2ct.cloud.san_files). An inactive volume is ignored.
extends_documentation_fragment:
  - b2ct.cloud.attributes
  - b2ct.cloud.disks.volume
"""

EXAMPLES = r"""
- name: Reload a volume that has grown
  b2ct.cloud.san_refresh:
    volume_group: vg-san
    name: one
"""

RETURN = r"""
steps:
  description: The changes that were made, or in check mode would be made.
  type: list
  elements: str
  returned: success
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import VOLUME_OPTIONS, run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_volume import refresh_steps
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import StepRunner


def main() -> None:
    """Reload a shared logical volume that another node has grown."""
    module = AnsibleModule(argument_spec=VOLUME_OPTIONS, supports_check_mode=True)
    steps = StepRunner(module, run)
    steps.run_steps(refresh_steps(run, module.params["volume_group"], module.params["name"]))
    module.exit_json(**steps.result())


if __name__ == "__main__":
    main()
