"""A site that fences with SBD."""

from __future__ import annotations

from tests.support.sites.san_cluster import AGENT, CLUSTER
from tests.support.sites.san_cluster import GOOD as GOOD_SAN

SBD = """\
  sbd:
    disks:
      sbd1: {wwid: "3600508b400105e2100009000004b0000"}
"""
#: The site with a SAN, where a board is asked first and SBD where that is silent.
GOOD = GOOD_SAN.replace(CLUSTER, CLUSTER + SBD).replace(
    f"    fence: [{{{AGENT}}}]\n",
    f"    fence:\n      - {{{AGENT}}}\n      - {{agent: fence_sbd}}\n",
)
