"""The media plan of the tests of USB keys."""

from __future__ import annotations

from iso_builder.plan import BootEntry, MediaPlan

LABEL = "B2CT-TO"
PLAN = MediaPlan(
    LABEL,
    "Torino, all nodes",
    (
        BootEntry("auto", "Install this server", "/ks.cfg", "inst.text"),
        BootEntry("hv1", "Install hv1", "/b2ct/hv1.cfg"),
    ),
    {"/ks.cfg": b"# the site's\n", "/b2ct/hv1.cfg": b"# hv1's\n" * 500},
    timeout_s=7,
)
