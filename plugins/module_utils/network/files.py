"""Compares network files of NetworkManager and systemd-networkd, and plans their change.

All functions are pure. A file set maps absolute paths to file contents. Swapping both sets in a
comparison gives the steps that undo the change.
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
_ACTIVATION_ORDER = {"bond": 0, "bridge": 0, "card": 1, "vlan": 2}
_COMPARED_MATCH_KEYS = frozenset({"Name", "PermanentMACAddress", "MACAddress"})


@dataclass
class Device:
    """A network device as a set of network files describes it.

    ``name`` is the kernel's name, and the ``kind`` "card" is a physical NIC. ``creation_settings``
    can be applied only by creating the device anew (bond mode, VLAN tag); ``text`` holds all of its
    settings. ``parent`` is the device below a VLAN, and ``controller`` the bond or bridge of a
    port.
    """

    name: str
    kind: str = "card"
    creation_settings: str = ""
    text: str = ""
    uuid: str = ""
    parent: str = ""
    controller: str = ""

    @property
    def is_infiniband(self) -> bool:
        """Whether the device is an IP over InfiniBand NIC."""
        return "type=infiniband" in self.text.lower().splitlines()

    @property
    def addresses(self) -> list[str]:
        """The device's static addresses, with their prefix lengths."""
        return re.findall(r"^(?:Address|address\d+)=([^,\s]+)", self.text, re.M)

    @property
    def routes(self) -> list[tuple[str, str]]:
        """(destination, gateway) of each static route, including default routes."""
        routes = re.findall(r"^route\d+=([^,\s]+),([^,\s]+)", self.text, re.M)
        pairs = re.findall(r"^(?:Destination=(.+)\n)?[Gg]ateway=(.+)", self.text, re.M)
        for destination, gateway in pairs:
            default = "::/0" if ":" in gateway else "0.0.0.0/0"
            routes.append((destination or default, gateway))
        return routes


@dataclass(frozen=True)
class Activation:
    """The device changes that are needed to apply changed network files.

    ``delete``: virtual devices to remove or re-create. ``links``: devices to bring up, each with
    its connection's UUID. ``released``: NICs that are no longer used.
    """

    delete: tuple[str, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    released: tuple[str, ...] = ()

    @property
    def touched(self) -> frozenset[str]:
        """Every device that the activation may change."""
        return frozenset({*self.delete, *(name for name, _ in self.links), *self.released})


def strip_comments(text: str) -> str:
    """Return a text without comments and blank lines, for comparisons."""
    lines = (line.strip() for line in text.splitlines())
    return "".join(f"{line}\n" for line in lines if line and not line.startswith(_COMMENTS))


def ini_entries(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield (section, key, value) for each setting of an INI text; keys may repeat."""
    section = ""
    for line in strip_comments(text).splitlines():
        if line.startswith("["):
            section = line.strip("[]")
        else:
            key, _, value = line.partition("=")
            yield section, key.strip(), value.strip()


def parse_devices(
    backend: str, files: Mapping[str, str], nics_by_mac: Mapping[str, str]
) -> dict[str, Device]:
    """Return the devices that a set of network files describes, by kernel name.

    ``nics_by_mac`` maps lower-case MAC addresses to the kernel names of the NICs.
    """
    parse = _parse_networkd if backend == NETWORKD else _parse_keyfiles
    return {device.name: device for device in parse(files, nics_by_mac)}


def _parse_networkd(files: Mapping[str, str], nics_by_mac: Mapping[str, str]) -> list[Device]:
    """Return the devices that systemd-networkd's .netdev and .network files describe."""
    by_name: dict[str, Device] = {}
    netdevs: dict[str, Device] = {}
    vlan_parents: dict[str, str] = {}
    for path in sorted(files):
        settings = list(ini_entries(files[path]))
        if path.endswith(".netdev"):
            name = _first_value(settings, "NetDev", "Name")
            netdevs[name] = Device(
                name,
                _first_value(settings, "NetDev", "Kind") or "card",
                strip_comments(files[path]),
            )
        elif path.endswith(".network"):
            device = Device(
                _matched_device(settings, nics_by_mac), text=strip_comments(files[path])
            )
            bond = _first_value(settings, "Network", "Bond")
            device.controller = bond or _first_value(settings, "Network", "Bridge")
            for section, key, value in settings:
                if (section, key) == ("Network", "VLAN"):
                    vlan_parents[value] = device.name
            by_name[device.name] = device
    for name, netdev in netdevs.items():
        device = by_name.setdefault(name, netdev)
        device.kind = netdev.kind
        device.creation_settings = netdev.creation_settings
    for name, parent in vlan_parents.items():
        if name in by_name:
            by_name[name].parent = parent
    return list(by_name.values())


def _matched_device(settings: list[tuple[str, str, str]], nics_by_mac: Mapping[str, str]) -> str:
    """Return the name of the device that a .network file matches, by MAC address or name."""
    mac = _first_value(settings, "Match", "PermanentMACAddress")
    return nics_by_mac.get(mac.lower(), mac) if mac else _first_value(settings, "Match", "Name")


def _parse_keyfiles(files: Mapping[str, str], nics_by_mac: Mapping[str, str]) -> list[Device]:
    """Return the devices that NetworkManager's .nmconnection files describe."""
    parsed: list[Device] = []
    parents: dict[str, str] = {}
    for path in sorted(files):
        if not path.endswith(".nmconnection"):
            continue
        settings = list(ini_entries(files[path]))
        kind = _first_value(settings, "connection", "type")
        mac = _first_value(settings, "ethernet", "mac-address")
        name = (
            nics_by_mac.get(mac.lower(), mac)
            if mac
            else _first_value(settings, "connection", "interface-name")
        )
        device = Device(name or _first_value(settings, "connection", "id"))
        device.kind = "card" if kind in {"ethernet", "infiniband"} else kind
        device.text = strip_comments(files[path])
        device.creation_settings = "".join(
            f"{section}.{key}={value}\n"
            for section, key, value in settings
            if section in {"bond", "vlan"} or (section, key) == ("connection", "uuid")
        )
        device.uuid = _first_value(settings, "connection", "uuid")
        device.controller = _first_value(settings, "connection", "master")
        parents[device.name] = _first_value(settings, "vlan", "parent")
        parsed.append(device)
    names_by_uuid = {device.uuid: device.name for device in parsed}
    for device in parsed:
        parent = parents[device.name]
        device.parent = names_by_uuid.get(parent, parent)
    return parsed


def _first_value(settings: Iterable[tuple[str, str, str]], section: str, key: str) -> str:
    for entry_section, entry_key, value in settings:
        if (entry_section, entry_key) == (section, key):
            return value
    return ""


def plan_activation(before: Mapping[str, Device], after: Mapping[str, Device]) -> Activation:
    """Return the device changes that lead from the old network files to the new ones.

    All devices are virtual, except NICs (kind "card"). A bridge is never re-created, because the
    VMs on it would lose their connection.
    """
    virtual = {name for name, device in after.items() if device.kind != "card"}
    delete = {name for name, old in before.items() if old.kind != "card" and name not in after}
    delete |= {name for name in virtual if _needs_creation(before.get(name), after[name])}
    # The kernel removes VLANs together with their parent device.
    while True:
        children = {name for name in virtual - delete if after[name].parent in delete}
        if not children:
            break
        delete |= children
    links = {name for name, device in after.items() if before.get(name) != device}
    links |= delete & set(after)
    links |= {name for name, device in after.items() if device.controller in delete}
    released = {name for name, old in before.items() if old.kind == "card" and name not in after}
    order = sorted(links, key=lambda name: (_ACTIVATION_ORDER.get(after[name].kind, 1), name))
    return Activation(
        tuple(sorted(delete)),
        tuple((name, after[name].uuid) for name in order),
        tuple(sorted(released)),
    )


def _needs_creation(old: Device | None, new: Device) -> bool:
    """Return whether a virtual device must be created anew instead of reconfigured."""
    if old is not None and old.kind != new.kind:
        return True
    return new.kind != "bridge" and (old is None or old.creation_settings != new.creation_settings)


def needs_networkd_restart(
    before: Mapping[str, Device], after: Mapping[str, Device], existing_links: set[str]
) -> bool:
    """Return whether systemd-networkd needs a restart instead of a reload.

    It remembers the settings with which it created a device. It also remembers the tag of a deleted
    VLAN, which matters unless the device name contains the tag.
    """
    for name in after.keys() & plan_activation(before, after).delete:
        tag = _first_value(ini_entries(after[name].creation_settings), "VLAN", "Id")
        if name in existing_links or name in before or (tag and not re.search(rf"\D{tag}$", name)):
            return True
    return False


def lost_uplinks(
    before: Mapping[str, Device], after: Mapping[str, Device], links: Sequence[Mapping[str, Any]]
) -> Iterator[str]:
    """Describe each bridge or bridge uplink that running VMs would lose permanently.

    That is a bridge that the change deletes, or a port that it takes out of a bridge which
    OpenNebula has created. A VM's tap devices are named ``one-*``.

    :param links: the output of ``ip -json link show``.
    """
    change = plan_activation(before, after)
    removed = {*change.delete, *change.released}
    taps = [link for link in links if link.get("ifname", "").startswith("one-")]
    for name in change.delete:
        vm_ports = [tap["ifname"] for tap in taps if tap.get("master") == name]
        if vm_ports:
            yield f"the bridge {name}, which connects {', '.join(vm_ports)}"
    for link in links:
        name = link.get("ifname", "")
        bridge = link.get("master")
        controller = after[name].controller if name in after else ""
        if not bridge or bridge in before or bridge == controller:
            continue
        is_moved = bool(controller) and name in change.touched
        # A VXLAN device shows its parent only in the name that OpenNebula gives it.
        parent = name.rpartition(".")[0]
        vm_ports = [tap["ifname"] for tap in taps if tap.get("master") == bridge]
        if vm_ports and (is_moved or name in removed or parent in removed):
            yield f"{name}, which connects {', '.join(vm_ports)} in the bridge {bridge}"


def shadowing_files(
    files: Mapping[str, str], foreign_files: Mapping[str, str], nics_by_mac: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield (file, device) for each foreign .network file that takes precedence over b2ct's.

    systemd-networkd uses the first matching file by name, whatever its folder.
    """
    for path, text in sorted(files.items()):
        if not path.endswith(".network"):
            continue
        name = _matched_device(list(ini_entries(text)), nics_by_mac)
        macs = {mac for mac, nic in nics_by_mac.items() if nic == name}
        for foreign_path, foreign_text in sorted(foreign_files.items()):
            if posixpath.basename(foreign_path) < posixpath.basename(path) and _matches_device(
                foreign_text, name, macs
            ):
                yield foreign_path, name


def _matches_device(text: str, name: str, macs: set[str]) -> bool:
    """Return whether the [Match] section of a .network file selects the given device."""
    conditions = [(key, value) for section, key, value in ini_entries(text) if section == "Match"]
    if not conditions or any(key not in _COMPARED_MATCH_KEYS for key, _ in conditions):
        # Only systemd's own files have other conditions (Type=, Driver=…); they sort last.
        return False
    for key, value in conditions:
        if key == "Name":
            matches = any(fnmatchcase(name, pattern) for pattern in value.split())
        else:
            matches = not macs.isdisjoint(value.lower().split())
        if not matches:
            return False
    return True
