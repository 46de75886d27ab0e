#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_host``."""

# Ansible expects the imports below the documentation.
# ruff: noqa: E402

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
    description: Name of the host.
    type: str
    required: true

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
      - C(enabled), C(disabled) (gets no new virtual machines) or C(offline) (is not monitored
        either). Not changed when omitted.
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
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    WAITING,
    Kind,
    Step,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.errors import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import number_of, text_of

_STATUS = {"enabled": 0, "disabled": 1, "offline": 2}
#: States of a host: monitored, in error, disabled, offline; in any other state it waits for
#: monitoring.
_ON, _ERROR, _DISABLED, _OFFLINE = 2, 3, 4, 8


class Host(Kind):
    """A hypervisor."""

    noun: ClassVar[str] = "host"
    prefix: ClassVar[str] = "one.host"
    top_level: ClassVar[tuple[str, ...]] = ("IM_MAD", "VM_MAD")
    recovers: ClassVar[bool] = True
    failure_hint: ClassVar[str] = (
        "check on the front-end whether oneadmin can log in (ssh HOST true), and read"
        " /var/log/one/oned.log"
    )

    def settings(self, element: Element) -> dict[str, Any]:
        state = number_of(element, "STATE")
        status = {_DISABLED: "disabled", _OFFLINE: "offline"}.get(state, "enabled")
        return {"cluster": text_of(element, "CLUSTER"), "status": status}

    def requested(self) -> dict[str, Any]:
        return {key: self.params[key] for key in ("cluster", "status") if self.params[key]}

    def requested_template(self) -> dict[str, Any]:
        attributes = {
            key.upper(): self.params[key] for key in ("im_mad", "vm_mad") if self.params[key]
        }
        return {**super().requested_template(), **texts.normalised(attributes)}

    def create(self) -> Step:
        cluster = self.params["cluster"]
        number = self.directory.number("cluster", cluster) if cluster else -1
        drivers = (self.params["im_mad"] or "kvm", self.params["vm_mad"] or "kvm")
        return Step(
            f"create {self.label}", "one.host.allocate", (self.params["name"], *drivers, number)
        )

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


def main() -> None:
    """Run the module."""
    run(
        Host,
        {
            **WAITING,
            "cluster": {"type": "str"},
            "fail_on_error": {"type": "bool", "default": False},
            "im_mad": {"type": "str"},
            "vm_mad": {"type": "str"},
            "status": {"type": "str", "choices": list(_STATUS)},
        },
    )


if __name__ == "__main__":
    main()
