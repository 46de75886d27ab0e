"""The roles ``drbd``, ``pair_heartbeat`` and ``pair_pacemaker``: the failover pair."""

from __future__ import annotations

from typing import Any

from b2ct.derived.pair import FENCE_DELAY_S, active_node_units, drbd_minor, pair_of, uname_of
from b2ct.model import HaEngine, ResolvedNode, Site
from b2ct.model.clusters.ha import DRBD_TUNING
from b2ct.model.ports import DRBD_PORT, HEARTBEAT_PORT
from b2ct.model.service import Ports


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports of the replication and of Heartbeat, open for the other node."""
    pair = pair_of(site, node)
    if pair is None:
        return ()
    addresses = tuple(pair.link_address(pair.peer(node), network) for network in pair.links)
    last = DRBD_PORT + len(pair.section.volumes) - 1
    replication = f"{DRBD_PORT}-{last}" if last > DRBD_PORT else DRBD_PORT
    opened = (Ports("DRBD", (replication,), addresses[:1]),)
    if pair.engine is not HaEngine.HEARTBEAT:
        return opened
    return (*opened, Ports("Heartbeat", (HEARTBEAT_PORT,), addresses, "udp"))


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the replicated volumes, and what the pair's engine moves between the nodes."""
    pair = pair_of(site, node)
    if pair is None:
        return {}
    section = pair.section
    engine: dict[str, Any] = {
        "nodes": [{"name": uname_of(one), "host": one.name} for one in pair.nodes],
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
        engine |= {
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
        engine["fence_delay"] = FENCE_DELAY_S
    tuning = section.model_dump(include=set(DRBD_TUNING), exclude_none=True)
    return {
        "drbd_nodes": [
            {
                "name": uname_of(one),
                "host": one.name,
                "address": pair.link_address(one, pair.links[0]),
            }
            for one in pair.nodes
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
        **{f"pair_{pair.engine.value}_{name}": value for name, value in engine.items()},
    }
