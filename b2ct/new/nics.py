"""The questions about a new site's NICs: one NIC or a bond, with or without a VLAN tag."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from b2ct.model import BondMode
from b2ct.model.networks.device_kinds import VirtualDevice, virtual_device
from b2ct.model.types import DeviceName
from b2ct.new.field import Condition, Field, answer_values, fits_type, list_of

_BOND_NAME: Final = "bond0"
#: The key of the answers that has the VLAN tag from the list of servers.
LISTED_VLAN: Final = "listed_vlan"
MAX_VLAN_ID: Final = 4094
#: The bonding modes by name and by the kernel's number. balance-alb is left out: it fails under the
#: hypervisors' bridge.
_BOND_MODES: Final = {
    **dict.fromkeys(("active-backup", "1"), BondMode.ACTIVE_BACKUP),
    **dict.fromkeys(("802.3ad", "lacp", "4"), BondMode.LACP),
    **dict.fromkeys(("balance-xor", "2"), BondMode.BALANCE_XOR),
}
_REMEDIES: Final = {
    VirtualDevice.BOND: "write the NICs in it, as /proc/net/bonding lists them",
    VirtualDevice.VLAN: "write its NIC or bond and its tag, such as eno1.100",
    VirtualDevice.BRIDGE: "write the NIC or bond below it, as `bridge link` shows it",
    VirtualDevice.LOOPBACK: "write a NIC such as eno1",
}


@dataclass(frozen=True)
class Uplink:
    """The NIC or bond on the service network. ``bond_mode`` is empty for a single NIC."""

    device: str
    nics: tuple[str, ...]
    bond_mode: str
    vlan: int | None


def uplink(answers: Mapping[str, str]) -> Uplink:
    """Return the NIC or bond on the service network, according to the answers.

    The answer ``card`` is a NIC, a bond's name, or several NICs separated by spaces, which become
    bond0. A VLAN tag may follow after a dot.
    """
    names, _, answered_tag = answers["card"].partition(".")
    vlan_tag = answered_tag or answers.get(LISTED_VLAN)
    return Uplink(
        device=_BOND_NAME if " " in names else names,
        nics=answer_values(answers, "bond_members") or tuple(names.split()),
        bond_mode=answers.get("bond_mode", ""),
        vlan=int(vlan_tag) if vlan_tag else None,
    )


def check_nic(text: str) -> str:
    """Validate the name of a NIC; refuse the name of a bond, VLAN, bridge or loopback."""
    name = fits_type(DeviceName)(text)
    if kind := virtual_device(name):
        raise ValueError(f"{name!r} is a {kind}, not a NIC; {_REMEDIES[kind]}")
    return name


def taken_nic_problem(answers: Mapping[str, str], key: str) -> str:
    """Return a message if a NIC in the answer ``key`` is on the service network, else ""."""
    taken = [nic for nic in answer_values(answers, key) if nic in uplink(answers).nics]
    return f"{taken[0]} is on the service network; write another NIC" if taken else ""


def _vlan_problem(answers: Mapping[str, str]) -> str:
    """Return a message if the NIC answer has another tag than the list, else ""."""
    listed_tag = answers.get(LISTED_VLAN)
    if listed_tag and uplink(answers).vlan != int(listed_tag):
        return f"the list has the VLAN {listed_tag}; leave the tag out"
    return ""


def _check_nics(text: str) -> str:
    """Validate a list of NIC names, separated by commas, spaces or plus signs."""
    return list_of(check_nic)(text.replace("+", ","))


def _check_device(text: str) -> str:
    """Validate several NICs, or one NIC or bond with an optional tag, as in ``bond0.100``."""
    # Convert the forms in which `ip link` shows a VLAN with its parent: eno1.100@eno1,
    # vlan100@eno1.
    text = re.sub(r"^(?:vlan|[\w-]+\.)(\d+)@([\w-]+)$", r"\2.\1", text)
    tagged = re.fullmatch(r"([\w-]+)\.([0-9]{1,9})", text)
    name = tagged[1] if tagged else text
    is_bond = virtual_device(name) is VirtualDevice.BOND and not re.search(r"[\s,+]", name)
    device = fits_type(DeviceName)(name) if is_bond else _check_nics(name)
    if not tagged:
        return device
    if not 1 <= int(tagged[2]) <= MAX_VLAN_ID:
        raise ValueError(f"{tagged[2]} is not a VLAN tag; write one from 1 to {MAX_VLAN_ID}")
    return f"{device}.{int(tagged[2])}"


def check_bond_mode(text: str) -> str:
    """Validate a bonding mode, given by name or number, and return its standard name."""
    if text.lower() not in _BOND_MODES:
        modes = ", ".join(dict.fromkeys(_BOND_MODES.values()))
        raise ValueError(f"{text!r} is not a bonding mode for a new site; choose from: {modes}")
    return _BOND_MODES[text.lower()].value


def _names_a_bond(answers: Mapping[str, str]) -> bool:
    """Return whether the NIC answer is the name of a bond, such as ``bond0``."""
    return virtual_device(answers["card"].partition(".")[0]) is VirtualDevice.BOND


def _has_bond(answers: Mapping[str, str]) -> bool:
    """Return whether the NIC answer describes a bond, by its name or by several NICs."""
    return _names_a_bond(answers) or len(answer_values(answers, "card")) > 1


NIC_FIELDS: Final = (
    Field(
        "card",
        "NIC on the service network, as `ip link` names it on the servers",
        "NIC on the service network, as `ip link` names it on the servers. For a bond, its NICs"
        " (eno1,eno2) or its name (bond0). For a tagged VLAN, eno1.100 or bond0.100."
        " Default: eno1.",
        _check_device,
        lambda workstation, answers: "eno1",
        _vlan_problem,
        preface=("For a bond, answer eno1,eno2 or bond0. For a tagged VLAN, answer eno1.100.",),
    ),
    Field(
        "bond_members",
        "NICs in this bond, separated by commas",
        "If --card names a bond: its NICs, such as eno1,eno2.",
        _check_nics,
        only=Condition(_names_a_bond, "a bond's name", "--card bond0"),
    ),
    Field(
        "bond_mode",
        "Bonding mode: active-backup, or 802.3ad if the switch has LACP on these ports",
        "Bonding mode: active-backup, 802.3ad (LACP) or balance-xor. Default: active-backup.",
        check_bond_mode,
        lambda workstation, answers: BondMode.ACTIVE_BACKUP.value,
        only=Condition(_has_bond, "a bond", "--card eno1,eno2"),
    ),
)
