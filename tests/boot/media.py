"""The media plan of the boot tests, and what a guest must find on each medium."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from iso_builder.plan import BootEntry, MediaPlan
from tests.boot.probe import ProbeReport
from tests.boot.qemu import Firmware
from tests.support.media.bases import Style

LABEL = "B2CT-TEST"
#: File names as the renderer creates them: long, with dots, and in a folder.
KICKSTARTS = {
    "/b2ct/hv1.example.org.cfg": b"# kickstart of hv1\n" + b"#" * 5000 + b"\n",
    "/b2ct/control-node-2.example.org.cfg": b"# kickstart of control-node-2\n",
}
DEFAULT_KICKSTART = "/b2ct/hv1.example.org.cfg"


def two_node_plan(label: str = LABEL) -> MediaPlan:
    """Return a plan for two nodes whose menu uses the serial console and waits a second."""
    entries = tuple(
        BootEntry(ident=f"node-{number}", title=f"Install node {number}", kickstart=path)
        for number, path in enumerate(KICKSTARTS, start=1)
    )
    return MediaPlan(
        label=label,
        title="Test site",
        entries=entries,
        files=KICKSTARTS,
        timeout_s=1,
        serial="ttyS0,115200n8",
    )


def check_probe_report(
    report: ProbeReport,
    *,
    style: Style,
    firmware: Firmware,
    label: str = LABEL,
    devices: Sequence[str],
) -> None:
    """Assert that the guest found its kickstart and stage 2 by the label on its command line.

    Exactly the given ``devices`` must have that label. Stage 2 of the test ISOs has 2 MiB; the
    probe reports ``-`` for it if the command line names no label.
    """
    assert not report.errors
    assert report.firmware == firmware.partition("-")[0]
    assert report.secure_boot == (firmware == "uefi-secure")
    assert not report.missing
    assert sorted(
        device for device, volume_label in report.volumes if volume_label == label
    ) == sorted(devices)
    kickstart_location = f"{label}:{DEFAULT_KICKSTART}"
    argument = "ks" if style == "el6" else "inst.ks"
    assert f" {argument}=hd:LABEL={kickstart_location} " in report.cmdline
    digest = hashlib.sha256(KICKSTARTS[DEFAULT_KICKSTART]).hexdigest()
    assert sorted(report.kickstarts) == sorted(
        (kickstart_location, device, digest) for device in devices
    )
    assert report.stage2
    assert {size for *_, size in report.stage2} == {2 << 20}
    assert {name for name, *_ in report.stage2} <= {label, "-"}
