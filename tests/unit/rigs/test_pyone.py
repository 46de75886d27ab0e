"""Tests that the simulated oned's responses match the schemas of pyone, OpenNebula's client.

pyone's parser is generated from the schemas, but ignores missing and unknown elements. The test
therefore compares the elements of each response with those of the generated classes.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Any

import pyone
import pytest
from lxml import etree
from pyone import bindings

from tests.support.doubles.oned.methods import METHODS
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud, cloud
from tests.support.waiting import until

__all__ = ["cloud"]  # for pytest

#: Elements that the schemas allow to be missing (minOccurs="0"), where the simulation omits them.
OPTIONAL_ELEMENTS = {
    *("LOCK", "CLUSTER/PLAN", "HOOK/HOOKLOG", "VM_QUOTA/VM", "VM/CLUSTER_IDS"),
    *(f"LEASE/{name}" for name in ["IP6", "IP6_GLOBAL", "IP6_LINK", "IP6_ULA", "VNET", "VROUTER"]),
    *(f"AR/IP6{suffix}" for suffix in ("", "_END", "_GLOBAL", "_GLOBAL_END", "_ULA", "_ULA_END")),
    *(f"AR/{name}" for name in ["ALLOCATED", "CVLANS", "GLOBAL_PREFIX", "PORT_SIZE"]),
    *(f"AR/{name}" for name in ["PARENT_NETWORK_AR_ID", "PORT_START", "SHARED", "ULA_PREFIX"]),
    *("AR/VLAN_ID", "AR/VN_MAD"),
}
#: Elements in which every child is optional.
ALL_CHILDREN_OPTIONAL = {"MONITORING", "BACKUP_CONFIG"}
#: OpenNebula has no schema for the default quota, and the simulation has no network templates
#: or virtual routers.
INFO_METHODS = sorted(
    {name for name in METHODS if name.endswith((".info", ".infoextended"))}
    - {"one.userquota.info", "one.vntemplatepool.info", "one.vrouterpool.info"}
)


def schema_violations(parsed: Any, path: str = "") -> Iterator[str]:
    """Yield a message for each element of a response that is unknown or missing."""
    element = parsed.gds_elementtree_node_
    path = f"{path}/{element.tag}"
    schema_tags = [name for name in inspect.signature(type(parsed)).parameters if name.isupper()]
    present_tags = {child.tag for child in element}
    yield from (
        f"{path}/{tag} is not in the schema" for tag in sorted(present_tags - set(schema_tags))
    )
    for name in schema_tags:
        value = getattr(parsed, name)
        optional = (
            value == []
            or element.tag in ALL_CHILDREN_OPTIONAL
            or OPTIONAL_ELEMENTS & {name, f"{element.tag}/{name}"}
        )
        if name not in present_tags and not optional:
            yield f"{path}/{name} is missing"
        for child_value in value if isinstance(value, list) else [value]:
            if hasattr(child_value, "gds_elementtree_node_"):
                yield from schema_violations(child_value, path)


def populate_cloud(cloud: ModuleCloud) -> Any:
    """Create an object of each kind through pyone, and return the pyone client."""
    client = pyone.OneServer(cloud.oned.endpoint, session=f"oneadmin:{PASSWORD}")
    client.host.allocate("node1", "kvm", "kvm", -1)
    client.image.allocate('NAME="disk"\nTYPE="DATABLOCK"\nSIZE=100', 1)
    addresses = 'AR=[TYPE="IP4",IP="10.0.0.10",SIZE="3"]'
    client.vn.allocate(f'NAME="net"\nVN_MAD="fw"\nBRIDGE="br0"\n{addresses}', -1)
    client.hook.allocate('NAME="log"\nTYPE="api"\nCALL="one.vm.allocate"\nCOMMAND="log"')
    client.market.allocate('NAME="community"\nMARKET_MAD="http"')
    client.marketapp.allocate('NAME="analysis"\nTYPE="IMAGE"\nORIGIN_ID=0', 0)
    job_id = client.backupjob.allocate('NAME="nightly"')
    client.backupjob.schedadd(job_id, 'SCHED_ACTION=[TIME="2000000000",REPEAT="0",DAYS="0"]')
    client.document.allocate('NAME="record"\nRECORD="text"', -1)
    user_id = client.user.allocate("ada", "ada-s-password", "core", [1])
    limits = 'VM=[VMS="2"]\nNETWORK=[ID=0,LEASES=1]\nIMAGE=[ID=0,RVMS=1]\nDATASTORE=[ID=1,SIZE=9]'
    client.user.quota(user_id, limits)
    client.group.quota(1, limits)
    template_id = client.template.allocate(
        'NAME="small"\nCPU=1\nMEMORY=128\nDISK=[IMAGE="disk"]\nNIC=[NETWORK="net"]\n'
        'SCHED_ACTION=[ACTION="terminate-hard",TIME="+3600"]'
    )
    vm_id = client.template.instantiate(template_id, "first")
    until("the machine runs", lambda: client.vm.info(vm_id).LCM_STATE == pyone.LCM_STATE.RUNNING)
    hosts = {"HOST_AFFINED": [0], "HOST_ANTI_AFFINED": [1]}
    OnedStage(cloud.oned).group(
        hosts | {"ID": "0", "NAME": "a", "POLICY": "AFFINED", "VMS": [vm_id]}
    )
    return client


def call_info_method(client: Any, method: str) -> Any:
    """Call an info method for a whole pool or for one object, and return the response.

    The method's signature has an "i" for each integer argument, with optional ones after "?". Pools
    get the filter for all objects (-2, -1, ...), and single objects the ID 0.
    """
    kind = method.split(".")[1]
    int_arg_count = METHODS[method][0].partition("?")[0].count("i")
    arguments = (-2, -1, -1, -1)[:int_arg_count] if kind.endswith("pool") else (0,) * int_arg_count
    if kind in ("user", "group"):
        arguments = ({"user": 2, "group": 1}[kind],)  # the user and the group that have quotas
    return getattr(client, method.removeprefix("one."))(*arguments)


def test_every_info_response_matches_opennebulas_schema(cloud: ModuleCloud) -> None:
    """The simulated oned's responses are parsed by pyone, whose classes mirror the schemas."""
    client = populate_cloud(cloud)
    assert len(INFO_METHODS) >= 25
    violations = []
    for method in INFO_METHODS:
        parsed = call_info_method(client, method)
        assert len(parsed.gds_elementtree_node_), f"{method} describes nothing"
        if method.endswith("extended"):
            # pyone has a schema only for the short list. The extended list has complete VMs, so
            # parse the first VM alone.
            parsed = bindings.parseString(etree.tostring(parsed.gds_elementtree_node_[0]))
        violations += schema_violations(parsed)
    assert not violations, "\n".join(sorted(set(violations)))
    vm = client.vm.info(0)
    assert vm.TEMPLATE["NIC"]["IP"] == "10.0.0.10"
    assert vm.HISTORY_RECORDS.HISTORY[0].HOSTNAME == "node1"
    assert client.hostpool.info().HOST[0].STATE == pyone.HOST_STATES.MONITORED
    with pytest.raises(pyone.OneNoExistsException):
        client.image.info(7)


def test_schema_check_detects_unknown_missing_and_mistyped_elements() -> None:
    text = "<CLUSTER><ID>0</ID><TITLE>a</TITLE><HOSTS/><DATASTORES/><VNETS/><TEMPLATE/></CLUSTER>"
    assert list(schema_violations(bindings.parseString(text.encode()))) == [
        "/CLUSTER/TITLE is not in the schema",
        "/CLUSTER/NAME is missing",
    ]
    with pytest.raises(Exception, match="Requires integer"):
        bindings.parseString(text.replace(">0<", ">none<").encode())
