"""The admin's own servers, and the answers that follow from them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from b2ct.errors import Problem, ProblemsError
from b2ct.model import Role
from b2ct.new.addresses import LISTED_ADDRESSES, LISTED_BMCS, usual_subnet
from b2ct.new.field import NO, YES
from b2ct.new.nics import LISTED_VLAN, Uplink

#: The key of the answers that marks a site of one server, which no list describes.
UNLISTED_SERVER: Final = "unlisted_server"
#: With these, the short dialogue uses the default, unless an option gives another value.
_RARELY_CHANGED: Final = frozenset({"ntp", "timezone", "keyboard", "language", "vm_range"})
_ONE_SERVER_COUNTS: Final = {"controls": "1", "hypervisors": "0"}


@dataclass(frozen=True)
class InstalledSystem:
    """What a server that already has a system says about it. ``login`` is b2ct's account there."""

    release: str
    uplink: Uplink
    login: str
    needs_sudo_password: bool
    has_dhcp: bool
    domain: str
    name_servers: tuple[str, ...]
    timezone: str


@dataclass(frozen=True)
class Server:
    """What is known about one of the admin's servers; the other values are empty.

    ``kind`` is its model or kind of hardware. ``nic`` is the key of ``macs`` that is on the service
    network. ``is_nic_named`` is false if that is its only NIC, and the list has no name for it;
    ``has_real_nic_name`` is true only if the list gives the name that the server itself uses.
    """

    name: str
    roles: tuple[Role, ...]
    file: str = ""
    line: int = 0
    domain: str = ""
    addresses: tuple[IPv4Address, ...] = ()
    ipv6_addresses: tuple[str, ...] = ()
    subnet: IPv4Network | None = None
    gateway: IPv4Address | None = None
    name_servers: tuple[str, ...] = ()
    vlan: int | None = None
    serial: str = ""
    macs: Mapping[str, str] = field(default_factory=dict)
    nic: str = ""
    is_nic_named: bool = True
    has_real_nic_name: bool = True
    bmc: str = ""
    kind: str = ""
    system: InstalledSystem | None = None

    def problem(self, message: str, hint: str) -> Problem:
        """Return a problem that points to this server's line in the list."""
        return Problem(self.file, self.line, message, hint)


@dataclass(frozen=True)
class Preset:
    """How the admin's servers change the questions.

    ``known`` answers are not asked, and an option must agree with them. ``suggested`` replaces the
    defaults; "" means that the admin must answer. ``unasked`` settings are only options.
    """

    servers: tuple[Server, ...] = ()
    known: Mapping[str, str] = field(default_factory=dict)
    suggested: Mapping[str, str] = field(default_factory=dict)
    unasked: frozenset[str] = frozenset()


#: Scripts answer this dialogue in order, so it gets no new questions.
NO_SERVERS: Final = Preset(unasked=frozenset({"vip", "used_disks"}))
ONE_UNLISTED_SERVER: Final = Preset(
    known={**_ONE_SERVER_COUNTS, UNLISTED_SERVER: YES}, unasked=_RARELY_CHANGED
)


def preset_for(servers: Sequence[Server]) -> Preset:
    """Return what the servers say about their site.

    :raises ProblemsError: they do not agree on the domain, the subnet or the gateway.
    """
    controls = [server for server in servers if Role.CONTROL in server.roles]
    hypervisors = [server for server in servers if is_plain_hypervisor(server.roles)]
    known = {
        "controls": str(len(controls)),
        "hypervisors": str(len(hypervisors)),
        "domain": _shared("domain", servers, lambda server: server.domain),
        "subnet": _shared("subnet", servers, lambda server: server.subnet),
        "gateway": _shared("gateway", servers, lambda server: server.gateway),
        "boards": _all_bmcs(controls) if len(controls) > 1 else "",
        "hypervisor_boards": _all_bmcs(hypervisors),
        LISTED_VLAN: _shared("VLAN", servers, lambda server: not server.system and server.vlan),
        LISTED_ADDRESSES: " ".join(str(ip) for server in servers for ip in server.addresses),
        LISTED_BMCS: " ".join(server.bmc for server in servers if server.bmc),
    }
    if problems := list(_missing_addresses(servers)):
        raise ProblemsError(problems)
    first_addresses = [server.addresses[0] for server in servers if server.addresses]
    gateways = [server.gateway for server in servers if server.gateway]
    suggested = {
        "subnet": usual_subnet([*first_addresses, *gateways]),
        "boards": "",
        "hypervisor_boards": "",
    }
    if name_servers := [address for server in servers for address in server.name_servers]:
        suggested["dns"] = ", ".join(dict.fromkeys(name_servers))
    unasked = _RARELY_CHANGED
    if all(server.macs for server in servers):
        unasked |= {"card"}
        suggested["card"] = hypervisors[0].nic if hypervisors else servers[0].nic
    elif any(server.serial and not server.macs for server in servers):
        suggested["card"] = ""  # without a MAC address, the installer finds the NIC by its name
    known = {key: value for key, value in known.items() if value}
    preset = Preset(tuple(servers), known, suggested, unasked)
    return _with_system(preset, servers[0].system) if servers[0].system else preset


def _with_system(preset: Preset, first: InstalledSystem) -> Preset:
    """Add what installed servers say. Their disks do not matter, and their NICs are known."""
    servers = preset.servers
    controls = [server for server in servers if Role.CONTROL in server.roles]
    if len(controls) > 1:
        message = "an HA pair needs volumes for DRBD, which only the installer creates"
        raise ProblemsError([controls[1].problem(message, "leave out --installed, or this role")])
    _shared("VLAN", servers, lambda server: server.system and (server.system.uplink.vlan or "none"))
    card = " ".join(first.uplink.nics) + (f".{first.uplink.vlan}" if first.uplink.vlan else "")
    known = {
        "release": _shared("release", servers, lambda one: one.system and one.system.release),
        "card": card,
        "bond_mode": first.uplink.bond_mode,
        "used_disks": NO,
    }
    found = {
        "domain": first.domain,
        "admin": "" if first.login == "root" else first.login,
        "dns": " ".join(first.name_servers),
        "timezone": first.timezone,
    }
    found = {key: value for key, value in found.items() if value}
    return Preset(
        servers,
        {**preset.known, **{key: value for key, value in known.items() if value}},
        {**preset.suggested, **found, "gateway": ""},
        preset.unasked | found.keys() | {"disk"},
    )


def is_plain_hypervisor(roles: Sequence[Role]) -> bool:
    """Return whether a server runs VMs, and is no control node."""
    return Role.HYPERVISOR in roles and Role.CONTROL not in roles


def _shared(noun: str, servers: Sequence[Server], value_of: Callable[[Server], object]) -> str:
    """Return the value of all servers that have one; refuse different values."""
    with_value = [server for server in servers if value_of(server)]
    if not with_value:
        return ""
    first = with_value[0]
    problems = [
        server.problem(
            f"{server.name} has the {noun} {value_of(server)}, and {first.name} {value_of(first)}",
            f"a new site has one {noun}: correct this, or add the server to site.yml later",
        )
        for server in with_value
        if value_of(server) != value_of(first)
    ]
    if problems:
        raise ProblemsError(problems)
    return str(value_of(first))


def _all_bmcs(servers: Sequence[Server]) -> str:
    """Return the servers' BMCs as an answer; empty unless each server has one."""
    bmcs = [server.bmc for server in servers]
    return " ".join(bmcs) if all(bmcs) else ""


def _missing_addresses(servers: Sequence[Server]) -> Iterator[Problem]:
    """Yield a problem for each server that lacks the IPv4 address that others have."""
    if any(server.addresses for server in servers):
        for server in servers:
            if not server.addresses:
                yield server.problem(f"{server.name} has no IPv4 address", "enter one")
