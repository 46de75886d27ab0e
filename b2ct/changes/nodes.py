"""Run the node program ``deployed`` with the variables that the roles would get."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from pydantic import BaseModel

from b2ct.derived.datastore_folders import datastore_location, nfs_mounts
from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.deployed.rules import THIS_NODE, Edit
from b2ct.shared.node.user_text import printable
from b2ct.text.console import say

_COROSYNC_OPTIONS: Final = {"cluster_name": "cluster_name", "cluster_members": "cluster_members"}
#: For each inventory group: the program's options, and the variables that supply their values.
_OPTIONS_BY_GROUP: Final = {
    "all": {"hostname": "base_hostname", "interfaces": "network_interfaces"},
    "control": {"db_backend": "opennebula_frontend_db_backend"},
    "ha": {"drbd_nodes": "drbd_nodes", "drbd_resources": "drbd_resources"},
    "cluster": _COROSYNC_OPTIONS,
    "pair_pacemaker": {
        "pair_volumes": "pair_pacemaker_volumes",
        "pair_units": "pair_pacemaker_units",
        **_COROSYNC_OPTIONS,
    },
    "pair_heartbeat": {
        "pair_volumes": "pair_heartbeat_volumes",
        "pair_units": "pair_heartbeat_units",
        "pair_links": "pair_heartbeat_links",
    },
}
_SAN_VARIABLES: Final = {
    "driver": "san_driver",
    "volume_group": "san_volume_group",
    "name": "san_filesystem",
    "mount": "san_mount",
}
_SBD_KEYS: Final = ("disks", "erase", "watchdog_timeout", "msgwait")
#: Options whose value is a mapping: by (group, option), the variable that supplies each key.
_MAPPING_OPTIONS: Final = {
    ("san", "san"): _SAN_VARIABLES,
    ("san", "san_luns"): {"luns": "san_luns", "volume_group": "san_volume_group"},
    ("sbd", "sbd"): {key: f"cluster_sbd_{key}" for key in _SBD_KEYS},
    ("ceph_client", "ceph"): {"fsid": "ceph_client_fsid", "pools": "ceph_client_pools"},
}


class NodeState(BaseModel, frozen=True):
    """What the node program ``deployed`` reports about one node.

    ``edits`` are the unsafe changes of site.yml that the node found by itself. Each other field is
    explained by the function of the same name in ``b2ct.shared.node.programs.deployed.state``.
    """

    edits: tuple[Edit, ...]
    ca_key: str
    is_site_ca: bool
    has_cloud: bool
    runs_oned: bool
    database: str
    exports_homes: bool
    used_homes: frozenset[str]
    has_drbd_data: bool
    etc_hosts: dict[str, str]
    vms: str
    has_nat: bool
    nat_gateway: str
    vlans: frozenset[str] | None


@dataclass
class DeployedNodes:
    """The queried state of a site's nodes. A node missing from ``states`` is unknown, not empty."""

    site: Site
    target_of: Callable[[str], Target]
    sockets: Path
    unreachable: set[str]
    targets: dict[str, Target] = field(default_factory=dict)
    states: dict[str, NodeState] = field(default_factory=dict)

    @property
    def hosts(self) -> RemoteHosts:
        """The connections to the nodes that were queried."""
        connections = {name: target.connection for name, target in self.targets.items()}
        return RemoteHosts(self.site, connections, self.sockets)

    def read_states(self, names: Collection[str], *, find_vms: bool = False) -> None:
        """Run the ``deployed`` program on the named nodes, and store their answers in ``states``.

        A node on which it fails is added to ``unreachable``. With ``find_vms``, the nodes also
        report the VMs that run or have files there.
        """
        commands = {}
        for name in self.site.nodes:
            if name not in names or name in self.unreachable:
                continue
            try:
                self.targets[name] = self.target_of(name)
            except B2ctError:  # only Ansible can reach it, and the roles have their own guards
                continue
            commands[name] = self._program_command(self.targets[name], find_vms=find_vms)
        for name, result in self.hosts.run_each(commands).items():
            last_line = result.text.rpartition("\n")[2]
            if result.error:
                self.unreachable.add(name)
            elif result.code:
                self.unreachable.add(name)
                say(f"note: {name} is not compared with site.yml: {printable(last_line)}")
            else:
                self.states[name] = NodeState.model_validate_json(last_line)

    def _program_command(self, target: Target, *, find_vms: bool) -> str:
        """Return the shell command that runs the ``deployed`` program on a node."""
        options = _program_options(self.site, target)
        if find_vms:
            options["find_vms"] = datastore_location(self.site)
        interpreter = str(target.variables.get("ansible_python_interpreter", ""))
        python = interpreter if interpreter.startswith("/") else "python3"
        return shlex.join([python, "-ISc", script("deployed"), json.dumps(options)])

    def edits(self) -> Iterator[Edit]:
        """Yield the unsafe edits that each node reported, with the node's name filled in."""
        for name, state in self.states.items():
            for edit in state.edits:
                setting = tuple(name if key == THIS_NODE else key for key in edit.setting)
                yield edit._replace(setting=setting, used_by=f"{edit.used_by} on {name}")


def _program_options(site: Site, target: Target) -> dict[str, Any]:
    """Return the options for the ``deployed`` program, from a node's Ansible variables.

    An option is left out or None if only a running playbook can expand its variable
    (``target.unknown``). The program then does not compare it.
    """
    variables = target.variables
    options: dict[str, Any] = {"groups": target.groups}
    for group in target.groups:
        options |= {
            option: variables.get(name) for option, name in _OPTIONS_BY_GROUP.get(group, {}).items()
        }
    for (group, option), keys in _MAPPING_OPTIONS.items():
        if group in target.groups and target.unknown.isdisjoint(keys.values()):
            options[option] = {key: variables.get(name) for key, name in keys.items()}
    if "hypervisor" in target.groups:
        options |= _port_filter_options(site, target)
    if site.san is None:
        options.setdefault("san", {"driver": "none"})
    options["without_sbd"] = "cluster" in target.groups and "sbd" not in target.groups
    if "cluster" in target.groups and "cluster_arbitrator_address" not in target.unknown:
        options["cluster_arbitrator_address"] = variables.get("cluster_arbitrator_address", "")
    if variables.get("mariadb_galera"):
        options["galera_name"] = variables.get("mariadb_galera_name")
    settings = variables.get("opennebula_frontend_settings")
    if "control" in target.groups and settings is not None:
        options["datastore_location"] = settings.get("DATASTORE_LOCATION", "")
    mount_names = {path: name for name, path in nfs_mounts(site)[target.name].items()}
    options["nfs_mounts"] = [
        {**mount, "name": mount_names.get(mount["path"], "NAME")}
        for mount in variables.get("nfs_client_mounts", ())
    ]
    return options


def _port_filter_options(site: Site, target: Target) -> dict[str, Any]:
    """Return the options that protect.yml of the role opennebula_node passes."""
    variables = target.variables
    options: dict[str, Any] = {}
    if variables.get("opennebula_node_isolate_vms") == "auto":
        options["isolation"] = [*site.subnets, "other private addresses"]
    if variables.get("opennebula_node_may_drop_vlan_tags") is False:
        options["drops_vlan_tags"] = bool(variables.get("base_firewall_guest_ports"))
    if "opennebula_node_unfiltered_nics" not in target.unknown:
        options["unfiltered_nics"] = {
            "accepted": variables.get("opennebula_node_unfiltered_nics", []),
            "virtual_functions": variables.get("opennebula_node_virtual_functions", []),
            "passthrough": [
                *variables.get("hardware_passthrough", ()),
                *variables.get("hardware_offered_devices", ()),
            ],
        }
    return options
