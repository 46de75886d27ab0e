"""A site that fences with SBD."""

from __future__ import annotations

from tests.support.sites.san_cluster import CLUSTER, FENCE_AGENT
from tests.support.sites.san_cluster import VALID_SAN_SITE as GOOD_SAN

SBD = """\
  sbd:
    disks:
      sbd1: {wwid: "3600508b400105e2100009000004b0000"}
"""
#: The SAN site with two fencing levels: first the BMC, then SBD if the BMC is unreachable.
VALID_SBD_SITE = GOOD_SAN.replace(CLUSTER, CLUSTER + SBD).replace(
    f"    fence: [{{{FENCE_AGENT}}}]\n",
    f"    fence:\n      - {{{FENCE_AGENT}}}\n      - {{agent: fence_sbd}}\n",
)
