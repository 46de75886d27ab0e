"""The address ranges of a virtual network."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any
from xml.etree.ElementTree import Element

from ..node.client import OneError
from ..node.user_text import number_of
from . import template as texts
from .engine import ChangePlan, Step
from .merge import is_stored_as
from .xml import attributes_of

#: Keys that identify a range, by its type; oned cannot change them.
_IDENTITY_KEYS = {
    "IP4": ("IP",),
    "IP4_6": ("IP",),
    "IP6": (),
    "IP6_STATIC": ("IP6",),
    "IP4_6_STATIC": ("IP", "IP6"),
    "ETHER": (),
}
#: Keys that oned computes.
_DERIVED_KEYS = frozenset(
    {
        *("MAC_END", "IP_END", "IP6_END", "IP6_ULA", "IP6_ULA_END", "IP6_GLOBAL"),
        *("IP6_GLOBAL_END", "USED_LEASES", "LEASES", "ALLOCATED", "NEXT_INDEX"),
        *("PARENT_NETWORK", "PARENT_NETWORK_AR_ID"),
    }
)


class AddressRanges:
    """Compares the requested address ranges with those of a network."""

    def __init__(self, label: str, params: Mapping[str, Any]) -> None:
        self.label = label
        self.purge = bool(params["purge_address_ranges"])
        self.is_managed = params["address_ranges"] is not None
        self.requested = [
            self._normalised(address_range, index)
            for index, address_range in enumerate(params["address_ranges"] or [])
        ]

    def _normalised(self, address_range: Any, index: int) -> dict[str, str]:  # noqa: ANN401 - YAML data
        """Validate a requested range, and return it with oned's keys and canonical addresses."""
        option_name = f"address_ranges[{index}]"
        attributes: dict[str, str] = texts.normalised({"AR": address_range}, option_name)["AR"]
        attributes["TYPE"] = attributes.get("TYPE", "").upper()
        if attributes["TYPE"] not in _IDENTITY_KEYS:
            raise OneError(
                f"{option_name} has no type", f"write one of {', '.join(_IDENTITY_KEYS)}"
            )
        for key in (*_IDENTITY_KEYS[attributes["TYPE"]], "SIZE"):
            if not attributes.get(key):
                raise OneError(f"{option_name} of type {attributes['TYPE']} lacks {key.lower()}")
        for key, address_class in (("IP", ipaddress.IPv4Address), ("IP6", ipaddress.IPv6Address)):
            if key in attributes:
                try:
                    attributes[key] = str(address_class(attributes[key]))
                except ValueError:
                    raise OneError(
                        f"{option_name}: {attributes[key]!r} is not an {key} address"
                    ) from None
        if "MAC" in attributes:
            attributes["MAC"] = attributes["MAC"].lower()
        attributes.pop("AR_ID", None)
        return attributes

    def requested_for_diff(self) -> dict[str, Any]:
        """Return the ranges of a new network for the diff."""
        return (
            {"address ranges": [describe_range(address_range) for address_range in self.requested]}
            if self.requested
            else {}
        )

    def plan(self, element: Element) -> ChangePlan:
        """Return the plan that updates, adds and, with ``purge``, removes a network's ranges."""
        plan = ChangePlan([])
        if not self.is_managed:
            return plan
        network_id = number_of(element, "ID")
        unmatched = [
            settable_attributes(ar_element) for ar_element in element.findall("AR_POOL/AR")
        ]
        missing = []
        for requested in self.requested:
            current = next(
                (candidate for candidate in unmatched if is_same_range(requested, candidate)), None
            )
            if current is None:
                missing.append(requested)
                continue
            unmatched.remove(current)
            self._plan_update(network_id, requested, current, plan)
        if self.purge:
            for surplus in unmatched:
                description = (
                    f"remove address range {surplus['AR_ID']} ({describe_range(surplus)}) of"
                    f" {self.label}"
                )
                plan.steps.append(
                    Step(description, "one.vn.rm_ar", (network_id, int(surplus["AR_ID"])))
                )
                plan.before[f"address range {surplus['AR_ID']}"] = describe_range(surplus)
        for requested in missing:
            self._refuse_overlap(requested, [] if self.purge else unmatched)
            description = f"add address range {describe_range(requested)} to {self.label}"
            plan.steps.append(
                Step(description, "one.vn.add_ar", (network_id, texts.compose({"AR": requested})))
            )
            plan.after[f"new address range {describe_range(requested)}"] = "yes"
        return plan

    def _plan_update(
        self, network_id: int, requested: dict[str, str], current: dict[str, str], plan: ChangePlan
    ) -> None:
        """Add an ``update_ar`` step to the plan if an existing range differs from the request."""
        differing = {
            key: value
            for key, value in requested.items()
            if not is_stored_as(value, _normalised_value(current, key))
        }
        if not differing:
            return
        # The call replaces all attributes of the range, so send the current ones too.
        merged = {**current, **requested}
        description = (
            f"set {', '.join(sorted(differing))} of address range {current['AR_ID']} of"
            f" {self.label}"
        )
        plan.steps.append(
            Step(description, "one.vn.update_ar", (network_id, texts.compose({"AR": merged})))
        )
        for key, value in differing.items():
            plan.before[f"address range {current['AR_ID']}.{key}"] = current.get(key)
            plan.after[f"address range {current['AR_ID']}.{key}"] = value

    def _refuse_overlap(self, new_range: dict[str, str], others: list[dict[str, str]]) -> None:
        """Refuse overlapping ranges, from which oned would assign addresses twice."""
        for other in others:
            if overlap(new_range, other):
                raise OneError(
                    f"address range {describe_range(new_range)} overlaps range {other['AR_ID']}"
                    f" ({describe_range(other)}) of {self.label}",
                    "oned would assign addresses twice: correct the range, or remove the other"
                    " one with purge_address_ranges",
                )


def settable_attributes(element: Element) -> dict[str, str]:
    """Return the attributes of an ``AR`` element, without those that oned computes."""
    attributes = attributes_of(element)
    return {key: value for key, value in attributes.items() if key not in _DERIVED_KEYS}


def _normalised_value(address_range: Mapping[str, str], key: str) -> str | None:
    """Return an attribute of a range, with an IPv6 address in canonical form."""
    value = address_range.get(key)
    if value is not None and key == "IP6":
        return str(ipaddress.IPv6Address(value))
    return value


def is_same_range(requested: Mapping[str, str], current: Mapping[str, str]) -> bool:
    """Return whether a range in oned is the requested range, regardless of its size."""
    keys = ["TYPE", *_IDENTITY_KEYS[requested["TYPE"]], *(["MAC"] if "MAC" in requested else [])]
    return all(_normalised_value(current, key) == requested.get(key) for key in keys)


def overlap(address_range: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Return whether two ranges have an address in common."""
    bounds = [
        (_address_bounds(address_range, key), _address_bounds(other, key))
        for key in ("IP", "IP6")
        if key in address_range and key in other
    ]
    return any(
        first <= other_last and other_first <= last
        for (first, last), (other_first, other_last) in bounds
    )


def _address_bounds(address_range: Mapping[str, str], key: str) -> tuple[int, int]:
    """Return a range's first and last address as integers; an empty span if it is invalid."""
    try:
        first = int(ipaddress.ip_address(address_range[key]))
    except ValueError:  # the owner of a reservation can write any text
        return 0, -1
    size = address_range.get("SIZE", "1")
    return first, first + (int(size) if size.isdecimal() and len(size) < 40 else 1) - 1


def describe_range(address_range: Mapping[str, str]) -> str:
    """Describe a range for messages: its type, first addresses and size."""
    first_addresses = " ".join(
        address_range[key] for key in ("IP", "IP6", "MAC") if key in address_range
    )
    return (
        f"{address_range.get('TYPE', '')} {first_addresses} × {address_range.get('SIZE', '?')}"
    ).replace("  ", " ")
