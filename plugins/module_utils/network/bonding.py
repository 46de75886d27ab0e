"""Options of the kernel's bonding driver.

Names, values and limits are the kernel's (``drivers/net/bonding/bond_options.c``). Only the options
that both NetworkManager and systemd-networkd 252 can set are included.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

from ..suggest import did_you_mean
from .devices import BondMode


@dataclass(frozen=True)
class BondOption:
    """A bonding option. ``networkd`` is its systemd.netdev(5) line; ``{}`` is the value.

    ``values`` is None if the value is a NIC or a list of addresses. ``modes`` are the bonding modes
    in which it has an effect. ``needs`` names another option that must not be 0.
    """

    networkd: str
    values: tuple[str, ...] | range | None
    modes: tuple[BondMode, ...] = tuple(BondMode)
    needs: str = ""


_ANY_NUMBER: Final = range(1 << 31)
_BACKUP_MODES: Final = (BondMode.ACTIVE_BACKUP,)
_LACP_MODES: Final = (BondMode.LACP,)
_ONE_ACTIVE_MODES: Final = (BondMode.ACTIVE_BACKUP, BondMode.BALANCE_ALB)
_ARP_MODES: Final = (BondMode.ACTIVE_BACKUP, BondMode.BALANCE_XOR)
_HASHING_MODES: Final = (BondMode.LACP, BondMode.BALANCE_XOR)
_HASH_POLICIES: Final = ("layer2", "layer2+3", "layer3+4", "encap2+3", "encap3+4")
#: The kernel's ``BOND_MAX_ARP_TARGETS``.
_MAX_ARP_TARGETS: Final = 16

#: The options, in an order in which the kernel accepts them when they are set one by one.
OPTIONS: Final = {
    "miimon": BondOption("MIIMonitorSec={}ms", _ANY_NUMBER),
    "updelay": BondOption("UpDelaySec={}ms", _ANY_NUMBER, needs="miimon"),
    "downdelay": BondOption("DownDelaySec={}ms", _ANY_NUMBER, needs="miimon"),
    "arp_interval": BondOption("ARPIntervalSec={}ms", _ANY_NUMBER, _ARP_MODES),
    "arp_ip_target": BondOption("ARPIPTargets={}", None, _ARP_MODES, "arp_interval"),
    "arp_validate": BondOption(
        "ARPValidate={}", ("none", "active", "backup", "all"), _BACKUP_MODES, "arp_interval"
    ),
    "arp_all_targets": BondOption(
        "ARPAllTargets={}", ("any", "all"), _BACKUP_MODES, "arp_interval"
    ),
    "xmit_hash_policy": BondOption("TransmitHashPolicy={}", _HASH_POLICIES, _HASHING_MODES),
    "lacp_rate": BondOption("LACPTransmitRate={}", ("slow", "fast"), _LACP_MODES),
    "ad_select": BondOption("AdSelect={}", ("stable", "bandwidth", "count"), _LACP_MODES),
    "ad_actor_sys_prio": BondOption("AdActorSystemPriority={}", range(1, 65536), _LACP_MODES),
    "ad_user_port_key": BondOption("AdUserPortKey={}", range(1024), _LACP_MODES),
    "min_links": BondOption("MinLinks={}", _ANY_NUMBER, _LACP_MODES),
    # systemd-networkd sets this in the NIC's file, not in the bond's.
    "primary": BondOption("", None, _ONE_ACTIVE_MODES),
    "primary_reselect": BondOption(
        "PrimaryReselectPolicy={}", ("always", "better", "failure"), _ONE_ACTIVE_MODES
    ),
    "fail_over_mac": BondOption(
        "FailOverMACPolicy={}", ("none", "active", "follow"), _BACKUP_MODES
    ),
    "num_grat_arp": BondOption("GratuitousARP={}", range(256), _BACKUP_MODES),
    "resend_igmp": BondOption("ResendIGMP={}", range(256), _ONE_ACTIVE_MODES),
    "all_slaves_active": BondOption("AllSlavesActive={}", range(2)),
}
_DEFAULT_OPTIONS: Final = {
    BondMode.ACTIVE_BACKUP: {"miimon": "100"},
    BondMode.LACP: {"lacp_rate": "fast", "miimon": "100", "xmit_hash_policy": "layer3+4"},
    BondMode.BALANCE_ALB: {"miimon": "100"},
    BondMode.BALANCE_XOR: {"miimon": "100", "xmit_hash_policy": "layer3+4"},
}


def in_order(options: Mapping[str, str]) -> dict[str, str]:
    """Return options in the order of :data:`OPTIONS`."""
    return {name: options[name] for name in OPTIONS if name in options}


def with_defaults(mode: BondMode, options: Mapping[str, str]) -> dict[str, str]:
    """Return b2ct's default options for a mode, overridden by a bond's own options."""
    # The kernel monitors the NICs either by link state (miimon) or by ARP, never both.
    miimon_override = {"miimon": "0"} if options.get("arp_interval", "0") != "0" else {}
    return _DEFAULT_OPTIONS[mode] | miimon_override | in_order(options)


def option_problems(
    mode: BondMode, options: Mapping[str, str], members: Collection[str]
) -> Iterator[tuple[str, str, str]]:
    """Yield name, message and hint of each option that the kernel would refuse or not use.

    ``members`` are the bond's NICs. Conflicts between options are checked only if each option is
    valid by itself.
    """
    invalid_options = []
    for name, value in options.items():
        if problem := _option_problem(name, value, mode, members):
            invalid_options.append((name, *problem))
    if invalid_options:
        yield from invalid_options
    else:
        yield from _option_conflicts(options, with_defaults(mode, options))


def _option_problem(
    name: str, value: str, mode: BondMode, members: Collection[str]
) -> tuple[str, str] | None:
    """Return the message and hint if a bonding option is unknown, useless or invalid."""
    option = OPTIONS.get(name)
    if option is None:
        hint = "write it beside members:" if name == "mode" else did_you_mean(name, OPTIONS)
        return f"{name!r} is not an option that b2ct can set", hint
    if mode not in option.modes:
        hint = f"remove it, or write mode: {' or '.join(option.modes)}"
        return f"has no effect in mode {mode}", hint
    expected = _expected_values(name, value, option, members)
    return (f"{value!r} is not possible", f"write {expected}") if expected else None


def _expected_values(name: str, value: str, option: BondOption, members: Collection[str]) -> str:
    """Describe the values that an option accepts; return "" if ``value`` is one of them.

    ``primary`` must be one of the bond's ``members``. The only other option without fixed values is
    ``arp_ip_target``, a list of addresses.
    """
    values = members if name == "primary" else option.values
    if values is None:
        is_valid = _are_arp_targets(value.split(","))
        return "" if is_valid else f"a list of 1 to {_MAX_ARP_TARGETS} different IPv4 addresses"
    if isinstance(values, range):
        is_valid = value.isdecimal() and value == str(int(value)) and int(value) in values
        return "" if is_valid else f"a number from {values[0]} to {values[-1]}"
    return "" if value in values else f"one of {', '.join(values)}"


def _are_arp_targets(targets: list[str]) -> bool:
    """Return whether texts are distinct unicast IPv4 addresses, few enough for ARP targets."""
    try:
        addresses = {IPv4Address(target) for target in targets}
    except ValueError:
        return False
    has_special = any(
        address.is_unspecified or address.is_multicast or address.is_reserved
        for address in addresses
    )
    return len(addresses) == len(targets) <= _MAX_ARP_TARGETS and not has_special


def _option_conflicts(
    configured: Mapping[str, str], effective: Mapping[str, str]
) -> Iterator[tuple[str, str, str]]:
    """Yield name, message and hint for each option that conflicts with the others.

    ``configured`` are the options in site.yml; ``effective`` also has the defaults.
    """
    miimon_ms = int(effective["miimon"])
    arp_interval_ms = int(effective.get("arp_interval", 0))
    if miimon_ms and arp_interval_ms:
        yield "miimon", "the kernel uses either miimon or arp_interval", "remove one of them"
    elif not miimon_ms and not arp_interval_ms:
        yield "miimon", "the bond would not notice a dead NIC", "remove it, or add arp_interval"
    elif arp_interval_ms and "arp_ip_target" not in configured:
        yield "arp_interval", "has no address to ask", "add arp_ip_target, such as the gateway"
    for name, value in configured.items():
        prerequisite = OPTIONS[name].needs
        if prerequisite and effective.get(prerequisite, "0") == "0":
            yield name, f"has no effect without {prerequisite}", "remove it"
        elif prerequisite == "miimon" and int(value) % miimon_ms:
            yield name, "the kernel would round it down", f"write a multiple of miimon, {miimon_ms}"
