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
    network_of_vip,
    server_names,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Lvs, LvsKind, LvsService, Role
from b2ct.shared.suggest import did_you_mean

#: For each kind of service: the message and the hint for a server that does not run it.
_NOT_RUNNING_TEXTS: Final = {
    LvsKind.SQUID: ("runs no squid", "name cache nodes"),
    LvsKind.FIREEDGE: ("runs no FireEdge", "name control nodes"),
    LvsKind.ROCCI: ("runs no rOCCI-server", "remove servers, to use those that run it"),
}
_NO_SERVER_HINTS: Final = {
    LvsKind.SQUID: "give nodes roles: [cache]",
    LvsKind.FIREEDGE: "give nodes roles: [control]",
    LvsKind.ROCCI: "switch it on: rocci: {enabled: true, …}",
}


def check_directors(report: Report) -> None:
    """Check that there are exactly two LVS directors: one holds the VIPs, one is the standby."""
    site = report.site
    if site.lvs is None:
        return
    director_names = site.lvs.directors
    check_names(
        report,
        "nodes",
        with_paths(("lvs", "directors"), director_names),
        repeat_hint="name another node",
    )
    if len(director_names) != 2:
        report.problem(
            ("lvs", "directors"),
            f"there must be two directors, one active and one standby, not {len(director_names)}",
            "name two nodes, the preferred one first",
        )


def check_virtual_ips(report: Report) -> None:
    """Check that each service has its own IPv4 VIP and port, and not the HA pair's VIP."""
    site = report.site
    if site.lvs is None:
        return
    vip_names = [name for net in site.networks.values() for name in net.service_addresses]
    service_by_endpoint: dict[tuple[str, int], str] = {}
    for name, service in site.lvs.services.items():
        path: YamlPath = ("lvs", "services", name, "address")
        network = network_of_vip(site, service.address)
        if network is None:
            report.problem(
                path,
                f"no network has a virtual IP {service.address!r}",
                did_you_mean(service.address, vip_names)
                if vip_names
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
        first_service = service_by_endpoint.setdefault((service.address, port), name)
        if first_service != name:
            report.problem(
                path,
                f"port {port} of {service.address!r} is already used by {first_service!r}",
                "give it another address, or another port",
                depends_on=[("lvs", "services", first_service)],
            )


def check_ports(report: Report) -> None:
    """Check that each service uses its servers' port, since direct routing cannot change it."""
    site = report.site
    for name, service in _lvs_services(report):
        server_port = default_port(site, service.kind)
        path: YamlPath = ("lvs", "services", name)
        if server_port is None and service.port is None:
            report.problem(
                path,
                f"b2ct does not know the port of a service of kind {service.kind.value}",
                "add port: with the one on which the servers listen",
            )
        elif server_port is not None and service.port not in (None, server_port):
            report.problem(
                (*path, "port"),
                f"{service.kind.value} listens on {server_port}, and direct routing leaves the"
                " port as it is",
                "remove this setting",
                depends_on=[("rocci",)] if service.kind is LvsKind.ROCCI else (),
            )


def check_servers(report: Report) -> None:
    """Check that every server exists and runs the service; note a single server."""
    site = report.site
    for name, service in _lvs_services(report):
        path: YamlPath = ("lvs", "services", name)
        has_unknown_server = False
        for position, server in enumerate(service.servers):
            server_path: YamlPath = (*path, "servers", position)
            if server in service.servers[:position]:
                report.problem(server_path, f"{server!r} is named twice", "remove one")
            elif server not in site.nodes and server not in list(Role):
                has_unknown_server = True
                hint = did_you_mean(server, [*site.nodes, *(role.value for role in Role)])
                report.problem(
                    server_path,
                    f"{server!r} is neither a node nor a role",
                    hint,
                    depends_on=[("nodes", server)],
                )
        names = server_names(site, service)
        if not names:
            _report_no_servers(report, path, service)
            continue
        capable_nodes = default_servers(site, service.kind)
        for server in names:
            if (
                service.kind in _NOT_RUNNING_TEXTS
                and server in site.nodes
                and server not in capable_nodes
            ):
                reason, hint = _NOT_RUNNING_TEXTS[service.kind]
                report.problem(
                    (*path, "servers"),
                    f"{server} {reason}",
                    hint,
                    depends_on=[("nodes", server), ("rocci",)],
                )
        if len(names) == 1 and not has_unknown_server:
            report.note(
                path,
                f"{names[0]} is the only server: when it fails, the service is gone",
                "name a second one under servers",
                depends_on=[("nodes",)],
            )


def _report_no_servers(report: Report, path: YamlPath, service: LvsService) -> None:
    """Report an LVS service without servers: no node has the named role, or runs that service."""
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
            _NO_SERVER_HINTS.get(service.kind, "add servers: with the names of the nodes"),
            depends_on=[("nodes",), ("rocci",)],
        )


def check_direct_routing(report: Report) -> None:
    """Check that directors and servers are on the VIP's network, as direct routing requires."""
    site = report.site
    for name, service in _lvs_services(report):
        network = network_of_vip(site, service.address)
        if network is None:
            continue
        assert site.lvs is not None
        without_address = [
            node_name
            for node_name in dict.fromkeys((*site.lvs.directors, *server_names(site, service)))
            if node_name in site.resolved and not address_on(site.resolved[node_name], network)
        ]
        for node_name in without_address:
            report.problem(
                ("lvs", "services", name),
                f"{node_name} has no fixed IPv4 address on {network!r}, the network of"
                f" {service.address!r}: direct routing works within one network only",
                f"add addresses: {{{network}: …}} to the node, or name another node",
                depends_on=[("nodes", node_name), ("networks", network), ("hardware",)],
            )


def check_weights(report: Report) -> None:
    """Check that weights name only servers, and that some server has a weight above 0."""
    site = report.site
    for name, service in _lvs_services(report):
        path: YamlPath = ("lvs", "services", name, "weights")
        names = server_names(site, service)
        for server in service.weights:
            if server not in names:
                report.problem(
                    (*path, server),
                    f"{server!r} is not a server of {name}",
                    did_you_mean(server, names),
                    depends_on=[("nodes",)],
                )
        if names and all(service.weights.get(server) == 0 for server in names):
            report.problem(
                path,
                "every server has weight 0: no server would answer",
                "give one of them 1 or more",
                depends_on=[("nodes",)],
            )


def check_kind_settings(report: Report) -> None:
    """Check that an LVS service's ``check`` and ``clients`` settings suit its kind.

    ``check`` needs HTTP, so kind tcp cannot have it. ``clients`` is only for the kinds tcp, http
    and https: access to Squid and rOCCI is set in their own sections, and FireEdge is open to all.
    """
    for name, service in _lvs_services(report):
        path: YamlPath = ("lvs", "services", name)
        if service.kind is LvsKind.TCP and service.check.model_fields_set:
            report.problem(
                (*path, "check"),
                "the check of a service of kind tcp only opens a connection",
                "write kind: http or kind: https, or remove this setting",
            )
        if service.clients and service.kind in _NOT_RUNNING_TEXTS:
            hint_by_kind = {
                LvsKind.SQUID: "write them under squid: clients",
                LvsKind.ROCCI: "write them under rocci: clients",
            }
            report.problem(
                (*path, "clients"),
                f"who may use {service.kind.value} is set in its own section",
                hint_by_kind.get(
                    service.kind, "remove this setting: the web interface is open to everybody"
                ),
            )


def _lvs_services(report: Report) -> list[tuple[str, LvsService]]:
    section: Lvs | None = report.site.lvs
    return list(section.services.items()) if section is not None else []
