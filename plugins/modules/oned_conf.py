"""The module ``b2ct.cloud.oned_conf``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: oned_conf
short_description: Sets attributes of OpenNebula's oned.conf
version_added: "0.1.0"
description:
  - Sets attributes of a file in OpenNebula's template syntax, such as C(oned.conf) and
    C(monitord.conf).
  - Changes values in place, and appends new attributes at the end. Everything else, including
    comments, is kept.
  - Keys of a vector attribute are merged into the existing ones. An attribute that occurs several
    times, such as C(VM_MAD), is identified by its C(NAME).
  - A value of a list with one value on each line, such as C(VM_RESTRICTED_ATTR), is added to the
    lines that exist.
  - The new text is parsed and checked before it is written. Passwords are hidden in the diff.
options:
  path:
    description: Path of the file. It must exist, because OpenNebula's package installs it.
    type: path
    required: true
  settings:
    description: >-
      Values by attribute; a vector attribute is a mapping of keys to values. An attribute that
      occurs several times can have a list of them.
    type: dict
    required: true
  replace:
    description: Vector attributes that keep only the keys in O(settings).
    type: list
    elements: str
    default: []
  exclusive:
    description: >-
      Put back the values that an earlier call with this option changed, and that O(settings) no
      longer has. The former values are noted in comments. Not together with O(replace).
    type: bool
    default: false
extends_documentation_fragment: [ansible.builtin.files, b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Let oned listen on loopback, and write its log to a file
  b2ct.cloud.oned_conf:
    path: /etc/one/oned.conf
    settings:
      LISTEN_ADDRESS: 127.0.0.1
      LOG: {SYSTEM: file}
"""

RETURN = r"""
path:
  description: Path of the file.
  type: str
  returned: always
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.oned_conf import (
    SECRET_NOTE,
    ConfError,
    merge_settings,
    replace_settings,
    without_secrets,
)


def main() -> None:
    """Set attributes in oned.conf or a file with the same syntax.

    With ``exclusive``, the settings of earlier such calls are undone first.
    """
    module = AnsibleModule(
        argument_spec={
            "path": {"type": "path", "required": True},
            "settings": {"type": "dict", "required": True},
            "replace": {"type": "list", "elements": "str", "default": []},
            "exclusive": {"type": "bool", "default": False},
        },
        add_file_common_args=True,
        supports_check_mode=True,
    )
    path = Path(module.params["path"])
    try:
        before = path.read_text(encoding="utf-8")
        if module.params["exclusive"]:
            after = replace_settings(before, module.params["settings"], secret=module.no_log)
        else:
            after = merge_settings(
                before, module.params["settings"], frozenset(module.params["replace"])
            )
    except FileNotFoundError:
        module.fail_json(msg=f"{path} does not exist; install OpenNebula's packages first")
    except (OSError, UnicodeDecodeError) as error:
        module.fail_json(msg=f"{path} cannot be read: {error}")
    except ConfError as error:
        module.fail_json(msg=f"{path}: {error}")
    changed = after != before
    if changed and not module.check_mode:
        temporary = Path(module.tmpdir) / "oned.conf"
        temporary.touch(mode=0o600)
        temporary.write_text(after, encoding="utf-8")
        module.atomic_move(str(temporary), str(path))
    arguments = module.load_file_common_arguments(module.params)
    changed = module.set_fs_attributes_if_different(arguments, changed)
    diff = {
        "before_header": str(path),
        "after_header": str(path),
        "before": without_secrets(before),
        "after": without_secrets(after),
    }
    # Omit the diff if the file had a secret: the task that removes the last one has no no_log.
    module.exit_json(changed=changed, path=str(path), diff={} if SECRET_NOTE in before else diff)


if __name__ == "__main__":
    main()
