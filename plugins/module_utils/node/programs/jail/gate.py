"""Quarantine on a hypervisor: an nftables table between the guests' NICs and their bridges.

OpenNebula applies security groups only after a guest has started. So its ``pre`` hook adds each NIC
of a quarantined bridge to the set ``shut`` before the NIC exists. The front-end reports which of
these are released (the set ``free``), and the addresses of the others. A NIC that it does not
mention has no network, unless it was released and its guest still runs: a restored database does
not know the newest guests.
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

from ...user_text import number_of, read_unpruned, read_xml

HOOK = "/var/tmp/one/vnm/{}/pre.d/b2ct-jail"  # noqa: S108 - SCRIPTS_REMOTE_DIR of oned.conf
MAX_IFNAME_LENGTH = 15
#: libvirt keeps the state of each running VM here.
LIBVIRT_RUN_DIR = "/run/libvirt/qemu"
_TABLE = "bridge b2ct_jail"
#: The rules avoid connection tracking, which the bridge family lacks in some kernels. A scanner's
#: UDP ports are Linux's ephemeral ports.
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


def nic_name(vm_id: int, nic_id: int) -> str:
    """Return the name of the host's tap device that OpenNebula gives a VM's NIC."""
    return f"one-{vm_id}-{nic_id}"


def _quoted_nic(name: str) -> str:
    """Validate a NIC's device name, and return it quoted for nft."""
    if not re.fullmatch(r"one-[0-9]+-[0-9]+", name):
        raise ValueError(f"{name!r} is not a NIC")
    return f'"{name}"'


def _set_command(verb: str, set_name: str, elements: "list[str]") -> str:
    """Return the nft command that adds or deletes set elements; ``""`` without elements."""
    return f"{verb} element {_TABLE} {set_name} {{ {', '.join(elements)} }}\n" if elements else ""


def _apply_nft(changes: str) -> None:
    """Load the quarantine rules and the extra nft commands in one transaction."""
    subprocess.run(["nft", "-f", "-"], input=(_RULES + changes).encode(), check=True)


def block_nics(vm_base64: bytes, bridges: "list[str]") -> None:
    """Block a VM's NICs that are on one of the quarantined bridges.

    They are added to the nftables set ``shut``. A NIC that is being attached is also removed from
    the set ``free``, which has the released NICs.

    :param vm_base64: the VM's XML in base64, as a network driver's hook receives it.
    """
    # The driver gives each NIC a TEMPLATE element of its own. read_xml would keep only the first.
    vm = read_unpruned(base64.b64decode(vm_base64).decode("utf-8", "replace"))
    quarantined_by_nic: dict[str, bool] = {}  # novermin
    attached = []
    for nic in vm.findall("TEMPLATE/NIC"):
        name = nic_name(number_of(vm, "ID"), number_of(nic, "NIC_ID"))
        is_quarantined = any(element.text in bridges for element in nic.findall("BRIDGE"))
        if is_quarantined and {element.text for element in nic.findall("TARGET")} != {name}:
            raise ValueError(f"the NIC {name} has another TARGET, so it cannot be quarantined")
        if len(name) <= MAX_IFNAME_LENGTH:
            quarantined_by_nic[_quoted_nic(name)] = (
                quarantined_by_nic.get(_quoted_nic(name)) or is_quarantined
            )
            if nic.find("ATTACH") is not None:
                attached.append(_quoted_nic(name))
        elif is_quarantined:
            raise ValueError(f"the name {name} is too long for a device")
    # A name may have belonged to another NIC. nft can delete only existing elements, so add them
    # first.
    unquarantined = [
        name for name, is_quarantined in quarantined_by_nic.items() if not is_quarantined
    ]
    changes = _set_command("add", "shut", list(quarantined_by_nic)) + _set_command(
        "delete", "shut", unquarantined
    )
    _apply_nft(
        changes + _set_command("add", "free", attached) + _set_command("delete", "free", attached)
    )


def _running_nics() -> "Iterator[tuple[str, str, str]]":
    """Yield (domain name, bridge, device name) for each NIC of OpenNebula's running VMs."""
    for file in Path(LIBVIRT_RUN_DIR).glob("one-*.xml"):
        with contextlib.suppress(FileNotFoundError):
            text = file.read_text(encoding="utf-8", errors="replace")
            for nic in read_xml(text).findall("domain/devices/interface"):
                for source, target in product(nic.findall("source"), nic.findall("target")):
                    yield file.stem, source.get("bridge", ""), target.get("dev", "")


def _released_nics() -> "set[str]":
    """Return the NICs that are currently released, from the nftables set ``free``."""
    _apply_nft("")
    listing = subprocess.check_output(["nft", "list", "set", *_TABLE.split(), "free"])
    return set(re.findall(r"one-[0-9]+-[0-9]+", listing.decode()))


def update(desired: "dict[str, Any]", drivers: "list[str]") -> None:
    """Atomically replace the nftables sets with the front-end's state; print any problems.

    In ``desired``, ``free`` are the released NICs, and ``held`` and ``unfit`` the blocked ones with
    and without an address. A running NIC that was released and is not mentioned stays released.
    Raise ValueError if one of the network ``drivers`` lacks the quarantine hook.
    """
    devices = list(_running_nics())
    running = {name for domain, _, name in devices if name.startswith(f"{domain}-")}
    unchecked = {name for name, _ in desired["held"]}.union(desired.get("unfit", ()))
    released = ((running & _released_nics()) - unchecked).union(desired["free"])
    sets = {
        "free": [_quoted_nic(name) for name in sorted(released)],
        "held": [
            f"{_quoted_nic(name)} . {IPv4Address(address)}" for name, address in desired["held"]
        ],
        "near": [str(IPv4Address(address)) for address in desired["near"]],
        "scanners": [str(IPv4Address(address)) for address in desired["scanners"]],
        "mirrors": [
            f"{IPv4Address(address)} . {int(protocol)} . {int(port)}"
            for address, protocol, port in desired["mirrors"]
        ],
    }
    # The hook may have blocked a NIC since the front-end's last round, so no NIC leaves that set.
    blocked = {_quoted_nic(name) for name, _ in desired["held"]}
    # With a forged driver, no hook has seen the NIC; with a forged name, it could pass for a
    # released NIC.
    for domain, bridge, name in devices:
        if bridge not in desired.get("bridges", []):
            continue
        if re.fullmatch(r"one-[0-9]+-[0-9]+", name) and name.startswith(f"{domain}-"):
            blocked.add(_quoted_nic(name))
        else:
            subprocess.run(["ip", "link", "set", "dev", name, "down"], check=False)
            print(f"NIC {name!r} of {domain} cannot be quarantined under this name, so it is down")
    changes = _set_command("add", "shut", sorted(blocked))
    for name, elements in sets.items():
        changes += f"flush set {_TABLE} {name}\n{_set_command('add', name, elements)}"
    _apply_nft(changes)
    if not all(Path(HOOK.format(driver)).exists() for driver in drivers):
        raise ValueError("new VMs start outside quarantine; run: onehost sync --force")
