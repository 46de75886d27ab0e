"""The module ``b2ct.cloud.pacemaker_configuration``."""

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
  members:
    description: Members on which cloned resources must run; those that are online if empty.
    type: list
    elements: str
    default: []
  optional:
    description: Resources that are not waited for.
    type: list
    elements: str
    default: []
    version_added: "0.7.0"
  wait:
    description: Seconds to wait until all resources run; 0 to not wait.
    type: int
    default: 600
extends_documentation_fragment: [b2ct.cloud.attributes]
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
from ansible_collections.b2ct.cloud.plugins.module_utils.ipmi import ipmi_hints

_EMPTY_CIB = "<cib><configuration/></cib>"
_PAUSE_S = 5
_MIN_RESPONSE_WAIT_S = 60
#: cibadmin's exit code when no node answers for the cluster.
_TIMED_OUT_EXIT_CODE = 124


class PacemakerCluster:
    """Reads and changes the cluster's configuration and state with Pacemaker's tools."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module
        self.is_written = False

    def read_cib(self) -> str | None:
        """Return the CIB; None if Pacemaker is not installed, or is down in check mode.

        systemd reports Pacemaker as started before its daemons answer, so this waits for them.
        """
        deadline = time.monotonic() + max(self.module.params["wait"], _MIN_RESPONSE_WAIT_S)
        while True:
            try:
                rc, out, err = self.run("cibadmin", "--query")
            except FileNotFoundError:
                return None
            if rc == 0 or self.module.check_mode:
                return out if rc == 0 else None
            if time.monotonic() >= deadline:
                self.module.fail_json(msg=f"Pacemaker does not answer: {err.strip()}")
            time.sleep(_PAUSE_S)

    def replace(self, configuration: str, desired: dict[str, Any]) -> None:
        """Replace the configuration, which is passed on standard input because of its secrets.

        Nodes that have just started elect a designated controller. Until then no node accepts
        changes, although each answers queries from its own copy. Another node's copy may win, so
        each retry merges ``desired`` into the CIB again.
        """
        deadline = time.monotonic() + max(self.module.params["wait"], _MIN_RESPONSE_WAIT_S)
        argv = ("cibadmin", "--replace", "--scope", "configuration", "--xml-pipe")
        while True:
            rc, _, err = self.run(*argv, stdin=configuration)
            if rc == 0:
                self.is_written = True
                return
            if rc != _TIMED_OUT_EXIT_CODE or time.monotonic() >= deadline:
                self.module.fail_json(msg=f"Pacemaker refuses the configuration: {err.strip()}")
            time.sleep(_PAUSE_S)
            configuration = merged(self.read_cib() or _EMPTY_CIB, desired)

    def read_state(self) -> ClusterState | None:
        """Return the state of the cluster; None while it does not answer."""
        rc, out, _ = self.run("crm_mon", "--one-shot", "--inactive", "--output-as=xml")
        try:
            return parse_crm_mon(out) if rc == 0 else None
        except ValueError:
            return None

    def run(self, *argv: str, stdin: str | None = None) -> tuple[int, str, str]:
        """Run a program, and return (exit code, stdout, stderr).

        Ansible's own ``run_command`` would log the input with its secrets.
        """
        result = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        return result.returncode, result.stdout, result.stderr


def with_secrets(requested: dict[str, Any], secrets: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """Return the options with the secret parameters merged into their resources."""

    def add_secrets(resource: dict[str, Any]) -> dict[str, Any]:
        merged_resource = dict(resource)
        if resource.get("members"):
            merged_resource["members"] = [add_secrets(member) for member in resource["members"]]
        if resource.get("name") in secrets:
            merged_resource["parameters"] = {
                **(resource.get("parameters") or {}),
                **secrets[resource["name"]],
            }
        return merged_resource

    return {
        **requested,
        "resources": [add_secrets(resource) for resource in requested["resources"]],
    }


def retry_failed_starts(
    module: AnsibleModule, cluster: PacemakerCluster, requested: dict[str, bool]
) -> list[str]:
    """Clear failed starts of resources that do not run, so that Pacemaker starts them again.

    Pacemaker never does so itself. An admin who runs the module again has corrected the cause.
    Return ``RESOURCE on NODE`` for each cleared failure.
    """
    state = cluster.read_state()
    if state is None:
        return []
    for resource, node in (failed := state.stuck(requested)):
        rc, _, err = cluster.run(
            "crm_resource", "--cleanup", "--resource", resource, "--node", node
        )
        if rc != 0:
            module.fail_json(msg=f"the failure of {resource} cannot be cleared: {err.strip()}")
    return [f"{resource} on {node}" for resource, node in failed]


def fence_hints(resources: list[dict[str, Any]], state: ClusterState) -> list[str]:
    """Return what to check for each IPMI fence device that has failed."""
    failed = {failure.resource for failure in state.failures}
    hints = []
    for resource in resources:
        if resource["name"] in failed:
            agent = resource.get("agent", "").removeprefix("stonith:")
            hints += ipmi_hints(agent, resource.get("parameters") or {})
    return hints


def wait_for_resources(
    module: AnsibleModule, cluster: PacemakerCluster, desired: dict[str, Any]
) -> list[str]:
    """Wait until all resources run, and return their recorded failures. Fail on timeout.

    Nodes that start separately each have their own configuration. When they meet, the one with the
    higher version replaces the other. If that one has no resources, the desired configuration is
    written again; resources that other nodes run stay as they are.
    """
    deadline = time.monotonic() + module.params["wait"]
    requested = primitive_names(desired)
    for name in (*stopped_primitives(desired), *module.params["optional"]):
        requested.pop(name, None)
    online = None
    missing = ["the cluster does not answer"]
    failures: list[str] = []
    while True:
        state = cluster.read_state()
        if state is not None and state.online != online:
            online = state.online
            current_cib = cluster.read_cib() or _EMPTY_CIB
            if "<primitive" not in current_cib and not is_equal(
                current_cib, merged_cib := merged(current_cib, desired)
            ):
                cluster.replace(merged_cib, desired)
                state = None
        if state is not None:
            members = module.params["members"] or state.online
            missing = state.missing(requested, members)
            failures = [str(failure) for failure in state.failures if failure.resource in requested]
            if not missing and not state.pending:
                return failures
        if time.monotonic() >= deadline:
            hints = fence_hints(desired["resources"], state) if state else []
            module.fail_json(
                msg=f"after {module.params['wait']} s: {'; '.join([*missing, *failures, *hints])}",
                failures=failures,
            )
        time.sleep(_PAUSE_S)


def main() -> None:
    """Merge the requested settings and resources into Pacemaker's configuration.

    Unless ``wait`` is 0, also retry failed starts, and wait until the resources run.
    """
    list_options = ("resources", "orders", "colocations", "locations", "levels")
    module = AnsibleModule(
        argument_spec={
            "properties": {"type": "dict", "default": {}},
            "resource_defaults": {"type": "dict", "default": {}},
            **{name: {"type": "list", "elements": "dict", "default": []} for name in list_options},
            "secrets": {"type": "dict", "default": {}, "no_log": True},
            "members": {"type": "list", "elements": "str", "default": []},
            "optional": {"type": "list", "elements": "str", "default": []},
            "wait": {"type": "int", "default": 600},
        },
        supports_check_mode=True,
    )
    cluster = PacemakerCluster(module)
    cib_options = ("properties", "resource_defaults", *list_options)
    requested = with_secrets(
        {name: module.params[name] for name in cib_options}, module.params["secrets"]
    )
    current_cib = cluster.read_cib()
    before = current_cib or _EMPTY_CIB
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
            retried = retry_failed_starts(module, cluster, primitive_names(requested))
            failures = wait_for_resources(module, cluster, requested)
    diff = {"before": diff_text(before), "after": diff_text(after)}
    changed = changed or cluster.is_written or bool(retried)
    module.exit_json(changed=changed, failures=failures, retried=retried, diff=diff)


if __name__ == "__main__":
    main()
