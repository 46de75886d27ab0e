"""New servers for a site: from the records that install keys write, or from a list."""

from b2ct.discover.bmc import board_addresses, clashes
from b2ct.discover.compare import Finding, compare
from b2ct.discover.lists import ServerList, read_list
from b2ct.discover.plan import Plan, Wishes, plan_nodes
from b2ct.discover.record import ServerRecord
from b2ct.discover.sheet import is_list
from b2ct.discover.sources import read_records
from b2ct.discover.write import edited_site, shared_serials

__all__ = [
    "Finding",
    "Plan",
    "ServerList",
    "ServerRecord",
    "Wishes",
    "board_addresses",
    "clashes",
    "compare",
    "edited_site",
    "is_list",
    "plan_nodes",
    "read_list",
    "read_records",
    "shared_serials",
]
