"""Sections of site.yml that are services, and what the rest of b2ct derives from them."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from inspect import isfunction
from typing import TYPE_CHECKING, Any, Literal

from b2ct.model.types import Model
from b2ct.suggest import misspelt

if TYPE_CHECKING:
    from b2ct.model.resolved import ResolvedNode
    from b2ct.model.site import Site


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


class Service(Model):
    """A section that the Ansible role of the same name sets up.

    As a field of ``Site`` it is all that the inventory needs to make the group of that name, the
    role's variables, and the rules of the nodes' firewalls.
    """

    def __init_subclass__(cls) -> None:
        """Refuse a misspelt method: the default would hold, and for example open no port."""
        defaults = {"variables", "ports"} - {*vars(cls)}
        for name, value in vars(cls).items():
            meant = misspelt(name, defaults) or name.rpartition("_")[2]
            if isfunction(value) and meant in defaults:
                raise TypeError(f"{cls.__name__}.{name} is never called: did you mean {meant!r}?")

    @abstractmethod
    def members(self, site: Site) -> tuple[str, ...]:
        """Return the names of the nodes that run the service: the hosts of the group."""

    def variables(self, site: Site, node: ResolvedNode) -> dict[str, Any]:
        """Return the role's variables on a member, without the role's name before them.

        They hold JSON's types and :class:`Secret`.
        """
        return self.model_dump(mode="json")

    def ports(self, site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
        """Return the ports that the service opens on a member."""
        return ()
