"""What a service needs from its node: open ports, and secrets of the vault."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class Ports:
    """Open ports of one service. Nothing else is open on a node but ssh and ICMP.

    ``ports`` are numbers or ranges such as ``49152-49215``; ``vrrp`` and ``igmp`` have none.
    ``sources`` are subnets and addresses that may connect; with none, everybody may.
    """

    name: str
    ports: tuple[str | int, ...]
    sources: Sequence[str]
    protocol: Literal["tcp", "udp", "sctp", "vrrp", "igmp"] = "tcp"

    def as_rule(self) -> dict[str, Any]:
        """Return it as an element of ``base_firewall_rules``."""
        return {
            "name": self.name,
            "protocol": self.protocol,
            "ports": [str(port) for port in self.ports],
            # A list may be one that many hosts share: a copy would not be.
            "sources": self.sources if isinstance(self.sources, list) else list(self.sources),
        }


@dataclass(frozen=True)
class Secret:
    """A variable's value that is in the vault, and is taken from there only when it is needed.

    ``name`` is the variable of vault.yml, such as ``vault_mariadb_password``. ``optional``: the
    site works without it, and the value is then an empty mapping. ``keys`` are the keys that a
    mapping of secrets must have. ``lines``: it may be a text of several lines.
    """

    name: str
    optional: bool = False
    keys: tuple[str, ...] = ()
    lines: bool = False

    @property
    def needed(self) -> bool:
        """Whether the role fails without it."""
        return bool(self.keys) or not self.optional
