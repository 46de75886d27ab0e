"""Query both nodes of the failover pair, and read their answers."""

from __future__ import annotations

import contextlib
import re
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from b2ct.clusters.cluster import CRM_MON, read_cluster
from b2ct.derived.pair import Pair, address_query, kernel_name, pair, units
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import HaEngine
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import CommandResult, RemoteHosts, in_sections, open_hosts, sections

#: Files of ``b2ct-ha-alone`` that are there while its settings hold.
_ALONE_FOLDER: Final = "/run/b2ct-ha-alone"
#: Prefix of the constraints that DRBD's handler of a broken replication (crm-fence-peer) makes.
_DRBD_CONSTRAINT: Final = "drbd-fence-by-handler-"


@dataclass(frozen=True)
class PairNodes(RemoteHosts):
    """Both nodes of a failover pair."""

    @cached_property
    def pair(self) -> Pair:
        """The pair as the site describes it."""
        found = pair(self.site)
        assert found is not None, "open_pair and the group ha guarantee it"
        return found

    @property
    def names(self) -> tuple[str, str]:
        """Names of both nodes, the preferred one first."""
        return self.pair.nodes[0].name, self.pair.nodes[1].name

    @property
    def mounts(self) -> dict[str, str]:
        """The mount point of each replicated volume."""
        return {name: str(one.mount) for name, one in self.pair.section.volumes.items()}

    def other(self, name: str) -> str:
        """Return the name of the other node."""
        return self.names[1] if name == self.names[0] else self.names[0]

    def engine_name(self, name: str) -> str:
        """Return the engine's name of a node: in Heartbeat it is that of ``uname -n``."""
        if self.pair.engine is HaEngine.PACEMAKER:
            return name
        return kernel_name(next(node for node in self.pair.nodes if node.name == name))


@contextlib.contextmanager
def open_pair(loaded: LoadedSite, vault: VaultOptions, login: Login) -> Iterator[PairNodes]:
    """Open connections to the failover pair of a site.

    :raises B2ctError: the site has none.
    """
    if pair(loaded.site) is None:
        raise B2ctError(
            f"the site {loaded.site.site.name} has no failover pair",
            "add the section ha to site.yml; see docs/core/set-up-high-availability.md",
        )
    with open_hosts(PairNodes, loaded, loaded.site.ha_nodes, vault, login) as nodes:
        yield nodes


@dataclass(frozen=True)
class Volume:
    """One replicated volume as a node sees it."""

    role: str = "Unknown"
    connection: str = "Unknown"
    disk: str = "DUnknown"
    peer_disk: str = "DUnknown"
    mounted: bool = False


@dataclass(frozen=True)
class NodeStatus:
    """The state of a node of the pair. ``error`` says why it does not answer."""

    name: str
    error: str = ""
    #: State of the engine's systemd unit; ``activating`` while it waits for the other node.
    engine: str = "unknown"
    alone: bool = False  #: an admin has set that it runs without the other node
    peer_is_off: bool = False  #: an admin has confirmed that the other node is off
    barred: bool = False  #: it must not take over, because the other node's copy is newer
    holds: str = "unknown"  #: all, none, or moving
    sees_peer: str = "unknown"  #: the other node's state as this one sees it: active, dead…
    address: bool = False
    links: dict[str, str] = field(default_factory=dict)
    volumes: dict[str, Volume] = field(default_factory=dict)
    units: dict[str, str] = field(default_factory=dict)  #: only those that are installed
    boot: tuple[str, ...] = ()  #: commands that correct which units start at boot
    fencing: str = ""  #: why it cannot fence the other node; also empty if that was not checked

    @property
    def active(self) -> bool:
        """Whether the node has the address, and has mounted every volume."""
        return self.address and all(volume.mounted for volume in self.volumes.values())

    @property
    def holds_anything(self) -> bool:
        """Whether the node has the address or a volume."""
        return self.address or any(volume.mounted for volume in self.volumes.values())


def question(nodes: PairNodes, name: str) -> str:
    """Return the shell script that prints the state of a node, in sections."""
    peer = nodes.engine_name(nodes.other(name))
    heartbeat = nodes.pair.engine is HaEngine.HEARTBEAT
    watched = shlex.join([f"{nodes.pair.engine.value}.service", *units(nodes.site)])
    parts = {
        "address": address_query(nodes.pair.address.ip),
        "units": f"systemctl show --property=LoadState,ActiveState,UnitFileState {watched}",
        "notes": f"ls {_ALONE_FOLDER}",
    }
    for resource, mount in nodes.mounts.items():
        quoted = shlex.quote(resource)
        parts[f"volume {resource}"] = (
            f"echo $(drbdadm role {quoted}) $(drbdadm cstate {quoted}) $(drbdadm dstate {quoted})"
            f" $(mountpoint -q {shlex.quote(mount)} && echo mounted)"
        )
    if heartbeat:
        parts |= {"group": "cl_status rscstatus", "peer": f"cl_status nodestatus {peer}"}
        node = next(one for one in nodes.pair.nodes if one.name == name)
        for network in nodes.pair.links:
            device = nodes.pair.link(node, network).interface
            parts[f"link {device}"] = f"cl_status hblinkstatus {peer} {device}"
    else:
        parts |= {
            "cluster": CRM_MON,
            "constraints": "cibadmin --query --scope constraints",
            "links": "corosync-cfgtool -s",
        }
    return in_sections(parts)


def read(nodes: PairNodes, name: str, answer: CommandResult, fencing: str = "") -> NodeStatus:
    """Return the state of a node from the output of the script of :func:`question`."""
    if answer.error:
        return NodeStatus(name, error=answer.error)
    parts = sections(answer.text)
    peer = nodes.engine_name(nodes.other(name))
    if nodes.pair.engine is HaEngine.HEARTBEAT:
        sees_peer = parts.get("peer") or "unknown"
        barred = False
        links = {
            part.removeprefix("link "): state or "unknown"
            for part, state in parts.items()
            if part.startswith("link ")
        }
    else:
        sees_peer = _pacemaker_sees(parts.get("cluster", ""), peer)
        barred = peer in _allowed_by_drbd(parts.get("constraints", ""))
        links = _corosync_links(parts.get("links", ""))
    address = bool(re.search(r"\binet\b", parts.get("address", "")))
    # systemctl prints one block for each unit; the cluster engine's comes first.
    blocks = re.split(r"\n\s*\n", parts.get("units", ""))
    engine_unit, *service_units = map(_properties, blocks)
    installed = {
        unit: block
        for unit, block in zip(units(nodes.site), service_units, strict=False)
        if block.get("LoadState") != "not-found"
    }
    boot = [f"systemctl disable {unit}" for unit, block in installed.items()
            if block.get("UnitFileState") == "enabled"]  # fmt: skip
    if engine_unit.get("UnitFileState") == "disabled":
        boot.append(f"systemctl enable {nodes.pair.engine.value}")
    # Heartbeat reports local and foreign resources even for a node without any: only its
    # state "transition" means something.
    if parts.get("group") == "transition":
        holds = "moving"
    elif address:
        holds = "all"
    else:
        holds = "none"
    notes = parts.get("notes", "").split()
    return NodeStatus(
        name=name,
        engine=engine_unit.get("ActiveState", "unknown"),
        alone="alone" in notes,
        peer_is_off="peer-is-off" in notes,
        barred=barred,
        holds=holds,
        sees_peer=sees_peer,
        address=address,
        links=links,
        volumes={volume: _volume(parts.get(f"volume {volume}", "")) for volume in nodes.mounts},
        units={unit: block.get("ActiveState", "unknown") for unit, block in installed.items()},
        boot=tuple(boot),
        fencing=fencing,
    )


def _properties(block: str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in block.splitlines() if "=" in line)


def _pacemaker_sees(listing: str, peer: str) -> str:
    try:
        return "active" if peer in read_cluster(listing).online else "dead"
    except ValueError:
        return "unknown"


def _allowed_by_drbd(constraints: str) -> set[str]:
    """Return the nodes that DRBD lets become active while the copies are not in sync."""
    try:
        locations = ET.fromstring(constraints).iter("rsc_location")  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        return set()
    return {
        str(part.get("value"))
        for location in locations
        if str(location.get("id")).startswith(_DRBD_CONSTRAINT)
        for part in location.iter("expression")
    }


def _corosync_links(listing: str) -> dict[str, str]:
    """Return the state of each link from ``corosync-cfgtool -s``; the node itself is localhost."""
    found: dict[str, str] = {}
    for part in listing.split("LINK ID ")[1:]:
        states = re.findall(r"nodeid: *\d+:\s*(\S+)", part)
        found |= {part.split()[0]: state for state in states if state != "localhost"}
    return found


def _volume(answer: str) -> Volume:
    words = answer.split()
    mounted = "mounted" in words
    words = [word for word in words if word != "mounted"]
    if len(words) < 3:
        return Volume(mounted=mounted)
    # DRBD 9 prints one word for each connection; the pair has a single one.
    role = words[0]
    connection = words[1]
    disks = words[-1]
    disk, _, peer_disk = disks.partition("/")
    return Volume(role.partition("/")[0], connection, disk, peer_disk or "DUnknown", mounted)
