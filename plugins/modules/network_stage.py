"""The module ``b2ct.cloud.network_stage``: prepares a change of a host's network files."""

# Ansible expects the imports below the documentation.
# ruff: noqa: E402

from __future__ import annotations

DOCUMENTATION = r"""
module: network_stage
short_description: Compares a host's network files, and prepares their change
description:
  - Compares files with those of the host. Comments and blank lines are ignored, so that a host that
    was installed with b2ct's media needs no change.
  - When files differ, writes the new and the former files and the necessary changes of devices into
    C(/var/lib/b2ct/network/pending). The network itself is not changed.
    C(/usr/libexec/b2ct/network-transaction) applies the change, and undoes it unless it is
    confirmed.
  - Fails when another change waits for confirmation, when a NIC is missing, or when
    another program or file configures the same device.
  - Fails when running VMs would lose an uplink that OpenNebula has put into their bridge.
  - Fails when the change would interrupt the last working link to another member of a running
    cluster (Corosync, Heartbeat, DRBD, Galera, OpenNebula's Raft).
author:
  - The b2ct maintainers
version_added: "0.1.0"
options:
  backend:
    description: Service that configures the network.
    type: str
    required: true
    choices: [networkd, NetworkManager]
  files:
    description: All files with their new content.
    type: list
    elements: dict
    required: true
    suboptions:
      path:
        description: Absolute path of the file.
        type: str
        required: true
      content:
        description: Text of the file.
        type: str
        required: true
      mode:
        description: Permissions in octal.
        type: str
        required: true
  owned:
    description:
      - Patterns of files that the role manages. Matching files that are not in O(files) are
        removed.
    type: list
    elements: str
    required: true
attributes:
  check_mode:
    description: Reports the changes without preparing them.
    support: full
  diff_mode:
    description: Shows each file before and after.
    support: full
"""

EXAMPLES = r"""
- name: Prepare the change
  b2ct.cloud.network_stage:
    backend: networkd
    files:
      - path: /etc/systemd/network/30-b2ct-eno1.network
        mode: "0644"
        content: "[Match]\nName=eno1\n\n[Network]\nAddress=10.20.0.21/24\n"
    owned: [/etc/systemd/network/30-b2ct-*]
"""

RETURN = r"""
id:
  description: ID of the prepared change.
  type: str
  returned: when changed, and not in check mode
changes:
  description: The prepared changes.
  type: list
  elements: str
  returned: always
interrupts_cluster:
  description: The change would interrupt the last working link of a running cluster.
  returned: when it fails for that reason
  type: bool
cut_addresses:
  description: This host's addresses on the cluster links that the change interrupts.
  type: list
  elements: str
  returned: always
needed_addresses:
  description: The peers' addresses on the cluster links that must stay up meanwhile.
  type: list
  elements: str
  returned: always
"""

import contextlib
import datetime
import json
import os
import re
import shutil
import stat
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.cluster_links import Link, cluster_links
from ansible_collections.b2ct.cloud.plugins.module_utils.network_files import (
    NETWORKD,
    Activation,
    Device,
    lost_uplinks,
    needs_networkd_restart,
    parse_devices,
    plan_activation,
    shadowing_files,
    strip_comments,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.network_ifupdown import comment_out_devices
from ansible_collections.b2ct.cloud.plugins.module_utils.network_outage import (
    interrupted_devices,
    is_cut,
    with_upper_devices,
)

STATE_DIR = Path("/var/lib/b2ct/network")
PENDING_DIR = STATE_DIR / "pending"
RESOLV_CONF = "/etc/resolv.conf"
_NETWORKD_FOLDERS = ("/etc/systemd/network", "/run/systemd/network", "/usr/lib/systemd/network")
_MAC = re.compile(r"(?:permaddr|link/ether) ([0-9a-f:]{17})")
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
    folder, _, name = pattern.rpartition("/")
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
        owned = {path for pattern in parameters["owned"] for path in glob_paths(pattern)}
        self.stale = sorted(owned - set(self.requested))
        self.current_texts = {
            path: read_regular_file(path) for path in [*self.requested, *self.stale]
        }
        self.nics_by_mac = self.host.nics_by_mac()
        self.after = parse_devices(self.backend, self.requested, self.nics_by_mac)
        texts = {path: text for path, text in self.current_texts.items() if text is not None}
        self.before = parse_devices(self.backend, texts, self.nics_by_mac)
        self.ifupdown_edits = self._ifupdown_edits() if self.backend == NETWORKD else {}
        self.must_start_service = not self.host.active(_UNITS[self.backend])
        # If the service does not run, no device was set up by its files.
        self.running_devices = {} if self.must_start_service else self.before
        self.links = json.loads(self.host.run("ip", "-json", "link", "show") or "[]")
        self.present_names = {link["ifname"] for link in self.links if "ifname" in link}
        self.ifdown_devices = [
            name for _before, _after, names in self.ifupdown_edits.values() for name in names
        ]
        self.restarts_service = self.backend == NETWORKD and (
            needs_networkd_restart(self.running_devices, self.after, self.present_names)
            or needs_networkd_restart(self.after, self.running_devices, set())
        )
        self.cut_links, self.spare_links = self._cluster_links()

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
        pairs += [(path, before, after) for path, (before, after, _) in self.ifupdown_edits.items()]
        return [
            {"before_header": path, "after_header": path, "before": before, "after": after}
            for path, before, after in pairs
        ]

    def _current_for_diff(self, path: str) -> str:
        """Return a file's current text for the diff, or a description if it is a symlink."""
        if Path(path).is_symlink():
            return f"a link to {Path(path).readlink()}\n"
        return self.current_texts[path] or ""

    def validate(self) -> None:
        """Fail the module if the change is unsafe or would not work.

        That covers another pending change, missing NICs, lost VM uplinks or cluster links, and
        conflicts with NetworkManager or with other networkd files.
        """
        if (PENDING_DIR / "state").exists():
            self.module.fail_json(
                msg="another change of this host's network waits for its confirmation. It is undone"
                " when its time is over (see /var/log/b2ct/network.log): run again then"
            )
        interface_names = {path.name for path in Path("/sys/class/net").iterdir()}
        # In check mode, the role has not loaded the driver that makes InfiniBand NICs appear.
        ipoib_not_loaded = self.module.check_mode and not Path("/sys/module/ib_ipoib").exists()
        missing = [
            device.name
            for device in self.after.values()
            if device.kind == "card"
            and device.name not in interface_names
            and not (ipoib_not_loaded and device.is_infiniband)
        ]
        if missing:
            nics = [f"{name} ({mac})" for mac, name in sorted(self.nics_by_mac.items())]
            available = ", ".join(
                [*nics, *sorted(name for name in interface_names if name.startswith("ib"))]
            )
            self.module.fail_json(
                msg=f"this host has no NIC {' and no '.join(sorted(missing))}; it has"
                f" {available or 'none'}: correct macs:, nics: or attach: of the node in site.yml"
            )
        self._refuse_lost_uplinks()
        self._refuse_lost_peers()
        if self.backend != NETWORKD:
            return
        if self.host.active("NetworkManager.service"):
            self.module.fail_json(
                msg="NetworkManager runs on this Debian host, and b2ct sets up its network with"
                " systemd-networkd: remove the package network-manager, at the console"
            )
        shadowed = list(
            shadowing_files(self.requested, self._other_networkd_files(), self.nics_by_mac)
        )
        if shadowed:
            conflicts = "; ".join(f"{path} takes {name}" for path, name in shadowed)
            self.module.fail_json(
                msg=f"another file comes before b2ct's: {conflicts}. Remove it (files in"
                " /run/systemd/network are made by netplan: remove its files in /etc/netplan)"
            )

    def _refuse_lost_uplinks(self) -> None:
        """Fail the module if the change would disconnect running VMs from their uplink."""
        if self.running_devices == self.after:
            return
        lost = "; ".join(lost_uplinks(self.running_devices, self.after, self.links))
        if lost:
            self.module.fail_json(
                msg=f"the change would disconnect running VMs from {lost}. Undo it, or first move"
                " these VMs off the host or detach their NICs; see"
                " docs/reference/virtual-networks.md, Changing a network"
            )

    def _refuse_lost_peers(self) -> None:
        """Fail the module if the change would cut a cluster service's last link to a peer."""
        reachable = {(link.service, link.peer) for link in self.spare_links}
        lost = {
            f"{link.service} ({link.device or 'on an unknown device'})"
            for link in self.cut_links
            if (link.service, link.peer) not in reachable
        }
        if lost:
            self.module.fail_json(
                msg=f"the change would interrupt the last working link of {', '.join(sorted(lost))}"
                ", so members could be fenced or lose quorum. This host's network was not changed."
                " Change one node at a time: move its VMs and services away, stop its cluster"
                " services, and deploy only that node;"
                " see docs/guides/configure-networks.md, Change a cluster link",
                interrupts_cluster=True,
            )

    def _other_networkd_files(self) -> dict[str, str]:
        """Return the text of each ``.network`` file that b2ct does not manage, by path."""
        paths = [path for folder in _NETWORKD_FOLDERS for path in glob_paths(f"{folder}/*.network")]
        managed_paths = {*self.requested, *self.stale}
        texts = {path: read_regular_file(path) for path in paths if path not in managed_paths}
        return {path: text for path, text in texts.items() if text}

    def stage(self) -> str:
        """Prepare the change in the pending folder without applying it, and return its ID.

        The folder gets the ``old`` and ``new`` network files, and lists of the devices, addresses
        and routes for the ``apply`` and ``undo`` steps. The network role's script
        ``network-transaction`` carries these out.
        """
        change_id = datetime.datetime.now(tz=datetime.timezone.utc).strftime("%Y%m%dT%H%M%S%fZ")
        shutil.rmtree(PENDING_DIR, ignore_errors=True)
        STATE_DIR.mkdir(mode=0o700, parents=True, exist_ok=True)
        STATE_DIR.chmod(0o700)
        PENDING_DIR.mkdir(mode=0o700)
        paths = [*self.differing, *self.stale, *self.ifupdown_edits]
        for path in paths:
            _back_up(path, PENDING_DIR / "old")
        for path in self.differing:
            _write_into_tree(
                PENDING_DIR / "new", path, self.requested[path], int(self.modes[path], 8)
            )
        for path, (_before, after, _names) in self.ifupdown_edits.items():
            _write_into_tree(
                PENDING_DIR / "new", path, after, stat.S_IMODE(Path(path).stat().st_mode)
            )
        apply_actions = plan_activation(self.running_devices, self.after)
        undo_actions = plan_activation(self.after, self.running_devices)
        # VMs may be on a bridge that existed before b2ct took it over.
        adopted = {
            name for name in self.present_names if Path(f"/sys/class/net/{name}/bridge").exists()
        }
        undo_actions = replace(
            undo_actions,
            delete=tuple(sorted({*undo_actions.delete} - (adopted - {*apply_actions.delete}))),
        )
        _stage_addressing("apply", self.running_devices, self.after)
        _stage_addressing("undo", self.after, self.running_devices)
        _stage_lines(
            "addresses.own",
            sorted(_address_lines(self.running_devices) | _address_lines(self.after)),
        )
        _stage_activation("apply", apply_actions)
        _stage_activation("undo", undo_actions)
        _stage_lines("apply.ifdown", self.ifdown_devices)
        _stage_lines("undo.ifup", self.ifdown_devices)
        _stage_lines("method", ["restart" if self.restarts_service else "reload"])
        _stage_lines(
            "touched", sorted({*apply_actions.touched, *undo_actions.touched, *self.ifdown_devices})
        )
        _stage_lines("paths", paths)
        _stage_lines("backend", [self.backend])
        _stage_lines("id", [change_id])
        return change_id


def _stage_activation(step: str, actions: Activation) -> None:
    """Stage the devices that the ``apply`` or ``undo`` step deletes, activates or releases."""
    _stage_lines(f"{step}.delete", list(actions.delete))
    _stage_lines(f"{step}.links", [f"{name} {uuid}".strip() for name, uuid in actions.links])
    _stage_lines(f"{step}.released", list(actions.released))


def _stage_addressing(step: str, before: Mapping[str, Device], after: Mapping[str, Device]) -> None:
    """Stage the addresses after the ``apply`` or ``undo`` step, and the routes it drops."""
    _stage_lines(f"{step}.addresses", sorted(_address_lines(after)))
    _stage_lines(f"{step}.former-routes", sorted(_route_lines(before) - _route_lines(after)))


def _address_lines(by_name: Mapping[str, Device]) -> set[str]:
    return {f"{name} {address}" for name, device in by_name.items() for address in device.addresses}


def _route_lines(by_name: Mapping[str, Device]) -> set[str]:
    return {" ".join((name, *route)) for name, device in by_name.items() for route in device.routes}


def _stage_lines(name: str, lines: list[str]) -> None:
    """Write lines to a file in the pending folder."""
    (PENDING_DIR / name).write_text("".join(f"{line}\n" for line in lines))


def _back_up(path: str, tree: Path) -> None:
    """Copy a file or symlink to the same path below ``tree``, if it exists."""
    destination = tree / path.lstrip("/")
    destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(path, destination, follow_symlinks=False)


def _write_into_tree(tree: Path, path: str, text: str, mode: int) -> None:
    """Write a file to the same path below ``tree``, creating its parent folders."""
    destination = tree / path.lstrip("/")
    destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    destination.write_text(text, encoding="utf-8", errors="surrogateescape")
    destination.chmod(mode)


def module_result(change: NetworkFileChange, change_id: str | None) -> Mapping[str, Any]:
    """Return the module's result.

    ``cut_addresses`` are this host's ends of the cluster links that the change interrupts.
    ``needed_addresses`` are the peers' ends of the links that must stay up meanwhile.
    """
    descriptions = change.descriptions()
    return {
        "changed": bool(descriptions),
        "changes": descriptions,
        "cut_addresses": sorted({link.local for link in change.cut_links}),
        "needed_addresses": sorted({link.remote for link in change.spare_links}),
        "diff": change.diffs(),
        **({"id": change_id} if change_id else {}),
    }


def main() -> None:
    """Validate a change of the host's network files, and stage it without applying it."""
    module = AnsibleModule(
        argument_spec={
            "backend": {
                "type": "str",
                "required": True,
                "choices": ["networkd", "NetworkManager"],
            },
            "files": {
                "type": "list",
                "elements": "dict",
                "required": True,
                "options": {
                    "path": {"type": "str", "required": True},
                    "content": {"type": "str", "required": True},
                    "mode": {"type": "str", "required": True},
                },
            },
            "owned": {"type": "list", "elements": "str", "required": True},
        },
        supports_check_mode=True,
    )
    change = NetworkFileChange(module)
    change.validate()
    change_id = change.stage() if change.descriptions() and not module.check_mode else None
    module.exit_json(**module_result(change, change_id))


if __name__ == "__main__":
    main()
