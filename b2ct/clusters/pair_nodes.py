"""Query both nodes of the HA pair, and parse their output."""

from __future__ import annotations

import contextlib
import re
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from b2ct.clusters.cluster import CRM_MON
from b2ct.derived.pair import (
    HaPair,
    active_node_units,
    resolve_ha_pair,
    uname_of,
    vip_query_command,
)
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import HaEngine
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import CommandResult, RemoteHosts, in_sections, open_hosts, parse_sections
from b2ct.shared.cluster_state import parse_crm_mon

#: The directory with the flag files of ``b2ct-ha-alone``, which exist while its settings apply.
_ALONE_FOLDER: Final = "/run/b2ct-ha-alone"
#: The prefix of the constraints that DRBD's crm-fence-peer handler adds when replication breaks.
_DRBD_CONSTRAINT: Final = "drbd-fence-by-handler-"


@dataclass(frozen=True)
class PairNodes(RemoteHosts):
    """SSH connections to both nodes of the HA pair."""

    @cached_property
    def pair(self) -> HaPair:
        """The pair as the site describes it."""
        ha_pair = resolve_ha_pair(self.site)
        assert ha_pair is not None, "open_pair and the group ha guarantee it"
        return ha_pair

    @property
    def names(self) -> tuple[str, str]:
        """Names of both nodes, the preferred one first."""
        return self.pair.nodes[0].name, self.pair.nodes[1].name

    @property
    def mounts(self) -> dict[str, str]:
        """The mount point of each replicated volume."""
        return {name: str(volume.mount) for name, volume in self.pair.section.volumes.items()}

    def other(self, name: str) -> str:
        """Return the name of the other node."""
        return self.names[1] if name == self.names[0] else self.names[0]

    def engine_name(self, name: str) -> str:
        """Return the name by which the cluster engine knows a node; in Heartbeat, ``uname -n``."""
        if self.pair.engine is HaEngine.PACEMAKER:
            return name
        return uname_of(next(node for node in self.pair.nodes if node.name == name))


@contextlib.contextmanager
def open_pair(loaded: LoadedSite, vault: VaultOptions, login: Login) -> Iterator[PairNodes]:
    """Open connections to both nodes of a site's HA pair.

    :raises B2ctError: the site has no HA pair.
    """
    if resolve_ha_pair(loaded.site) is None:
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
        """Whether the node has the VIP, and has mounted every replicated volume."""
        return self.address and all(volume.mounted for volume in self.volumes.values())

    @property
    def holds_anything(self) -> bool:
        """Whether the node has the VIP, or has mounted a replicated volume."""
        return self.address or any(volume.mounted for volume in self.volumes.values())


def status_script(nodes: PairNodes, name: str) -> str:
    """Return the shell script that prints a node's state, in named sections."""
    peer = nodes.engine_name(nodes.other(name))
    is_heartbeat = nodes.pair.engine is HaEngine.HEARTBEAT
    unit_names = shlex.join([f"{nodes.pair.engine.value}.service", *active_node_units(nodes.site)])
    commands = {
        "address": vip_query_command(nodes.pair.address.ip),
        "units": f"systemctl show --property=LoadState,ActiveState,UnitFileState {unit_names}",
        "notes": f"ls {_ALONE_FOLDER}",
    }
    for resource, mount in nodes.mounts.items():
        quoted = shlex.quote(resource)
        commands[f"volume {resource}"] = (
            f"echo $(drbdadm role {quoted}) $(drbdadm cstate {quoted}) $(drbdadm dstate {quoted})"
            f" $(mountpoint -q {shlex.quote(mount)} && echo mounted)"
        )
    if is_heartbeat:
        commands |= {"group": "cl_status rscstatus", "peer": f"cl_status nodestatus {peer}"}
        node = next(pair_node for pair_node in nodes.pair.nodes if pair_node.name == name)
        for network in nodes.pair.links:
            device = nodes.pair.link(node, network).interface
            commands[f"link {device}"] = f"cl_status hblinkstatus {peer} {device}"
    else:
        commands |= {
            "cluster": CRM_MON,
            "constraints": "cibadmin --query --scope constraints",
            "links": "corosync-cfgtool -s",
        }
    return in_sections(commands)


def parse_node_status(
    nodes: PairNodes, name: str, result: CommandResult, fencing_error: str = ""
) -> NodeStatus:
    """Parse the output of :func:`status_script` into a node's status.

    A node is ``barred`` from taking over if DRBD's constraint allows only its peer to be active.
    The cluster engine must start at boot and the services must not, so ``boot`` lists the commands
    that correct this. ``fencing_error`` says why the node cannot fence its peer.
    """
    if result.error:
        return NodeStatus(name, error=result.error)
    outputs = parse_sections(result.text)
    peer = nodes.engine_name(nodes.other(name))
    if nodes.pair.engine is HaEngine.HEARTBEAT:
        sees_peer = outputs.get("peer") or "unknown"
        barred = False
        links = {
            section.removeprefix("link "): state or "unknown"
            for section, state in outputs.items()
            if section.startswith("link ")
        }
    else:
        sees_peer = _pacemaker_peer_state(outputs.get("cluster", ""), peer)
        barred = peer in _allowed_by_drbd(outputs.get("constraints", ""))
        links = _corosync_links(outputs.get("links", ""))
    has_vip = bool(re.search(r"\binet\b", outputs.get("address", "")))
    # systemctl prints one block for each unit; the cluster engine's comes first.
    blocks = re.split(r"\n\s*\n", outputs.get("units", ""))
    engine_unit, *service_units = map(_parse_properties, blocks)
    installed_units = {
        unit: block
        for unit, block in zip(active_node_units(nodes.site), service_units, strict=False)
        if block.get("LoadState") != "not-found"
    }
    boot_fixes = [f"systemctl disable {unit}" for unit, block in installed_units.items()
                  if block.get("UnitFileState") == "enabled"]  # fmt: skip
    if engine_unit.get("UnitFileState") == "disabled":
        boot_fixes.append(f"systemctl enable {nodes.pair.engine.value}")
    # Heartbeat reports local and foreign resources even for a node without any: only its
    # state "transition" means something.
    if outputs.get("group") == "transition":
        holds = "moving"
    elif has_vip:
        holds = "all"
    else:
        holds = "none"
    flag_files = outputs.get("notes", "").split()
    return NodeStatus(
        name=name,
        engine=engine_unit.get("ActiveState", "unknown"),
        alone="alone" in flag_files,
        peer_is_off="peer-is-off" in flag_files,
        barred=barred,
        holds=holds,
        sees_peer=sees_peer,
        address=has_vip,
        links=links,
        volumes={
            volume: _parse_volume(outputs.get(f"volume {volume}", "")) for volume in nodes.mounts
        },
        units={
            unit: block.get("ActiveState", "unknown") for unit, block in installed_units.items()
        },
        boot=tuple(boot_fixes),
        fencing=fencing_error,
    )


def _parse_properties(block: str) -> dict[str, str]:
    """Parse one unit's KEY=VALUE lines from ``systemctl show``."""
    return dict(line.split("=", 1) for line in block.splitlines() if "=" in line)


def _pacemaker_peer_state(crm_mon_xml: str, peer: str) -> str:
    """Return the peer's state in crm_mon's output: ``active``, ``dead`` or ``unknown``."""
    try:
        return "active" if peer in parse_crm_mon(crm_mon_xml).online else "dead"
    except ValueError:
        return "unknown"


def _allowed_by_drbd(constraints_xml: str) -> set[str]:
    """Return the nodes that DRBD's constraints allow to be active while out of sync.

    When replication breaks, DRBD's handler adds a Pacemaker constraint that names the node with the
    newer data. Without such a constraint, the set is empty.
    """
    try:
        locations = ET.fromstring(constraints_xml).iter("rsc_location")  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        return set()
    return {
        str(expression.get("value"))
        for location in locations
        if str(location.get("id")).startswith(_DRBD_CONSTRAINT)
        for expression in location.iter("expression")
    }


def _corosync_links(output: str) -> dict[str, str]:
    """Return each link's state from ``corosync-cfgtool -s``, skipping the node itself."""
    state_by_link: dict[str, str] = {}
    for link_block in output.split("LINK ID ")[1:]:
        states = re.findall(r"nodeid: *\d+:\s*(\S+)", link_block)
        state_by_link |= {link_block.split()[0]: state for state in states if state != "localhost"}
    return state_by_link


def _parse_volume(output: str) -> Volume:
    """Parse a line of DRBD's role, connection state and disk states, and maybe "mounted"."""
    fields = output.split()
    mounted = "mounted" in fields
    fields = [word for word in fields if word != "mounted"]
    if len(fields) < 3:
        return Volume(mounted=mounted)
    # DRBD 9 prints one word for each connection; the pair has a single one.
    role = fields[0]
    connection = fields[1]
    disk_states = fields[-1]
    disk, _, peer_disk = disk_states.partition("/")
    return Volume(role.partition("/")[0], connection, disk, peer_disk or "DUnknown", mounted)
