"""The leftovers on nodes: accounts, services and their data.

What counts as one is decided on the node, by the code in plugins/module_utils/leftovers. The role
``base`` withdraws access with the same code.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.compat.old_names import Kind, plain_aliases
from b2ct.data import collection_folder
from b2ct.derived.sources import PINNED_REPOS
from b2ct.errors import B2ctError
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.node.packing import script_of
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import CommandResult, RemoteHosts

#: The variables that tell what belongs on a node.
VARIABLES: Final = (
    *("base_admins", "batch_users", "vm_network_gateway", "rocci_enabled", "base_packages"),
    *("monitoring_enabled", "monitoring_server", "monitoring_nrpe_hosts"),
    *("opennebula_frontend_fenced_hosts", "opennebula_frontend_workers"),
    *("opennebula_frontend_cluster_hosts", "opennebula_frontend_lvm_hosts"),
    *("opennebula_node_fence_history", "opennebula_node_hold_volumes"),
    *("opennebula_frontend_paced_workers", "opennebula_frontend_image_cache_percent"),
    *("usage_apel", "usage_purge_after_days", "batch_shares"),
)
#: Lists of which only the names are sent, as the rest has secrets; and the names of other roles.
_NAMED: Final = {"tls_certificates": (), "drbd_resources": (), "base_repositories": PINNED_REPOS}
#: Time limit of a removal: a cache has millions of files.
_REMOVE_S: Final = 3600.0


def find(hosts: RemoteHosts, fleet: Fleet) -> Iterator[Leftover | Unknown]:
    """Iterate over the leftovers of all nodes."""
    commands = {target.name: command(target, fleet) for target in fleet.targets}
    for node, done in hosts.run_each(commands).items():
        yield from read_answer(node, done)


def remove(hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
    """Remove a leftover, if the node still takes it for one."""
    (target,) = (one for one in fleet.targets if one.name == leftover.node)
    request = command(target, fleet, remove=[leftover.kind, leftover.name])
    for found in read_answer(target.name, hosts.run(target.name, request, timeout_s=_REMOVE_S)):
        if isinstance(found, Unknown):
            raise B2ctError(found.reason)


def command(target: Target, fleet: Fleet, remove: list[str] | None = None) -> str:
    """Return the command that lists a node's leftovers, and removes the one of a kind and name."""
    site = {name: target.variables[name] for name in VARIABLES if name in target.variables}
    site |= {
        "group_names": target.groups,
        "nodes": fleet.groups["all"],
        "ansible_user": target.connection.user,
        "nfs_paths": [one["path"] for one in target.variables.get("nfs_client_mounts", ())],
        "ceph_secret": target.variables.get("ceph_client_libvirt_uuid", ""),
    }
    for name in _NAMED.keys() & target.variables.keys():
        site[name] = [*(one["name"] for one in target.variables[name]), *_NAMED[name]]
    for role in {"pair_heartbeat", "pair_pacemaker"}.intersection(target.groups):
        old = [old for old, new in plain_aliases(Kind.VARIABLE).items() if new == f"{role}_units"]
        site["pair_units"] = target.variables.get(old[0], target.variables.get(f"{role}_units"))
    python = str(target.variables.get("ansible_python_interpreter", ""))
    program = script_of(collection_folder("plugins") / "module_utils/leftovers/search.py")
    text = json.dumps({"site": site, "remove": remove})
    return shlex.join([python if python.startswith("/") else "python3", "-c", program, text])


def read_answer(node: str, done: CommandResult) -> list[Leftover | Unknown]:
    """Return the leftovers in the output of :func:`command`, or why there is no answer."""
    last = (done.reason.splitlines() or ["no answer"])[-1]
    try:
        answer: Mapping[str, Any] = {"error": last} if done.code else json.loads(last)
    except ValueError:
        answer = {"error": last}
    if "error" in answer:
        return [Unknown(node, answer["error"])]
    return [Leftover(node, **fields) for fields in answer["leftovers"]]
