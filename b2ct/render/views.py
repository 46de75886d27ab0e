"""The values that the templates of every installer use: the site's, and those of each machine."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

from b2ct import __version__
from b2ct.derived.interfaces import name_servers
from b2ct.errors import B2ctError
from b2ct.model import (
    Kind,
    Network,
    Question,
    Release,
    ResolvedNode,
    Role,
    Site,
    Volume,
    VolumeGroup,
    VolumePurpose,
)
from b2ct.model.networks.network import Route
from b2ct.model.nodes.own_steps import read_script
from b2ct.model.nodes.requirements import Requirements, requirements
from b2ct.model.paths import VOLUME_GROUP
from b2ct.model.resolved import network_routes
from b2ct.render.parts import (
    Fragment,
    Selector,
    TargetFile,
    disk_rows,
    node_cards,
    selector,
    vlan_device,
)
from b2ct.render.rendered import Hashes

#: The volumes of an unknown machine if the site has no node of its kind.
_PLAIN_VOLUMES = {
    "root": Volume(size=20 << 30, mount="/"),
    "swap": Volume(size=4 << 30, purpose=VolumePurpose.SWAP),
}


@dataclass(frozen=True)
class UnknownMachine:
    """A machine that the site file does not list, and that becomes a node of ``kind``.

    It has one card, on the service network; ``subnet`` is None without IPv4. ``rule`` is a disk
    rule that only suggests a disk. ``name`` is a placeholder for the answer of the dialog.
    """

    kind: Kind
    roles: tuple[Role, ...]
    release: Release
    volumes: Mapping[str, Volume]
    rule: Selector | None
    vlan: int | None
    mtu: int
    subnet: IPv4Network | None
    name: str = "@{hostname}"
    routes: tuple[Route, ...] = ()

    @property
    def device(self) -> str:
        """The placeholder of the device with its address: the chosen card, or a VLAN on it."""
        return vlan_device("@{card}", self.vlan) if self.vlan else "@{card}"

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """Its only volume group: the dialog chooses one disk."""
        return (VolumeGroup(None, None, self.volumes),)


@dataclass(frozen=True)
class Installation:
    """How one machine is installed. ``need_mib`` is the smallest disk that will do."""

    need_mib: int
    fragments: tuple[Fragment, ...]
    files: tuple[TargetFile, ...]


@dataclass(frozen=True)
class NodeView(Installation):
    """One node: how it is recognised, and how it is installed.

    ``cards`` are ``NAME=MAC`` of every card that is used, with nothing after the equals sign
    where the MAC address is not known. ``disk_rows`` are empty if it has one disk.
    """

    name: str
    kind: Kind
    serial: str
    macs: tuple[str, ...]
    cards: tuple[str, ...]
    disk: Selector
    disk_rows: tuple[str, ...]
    required: Requirements


@dataclass(frozen=True)
class ProfileView(Installation):
    """How an unknown machine is installed that becomes a node of ``kind``."""

    kind: Kind
    rule: Selector | None
    vlan: int
    required: Requirements


@dataclass(frozen=True)
class DialogNetwork:
    """The service network, about which the dialog asks on an unknown machine.

    ``first`` and ``last`` are the subnet's network and broadcast address as numbers, 0 without
    IPv4; ``taken`` are ranges ``FIRST-LAST`` of such numbers that the site file uses. ``default``
    is how the machine gets an address if nobody answers: ``dhcp`` or ``auto`` (IPv6 router
    advertisements).
    """

    name: str
    subnet: str
    first: int
    last: int
    gateway: str
    dns: str
    taken: tuple[str, ...]
    default: str


@dataclass(frozen=True)
class Account:
    """An account with a locked password (``hashed`` is None) or a hashed one."""

    name: str
    comment: str
    hashed: str | None
    ssh_keys: tuple[str, ...]

    @property
    def sudoers_file(self) -> str:
        """The file with its rule; sudo skips files with a dot in their name."""
        return f"/etc/sudoers.d/b2ct-{self.name.replace('.', '+')}"


@dataclass(frozen=True)
class InstallView:
    """One kickstart or preseed: of a node, or of a whole site (then ``node`` is None).

    ``nodes`` are the nodes that its script recognises, ``profiles`` the kinds of unknown machines
    that it installs. ``shared_disks`` maps a WWID to its place in the site file.
    """

    title: str
    version: str
    site: str
    domain: str
    label: str
    release: Release
    group: str
    node: ResolvedNode | None
    nodes: tuple[NodeView, ...]
    profiles: tuple[ProfileView, ...]
    network: DialogNetwork
    shared_disks: Mapping[str, str]
    questions: tuple[str, ...]
    ask_timeout: int
    admins: tuple[Account, ...]
    #: The lines of the site's script in base64: as text, one could end a section of a kickstart.
    script: tuple[str, ...]


def install_view(
    site: Site,
    release: Release,
    node: ResolvedNode | None,
    hashes: Hashes,
    installation: Callable[[ResolvedNode | UnknownMachine], Installation],
    *,
    vlans: bool = True,
) -> InstallView:
    """Return the values for one node, or for every node of ``release``, and unknown machines.

    ``vlans``: the installer can bring up a VLAN.
    """
    general = site.site
    what = f"node {node.name}" if node else "every node and unknown machines"
    if node:
        nodes = [node]
    else:
        nodes = [other for other in site.resolved.values() if other.release == release]
    kinds = [node.kind] if node else list(Kind)
    unknown = [_unknown_machine(site, release, kind, vlans=vlans) for kind in kinds]
    order = list(Question)
    return InstallView(
        title=f"site {general.name}, {what}, {release.title}",
        version=__version__,
        site=general.name,
        domain=general.domain,
        label=general.label,
        release=release,
        group=VOLUME_GROUP,
        node=node,
        nodes=tuple(_node_view(site, one, installation(one)) for one in nodes),
        profiles=tuple(
            ProfileView(
                **vars(installation(one)),
                kind=one.kind,
                rule=one.rule,
                vlan=one.vlan or 0,
                required=_required(site, one),
            )
            for one in unknown
        ),
        network=_dialog_network(site),
        shared_disks=site.shared_disks,
        questions=tuple(ask.value for ask in sorted(site.install.ask, key=order.index)),
        ask_timeout=site.install.ask_timeout,
        script=_script(site),
        admins=tuple(
            Account(admin.name, admin.full_name, hashes.hashed(admin.name), admin.ssh_keys)
            for admin in general.admins
        ),
    )


def _script(site: Site) -> tuple[str, ...]:
    script = read_script(Path(site.install.script)) if site.install.script else b""
    return tuple(base64.encodebytes(script).decode().split())


def _required(site: Site, machine: ResolvedNode | UnknownMachine) -> Requirements:
    """Return what the precheck will require of a machine; nothing if it is never deployed."""
    release = machine.release
    if release.legacy:
        return Requirements(memory_mb=0, virtualization=False)
    required = requirements(machine.roles)
    groups = {"all", machine.kind.value, release.family.value, release.group}
    is_known = isinstance(machine, ResolvedNode)
    for override in site.requirement_overrides:
        applies = machine.name in override.nodes if is_known else override.name in groups
        if applies:
            required = override.applied_to(required)
    return required


def _node_view(site: Site, node: ResolvedNode, installation: Installation) -> NodeView:
    return NodeView(
        **vars(installation),
        name=node.name,
        kind=node.kind,
        serial=node.serial or "",
        macs=tuple(node.macs.values()),
        cards=node_cards(node),
        disk=selector(node),
        disk_rows=disk_rows(node, installation.need_mib),
        required=_required(site, node),
    )


def _unknown_machine(site: Site, release: Release, kind: Kind, *, vlans: bool) -> UnknownMachine:
    """Return an unknown machine with the volumes and the VLAN of the first node of its kind."""
    nodes = (node for node in site.resolved.values() if node.kind is kind)
    model = next((node for node in nodes if node.release == release), None)
    name, network = _service_network(site)
    link = model.link_on(name) if model else None
    version = 4 if network.ipv4 else 6
    vlan = link.vlan if link else network.vlan
    return UnknownMachine(
        kind=kind,
        roles=(Role.CONTROL,) if kind is Kind.CONTROL else (Role.HYPERVISOR,),
        release=release,
        volumes=model.groups[0].volumes if model else _PLAIN_VOLUMES,
        rule=selector(model) if model and model.disk and model.disk.rule else None,
        vlan=vlan if vlans else None,
        mtu=network.mtu,
        subnet=network.ipv4.subnet if network.ipv4 else None,
        routes=tuple(one for one in network_routes(site, name) if one.to.version == version),
    )


def _dialog_network(site: Site) -> DialogNetwork:
    name, network = _service_network(site)
    ipv4 = network.ipv4
    return DialogNetwork(
        name=name,
        subnet=str(ipv4.subnet) if ipv4 else "",
        first=int(ipv4.subnet.network_address) if ipv4 else 0,
        last=int(ipv4.subnet.broadcast_address) if ipv4 else 0,
        gateway=str(ipv4.gateway or "") if ipv4 else "",
        dns=",".join(map(str, name_servers(site, {4 if ipv4 else 6}))),
        taken=tuple(f"{first}-{last}" for first, last in site.taken_service_ipv4),
        default="dhcp" if ipv4 else "auto",
    )


def _service_network(site: Site) -> tuple[str, Network]:
    if site.service_network is None:
        raise B2ctError("the site has no service network", "give one network `purpose: service`")
    return site.service_network, site.networks[site.service_network]


def installed_json(site: Site, machine: ResolvedNode | UnknownMachine) -> TargetFile:
    """Return ``/etc/b2ct/installed.json``; the script on the machine fills in hash and time.

    One key a line, so that a shell script can do that without parsing JSON.
    """
    values: dict[str, object] = {
        "site": site.site.name,
        "node": machine.name,
        "kind": machine.kind.value,
        "roles": [role.value for role in machine.roles],
        "release": machine.release.id.value,
        "b2ct_version": __version__,
        "kickstart_sha256": "@{kickstart_sha256}",
        "installed_at": None,
        "scrubbed": False,
    }
    body = [f"  {json.dumps(key)}: {json.dumps(value)}" for key, value in values.items()]
    lines = ("{", *(f"{line}," for line in body[:-1]), body[-1], "}")
    return TargetFile("/etc/b2ct/installed.json", "0644", lines)
