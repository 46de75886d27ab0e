"""Rules about ``lvs``: directors, servers, and what direct routing needs."""

from __future__ import annotations

from ipaddress import IPv6Address
from typing import Final

from b2ct.check.named import check_names, with_paths
from b2ct.check.report import Report
from b2ct.derived.lvs_resolved import (
    address_on,
    default_port,
    default_servers,
    network_of,
    server_names,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Lvs, LvsKind, LvsService, Role
from b2ct.text.suggest import did_you_mean

#: Why a node cannot be a server of a kind, and what to do.
_ABLE: Final = {
    LvsKind.SQUID: ("runs no squid", "name cache nodes"),
    LvsKind.FIREEDGE: ("runs no FireEdge", "name control nodes"),
    LvsKind.ROCCI: ("runs no rOCCI-server", "remove servers, to use those that run it"),
}
_NONE: Final = {
    LvsKind.SQUID: "give nodes roles: [cache]",
    LvsKind.FIREEDGE: "give nodes roles: [control]",
    LvsKind.ROCCI: "switch it on: rocci: {enabled: true, …}",
}


def directors(report: Report) -> None:
    """There are two directors: one has the addresses, the other one takes over."""
    site = report.site
    if site.lvs is None:
        return
    named = site.lvs.directors
    check_names(report, "nodes", with_paths(("lvs", "directors"), named), again="name another node")
    if len(named) != 2:
        report.problem(
            ("lvs", "directors"),
            f"there must be two directors, one active and one standby, not {len(named)}",
            "name two nodes, the preferred one first",
        )


def addresses(report: Report) -> None:
    """Each service has an address and port of its own, not the address of the failover pair."""
    site = report.site
    if site.lvs is None:
        return
    known = [name for net in site.networks.values() for name in net.service_addresses]
    used: dict[tuple[str, int], str] = {}
    for name, service in site.lvs.services.items():
        path: YamlPath = ("lvs", "services", name, "address")
        network = network_of(site, service.address)
        if network is None:
            report.problem(
                path,
                f"no network has a virtual IP {service.address!r}",
                did_you_mean(service.address, known)
                if known
                else "add it under service_addresses of a network",
                depends_on=[("networks",)],
            )
            continue
        depends: list[YamlPath] = [("networks", network)]
        if isinstance(site.networks[network].service_addresses[service.address], IPv6Address):
            report.problem(
                path,
                f"{service.address} of {network} is an IPv6 address, directors take IPv4 only",
                "name an IPv4 address under service_addresses",
                depends_on=depends,
            )
        elif (
            site.ha is not None
            and site.ha.address == service.address
            and network == site.service_network_of(site.ha_nodes)
        ):
            report.problem(
                path,
                f"{service.address!r} moves with the HA pair (line"
                f" {report.line(('ha', 'address'))})",
                "give this service an address of its own under service_addresses",
                depends_on=[*depends, ("ha",)],
            )
        port = service.port or default_port(site, service.kind)
        if port is None:
            continue
        other = used.setdefault((service.address, port), name)
        if other != name:
            report.problem(
                path,
                f"port {port} of {service.address!r} is already used by {other!r}",
                "give it another address, or another port",
                depends_on=[("lvs", "services", other)],
            )


def ports(report: Report) -> None:
    """Direct routing leaves the port as it is: it is the one on which the servers listen."""
    site = report.site
    for name, service in _services(report):
        own = default_port(site, service.kind)
        path: YamlPath = ("lvs", "services", name)
        if own is None and service.port is None:
            report.problem(
                path,
                f"b2ct does not know the port of a service of kind {service.kind.value}",
                "add port: with the one on which the servers listen",
            )
        elif own is not None and service.port not in (None, own):
            report.problem(
                (*path, "port"),
                f"{service.kind.value} listens on {own}, and direct routing leaves the port as"
                " it is",
                "remove this setting",
                depends_on=[("rocci",)] if service.kind is LvsKind.ROCCI else (),
            )


def servers(report: Report) -> None:
    """Every server exists and runs the service, and there are two of them or more."""
    site = report.site
    for name, service in _services(report):
        path: YamlPath = ("lvs", "services", name)
        unknown = False
        for position, server in enumerate(service.servers):
            here: YamlPath = (*path, "servers", position)
            if server in service.servers[:position]:
                report.problem(here, f"{server!r} is named twice", "remove one")
            elif server not in site.nodes and server not in list(Role):
                unknown = True
                hint = did_you_mean(server, [*site.nodes, *(role.value for role in Role)])
                report.problem(
                    here,
                    f"{server!r} is neither a node nor a role",
                    hint,
                    depends_on=[("nodes", server)],
                )
        names = server_names(site, service)
        if not names:
            _no_servers(report, path, service)
            continue
        able = default_servers(site, service.kind)
        for server in names:
            if service.kind in _ABLE and server in site.nodes and server not in able:
                what, hint = _ABLE[service.kind]
                report.problem(
                    (*path, "servers"),
                    f"{server} {what}",
                    hint,
                    depends_on=[("nodes", server), ("rocci",)],
                )
        if len(names) == 1 and not unknown:
            report.note(
                path,
                f"{names[0]} is the only server: when it fails, the service is gone",
                "name a second one under servers",
                depends_on=[("nodes",)],
            )


def _no_servers(report: Report, path: YamlPath, service: LvsService) -> None:
    if service.servers:
        report.problem(
            (*path, "servers"),
            f"no node has the role {service.servers[0]!r}",
            "name nodes, or give nodes that role",
            depends_on=[("nodes",)],
        )
    else:
        report.problem(
            path,
            f"no node provides a service of kind {service.kind.value}",
            _NONE.get(service.kind, "add servers: with the names of the nodes"),
            depends_on=[("nodes",), ("rocci",)],
        )


def routing(report: Report) -> None:
    """Directors and servers stand on the address's own network: frames go between them."""
    site = report.site
    for name, service in _services(report):
        network = network_of(site, service.address)
        if network is None:
            continue
        assert site.lvs is not None
        without_address = [
            one
            for one in dict.fromkeys((*site.lvs.directors, *server_names(site, service)))
            if one in site.resolved and not address_on(site.resolved[one], network)
        ]
        for one in without_address:
            report.problem(
                ("lvs", "services", name),
                f"{one} has no fixed IPv4 address on {network!r}, the network of"
                f" {service.address!r}: direct routing works within one network only",
                f"add addresses: {{{network}: …}} to the node, or name another node",
                depends_on=[("nodes", one), ("networks", network), ("hardware",)],
            )


def weights(report: Report) -> None:
    """Weights belong to servers, and at least one server has a weight above 0."""
    site = report.site
    for name, service in _services(report):
        path: YamlPath = ("lvs", "services", name, "weights")
        names = server_names(site, service)
        for one in service.weights:
            if one not in names:
                report.problem(
                    (*path, one),
                    f"{one!r} is not a server of {name}",
                    did_you_mean(one, names),
                    depends_on=[("nodes",)],
                )
        if names and all(service.weights.get(one) == 0 for one in names):
            report.problem(
                path,
                "every server has weight 0: no server would answer",
                "give one of them 1 or more",
                depends_on=[("nodes",)],
            )


def questions(report: Report) -> None:
    """The key check needs HTTP, and the key clients a service of kind tcp, http or https."""
    for name, service in _services(report):
        path: YamlPath = ("lvs", "services", name)
        if service.kind is LvsKind.TCP and service.check.model_fields_set:
            report.problem(
                (*path, "check"),
                "the check of a service of kind tcp only opens a connection",
                "write kind: http or kind: https, or remove this setting",
            )
        if service.clients and service.kind in _ABLE:
            section = {
                LvsKind.SQUID: "write them under squid: clients",
                LvsKind.ROCCI: "write them under rocci: clients",
            }
            report.problem(
                (*path, "clients"),
                f"who may use {service.kind.value} is set in its own section",
                section.get(
                    service.kind, "remove this setting: the web interface is open to everybody"
                ),
            )


def _services(report: Report) -> list[tuple[str, LvsService]]:
    section: Lvs | None = report.site.lvs
    return list(section.services.items()) if section is not None else []
