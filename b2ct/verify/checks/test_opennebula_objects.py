"""Checks of the role ``opennebula_objects``: what the site says is inside OpenNebula."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.operate.frontend import ASK_ONED, is_active

GROUPS = ("control",)
UNITS = ("opennebula",)
# The first of them also lets those of the hypervisors run again.
ROLES = ("opennebula_frontend", "opennebula_objects")

#: Asks oned, on its own machine, for its pools; prints name, state and the last error as JSON.
PROBE = (
    ASK_ONED
    + r"""
every = (-2, -1, -1)
pools = {
    "cluster": ("one.clusterpool.info", (), "CLUSTER"),
    "host": ("one.hostpool.info", (), "HOST"),
    "datastore": ("one.datastorepool.info", (), "DATASTORE"),
    "network": ("one.vnpool.info", every, "VNET"),
    "image": ("one.imagepool.info", every, "IMAGE"),
    "template": ("one.templatepool.info", every, "VMTEMPLATE"),
    "security group": ("one.secgrouppool.info", every, "SECURITY_GROUP"),
    "group": ("one.grouppool.info", (), "GROUP"),
    "user": ("one.userpool.info", (), "USER"),
    "hook": ("one.hookpool.info", every, "HOOK"),
}
found = {}
for kind, (method, arguments, tag) in pools.items():
    found[kind] = {
        one.findtext("NAME"): {
            "state": one.findtext("STATE"),
            "error": one.findtext("TEMPLATE/ERROR"),
            "cluster": one.findtext("CLUSTER"),
        }
        for one in ask(method, *arguments).findall(tag)
    }
print(json.dumps(found))
"""
)
HOST_STATES = {
    "0": "is not monitored yet",
    "3": "cannot be monitored",
    "4": "is disabled",
    "8": "is offline",
}
ON, DISABLED, OFFLINE = "2", "4", "8"

Pools = Mapping[str, Mapping[str, Mapping[str, str | None]]]


@pytest.fixture(scope="module")
def pools(host: Host, variables: Mapping[str, Any]) -> Pools:
    """Return the objects of each kind that oned has."""
    if not variables.get("opennebula_objects_here", True):
        pytest.skip("only the first control node checks this")
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    done = host.run(
        "python3 -c %s %s %s %s",
        PROBE,
        variables["opennebula_objects_endpoint"],
        variables["opennebula_objects_auth_file"],
        variables["opennebula_objects_ca_file"] or "",
    )
    reason = done.stderr.strip().rpartition("\n")[2]
    assert done.rc == 0, f"oned gives no answer: {reason}"
    found: Pools = json.loads(done.stdout)
    return found


def _names(variables: Mapping[str, Any], kind: str) -> list[str]:
    return [one["name"] for one in variables.get(f"opennebula_objects_{kind}") or ()]


def _assert_there(names: Iterable[str], found: Mapping[str, Any], what: str) -> None:
    missing = [name for name in names if name not in found]
    assert not missing, (
        f"{what} missing in OpenNebula: {', '.join(missing)}; run the stage opennebula again"
    )


def test_hosts_are_on(variables: Mapping[str, Any], pools: Pools) -> None:
    """Every hypervisor is a host of OpenNebula and monitored"""
    _assert_there(_names(variables, "hosts"), pools["host"], "hosts")
    allowed = {None: ON, "enabled": ON, "disabled": DISABLED, "offline": OFFLINE}
    wrong = []
    for one in variables.get("opennebula_objects_hosts") or ():
        host = pools["host"][one["name"]]
        if host["state"] != allowed[one.get("status")]:
            words = HOST_STATES.get(str(host["state"]), f"is in state {host['state']}")
            wrong.append(f"{one['name']} {words}" + (f": {host['error']}" if host["error"] else ""))
    assert not wrong, "; ".join(wrong)


def test_hosts_are_in_their_clusters(variables: Mapping[str, Any], pools: Pools) -> None:
    """The site's clusters are there, and each host is in its own"""
    _assert_there(_names(variables, "clusters"), pools["cluster"], "clusters")
    wrong = [
        f"{one['name']} is in cluster {pools['host'][one['name']]['cluster']!r}"
        for one in variables.get("opennebula_objects_hosts") or ()
        if one.get("cluster")
        and one["name"] in pools["host"]
        and pools["host"][one["name"]]["cluster"] != one["cluster"]
    ]
    assert not wrong, "; ".join(wrong)


def test_datastores_are_there(variables: Mapping[str, Any], pools: Pools) -> None:
    """The site's datastores are there"""
    _assert_there(_names(variables, "datastores"), pools["datastore"], "datastores")


def test_networks_are_ready(variables: Mapping[str, Any], pools: Pools) -> None:
    """The site's virtual networks and security groups are there and ready"""
    _assert_there(_names(variables, "networks"), pools["network"], "networks")
    _assert_there(_names(variables, "security_groups"), pools["security group"], "security groups")
    wrong = [
        f"{name} is in state {pools['network'][name]['state']}: {pools['network'][name]['error']}"
        for name in _names(variables, "networks")
        if pools["network"][name]["state"] != "1"
    ]
    assert not wrong, "; ".join(wrong)


def test_images_are_ready(variables: Mapping[str, Any], pools: Pools) -> None:
    """The site's images have their data, and its templates are there"""
    _assert_there(_names(variables, "images"), pools["image"], "images")
    _assert_there(_names(variables, "templates"), pools["template"], "templates")
    wrong = [
        f"{name} is in state {pools['image'][name]['state']}: {pools['image'][name]['error']}"
        for name in _names(variables, "images")
        if pools["image"][name]["state"] not in ("1", "2", "8")  # ready, used, used as persistent
    ]
    assert not wrong, "; ".join(wrong)


def test_people_are_there(variables: Mapping[str, Any], pools: Pools) -> None:
    """The site's users, groups and hooks are there"""
    _assert_there(_names(variables, "groups"), pools["group"], "groups")
    _assert_there(_names(variables, "users"), pools["user"], "users")
    _assert_there(_names(variables, "hooks"), pools["hook"], "hooks")
