"""`b2ct usb`: build and inspect USB installer images, and write them to USB keys."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import click

from b2ct.commands import _complete
from b2ct.commands._media import base_option, media_options, print_new_medium
from b2ct.commands._options import (
    consent_option,
    dry_run_option,
    json_option,
    print_json,
    site_argument,
    vault_options,
)
from b2ct.commands._output_path import OutputPath
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_install_secrets, load_site
from b2ct.media.manifest import expected_image, manifest_path
from b2ct.media.request import MediumRequest
from b2ct.model import Family
from b2ct.model.types import parse_size
from b2ct.text.console import ProgressPrinter, human_count, human_size, human_time, say
from iso_builder.devices import BlockDevice, Host, list_devices
from iso_builder.errors import MediaError
from iso_builder.keyinspect import KeyReport, inspect_key
from iso_builder.writer import SIZE_LIMIT, WriteResult, describe, refusals, write_image

_FILE = click.Path(path_type=Path)
_INSTALL_STATE_TEXTS = {
    "installed": "installed at {time}",
    "failed": "the installation failed at {time}",
    "started": "the installation began at {time} and did not end; boot this USB key again",
    "unreadable": "the record of its installation is damaged",
}


@click.group()
def command() -> None:
    """Build installer images, and write them to USB keys.

    \b
    Example:
      b2ct usb image torino --all -o torino.img
      b2ct usb list
      b2ct usb write torino.img /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
    """


@command.command("image")
@site_argument
@media_options("USB image")
@base_option
@click.option(
    "--from",
    "source",
    type=click.Choice(["image", "mirror"]),
    help="Install from a system image on the USB key, or from a package mirror. Default: image"
    " for Debian, mirror for Enterprise Linux.",
)
@click.option("-o", "--output", type=OutputPath(), required=True, help="The image to write.")
@click.option(
    "--size",
    type=parse_size,
    metavar="SIZE",
    help="Size of the image. Default: as small as possible.",
)
@vault_options
def image_command(
    site: Path,
    *,
    request: MediumRequest,
    base: str | None,
    source: str | None,
    output: Path,
    size: int | None,
    vault: VaultOptions,
    as_json: bool,
) -> None:
    """Build a USB installer image for NODEs, or for all nodes with --all.

    b2ct usb write copies the image to a USB key.

    The image has one FAT32 partition with the site's label, and boots with BIOS and UEFI. With
    --all or several nodes, the kickstart identifies each server by MAC address or serial number.
    The boot menu also lists each node, and the installer prompts for the settings of servers that
    are not in site.yml. A manifest next to the image lists its base ISO, its nodes and its SHA256.

    A Debian USB key carries a system image, which installs a server in minutes without a network.
    The system image is built first if the site has none. One USB key covers all Debian releases in
    the site; any other release needs its own. For Enterprise Linux, --from image uses an image from
    b2ct image capture.

    \b
    Example:
      b2ct usb image torino --all -o torino.img
      b2ct usb image torino --all --from mirror -o torino.img
      b2ct usb image torino hv1 --base ~/AlmaLinux-9.6-x86_64-boot.iso -o hv1.img
    """
    from b2ct.downloads.resolve import resolve_base
    from b2ct.media.base import choose_base
    from b2ct.media.image_key import choose_images, fetch_signing_keys, installed_families
    from b2ct.media.make import make_usb_from_image, make_usb_image

    model = load_site(site)
    uses_debian_image = Family.DEBIAN in installed_families(model, request) and (
        source == "image" or (source is None and base is None)
    )
    if uses_debian_image and base:
        raise B2ctError(
            "--base gives an ISO that installs from a mirror, not from a system image",
            "leave out --base or --from image",
        )
    secrets = load_install_secrets(site, model, vault)
    with ProgressPrinter(as_json=as_json) as progress:
        if uses_debian_image:
            with ProgressPrinter(as_json=as_json, unit="%") as image_progress:
                images = choose_images(model, request, image_progress)
            keys, missing_key_notes = fetch_signing_keys(model, images)
            new_medium = make_usb_from_image(
                model, secrets, request, images, output, keys=keys, size=size, progress=progress
            )
        else:
            missing_key_notes = ()
            captured_image = None
            if source == "image":
                from b2ct.media.captured import choose_captured

                captured_image = choose_captured(model, request)
            base_medium = resolve_base(base or choose_base(model, request, kind="usb"), progress)
            new_medium = make_usb_image(
                model,
                secrets,
                request,
                base_medium,
                output,
                image=captured_image,
                size=size,
                progress=progress,
            )
    print_new_medium(new_medium, as_json=as_json)
    for reason in missing_key_notes:
        say(f"note: {reason}")
    if not as_json:
        click.echo(f"  next: b2ct usb list; b2ct usb write {output} /dev/disk/by-id/usb-…")


@command.command("inspect")
@click.argument("image", type=_FILE)
@json_option()
def inspect_command(image: Path, *, as_json: bool) -> None:
    """Show how a USB key or its image boots, and check its boot menu.

    For a USB key that has installed Enterprise Linux, also show the result for each node, and the
    cause of each failure.

    \b
    Example:
      b2ct usb inspect torino.img
      b2ct usb inspect /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
    """
    report = inspect_key(image)
    if as_json:
        print_json(asdict(report))
    else:
        click.echo("\n".join(_inspection_lines(report)))
    if report.problems:
        count = human_count(len(report.problems), "problem")
        raise B2ctError(f"{image} has {count}", "build the USB key again")


@command.command("list")
@click.option("--all", "everything", is_flag=True, help="Show every disk, and why b2ct refuses it.")
@json_option()
@click.pass_context
def list_command(ctx: click.Context, *, everything: bool, as_json: bool) -> None:
    """List the USB keys, and whether b2ct can write to them.

    \b
    Example:
      b2ct usb list
      b2ct usb list --all
    """
    devices = [
        device for device in list_devices(_device_host(ctx)) if everything or device.bus == "usb"
    ]
    if as_json:
        print_json([_device_as_json(device) for device in devices])
        return
    if not devices:
        click.echo("no USB key is plugged in")
    for device in devices:
        reasons = refusals(device)
        click.echo(device.stable_name or f"{device.path} (without a stable name)")
        click.echo(f"  {describe(device)}")
        if device.twins:
            click.echo(
                f"  named by its USB port: {', '.join(device.twins)} has the same serial number"
            )
        click.echo("  can be written to" if not reasons else f"  refused: {'; '.join(reasons)}")


@command.command("write")
@click.argument("image", type=_FILE)
@click.argument("device", type=_FILE, shell_complete=_complete.usb_keys)
@dry_run_option("Run all checks, but write nothing.")
@consent_option(
    "Model and serial number of the USB key, to skip the prompt in scripts.",
    "'MODEL SERIAL'",
)
@click.option(
    "--max-size",
    type=click.IntRange(min=1),
    default=SIZE_LIMIT // 10**9,
    show_default=True,
    metavar="GB",
    help="Refuse larger devices, which are rarely USB keys.",
)
@json_option("Print the result as JSON, and progress as JSON lines.")
@click.pass_context
def write_command(
    ctx: click.Context,
    image: Path,
    device: Path,
    *,
    dry_run: bool,
    consent: str | None,
    max_size: int,
    as_json: bool,
) -> None:
    """Write an image to a USB key, and verify it.

    IMAGE is a USB installer image or an ISO. DEVICE is the USB key's name in /dev/disk/by-id, as
    shown by b2ct usb list. The USB key is erased, so you must confirm by typing its model and
    serial number. Devices that are mounted, in use, not removable or not on USB are refused. If
    several USB keys have the same serial number, use the port's name in /dev/disk/by-path.

    An image whose size or SHA256 differs from IMAGE.manifest.json is refused.

    \b
    Example:
      b2ct usb write torino.img /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
      b2ct usb write torino.img /dev/disk/by-id/usb-… --dry-run
      b2ct usb write torino.img /dev/disk/by-id/usb-… --consent "Ultra 4C53"
    """
    expected = expected_image(image)
    with ProgressPrinter(as_json=as_json) as progress:
        result = write_image(
            image,
            device,
            confirm=lambda usb_key: _confirm_usb_key(usb_key, consent),
            expected=expected,
            progress=progress,
            dry_run=dry_run,
            size_limit=max_size * 10**9,
            host=_device_host(ctx),
        )
    if as_json:
        report = _result_as_json(result) | {"image_checked": expected is not None}
        print_json(report)
    elif dry_run:
        click.echo(f"dry run: {image} would be written to {describe(result.device)}")
    else:
        _print_write_result(image, result)
    if expected is None and not as_json:
        say(
            f"note: {manifest_path(image)} does not exist, so the image's size and SHA256 were not"
            " checked: a damaged image is copied as it is"
        )


def _inspection_lines(report: KeyReport) -> Iterator[str]:
    """Yield the text report of ``b2ct usb inspect``, line by line."""
    offset = human_size(report.partition_offset)
    yield f"{report.path}: {human_size(report.size)}"
    yield f"  partition: FAT{report.fat_bits} at {offset}, label {report.label}"
    if report.oemdrv:
        yield "  OEMDRV: Anaconda of EL 7 and later loads /ks.cfg from it by itself"
    yield f"  BIOS: {'boots by syslinux' if report.bios else 'does not boot'}"
    yield f"  UEFI: {'boots ' + ', '.join(report.uefi) if report.uefi else 'does not boot'}"
    for install_file in report.texts:
        manifest_notes = {True: ", as in the manifest", False: ", NOT as in the manifest", None: ""}
        yield (
            f"  {install_file.path}: SHA256"
            f" {install_file.sha256}{manifest_notes[install_file.in_manifest]}"
        )
    # Identical copies of the menu are shown once.
    menus: dict[tuple[tuple[str, str], ...], list[str]] = {}
    for menu in report.menus:
        menus.setdefault(menu.command_lines, []).append(menu.path)
    for command_lines, paths in menus.items():
        yield f"  menu in {', '.join(paths)}:"
        for title, line in command_lines:
            yield f"    {title}"
            yield f"      {line}"
    for result in report.results:
        yield f"  {result.node}: {_INSTALL_STATE_TEXTS[result.state].format(time=result.time)}"
        yield from (f"    {line}" for line in result.message)
        if result.logs:
            yield f"    logs on the USB key: {Path(result.logs[0]).parent}"
    for problem in report.problems:
        yield f"  problem: {problem}"


def _device_host(ctx: click.Context) -> Host:
    """Return the ``Host`` whose block devices are listed and written to.

    That is this workstation, unless the caller, such as a test, put one in the click context.
    """
    return ctx.find_object(Host) or Host()


def _confirm_usb_key(usb_key: BlockDevice, consent: str | None) -> bool:
    """Return whether the admin confirms the USB key by its model and serial number.

    ``usb_key.phrase`` is the text to type. ``consent`` is the value of ``--consent``, where a
    mismatch is an error. Without it, the admin is shown what will be erased, and is prompted.
    """
    if consent is not None:
        if consent.split() != usb_key.phrase.split():
            raise B2ctError(
                f"--consent says {consent!r}, but the USB key is {usb_key.phrase!r}",
                "look at b2ct usb list: is it the right USB key?",
            )
        return True
    if not sys.stdin.isatty():
        raise B2ctError(
            "the USB key must be confirmed, but b2ct does not run in a terminal",
            f"add --consent with its model and serial number, as b2ct usb list shows them"
            f" ({describe(usb_key)})",
        )
    say(f"All data on this USB key will be lost:\n  {describe(usb_key)}")
    if usb_key.partitions:
        say(f"  partitions on it: {', '.join(usb_key.partitions)}")
    if server_count := _count_recorded_servers(usb_key.path):
        say(f"  servers recorded on it: {server_count} (b2ct discover adds them to site.yml)")
    answer = click.prompt(f'Type its model and serial number, "{usb_key.phrase}"', err=True)
    return answer.split() == usb_key.phrase.split()


def _count_recorded_servers(usb_key: Path) -> int:
    """Return how many servers an installer USB key has recorded; 0 for any other USB key."""
    from b2ct.discover.sources import usb_key_records

    try:
        return len(usb_key_records(usb_key))
    except MediaError:
        return 0


def _print_write_result(image: Path, result: WriteResult) -> None:
    """Print where the image was written, and how long writing and verifying it took."""

    def time_and_speed(seconds: float) -> str:
        per_second = human_size(result.written / max(seconds, 0.001))
        return f"{human_time(seconds)} ({per_second}/s)"

    click.echo(f"{image} is on {describe(result.device)}")
    click.echo(
        f"  {human_size(result.written)} written in {time_and_speed(result.write_s)},"
        f" read back and verified in {time_and_speed(result.verify_s)}"
    )
    if not result.partitions_reread:
        click.echo("  unplug it and plug it in again before you use it on this workstation")


def _device_as_json(device: BlockDevice) -> dict[str, object]:
    return {
        "path": str(device.path),
        "name": str(device.stable_name) if device.stable_name else None,
        "by_id": [str(link) for link in device.by_id],
        "vendor": device.vendor,
        "model": device.model,
        "serial": device.serial,
        "size": device.size,
        "bus": device.bus,
        "removable": device.removable,
        "mounts": list(device.mounts),
        "refused": list(refusals(device)),
    }


def _result_as_json(result: WriteResult) -> dict[str, object]:
    return {
        "device": _device_as_json(result.device),
        "written": result.written,
        "write_s": round(result.write_s, 3),
        "verify_s": round(result.verify_s, 3),
        "verified": result.written > 0,
    }
