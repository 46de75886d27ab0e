"""OpenNebula's own client reads every description of the simulated oned with its schemas.

pyone's parser is generated from the schemas, but passes over missing and unknown elements. So the
test compares the elements of each answer with those that the generated classes have.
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
OPTIONAL = {
    *("LOCK", "CLUSTER/PLAN", "HOOK/HOOKLOG", "VM_QUOTA/VM", "VM/CLUSTER_IDS"),
    *(f"LEASE/{name}" for name in ["IP6", "IP6_GLOBAL", "IP6_LINK", "IP6_ULA", "VNET", "VROUTER"]),
    *(f"AR/IP6{end}" for end in ("", "_END", "_GLOBAL", "_GLOBAL_END", "_ULA", "_ULA_END")),
    *(f"AR/{name}" for name in ["ALLOCATED", "CVLANS", "GLOBAL_PREFIX", "PORT_SIZE"]),
    *(f"AR/{name}" for name in ["PARENT_NETWORK_AR_ID", "PORT_START", "SHARED", "ULA_PREFIX"]),
    *("AR/VLAN_ID", "AR/VN_MAD"),
}
#: Elements in which every child is optional.
FREE = {"MONITORING", "BACKUP_CONFIG"}
#: The vendor has no schema for the default quota.
READING = sorted(
    {name for name in METHODS if name.endswith((".info", ".infoextended"))} - {"one.userquota.info"}
)


def faults(parsed: Any, place: str = "") -> Iterator[str]:
    """Yield the elements of an answer that the schema lacks, and those that it misses."""
    node = parsed.gds_elementtree_node_
    place = f"{place}/{node.tag}"
    known = [name for name in inspect.signature(type(parsed)).parameters if name.isupper()]
    present = {child.tag for child in node}
    yield from (f"{place}/{tag} is not in the schema" for tag in sorted(present - set(known)))
    for name in known:
        value = getattr(parsed, name)
        optional = value == [] or node.tag in FREE or OPTIONAL & {name, f"{node.tag}/{name}"}
        if name not in present and not optional:
            yield f"{place}/{name} is missing"
        for part in value if isinstance(value, list) else [value]:
            if hasattr(part, "gds_elementtree_node_"):
                yield from faults(part, place)


def filled(cloud: ModuleCloud) -> Any:
    """Return a client of a cloud with an object of each kind, all made with that client."""
    one = pyone.OneServer(cloud.oned.endpoint, session=f"oneadmin:{PASSWORD}")
    one.host.allocate("node1", "kvm", "kvm", -1)
    one.image.allocate('NAME="disk"\nTYPE="DATABLOCK"\nSIZE=100', 1)
    addresses = 'AR=[TYPE="IP4",IP="10.0.0.10",SIZE="3"]'
    one.vn.allocate(f'NAME="net"\nVN_MAD="fw"\nBRIDGE="br0"\n{addresses}', -1)
    one.hook.allocate('NAME="log"\nTYPE="api"\nCALL="one.vm.allocate"\nCOMMAND="log"')
    one.market.allocate('NAME="community"\nMARKET_MAD="http"')
    one.marketapp.allocate('NAME="analysis"\nTYPE="IMAGE"\nORIGIN_ID=0', 0)
    job = one.backupjob.allocate('NAME="nightly"')
    one.backupjob.schedadd(job, 'SCHED_ACTION=[TIME="2000000000",REPEAT="0",DAYS="0"]')
    one.document.allocate('NAME="record"\nRECORD="text"', -1)
    user = one.user.allocate("ada", "ada-s-password", "core", [1])
    limits = 'VM=[VMS="2"]\nNETWORK=[ID=0,LEASES=1]\nIMAGE=[ID=0,RVMS=1]\nDATASTORE=[ID=1,SIZE=9]'
    one.user.quota(user, limits)
    one.group.quota(1, limits)
    template = one.template.allocate(
        'NAME="small"\nCPU=1\nMEMORY=128\nDISK=[IMAGE="disk"]\nNIC=[NETWORK="net"]\n'
        'SCHED_ACTION=[ACTION="terminate-hard",TIME="+3600"]'
    )
    machine = one.template.instantiate(template, "first")
    until("the machine runs", lambda: one.vm.info(machine).LCM_STATE == pyone.LCM_STATE.RUNNING)
    hosts = {"HOST_AFFINED": [0], "HOST_ANTI_AFFINED": [1]}
    OnedStage(cloud.oned).group(
        hosts | {"ID": "0", "NAME": "a", "POLICY": "AFFINED", "VMS": [machine]}
    )
    return one


def answer(one: Any, method: str) -> Any:
    kind = method.split(".")[1]
    numbers = METHODS[method][0].partition("?")[0].count("i")
    arguments = (-2, -1, -1, -1)[:numbers] if kind.endswith("pool") else (0,) * numbers
    if kind in ("user", "group"):
        arguments = ({"user": 2, "group": 1}[kind],)  # those with quotas
    return getattr(one, method.removeprefix("one."))(*arguments)


def test_every_description_fits_the_vendors_schema(cloud: ModuleCloud) -> None:
    one = filled(cloud)
    assert len(READING) >= 25
    found = []
    for method in READING:
        parsed = answer(one, method)
        assert len(parsed.gds_elementtree_node_), f"{method} describes nothing"
        if method.endswith("extended"):
            # pyone has only the schema of the short list; this one has whole machines.
            parsed = bindings.parseString(etree.tostring(parsed.gds_elementtree_node_[0]))
        found += faults(parsed)
    assert not found, "\n".join(sorted(set(found)))
    machine = one.vm.info(0)
    assert machine.TEMPLATE["NIC"]["IP"] == "10.0.0.10"
    assert machine.HISTORY_RECORDS.HISTORY[0].HOSTNAME == "node1"
    assert one.hostpool.info().HOST[0].STATE == pyone.HOST_STATES.MONITORED
    with pytest.raises(pyone.OneNoExistsException):
        one.image.info(7)


def test_a_wrong_description_is_found() -> None:
    text = "<CLUSTER><ID>0</ID><TITLE>a</TITLE><HOSTS/><DATASTORES/><VNETS/><TEMPLATE/></CLUSTER>"
    assert list(faults(bindings.parseString(text.encode()))) == [
        "/CLUSTER/TITLE is not in the schema",
        "/CLUSTER/NAME is missing",
    ]
    with pytest.raises(Exception, match="Requires integer"):
        bindings.parseString(text.replace(">0<", ">none<").encode())
