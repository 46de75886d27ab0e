"""The site file of a lab: the site's own, without anything that would act on real servers.

Guests reach the network of their host. With the site's own fence devices, they would switch real
servers off; with its iSCSI portals and datastores, they would write to real disks.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Final

import yaml

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.lab.networks import lab_networks
from b2ct.lab.outside import is_on_link, remove_outside_servers
from b2ct.lab.plan import guest_macs
from b2ct.load import LoadedSite, check_text
from b2ct.load.document import parse
from b2ct.load.site import parse_site, read_bytes
from b2ct.load.text import decode
from b2ct.model import SBD_AGENT, ResolvedNode, Site
from b2ct.model.nodes.kernel import ResolvedKernel

#: The fence agent for the lab's power switch.
FENCE_AGENT: Final = "fence_b2ctlab"
#: Sections that are never left out, even if only some nodes are rehearsed.
_REQUIRED_SECTIONS: Final = frozenset(
    {"plugin", "site", "networks", "install", "opennebula", "hardware", "nodes"}
)


@dataclass(frozen=True)
class LabSite:
    """The text of a lab's site file.

    ``left_out`` are the sections removed because they need other nodes. ``cut_off`` are the
    settings changed because they named servers outside the lab.
    """

    text: str
    left_out: tuple[str, ...] = ()
    cut_off: tuple[str, ...] = ()


def lab_site(loaded: LoadedSite, guests: Collection[str], *, rehearsal: bool) -> LabSite:
    """Return site.yml adapted to a lab in which the nodes ``guests`` run as VMs.

    The lab's power switch replaces the fence devices, and servers outside the lab are removed. For
    a ``rehearsal``, the other nodes and the sections that need them are removed too.

    :raises B2ctError: the guests would reach real disks, or cannot do without the other nodes.
    """
    site = loaded.site
    file = str(loaded.path)
    text = decode(read_bytes(loaded.path), file)
    overrides = {
        name: _node_overrides(site, node, rehearsal=rehearsal)
        for name, node in site.resolved.items()
    }
    left_out: tuple[str, ...] = ()
    data = parse_site(text, file).data
    cut_off_paths = remove_outside_servers(site, data, guests)
    networks = lab_networks(site)
    # The lab's site file is in another folder, so the CA certificates must be inlined.
    if cut_off_paths or networks or any(overrides.values()) or site.site.trust:
        for name, network in networks.items():
            data["networks"][name] = network.model_dump(mode="json", exclude_defaults=True)
        data["nodes"] = {name: node | overrides[name] for name, node in data["nodes"].items()}
        for hardware in data.get("hardware", {}).values():
            hardware.pop("serial_console", None)
        site, left_out = _remove_nodes(
            loaded, data, site.nodes.keys() - guests if rehearsal else ()
        )
        text = _dump(data)
    refuse_real_disks(site, guests)
    return LabSite(text, left_out, cut_off_paths)


def _node_overrides(site: Site, node: ResolvedNode, *, rehearsal: bool) -> dict[str, Any]:
    """Return the site.yml settings in which a lab VM differs from the real node.

    It has no PCI passthrough, and the lab's agent replaces every fence device but SBD, so that no
    real server is powered off. In a ``rehearsal``, the VM was installed from the site's USB key.
    """
    # A rehearsal's installer has written the network files with these MAC addresses.
    overrides: dict[str, Any] = {"macs": guest_macs(site, node)} if rehearsal else {}
    if node.kernel != ResolvedKernel():
        # Only the guests of a rehearsal have a boot loader.
        arguments = list(guest_kernel_arguments(node)) if rehearsal else []
        overrides |= {"kernel_arguments": arguments, "passthrough": [], "serial_console": None}
    if any(device.agent != FENCE_AGENT for device in node.fence_from_outside):
        agents = (SBD_AGENT if device.agent == SBD_AGENT else FENCE_AGENT for device in node.fence)
        overrides["fence"] = [{"agent": agent} for agent in dict.fromkeys(agents)]
    return overrides


def guest_kernel_arguments(node: ResolvedNode) -> tuple[str, ...]:
    """Return a node's own kernel arguments, except huge pages, which would fill a guest's RAM."""
    return tuple(argument for argument in node.kernel.own_arguments if "hugepage" not in argument)


def _remove_nodes(
    loaded: LoadedSite, data: dict[str, Any], removed_nodes: Collection[str]
) -> tuple[Site, tuple[str, ...]]:
    """Remove nodes from the data, then the sections that ``b2ct check`` refuses without them.

    Return the resulting site, and the names of the removed sections.
    """
    for name in removed_nodes:
        del data["nodes"][name]
        if name in loaded.site.opennebula.hosts:
            del data["opennebula"]["hosts"][name]
    sections = tuple(data)
    while True:
        text = _dump(data)
        try:
            return check_text(text, loaded.path), tuple(
                section_name for section_name in sections if section_name not in data
            )
        except ProblemsError as error:
            refused_sections = _sections_with_problems(text, error.problems) - _REQUIRED_SECTIONS
            if not refused_sections:
                heading = (
                    "the other nodes cannot be deployed without"
                    f" {', '.join(sorted(removed_nodes))}:"
                )
                raise B2ctError(
                    "\n  ".join([heading, *(problem.message for problem in error.problems)]),
                    "rehearse more nodes, or only their installation: --until install",
                ) from None
            for section in refused_sections:
                del data[section]


def _sections_with_problems(text: str, problems: Collection[Problem]) -> set[str]:
    """Return the top-level sections of a YAML text that contain the problems' lines."""
    document = parse(text, "")
    section_by_line = {document.line((section,)): section for section in document.data}
    sections = set()
    for problem in problems:
        section_line = max(line for line in section_by_line if line <= problem.line)
        sections.add(section_by_line[section_line])
    return sections


def _dump(data: dict[str, Any]) -> str:
    return yaml.safe_dump(data, sort_keys=False, allow_unicode=True)


def refuse_real_disks(site: Site, guests: Collection[str]) -> None:
    """Raise an error if a guest would log in to an iSCSI portal outside the lab."""
    portals = site.san.iscsi.portals if site.san and site.san.iscsi else ()
    for name in site.cluster_nodes:
        for portal in portals:
            if name in guests and not is_on_link(site.resolved[name], portal):
                raise B2ctError(
                    f"the virtual {name} could write to the real disks of the iSCSI portal"
                    f" {portal}, which is not an address in its own networks",
                    "use a copy of the site with 'transport: fc' under san, and describe its disks"
                    " under luns in lab.yml",
                )
