"""Refuse a change of network files that is unsafe or would not work."""

from __future__ import annotations

from pathlib import Path

from .change import NetworkFileChange, glob_paths, read_regular_file
from .files import NETWORKD, lost_uplinks, shadowing_files
from .staging import PENDING_DIR

_NETWORKD_FOLDERS = ("/etc/systemd/network", "/run/systemd/network", "/usr/lib/systemd/network")


def refuse_unsafe(change: NetworkFileChange) -> None:
    """Fail the module if the change is unsafe or would not work."""
    if (PENDING_DIR / "state").exists():
        change.module.fail_json(
            msg="another change of this host's network waits for its confirmation. It is undone"
            " when its time is over (see /var/log/b2ct/network.log): run again then"
        )
    _refuse_missing_nics(change)
    _refuse_lost_uplinks(change)
    _refuse_lost_peers(change)
    if change.backend == NETWORKD:
        _refuse_rivals_of_networkd(change)


def _refuse_missing_nics(change: NetworkFileChange) -> None:
    """Fail the module if the files name a NIC that the host lacks."""
    interface_names = {path.name for path in Path("/sys/class/net").iterdir()}
    # In check mode, the role has not loaded the driver that makes InfiniBand NICs appear.
    ipoib_not_loaded = change.module.check_mode and not Path("/sys/module/ib_ipoib").exists()
    missing = [
        device.name
        for device in change.after.values()
        if device.kind == "card"
        and device.name not in interface_names
        and not (ipoib_not_loaded and device.is_infiniband)
    ]
    if missing:
        nics = [f"{name} ({mac})" for mac, name in sorted(change.nics_by_mac.items())]
        available = ", ".join(
            [*nics, *sorted(name for name in interface_names if name.startswith("ib"))]
        )
        change.module.fail_json(
            msg=f"this host has no NIC {' and no '.join(sorted(missing))}; it has"
            f" {available or 'none'}: correct macs:, nics: or attach: of the node in site.yml"
        )


def _refuse_rivals_of_networkd(change: NetworkFileChange) -> None:
    """Fail the module if NetworkManager or another networkd file would take a device."""
    if change.host.active("NetworkManager.service"):
        change.module.fail_json(
            msg="NetworkManager runs on this Debian host, and b2ct sets up its network with"
            " systemd-networkd: remove the package network-manager, at the console"
        )
    shadowed = list(
        shadowing_files(change.requested, _other_networkd_files(change), change.nics_by_mac)
    )
    if shadowed:
        conflicts = "; ".join(f"{path} takes {name}" for path, name in shadowed)
        change.module.fail_json(
            msg=f"another file comes before b2ct's: {conflicts}. Remove it (files in"
            " /run/systemd/network are made by netplan: remove its files in /etc/netplan)"
        )


def _refuse_lost_uplinks(change: NetworkFileChange) -> None:
    """Fail the module if the change would disconnect running VMs from their uplink."""
    if change.running_devices == change.after:
        return
    lost = "; ".join(lost_uplinks(change.running_devices, change.after, change.links))
    if lost:
        change.module.fail_json(
            msg=f"the change would disconnect running VMs from {lost}. Undo it, or first move"
            " these VMs off the host or detach their NICs; see"
            " docs/reference/virtual-networks.md, Changing a network"
        )


def _refuse_lost_peers(change: NetworkFileChange) -> None:
    """Fail the module if the change would cut a cluster service's last link to a peer."""
    reachable = {(link.service, link.peer) for link in change.spare_links}
    lost = {
        f"{link.service} ({link.device or 'on an unknown device'})"
        for link in change.cut_links
        if (link.service, link.peer) not in reachable
    }
    if lost:
        change.module.fail_json(
            msg=f"the change would interrupt the last working link of {', '.join(sorted(lost))}"
            ", so members could be fenced or lose quorum. This host's network was not changed."
            " Change one node at a time: move its VMs and services away, stop its cluster"
            " services, and deploy only that node;"
            " see docs/guides/configure-networks.md, Change a cluster link",
            interrupts_cluster=True,
        )


def _other_networkd_files(change: NetworkFileChange) -> dict[str, str]:
    """Return the text of each ``.network`` file that b2ct does not manage, by path."""
    texts = {}
    for folder in _NETWORKD_FOLDERS:
        for path in glob_paths(f"{folder}/*.network"):
            if path in change.requested or path in change.stale:
                continue
            if text := read_regular_file(path):
                texts[path] = text
    return texts
