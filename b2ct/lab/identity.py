"""The identity of a guest: its settings, which ``image/b2ctlab-guest`` applies at its first boot.

They correspond to the installer's work on a server: host name, accounts with sudo, network files,
and the empty volumes for DRBD.
"""

from __future__ import annotations

import json
import uuid
from typing import Any, Final

from b2ct.derived.interfaces import interfaces
from b2ct.lab.networks import lab_networks
from b2ct.lab.plan import LOCAL_DISK_SERIAL, Guest
from b2ct.lab.running import HOST
from b2ct.model import Site
from b2ct.model.paths import VOLUME_GROUP
from b2ct.render.debian.network import hosts_file, node_addresses
from b2ct.shared.network.networkd import networkd_files
from b2ct.system.ssh_keys import KeyPair

#: The settings of the fence agent in a guest.
POWER_FILE: Final = "/etc/b2ctlab/power.json"


def power_settings(host: str, port: int, token: str) -> str:
    """Return the content of :data:`POWER_FILE`: how to reach the lab's power switch."""
    return json.dumps({"ip": host, "ipport": port, "password": token}) + "\n"


def identity(
    site: Site, guest: Guest, *, lab_key: str, host_key: KeyPair, power_port: int, token: str
) -> dict[str, Any]:
    """Return the settings that turn a generic lab VM into the node ``guest`` at first boot.

    They do an installer's job: host name, network files, admin accounts and DRBD volumes. They hold
    secrets: the ssh host key, and the ``token`` for the lab's virtual power switch, which fences
    guests.
    """
    site = site.with_sections(networks=site.networks | lab_networks(site))
    node = site.resolved[guest.name]
    macs = {nic.name: nic.mac for nic in guest.nics}
    system_files = (
        *networkd_files(interfaces(site, node)),
        hosts_file(site, node.name, node_addresses(node)),
    )
    files = [
        *(_file_entry(*link_file(nic.name, nic.mac), 0o644) for nic in guest.nics),
        *(_file_entry(file.path, file.text(macs), int(file.mode, 8)) for file in system_files),
        _unreachable_routes_file(site),
        _file_entry(POWER_FILE, power_settings(HOST, power_port, token), 0o600),
        _file_entry("/etc/ssh/ssh_host_ed25519_key", host_key.private, 0o600),
        _file_entry("/etc/ssh/ssh_host_ed25519_key.pub", host_key.public, 0o644),
    ]
    return {
        "name": node.name,
        "machine_id": uuid.uuid4().hex,
        "files": files,
        "accounts": [
            {
                "name": admin.name,
                "comment": admin.full_name,
                "keys": [*admin.ssh_keys, lab_key.strip()],
            }
            for admin in site.site.admins
        ],
        "volume_group": next(map(node.group_of, guest.volumes), VOLUME_GROUP),
        "volume_disk": LOCAL_DISK_SERIAL,
        "volumes": dict(guest.volumes),
    }


def _file_entry(path: str, content: str, mode: int) -> dict[str, Any]:
    return {"path": path, "mode": mode, "content": content}


def _unreachable_routes_file(site: Site) -> dict[str, Any]:
    """Return a systemd-networkd drop-in with an unreachable route for each site subnet.

    Without it, a guest with a pulled cable would send the site's traffic through its NIC to the
    host.
    """
    subnets = [
        ip_config.subnet
        for network in site.networks.values()
        for ip_config in (network.ipv4, network.ipv6)
        if ip_config is not None
    ]
    route_template = "[Route]\nDestination={}\nType=unreachable\nTable=77\n"
    text = "\n".join(route_template.format(subnet) for subnet in subnets)
    return _file_entry("/etc/systemd/network/10-b2ctlab.network.d/site.conf", text, 0o644)


def link_file(nic: str, mac: str) -> tuple[str, str]:
    """Return the path and text of the systemd .link file that names a NIC as in site.yml."""
    text = f"[Match]\nPermanentMACAddress={mac}\n\n[Link]\nName={nic}\n"
    return f"/etc/systemd/network/11-b2ctlab-{nic}.link", text
