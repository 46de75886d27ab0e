"""The hardware that a node's roles require. The installers and the precheck test it."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from b2ct.model.types import Role

_MEMORY_MB: Final = {Role.CONTROL: 3500, Role.HYPERVISOR: 3500, Role.CACHE: 900}


@dataclass(frozen=True)
class Requirements:
    """The minimum memory in MiB, and whether the CPU must have VT-x or AMD-V."""

    memory_mb: int
    virtualization: bool


@dataclass(frozen=True)
class RequirementOverride:
    """Ansible variables of a group or node that override the requirements of ``nodes``.

    None stands for a variable that is not set.
    """

    name: str
    nodes: Collection[str]
    memory_mb: int | None = None
    virtualization: bool | None = None

    def applied_to(self, required: Requirements) -> Requirements:
        """Return the requirements, with each value that this override sets replaced."""
        return Requirements(
            required.memory_mb if self.memory_mb is None else self.memory_mb,
            required.virtualization if self.virtualization is None else self.virtualization,
        )


def requirements(roles: Collection[Role]) -> Requirements:
    """Return the default hardware requirements of a node with these roles."""
    return Requirements(max(_MEMORY_MB[role] for role in roles), Role.HYPERVISOR in roles)
