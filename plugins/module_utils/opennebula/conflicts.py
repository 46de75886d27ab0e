"""Changes of a site that OpenNebula would accept, and that must not be made."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.node.network_drivers import UNTAGGED
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import lost, ranges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import (
    Comparison,
    identity_of,
    requested_ranges,
)


@dataclass
class _Network:
    """A network with the ranges that it has after the deployment; ``new`` are added or grow."""

    name: str
    #: Networks with the same one reach each other without a router.
    wire: str
    ranges: list[dict[str, str]]
    new: list[dict[str, str]] = field(default_factory=list)
    is_named: bool = False
    is_lost: bool = False
    has_vlan: bool = False


def used_ranges(compared: Comparison) -> Iterator[str]:
    """Describe each range that has left a network of the site, and whose addresses are in use."""
    for one in lost.address_ranges(compared, named=True):
        if one.users:
            yield (
                f"the range {one.detail} of network {one.name.rpartition('/')[0]!r} is no longer"
                f" in site.yml, but is used by {', '.join(one.users)}: write it there again, or"
                " free these addresses (onevm nic-detach or terminate, onevnet release)"
            )


def overlaps(compared: Comparison, *, new: bool) -> Iterator[str]:
    """Describe each range of the site whose addresses another network hands out, too.

    Networks on different wires may have the same addresses. A leftover without a VLAN counts as
    being on every wire, because its bridge may have been renamed with it.

    :param new: only for ranges that a deployment adds or enlarges.
    """
    networks = _networks(compared)
    for one in networks:
        for other in networks:
            near = (other.is_lost and not other.has_vlan) or (one.wire and one.wire == other.wire)
            if other is one or not one.is_named or not near:
                continue
            hint = (
                f"if it is the same network, run on the front-end: onevnet rename {other.name}"
                f" {one.name}; or remove the old one with b2ct prune"
                if other.is_lost
                else "change one of the ranges"
            )
            for part in one.new if new else one.ranges:
                yield from (
                    f"the range {ranges.shown(part)} of network {one.name!r} overlaps"
                    f" {ranges.shown(theirs)} of network {other.name!r}, so two VMs could get"
                    f" one address: {hint}"
                    for theirs in other.ranges
                    if ranges.overlap(part, theirs)
                )


def _networks(compared: Comparison) -> list[_Network]:
    leaving = set(compared.lost("range"))
    found = {}
    for number, there in compared.pools.every("network").items():
        if number_of(there, "PARENT_NETWORK_ID") >= 0:
            continue  # a reservation has addresses that its parent no longer hands out
        is_named = ("network", number) in compared.named
        found[number] = _Network(
            compared.pools.name("network", number),
            _wire(*(text_of(there, tag) for tag in ("VN_MAD", "VLAN_ID", "BRIDGE"))),
            [
                ranges.visible(part)
                for part in there.findall("AR_POOL/AR")
                if not (is_named and (number, *identity_of(part)) in leaving)
            ],
            is_named=is_named,
            is_lost=(number,) in compared.lost("network"),
            has_vlan=bool(text_of(there, "VLAN_ID")) and text_of(there, "VN_MAD") not in UNTAGGED,
        )
    networks = list(found.values())
    for one in compared.objects("network"):
        existing = compared.pools.find("network", one["name"], one.get("owner") or "")
        network = None if existing is None else found.get(number_of(existing, "ID"))
        if network is None:
            network = _Network(one["name"], "", [], is_named=True)
            networks.append(network)
        network.wire = _requested_wire(one) or network.wire
        for part in requested_ranges(one):
            own = next((own for own in network.ranges if ranges.is_same(part, own)), None)
            if own is None or int(part["SIZE"]) > int(own["SIZE"]):
                network.new.append(part)
            network.ranges = [*(kept for kept in network.ranges if kept is not own), part]
    return networks


def _requested_wire(network: Mapping[str, Any]) -> str:
    vlan = network.get("attributes", {}).get("VLAN_ID", "")
    return _wire(network.get("vn_mad", ""), vlan, network.get("bridge", ""))


def _wire(driver: str, vlan: str, bridge: str) -> str:
    return f"{driver} {vlan}" if vlan and driver not in UNTAGGED else bridge


def foreign_rules(compared: Comparison) -> Iterator[str]:
    """Describe each rule of somebody else that one of the site would replace."""
    for number in compared.foreign_rules():
        yield (
            f"b2ct has not made the rule {number}"
            f" ({text_of(compared.pools.every('rule')[number], 'STRING')}), and site.yml gives the"
            " same users other rights on these resources. Write the rights that you want there,"
            f" and run on the front-end: oneacl delete {number}"
        )


def other_origins(compared: Comparison) -> Iterator[str]:
    """Describe each image that has the data of another cloud image than the site names."""
    for one, number, differs in _images(compared):
        wanted = one.get("cloud_image") or ""
        origins = [origin for image, origin in compared.record.of("origin") if image == number]
        if wanted not in origins and origins and differs is not False:
            yield (
                f"the image {one['name']!r} has the data of {origins[0] or 'another source'}, and"
                f" cannot get those of {wanted or 'another source'}: give the new image another"
                f" name, or first run on the front-end: oneimage delete {number}"
            )


def other_builds(compared: Comparison) -> Iterator[str]:
    """Describe each image whose file on the workstation is not the one that was imported."""
    for one, number, differs in _images(compared):
        if differs:
            source = one.get("cloud_image") or one["file"]
            yield (
                f"the image {one['name']!r} keeps its data, although {source} on this workstation"
                " is another file. To import that, give the image another name, or first run on"
                f" the front-end: oneimage delete {number}"
            )


def _images(compared: Comparison) -> Iterator[tuple[Mapping[str, Any], int, bool | None]]:
    """Yield the site's images that exist: with ID, and whether the SHA256 differs, if known."""
    for one in compared.objects("image"):
        there = compared.pools.find("image", one["name"], one.get("owner") or "")
        if there is not None and not one.get("existing"):
            sums = (one.get("sha256"), text_of(there, "TEMPLATE/B2CT_SHA256"))
            yield one, number_of(there, "ID"), sums[0] != sums[1] if all(sums) else None
