"""The leftovers on nodes: accounts, services and their data.

The code in plugins/module_utils/leftovers decides on the node what counts as a leftover. The role
``base`` withdraws access with the same code.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.data import collection_folder
from b2ct.derived.sources import PINNED_REPOS
from b2ct.errors import B2ctError
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.shared.node.packing import script_of

#: The role variables that say what belongs on a node.
SENT_VARIABLES: Final = (
    *("base_admins", "batch_users", "vm_network_gateway", "rocci_enabled", "base_packages"),
    *("monitoring_enabled", "monitoring_server", "monitoring_nrpe_hosts"),
    *("opennebula_frontend_fenced_hosts", "opennebula_frontend_workers"),
    *("opennebula_frontend_cluster_hosts", "opennebula_frontend_lvm_hosts"),
    *("opennebula_node_fence_history", "opennebula_node_hold_volumes"),
    *("opennebula_frontend_paced_workers", "opennebula_frontend_image_cache_percent"),
    *("usage_apel", "usage_purge_after_days", "batch_shares"),
)
#: Lists whose entries hold secrets, so only their names are sent; each with extra names that belong
#: to other roles.
_NAME_ONLY_LISTS: Final = {
    "tls_certificates": (),
    "drbd_resources": (),
    "base_repositories": PINNED_REPOS,
}
#: Time limit of a removal: a cache has millions of files.
_REMOVE_TIMEOUT_S: Final = 3600.0


def find(hosts: RemoteHosts, fleet: Fleet) -> Iterator[Leftover | Unknown]:
    """Yield what b2ct installed on the nodes and site.yml no longer lists."""
    commands = {target.name: search_command(target, fleet) for target in fleet.targets}
    for node, result in hosts.run_each(commands).items():
        yield from parse_search_result(node, result)


def remove(hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
    """Remove a service, account or data that site.yml no longer lists from its node.

    The node checks again that it is a leftover. An ``Unknown`` in its answer means failure, and is
    raised as an error.
    """
    (target,) = (candidate for candidate in fleet.targets if candidate.name == leftover.node)
    remove_command = search_command(target, fleet, remove=[leftover.kind, leftover.name])
    for finding in parse_search_result(
        target.name, hosts.run(target.name, remove_command, timeout_s=_REMOVE_TIMEOUT_S)
    ):
        if isinstance(finding, Unknown):
            raise B2ctError(finding.reason)


def search_command(target: Target, fleet: Fleet, remove: list[str] | None = None) -> str:
    """Return the shell command that lists a node's leftovers: what site.yml no longer has.

    It sends the search program with the variables that say what belongs on the node. Of lists that
    hold secrets, only the names are sent. With ``remove``, given as ``[kind, name]``, that
    leftover is also removed.
    """
    site_data = {
        name: target.variables[name] for name in SENT_VARIABLES if name in target.variables
    }
    site_data |= {
        "group_names": target.groups,
        "nodes": fleet.groups["all"],
        "ansible_user": target.connection.user,
        "nfs_paths": [mount["path"] for mount in target.variables.get("nfs_client_mounts", ())],
        "ceph_secret": target.variables.get("ceph_client_libvirt_uuid", ""),
    }
    for name in _NAME_ONLY_LISTS.keys() & target.variables.keys():
        site_data[name] = [
            *(entry["name"] for entry in target.variables[name]),
            *_NAME_ONLY_LISTS[name],
        ]
    for role in {"pair_heartbeat", "pair_pacemaker"}.intersection(target.groups):
        site_data["pair_units"] = target.variables.get(f"{role}_units")
    python = str(target.variables.get("ansible_python_interpreter", ""))
    program = script_of(collection_folder("plugins") / "module_utils/leftovers/search.py")
    request_json = json.dumps({"site": site_data, "remove": remove})
    return shlex.join(
        [python if python.startswith("/") else "python3", "-c", program, request_json]
    )


def parse_search_result(node: str, result: CommandResult) -> list[Leftover | Unknown]:
    """Return the leftovers that :func:`search_command` printed as JSON on its last line.

    If the command failed or reported an error, return a single ``Unknown`` with the reason.
    """
    last_line = (result.reason.splitlines() or ["no answer"])[-1]
    try:
        answer: Mapping[str, Any] = {"error": last_line} if result.code else json.loads(last_line)
    except ValueError:
        answer = {"error": last_line}
    if "error" in answer:
        return [Unknown(node, answer["error"])]
    return [Leftover(node, **fields) for fields in answer["leftovers"]]
