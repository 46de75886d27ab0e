"""Compare settings with what this node runs, and print the result as JSON. It changes nothing.

Its argument is a JSON object with the options of the module ``b2ct.cloud.deployed``.
"""

import json
import sys
from typing import Any

from . import isolation, numbers, rules, state, storage


def compare(options: "dict[str, Any]") -> "dict[str, Any]":
    """Compare the desired settings in ``options`` with what this node runs.

    In the result, ``edits`` are the setting changes that must be refused. The other keys describe
    the node's state, for comparison with other nodes.
    """
    edits = [
        edit._asdict()
        for option, rule in {**rules.BY_OPTION, **storage.BY_OPTION, **isolation.BY_OPTION}.items()
        if options.get(option) is not None
        for edit in rule(options[option])
    ]
    groups = options.get("groups") or []
    vm_folder = options.get("find_vms")
    return {
        "edits": edits,
        "ca_key": state.ca_key(),
        "is_site_ca": state.is_site_ca(),
        "has_cloud": state.has_cloud(),
        "runs_oned": state.runs_oned(),
        "database": state.database(),
        "exports_homes": state.exports_homes(),
        "used_homes": state.used_homes() if "batch" in groups or state.exports_homes() else [],
        "database_server": state.database_server(),
        "has_nat": state.has_nat(),
        "nat_gateway": state.nat_gateway(),
        "vlans": state.vlans(),
        "has_drbd_data": state.has_drbd_data(options.get("drbd_resources") or []),
        "etc_hosts": state.etc_hosts() if state.has_cloud() else {},
        "vms": state.vms(vm_folder) if vm_folder else "",
        "drbd_minors": state.drbd_minors(),
        "drbd_node_ids": state.drbd_node_ids(),
        "lvs_marks": state.lvs_marks(state.read_files(state.KEEPALIVED_CONF)),
        "relay_ports": state.relay_ports(),
        "update_window": state.update_window(),
        "cluster_ids": numbers.cluster_ids(options.get("cluster_members") or {}),
        "pair_volumes": numbers.pair_volumes(options.get("pair_volumes") or []),
    }


def main() -> None:
    """Read the options from the first argument, and print the comparison as JSON."""
    print(json.dumps(compare(json.loads(sys.argv[1]))))
