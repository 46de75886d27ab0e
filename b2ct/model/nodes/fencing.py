"""Setting ``fence`` of a node or hardware profile: how other nodes power the server off."""

from __future__ import annotations

from types import MappingProxyType
from typing import Annotated

from pydantic import Field

from b2ct.model.types import Model, matching
from b2ct.shared.rules import fencing as rules
from b2ct.shared.rules.fencing import (
    BMC_AGENTS,
    NODE_PLACEHOLDER,
    PLUG_OPTIONS,
    ResolvedFenceDevice,
)

FenceAgent = Annotated[str, matching(*rules.AGENT)]
_Option = Annotated[str, matching(*rules.OPTION)]
_Value = bool | int | float | str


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
            name: rules.option_text(value).replace(NODE_PLACEHOLDER, node)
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
