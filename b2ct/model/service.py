"""What a service needs on its node: open firewall ports, and secrets from the vault."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class Ports:
    """The open ports of one service. Apart from these, a node allows only SSH and ICMP.

    ``ports`` are numbers or ranges such as ``49152-49215``; ``vrrp`` and ``igmp`` have none.
    ``sources`` are the subnets and addresses that may connect; if empty, anyone may.
    """

    name: str
    ports: tuple[str | int, ...]
    sources: Sequence[str]
    protocol: Literal["tcp", "udp", "sctp", "vrrp", "igmp"] = "tcp"

    def as_rule(self) -> dict[str, Any]:
        """Return the ports as an element of the role variable ``base_firewall_rules``."""
        return {
            "name": self.name,
            "protocol": self.protocol,
            "ports": [str(port) for port in self.ports],
            # Do not copy a list: many hosts may share the same list object.
            "sources": self.sources if isinstance(self.sources, list) else list(self.sources),
        }


@dataclass(frozen=True)
class Secret:
    """A placeholder for a value in the vault, which is read only when it is needed.

    ``name`` is the variable in vault.yml, such as ``vault_mariadb_password``. If ``optional``, the
    site works without it, and the value is then an empty mapping. ``keys`` are the keys that a
    mapping of secrets must have. With ``lines``, the value may have several lines.
    """

    name: str
    optional: bool = False
    keys: tuple[str, ...] = ()
    lines: bool = False

    @property
    def needed(self) -> bool:
        """Whether the role fails if the vault lacks this secret.

        Even an ``optional`` secret is needed if it must have certain ``keys``.
        """
        return bool(self.keys) or not self.optional
