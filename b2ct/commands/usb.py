"""`b2ct usb`: build and inspect USB installer images, and write them to USB keys."""

from __future__ import annotations

import shlex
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
    release_option,
    site_as_argument,
)
from b2ct.commands._options import (
    consent_option,
    dry_run_option,
    json_option,
    optional_site_argument,
    print_json,
    vault_options,
)
from b2ct.commands._own_kickstart import build_kickstart_medium, kickstart_options, require_site
from b2ct.commands._site_path import SitePath
from b2ct.commands._usb_key import WriteOptions, device_as_json, prepare_usb_key, write_usb_key
from b2ct.errors import B2ctError
from b2ct.load import SITE_FILE, VaultOptions, load_install_secrets, load_site_to_install
from b2ct.media.manifest import stored_manifest
from b2ct.media.request import KickstartRequest, MediumRequest
from b2ct.model import Family, ReleaseId, Site
from b2ct.model.types import parse_size
from b2ct.text.console import ProgressPrinter, human_count, human_size, say
from iso_builder.devices import Host, list_devices
from iso_builder.errors import MediaError
from iso_builder.keyinspect import KeyReport, inspect_key
from iso_builder.writer import SIZE_LIMIT, describe, refusals

_FILE = click.Path(path_type=Path)
_INSTALL_STATE_TEXTS = {
    "installed": "installed at {time}",
    "failed": "the installation failed at {time}",
    "started": "the installation began at {time} and did not end; boot this USB key again",
    "unreadable": "the record of its installation is damaged",
}

_source_option = click.option(
    "--from",
    "source",
    type=click.Choice(["image", "mirror"]),
    help="Install from a system image on the USB key, or from a package mirror. Default: image"
    " for Debian, mirror for Enterprise Linux.",
)
_size_option = click.option(
    "--size",
    type=parse_size,
    metavar="SIZE",
    help="Size of the image. Default: as small as possible.",
)
_consent_option = consent_option(
    "Model and serial number of the USB key, to skip the prompt in scripts.", "'MODEL SERIAL'"
)
_max_size_option = click.option(
    "--max-size",
    type=click.IntRange(min=1),
    default=SIZE_LIMIT // 10**9,
    show_default=True,
    metavar="GB",
    help="Refuse larger devices, which are rarely USB keys.",
)


@click.group()
def command() -> None:
    """Build installer images, and write them to USB keys.

    \b
    Example:
      b2ct usb create torino
      b2ct usb list
      b2ct usb write torino.img /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
    """


@command.command("create")
@optional_site_argument
@click.argument("device", type=_FILE, required=False, shell_complete=_complete.usb_keys)
@release_option
@kickstart_options
@base_option
@_source_option
@medium_output_option(".img")
@_size_option
@_consent_option
@_max_size_option
@vault_options
@click.pass_context
def create_command(
    ctx: click.Context,
    site: Path | None,
    device: Path | None,
    *,
    release: ReleaseId | None,
    kickstart: Path | None,
    unattended: bool,
    base: str | None,
    source: str | None,
    output: Path | None,
    size: int | None,
    consent: str | None,
    max_size: int,
    vault: VaultOptions,
) -> None:
    """Create the installer USB key for all nodes of a site, or for your own kickstart.

    This runs b2ct usb image and b2ct usb write, and checks the USB key before the build. DEVICE is
    needed only if several USB keys are plugged in. Run it as yourself: only the writing uses sudo.

    \b
    Example:
      b2ct usb create torino
      b2ct usb create torino /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
      b2ct usb create --kickstart own.ks --base almalinux-9
    """
    options = WriteOptions(_device_host(ctx), consent, max_size)
    request = MediumRequest(release=release)
    if kickstart:
        _refuse_system_image(source)
        if device is None and site and (site.is_relative_to("/dev") or site.is_block_device()):
            site, device = None, site
        site_as_typed = None
        image_command = f"b2ct usb image --kickstart {shlex.quote(str(kickstart))}"
        device = prepare_usb_key(device, options, image_command=image_command)
        kickstart_request = KickstartRequest(kickstart, "usb", base, release, unattended, size)
        image = build_kickstart_medium(kickstart_request, site, request, output)
    else:
        site = require_site(site, unattended=unattended)
        model = load_site_to_install(site)
        site_as_typed = site_as_argument(site)
        device = prepare_usb_key(device, options, image_command=f"b2ct usb image {site_as_typed}")
        image = _build_image(
            site, model, request, base=base, source=source, output=output, size=size, vault=vault
        )
    try:
        write_usb_key(image, device, options)
    except (B2ctError, MediaError):
        say(f"note: the image is kept; to write it later: {_write_command(image, device)}")
        raise
    print_boot_step("this USB key", site_as_typed)


@command.command("image")
@optional_site_argument
@media_options("USB image")
@kickstart_options
@base_option
@_source_option
@medium_output_option(".img")
@_size_option
@vault_options
def image_command(
    site: Path | None,
    *,
    request: MediumRequest,
    kickstart: Path | None,
    unattended: bool,
    base: str | None,
    source: str | None,
    output: Path | None,
    size: int | None,
    vault: VaultOptions,
    as_json: bool,
) -> None:
    """Build a USB installer image for all nodes, only for NODEs, or for your own kickstart.

    b2ct usb write copies the image to a USB key.

    The image has one FAT32 partition with the site's label, and boots with BIOS and UEFI. Unless it
    is for a single NODE, the kickstart identifies each server by MAC address or serial number.
    The boot menu also lists each node, and the installer prompts for the settings of servers that
    are not in site.yml. A manifest next to the image lists its base ISO, its nodes and its SHA256.

    A Debian USB key carries a system image, which installs a server in minutes without a network.
    The system image is built first if the site has none. One USB key covers all Debian releases in
    the site; any other release needs its own. For Enterprise Linux, --from image uses an image from
    b2ct image capture.

    \b
    Example:
      b2ct usb image torino
      b2ct usb image torino --from mirror
      b2ct usb image torino hv1 --base ~/AlmaLinux-9.6-x86_64-boot.iso -o hv1.img
      b2ct usb image --kickstart own.ks --base almalinux-9
    """
    if kickstart:
        _refuse_system_image(source)
        kickstart_request = KickstartRequest(
            kickstart, "usb", base, request.release, unattended, size
        )
        image = build_kickstart_medium(kickstart_request, site, request, output, as_json=as_json)
        last_step = ""
    else:
        site = require_site(site, unattended=unattended)
        image = _build_image(
            site,
            load_site_to_install(site),
            request,
            base=base,
            source=source,
            output=output,
            size=size,
            vault=vault,
            as_json=as_json,
        )
        last_step = f", and run b2ct up {site_as_argument(site)}"
    if not as_json:
        click.echo(f"next: b2ct usb list; {_write_command(image, '/dev/disk/by-id/usb-…')}")
        click.echo(f"then: boot each server from it{last_step}")


def _refuse_system_image(source: str | None) -> None:
    if source == "image":
        raise B2ctError("your own kickstart chooses what it installs", "leave out --from image")


def _build_image(
    site: Path,
    model: Site,
    request: MediumRequest,
    *,
    base: str | None,
    source: str | None,
    output: Path | None,
    size: int | None,
    vault: VaultOptions,
    as_json: bool = False,
) -> Path:
    """Build a site's USB image, describe it, and return its path."""
    from b2ct.media.base import site_base
    from b2ct.media.image_key import choose_images, fetch_signing_keys, installed_families
    from b2ct.media.make import make_usb_from_image, make_usb_image

    uses_debian_image = Family.DEBIAN in installed_families(model, request) and (
        source == "image" or (source is None and base is None)
    )
    if uses_debian_image and base:
        raise B2ctError(
            "--base gives an ISO that installs from a mirror, not from a system image",
            "leave out --base or --from image",
        )
    output = output or default_output(model.site.name, request, ".img")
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
            new_medium = make_usb_image(
                model,
                secrets,
                request,
                site_base(model, request, base, kind="usb", progress=progress),
                output,
                image=captured_image,
                size=size,
                progress=progress,
            )
    print_new_medium(new_medium, as_json=as_json)
    for reason in missing_key_notes:
        say(f"note: {reason}")
    return output


def _write_command(image: Path, device: Path | str) -> str:
    return f"b2ct usb write {shlex.quote(str(image))} {device}"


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
        print_json([device_as_json(device) for device in devices])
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
@_consent_option
@_max_size_option
@click.option("--no-next-step", is_flag=True, hidden=True, help="For b2ct's own call through sudo.")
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
    no_next_step: bool,
    as_json: bool,
) -> None:
    """Write an image to a USB key, and verify it.

    IMAGE is a USB installer image or an ISO. DEVICE is the USB key's name in /dev/disk/by-id, as
    shown by b2ct usb list. The USB key is erased, so you must confirm by typing its model and
    serial number. Devices that are mounted, in use, not removable or not on USB are refused. If
    several USB keys have the same serial number, use the port's name in /dev/disk/by-path.

    An image whose size or SHA256 differs from IMAGE.manifest.json is refused. If you may not write
    to DEVICE, b2ct uses sudo.

    \b
    Example:
      b2ct usb write torino.img /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0
      b2ct usb write torino.img /dev/disk/by-id/usb-… --dry-run
      b2ct usb write torino.img /dev/disk/by-id/usb-… --consent "Ultra 4C53"
    """
    write_usb_key(
        image, device, WriteOptions(_device_host(ctx), consent, max_size, dry_run, as_json)
    )
    if dry_run or as_json or no_next_step:
        return
    manifest = stored_manifest(image)
    if manifest is None or not manifest.site:
        print_boot_step("this USB key", None)
        return
    is_oemdrv = manifest.kind.startswith("oemdrv")
    medium_name = (
        "the distribution's ISO, with this USB key plugged in" if is_oemdrv else "this USB key"
    )
    is_site_here = (SitePath().convert(manifest.site, None, None) / SITE_FILE).exists()
    print_boot_step(medium_name, shlex.quote(manifest.site) if is_site_here else "SITE")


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
