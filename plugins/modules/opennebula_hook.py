#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_hook``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_hook
short_description: Manages a hook in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes hooks, the commands that oned runs after events.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
options:
  type:
    description:
      - What triggers the hook, a C(state) of a resource or a call of the C(api). Required for a new
        hook.
    type: str
    choices: [state, api]
  resource:
    description: Kind of resource whose state triggers the hook.
    type: str
    choices: [VM, HOST, IMAGE, NET]
  event:
    description:
      - VM event, such as C(RUNNING), or C(CUSTOM) with C(resource_state) and
        C(lcm_state).
    type: str
    choices: [PROLOG, RUNNING, SHUTDOWN, STOP, DONE, UNKNOWN, CUSTOM]
  resource_state:
    description: State that triggers the hook, such as C(ERROR) of a host.
    type: str
  lcm_state:
    description: VM life-cycle state, with C(event=CUSTOM).
    type: str
  call:
    description: API call that triggers the hook, such as C(one.vm.allocate).
    type: str
  command:
    description: Command to run, as an absolute path or relative to the front-end's hooks directory.
    type: str
  arguments:
    description: Arguments of the command, such as C($TEMPLATE -m -p 5).
    type: str
  arguments_stdin:
    description: Whether the command gets its arguments on standard input.
    type: bool
  remote:
    description: Whether to run the command on the host instead of the front-end.
    type: bool
  consent_hint:
    description:
      - Marks a hook that the admin has not asked for. It is created only while OpenNebula has no
        hosts, and never changed.
      - If a cloud with hosts has no hook for this resource and state, the module warns with this
        text, which should say how to consent.
    type: str
    version_added: "0.5.0"
"""

EXAMPLES = r"""
- name: Restart a failed host's VMs elsewhere
  b2ct.cloud.opennebula_hook:
    name: host_error
    type: state
    resource: HOST
    resource_state: ERROR
    command: ft/host_error.rb
    arguments: $TEMPLATE -m -p 5
    arguments_stdin: true
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create hook 'host_error']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

from typing import Any
from xml.etree.ElementTree import Element

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Kind, manage, run

#: oned does not store a hook's ON event, only the STATE and LCM_STATE that it stands for.
_STATES_BY_EVENT = {
    "PROLOG": ("ACTIVE", "PROLOG"),
    "RUNNING": ("ACTIVE", "RUNNING"),
    "SHUTDOWN": ("ACTIVE", "EPILOG"),
    "STOP": ("STOPPED", "LCM_INIT"),
    "DONE": ("DONE", "LCM_INIT"),
    "UNKNOWN": ("ACTIVE", "UNKNOWN"),
}
_ATTRIBUTE_BY_OPTION = {
    "resource": "RESOURCE",
    "resource_state": "STATE",
    "lcm_state": "LCM_STATE",
    "call": "CALL",
    "command": "COMMAND",
    "arguments": "ARGUMENTS",
    "arguments_stdin": "ARGUMENTS_STDIN",
    "remote": "REMOTE",
}


class Hook(Kind):
    """A hook."""

    noun = "hook"
    any_case_keys = frozenset({"REMOTE", "RESOURCE", "STATE", "LCM_STATE"})

    def requested_template(self) -> dict[str, Any]:
        """Return the hook's attributes, with ``event`` translated to the states oned stores."""
        attributes = {
            key: self.params[name]
            for name, key in _ATTRIBUTE_BY_OPTION.items()
            if self.params[name] is not None
        }
        requested = {**super().requested_template(), **texts.normalised(attributes)}
        if self.params["event"] in _STATES_BY_EVENT:
            requested["STATE"], requested["LCM_STATE"] = _STATES_BY_EVENT[self.params["event"]]
        return requested

    def validate_change(self, element: Element) -> None:
        """Refuse a change of the hook's type or resource, which cannot be changed."""
        hook_type = text_of(element, "TYPE")
        resource = text_of(element, "TEMPLATE/RESOURCE")
        for option, current in (("type", hook_type), ("resource", resource)):
            if self.params[option] and self.params[option] != current:
                raise OneError(
                    f"{self.label} has {option} {current!r}, which cannot be changed",
                    "remove it first with state: absent",
                )

    def allocate_arguments(self) -> tuple[Any, ...]:
        """Return the template that creates the hook. A VM hook also needs its ``ON`` event."""
        if not self.params["type"]:
            raise OneError(f"{self.label} is new and has no type", "write type: state or api")
        attributes = {"NAME": self.params["name"], "TYPE": self.params["type"]}
        if self.params["resource"] == "VM":
            attributes["ON"] = self.params["event"] or "CUSTOM"
        return (texts.compose({**self.requested_template(), **attributes}),)


def _manage_with_consent(module: AnsibleModule, hook: Kind, changes: list[str]) -> dict[str, Any]:
    """Manage the hook, unless it would change an existing cloud without the admin's consent.

    The option ``consent_hint`` means that the admin has not consented, and says how to. The hook is
    then created only in a new cloud, which has no hosts. Otherwise warn, unless some hook already
    has the same resource and state.
    """
    params = hook.params
    if not params["consent_hint"] or params["state"] == "absent":
        return manage(module, hook, changes)
    existing = hook.find()
    trigger = [params["resource"], params["resource_state"]]
    trigger_has_hook = any(
        [text_of(other_hook, "TEMPLATE/RESOURCE"), text_of(other_hook, "TEMPLATE/STATE")] == trigger
        for other_hook in hook.lookup.all_of("hook")
    )
    if not trigger_has_hook:
        if existing is None and not hook.lookup.all_of("host"):
            return manage(module, hook, changes)
        module.warn(f"{hook.label} is left out of this existing cloud: {params['consent_hint']}")
    hook_id = None if existing is None else number_of(existing, "ID")
    return {"changed": False, "changes": [], "id": hook_id}


def main() -> None:
    """Run the module."""
    run(
        Hook,
        {
            "type": {"type": "str", "choices": ["state", "api"]},
            "resource": {"type": "str", "choices": ["VM", "HOST", "IMAGE", "NET"]},
            "event": {"type": "str", "choices": [*_STATES_BY_EVENT, "CUSTOM"]},
            "resource_state": {"type": "str"},
            "lcm_state": {"type": "str"},
            "call": {"type": "str"},
            "command": {"type": "str"},
            "arguments": {"type": "str"},
            "arguments_stdin": {"type": "bool"},
            "remote": {"type": "bool"},
            "consent_hint": {"type": "str"},
        },
        _manage_with_consent,
    )


if __name__ == "__main__":
    main()
