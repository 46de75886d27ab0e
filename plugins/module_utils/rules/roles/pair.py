"""The variables of the roles ``drbd``, ``pair_heartbeat`` and ``pair_pacemaker``."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv4Interface
from typing import Final

from .. import cluster as cluster_rules
from .. import ha as rules
from ..finding import Finding, Severity, repeated
from ..forms import MOUNT_POINT, PORT, SIZE, VOLUME_NAME, Number, shown
from .check import Check
from .shapes import (
    DELAY,
    NAME,
    PATH,
    TIMEOUT,
    Form,
    ListOf,
    Record,
    boolean,
    ipv4_address,
    one_of,
    secret,
)


def _virtual_ip(value: object) -> str:
    if isinstance(value, str) and value.partition("/")[2].isdecimal():
        with suppress(ValueError):
            return str(IPv4Interface(value))
    hint = "write an IPv4 address with its prefix length, such as 192.0.2.10/24"
    raise ValueError(f"{shown(value)} is not valid; {hint}")


def _records(keys: dict[str, Form], example: str) -> ListOf:
    return ListOf(Record(keys, example), f"[{example}, …]", required=True)


_MARIADB_UNIT: Final = "mariadb.service"
_ONED_UNIT: Final = "opennebula.service"
_FILE_SYSTEM: Final = one_of("ext4", "xfs")
_NODES: Final = _records({"name": NAME, "host": NAME}, "{name: control1, host: control1}")
_VOLUMES: Final = _records(
    {"resource": VOLUME_NAME, "device": PATH, "mount": MOUNT_POINT, "filesystem": _FILE_SYSTEM},
    "{resource: database, device: /dev/drbd0, mount: /var/lib/mysql, filesystem: ext4}",
)
_UNITS: Final = ListOf(rules.UNIT, "[mariadb.service]")
DRBD_FORMS: Final[dict[str, Form]] = {
    "drbd_nodes": _records(
        {"name": NAME, "host": NAME, "address": ipv4_address},
        "{name: control1, host: control1, address: 192.0.2.11}",
    ),
    "drbd_resources": _records(
        {
            "name": VOLUME_NAME,
            "minor": Number(0, 2**20 - 1),
            "port": PORT,
            "disk": PATH,
            "mount": MOUNT_POINT,
            "filesystem": _FILE_SYSTEM,
        },
        "{name: database, minor: 0, port: 7788, disk: /dev/vg0/database, mount: /var/lib/mysql,"
        " filesystem: ext4}",
    ),
    "drbd_engine": one_of("heartbeat", "pacemaker"),
    "drbd_deadtime": rules.SECONDS,
    "drbd_resync_rate": SIZE,
    "drbd_tuning": Record({}, "{max_buffers: 8000}", optional=rules.DRBD_TUNING),
    "drbd_verify_day": rules.WEEKDAY,
    "drbd_erase": ListOf(secret, "[CONSENT], as the refusal says"),
    "drbd_secure_logging": boolean,
}
HEARTBEAT_FORMS: Final[dict[str, Form]] = {
    "pair_heartbeat_nodes": _NODES,
    "pair_heartbeat_links": _records(
        {"interface": NAME, "peer": ipv4_address}, "{interface: eth0, peer: 192.0.2.12}"
    ),
    "pair_heartbeat_keepalive": rules.SECONDS,
    "pair_heartbeat_deadtime": rules.SECONDS,
    "pair_heartbeat_address": _virtual_ip,
    "pair_heartbeat_volumes": _VOLUMES,
    "pair_heartbeat_units": _UNITS,
    "pair_heartbeat_secure_logging": boolean,
}
PACEMAKER_FORMS: Final[dict[str, Form]] = {
    "pair_pacemaker_nodes": _NODES,
    "pair_pacemaker_address": _virtual_ip,
    "pair_pacemaker_volumes": _VOLUMES,
    "pair_pacemaker_units": _UNITS,
    "pair_pacemaker_fence_delay": DELAY,
    "pair_pacemaker_timeout": TIMEOUT,
    "pair_pacemaker_timeout_factor": TIMEOUT,
}


def check_drbd(check: Check) -> None:
    """Apply the rules about the two nodes and the replicated volumes."""
    hosts = _check_nodes(check, "drbd_nodes")
    if check["drbd_engine"] == "heartbeat":
        _check_in_fence_nodes(check, hosts)
    check.distinct("drbd_nodes", "address")
    for key in ("name", "minor", "port", "disk"):
        check.distinct("drbd_resources", key)
    _check_mount_points(check, "drbd_resources", "name")
    if check["drbd_engine"] == "heartbeat" and check["drbd_deadtime"]:
        check.add(("drbd_deadtime",), rules.mutual_fencing(check["drbd_deadtime"]))


def check_heartbeat(check: Check) -> None:
    """Apply the rules about an HA pair, and about Heartbeat's links and times."""
    _check_pair(check, "pair_heartbeat")
    check.distinct("pair_heartbeat_links", "peer")
    deadtime = check["pair_heartbeat_deadtime"]
    keepalive = check["pair_heartbeat_keepalive"]
    if deadtime and keepalive:
        check.add(("pair_heartbeat_deadtime",), rules.too_few_heartbeats(deadtime, keepalive))
        check.add(("pair_heartbeat_deadtime",), rules.mutual_fencing(deadtime))


def check_pacemaker(check: Check) -> None:
    """Apply the rules about an HA pair."""
    _check_pair(check, "pair_pacemaker")


def _check_pair(check: Check, role: str) -> None:
    nodes, volumes, units = f"{role}_nodes", f"{role}_volumes", f"{role}_units"
    hosts = _check_nodes(check, nodes)
    if role == "pair_heartbeat":
        _check_in_fence_nodes(check, hosts)
    members = check["cluster_members"]
    if role == "pair_heartbeat" or len(members) > 2:  # otherwise, they are the pair's own cluster
        for host in hosts:
            if host in members:
                hint = "choose two hosts that are not in cluster_members"
                check.refuse((nodes,), rules.also_in_cluster(host), hint)
    for key in ("resource", "device"):
        check.distinct(volumes, key)
    _check_mount_points(check, volumes, "resource")
    check.add((units,), repeated(check[units]))
    mounts = [volume["mount"] for volume in check[volumes]]
    if mounts and None not in mounts:
        # Only faults, because site.yml may have these among the admin's own units.
        for finding in _wrong_services(check[units], mounts):
            check.add((units,), [finding._replace(severity=Severity.FAULT)])


def _wrong_services(units: list[str], mounts: list[str]) -> Iterator[Finding]:
    """Find OpenNebula's database among the units, if it starts too late or would not move."""
    if _MARIADB_UNIT in units:
        yield from rules.unreplicated_data("mariadb", rules.MARIADB_DATA, mounts)
        if _ONED_UNIT in units[: units.index(_MARIADB_UNIT)]:
            yield Finding((), rules.DATABASE_TOO_LATE, f"name {_MARIADB_UNIT} first")
    elif _ONED_UNIT in units:
        yield from rules.unreplicated_data("opennebula", rules.ONEADMIN_HOME, mounts)


def _check_nodes(check: Check, variable: str) -> list[str]:
    """Check that a variable names two hosts that can be switched off, and return the known ones."""
    hosts = [node["host"] for node in check[variable]]
    check.add((variable,), rules.not_two_nodes(len(hosts), "name exactly two"))
    check.includes_this_host(variable, hosts)
    for key in ("name", "host"):
        check.distinct(variable, key)
    for position, host in enumerate(hosts):
        check.known_host((variable, position, "host"), host)
    known_hosts = [host for host in hosts if host in check.host.inventory]
    for host in known_hosts:
        _check_power_off(check, host)
    return known_hosts


def _check_in_fence_nodes(check: Check, hosts: list[str]) -> None:
    """Check that Heartbeat can fence the hosts. The role ``cluster`` checks that for Pacemaker."""
    for host in hosts:
        if check["fence_nodes"] and host not in check["fence_nodes"]:
            check.refuse(("fence_nodes",), rules.no_fencing(host), "add its BMC")


def _check_power_off(check: Check, host: str) -> None:
    """Check that the fence devices of a node of the pair cut its power."""
    for variable in ("fence_nodes", "cluster_fencing"):
        for position, device in enumerate(check[variable].get(host, ())):
            path = (variable, host, position)
            check.add(path, rules.leaves_power_on(host, device["agent"]))
            if device["agent"] == cluster_rules.SBD_AGENT:
                check.refuse((*path, "agent"), cluster_rules.sbd_in_pair(host), "use its BMC")


def _check_mount_points(check: Check, variable: str, name_key: str) -> None:
    volumes = [(volume[name_key], volume["mount"]) for volume in check[variable]]
    for position, finding in rules.shared_mount_points(volumes):
        check.add((variable, position), [finding])
