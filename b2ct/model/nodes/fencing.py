"""Key ``fence`` of a node or its hardware: how the machine is switched off by others."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.types import Model, matching

FenceAgent = Annotated[
    str,
    matching(
        r"^fence_[a-z0-9_]{1,40}$", "the name of a fence agent's program, such as fence_ipmilan"
    ),
]
_Option = Annotated[
    str, matching(r"^[a-z][a-z0-9_]{0,40}$", "an option as the agent's manual page names it")
]
_Value = bool | int | float | str
#: Stands for the node's name in the value of an option, so that machines can share the options.
NODE_PLACEHOLDER: Final = "{node}"
#: Options that name the outlet, machine or socket; the node's name where none is given.
PLUG_OPTIONS: Final = ("plug", "port")

#: Agents that speak to the very machine that they switch: its management board.
BOARD_AGENTS: Final = frozenset(
    """
    fence_drac5 fence_idrac fence_ilo fence_ilo2 fence_ilo3 fence_ilo4 fence_ilo5 fence_imm
    fence_ipmilan fence_redfish
    """.split()  # noqa: SIM905 - a list of ten lines is not read
)
#: Agents whose "off" leaves the machine running, with what they do instead: all of fence-agents
#: 4.17 that offer no "reboot" in their metadata, or that say there that they are no power fencing.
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
    BOARD_AGENTS
    | AGENTS_WITHOUT_POWER_OFF.keys()
    | frozenset(
        """
        fence_apc fence_apc_snmp fence_bladecenter fence_cisco_ucs fence_eaton_snmp fence_hpblade
        fence_ibmblade fence_rhevm fence_sbd fence_virsh fence_virt fence_vmware_rest
        fence_vmware_soap fence_wti fence_xvm
        """.split()  # noqa: SIM905 - the same
    )
)


class FenceDevice(Model):
    """A fence device: one way to power off a server."""

    agent: FenceAgent = Field(description="Fence agent, such as fence_ipmilan")
    options: dict[_Option, _Value] = Field(
        default_factory=dict,
        description="Agent options, without secrets; {node} is the node's name",
    )
    with_previous: bool = Field(
        False,
        description="Joins the previous entry's fencing level: both power off, as for dual power"
        " supplies",
    )


@dataclass(frozen=True)
class ResolvedDevice:
    """One device of a node with everything filled in.

    ``level`` counts from 1; a lower one is tried first, all devices of one level act together.
    ``plug`` is what the device knows the node as, where that is not its name.
    """

    name: str
    agent: str
    level: int
    options: Mapping[str, str]
    plug: str | None


def resolved_devices(node: str, devices: tuple[FenceDevice, ...]) -> tuple[ResolvedDevice, ...]:
    """Fill in the devices of a node."""
    found: list[ResolvedDevice] = []
    for position, device in enumerate(devices):
        level = found[-1].level if found else 0
        if not device.with_previous or not found:
            level += 1
        options = {
            name: _text(value).replace(NODE_PLACEHOLDER, node)
            for name, value in device.options.items()
        }
        plugs = [options.pop(name) for name in PLUG_OPTIONS if name in options]
        found.append(
            ResolvedDevice(
                name=f"fence-{node}-{position + 1}",
                agent=device.agent,
                level=level,
                options=MappingProxyType(options),
                plug=plugs[0] if plugs else None,
            )
        )
    return tuple(found)


def _text(value: bool | int | float | str) -> str:
    """Write a value as fence agents read it."""
    return str(int(value)) if isinstance(value, bool) else str(value)
