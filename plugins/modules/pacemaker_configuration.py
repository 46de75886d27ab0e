"""The module ``b2ct.cloud.pacemaker_configuration``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: pacemaker_configuration
short_description: Configures resources and fencing in Pacemaker
version_added: "0.1.0"
description:
  - Merges properties, resources, constraints and fencing levels into the configuration of the
    cluster of which the host is a member. Everything that is not listed is kept, also meta
    attributes of a listed resource, such as the C(target-role) of a resource that an admin
    disabled.
  - Then waits until every listed resource runs, cloned ones on all members, and reports the reason
    when one does not. Resources that failed to start before are started again. Run it on one
    member.
  - It does not wait for a resource that is listed with the C(target-role) C(Stopped), nor for the
    later members of its group.
options:
  properties:
    description: Options of the cluster, such as C(stonith-enabled).
    type: dict
    default: {}
  resource_defaults:
    description: Meta attributes of all resources.
    type: dict
    default: {}
  resources:
    description:
      - Resources, each with C(name), C(agent) (such as C(ocf:heartbeat:Filesystem) or
        C(stonith:fence_ipmilan)), C(parameters), C(operations) (by name, with C(interval),
        C(timeout) and C(on-fail)) and C(meta).
      - An entry with C(members), a list of resources, is an ordered group.
      - An entry with C(clone), the clone's meta attributes, runs on all members as C(NAME-clone).
    type: list
    elements: dict
    default: []
  secrets:
    description: Secret parameters, by resource and name. They are hidden in the output.
    type: dict
    default: {}
  orders:
    description: Order constraints with C(first), C(then) and other attributes of C(rsc_order).
    type: list
    elements: dict
    default: []
  colocations:
    description:
      - Colocation constraints with C(resource), C(with), C(score) and other attributes of
        C(rsc_colocation).
    type: list
    elements: dict
    default: []
  locations:
    description: Location constraints with C(resource), C(node) and C(score).
    type: list
    elements: dict
    default: []
  levels:
    description: Fencing levels with C(node), C(level) and C(devices).
    type: list
    elements: dict
    default: []
  absent:
    description: IDs of elements to remove.
    type: list
    elements: str
    default: []
  members:
    description: Members on which cloned resources must run; those that are online if empty.
    type: list
    elements: str
    default: []
  wait:
    description: Seconds to wait until all resources run; 0 to not wait.
    type: int
    default: 600
extends_documentation_fragment: [b2ct.cloud.attributes]
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Configure fencing, and run dlm on all members
  b2ct.cloud.pacemaker_configuration:
    properties: {stonith-enabled: true, no-quorum-policy: freeze}
    resources:
      - name: fence-node1
        agent: stonith:fence_ipmilan
        parameters: {ip: bmc1.example.org, username: b2ct, pcmk_host_list: node1}
      - name: dlm
        agent: ocf:pacemaker:controld
        operations: {monitor: {interval: 60s, timeout: 60s, on-fail: fence}}
        clone: {interleave: true}
    secrets:
      fence-node1: {password: "{{ vault_fence_passwords['node1'] }}"}
"""

RETURN = r"""
failures:
  description: Operations that failed before all resources ran.
  type: list
  elements: str
  returned: always
retried:
  description: Resources that had failed to start before and were started again.
  type: list
  elements: str
  returned: always
  sample: [shared-files on node3]
"""

import subprocess
import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.cib import (
    CibError,
    diff_text,
    is_equal,
    merged,
    primitive_names,
    stopped_primitives,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.cluster_state import (
    ClusterState,
    parse_crm_mon,
)

_EMPTY = "<cib><configuration/></cib>"
_PAUSE_S = 5
_ANSWERS_S = 60
#: cibadmin's exit code when no member answers for the cluster.
_TIMED_OUT = 124


class Cluster:
    """The cluster, read and changed through Pacemaker's programs."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module
        self.is_written = False

    def configuration(self) -> str | None:
        """Return the CIB; None when no cluster runs.

        systemd reports Pacemaker as started before its daemons answer, so this waits for them.
        """
        end = time.monotonic() + max(self.module.params["wait"], _ANSWERS_S)
        while True:
            try:
                rc, out, err = self.run("cibadmin", "--query")
            except FileNotFoundError:
                return None
            if rc == 0 or self.module.check_mode:
                return out if rc == 0 else None
            if time.monotonic() >= end:
                self.module.fail_json(msg=f"Pacemaker does not answer: {err.strip()}")
            time.sleep(_PAUSE_S)

    def replace(self, configuration: str, described: dict[str, Any]) -> None:
        """Replace the configuration, which is passed on standard input because of its secrets.

        Members that have just started elect a controller. Until then no member accepts changes,
        although each one answers queries from its own copy. Another member's copy may win, so
        each further attempt merges ``described`` anew.
        """
        end = time.monotonic() + max(self.module.params["wait"], _ANSWERS_S)
        argv = ("cibadmin", "--replace", "--scope", "configuration", "--xml-pipe")
        while True:
            rc, _, err = self.run(*argv, stdin=configuration)
            if rc == 0:
                self.is_written = True
                return
            if rc != _TIMED_OUT or time.monotonic() >= end:
                self.module.fail_json(msg=f"Pacemaker refuses the configuration: {err.strip()}")
            time.sleep(_PAUSE_S)
            configuration = merged(self.configuration() or _EMPTY, described)

    def state(self) -> ClusterState | None:
        """Return the state of the cluster; None while it does not answer."""
        rc, out, _ = self.run("crm_mon", "--one-shot", "--inactive", "--output-as=xml")
        try:
            return parse_crm_mon(out) if rc == 0 else None
        except ValueError:
            return None

    def run(self, *argv: str, stdin: str | None = None) -> tuple[int, str, str]:
        """Run a program; Ansible's own function would log the input with its secrets."""
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr


def with_secrets(requested: dict[str, Any], secrets: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """Return the options with the secret parameters merged into their resources."""

    def filled(one: dict[str, Any]) -> dict[str, Any]:
        resource = dict(one)
        if one.get("members"):
            resource["members"] = [filled(member) for member in one["members"]]
        if one.get("name") in secrets:
            resource["parameters"] = {**(one.get("parameters") or {}), **secrets[one["name"]]}
        return resource

    return {**requested, "resources": [filled(one) for one in requested["resources"]]}


def retry_what_failed(
    module: AnsibleModule, cluster: Cluster, requested: dict[str, bool]
) -> list[str]:
    """Clear failed starts of resources that do not run, so that Pacemaker starts them again.

    Pacemaker never does so itself. An admin who runs the module again has corrected the cause.
    """
    state = cluster.state()
    if state is None:
        return []
    for resource, node in (failed := state.stuck(requested)):
        rc, _, err = cluster.run(
            "crm_resource", "--cleanup", "--resource", resource, "--node", node
        )
        if rc != 0:
            module.fail_json(msg=f"the failure of {resource} cannot be cleared: {err.strip()}")
    return [f"{resource} on {node}" for resource, node in failed]


def wait_until_it_runs(
    module: AnsibleModule, cluster: Cluster, described: dict[str, Any]
) -> list[str]:
    """Wait until all resources run; fail with those that do not, and the reasons.

    Members that start apart have a configuration each. When they meet, that with the higher
    version replaces the other one. If it has no resources, the described one is written again;
    resources that other members run stay as they are.
    """
    end = time.monotonic() + module.params["wait"]
    requested = primitive_names(described)
    for name in stopped_primitives(described):
        del requested[name]
    online = None
    missing = ["the cluster does not answer"]
    failures: list[str] = []
    while True:
        state = cluster.state()
        if state is not None and state.online != online:
            online = state.online
            found = cluster.configuration() or _EMPTY
            if "<primitive" not in found and not is_equal(found, after := merged(found, described)):
                cluster.replace(after, described)
                state = None
        if state is not None:
            members = module.params["members"] or state.online
            missing = state.missing(requested, members)
            failures = [str(one) for one in state.failures if one.resource in requested]
            if not missing and not state.pending:
                return failures
        if time.monotonic() >= end:
            module.fail_json(
                msg=f"after {module.params['wait']} s: {'; '.join([*missing, *failures])}",
                failures=failures,
            )
        time.sleep(_PAUSE_S)


def main() -> None:
    """Run the module."""
    lists = ("resources", "orders", "colocations", "locations", "levels")
    module = AnsibleModule(
        argument_spec={
            "properties": {"type": "dict", "default": {}},
            "resource_defaults": {"type": "dict", "default": {}},
            **{name: {"type": "list", "elements": "dict", "default": []} for name in lists},
            "secrets": {"type": "dict", "default": {}, "no_log": True},
            "absent": {"type": "list", "elements": "str", "default": []},
            "members": {"type": "list", "elements": "str", "default": []},
            "wait": {"type": "int", "default": 600},
        },
        supports_check_mode=True,
    )
    cluster = Cluster(module)
    described = ("properties", "resource_defaults", "absent", *lists)
    requested = with_secrets(
        {name: module.params[name] for name in described}, module.params["secrets"]
    )
    known = cluster.configuration()
    before = known or _EMPTY
    try:
        after = merged(before, requested)
    except (CibError, KeyError) as error:
        module.fail_json(msg=str(error) if isinstance(error, CibError) else f"missing key {error}")
    changed = not is_equal(before, after)
    failures: list[str] = []
    retried: list[str] = []
    if not module.check_mode:
        if changed:
            cluster.replace(after, requested)
        if module.params["wait"]:
            retried = retry_what_failed(module, cluster, primitive_names(requested))
            failures = wait_until_it_runs(module, cluster, requested)
    diff = {"before": diff_text(before), "after": diff_text(after)}
    changed = changed or cluster.is_written or bool(retried)
    module.exit_json(changed=changed, failures=failures, retried=retried, diff=diff)


if __name__ == "__main__":
    main()
