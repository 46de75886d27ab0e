"""`b2ct iso`: build install ISOs, inspect them, and compare them with their base."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import click

from b2ct.commands import _complete
from b2ct.commands._media import (
    base_option,
    default_output,
    media_options,
    medium_output_option,
    print_boot_step,
    print_new_medium,
    site_as_argument,
)
from b2ct.commands._options import json_option, optional_site_argument, print_json, vault_options
from b2ct.commands._own_kickstart import build_kickstart_medium, kickstart_options, require_site
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_install_secrets, load_site_to_install
from b2ct.media.request import KickstartRequest, MediumRequest
from b2ct.model import Family
from b2ct.text.console import ProgressPrinter, human_count, human_size
from iso_builder.image import SECTOR
from iso_builder.inspection import IsoReport, inspect_iso
from iso_builder.verification import Change, VerifyReport, verify_against_base

_FILE = click.Path(path_type=Path)
_WAYS_TO_BOOT = "as a CD or as BMC virtual media"


@click.group()
def command() -> None:
    """Build and inspect installer ISOs.

    \b
    Example:
      b2ct iso build torino hv1 -o hv1.iso
      b2ct iso inspect hv1.iso
      b2ct iso verify hv1.iso --base almalinux-9
    """


@command.command("build")
@optional_site_argument
@media_options("ISO")
@kickstart_options
@base_option
@medium_output_option(".iso")
@click.option(
    "--no-media-check",
    is_flag=True,
    help="Enterprise Linux: save time by omitting the implanted MD5 sum and the menu's media"
    " check.",
)
@vault_options
def build_command(
    site: Path | None,
    *,
    request: MediumRequest,
    kickstart: Path | None,
    unattended: bool,
    base: str | None,
    output: Path | None,
    no_media_check: bool,
    vault: VaultOptions,
    as_json: bool,
) -> None:
    """Build an installer ISO for all nodes, only for NODEs, or for your own kickstart.

    The ISO boots with BIOS and UEFI: from a CD, as BMC virtual media (b2ct install), or from a USB
    key (b2ct usb write). A manifest next to it lists its sources, its nodes and its SHA256.

    An Enterprise Linux ISO is based on the distribution's boot ISO, with unchanged boot loaders,
    kernel and signatures. b2ct adds the kickstart, and adds menu entries to every copy of the boot
    configuration. A Debian ISO carries a system image and needs no base ISO. If the nodes use both
    families, the ISO is for Enterprise Linux, unless --release selects Debian.

    \b
    Example:
      b2ct iso build torino
      b2ct iso build torino hv1 --base ~/AlmaLinux-9.6-x86_64-boot.iso -o hv1.iso
      b2ct iso build --kickstart own.ks --base almalinux-9
    """
    from b2ct.media.base import site_base
    from b2ct.media.image_key import choose_images, fetch_signing_keys, installed_families
    from b2ct.media.make import make_iso, make_iso_from_image

    if kickstart:
        kickstart_request = KickstartRequest(
            kickstart, "iso", base, request.release, unattended, media_check=not no_media_check
        )
        output = build_kickstart_medium(kickstart_request, site, request, output, as_json=as_json)
        if not as_json:
            print_boot_step(f"{output}, {_WAYS_TO_BOOT}", None)
        return
    site = require_site(site, unattended=unattended)
    loaded = load_site_to_install(site)
    is_debian = installed_families(loaded, request) == {Family.DEBIAN}
    if is_debian and base:
        raise B2ctError(
            "an ISO for Debian carries a system image, and has no base medium", "leave out --base"
        )
    output = output or default_output(loaded.site.name, request, ".iso")
    secrets = load_install_secrets(site, loaded, vault)
    missing_key_notes: tuple[str, ...] = ()
    with ProgressPrinter(as_json=as_json) as progress:
        if is_debian:
            with ProgressPrinter(as_json=as_json, unit="%") as image_progress:
                images = choose_images(loaded, request, image_progress)
            keys, missing_key_notes = fetch_signing_keys(loaded, images)
            medium = make_iso_from_image(
                loaded, secrets, request, images, output, keys=keys, progress=progress
            )
        else:
            medium = make_iso(
                loaded,
                secrets,
                request,
                site_base(loaded, request, base, kind="iso", progress=progress),
                output,
                media_check=not no_media_check,
                progress=progress,
            )
    print_new_medium(medium, as_json=as_json)
    for reason in missing_key_notes:
        click.echo(f"note: {reason}", err=True)
    if not as_json:
        print_boot_step(f"{output}, {_WAYS_TO_BOOT}", site_as_argument(site))


@command.command("inspect")
@click.argument("iso", type=_FILE)
@click.option("--full", is_flag=True, help="Read the whole ISO and check its implanted MD5.")
@json_option()
def inspect_command(iso: Path, *, full: bool, as_json: bool) -> None:
    """Show how any ISO boots, including one that b2ct did not build.

    ISO is a file, or a USB key that holds an ISO. The report lists boot images, partition tables
    and their checksums, signatures, volume labels, kickstarts, the media check, and the kernel
    command lines in every copy of the boot configuration.

    The exit code is 0 if no problem was found, otherwise 2.

    \b
    Example:
      b2ct iso inspect hv1.iso
      b2ct iso inspect hv1.iso --full --json
    """
    with ProgressPrinter(as_json=as_json) as progress:
        report = inspect_iso(iso, full=full, progress=progress)
    if as_json:
        print_json(asdict(report))
    else:
        click.echo("\n".join(_inspection_lines(report)))
    _fail_on_problems(iso, report.problems, "build it again, or download the base again")


@command.command("verify")
@click.argument("iso", type=_FILE)
@click.option(
    "--base",
    metavar="ID|ISO",
    required=True,
    shell_complete=_complete.installer_media,
    help="Base ISO: an ID from b2ct base list, or a verified file.",
)
@json_option()
def verify_command(iso: Path, *, base: str, as_json: bool) -> None:
    """Compare an ISO with the base ISO that it was built from.

    All files are compared byte by byte. The only differences allowed are added files, the boot
    menus, and structures that record their own position in the ISO.

    The exit code is 0 if nothing else differs, otherwise 2.

    \b
    Example:
      b2ct iso verify hv1.iso --base almalinux-9
    """
    from b2ct.downloads.resolve import resolve_base

    with ProgressPrinter(as_json=as_json) as progress:
        report = verify_against_base(iso, resolve_base(base, progress).path, progress=progress)
    if as_json:
        print_json(asdict(report))
    else:
        click.echo("\n".join(_comparison_lines(report)))
    _fail_on_problems(iso, report.problems, "it was not built from this base, or it is damaged")


def _fail_on_problems(iso: Path, problems: tuple[str, ...], hint: str) -> None:
    if problems:
        raise B2ctError(f"{iso} has {human_count(len(problems), 'problem')}", hint)


def _inspection_lines(report: IsoReport) -> Iterator[str]:
    """Yield the text report of ``b2ct iso inspect``, line by line."""
    layout = f"{report.layout} layout" if report.layout else "not usable as a base ISO"
    release = f", release {report.release}" if report.release else ""
    yield f"{report.path}: {human_size(report.size)}, {layout}{release}, label {report.label!r}"
    if report.layout_reason:
        yield f"  reason: {report.layout_reason}"
    for method in report.boot_methods:
        outcome = "boots" if method.possible else f"does not boot: {method.reason}"
        yield f"  {method.name}: {outcome}"
    yield from _boot_structure_lines(report)
    yield from _boot_loader_lines(report)
    matching_count = sum(reference.fits for reference in report.labels)
    other_labels = sorted({reference.label for reference in report.labels if not reference.fits})
    labels_line = f"  labels: {matching_count} references to {report.label!r}"
    if other_labels:
        labels_line += (
            f", {len(report.labels) - matching_count} to {', '.join(map(repr, other_labels))}"
        )
    yield labels_line
    for reference in report.kickstarts:
        source = (
            f"SHA256 {reference.sha256}"
            if reference.sha256
            else f"on another volume, {reference.label!r}"
        )
        yield f"  kickstart {reference.path}: {source}"
    md5 = f" (MD5 {report.media_check_md5})" if report.media_check_md5 else ""
    yield f"  media check: {report.media_check}{md5}"
    menu_file = ""
    for line in report.command_lines:
        if line.file != menu_file:
            menu_file = line.file
            yield f"  menu {menu_file}:"
        yield f"    {'*' if line.is_default else ' '} {line.title} (line {line.line})"
        yield f"        {line.text}"
    for problem in report.problems:
        yield f"  problem: {problem}"


def _boot_structure_lines(report: IsoReport) -> Iterator[str]:
    """Yield the report lines for the El Torito boot images and the partition tables.

    ``report.second_tree`` is the label of a second ISO 9660 tree in partition 1, as on EL 10.
    """
    for boot_image in report.boot_images:
        info_table = (
            f", boot info table {boot_image.info_table}" if boot_image.platform == "BIOS" else ""
        )
        state = "" if boot_image.bootable else ", not bootable"
        yield (
            f"  El Torito {boot_image.platform}: block {boot_image.block}, {boot_image.sectors}"
            f" sectors, load segment {boot_image.load_segment:#06x}{info_table}{state}"
        )
    if report.mbr:
        boot_code = "with boot code" if report.mbr.has_code else "without boot code"
        partition_list = ", ".join(
            f"{p.number} type {p.kind:#04x} from sector {p.start}, {p.sectors} sectors"
            for p in report.mbr.partitions
        )
        yield f"  MBR {boot_code}: {partition_list or 'no partition'}"
    if report.gpt:
        gpt_state = "; ".join(report.gpt.problems) or "checksums and backup are correct"
        yield f"  GPT: {gpt_state}"
        for partition in report.gpt.partitions:
            yield (
                f"    {partition.number} {partition.name}: from sector "
                f"{partition.extent.offset // SECTOR}, {partition.extent.size // SECTOR} sectors"
            )
    if report.appended_partition:
        yield f"  appended partition: {report.appended_partition.number}"
    if report.second_tree is not None:
        yield f"  tree of partition 1: label {report.second_tree!r}"


def _boot_loader_lines(report: IsoReport) -> Iterator[str]:
    """Yield a report line for each UEFI program in the ISO, with its signers."""
    for entry in report.programs:
        location = "EFI boot image:" if entry.in_fat else ""
        if not entry.program.is_program:
            signature = "not a UEFI program"
        elif entry.program.is_signed:
            signature = (
                f"signed by {', '.join(entry.program.signers) or 'an unreadable certificate'}"
            )
        else:
            signature = "not signed"
        yield f"  {location}{entry.path}: {signature}"


def _comparison_lines(report: VerifyReport) -> Iterator[str]:
    """Yield the text report of ``b2ct iso verify``: how an ISO differs from its base."""
    yield f"{report.iso}: {report.layout} layout, label {report.label!r}"
    yield f"  base: {report.base}, label {report.base_label!r}"
    counts = Counter(change.change for change in report.changes)
    differences = ", ".join(f"{counts[kind]} {kind}" for kind in Change if counts[kind])
    files_line = f"  files: {report.unchanged} as in the base"
    if differences:
        files_line += f", {differences}"
    yield files_line
    for change in report.changes:
        location = "EFI boot image:" if change.in_fat else ""
        yield f"    {location}{change.path}: {change.change}"
    for problem in report.problems:
        yield f"  problem: {problem}"
    if report.is_sound:
        yield "  boot catalogue, MBR and GPT are intact; nothing else changed"
