"""Fence agents and devices, and the rules about a device's password and address."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from .finding import Finding
from .forms import Text, normalize_address

AGENT: Final = Text(
    r"^fence_[a-z0-9_]{1,40}$", "the name of a fence agent's program, such as fence_ipmilan"
)
OPTION: Final = Text(r"^[a-z][a-z0-9_]{0,40}$", "an option as the agent's manual page names it")
_SECRET_OPTION = re.compile(r"pass(?:w(?:or)?d)?(?:_script)?|passphrase|token|.*_password|secret")
#: Stands for the node's name in an option's value, so that servers can share their options.
NODE_PLACEHOLDER: Final = "{node}"
#: The options that name the outlet, VM or socket to switch; the default is the node's name.
PLUG_OPTIONS: Final = ("plug", "port")


#: The agents that talk to the BMC of the server that they switch.
BMC_AGENTS: Final = frozenset(
    """
    fence_drac5 fence_idrac fence_ilo fence_ilo2 fence_ilo3 fence_ilo4 fence_ilo5 fence_imm
    fence_ipmilan fence_redfish
    """.split()  # noqa: SIM905 - a list of ten lines is not read
)
#: The agents whose "off" leaves the server running, each with what it does instead. These are all
#: agents of fence-agents 4.17 whose metadata offer no "reboot", or say that they do no power
#: fencing.
AGENTS_WITHOUT_POWER_OFF: Final[Mapping[str, str]] = MappingProxyType(
    dict.fromkeys(("fence_mpath", "fence_scsi"), "takes its right to write to shared disks")
    | dict.fromkeys(
        ("fence_brocade", "fence_cisco_mds", "fence_ifmib", "fence_sanbox2"),
        "closes its port of a switch",
    )
    | dict.fromkeys(("fence_compute", "fence_evacuate"), "moves its OpenStack instances")
    | dict.fromkeys(("fence_crosslink", "fence_heuristics_ping"), "asks whether it answers")
    | {
        "fence_aws_vpc_net": "changes its security groups",
        "fence_dummy": "does nothing",
        "fence_kdump": "waits until it writes a crash dump",
    }
)
#: Agents in common use, to find misspelt names; other agents are allowed, too.
FENCE_AGENTS: Final = (
    BMC_AGENTS
    | AGENTS_WITHOUT_POWER_OFF.keys()
    | frozenset(
        """
        fence_apc fence_apc_snmp fence_bladecenter fence_cisco_ucs fence_eaton_snmp fence_hpblade
        fence_ibmblade fence_rhevm fence_sbd fence_virsh fence_virt fence_vmware_rest
        fence_vmware_soap fence_wti fence_xvm
        """.split()  # noqa: SIM905 - the same
    )
)


@dataclass(frozen=True)
class ResolvedFenceDevice:
    """A node's fence device, with its name, level and options filled in.

    ``level`` counts from 1; lower levels are tried first, and all devices of one level act
    together. ``plug`` is the device's name for the node, if that differs from the node's name.
    """

    name: str
    agent: str
    level: int
    options: Mapping[str, str]
    plug: str | None


def option_text(value: object) -> str:
    """Format an option's value for a fence agent; booleans become 1 and 0."""
    return str(int(value)) if isinstance(value, bool) else str(value)


def is_password_option(name: str) -> bool:
    """Return whether an option holds or fetches the password, which has a place of its own."""
    return bool(_SECRET_OPTION.fullmatch(name))


def needs_password(device: ResolvedFenceDevice) -> bool:
    """Return whether a device is a BMC with a user name, and no identity file or script."""
    return (
        device.agent in BMC_AGENTS
        and "username" in device.options
        and not {"identity_file", "password_script"} & set(device.options)
    )


def bmc_at_node_address(
    device: ResolvedFenceDevice, node_by_address: Mapping[str, str]
) -> Iterator[Finding]:
    """Find a BMC whose address is that of a node."""
    address = normalize_address(device.options.get("ip", ""))
    if device.agent in BMC_AGENTS and address in node_by_address:
        yield Finding(
            ("options",),
            f"{address} is an address of {node_by_address[address]} itself, which does"
            " not answer when it must be switched off",
            "write the address of its BMC",
            other=node_by_address[address],
        )
