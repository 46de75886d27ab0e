"""The questions of `b2ct new` about a SAN, and about the BMCs that fence its hypervisors."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from ipaddress import IPv4Address, IPv4Network
from itertools import count, islice
from typing import Final

from b2ct.model import SanTransport
from b2ct.model.clusters.san import Iqn, Wwid
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.types import HostOrAddress
from b2ct.new.addresses import (
    bmc_address_problem,
    overlap_problem,
    portal_addresses,
    storage_addresses,
)
from b2ct.new.defaults import WorkstationDefaults
from b2ct.new.field import (
    NONE,
    Condition,
    Field,
    answer_values,
    check_user_name,
    fits_type,
    list_of,
    number_between,
    or_none,
)
from b2ct.new.nics import check_nic, taken_nic_problem, uplink
from b2ct.shared.rules.fencing import NODE_PLACEHOLDER
from b2ct.shared.rules.san import MAX_GFS2_MEMBERS

_TRANSPORTS: Final = {
    **dict.fromkeys(("fc", "fibrechannel", "fiberchannel"), SanTransport.FC),
    "iscsi": SanTransport.ISCSI,
}
_DEFAULT_PREFIX_LENGTH: Final = 24
_MAX_PORT: Final = 65535


@dataclass(frozen=True)
class StorageNetwork:
    """A subnet with iSCSI portals; ``addresses`` has one address per hypervisor, in order."""

    name: str
    subnet: IPv4Network
    nic: str
    addresses: tuple[IPv4Address, ...]


@dataclass(frozen=True)
class NewSan:
    """The SAN settings of a new site, from the answers to `b2ct new`.

    ``bmcs`` is either a list with each hypervisor's BMC, or a single host name with ``{node}`` in
    place of the hypervisor's name.
    """

    transport: str
    wwids: tuple[str, ...]
    paths: int
    bmcs: tuple[str, ...]
    portals: tuple[str, ...]
    targets: tuple[str, ...]
    initiator: str
    chap_user: str
    networks: tuple[StorageNetwork, ...]

    @property
    def bmc_pattern(self) -> str:
        """The BMC name with ``{node}``; empty if each hypervisor's BMC is listed instead."""
        return self.bmcs[0] if NODE_PLACEHOLDER in self.bmcs[0] else ""


def new_san(answers: Mapping[str, str]) -> NewSan | None:
    """Build the SAN settings from validated answers; return None for a site without a SAN."""
    if not HAS_SAN.holds(answers):
        return None
    networks = [
        StorageNetwork(
            f"storage{position if position > 1 else ''}",
            subnet,
            nic,
            storage_addresses(subnet, answers),
        )
        for position, subnet, nic in zip(
            count(1), _san_subnets(answers), answer_values(answers, "san_cards")
        )
    ]
    return NewSan(
        transport=answers["san"],
        wwids=answer_values(answers, "luns"),
        paths=int(answers["paths"]),
        bmcs=answer_values(answers, "hypervisor_boards"),
        portals=answer_values(answers, "portals"),
        targets=answer_values(answers, "targets"),
        initiator=answers.get("initiator", ""),
        chap_user="".join(answer_values(answers, "chap_user")),
        networks=tuple(networks),
    )


def _check_transport(text: str) -> str:
    """Return ``fc`` or ``iscsi`` for any accepted spelling; else raise ValueError."""
    transport = _TRANSPORTS.get(re.sub(r"[\s_-]", "", text.lower()))
    if transport is None:
        raise ValueError(f"{text!r} is not a kind of SAN; write fc, iscsi or {NONE}")
    return transport.value


def _cluster_size_problem(answers: Mapping[str, str]) -> str:
    """Return an error message if the SAN has too few or too many hypervisors, else ""."""
    if not HAS_SAN.holds(answers) or 2 <= int(answers["hypervisors"]) <= MAX_GFS2_MEMBERS:
        return ""
    if int(answers["hypervisors"]) > MAX_GFS2_MEMBERS:
        return f"GFS2 is shared by at most {MAX_GFS2_MEMBERS} hypervisors; give a smaller number"
    return "a SAN is shared by two hypervisors or more; give a larger number, or no SAN"


def _check_portal(text: str) -> str:
    """Validate an iSCSI portal, ``ADDRESS[:PORT]``, and return it in normal form."""
    address, colon, port = text.partition(":")
    address = fits_type(Address4)(address)
    return f"{address}:{number_between(1, _MAX_PORT)(port)}" if colon else address


def _check_initiator(text: str) -> str:
    """Validate an initiator IQN, which must contain ``{node}`` to be unique per hypervisor."""
    if NODE_PLACEHOLDER not in text:
        raise ValueError(f"all hypervisors would have this name; write {NODE_PLACEHOLDER} in it")
    return fits_type(Iqn)(text)


def _default_initiator(defaults: WorkstationDefaults, answers: Mapping[str, str]) -> str:
    """Return the default initiator IQN, from the current month and the site's domain.

    RFC 3720, 3.2.6.3.1 requires the date in an IQN to be a month in which the domain was owned.
    """
    reversed_domain = ".".join(
        reversed((answers.get("domain") or "example.org").lower().split("."))
    )
    return f"iqn.{datetime.now(UTC):%Y-%m}.{reversed_domain}:{NODE_PLACEHOLDER}"


def _san_subnets(answers: Mapping[str, str]) -> list[IPv4Network]:
    return [IPv4Network(subnet) for subnet in answer_values(answers, "san_subnets")]


def _storage_portals(answers: Mapping[str, str]) -> list[IPv4Address]:
    """Return the addresses of the iSCSI portals that are outside the service network."""
    service_subnet = IPv4Network(answers["subnet"])
    return [portal for portal in portal_addresses(answers) if portal not in service_subnet]


def _default_subnets(defaults: WorkstationDefaults, answers: Mapping[str, str]) -> str:
    """Return the /24 of each portal outside the service network, separated by commas."""
    portals = _storage_portals(answers)
    subnets = (IPv4Network((portal, _DEFAULT_PREFIX_LENGTH), strict=False) for portal in portals)
    return ", ".join(dict.fromkeys(map(str, subnets)))


def _subnets_problem(answers: Mapping[str, str]) -> str:
    """Return an error message if the SAN subnets do not fit the portals or nodes, else ""."""
    subnets = _san_subnets(answers)
    portals = _storage_portals(answers)
    for portal in portals:
        if not any(portal in subnet for subnet in subnets):
            return f"the portal {portal} is in none of these subnets; add its subnet"
    for subnet in subnets:
        if not any(portal in subnet for portal in portals):
            return f"{subnet} has no portal; leave it out"
        if len(storage_addresses(subnet, answers)) < int(answers["hypervisors"]):
            return f"{subnet} has too few addresses for the hypervisors; give a larger one"
    return overlap_problem(answers, "san_subnets")


def _default_nics(defaults: WorkstationDefaults, answers: Mapping[str, str]) -> str:
    """Suggest a NIC for each SAN subnet: the ports after the uplink, such as eno2 after eno1.

    The uplink is the NICs on the service network. There is no suggestion if the name of its last
    NIC does not end in a number.
    """
    uplink_nics = uplink(answers).nics
    last_nic_match = re.fullmatch(r"(.*?)(\d+)", uplink_nics[-1] if uplink_nics else "")
    if last_nic_match is None:
        return ""
    later_nics = (f"{last_nic_match[1]}{port}" for port in count(int(last_nic_match[2]) + 1))
    unused_nics = (nic for nic in later_nics if nic not in uplink_nics)
    return ", ".join(islice(unused_nics, len(_san_subnets(answers))))


def _nics_problem(answers: Mapping[str, str]) -> str:
    """Return an error message unless each SAN subnet has one NIC that is unused, else ""."""
    subnets = answer_values(answers, "san_subnets")
    if len(answer_values(answers, "san_cards")) != len(subnets):
        return f"this is not one NIC for each subnet; write one for each of {', '.join(subnets)}"
    return taken_nic_problem(answers, "san_cards")


def _paths_problem(answers: Mapping[str, str]) -> str:
    """Return an error message if more paths are requested than iSCSI can give, else "".

    Each pair of a portal and a target is one session, and so one path. Fibre Channel has no
    sessions and is not checked.
    """
    session_count = len(answer_values(answers, "portals")) * len(answer_values(answers, "targets"))
    if session_count and int(answers["paths"]) > session_count:
        return f"the portals and targets give at most {session_count}; write fewer paths"
    return ""


def _check_bmcs(text: str) -> str:
    """Validate a list of BMC addresses, or a single host name that contains ``{node}``."""
    if NODE_PLACEHOLDER not in text:
        return list_of(fits_type(HostOrAddress))(text)
    fits_type(HostOrAddress)(text.replace(NODE_PLACEHOLDER, "node1"))
    return text


def _hypervisor_bmcs_problem(answers: Mapping[str, str]) -> str:
    """Return an error message unless each hypervisor has a BMC of its own, else ""."""
    bmcs = answer_values(answers, "hypervisor_boards")
    if NODE_PLACEHOLDER not in bmcs[0] and len(bmcs) != int(answers["hypervisors"]):
        return (
            f"this is not one BMC for each hypervisor; write {answers['hypervisors']} different"
            f" ones, or a name with {NODE_PLACEHOLDER}"
        )
    if control_node_bmcs := [bmc for bmc in bmcs if bmc in answer_values(answers, "boards")]:
        return (
            f"{control_node_bmcs[0]} is the BMC of a control node; write those of the hypervisors"
        )
    return bmc_address_problem(answers, "hypervisor_boards")


HAS_SAN: Final = Condition(lambda answers: bool(answer_values(answers, "san")), "a SAN", "--san fc")
_HAS_ISCSI: Final = Condition(
    lambda answers: answers["san"] == SanTransport.ISCSI, "an iSCSI SAN", "--san iscsi"
)
_HAS_STORAGE_NETWORK: Final = Condition(
    lambda answers: bool(_storage_portals(answers)),
    "iSCSI portals outside the service network",
    "--portals with such addresses",
)

SAN_FIELDS: Final = (
    Field(
        "san",
        "",
        "SAN that the hypervisors share: fc (Fibre Channel), iscsi or none. It gets GFS2, or"
        " OpenNebula's LVM drivers if the release has no GFS2. Default: none.",
        or_none(_check_transport),
        lambda defaults, answers: NONE,
        _cluster_size_problem,
    ),
    Field(
        "luns",
        "WWIDs of the empty LUNs, as the array or `multipath -ll` shows them",
        "For a SAN: WWIDs of its empty LUNs, separated by commas.",
        list_of(fits_type(Wwid)),
        only=HAS_SAN,
    ),
    Field(
        "portals",
        "IPv4 addresses of the iSCSI portals, separated by commas",
        "For iSCSI: IPv4 addresses of the portals, each with an optional port, separated by"
        " commas.",
        list_of(_check_portal),
        only=_HAS_ISCSI,
    ),
    Field(
        "targets",
        "Names (IQNs) of the iSCSI targets, separated by commas",
        "For iSCSI: names (IQNs) of the targets, separated by commas.",
        list_of(fits_type(Iqn)),
        only=_HAS_ISCSI,
    ),
    Field(
        "initiator",
        "Initiator name to allow on the array; {node} is each hypervisor's name",
        "For iSCSI: initiator name, where {node} is each hypervisor's name. Default: an IQN in the"
        " nodes' domain.",
        _check_initiator,
        _default_initiator,
        only=_HAS_ISCSI,
    ),
    Field(
        "chap_user",
        f"CHAP user, or '{NONE}'",
        f"For iSCSI: CHAP user, or '{NONE}' for an array without CHAP. Default: b2ct.",
        or_none(check_user_name),
        lambda defaults, answers: "b2ct",
        only=_HAS_ISCSI,
    ),
    Field(
        "san_subnets",
        "Subnets of the portals, separated by commas",
        "For portals outside the service network: their subnets, separated by commas. The"
        " hypervisors get addresses there. Default: the /24 of each portal.",
        list_of(fits_type(Subnet4)),
        _default_subnets,
        _subnets_problem,
        only=_HAS_STORAGE_NETWORK,
    ),
    Field(
        "san_cards",
        "The hypervisors' NIC on each of these subnets, separated by commas",
        "The hypervisors' NIC on each of these subnets, separated by commas. Default: the next"
        " ports, such as eno2.",
        list_of(check_nic),
        _default_nics,
        _nics_problem,
        only=_HAS_STORAGE_NETWORK,
    ),
    Field(
        "paths",
        "Number of paths from a hypervisor to each LUN",
        "For a SAN: number of paths to each LUN. Default: 2, or one for each iSCSI portal.",
        number_between(1, 64),
        lambda defaults, answers: str(len(answer_values(answers, "portals")) or 2),
        _paths_problem,
        only=HAS_SAN,
    ),
    Field(
        "hypervisor_boards",
        "BMCs of the hypervisors: a name with {node}, or their addresses separated by commas",
        "For a SAN: the hypervisors' BMCs, as a name with {node}, or as one address each, separated"
        " by commas. Default: bmc-{node} in the nodes' domain.",
        _check_bmcs,
        lambda defaults, answers: (
            f"bmc-{NODE_PLACEHOLDER}.{answers.get('domain') or 'example.org'}"
        ),
        _hypervisor_bmcs_problem,
        preface=("On a SAN, the hypervisors fence a failed one: they power it off over IPMI.",),
        only=HAS_SAN,
    ),
)
