"""Find changes to a site that OpenNebula would accept, but that b2ct must not make."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from ..node.network_drivers import UNTAGGED
from ..node.user_text import number_of, text_of
from . import lost, ranges
from .record import (
    SiteComparison,
    range_identity,
    requested_ranges,
)


@dataclass
class _Network:
    """A network with the address ranges that it has after the deployment.

    ``new_ranges`` are the ranges that the deployment adds or enlarges.
    """

    name: str
    #: Identifies the layer 2 segment: networks on the same one reach each other without a router.
    segment: str
    ranges: list[dict[str, str]]
    new_ranges: list[dict[str, str]] = field(default_factory=list)
    is_in_site: bool = False
    is_orphan: bool = False
    has_vlan: bool = False


def removed_ranges_in_use(comparison: SiteComparison) -> Iterator[str]:
    """Describe each address range that was removed from site.yml, but is still in use."""
    for orphan in lost.orphaned_ranges(comparison, in_site=True):
        if orphan.users:
            yield (
                f"the range {orphan.detail} of network {orphan.name.rpartition('/')[0]!r} is no"
                f" longer in site.yml, but is used by {', '.join(orphan.users)}: write it there"
                " again, or free these addresses (onevm nic-detach or terminate, onevnet release)"
            )


def overlapping_ranges(comparison: SiteComparison, *, new: bool) -> Iterator[str]:
    """Describe each address range of the site that overlaps a range of another network.

    Networks on different layer 2 segments may have the same addresses. An orphaned network is one
    that is no longer in site.yml. Without a VLAN it counts as being on every segment, because its
    bridge may have been renamed with it.

    :param new: only for ranges that a deployment adds or enlarges.
    """
    networks = _planned_networks(comparison)
    for network in networks:
        for other in networks:
            shares_segment = (other.is_orphan and not other.has_vlan) or (
                network.segment and network.segment == other.segment
            )
            if other is network or not network.is_in_site or not shares_segment:
                continue
            hint = (
                f"if it is the same network, run on the front-end: onevnet rename {other.name}"
                f" {network.name}; or remove the old one with b2ct prune"
                if other.is_orphan
                else "change one of the ranges"
            )
            for address_range in network.new_ranges if new else network.ranges:
                yield from (
                    f"the range {ranges.describe_range(address_range)} of network"
                    f" {network.name!r} overlaps {ranges.describe_range(other_range)} of network"
                    f" {other.name!r}, so two VMs could get one address: {hint}"
                    for other_range in other.ranges
                    if ranges.overlap(address_range, other_range)
                )


def _planned_networks(comparison: SiteComparison) -> list[_Network]:
    """Return all networks with the address ranges that they will have after a deployment.

    Start from oned's networks, without the ranges that were removed from a network in site.yml.
    Then add the networks and ranges that site.yml requests.
    """
    removed_ranges = set(comparison.orphaned_keys("range"))
    networks_by_id = {}
    for network_id, element in comparison.pools.all_of("network").items():
        if number_of(element, "PARENT_NETWORK_ID") >= 0:
            continue  # a reservation has addresses that its parent no longer hands out
        is_in_site = ("network", network_id) in comparison.desired_keys
        networks_by_id[network_id] = _Network(
            comparison.pools.name("network", network_id),
            _segment_key(*(text_of(element, tag) for tag in ("VN_MAD", "VLAN_ID", "BRIDGE"))),
            [
                ranges.settable_attributes(address_range)
                for address_range in element.findall("AR_POOL/AR")
                if not (
                    is_in_site and (network_id, *range_identity(address_range)) in removed_ranges
                )
            ],
            is_in_site=is_in_site,
            is_orphan=(network_id,) in comparison.orphaned_keys("network"),
            has_vlan=bool(text_of(element, "VLAN_ID"))
            and text_of(element, "VN_MAD") not in UNTAGGED,
        )
    networks = list(networks_by_id.values())
    for desired in comparison.desired_objects("network"):
        existing = comparison.pools.find("network", desired["name"], desired.get("owner") or "")
        network = None if existing is None else networks_by_id.get(number_of(existing, "ID"))
        if network is None:
            network = _Network(desired["name"], "", [], is_in_site=True)
            networks.append(network)
        network.segment = _requested_segment(desired) or network.segment
        for address_range in requested_ranges(desired):
            current_range = next(
                (
                    current_range
                    for current_range in network.ranges
                    if ranges.is_same_range(address_range, current_range)
                ),
                None,
            )
            if current_range is None or int(address_range["SIZE"]) > int(current_range["SIZE"]):
                network.new_ranges.append(address_range)
            network.ranges = [
                *(kept for kept in network.ranges if kept is not current_range),
                address_range,
            ]
    return networks


def _requested_segment(network: Mapping[str, Any]) -> str:
    """Return the key of the layer 2 segment that site.yml requests for a network."""
    vlan = network.get("attributes", {}).get("VLAN_ID", "")
    return _segment_key(network.get("vn_mad", ""), vlan, network.get("bridge", ""))


def _segment_key(driver: str, vlan: str, bridge: str) -> str:
    """Return a key for a layer 2 segment: driver and VLAN ID if tagged, else the bridge."""
    return f"{driver} {vlan}" if vlan and driver not in UNTAGGED else bridge


def foreign_rules(comparison: SiteComparison) -> Iterator[str]:
    """Describe each ACL rule not made by b2ct that a rule of the site would replace."""
    for rule_id in comparison.foreign_rules():
        yield (
            f"b2ct has not made the rule {rule_id}"
            f" ({text_of(comparison.pools.all_of('rule')[rule_id], 'STRING')}), and site.yml"
            " gives the same users other rights on these resources. Write the rights that you"
            f" want there, and run on the front-end: oneacl delete {rule_id}"
        )


def changed_image_sources(comparison: SiteComparison) -> Iterator[str]:
    """Describe each image that was imported from another cloud image than site.yml names.

    b2ct's deployment record has each image's ``origin``: the name of its cloud image, or "" for
    another source. An image without a recorded origin, or with the requested checksum, is not
    reported.
    """
    for desired, image_id, checksum_differs in _existing_images(comparison):
        desired_origin = desired.get("cloud_image") or ""
        origins = [
            origin
            for recorded_id, origin in comparison.record.keys_of("origin")
            if recorded_id == image_id
        ]
        if desired_origin not in origins and origins and checksum_differs is not False:
            yield (
                f"the image {desired['name']!r} has the data of {origins[0] or 'another source'},"
                f" and cannot get those of {desired_origin or 'another source'}: give the new"
                f" image another name, or first run on the front-end: oneimage delete {image_id}"
            )


def changed_image_files(comparison: SiteComparison) -> Iterator[str]:
    """Describe each image whose file on the workstation is not the one that was imported."""
    for desired, image_id, checksum_differs in _existing_images(comparison):
        if checksum_differs:
            source = desired.get("cloud_image") or desired["file"]
            yield (
                f"the image {desired['name']!r} keeps its data, although {source} on this"
                " workstation is another file. To import that, give the image another name, or"
                f" first run on the front-end: oneimage delete {image_id}"
            )


def _existing_images(
    comparison: SiteComparison,
) -> Iterator[tuple[Mapping[str, Any], int, bool | None]]:
    """Yield (settings, ID, checksum differs) for each image of site.yml that oned has.

    The last item is None unless both SHA-256 checksums are known. Images marked ``existing`` are
    skipped.
    """
    for desired in comparison.desired_objects("image"):
        element = comparison.pools.find("image", desired["name"], desired.get("owner") or "")
        if element is not None and not desired.get("existing"):
            checksums = (desired.get("sha256"), text_of(element, "TEMPLATE/B2CT_SHA256"))
            yield (
                desired,
                number_of(element, "ID"),
                checksums[0] != checksums[1] if all(checksums) else None,
            )
