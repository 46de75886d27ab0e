"""Rules about who shares a network with workers.

The firewalls of the nodes, and the NFS server of the batch queue, trust source addresses.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_network
from typing import Any, Final

from b2ct.check.networks.leases import held_addresses
from b2ct.check.report import Report, short_list
from b2ct.derived.batch_resolved import batch_workers
from b2ct.derived.cloud_resolved import address_ranges, nat_network
from b2ct.derived.wiring import Wiring, wirings
from b2ct.derived.workers_resolved import leased, own_networks
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.virtual_networks import against_spoofing
from b2ct.model import Site
from b2ct.model.services.workers import StartedBy

_SECTION: Final = "workers"
_CLOUD: Final = "opennebula"
_NETWORKS: Final[tuple[YamlPath, ...]] = (("networks",), (_CLOUD, "virtual_networks"))
_FILTERS: Final = ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
_HARM: Final = "and then change the files of every user of the queue"


def organisations(report: Report) -> None:
    """The machines of an outside organisation are not beside the nodes."""
    site = report.site
    virtual = wirings(site)
    for name, one in site.workers.items():
        if one.started_by is StartedBy.SLURM or one.network not in virtual:
            continue
        path: YamlPath = (_SECTION, name, "network")
        what = f"{one.organisation} is root on its workers, and {one.network!r} puts them"
        hint = f"give them a network without nodes, such as: {_behind_nat(site, name)}"
        for below in site_networks(site, virtual[one.network]):
            nodes = [node for node, entry in site.nodes.items() if below in entry.addresses]
            if below in site.service_networks:
                message = f"{what} on the service network, to which the nodes open more ports"
                report.fault(path, message, hint, depends_on=_NETWORKS)
            elif nodes:
                message = f"{what} beside {short_list(nodes)} on network {below!r}"
                report.note(path, message, hint, depends_on=_NETWORKS)


def site_networks(site: Site, one: Wiring) -> list[str]:
    """Return the site's networks that a virtual network is on, by name, bridge or addresses."""
    if one.below:
        return [one.below]
    names = []
    for node in site.resolved.values():
        for link in node.links:
            same_bridge = link.bridge is not None and link.bridge == one.real_bridge
            if same_bridge or link.interface == one.port:
                names.append(link.network_name)
    if not one.is_tagged:
        for name, network in site.networks.items():
            for ip_config in (network.ipv4, network.ipv6):
                for block in leased(site, one.name) or ():
                    if ip_config is not None and block.network_address in ip_config.subnet:
                        names.append(name)
    return list(dict.fromkeys(names))


def _behind_nat(site: Site, name: str) -> str:
    """Return the YAML that moves workers to a network with NAT."""
    if (existing := nat_network(site)) is not None:
        return _flow({_SECTION: {name: {"network": existing}}})
    used = [ip_network(one) for one in site.subnets]
    choices = [IPv4Network(f"10.{second}.0.0/22") for second in range(213, 256)]
    unused = (candidate for candidate in choices if not any(map(candidate.overlaps, used)))
    subnet = next(unused, choices[0])
    ipv4 = {
        "subnet": str(subnet),
        "gateway": str(subnet[1]),
        "vm_ranges": [{"first": str(subnet[10]), "last": str(subnet[-2])}],
    }
    new = _new_name(site, "machines")
    network = {"purpose": "private", "nat": True, "ipv4": ipv4}
    return _flow({"networks": {new: network}, _SECTION: {name: {"network": new}}})


def own_network(report: Report) -> None:
    """The site file gives nobody else a network that workers have for themselves."""
    site = report.site
    for network, name in own_networks(site).items():
        for who, where in _other_users(site, name):
            report.problem(
                (_SECTION, name, "own_network"),
                f"{network!r} is also for {who} on line {report.line(where)}",
                "give one of the two another virtual network",
            )


def _other_users(site: Site, name: str) -> Iterator[tuple[str, YamlPath]]:
    one = site.workers[name]
    queue = batch_workers(site)
    for other, workers in site.workers.items():
        # All partitions of the queue have the same users and homes.
        alike = workers.started_by is one.started_by and (
            other in queue or workers.organisation == one.organisation
        )
        if workers.network == one.network and not alike:
            yield f"the workers {other!r}", (_SECTION, other, "network")
    for other, template in site.opennebula.templates.items():
        cards = template.attributes.get("NIC")
        for card in cards if isinstance(cards, list) else [cards]:
            if isinstance(card, dict) and card.get("NETWORK") == one.network:
                yield f"the template {other!r}", (_CLOUD, "templates", other)
    for other, user in site.opennebula.users.items():
        limits = user.quota.networks.get(one.network, {}) if user.quota else {}
        if limits.get("LEASES", 0) not in (0, "default"):
            yield f"the user {other!r}", (_CLOUD, "users", other, "quota")


def queue(report: Report) -> None:
    """Only the workers of the batch queue can have the addresses that may mount its homes."""
    site = report.site
    virtual = wirings(site)
    first = {one.network: name for name, one in reversed(batch_workers(site).items())}
    for network, name in first.items():
        if network not in virtual:
            continue
        one = virtual[network]
        path: YamlPath = (_SECTION, name, "network")
        if network not in own_networks(site):
            report.fault(
                path,
                f"every OpenNebula user can start a VM in {network!r}, {_HARM}",
                f"write own_network: true if nothing else needs {network!r}; or else give the"
                f" queue addresses that nothing else has{_own_range(site, one)}",
                depends_on=[*_NETWORKS, (_SECTION,)],
            )
        elif leased(site, network) is None:
            report.fault(
                path,
                f"OpenNebula does not know the addresses of VMs in {network!r}, so the queue's "
                "home directories"
                " are open to whole subnets",
                "give it ranges of type IP4, IP6_STATIC or IP4_6_STATIC",
                depends_on=_NETWORKS,
            )
        else:
            for other in virtual.values():
                if _share_a_wire(site, one, other) and not is_filtered(site, other):
                    report.fault(
                        path,
                        f"a VM in {other.name!r} can take the address of a worker, {_HARM}",
                        f"give {other.name!r} the driver fw and ranges with addresses, and leave"
                        f" {' and '.join(_FILTERS)} on; or move the queue to a VLAN of its own",
                        depends_on=_NETWORKS,
                    )


def _share_a_wire(site: Site, one: Wiring, other: Wiring) -> bool:
    return (
        one is other
        or (one.real_bridge is not None and one.real_bridge == other.real_bridge)
        or (one.port is not None and one.port == other.port)
        or not set(site_networks(site, one)).isdisjoint(site_networks(site, other))
    )


def is_filtered(site: Site, one: Wiring) -> bool:
    """Whether the machines of a virtual network can send only from their own addresses."""
    usual = against_spoofing(one.section, address_ranges(site, one.name, one.section))
    attributes = usual | one.section.attributes
    section = one.section.model_copy(update={"attributes": attributes})
    return bool(usual) and all(map(section.says_yes, _FILTERS))


def _own_range(site: Site, one: Wiring) -> str:
    """Return the YAML of a virtual network for the queue beside its present one, if it can."""
    side = site.networks[one.below].ipv4 if one.below else None
    names = [name for name, entry in batch_workers(site).items() if entry.network == one.name]
    size = sum(site.workers[name].number for name in names)
    first = _free(site, side.subnet, size) if side else None
    if first is None:
        return ", in a virtual network with own_network: true"
    new = _new_name(site, "batch")
    section = one.section.model_dump(mode="json", exclude_unset=True) | {
        "network": one.below,
        "ranges": [{"type": "IP4", "ip": str(first), "size": size}],
    }
    # A network's own virtual network must be named as soon as it has another one.
    kept: dict[str, Any] = {} if one.name in site.opennebula.virtual_networks else {one.name: {}}
    moved = {name: {"network": new, "own_network": True} for name in names}
    remedy = {_CLOUD: {"virtual_networks": kept | {new: section}}, _SECTION: moved}
    return f", such as: {_flow(remedy)}"


def _free(site: Site, subnet: IPv4Network, size: int) -> IPv4Address | None:
    """Return the first of the highest addresses of a subnet that the site file does not use."""
    used_blocks: list[IPv4Network | IPv6Network] = list(map(ip_network, held_addresses(site)))
    for name in wirings(site):
        used_blocks += leased(site, name) or ()
    used_ranges = [(int(block[0]), int(block[-1])) for block in used_blocks if block.version == 4]
    # Move the end of the candidate block down, past each used range that it touches.
    end = int(subnet[-1])
    for low, high in sorted(used_ranges, key=lambda bounds: bounds[1], reverse=True):
        if high < end - size:
            break
        end = min(end, low)
    start = end - size
    return IPv4Address(start) if start > int(subnet[0]) else None


def _new_name(site: Site, name: str) -> str:
    while name in site.networks or name in site.opennebula.virtual_networks:
        name += "2"
    return name


def _flow(data: dict[str, Any]) -> str:
    """Return YAML on one line: JSON, without quotes around the keys that need none."""
    return re.sub(
        r'(?<=[{ ])"(?!true"|false"|null")([a-z]\w{3,}|ip|nat)":', r"\1:", json.dumps(data)
    )
