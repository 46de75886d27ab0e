"""The site model: site.yml's sections as frozen pydantic models, and the resolved nodes.

Each section has one module. A new section needs a module here, and a field in
:class:`b2ct.model.sections.Sections`.
"""

from b2ct.model.clusters.cluster import SBD_AGENT, WATCHDOG_PATHS_S, Sbd
from b2ct.model.clusters.database import DatabaseMode
from b2ct.model.clusters.ha import Ha, HaEngine, HaService
from b2ct.model.clusters.san import Lun, San, SanDriver, SanTransport
from b2ct.model.networks.lvs import Lvs, LvsKind, LvsService
from b2ct.model.networks.network import IPv4, IPv6, Network, Purpose, Range4, Range6
from b2ct.model.nodes.fencing import FenceDevice
from b2ct.model.nodes.general import Admin
from b2ct.model.nodes.install import Question
from b2ct.model.nodes.node import Addresses, Attachment, Hardware, Node
from b2ct.model.nodes.releases import DEBIAN_RELEASES, RELEASES, Family, Release, ReleaseId
from b2ct.model.nodes.storage import (
    Disk,
    DiskRule,
    DiskType,
    Drive,
    Erase,
    FileSystem,
    Volume,
    VolumeGroup,
    VolumePurpose,
)
from b2ct.model.opennebula.software import RESERVED_SETTINGS, OpenNebulaDatabase
from b2ct.model.resolved import Kind, Link, ResolvedNode, as_addresses, merged_hardware
from b2ct.model.services.cache import SquidFlavour
from b2ct.model.services.rocci import Rocci
from b2ct.model.site import Site
from b2ct.model.types import Role, format_size
from b2ct.shared.network.devices import BondMode
from b2ct.shared.rules.fencing import AGENTS_WITHOUT_POWER_OFF, BMC_AGENTS, FENCE_AGENTS

__all__ = [
    "AGENTS_WITHOUT_POWER_OFF",
    "BMC_AGENTS",
    "DEBIAN_RELEASES",
    "FENCE_AGENTS",
    "RELEASES",
    "RESERVED_SETTINGS",
    "SBD_AGENT",
    "WATCHDOG_PATHS_S",
    "Addresses",
    "Admin",
    "Attachment",
    "BondMode",
    "DatabaseMode",
    "Disk",
    "DiskRule",
    "DiskType",
    "Drive",
    "Erase",
    "Family",
    "FenceDevice",
    "FileSystem",
    "Ha",
    "HaEngine",
    "HaService",
    "Hardware",
    "IPv4",
    "IPv6",
    "Kind",
    "Link",
    "Lun",
    "Lvs",
    "LvsKind",
    "LvsService",
    "Network",
    "Node",
    "OpenNebulaDatabase",
    "Purpose",
    "Question",
    "Range4",
    "Range6",
    "Release",
    "ReleaseId",
    "ResolvedNode",
    "Rocci",
    "Role",
    "San",
    "SanDriver",
    "SanTransport",
    "Sbd",
    "Site",
    "SquidFlavour",
    "Volume",
    "VolumeGroup",
    "VolumePurpose",
    "as_addresses",
    "format_size",
    "merged_hardware",
]
