"""The jail on a hypervisor: a table of nftables between the guests' cards and their bridges.

OpenNebula applies security groups only after a guest has started. So its hook ``pre`` puts each
card of a jailed bridge into the set ``shut`` before the card exists. The front-end says which of
these are ``free``, and which address the others have. A card that it has not named has no network,
unless it was free and its guest still runs: a restored database does not know the newest guests.
"""

import base64
import contextlib
import re
import subprocess
from collections.abc import Iterator
from ipaddress import IPv4Address
from itertools import product
from pathlib import Path
from typing import Any

from ...user_text import number_of, read_xml

HOOK = "/var/tmp/one/vnm/{}/pre.d/b2ct-jail"  # noqa: S108 - SCRIPTS_REMOTE_DIR of oned.conf
LONGEST_NAME = 15
#: libvirt keeps the state of each running machine here.
RUNNING = "/run/libvirt/qemu"
_TABLE = "bridge b2ct_jail"
#: Without connection tracking, which the bridge family lacks in some kernels. A scanner's UDP
#: ports are those that Linux hands out.
_RULES = """
table bridge b2ct_jail {
    set shut { type ifname; }
    set free { type ifname; }
    set held { type ifname . ipv4_addr; }
    set near { type ipv4_addr; }
    set scanners { type ipv4_addr; }
    set mirrors { type ipv4_addr . inet_proto . inet_service; }
    chain from_guest { type filter hook prerouting priority -300; }
    chain to_guest { type filter hook postrouting priority 300; }
}
flush chain bridge b2ct_jail from_guest
flush chain bridge b2ct_jail to_guest
table bridge b2ct_jail {
    chain from_guest {
        iifname != @shut accept
        iifname @free accept
        iifname . arp saddr ip @held arp daddr ip @near accept
        iifname . ip saddr @held ip daddr . ip protocol . th dport @mirrors accept
        iifname . ip saddr @held ip daddr @scanners tcp flags & (ack | rst) != 0 accept
        iifname . ip saddr @held ip daddr @scanners udp dport >= 32768 accept
        iifname . ip saddr @held ip daddr @scanners icmp type { 0, 3 } accept
        drop
    }
    chain to_guest {
        oifname != @shut accept
        oifname @free accept
        oifname . arp daddr ip @held arp saddr ip @near accept
        oifname . ip daddr @held ip saddr @scanners accept
        tcp flags & (ack | rst) == 0 drop
        oifname . ip daddr @held ip saddr . ip protocol . th sport @mirrors accept
        oifname . ip daddr @held ip saddr @near icmp type 3 accept
        drop
    }
}
"""


def card_name(machine: int, card: int) -> str:
    """Return the name that OpenNebula gives a card's device."""
    return f"one-{machine}-{card}"


def _card(name: str) -> str:
    if not re.fullmatch(r"one-[0-9]+-[0-9]+", name):
        raise ValueError(f"{name!r} is not a NIC")
    return f'"{name}"'


def _elements(verb: str, name: str, elements: "list[str]") -> str:
    return f"{verb} element {_TABLE} {name} {{ {', '.join(elements)} }}\n" if elements else ""


def _load(changes: str) -> None:
    subprocess.run(["nft", "-f", "-"], input=(_RULES + changes).encode(), check=True)


def shut(description: bytes, bridges: "list[str]") -> None:
    """Shut those cards of a machine that are on one of the bridges.

    :param description: as a hook of the network drivers gets it.
    """
    machine = read_xml(base64.b64decode(description).decode("utf-8", "replace"))
    cards: dict[str, bool] = {}  # novermin
    attached = []
    for nic in machine.findall("TEMPLATE/NIC"):
        name = card_name(number_of(machine, "ID"), number_of(nic, "NIC_ID"))
        is_jailed = any(one.text in bridges for one in nic.findall("BRIDGE"))
        if is_jailed and {one.text for one in nic.findall("TARGET")} != {name}:
            raise ValueError(f"the NIC {name} has another TARGET, so it cannot be quarantined")
        if len(name) <= LONGEST_NAME:
            cards[_card(name)] = cards.get(_card(name)) or is_jailed
            attached += [_card(name)] * (nic.find("ATTACH") is not None)
        elif is_jailed:
            raise ValueError(f"the name {name} is too long for a device")
    # A name may have been that of another card. Only what is in a set can be deleted.
    others = [name for name, is_jailed in cards.items() if not is_jailed]
    changes = _elements("add", "shut", list(cards)) + _elements("delete", "shut", others)
    _load(changes + _elements("add", "free", attached) + _elements("delete", "free", attached))


def _devices() -> "Iterator[tuple[str, str, str]]":
    """Yield the devices of OpenNebula's running machines: machine, bridge and name."""
    for file in Path(RUNNING).glob("one-*.xml"):
        with contextlib.suppress(FileNotFoundError):
            text = file.read_text(encoding="utf-8", errors="replace")
            for card in read_xml(text).findall("domain/devices/interface"):
                for source, target in product(card.findall("source"), card.findall("target")):
                    yield file.stem, source.get("bridge", ""), target.get("dev", "")


def _free_now() -> "set[str]":
    _load("")
    listing = subprocess.check_output(["nft", "list", "set", *_TABLE.split(), "free"])
    return set(re.findall(r"one-[0-9]+-[0-9]+", listing.decode()))


def update(wish: "dict[str, Any]", drivers: "list[str]") -> None:
    """Replace in one step what the front-end has said before, and print the problems."""
    devices = list(_devices())
    running = {name for machine, _, name in devices if name.startswith(f"{machine}-")}
    unchecked = {name for name, _ in wish["held"]}.union(wish.get("unfit", ()))
    free = ((running & _free_now()) - unchecked).union(wish["free"])
    sets = {
        "free": [_card(name) for name in sorted(free)],
        "held": [f"{_card(name)} . {IPv4Address(address)}" for name, address in wish["held"]],
        "near": [str(IPv4Address(one)) for one in wish["near"]],
        "scanners": [str(IPv4Address(one)) for one in wish["scanners"]],
        "mirrors": [
            f"{IPv4Address(address)} . {int(protocol)} . {int(port)}"
            for address, protocol, port in wish["mirrors"]
        ],
    }
    # The hook may have added a card since the front-end has looked, so none is ever taken out.
    closed = {_card(name) for name, _ in wish["held"]}
    # With a forged driver, no hook has seen a card; with a forged name, it may pass for a free one.
    for machine, bridge, name in devices:
        if bridge not in wish.get("bridges", []):
            continue
        if re.fullmatch(r"one-[0-9]+-[0-9]+", name) and name.startswith(f"{machine}-"):
            closed.add(_card(name))
        else:
            subprocess.run(["ip", "link", "set", "dev", name, "down"], check=False)
            print(f"NIC {name!r} of {machine} cannot be quarantined under this name, so it is down")
    changes = _elements("add", "shut", sorted(closed))
    for name, elements in sets.items():
        changes += f"flush set {_TABLE} {name}\n{_elements('add', name, elements)}"
    _load(changes)
    if not all(Path(HOOK.format(driver)).exists() for driver in drivers):
        raise ValueError("new VMs start outside quarantine; run: onehost sync --force")
