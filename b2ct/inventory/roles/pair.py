"""The roles ``drbd``, ``pair_heartbeat`` and ``pair_pacemaker``: the HA pair."""

from __future__ import annotations

from typing import Any

from b2ct.derived.pair import FENCE_DELAY_S, active_node_units, drbd_minor, pair_of, uname_of
from b2ct.model import HaEngine, ResolvedNode, Site
from b2ct.model.clusters.ha import DRBD_TUNING
from b2ct.model.ports import DRBD_PORT, HEARTBEAT_PORT
from b2ct.model.service import Ports


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports of DRBD and Heartbeat, open for the other node of the HA pair.

    DRBD uses one port per volume, on the first link only. Heartbeat uses every link.
    """
    pair = pair_of(site, node)
    if pair is None:
        return ()
    peer_addresses = tuple(pair.link_address(pair.peer(node), network) for network in pair.links)
    last_port = DRBD_PORT + len(pair.section.volumes) - 1
    drbd_ports = f"{DRBD_PORT}-{last_port}" if last_port > DRBD_PORT else DRBD_PORT
    open_ports = (Ports("DRBD", (drbd_ports,), peer_addresses[:1]),)
    if pair.engine is not HaEngine.HEARTBEAT:
        return open_ports
    return (*open_ports, Ports("Heartbeat", (HEARTBEAT_PORT,), peer_addresses, "udp"))


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the DRBD resources, and the VIP, volumes and units that fail over."""
    pair = pair_of(site, node)
    if pair is None:
        return {}
    section = pair.section
    engine_variables: dict[str, Any] = {
        "nodes": [{"name": uname_of(member), "host": member.name} for member in pair.nodes],
        "address": str(pair.address),
        "volumes": [
            {
                "resource": name,
                "device": f"/dev/drbd{drbd_minor(section, name)}",
                "mount": str(volume.mount),
                "filesystem": volume.filesystem.value,
            }
            for name, volume in section.volumes.items()
        ],
        "units": active_node_units(site),
    }
    if pair.engine is HaEngine.HEARTBEAT:
        engine_variables |= {
            "links": [
                {
                    "interface": pair.link(node, network).interface,
                    "peer": pair.link_address(pair.peer(node), network),
                }
                for network in pair.links
            ],
            "keepalive": section.keepalive,
            "deadtime": section.deadtime,
        }
    else:
        engine_variables["fence_delay"] = FENCE_DELAY_S
    tuning = section.model_dump(include=set(DRBD_TUNING), exclude_none=True)
    return {
        "drbd_nodes": [
            {
                "name": uname_of(member),
                "host": member.name,
                "address": pair.link_address(member, pair.links[0]),
            }
            for member in pair.nodes
        ],
        "drbd_resources": [
            {
                "name": name,
                "minor": drbd_minor(section, name),
                "port": DRBD_PORT + drbd_minor(section, name),
                "disk": f"/dev/{node.group_of(name)}/{name}",
                "mount": volume.mount,
                "filesystem": volume.filesystem.value,
            }
            for name, volume in section.volumes.items()
        ],
        "drbd_engine": pair.engine.value,
        "drbd_deadtime": section.deadtime,
        "drbd_resync_rate": section.resync_rate,
        **({"drbd_tuning": tuning} if tuning else {}),
        "drbd_verify_day": section.verify_day,
        **{f"pair_{pair.engine.value}_{name}": value for name, value in engine_variables.items()},
    }
