"""Boot a guest with the probe initrd (tests/support/media/probe-init.sh) and parse its output."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.boot.qemu import Bus, Drive, Firmware, QemuVm, VmSpec
from tests.support.media.bases import Style, cached_base
from tests.support.media.initrd import kernel_image, probe_initrd

#: Seconds that firmware, menu, kernel and probe may take on a busy host.
LIMIT_S = 300


@dataclass(frozen=True)
class ProbeReport:
    """What the probe found. Devices have their guest names; labels have udev's spelling."""

    firmware: str
    secure_boot: bool
    cmdline: str
    volumes: tuple[tuple[str, str], ...]  #: device, label
    stage2: tuple[tuple[str, str, str, int], ...]  #: label or "-", device, file, bytes
    kickstarts: tuple[tuple[str, str, str], ...]  #: label:path, device, SHA-256
    missing: tuple[str, ...]  #: "KS …" and "STAGE2 …" that were not found
    preseed: str | None  #: SHA-256 of /preseed.cfg
    errors: tuple[str, ...]
    cpu_s: float = 0.0
    wall_s: float = 0.0


def parse_probe_output(console: str) -> ProbeReport:
    """Parse the probe's lines in the console output; raise ValueError if it did not finish.

    The probe is the init script of the test initrd. It prints each finding as ``B2CT-KIND VALUE``,
    and ``B2CT-END`` last.
    """
    lines = [line.partition("B2CT-")[2].strip() for line in console.splitlines() if "B2CT-" in line]
    if "END" not in lines:
        raise ValueError("the guest's probe did not come to its end")
    values_by_kind: dict[str, list[str]] = {}
    for line in lines:
        kind, _, value = line.partition(" ")
        values_by_kind.setdefault(kind, []).append(value)
    missing = tuple(
        f"{kind} {value}"
        for kind in ("KS", "STAGE2")
        for value in values_by_kind.get(kind, [])
        if value.endswith(" MISSING")
    )
    return ProbeReport(
        firmware=values_by_kind["FIRMWARE"][0],
        secure_boot="SECUREBOOT" in values_by_kind,
        cmdline=values_by_kind["CMDLINE"][0],
        volumes=tuple(
            (device, label) for device, label in _split_fields(values_by_kind, "VOLUME", 2)
        ),
        stage2=tuple(
            (label, device, file, int(size))
            for label, device, file, size in _split_fields(values_by_kind, "STAGE2", 4)
        ),
        kickstarts=tuple(
            (location, device, digest)
            for location, device, digest in _split_fields(values_by_kind, "KS", 3)
        ),
        missing=missing,
        preseed=values_by_kind.get("PRESEED", [None])[0],
        errors=tuple(values_by_kind.get("ERROR", [])),
    )


def _split_fields(
    values_by_kind: dict[str, list[str]], kind: str, field_count: int
) -> Iterator[list[str]]:
    """Yield the fields of each probe line of a kind, skipping those that report MISSING."""
    for value in values_by_kind.get(kind, []):
        if value.endswith(" MISSING"):
            continue
        fields = value.split()
        if len(fields) != field_count:
            raise ValueError(f"the guest's line is not whole: {kind} {value!r}")
        yield fields


def boot_and_probe(
    medium: Path,
    folder: Path,
    *,
    firmware: Firmware,
    bus: Bus,
    other_drives: tuple[Drive, ...] = (),
    limit_s: float = LIMIT_S,
    press_enter: bool = False,
) -> ProbeReport:
    """Boot ``medium`` in QEMU, and return what the init script of its test initrd found.

    ``press_enter`` skips the menu's countdown. GRUB calibrates its clock at startup, so on a busy
    host ten seconds can become minutes.
    """
    spec = VmSpec(
        name=f"{medium.stem}-{firmware}-{bus}",
        firmware=firmware,
        drives=(Drive(medium, bus, boot=True), *other_drives),
    )
    with QemuVm(spec, folder) as vm:
        if press_enter:
            vm.wait_for("executed automatically in", limit_s=limit_s)
            vm.qmp("send-key", keys=[{"type": "qcode", "data": "ret"}])
        vm.wait_for(r"^B2CT-END", limit_s=limit_s)
        vm.wait_exit(limit_s=limit_s)
        report = parse_probe_output(vm.console)
    return ProbeReport(**{**vars(report), "cpu_s": vm.cpu_s, "wall_s": vm.wall_s})


def bootable_base(
    style: Style,
    *,
    console: str | None = None,
    timeout_s: int = 60,
    label: str | None = None,
    signed: bool = False,
) -> Path:
    """Return the shared base ISO of ``style`` with a real kernel and the probing initrd.

    Without ``console``, its menus are like the distribution's, so a build must add its own serial
    console.
    """
    return cached_base(
        style,
        kernel=kernel_image(),
        initrd=probe_initrd(),
        console=console,
        timeout_s=timeout_s,
        label=label,
        signed=signed,
    )
