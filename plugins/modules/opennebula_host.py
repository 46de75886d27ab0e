#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_host``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_host
short_description: Manages a host in OpenNebula
version_added: "0.1.0"
description:
  - Adds, changes and removes hypervisors, and waits until oned monitors them.
  - A host stays in its cluster when the option O(cluster) is omitted.
author:
  - The b2ct maintainers
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.waiting
options:
  name:
    description: Name of the host. Either this or O(hosts) is required.
    type: str
    required: false
  hosts:
    description:
      - Several hosts.
      - All are added or changed first. Then the module waits for those, until none has become ready
        for O(wait_timeout). Hosts that oned cannot monitor are only listed in RV(problems).
    type: list
    elements: dict
    version_added: "0.3.0"
    suboptions:
      name:
        description: Name of the host.
        type: str
        required: true
      cluster:
        description: Like O(cluster).
        type: str
      status:
        description: Like O(status).
        type: str
        choices: [enabled, disabled, offline]
      drivers:
        description: Both O(im_mad) and O(vm_mad).
        type: str
        default: kvm
      attributes:
        description: Like O(template).
        type: raw
      secret_attributes:
        description: Like O(secret_attributes).
        type: list
        elements: str
        default: []
  not_ready:
    description: Names of O(hosts) that are changed if they exist, but not added or waited for.
    type: list
    elements: str
    default: []
    version_added: "0.3.0"
  wait_for:
    description:
      - Names of O(hosts) that are waited for although they do not change, such as the
        RV(changed_hosts) of an earlier task that did not wait.
    type: list
    elements: str
    default: []
    version_added: "0.4.0"
  addresses:
    description:
      - The addresses of O(hosts) by name. A new host is refused if C(/etc/hosts) has its address
        for a registered host that is not listed, because that is the same server.
    type: dict
    default: {}
    version_added: "0.5.0"
  cluster:
    description: Cluster of the host. Not changed when omitted; a new host is in C(default).
    type: str
  im_mad:
    description: Monitoring driver. C(kvm) by default for a new host.
    type: str
  vm_mad:
    description: Virtualization driver. C(kvm) by default for a new host.
    type: str
  status:
    description:
      - C(enabled), C(disabled) (gets no new VMs) or C(offline) (is not monitored
        either). Not changed when omitted. A host that C(b2ct node drain) has disabled stays so.
    type: str
    choices: [enabled, disabled, offline]
  fail_on_error:
    description:
      - Whether to fail as soon as the host is in the state ERROR. By default a changed host has
        until O(wait_timeout) to recover, and an unchanged one causes a warning.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Add a hypervisor
  b2ct.cloud.opennebula_host:
    name: node1.cloud.example.org
    cluster: production

- name: Take a hypervisor out of service before a repair
  b2ct.cloud.opennebula_host:
    name: node1.cloud.example.org
    status: disabled
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create host 'node1']
changed_hosts:
  description: The names of the hosts that were added or changed.
  returned: with O(hosts)
  type: list
  elements: str
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
problems:
  description: Why OpenNebula cannot use a host yet, by name.
  returned: with O(hosts)
  type: dict
"""

import time
from typing import Any
from xml.etree.ElementTree import Element

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.deployed import state
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    WAITING,
    Kind,
    Numerous,
    Step,
    manage,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.host_changes import renamed

_STATUS = {"enabled": 0, "disabled": 1, "offline": 2}
#: States of a host: monitored, in error, disabled, offline; in any other state it waits for
#: monitoring.
_ON = 2
_ERROR = 3
_DISABLED = 4
_OFFLINE = 8


class Host(Numerous):
    """A hypervisor."""

    noun = "host"
    top_level = ("IM_MAD", "VM_MAD")
    recovers = True
    failure_hint = (
        "check on the front-end whether oneadmin can log in (ssh HOST true), and read"
        " /var/log/one/monitor.log and oned.log"
    )

    def settings(self, element: Element) -> dict[str, Any]:
        state = number_of(element, "STATE")
        status = {_DISABLED: "disabled", _OFFLINE: "offline"}.get(state, "enabled")
        # b2ct node drain notes the former status, and b2ct node resume restores it.
        before = text_of(element, "TEMPLATE/B2CT_DRAINED").partition(" ")[0]
        if state == _DISABLED and before == self.params["status"]:
            status = before
        return {"cluster": text_of(element, "CLUSTER"), "status": status}

    def requested(self) -> dict[str, Any]:
        return {key: self.params[key] for key in ("cluster", "status") if self.params[key]}

    def requested_template(self) -> dict[str, Any]:
        attributes = {
            key.upper(): self.params[key] for key in ("im_mad", "vm_mad") if self.params[key]
        }
        return {**super().requested_template(), **texts.normalised(attributes)}

    def allocation(self) -> tuple[Any, ...]:
        cluster = self.params["cluster"]
        number = self.directory.number("cluster", cluster) if cluster else -1
        drivers = (self.params["im_mad"] or "kvm", self.params["vm_mad"] or "kvm")
        return (self.params["name"], *drivers, number)

    def change(self, key: str, before: Any, after: Any, number: int) -> list[Step]:  # noqa: ANN401
        if key == "status":
            words = f"make {self.label} {after}"
            return [Step(words, "one.host.status", (number, _STATUS[after]))]
        words = f"move {self.label} from cluster {before!r} to {after!r}"
        cluster = self.directory.number("cluster", after)
        return [Step(words, "one.cluster.addhost", (cluster, number))]

    def pending(self, element: Element) -> str | None:
        if number_of(element, "STATE") in (_ON, _ERROR, _DISABLED, _OFFLINE):
            return None
        return "oned has not monitored it yet"

    def failed(self, element: Element) -> str | None:
        if number_of(element, "STATE") != _ERROR:
            return None
        why = text_of(element, "TEMPLATE/ERROR") or "oned cannot monitor it, and gives no reason"
        if self.params["fail_on_error"]:
            raise OneError(f"{self.label} has failed: {why}", self.failure_hint)
        return why


def _one_of_several(every: Kind, entry: dict[str, Any]) -> Host:
    own = {"template": entry["attributes"], "im_mad": entry["drivers"], "vm_mad": entry["drivers"]}
    params = {**every.params, **entry, **own, "wait": False, "fail_on_error": True}
    return Host(every.client, params, every.directory)


def _refuse_renamed(subject: Kind) -> None:
    registered = subject.directory.every("host")
    new_names = renamed(registered, state.etc_hosts(), subject.params["addresses"])
    if new_names:
        raise OneError(
            "; ".join(f"{new} has the address of the host {old}" for old, new in new_names.items()),
            "see docs/guides/change-settings.md, Rename a node",
        )


def _manage(module: AnsibleModule, subject: Kind, done: list[str]) -> dict[str, Any]:
    """Manage one host, or several with one list of oned's hosts and one wait."""
    params = subject.params
    if params["hosts"] is None:
        return manage(module, subject, done)
    _refuse_renamed(subject)
    problems = {}
    diffs = []
    awaited = {}
    changes = []
    names = []
    for entry in params["hosts"]:
        name = entry["name"]
        host = _one_of_several(subject, entry)
        if name in params["not_ready"] and host.find() is None:
            problems[name] = "it becomes a host of OpenNebula when it has been deployed"
            continue
        result = manage(module, host, done)
        if result["changed"]:
            diffs.append({key: f"{host.label}\n{text}" for key, text in result["diff"].items()})
            names.append(name)
            changes += result["changes"]
        if result["changed"] or name in params["wait_for"]:
            awaited[result["id"]] = host
    since = time.monotonic()
    waits = params["wait"] and params["state"] == "present" and not module.check_mode
    for number, host in awaited.items():
        if waits and host.params["name"] not in params["not_ready"]:
            element = host.read(number)
            try:
                host.settled(element, since, fresh=True)
                since = time.monotonic() if host.pending(element) else since
            except OneError as error:
                problems[host.params["name"]] = " ".join(str(error).split())
    said = {"changes": changes, "changed_hosts": names, "diff": diffs, "problems": problems}
    return {"changed": bool(diffs), **said}


def main() -> None:
    """Run the module."""
    shared = {
        "cluster": {"type": "str"},
        "status": {"type": "str", "choices": list(_STATUS)},
    }
    entry = {
        **shared,
        "name": Host.options["name"],
        "drivers": {"type": "str", "default": "kvm"},
        "attributes": Host.options["template"],
        "secret_attributes": Host.options["secret_attributes"],
    }
    own = {
        **shared,
        "name": {"type": "str"},
        "im_mad": {"type": "str"},
        "vm_mad": {"type": "str"},
    }
    options = {
        **WAITING,
        **own,
        "fail_on_error": {"type": "bool", "default": False},
        "hosts": {"type": "list", "elements": "dict", "options": entry},
        "addresses": {"type": "dict", "default": {}},
        "not_ready": {"type": "list", "elements": "str", "default": []},
        "wait_for": {"type": "list", "elements": "str", "default": []},
    }
    exclusive = [("hosts", key) for key in (*own, "template")]
    run(Host, options, _manage, required_one_of=[("name", "hosts")], mutually_exclusive=exclusive)


if __name__ == "__main__":
    main()
