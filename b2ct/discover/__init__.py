"""Add new servers to a site, from the records on an installer USB key or from a server list."""

from b2ct.discover.bmc import bmc_address_clashes, known_bmc_addresses
from b2ct.discover.choices import Options
from b2ct.discover.compare import Finding, compare
from b2ct.discover.lists import ServerList, read_list
from b2ct.discover.plan import NodePlan, plan_nodes
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.discover.report import describe_columns
from b2ct.discover.sheet import is_server_list
from b2ct.discover.sources import read_records
from b2ct.discover.write import edited_site, shared_serials

__all__ = [
    "Finding",
    "ListedServer",
    "NodePlan",
    "Options",
    "ServerList",
    "ServerRecord",
    "bmc_address_clashes",
    "compare",
    "describe_columns",
    "edited_site",
    "is_server_list",
    "known_bmc_addresses",
    "plan_nodes",
    "read_list",
    "read_records",
    "shared_serials",
]
