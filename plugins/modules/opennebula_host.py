#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_host``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_host
short_description: Manages a host in OpenNebula
version_added: "0.1.0"
description:
  - Adds, changes and removes hypervisors, and waits until oned monitors them.
  - A host stays in its cluster when the option O(cluster) is omitted.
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
    WAIT_OPTIONS,
    BulkKind,
    Kind,
    Step,
    manage,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.host_changes import (
    renamed_hosts,
)

_STATUS_CODES = {"enabled": 0, "disabled": 1, "offline": 2}
#: Values of a host's STATE. In any other state, the host is waiting to be monitored.
_MONITORED = 2
_ERROR = 3
_DISABLED = 4
_OFFLINE = 8


class Host(BulkKind):
    """A hypervisor."""

    noun = "host"
    top_level_keys = ("IM_MAD", "VM_MAD")
    recovers = True
    failure_hint = (
        "check on the front-end whether oneadmin can log in (ssh HOST true), and read"
        " /var/log/one/monitor.log and oned.log"
    )

    def settings(self, element: Element) -> dict[str, Any]:
        """Return the host's cluster and status.

        A host that ``b2ct node drain`` has disabled reports its former status if that is the
        requested one, so that a deployment does not end the drain.
        """
        state = number_of(element, "STATE")
        status = {_DISABLED: "disabled", _OFFLINE: "offline"}.get(state, "enabled")
        # b2ct node drain notes the former status, and b2ct node resume restores it.
        status_before_drain = text_of(element, "TEMPLATE/B2CT_DRAINED").partition(" ")[0]
        if state == _DISABLED and status_before_drain == self.params["status"]:
            status = status_before_drain
        return {"cluster": text_of(element, "CLUSTER"), "status": status}

    def requested_settings(self) -> dict[str, Any]:
        return {key: self.params[key] for key in ("cluster", "status") if self.params[key]}

    def requested_template(self) -> dict[str, Any]:
        attributes = {
            key.upper(): self.params[key] for key in ("im_mad", "vm_mad") if self.params[key]
        }
        return {**super().requested_template(), **texts.normalised(attributes)}

    def allocate_arguments(self) -> tuple[Any, ...]:
        cluster = self.params["cluster"]
        cluster_id = self.lookup.id_of("cluster", cluster) if cluster else -1
        drivers = (self.params["im_mad"] or "kvm", self.params["vm_mad"] or "kvm")
        return (self.params["name"], *drivers, cluster_id)

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        if key == "status":
            description = f"make {self.label} {after}"
            return [Step(description, "one.host.status", (object_id, _STATUS_CODES[after]))]
        description = f"move {self.label} from cluster {before!r} to {after!r}"
        cluster_id = self.lookup.id_of("cluster", after)
        return [Step(description, "one.cluster.addhost", (cluster_id, object_id))]

    def pending_reason(self, element: Element) -> str | None:
        if number_of(element, "STATE") in (_MONITORED, _ERROR, _DISABLED, _OFFLINE):
            return None
        return "oned has not monitored it yet"

    def failed(self, element: Element) -> str | None:
        """Return why the host is in ERROR, or None. With ``fail_on_error``, raise instead."""
        if number_of(element, "STATE") != _ERROR:
            return None
        reason = text_of(element, "TEMPLATE/ERROR") or "oned cannot monitor it, and gives no reason"
        if self.params["fail_on_error"]:
            raise OneError(f"{self.label} has failed: {reason}", self.failure_hint)
        return reason


def _host_for_entry(task: Kind, entry: dict[str, Any]) -> Host:
    """Return the ``Host`` for an entry of ``hosts``, with the task's options as defaults."""
    host_options = {
        "template": entry["attributes"],
        "im_mad": entry["drivers"],
        "vm_mad": entry["drivers"],
    }
    params = {**task.params, **entry, **host_options, "wait": False, "fail_on_error": True}
    return Host(task.client, params, task.lookup)


def _refuse_renamed(task: Kind) -> None:
    """Raise OneError if a new hypervisor has the address of a registered host."""
    registered = task.lookup.all_of("host")
    new_names = renamed_hosts(registered, state.etc_hosts(), task.params["addresses"])
    if new_names:
        raise OneError(
            "; ".join(f"{new} has the address of the host {old}" for old, new in new_names.items()),
            "see docs/guides/change-settings.md, Rename a node",
        )


def _manage_hosts(module: AnsibleModule, task: Kind, applied_changes: list[str]) -> dict[str, Any]:
    """Manage one host, or all entries of ``hosts``.

    For several hosts, oned's host pool is read once, and the wait comes after all changes. Its
    timeout restarts whenever a pending host becomes ready.

    Hosts in ``not_ready`` are neither added nor awaited, and those in ``wait_for`` are awaited even
    if unchanged. A host that does not become ready is listed in ``problems``, and does not fail the
    module.
    """
    params = task.params
    if params["hosts"] is None:
        return manage(module, task, applied_changes)
    _refuse_renamed(task)
    problems = {}
    diffs = []
    hosts_to_await = {}
    changes = []
    changed_hosts = []
    for entry in params["hosts"]:
        name = entry["name"]
        host = _host_for_entry(task, entry)
        if name in params["not_ready"] and host.find() is None:
            problems[name] = "it becomes a host of OpenNebula when it has been deployed"
            continue
        result = manage(module, host, applied_changes)
        if result["changed"]:
            diffs.append({key: f"{host.label}\n{text}" for key, text in result["diff"].items()})
            changed_hosts.append(name)
            changes += result["changes"]
        if result["changed"] or name in params["wait_for"]:
            hosts_to_await[result["id"]] = host
    wait_started_at = time.monotonic()
    should_wait = params["wait"] and params["state"] == "present" and not module.check_mode
    for host_id, host in hosts_to_await.items():
        if should_wait and host.params["name"] not in params["not_ready"]:
            element = host.read(host_id)
            try:
                host.wait_until_ready(element, wait_started_at, just_changed=True)
                wait_started_at = (
                    time.monotonic() if host.pending_reason(element) else wait_started_at
                )
            except OneError as error:
                problems[host.params["name"]] = " ".join(str(error).split())
    details = {
        "changes": changes,
        "changed_hosts": changed_hosts,
        "diff": diffs,
        "problems": problems,
    }
    return {"changed": bool(diffs), **details}


def main() -> None:
    """Run the module."""
    shared_options = {
        "cluster": {"type": "str"},
        "status": {"type": "str", "choices": list(_STATUS_CODES)},
    }
    entry_options = {
        **shared_options,
        "name": Host.options["name"],
        "drivers": {"type": "str", "default": "kvm"},
        "attributes": Host.options["template"],
        "secret_attributes": Host.options["secret_attributes"],
    }
    single_host_options = {
        **shared_options,
        "name": {"type": "str"},
        "im_mad": {"type": "str"},
        "vm_mad": {"type": "str"},
    }
    options = {
        **WAIT_OPTIONS,
        **single_host_options,
        "fail_on_error": {"type": "bool", "default": False},
        "hosts": {"type": "list", "elements": "dict", "options": entry_options},
        "addresses": {"type": "dict", "default": {}},
        "not_ready": {"type": "list", "elements": "str", "default": []},
        "wait_for": {"type": "list", "elements": "str", "default": []},
    }
    exclusive = [("hosts", key) for key in (*single_host_options, "template")]
    run(
        Host,
        options,
        _manage_hosts,
        required_one_of=[("name", "hosts")],
        mutually_exclusive=exclusive,
    )


if __name__ == "__main__":
    main()
