"""The values that kickstart and preseed templates share: those of the site and of each server."""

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
    DiskSelector,
    Fragment,
    disk_rows,
    install_disk_selector,
    node_nic_entries,
    vlan_device,
)
from b2ct.render.rendered import Hashes
from b2ct.shared.network.target_files import TargetFile

#: The volumes of an unknown server if the site has no node of its kind.
_DEFAULT_VOLUMES = {
    "root": Volume(size=20 << 30, mount="/"),
    "swap": Volume(size=4 << 30, purpose=VolumePurpose.SWAP),
}


@dataclass(frozen=True)
class UnknownServer:
    """A server that site.yml does not list, and that is installed as a node of ``kind``.

    The admin enters its settings in a dialog at its console. It has one NIC, on the service
    network. ``subnet`` is None without IPv4. ``rule`` is a disk rule that only suggests a disk.
    ``name`` is a placeholder for the host name entered in the dialog.
    """

    kind: Kind
    roles: tuple[Role, ...]
    release: Release
    volumes: Mapping[str, Volume]
    rule: DiskSelector | None
    vlan: int | None
    mtu: int
    subnet: IPv4Network | None
    name: str = "@{hostname}"
    routes: tuple[Route, ...] = ()

    @property
    def device(self) -> str:
        """The placeholder for the device that gets the address: the chosen NIC, or its VLAN."""
        return vlan_device("@{card}", self.vlan) if self.vlan else "@{card}"

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """The server's only volume group, on the single disk that the dialog chooses."""
        return (VolumeGroup(None, None, self.volumes),)


@dataclass(frozen=True)
class Installation:
    """The server-specific parts of a kickstart or preseed.

    ``need_mib`` is the minimum disk size. ``fragments`` are files for the installer itself, and
    ``files`` go to the installed system.
    """

    need_mib: int
    fragments: tuple[Fragment, ...]
    files: tuple[TargetFile, ...]


@dataclass(frozen=True)
class NodeView(Installation):
    """How the installer recognises one node, and how it installs it.

    ``nics`` has ``NAME=MAC`` for every NIC in use; MAC is empty if it is not known. ``disk_rows``
    is empty if the node has one disk.
    """

    name: str
    kind: Kind
    serial: str
    macs: tuple[str, ...]
    nics: tuple[str, ...]
    disk: DiskSelector
    disk_rows: tuple[str, ...]
    required: Requirements


@dataclass(frozen=True)
class ProfileView(Installation):
    """How the installer sets up a server that is not in site.yml, as a node of ``kind``."""

    kind: Kind
    rule: DiskSelector | None
    vlan: int
    required: Requirements


@dataclass(frozen=True)
class DialogNetwork:
    """The service network, for the dialog that asks an unknown server's address.

    ``first`` and ``last`` are the subnet's network and broadcast addresses as integers, or 0
    without IPv4. ``taken`` has the ``FIRST-LAST`` ranges of such integers that site.yml uses.
    ``default`` is how the server gets an address if nobody answers: ``dhcp`` or ``auto`` (IPv6
    router advertisements).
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
        """The path of the account's sudoers file, without dots: sudo skips such file names."""
        return f"/etc/sudoers.d/b2ct-{self.name.replace('.', '+')}"


@dataclass(frozen=True)
class InstallView:
    """The values for the kickstart or preseed of a node, or of a whole site (``node`` is None).

    ``nodes`` are the nodes that its script recognises. ``profiles`` say how it installs a server
    that is not in site.yml, one for each kind of node. ``shared_disks`` maps a WWID to its location
    in site.yml.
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
    #: The site's script as base64 lines, because a plain line could end a kickstart section.
    script: tuple[str, ...]


def install_view(
    site: Site,
    release: Release,
    node: ResolvedNode | None,
    hashes: Hashes,
    installation: Callable[[ResolvedNode | UnknownServer], Installation],
    *,
    vlans: bool = True,
) -> InstallView:
    """Return the template values that kickstarts and preseeds have in common.

    They cover ``node`` or, if it is None, all nodes of ``release``. They also cover servers that
    are not in site.yml.

    :param installation: returns the installer-specific files for one server.

    :param vlans: whether the installer can bring up a VLAN.
    """
    site_info = site.site
    scope = f"node {node.name}" if node else "every node and unknown machines"
    if node:
        nodes = [node]
    else:
        nodes = [other for other in site.resolved.values() if other.release == release]
    kinds = [node.kind] if node else list(Kind)
    unknown_servers = [_unknown_server(site, release, kind, vlans=vlans) for kind in kinds]
    question_order = list(Question)
    return InstallView(
        title=f"site {site_info.name}, {scope}, {release.title}",
        version=__version__,
        site=site_info.name,
        domain=site_info.domain,
        label=site_info.label,
        release=release,
        group=VOLUME_GROUP,
        node=node,
        nodes=tuple(_node_view(site, known_node, installation(known_node)) for known_node in nodes),
        profiles=tuple(
            ProfileView(
                **vars(installation(server)),
                kind=server.kind,
                rule=server.rule,
                vlan=server.vlan or 0,
                required=_hardware_requirements(site, server),
            )
            for server in unknown_servers
        ),
        network=_dialog_network(site),
        shared_disks=site.shared_disks,
        questions=tuple(
            question.value for question in sorted(site.install.ask, key=question_order.index)
        ),
        ask_timeout=site.install.ask_timeout,
        script=_site_script_base64(site),
        admins=tuple(
            Account(admin.name, admin.full_name, hashes.hashed(admin.name), admin.ssh_keys)
            for admin in site_info.admins
        ),
    )


def _site_script_base64(site: Site) -> tuple[str, ...]:
    """Return the site's own install script as base64 lines; none if it has no script."""
    script = read_script(Path(site.install.script)) if site.install.script else b""
    return tuple(base64.encodebytes(script).decode().split())


def _hardware_requirements(site: Site, server: ResolvedNode | UnknownServer) -> Requirements:
    """Return the memory and CPU features that the deployment's precheck will require.

    A legacy release is never deployed, so it requires nothing. The site's overrides apply to a
    known node by its name, and to a server that is not in site.yml by the Ansible groups that it
    would join.
    """
    release = server.release
    if release.legacy:
        return Requirements(memory_mb=0, virtualization=False)
    required = requirements(server.roles)
    groups = {"all", server.kind.value, release.family.value, release.group}
    is_known = isinstance(server, ResolvedNode)
    for override in site.requirement_overrides:
        applies = server.name in override.nodes if is_known else override.name in groups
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
        nics=node_nic_entries(node),
        disk=install_disk_selector(node),
        disk_rows=disk_rows(node, installation.need_mib),
        required=_hardware_requirements(site, node),
    )


def _unknown_server(site: Site, release: Release, kind: Kind, *, vlans: bool) -> UnknownServer:
    """Return the settings for installing a server that is not in site.yml as a ``kind`` node.

    Volumes, disk rule and VLAN are copied from the site's first node of that kind and release, if
    there is one. ``vlans`` says whether the installer can bring up a VLAN.
    """
    nodes = (node for node in site.resolved.values() if node.kind is kind)
    reference_node = next((node for node in nodes if node.release == release), None)
    network_name, network = _service_network(site)
    link = reference_node.link_on(network_name) if reference_node else None
    ip_version = 4 if network.ipv4 else 6
    vlan = link.vlan if link else network.vlan
    return UnknownServer(
        kind=kind,
        roles=(Role.CONTROL,) if kind is Kind.CONTROL else (Role.HYPERVISOR,),
        release=release,
        volumes=reference_node.groups[0].volumes if reference_node else _DEFAULT_VOLUMES,
        rule=install_disk_selector(reference_node)
        if reference_node and reference_node.disk and reference_node.disk.rule
        else None,
        vlan=vlan if vlans else None,
        mtu=network.mtu,
        subnet=network.ipv4.subnet if network.ipv4 else None,
        routes=tuple(
            route for route in network_routes(site, network_name) if route.to.version == ip_version
        ),
    )


def _dialog_network(site: Site) -> DialogNetwork:
    """Describe the service network for the installer dialog that asks a server's address."""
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
    """Return the name and the settings of the service network; raise B2ctError without one."""
    if site.service_network is None:
        raise B2ctError("the site has no service network", "give one network `purpose: service`")
    return site.service_network, site.networks[site.service_network]


def installed_json(site: Site, server: ResolvedNode | UnknownServer) -> TargetFile:
    """Return ``/etc/b2ct/installed.json``, which records how a server was installed.

    The installer script fills in the kickstart's hash and the time. The file has one key per line,
    so that a shell script can do that without parsing JSON.
    """
    values: dict[str, object] = {
        "site": site.site.name,
        "node": server.name,
        "kind": server.kind.value,
        "roles": [role.value for role in server.roles],
        "release": server.release.id.value,
        "b2ct_version": __version__,
        "kickstart_sha256": "@{kickstart_sha256}",
        "installed_at": None,
        "scrubbed": False,
    }
    body = [f"  {json.dumps(key)}: {json.dumps(value)}" for key, value in values.items()]
    lines = ("{", *(f"{line}," for line in body[:-1]), body[-1], "}")
    return TargetFile("/etc/b2ct/installed.json", "0644", lines)
