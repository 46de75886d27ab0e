"""Compares network files of NetworkManager and systemd-networkd, and plans their change.

All functions are pure. A file set maps absolute paths to texts. The same comparison with both sets
swapped returns how to undo a change.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

NETWORKD = "networkd"
NETWORKMANAGER = "NetworkManager"
_COMMENTS = ("#", ";")
#: Order of activation: NetworkManager needs bonds and bridges before their ports, VLANs come last.
_ORDER = {"bond": 0, "bridge": 0, "card": 1, "vlan": 2}
_OTHER_MATCHES = frozenset({"Name", "PermanentMACAddress", "MACAddress"})


@dataclass
class Device:
    """A device in a file set.

    ``name`` is the kernel's name. ``making`` are the settings that only a new device can get (bond
    mode, VLAN tag); ``text`` are all of its settings.
    """

    name: str
    kind: str = "card"
    making: str = ""
    text: str = ""
    uuid: str = ""
    parent: str = ""
    controller: str = ""

    @property
    def is_infiniband(self) -> bool:
        """Whether it is a card for IP over InfiniBand."""
        return "type=infiniband" in self.text.lower().splitlines()

    @property
    def addresses(self) -> list[str]:
        """Its static addresses, with their prefix lengths."""
        return re.findall(r"^(?:Address|address\d+)=([^,\s]+)", self.text, re.M)

    @property
    def routes(self) -> list[tuple[str, str]]:
        """Destination and gateway of its static routes, including the default ones."""
        routes = re.findall(r"^route\d+=([^,\s]+),([^,\s]+)", self.text, re.M)
        pairs = re.findall(r"^(?:Destination=(.+)\n)?[Gg]ateway=(.+)", self.text, re.M)
        for destination, gateway in pairs:
            default = "::/0" if ":" in gateway else "0.0.0.0/0"
            routes.append((destination or default, gateway))
        return routes


@dataclass(frozen=True)
class Activation:
    """The changes of devices after their files have changed.

    ``delete``: virtual devices to remove, or to create again. ``links``: devices to set up, with
    the connection's UUID. ``released``: network cards that are no longer used.
    """

    delete: tuple[str, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    released: tuple[str, ...] = ()

    @property
    def touched(self) -> frozenset[str]:
        """Every device that the activation may change."""
        return frozenset({*self.delete, *(name for name, _ in self.links), *self.released})


def meaning(text: str) -> str:
    """Return a text without comments and blank lines, for comparisons."""
    lines = (line.strip() for line in text.splitlines())
    return "".join(f"{line}\n" for line in lines if line and not line.startswith(_COMMENTS))


def entries(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield section, key and value of every line; keys may occur several times."""
    section = ""
    for line in meaning(text).splitlines():
        if line.startswith("["):
            section = line.strip("[]")
        else:
            key, _, value = line.partition("=")
            yield section, key.strip(), value.strip()


def devices(backend: str, files: Mapping[str, str], cards: Mapping[str, str]) -> dict[str, Device]:
    """Return the devices of a file set by the kernel's names.

    ``cards`` maps MAC addresses in lower case to the kernel's names of network cards.
    """
    read = _networkd if backend == NETWORKD else _keyfiles
    return {device.name: device for device in read(files, cards)}


def _networkd(files: Mapping[str, str], cards: Mapping[str, str]) -> list[Device]:
    found: dict[str, Device] = {}
    kinds: dict[str, Device] = {}
    vlans: dict[str, str] = {}
    for path in sorted(files):
        values = list(entries(files[path]))
        if path.endswith(".netdev"):
            name = _first(values, "NetDev", "Name") or ""
            kinds[name] = Device(
                name, _first(values, "NetDev", "Kind") or "card", meaning(files[path])
            )
        elif path.endswith(".network"):
            device = Device(_matched(values, cards), text=meaning(files[path]))
            device.controller = (
                _first(values, "Network", "Bond") or _first(values, "Network", "Bridge") or ""
            )
            for section, key, value in values:
                if (section, key) == ("Network", "VLAN"):
                    vlans[value] = device.name
            found[device.name] = device
    for name, made in kinds.items():
        device = found.setdefault(name, made)
        device.kind = made.kind
        device.making = made.making
    for name, parent in vlans.items():
        if name in found:
            found[name].parent = parent
    return list(found.values())


def _matched(values: list[tuple[str, str, str]], cards: Mapping[str, str]) -> str:
    mac = _first(values, "Match", "PermanentMACAddress")
    return cards.get(mac.lower(), mac) if mac else _first(values, "Match", "Name") or ""


def _keyfiles(files: Mapping[str, str], cards: Mapping[str, str]) -> list[Device]:
    found: list[Device] = []
    parents: dict[str, str] = {}
    for path in sorted(files):
        if not path.endswith(".nmconnection"):
            continue
        values = list(entries(files[path]))
        kind = _first(values, "connection", "type") or ""
        mac = _first(values, "ethernet", "mac-address")
        name = (
            cards.get(mac.lower(), mac) if mac else _first(values, "connection", "interface-name")
        )
        device = Device(name or _first(values, "connection", "id") or "")
        device.kind = "card" if kind in {"ethernet", "infiniband"} else kind
        device.text = meaning(files[path])
        device.making = "".join(
            f"{section}.{key}={value}\n"
            for section, key, value in values
            if section in {"bond", "vlan"} or (section, key) == ("connection", "uuid")
        )
        device.uuid = _first(values, "connection", "uuid") or ""
        device.controller = _first(values, "connection", "master") or ""
        parents[device.name] = _first(values, "vlan", "parent") or ""
        found.append(device)
    names = {device.uuid: device.name for device in found}
    for device in found:
        parent = parents[device.name]
        device.parent = names.get(parent, parent)
    return found


def _first(values: Iterable[tuple[str, str, str]], section: str, key: str) -> str | None:
    return next((value for where, name, value in values if (where, name) == (section, key)), None)


def activation(before: Mapping[str, Device], after: Mapping[str, Device]) -> Activation:
    """Return the changes that turn the devices of one file set into those of another.

    A bridge is never deleted and created again: virtual machines on it would lose their connection.
    """
    virtual = {name for name, device in after.items() if device.kind != "card"}
    delete = {name for name, old in before.items() if old.kind != "card" and name not in after}
    delete |= {name for name in virtual if _made_anew(before.get(name), after[name])}
    # The kernel removes VLANs together with their parent device.
    while True:
        more = {name for name in virtual - delete if after[name].parent in delete}
        if not more:
            break
        delete |= more
    links = {name for name, device in after.items() if before.get(name) != device}
    links |= delete & set(after)
    links |= {name for name, device in after.items() if device.controller in delete}
    released = {name for name, old in before.items() if old.kind == "card" and name not in after}
    order = sorted(links, key=lambda name: (_ORDER.get(after[name].kind, 1), name))
    return Activation(
        tuple(sorted(delete)),
        tuple((name, after[name].uuid) for name in order),
        tuple(sorted(released)),
    )


def _made_anew(old: Device | None, new: Device) -> bool:
    if old is not None and old.kind != new.kind:
        return True
    return new.kind != "bridge" and (old is None or old.making != new.making)


def restarts_networkd(
    before: Mapping[str, Device], after: Mapping[str, Device], present: set[str]
) -> bool:
    """Return whether a reload is not enough, because networkd remembers how it created a device.

    It also remembers the tag of a deleted VLAN, which matters unless the name contains the tag.
    """
    for name in after.keys() & activation(before, after).delete:
        tag = _first(entries(after[name].making), "VLAN", "Id")
        if name in present or name in before or (tag and not re.search(rf"\D{tag}$", name)):
            return True
    return False


def lost_uplinks(
    before: Mapping[str, Device], after: Mapping[str, Device], links: Sequence[Mapping[str, Any]]
) -> Iterator[str]:
    """Describe what a change takes from VMs for good: a bridge, or a port of OpenNebula's bridges.

    :param links: the output of ``ip -json link show``.
    """
    change = activation(before, after)
    removed = {*change.delete, *change.released}
    taps = [link for link in links if link.get("ifname", "").startswith("one-")]
    for name in change.delete:
        guests = [tap["ifname"] for tap in taps if tap.get("master") == name]
        if guests:
            yield f"the bridge {name}, which connects {', '.join(guests)}"
    for link in links:
        name = link.get("ifname", "")
        bridge = link.get("master")
        controller = after[name].controller if name in after else ""
        if not bridge or bridge in before or bridge == controller:
            continue
        is_moved = bool(controller) and name in change.touched
        # A VXLAN device shows its parent only in the name that OpenNebula gives it.
        parent = name.rpartition(".")[0]
        guests = [tap["ifname"] for tap in taps if tap.get("master") == bridge]
        if guests and (is_moved or name in removed or parent in removed):
            yield f"{name}, which connects {', '.join(guests)} in the bridge {bridge}"


def shadowing(
    files: Mapping[str, str], others: Mapping[str, str], cards: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield (file, device) for each foreign .network file that takes precedence over b2ct's.

    systemd-networkd uses the first matching file by name, whatever its folder.
    """
    for path, text in sorted(files.items()):
        if not path.endswith(".network"):
            continue
        name = _matched(list(entries(text)), cards)
        macs = {mac for mac, card in cards.items() if card == name}
        for other, other_text in sorted(others.items()):
            if posixpath.basename(other) < posixpath.basename(path) and _takes(
                other_text, name, macs
            ):
                yield other, name


def _takes(text: str, name: str, macs: set[str]) -> bool:
    conditions = [(key, value) for section, key, value in entries(text) if section == "Match"]
    if not conditions or any(key not in _OTHER_MATCHES for key, _ in conditions):
        # Only systemd's own files have other conditions (Type=, Driver=…); they sort last.
        return False
    return all(
        any(fnmatchcase(name, pattern) for pattern in value.split())
        if key == "Name"
        else bool(macs & set(value.lower().split()))
        for key, value in conditions
    )
