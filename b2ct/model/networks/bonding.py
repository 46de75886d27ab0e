"""Modes and options of the kernel's bonding driver.

Names, values and limits are the kernel's (``drivers/net/bonding/bond_options.c``). Of its options,
these are those that both NetworkManager and systemd-networkd 252 can set.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from ipaddress import IPv4Address
from typing import Final

from b2ct.text.suggest import did_you_mean


class BondMode(StrEnum):
    """Modes of the kernel's bonding driver that make sense for a site."""

    ACTIVE_BACKUP = "active-backup"
    LACP = "802.3ad"
    BALANCE_ALB = "balance-alb"
    BALANCE_XOR = "balance-xor"


@dataclass(frozen=True)
class Option:
    """An option. ``networkd`` is its line in systemd.netdev(5), with ``{}`` for the value.

    ``values`` is None for a card or addresses. ``needs`` is an option that must not be 0.
    """

    networkd: str
    values: tuple[str, ...] | range | None
    modes: tuple[BondMode, ...] = tuple(BondMode)
    needs: str = ""


_ANY_NUMBER: Final = range(1 << 31)
_BACKUP: Final = (BondMode.ACTIVE_BACKUP,)
_LACP: Final = (BondMode.LACP,)
_ONE_ACTIVE: Final = (BondMode.ACTIVE_BACKUP, BondMode.BALANCE_ALB)
_ARP: Final = (BondMode.ACTIVE_BACKUP, BondMode.BALANCE_XOR)
_HASHED: Final = (BondMode.LACP, BondMode.BALANCE_XOR)
_HASHES: Final = ("layer2", "layer2+3", "layer3+4", "encap2+3", "encap3+4")
#: ``BOND_MAX_ARP_TARGETS``.
_MOST_TARGETS: Final = 16

#: In an order in which the kernel takes them one by one.
OPTIONS: Final = {
    "miimon": Option("MIIMonitorSec={}ms", _ANY_NUMBER),
    "updelay": Option("UpDelaySec={}ms", _ANY_NUMBER, needs="miimon"),
    "downdelay": Option("DownDelaySec={}ms", _ANY_NUMBER, needs="miimon"),
    "arp_interval": Option("ARPIntervalSec={}ms", _ANY_NUMBER, _ARP),
    "arp_ip_target": Option("ARPIPTargets={}", None, _ARP, "arp_interval"),
    "arp_validate": Option(
        "ARPValidate={}", ("none", "active", "backup", "all"), _BACKUP, "arp_interval"
    ),
    "arp_all_targets": Option("ARPAllTargets={}", ("any", "all"), _BACKUP, "arp_interval"),
    "xmit_hash_policy": Option("TransmitHashPolicy={}", _HASHES, _HASHED),
    "lacp_rate": Option("LACPTransmitRate={}", ("slow", "fast"), _LACP),
    "ad_select": Option("AdSelect={}", ("stable", "bandwidth", "count"), _LACP),
    "ad_actor_sys_prio": Option("AdActorSystemPriority={}", range(1, 65536), _LACP),
    "ad_user_port_key": Option("AdUserPortKey={}", range(1024), _LACP),
    "min_links": Option("MinLinks={}", _ANY_NUMBER, _LACP),
    # networkd has it in the card's file.
    "primary": Option("", None, _ONE_ACTIVE),
    "primary_reselect": Option(
        "PrimaryReselectPolicy={}", ("always", "better", "failure"), _ONE_ACTIVE
    ),
    "fail_over_mac": Option("FailOverMACPolicy={}", ("none", "active", "follow"), _BACKUP),
    "num_grat_arp": Option("GratuitousARP={}", range(256), _BACKUP),
    "resend_igmp": Option("ResendIGMP={}", range(256), _ONE_ACTIVE),
    "all_slaves_active": Option("AllSlavesActive={}", range(2)),
}
_DEFAULTS: Final = {
    BondMode.ACTIVE_BACKUP: {"miimon": "100"},
    BondMode.LACP: {"lacp_rate": "fast", "miimon": "100", "xmit_hash_policy": "layer3+4"},
    BondMode.BALANCE_ALB: {"miimon": "100"},
    BondMode.BALANCE_XOR: {"miimon": "100", "xmit_hash_policy": "layer3+4"},
}


def in_order(options: Mapping[str, str]) -> dict[str, str]:
    """Return options in the order of :data:`OPTIONS`."""
    return {name: options[name] for name in OPTIONS if name in options}


def with_defaults(mode: BondMode, options: Mapping[str, str]) -> dict[str, str]:
    """Return b2ct's options for a mode, with a bond's own on top."""
    # The kernel watches the cards either by their link or by ARP.
    by_arp = {"miimon": "0"} if options.get("arp_interval", "0") != "0" else {}
    return _DEFAULTS[mode] | by_arp | in_order(options)


def option_problems(
    mode: BondMode, options: Mapping[str, str], members: Collection[str]
) -> Iterator[tuple[str, str, str]]:
    """Yield name, message and hint of each option that the kernel would refuse or not use."""
    invalid_options = []
    for name, value in options.items():
        if problem := _problem(name, value, mode, members):
            invalid_options.append((name, *problem))
    if invalid_options:
        yield from invalid_options
    else:
        yield from _conflicts(options, with_defaults(mode, options))


def _problem(
    name: str, value: str, mode: BondMode, members: Collection[str]
) -> tuple[str, str] | None:
    option = OPTIONS.get(name)
    if option is None:
        hint = "write it beside members:" if name == "mode" else did_you_mean(name, OPTIONS)
        return f"{name!r} is not an option that b2ct can set", hint
    if mode not in option.modes:
        hint = f"remove it, or write mode: {' or '.join(option.modes)}"
        return f"has no effect in mode {mode}", hint
    allowed = _instead(name, value, option, members)
    return (f"{value!r} is not possible", f"write {allowed}") if allowed else None


def _instead(name: str, value: str, option: Option, members: Collection[str]) -> str:
    """Return what an option can be; an empty text if it can be ``value``."""
    values = members if name == "primary" else option.values
    if values is None:
        fits = _are_targets(value.split(","))
        return "" if fits else f"a list of 1 to {_MOST_TARGETS} different IPv4 addresses"
    if isinstance(values, range):
        fits = value.isdecimal() and value == str(int(value)) and int(value) in values
        return "" if fits else f"a number from {values[0]} to {values[-1]}"
    return "" if value in values else f"one of {', '.join(values)}"


def _are_targets(words: list[str]) -> bool:
    try:
        addresses = {IPv4Address(word) for word in words}
    except ValueError:
        return False
    special = any(one.is_unspecified or one.is_multicast or one.is_reserved for one in addresses)
    return len(addresses) == len(words) <= _MOST_TARGETS and not special


def _conflicts(own: Mapping[str, str], every: Mapping[str, str]) -> Iterator[tuple[str, str, str]]:
    link = int(every["miimon"])
    arp = int(every.get("arp_interval", 0))
    if link and arp:
        yield "miimon", "the kernel uses either miimon or arp_interval", "remove one of them"
    elif not link and not arp:
        yield "miimon", "the bond would not notice a dead NIC", "remove it, or add arp_interval"
    elif arp and "arp_ip_target" not in own:
        yield "arp_interval", "has no address to ask", "add arp_ip_target, such as the gateway"
    for name, value in own.items():
        needs = OPTIONS[name].needs
        if needs and every.get(needs, "0") == "0":
            yield name, f"has no effect without {needs}", "remove it"
        elif needs == "miimon" and int(value) % link:
            yield name, "the kernel would round it down", f"write a multiple of miimon, {link}"
