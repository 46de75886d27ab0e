"""Inspect a host: how its network files differ from the requested ones, and what that affects."""

from __future__ import annotations

import json
import os
import re
import stat
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..cluster_links import Link, cluster_links
from .dhcp_identity import with_present_identity
from .files import NETWORKD, needs_networkd_restart, parse_devices, strip_comments
from .ifupdown import comment_out_devices
from .outage import interrupted_devices, is_cut, with_upper_devices
from .target_files import mac_placeholder

RESOLV_CONF = "/etc/resolv.conf"
_MAC = re.compile(r"(?:permaddr|link/ether) ([0-9a-f:]{17})")
_UNKNOWN_MAC_LINE = re.compile(r"^.*=@\{mac:.*\n", re.M)
_UNITS = {NETWORKD: "systemd-networkd.service", "NetworkManager": "NetworkManager.service"}
#: A systemd version. Debian 13's networkd leaves bond ports up when it starts; Debian 12's takes
#: them all down.
_KEEPS_BOND_PORTS_SINCE = 257


class HostInspector:
    """Queries the host's NICs and systemd units."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module

    def run(self, *argv: str) -> str:
        """Return the output of a command; empty if it fails or does not exist."""
        path = self.module.get_bin_path(argv[0])
        if not path:
            return ""
        code, out, _error = self.module.run_command([path, *argv[1:]])
        return out if code == 0 else ""

    def nics_by_mac(self) -> dict[str, str]:
        """Return the kernel's name of each NIC, by its permanent MAC address.

        Virtual interfaces are skipped, except for veth devices.
        """
        names_by_mac: dict[str, str] = {}
        for line in self.run("ip", "-d", "-o", "link", "show").splitlines():
            name = line.split(":")[1].strip().partition("@")[0]
            if not Path(f"/sys/class/net/{name}/device").exists() and " veth " not in line:
                continue
            macs = _MAC.findall(line)
            if macs:
                # The permanent address is printed last, and only if another one is in use.
                names_by_mac[macs[-1]] = name
        return names_by_mac

    def active(self, unit: str) -> bool:
        """Return whether a unit runs and is enabled at boot."""
        return bool(self.run("systemctl", "is-active", unit)) and bool(
            self.run("systemctl", "is-enabled", unit)
        )


def glob_paths(pattern: str) -> list[str]:
    """Return the files that match a pattern such as ``/etc/x/30-*``, sorted."""
    folder, _slash, name = pattern.rpartition("/")
    return sorted(str(path) for path in Path(folder or "/").glob(name))


def read_regular_file(path: str) -> str | None:
    """Return a file's text; None if it does not exist or is a link."""
    if Path(path).is_symlink():
        return None
    try:
        return Path(path).read_text(encoding="utf-8", errors="surrogateescape")
    except FileNotFoundError:
        return None


def mode_of(path: str) -> str:
    """Return permissions, owner and group of a file, such as ``0600 0 0``."""
    info = Path(path).lstat()
    return f"{stat.S_IMODE(info.st_mode):04o} {info.st_uid} {info.st_gid}"


class NetworkFileChange:
    """The difference between the host's network files and the requested ones."""

    def __init__(self, module: AnsibleModule) -> None:
        """Compare the requested network files with the host's, and work out the effects.

        ``stale`` are b2ct's files (option ``owned``) that are no longer requested. ``before`` and
        ``after`` are the devices that the current and the requested files define.
        """
        parameters = module.params
        self.backend: str = parameters["backend"]
        self.host = HostInspector(module)
        self.module = module
        self.requested = {file["path"]: file["content"] for file in parameters["files"]}
        self.modes = {file["path"]: file["mode"] for file in parameters["files"]}
        owned = set()
        for pattern in parameters["owned"]:
            owned.update(glob_paths(pattern))
        self.stale = sorted(owned - set(self.requested))
        self.current_texts = {
            path: read_regular_file(path) for path in [*self.requested, *self.stale]
        }
        self.nics_by_mac = self.host.nics_by_mac()
        texts = {path: text for path, text in self.current_texts.items() if text is not None}
        self.before = parse_devices(self.backend, texts, self.nics_by_mac)
        self.must_start_service = not self.host.active(_UNITS[self.backend])
        # If the service does not run, no device was set up by its files.
        self.running_devices = {} if self.must_start_service else self.before
        self.requested = with_present_identity(
            self.backend, self._with_host_macs(), self.running_devices, self.nics_by_mac
        )
        self.after = parse_devices(self.backend, self.requested, self.nics_by_mac)
        self.ifupdown_edits = self._ifupdown_edits() if self.backend == NETWORKD else {}
        self.links = json.loads(self.host.run("ip", "-json", "link", "show") or "[]")
        self.present_names = {link["ifname"] for link in self.links if "ifname" in link}
        self.ifdown_devices: list[str] = []
        for _before, _after, names in self.ifupdown_edits.values():
            self.ifdown_devices += names
        self.restarts_service = self.backend == NETWORKD and (
            needs_networkd_restart(self.running_devices, self.after, self.present_names)
            or needs_networkd_restart(self.after, self.running_devices, set())
        )
        self.cut_links, self.spare_links = self._cluster_links()

    def _with_host_macs(self) -> dict[str, str]:
        """Return the requested files with the MAC addresses that only the host knows."""
        files = dict(self.requested)
        for mac, name in self.nics_by_mac.items():
            files = {path: text.replace(mac_placeholder(name), mac) for path, text in files.items()}
        # Such a NIC is missing, which is refused, or is a virtual device.
        return {path: _UNKNOWN_MAC_LINE.sub("", text) for path, text in files.items()}

    def _cluster_links(self) -> tuple[list[Link], list[Link]]:
        """Return (cut links, spare links) for the connections of cluster services to peers.

        The change interrupts the cut links. The spare ones lead to the same peers, and stay up. A
        restart of an older systemd-networkd also interrupts all bonds.
        """
        if self.running_devices == self.after and not self.ifdown_devices:
            return [], []
        interrupted = interrupted_devices(self.running_devices, self.after) | set(
            self.ifdown_devices
        )
        if self.restarts_service:
            version = re.search(r"\d+", self.host.run("networkctl", "--version"))
            if not version or int(version[0]) < _KEEPS_BOND_PORTS_SINCE:
                interrupted.update(
                    name for name, device in self.after.items() if device.kind == "bond"
                )
        down_devices = with_upper_devices(interrupted & self.present_names, self.links)
        links = cluster_links(self.host.run)
        cut = [
            link for link in links if is_cut(link, down_devices, self.running_devices, self.after)
        ]
        peers = {(link.service, link.peer) for link in cut}
        spare = [link for link in links if link not in cut and (link.service, link.peer) in peers]
        return cut, spare

    def _ifupdown_edits(self) -> dict[str, tuple[str, str, tuple[str, ...]]]:
        """Return the edits of ifupdown's files that hand devices over to systemd-networkd.

        The result maps each path to (old text, new text, names of the devices commented out).
        """
        edits = {}
        for path in ("/etc/network/interfaces", *glob_paths("/etc/network/interfaces.d/*")):
            text = read_regular_file(path)
            if text is None:
                continue
            taken = comment_out_devices(text, set(self.after))
            if taken.devices:
                edits[path] = (text, taken.text, taken.devices)
        return edits

    @property
    def differing(self) -> list[str]:
        """Paths of requested files that are missing or differ in content, owner or mode."""
        return [path for path, text in self.requested.items() if self._differs(path, text)]

    def _differs(self, path: str, text: str) -> bool:
        """Return whether a file is missing, or differs in mode, owner or non-comment text."""
        current = self.current_texts[path]
        if current is None or strip_comments(current) != strip_comments(text):
            return True
        # In a container resolv.conf may be on a file system without owners.
        return path != RESOLV_CONF and mode_of(path) != f"{self.modes[path]} 0 0"

    def descriptions(self) -> list[str]:
        """Return a description of each change."""
        changes = [
            f"{'change' if os.path.lexists(path) else 'add'} {path}" for path in self.differing
        ]
        changes += [f"remove {path}" for path in self.stale]
        for path, (_before, _after, names) in self.ifupdown_edits.items():
            changes.append(f"take {', '.join(names)} out of {path}")
        if self.must_start_service:
            changes.append(f"start {_UNITS[self.backend]} now and at boot")
        return changes

    def diffs(self) -> list[dict[str, str]]:
        """Return Ansible's diff with one entry for each file."""
        pairs = [
            (path, self._current_for_diff(path), self.requested[path]) for path in self.differing
        ]
        pairs += [(path, self._current_for_diff(path), "") for path in self.stale]
        pairs += [
            (path, before, after) for path, (before, after, _names) in self.ifupdown_edits.items()
        ]
        return [
            {"before_header": path, "after_header": path, "before": before, "after": after}
            for path, before, after in pairs
        ]

    def _current_for_diff(self, path: str) -> str:
        """Return a file's current text for the diff, or a description if it is a symlink."""
        if Path(path).is_symlink():
            return f"a link to {Path(path).readlink()}\n"
        return self.current_texts[path] or ""
