#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_hook``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_hook
short_description: Manages a hook in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes hooks, the commands that oned runs after events.
author:
  - The b2ct maintainers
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

#: oned does not store ON, only the states that it stands for.
_ON = {
    "PROLOG": ("ACTIVE", "PROLOG"),
    "RUNNING": ("ACTIVE", "RUNNING"),
    "SHUTDOWN": ("ACTIVE", "EPILOG"),
    "STOP": ("STOPPED", "LCM_INIT"),
    "DONE": ("DONE", "LCM_INIT"),
    "UNKNOWN": ("ACTIVE", "UNKNOWN"),
}
_KEYS = {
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
    any_case = frozenset({"REMOTE", "RESOURCE", "STATE", "LCM_STATE"})

    def requested_template(self) -> dict[str, Any]:
        attributes = {
            key: self.params[name] for name, key in _KEYS.items() if self.params[name] is not None
        }
        requested = {**super().requested_template(), **texts.normalised(attributes)}
        if self.params["event"] in _ON:
            requested["STATE"], requested["LCM_STATE"] = _ON[self.params["event"]]
        return requested

    def refuse(self, element: Element) -> None:
        kind = text_of(element, "TYPE")
        resource = text_of(element, "TEMPLATE/RESOURCE")
        for name, present in (("type", kind), ("resource", resource)):
            if self.params[name] and self.params[name] != present:
                raise OneError(
                    f"{self.label} has {name} {present!r}, which cannot be changed",
                    "remove it first with state: absent",
                )

    def allocation(self) -> tuple[Any, ...]:
        if not self.params["type"]:
            raise OneError(f"{self.label} is new and has no type", "write type: state or api")
        text = {"NAME": self.params["name"], "TYPE": self.params["type"]}
        if self.params["resource"] == "VM":
            text["ON"] = self.params["event"] or "CUSTOM"
        return (texts.compose({**self.requested_template(), **text}),)


def _with_consent(module: AnsibleModule, hook: Kind, done: list[str]) -> dict[str, Any]:
    """Manage the hook, unless it would change an existing cloud without the admin's consent."""
    params = hook.params
    if not params["consent_hint"] or params["state"] == "absent":
        return manage(module, hook, done)
    existing = hook.find()
    trigger = [params["resource"], params["resource_state"]]
    is_handled = any(
        [text_of(other, "TEMPLATE/RESOURCE"), text_of(other, "TEMPLATE/STATE")] == trigger
        for other in hook.directory.every("hook")
    )
    if not is_handled:
        if existing is None and not hook.directory.every("host"):
            return manage(module, hook, done)
        module.warn(f"{hook.label} is left out of this existing cloud: {params['consent_hint']}")
    number = None if existing is None else number_of(existing, "ID")
    return {"changed": False, "changes": [], "id": number}


def main() -> None:
    """Run the module."""
    run(
        Hook,
        {
            "type": {"type": "str", "choices": ["state", "api"]},
            "resource": {"type": "str", "choices": ["VM", "HOST", "IMAGE", "NET"]},
            "event": {"type": "str", "choices": [*_ON, "CUSTOM"]},
            "resource_state": {"type": "str"},
            "lcm_state": {"type": "str"},
            "call": {"type": "str"},
            "command": {"type": "str"},
            "arguments": {"type": "str"},
            "arguments_stdin": {"type": "bool"},
            "remote": {"type": "bool"},
            "consent_hint": {"type": "str"},
        },
        _with_consent,
    )


if __name__ == "__main__":
    main()
