"""Setting ``fence`` of a node or hardware profile: how other nodes power the server off."""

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


def resolved_fence_devices(
    node: str, devices: tuple[FenceDevice, ...]
) -> tuple[ResolvedFenceDevice, ...]:
    """Return a node's fence devices with names, levels, and ``{node}`` expanded.

    Each device starts a new fencing level, unless it has ``with_previous``. The option ``plug`` or
    ``port`` moves from the options to the field ``plug``. A BMC's ``login`` gets its current name,
    ``username``.
    """
    resolved: list[ResolvedFenceDevice] = []
    for position, device in enumerate(devices):
        level = resolved[-1].level if resolved else 0
        if not device.with_previous or not resolved:
            level += 1
        options = {
            name: _option_text(value).replace(NODE_PLACEHOLDER, node)
            for name, value in device.options.items()
        }
        if device.agent in BMC_AGENTS and "login" in options:
            options.setdefault("username", options.pop("login"))
        plugs = [options.pop(name) for name in PLUG_OPTIONS if name in options]
        resolved.append(
            ResolvedFenceDevice(
                name=f"fence-{node}-{position + 1}",
                agent=device.agent,
                level=level,
                options=MappingProxyType(options),
                plug=plugs[0] if plugs else None,
            )
        )
    return tuple(resolved)


def _option_text(value: bool | int | float | str) -> str:
    """Format an option's value for a fence agent; booleans become 1 and 0."""
    return str(int(value)) if isinstance(value, bool) else str(value)
