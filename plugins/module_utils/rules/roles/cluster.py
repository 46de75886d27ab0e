"""The variables of the roles ``cluster`` and ``qdevice``."""

from __future__ import annotations

from collections import Counter
from typing import Final

from .. import cluster as rules
from .. import outlets
from ..finding import ValuePath
from ..forms import Number, Text, normalize_address
from . import fence, san
from .check import Check
from .shapes import (
    DELAY,
    NAME,
    TIMEOUT,
    Form,
    ListOf,
    MapOf,
    Record,
    address,
    boolean,
    one_of,
    or_empty,
)

_MEMBER: Final = Record(
    {"id": Number(1, 2**32 - 1), "addresses": ListOf(address, "[192.0.2.21]", required=True)},
    "{id: 1, addresses: [192.0.2.21]}",
)
_DEVICE: Final = Record(
    {
        "name": Text(r"^[A-Za-z_][\w.-]*$", "a name such as fence-node1-1"),
        "plug": Text(r"^.+$", "the outlet, or the member's name"),
        **fence.DEVICE.keys,
    },
    f"{{name: fence-node1-1, plug: node1, {fence.DEVICE.example[1:]}",
)
FORMS: Final[dict[str, Form]] = {
    "cluster_name": rules.NAME,
    "cluster_members": MapOf(NAME, _MEMBER, f"{{node1: {_MEMBER.example}, …}}", required=True),
    "cluster_token": rules.TOKEN,
    "cluster_arbitrator_address": or_empty(address),
    "cluster_locks": boolean,
    "cluster_quorum_lost": one_of("freeze", "stop"),
    "cluster_fencing": fence.devices_by_host(_DEVICE),
    "cluster_fence_delay": DELAY,
    "cluster_fence_passwords": fence.passwords,
    "cluster_fence_timeout": rules.FENCE_TIMEOUT,
    "cluster_sbd_disks": san.DISKS,
    "cluster_sbd_erase": san.CONSENTS,
    "cluster_sbd_watchdog": rules.WATCHDOG,
    "cluster_sbd_watchdog_module": or_empty(rules.WATCHDOG_MODULE),
    "cluster_sbd_watchdog_timeout": rules.SBD_SECONDS,
    # site.yml's default is twice the watchdog's timeout.
    "cluster_sbd_msgwait": rules.SBD_SECONDS._replace(most=2 * rules.SBD_SECONDS.most),
    "cluster_start_timeout": TIMEOUT,
    "cluster_secure_logging": boolean,
}
QDEVICE_FORMS: Final[dict[str, Form]] = {
    "qdevice_cluster": or_empty(rules.NAME),
    "qdevice_arbitrator": or_empty(NAME),
}


def check_cluster(check: Check) -> None:
    """Apply the rules about members, links, fencing and SBD."""
    _check_members(check)
    _check_addresses(check)
    _check_fencing(check)
    _check_sbd_devices(check)
    san.check_disks(check, "cluster_sbd_disks", "cluster_sbd_erase")
    if disks := check["cluster_sbd_disks"]:
        findings = rules.wrong_disk_count(len(disks), len(check["cluster_members"]))
        check.add(("cluster_sbd_disks",), findings)
        san.check_apart_from_luns(check, "cluster_sbd_disks")
        _check_sbd_times(check)


def check_qdevice(check: Check) -> None:
    """Check that the arbitrator is a host outside the cluster."""
    name = check["qdevice_arbitrator"]
    check.known_host(("qdevice_arbitrator",), name)
    # The arbitrator may be in an HA pair, whose cluster has another name.
    if name in check["cluster_members"] and check["cluster_name"] == check["qdevice_cluster"]:
        check.add(("qdevice_arbitrator",), [rules.arbitrator_is_member(name)])


def _check_members(check: Check) -> None:
    members = check["cluster_members"]
    check.add(("cluster_members",), rules.too_few_members(len(members), "name at least two hosts"))
    check.includes_this_host("cluster_members", list(members))
    name_by_id: dict[int, str] = {}
    for name, member in members.items():
        check.known_host(("cluster_members", name), name)
        first_name = name_by_id.setdefault(member["id"], name)
        if member["id"] and first_name != name:
            message = f"{member['id']} is already the id of {first_name}"
            check.refuse(("cluster_members", name, "id"), message, "give each member its own")


def _check_addresses(check: Check) -> None:
    members = check["cluster_members"]
    link_count = max((len(member["addresses"]) for member in members.values()), default=0)
    name_by_address: dict[str, str] = {}
    for name, member in members.items():
        path: ValuePath = ("cluster_members", name, "addresses")
        count = len(member["addresses"])
        if count > rules.LINKS_MAX:
            check.refuse(path, f"Corosync has at most {rules.LINKS_MAX} links", "name fewer")
        elif count < link_count <= rules.LINKS_MAX:
            message = f"has {count} of the {link_count} that another member has"
            check.refuse(path, message, "write one address on each network")
        for position, text in enumerate(member["addresses"]):
            own_address = normalize_address(text or "")
            if text and own_address in name_by_address:
                message = f"{text} is already an address of {name_by_address[own_address]}"
                check.refuse((*path, position), message, "write each member's own, once")
            name_by_address.setdefault(own_address, name)
    arbitrator = normalize_address(check["cluster_arbitrator_address"] or "")
    if arbitrator and arbitrator in name_by_address:
        finding = rules.arbitrator_is_member(name_by_address[arbitrator])
        check.add(("cluster_arbitrator_address",), [finding])


def _check_fencing(check: Check) -> None:
    members = check["cluster_members"]
    devices = fence.resolved_devices(check, "cluster_fencing")
    for name in members:
        if name not in devices:
            hint = f"add {name}: [{_DEVICE.example.replace('node1', name)}]"
            check.refuse(("cluster_fencing",), rules.no_fencing(name), hint)
    device_names = set()
    for name, member_devices in devices.items():
        if members and name not in members:
            hint = "add it to cluster_members, or remove it here"
            check.refuse(("cluster_fencing", name), "is not a member", hint)
        for position, device in enumerate(member_devices):
            if device.name and device.name in device_names:
                path = ("cluster_fencing", name, position, "name")
                check.refuse(path, f"{device.name!r} is named twice", "give each device its own")
            device_names.add(device.name)
    fence.check_devices(check, "cluster_fencing", "cluster_fence_passwords")
    check.add(("cluster_fencing",), outlets.split_plugs(devices))


def _check_sbd_devices(check: Check) -> None:
    is_used = False
    for name, devices in fence.resolved_devices(check, "cluster_fencing").items():
        level_sizes = Counter(device.level for device in devices)
        for position, device in enumerate(devices):
            if device.agent != rules.SBD_AGENT:
                continue
            is_used = True
            path = ("cluster_fencing", name, position)
            options = [*device.options, "plug"] if device.plug else device.options
            check.add(path, rules.reserved_sbd_options(options))
            if level_sizes[device.level] > 1:
                check.refuse((*path, "level"), rules.SBD_NOT_ALONE, "give it a level of its own")
    if is_used and not check["cluster_sbd_disks"]:
        check.refuse(("cluster_sbd_disks",), rules.SBD_WITHOUT_DISK, f"write {san.DISKS.example}")
    elif check["cluster_sbd_disks"] and not is_used:
        hint = f"add a device with agent: {rules.SBD_AGENT} to cluster_fencing, or remove it"
        check.refuse(("cluster_sbd_disks",), rules.SBD_UNUSED, hint)


def _check_sbd_times(check: Check) -> None:
    watchdog = check["cluster_sbd_watchdog_timeout"]
    msgwait = check["cluster_sbd_msgwait"]
    timeout = check["cluster_fence_timeout"]
    if watchdog and check["cluster_arbitrator_address"]:
        check.add(("cluster_sbd_watchdog_timeout",), rules.watchdog_before_vote(watchdog))
    if watchdog and msgwait:
        check.add(("cluster_sbd_msgwait",), rules.short_msgwait(msgwait, watchdog))
    if timeout and msgwait:
        check.add(("cluster_fence_timeout",), rules.short_fence_timeout(timeout, msgwait))
