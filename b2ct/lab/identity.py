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
from b2ct.lab.plan import OWN_DISK, Guest
from b2ct.lab.running import HOST
from b2ct.model import Site
from b2ct.model.paths import VOLUME_GROUP
from b2ct.render.debian.network import hosts, network_files, node_addresses
from b2ct.system.ssh_keys import KeyPair

#: The settings of the fence agent in a guest.
POWER_FILE: Final = "/etc/b2ctlab/power.json"


def power_settings(host: str, port: int, token: str) -> str:
    """Return the text of :data:`POWER_FILE`."""
    return json.dumps({"ip": host, "ipport": port, "password": token}) + "\n"


def identity(
    site: Site, guest: Guest, *, lab_key: str, host_key: KeyPair, power_port: int, token: str
) -> dict[str, Any]:
    """Return the identity of a guest. It holds secrets: a host key and the power switch's token."""
    site = site.with_sections(networks=site.networks | lab_networks(site))
    node = site.resolved[guest.name]
    macs = {card.name: card.mac for card in guest.cards}
    system_files = (
        *network_files(interfaces(site, node)),
        hosts(site, node.name, node_addresses(node)),
    )
    files = [
        *(_file(*link_file(card.name, card.mac), 0o644) for card in guest.cards),
        *(_file(file.path, file.text(macs), int(file.mode, 8)) for file in system_files),
        _unreachable_subnets(site),
        _file(POWER_FILE, power_settings(HOST, power_port, token), 0o600),
        _file("/etc/ssh/ssh_host_ed25519_key", host_key.private, 0o600),
        _file("/etc/ssh/ssh_host_ed25519_key.pub", host_key.public, 0o644),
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
        "volume_disk": OWN_DISK,
        "volumes": dict(guest.volumes),
    }


def _file(path: str, content: str, mode: int) -> dict[str, Any]:
    return {"path": path, "mode": mode, "content": content}


def _unreachable_subnets(site: Site) -> dict[str, Any]:
    """Return routes that keep the site's traffic off the card to the host, even without a cable."""
    subnets = [
        side.subnet
        for network in site.networks.values()
        for side in (network.ipv4, network.ipv6)
        if side is not None
    ]
    route = "[Route]\nDestination={}\nType=unreachable\nTable=77\n"
    text = "\n".join(route.format(subnet) for subnet in subnets)
    return _file("/etc/systemd/network/10-b2ctlab.network.d/site.conf", text, 0o644)


def link_file(card: str, mac: str) -> tuple[str, str]:
    """Return the path and text of the file that gives a card its name in site.yml."""
    text = f"[Match]\nPermanentMACAddress={mac}\n\n[Link]\nName={card}\n"
    return f"/etc/systemd/network/11-b2ctlab-{card}.link", text
