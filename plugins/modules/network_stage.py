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

ROOT = Path("/var/lib/b2ct/network")
PENDING = ROOT / "pending"
RESOLV_CONF = "/etc/resolv.conf"
_NETWORKD_FOLDERS = ("/etc/systemd/network", "/run/systemd/network", "/usr/lib/systemd/network")
_MAC = re.compile(r"(?:permaddr|link/ether) ([0-9a-f:]{17})")
_UNITS = {NETWORKD: "systemd-networkd.service", "NetworkManager": "NetworkManager.service"}
#: Debian 13's networkd leaves bond ports up when it starts. Debian 12's takes them all down.
_KEEPS_BOND_PORTS = 257


class Host:
    """Reads the host's network cards and services."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module

    def run(self, *words: str) -> str:
        """Return the output of a command; empty if it fails or does not exist."""
        path = self.module.get_bin_path(words[0])
        if not path:
            return ""
        code, out, _error = self.module.run_command([path, *words[1:]])
        return out if code == 0 else ""

    def cards(self) -> dict[str, str]:
        """Return the kernel's name of each network card by its permanent MAC address."""
        found: dict[str, str] = {}
        for line in self.run("ip", "-d", "-o", "link", "show").splitlines():
            name = line.split(":")[1].strip().partition("@")[0]
            if not Path(f"/sys/class/net/{name}/device").exists() and " veth " not in line:
                continue
            macs = _MAC.findall(line)
            if macs:
                # The permanent address is printed last, and only if another one is in use.
                found[macs[-1]] = name
        return found

    def active(self, unit: str) -> bool:
        """Return whether a unit runs and is enabled at boot."""
        return bool(self.run("systemctl", "is-active", unit)) and bool(
            self.run("systemctl", "is-enabled", unit)
        )


def found(pattern: str) -> list[str]:
    """Return the files that match a pattern such as ``/etc/x/30-*``, sorted."""
    folder, _, name = pattern.rpartition("/")
    return sorted(str(path) for path in Path(folder or "/").glob(name))


def read(path: str) -> str | None:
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


class Change:
    """The difference between the host's files and the requested ones."""

    def __init__(self, module: AnsibleModule) -> None:
        parameters = module.params
        self.backend: str = parameters["backend"]
        self.host = Host(module)
        self.module = module
        self.requested = {file["path"]: file["content"] for file in parameters["files"]}
        self.modes = {file["path"]: file["mode"] for file in parameters["files"]}
        owned = {path for pattern in parameters["owned"] for path in found(pattern)}
        self.stale = sorted(owned - set(self.requested))
        self.former = {path: read(path) for path in [*self.requested, *self.stale]}
        self.cards = self.host.cards()
        self.after = parse_devices(self.backend, self.requested, self.cards)
        texts = {path: text for path, text in self.former.items() if text is not None}
        self.before = parse_devices(self.backend, texts, self.cards)
        self.foreign = self._ifupdown() if self.backend == NETWORKD else {}
        self.enable = not self.host.active(_UNITS[self.backend])
        # If the service does not run, no device was set up by its files.
        self.running = {} if self.enable else self.before
        self.links = json.loads(self.host.run("ip", "-json", "link", "show") or "[]")
        self.present = {link["ifname"] for link in self.links if "ifname" in link}
        self.ifdown = [name for _before, _after, names in self.foreign.values() for name in names]
        self.restarts = self.backend == NETWORKD and (
            needs_networkd_restart(self.running, self.after, self.present)
            or needs_networkd_restart(self.after, self.running, set())
        )
        self.cut, self.spare = self._cluster_links()

    def _cluster_links(self) -> tuple[list[Link], list[Link]]:
        """Return the links that the change interrupts, and the others to the same peers."""
        if self.running == self.after and not self.ifdown:
            return [], []
        names = interrupted_devices(self.running, self.after) | set(self.ifdown)
        if self.restarts:
            version = re.search(r"\d+", self.host.run("networkctl", "--version"))
            if not version or int(version[0]) < _KEEPS_BOND_PORTS:
                names.update(name for name, device in self.after.items() if device.kind == "bond")
        down = with_upper_devices(names & self.present, self.links)
        links = cluster_links(self.host.run)
        cut = [link for link in links if is_cut(link, down, self.running, self.after)]
        peers = {(link.service, link.peer) for link in cut}
        spare = [link for link in links if link not in cut and (link.service, link.peer) in peers]
        return cut, spare

    def _ifupdown(self) -> dict[str, tuple[str, str, tuple[str, ...]]]:
        """Return (before, after, devices) of each file from which ifupdown loses devices."""
        leaving = {}
        for path in ("/etc/network/interfaces", *found("/etc/network/interfaces.d/*")):
            text = read(path)
            if text is None:
                continue
            taken = comment_out_devices(text, set(self.after))
            if taken.devices:
                leaving[path] = (text, taken.text, taken.devices)
        return leaving

    @property
    def differing(self) -> list[str]:
        """Paths of requested files that are missing or differ in content, owner or mode."""
        return [path for path, text in self.requested.items() if self._differs(path, text)]

    def _differs(self, path: str, text: str) -> bool:
        former = self.former[path]
        if former is None or strip_comments(former) != strip_comments(text):
            return True
        # In a container resolv.conf may be on a file system without owners.
        return path != RESOLV_CONF and mode_of(path) != f"{self.modes[path]} 0 0"

    def words(self) -> list[str]:
        """Return a description of each change."""
        changes = [
            f"{'change' if os.path.lexists(path) else 'add'} {path}" for path in self.differing
        ]
        changes += [f"remove {path}" for path in self.stale]
        for path, (_before, _after, names) in self.foreign.items():
            changes.append(f"take {', '.join(names)} out of {path}")
        if self.enable:
            changes.append(f"start {_UNITS[self.backend]} now and at boot")
        return changes

    def diffs(self) -> list[dict[str, str]]:
        """Return Ansible's diff with one entry for each file."""
        pairs = [(path, self._shown(path), self.requested[path]) for path in self.differing]
        pairs += [(path, self._shown(path), "") for path in self.stale]
        pairs += [(path, before, after) for path, (before, after, _) in self.foreign.items()]
        return [
            {"before_header": path, "after_header": path, "before": before, "after": after}
            for path, before, after in pairs
        ]

    def _shown(self, path: str) -> str:
        if Path(path).is_symlink():
            return f"a link to {Path(path).readlink()}\n"
        return self.former[path] or ""

    def refuse(self) -> None:
        """Fail if the change would not work."""
        if (PENDING / "state").exists():
            self.module.fail_json(
                msg="another change of this host's network waits for its confirmation. It is undone"
                " when its time is over (see /var/log/b2ct/network.log): run again then"
            )
        present = {path.name for path in Path("/sys/class/net").iterdir()}
        # In check mode the role has not loaded the driver that makes such cards appear.
        unseen = self.module.check_mode and not Path("/sys/module/ib_ipoib").exists()
        missing = [
            device.name
            for device in self.after.values()
            if device.kind == "card"
            and device.name not in present
            and not (unseen and device.is_infiniband)
        ]
        if missing:
            cards = [f"{name} ({mac})" for mac, name in sorted(self.cards.items())]
            known = ", ".join([*cards, *sorted(name for name in present if name.startswith("ib"))])
            self.module.fail_json(
                msg=f"this host has no NIC {' and no '.join(sorted(missing))}; it has"
                f" {known or 'none'}: correct macs:, nics: or attach: of the node in site.yml"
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
        taken = list(shadowing_files(self.requested, self._others(), self.cards))
        if taken:
            conflicts = "; ".join(f"{path} takes {name}" for path, name in taken)
            self.module.fail_json(
                msg=f"another file comes before b2ct's: {conflicts}. Remove it (files in"
                " /run/systemd/network are made by netplan: remove its files in /etc/netplan)"
            )

    def _refuse_lost_uplinks(self) -> None:
        if self.running == self.after:
            return
        lost = "; ".join(lost_uplinks(self.running, self.after, self.links))
        if lost:
            self.module.fail_json(
                msg=f"the change would disconnect running VMs from {lost}. Undo it, or first move"
                " these VMs off the host or detach their NICs; see"
                " docs/reference/virtual-networks.md, Changing a network"
            )

    def _refuse_lost_peers(self) -> None:
        reachable = {(link.service, link.peer) for link in self.spare}
        lost = {
            f"{link.service} ({link.device or 'on an unknown device'})"
            for link in self.cut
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

    def _others(self) -> dict[str, str]:
        paths = [path for folder in _NETWORKD_FOLDERS for path in found(f"{folder}/*.network")]
        mine = {*self.requested, *self.stale}
        texts = {path: read(path) for path in paths if path not in mine}
        return {path: text for path, text in texts.items() if text}

    def stage(self) -> str:
        """Write all files that the transaction needs, and return its ID."""
        ident = datetime.datetime.now(tz=datetime.timezone.utc).strftime("%Y%m%dT%H%M%S%fZ")
        shutil.rmtree(PENDING, ignore_errors=True)
        ROOT.mkdir(mode=0o700, parents=True, exist_ok=True)
        ROOT.chmod(0o700)
        PENDING.mkdir(mode=0o700)
        paths = [*self.differing, *self.stale, *self.foreign]
        for path in paths:
            _keep(path, PENDING / "old")
        for path in self.differing:
            _write(PENDING / "new", path, self.requested[path], int(self.modes[path], 8))
        for path, (_before, after, _names) in self.foreign.items():
            _write(PENDING / "new", path, after, stat.S_IMODE(Path(path).stat().st_mode))
        does = plan_activation(self.running, self.after)
        undoes = plan_activation(self.after, self.running)
        # VMs may be on a bridge that existed before b2ct took it over.
        adopted = {name for name in self.present if Path(f"/sys/class/net/{name}/bridge").exists()}
        undoes = replace(
            undoes, delete=tuple(sorted({*undoes.delete} - (adopted - {*does.delete})))
        )
        _settings("apply", self.running, self.after)
        _settings("undo", self.after, self.running)
        _lines("addresses.own", sorted(_addresses(self.running) | _addresses(self.after)))
        _lists("apply", does)
        _lists("undo", undoes)
        _lines("apply.ifdown", self.ifdown)
        _lines("undo.ifup", self.ifdown)
        _lines("method", ["restart" if self.restarts else "reload"])
        _lines("touched", sorted({*does.touched, *undoes.touched, *self.ifdown}))
        _lines("paths", paths)
        _lines("backend", [self.backend])
        _lines("id", [ident])
        return ident


def _lists(what: str, found: Activation) -> None:
    _lines(f"{what}.delete", list(found.delete))
    _lines(f"{what}.links", [f"{name} {uuid}".strip() for name, uuid in found.links])
    _lines(f"{what}.released", list(found.released))


def _settings(step: str, before: Mapping[str, Device], after: Mapping[str, Device]) -> None:
    _lines(f"{step}.addresses", sorted(_addresses(after)))
    _lines(f"{step}.former-routes", sorted(_routes(before) - _routes(after)))


def _addresses(by_name: Mapping[str, Device]) -> set[str]:
    return {f"{name} {address}" for name, device in by_name.items() for address in device.addresses}


def _routes(by_name: Mapping[str, Device]) -> set[str]:
    return {" ".join((name, *route)) for name, device in by_name.items() for route in device.routes}


def _lines(name: str, lines: list[str]) -> None:
    (PENDING / name).write_text("".join(f"{line}\n" for line in lines))


def _keep(path: str, tree: Path) -> None:
    """Copy a file or link; do nothing if it does not exist."""
    place = tree / path.lstrip("/")
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(path, place, follow_symlinks=False)


def _write(tree: Path, path: str, text: str, mode: int) -> None:
    place = tree / path.lstrip("/")
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    place.write_text(text, encoding="utf-8", errors="surrogateescape")
    place.chmod(mode)


def result(change: Change, ident: str | None) -> Mapping[str, Any]:
    """Return the module's result."""
    words = change.words()
    return {
        "changed": bool(words),
        "changes": words,
        "cut_addresses": sorted({link.local for link in change.cut}),
        "needed_addresses": sorted({link.remote for link in change.spare}),
        "diff": change.diffs(),
        **({"id": ident} if ident else {}),
    }


def main() -> None:
    """Run the module."""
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
    change = Change(module)
    change.refuse()
    ident = change.stage() if change.words() and not module.check_mode else None
    module.exit_json(**result(change, ident))


if __name__ == "__main__":
    main()
