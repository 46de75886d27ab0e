"""Rules about which VMs and nodes share a network with workers.

The nodes' firewalls and the batch queue's NFS server trust source addresses.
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
from b2ct.derived.workers_resolved import lease_subnets, worker_only_networks
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.virtual_networks import anti_spoofing_attributes
from b2ct.model import Site
from b2ct.model.services.workers import StartedBy

_WORKERS_SECTION: Final = "workers"
_OPENNEBULA_SECTION: Final = "opennebula"
_NETWORK_PATHS: Final[tuple[YamlPath, ...]] = (
    ("networks",),
    (_OPENNEBULA_SECTION, "virtual_networks"),
)
_SPOOFING_FILTERS: Final = ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
_HARM_TEXT: Final = "and then change the files of every user of the queue"


def check_outside_workers(report: Report) -> None:
    """Check that an outside organisation's workers share no network with the nodes.

    Workers are VMs that run jobs. Unless Slurm starts them, the organisation is root on them.
    Sharing the service network is an error, and sharing another network gets a note.
    """
    site = report.site
    wirings_by_name = wirings(site)
    for name, workers in site.workers.items():
        if workers.started_by is StartedBy.SLURM or workers.network not in wirings_by_name:
            continue
        path: YamlPath = (_WORKERS_SECTION, name, "network")
        message_start = (
            f"{workers.organisation} is root on its workers, and {workers.network!r} puts them"
        )
        hint = f"give them a network without nodes, such as: {_nat_suggestion(site, name)}"
        for site_network in site_networks(site, wirings_by_name[workers.network]):
            nodes = [node for node, entry in site.nodes.items() if site_network in entry.addresses]
            if site_network in site.service_networks:
                message = (
                    f"{message_start} on the service network, to which the nodes open more ports"
                )
                report.fault(path, message, hint, depends_on=_NETWORK_PATHS)
            elif nodes:
                message = f"{message_start} beside {short_list(nodes)} on network {site_network!r}"
                report.note(path, message, hint, depends_on=_NETWORK_PATHS)


def site_networks(site: Site, wiring: Wiring) -> list[str]:
    """Return the names of the site's networks that a virtual network is on.

    That is the network it names (``wiring.below``). Without one, they are the networks that share
    its bridge or port, or, if it is untagged, whose subnets contain its leases.
    """
    if wiring.below:
        return [wiring.below]
    names = []
    for node in site.resolved.values():
        for link in node.links:
            same_bridge = link.bridge is not None and link.bridge == wiring.real_bridge
            if same_bridge or link.interface == wiring.port:
                names.append(link.network_name)
    if not wiring.is_tagged:
        for name, network in site.networks.items():
            for ip_config in network.ip_settings.values():
                for block in lease_subnets(site, wiring.name) or ():
                    if block.network_address in ip_config.subnet:
                        names.append(name)
    return list(dict.fromkeys(names))


def _nat_suggestion(site: Site, name: str) -> str:
    """Return a YAML snippet that moves the named workers to a network with NAT."""
    if (existing := nat_network(site)) is not None:
        return _flow_yaml({_WORKERS_SECTION: {name: {"network": existing}}})
    used_subnets = [ip_network(site_subnet) for site_subnet in site.subnets]
    candidates = [IPv4Network(f"10.{octet}.0.0/22") for octet in range(213, 256)]
    free_subnets = (
        candidate for candidate in candidates if not any(map(candidate.overlaps, used_subnets))
    )
    subnet = next(free_subnets, candidates[0])
    ipv4 = {
        "subnet": str(subnet),
        "gateway": str(subnet[1]),
        "vm_ranges": [{"first": str(subnet[10]), "last": str(subnet[-2])}],
    }
    new_name = _unused_network_name(site, "machines")
    network = {"purpose": "private", "nat": True, "ipv4": ipv4}
    return _flow_yaml(
        {"networks": {new_name: network}, _WORKERS_SECTION: {name: {"network": new_name}}}
    )


def check_own_network(report: Report) -> None:
    """Check that nothing else uses a virtual network that workers reserve with ``own_network``."""
    site = report.site
    for network, name in worker_only_networks(site).items():
        for other_user, other_path in _other_users(site, name):
            report.problem(
                (_WORKERS_SECTION, name, "own_network"),
                f"{network!r} is also for {other_user} on line {report.line(other_path)}",
                "give one of the two another virtual network",
            )


def _other_users(site: Site, name: str) -> Iterator[tuple[str, YamlPath]]:
    """Yield (description, path) for everything else that uses the named workers' network.

    That can be workers of another owner, a VM template with a NIC there, or a user with a lease
    quota there.
    """
    own_workers = site.workers[name]
    queue_workers = batch_workers(site)
    for other_name, workers in site.workers.items():
        # All partitions of the queue have the same users and home directories.
        same_owner = workers.started_by is own_workers.started_by and (
            other_name in queue_workers or workers.organisation == own_workers.organisation
        )
        if workers.network == own_workers.network and not same_owner:
            yield f"the workers {other_name!r}", (_WORKERS_SECTION, other_name, "network")
    for other_name, template in site.opennebula.templates.items():
        nics = template.attributes.get("NIC")
        for nic in nics if isinstance(nics, list) else [nics]:
            if isinstance(nic, dict) and nic.get("NETWORK") == own_workers.network:
                yield f"the template {other_name!r}", (_OPENNEBULA_SECTION, "templates", other_name)
    for other_name, user in site.opennebula.users.items():
        limits = user.quota.networks.get(own_workers.network, {}) if user.quota else {}
        if limits.get("LEASES", 0) not in (0, "default"):
            yield f"the user {other_name!r}", (_OPENNEBULA_SECTION, "users", other_name, "quota")


def check_queue_isolation(report: Report) -> None:
    """Check that only batch workers can get addresses that may mount the home directories.

    The batch queue's NFS server trusts source addresses. So the workers need their own virtual
    network with known address ranges, and no VM on the same layer 2 may be able to spoof them.
    """
    site = report.site
    wirings_by_name = wirings(site)
    workers_by_network = {
        workers.network: name for name, workers in reversed(batch_workers(site).items())
    }
    for network, name in workers_by_network.items():
        if network not in wirings_by_name:
            continue
        wiring = wirings_by_name[network]
        path: YamlPath = (_WORKERS_SECTION, name, "network")
        if network not in worker_only_networks(site):
            report.fault(
                path,
                f"every OpenNebula user can start a VM in {network!r}, {_HARM_TEXT}",
                f"write own_network: true if nothing else needs {network!r}; or else give the"
                f" queue addresses that nothing else has{_queue_network_hint(site, wiring)}",
                depends_on=[*_NETWORK_PATHS, (_WORKERS_SECTION,)],
            )
        elif lease_subnets(site, network) is None:
            report.fault(
                path,
                f"OpenNebula does not know the addresses of VMs in {network!r}, so the queue's "
                "home directories"
                " are open to whole subnets",
                "give it ranges of type IP4, IP6_STATIC or IP4_6_STATIC",
                depends_on=_NETWORK_PATHS,
            )
        else:
            for other_wiring in wirings_by_name.values():
                if _share_l2_segment(site, wiring, other_wiring) and not is_filtered(
                    site, other_wiring
                ):
                    report.fault(
                        path,
                        f"a VM in {other_wiring.name!r} can take the address of a worker,"
                        f" {_HARM_TEXT}",
                        f"give {other_wiring.name!r} the driver fw and ranges with addresses, and"
                        f" leave {' and '.join(_SPOOFING_FILTERS)} on; or move the queue to a"
                        " VLAN of its own",
                        depends_on=_NETWORK_PATHS,
                    )


def _share_l2_segment(site: Site, wiring: Wiring, other: Wiring) -> bool:
    """Return whether two virtual networks share a bridge, a port or a site network."""
    return (
        wiring is other
        or (wiring.real_bridge is not None and wiring.real_bridge == other.real_bridge)
        or (wiring.port is not None and wiring.port == other.port)
        or not set(site_networks(site, wiring)).isdisjoint(site_networks(site, other))
    )


def is_filtered(site: Site, wiring: Wiring) -> bool:
    """Return whether a virtual network's VMs can send only from their own addresses."""
    default_filters = anti_spoofing_attributes(
        wiring.section, address_ranges(site, wiring.name, wiring.section)
    )
    attributes = default_filters | wiring.section.attributes
    section = wiring.section.model_copy(update={"attributes": attributes})
    return bool(default_filters) and all(map(section.is_enabled, _SPOOFING_FILTERS))


def _queue_network_hint(site: Site, wiring: Wiring) -> str:
    """Return the end of a hint that suggests a separate virtual network for the batch queue.

    It includes a YAML example if the present subnet has enough free addresses.
    """
    ip_config = site.networks[wiring.below].ipv4 if wiring.below else None
    worker_names = [
        name for name, entry in batch_workers(site).items() if entry.network == wiring.name
    ]
    size = sum(site.workers[name].number for name in worker_names)
    first_address = _highest_free_block(site, ip_config.subnet, size) if ip_config else None
    if first_address is None:
        return ", in a virtual network with own_network: true"
    new_name = _unused_network_name(site, "batch")
    section = wiring.section.model_dump(mode="json", exclude_unset=True) | {
        "network": wiring.below,
        "ranges": [{"type": "IP4", "ip": str(first_address), "size": size}],
    }
    # A network's implicit virtual network must be listed once the network has a second one.
    kept_networks: dict[str, Any] = (
        {} if wiring.name in site.opennebula.virtual_networks else {wiring.name: {}}
    )
    moved_workers = {name: {"network": new_name, "own_network": True} for name in worker_names}
    remedy = {
        _OPENNEBULA_SECTION: {"virtual_networks": kept_networks | {new_name: section}},
        _WORKERS_SECTION: moved_workers,
    }
    return f", such as: {_flow_yaml(remedy)}"


def _highest_free_block(site: Site, subnet: IPv4Network, size: int) -> IPv4Address | None:
    """Return the first address of a subnet's highest unused block of ``size``, or None."""
    used_blocks: list[IPv4Network | IPv6Network] = list(map(ip_network, held_addresses(site)))
    for name in wirings(site):
        used_blocks += lease_subnets(site, name) or ()
    used_ranges = [(int(block[0]), int(block[-1])) for block in used_blocks if block.version == 4]
    # Move the end of the candidate block down, past each used range that it touches.
    end = int(subnet[-1])
    for low, high in sorted(used_ranges, key=lambda bounds: bounds[1], reverse=True):
        if high < end - size:
            break
        end = min(end, low)
    start = end - size
    return IPv4Address(start) if start > int(subnet[0]) else None


def _unused_network_name(site: Site, name: str) -> str:
    """Return ``name``, with 2s appended until no network or virtual network has it."""
    while name in site.networks or name in site.opennebula.virtual_networks:
        name += "2"
    return name


def _flow_yaml(data: dict[str, Any]) -> str:
    """Return YAML on one line: JSON, without quotes around the keys that need none.

    Only ``ip``, ``nat`` and words of four or more characters lose their quotes, because YAML reads
    short words such as ``no`` and ``on`` as booleans.
    """
    return re.sub(
        r'(?<=[{ ])"(?!true"|false"|null")([a-z]\w{3,}|ip|nat)":', r"\1:", json.dumps(data)
    )
