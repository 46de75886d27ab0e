"""The site file of a lab: that of the site, without what would act on real machines.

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
from b2ct.lab.outside import cut_off, is_on_link
from b2ct.lab.plan import guest_macs
from b2ct.load import LoadedSite, check_text
from b2ct.load.document import parse
from b2ct.load.site import parse_site, read_bytes
from b2ct.load.text import decode
from b2ct.model import SBD_AGENT, ResolvedNode, Site
from b2ct.model.nodes.kernel import Kernel

#: The fence agent for the lab's power switch.
AGENT: Final = "fence_b2ctlab"
#: Sections that a part of a site cannot do without.
_NEEDED: Final = frozenset(
    {"plugin", "site", "networks", "install", "opennebula", "hardware", "nodes"}
)


@dataclass(frozen=True)
class LabSite:
    """The text of a lab's site file.

    ``left_out`` are the sections that need other nodes, and ``cut_off`` the places that named
    servers outside the lab.
    """

    text: str
    left_out: tuple[str, ...] = ()
    cut_off: tuple[str, ...] = ()


def lab_site(loaded: LoadedSite, guests: Collection[str], *, rehearsal: bool) -> LabSite:
    """Return the site file for some guests, with the lab's power switch as their fence device.

    :param rehearsal: also leave out the other nodes, and the sections that need them.
    :raises B2ctError: the guests would reach real disks, or cannot do without the other nodes.
    """
    site = loaded.site
    file = str(loaded.path)
    text = decode(read_bytes(loaded.path), file)
    changes = {
        name: _hardware(site, node, rehearsal=rehearsal) for name, node in site.resolved.items()
    }
    left_out: tuple[str, ...] = ()
    data = parse_site(text, file).data
    outside = cut_off(site, data, guests)
    networks = lab_networks(site)
    # The lab's file is in another folder, so it needs the text of the authorities.
    if outside or networks or any(changes.values()) or site.site.trust:
        for name, network in networks.items():
            data["networks"][name] = network.model_dump(mode="json", exclude_defaults=True)
        data["nodes"] = {name: node | changes[name] for name, node in data["nodes"].items()}
        for hardware in data.get("hardware", {}).values():
            hardware.pop("serial_console", None)
        site, left_out = _leave_out(loaded, data, site.nodes.keys() - guests if rehearsal else ())
        text = _dump(data)
    refuse_real_disks(site, guests)
    return LabSite(text, left_out, outside)


def _hardware(site: Site, node: ResolvedNode, *, rehearsal: bool) -> dict[str, Any]:
    """Return the keys in which a guest differs from its node."""
    # The install key of a rehearsal has written the network's files with these addresses.
    keys: dict[str, Any] = {"macs": guest_macs(site, node)} if rehearsal else {}
    if node.kernel != Kernel():
        # Only the guests of a rehearsal have a boot loader.
        arguments = list(guest_arguments(node)) if rehearsal else []
        keys |= {"kernel_arguments": arguments, "passthrough": [], "serial_console": None}
    if any(device.agent != AGENT for device in node.fence_from_outside):
        agents = (SBD_AGENT if device.agent == SBD_AGENT else AGENT for device in node.fence)
        keys["fence"] = [{"agent": agent} for agent in dict.fromkeys(agents)]
    return keys


def guest_arguments(node: ResolvedNode) -> tuple[str, ...]:
    """Return a node's own kernel arguments, without huge pages: they would fill a guest."""
    return tuple(one for one in node.kernel.own_arguments if "hugepage" not in one)


def _leave_out(
    loaded: LoadedSite, data: dict[str, Any], others: Collection[str]
) -> tuple[Site, tuple[str, ...]]:
    """Remove nodes from the data, then the sections that ``b2ct check`` refuses without them."""
    for name in others:
        del data["nodes"][name]
        if name in loaded.site.opennebula.hosts:
            del data["opennebula"]["hosts"][name]
    sections = tuple(data)
    while True:
        text = _dump(data)
        try:
            return check_text(text, loaded.path), tuple(one for one in sections if one not in data)
        except ProblemsError as error:
            refused = _sections(text, error.problems) - _NEEDED
            if not refused:
                what = f"the other nodes cannot be deployed without {', '.join(sorted(others))}:"
                raise B2ctError(
                    "\n  ".join([what, *(problem.message for problem in error.problems)]),
                    "rehearse more nodes, or only their installation: --until install",
                ) from None
            for section in refused:
                del data[section]


def _sections(text: str, problems: Collection[Problem]) -> set[str]:
    """Return the sections in whose lines the problems are."""
    document = parse(text, "")
    begins = {document.line((section,)): section for section in document.data}
    return {begins[max(line for line in begins if line <= one.line)] for one in problems}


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
