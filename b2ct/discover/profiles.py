"""Choose a server's hardware profile, and fit a node of site.yml to it and to its roles."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final

from b2ct.discover.listed import MismatchError, listed_macs
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.model import Node, ResolvedNode, Role, Site
from b2ct.model.resolved import resolve_node
from b2ct.new.nodes import profile_name, slug

#: A node's own settings that describe its kind of server, and so do not fit another profile.
_PROFILE_BOUND_KEYS: Final = ("nics", "bonds", "attach", "disk")
_CACHE_MOUNT: Final = "/var/spool/squid"


@dataclass(frozen=True, kw_only=True)
class SiteNode(ResolvedNode):
    """A resolved node, with the name of its hardware profile and its entry in site.yml."""

    hardware: str | None
    written: Mapping[str, Any]


class Profiles:
    """Fits the nodes of a site to the servers that fill or copy them."""

    def __init__(self, site: Site, raw_site: Mapping[str, Any]) -> None:
        self._site = site
        self._raw_nodes = raw_site["nodes"]
        self._by_slug = {slug(name): name for name in site.hardware}

    def as_written(self, name: str) -> SiteNode:
        """Return a node as site.yml has it."""
        return self._site_node(name, self._site.nodes[name].hardware, self._raw_nodes[name])

    def named_by(self, text: str) -> str | None:
        """Return the profile that a cell of the list names, if any."""
        if text in self._site.hardware:
            return text
        return self._by_slug.get(slug(text)) or self._by_slug.get(profile_name(text))

    def fitted(self, name: str, server: ServerRecord, roles: tuple[Role, ...]) -> SiteNode:
        """Return a node with the profile that a server needs, and the settings for its roles.

        The list's hardware column decides. Otherwise the profile is the first whose NICs the row
        fills: the one named after its model, the node's own, or the only other one.

        :raises MismatchError: the list names an unknown profile, or several fit.
        """
        own = self._variant(name, self._site.nodes[name].hardware, roles)
        if not isinstance(server, ListedServer):
            return own
        if server.hardware:
            if profile := self.named_by(server.hardware):
                return self._variant(name, profile, roles)
            raise MismatchError(
                f"site.yml has no hardware {server.hardware!r}, only"
                f" {', '.join(self._site.hardware) or 'that of its nodes'}",
                "correct the cell, or give --column 'HEADER=model' if it is no hardware profile",
            )
        if server.model and (profile := self.named_by(server.model)):
            by_model = self._variant(name, profile, roles)
            if _fills_nics(server, by_model):
                return by_model
        return own if _fills_nics(server, own) else self._other_fitting(server, own, roles) or own

    def _other_fitting(
        self, server: ListedServer, own: SiteNode, roles: tuple[Role, ...]
    ) -> SiteNode | None:
        """Return the node with the only profile that has its networks, and the row's NICs."""
        variants = [self._variant(own.name, profile, roles) for profile in self._site.hardware]
        fitting = [
            variant
            for variant in variants
            if _fills_nics(server, variant)
            and all(variant.link_on(link.network_name) for link in own.links)
        ]
        if len(fitting) > 1:
            raise MismatchError(
                f"its NICs fit the hardware {' and '.join(str(node.hardware) for node in fitting)}",
                "name one in a column 'hardware', or copy a node with --like",
            )
        return fitting[0] if fitting else None

    def _variant(self, name: str, profile: str | None, roles: tuple[Role, ...]) -> SiteNode:
        """Return a node without those of its own settings that do not suit a profile and roles."""
        node = self._site.nodes[name]
        written = dict(self._raw_nodes[name])
        if profile != node.hardware:
            written = {key: written[key] for key in written if key not in _PROFILE_BOUND_KEYS}
        if Role.HYPERVISOR in set(roles) - set(node.roles) and self._only_omits_bridges(node):
            written.pop("attach", None)
        if Role.CACHE in set(node.roles) - set(roles):
            volumes = written.pop("volumes", {})
            for volume_name, volume in node.volumes.items():
                if volume is None or volume.mount != _CACHE_MOUNT:
                    written.setdefault("volumes", {})[volume_name] = volumes[volume_name]
        return self._site_node(name, profile, written)

    def _only_omits_bridges(self, node: Node) -> bool:
        """Return whether a node's own ``attach`` repeats its profile's, without bridges."""
        inherited = self._site.hardware[node.hardware].attach if node.hardware else {}
        return all(
            network in inherited and not own.bridge and own.device == inherited[network].device
            for network, own in node.attach.items()
        )

    def _site_node(self, name: str, profile: str | None, written: Mapping[str, Any]) -> SiteNode:
        node = self._site.nodes[name]
        resolved = self._site.resolved[name]
        if profile != node.hardware or written != self._raw_nodes[name]:
            variant = Node.model_validate({**written, "roles": node.roles, "hardware": profile})
            resolved = resolve_node(self._site, name, variant)
        values = {field.name: getattr(resolved, field.name) for field in fields(resolved)}
        return SiteNode(**values, hardware=profile, written=written)


def _fills_nics(server: ListedServer, node: ResolvedNode) -> bool:
    """Return whether a row has a MAC address for each NIC that a node uses, or none at all."""
    with contextlib.suppress(MismatchError):
        listed_macs(server, node)
        return True
    return False
