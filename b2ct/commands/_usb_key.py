"""Choose, confirm and write a USB key, for `b2ct usb create` and `b2ct usb write`."""

from __future__ import annotations

import os
import shutil
import site
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import click

from b2ct.commands._options import print_json
from b2ct.errors import B2ctError
from b2ct.media.manifest import manifest_path, stored_manifest
from b2ct.text.console import ProgressPrinter, human_size, human_time, say
from iso_builder.devices import BlockDevice, Host, list_devices
from iso_builder.errors import MediaError
from iso_builder.writer import WriteResult, choose_target, describe, refusals, write_image

#: -B keeps root's files out of the admin's Python; -P keeps the working directory off root's path.
_B2CT_ARGV = (sys.executable, "-B", "-P", "-c", "from b2ct.cli import main; main()")


@dataclass(frozen=True)
class WriteOptions:
    """The workstation with the USB key, and the options of ``b2ct usb write``."""

    host: Host
    consent: str | None
    max_size_gb: int
    dry_run: bool = False
    as_json: bool = False

    @property
    def size_limit(self) -> int:
        """The size of the largest acceptable device, in bytes."""
        return self.max_size_gb * 10**9


def prepare_usb_key(device: Path | None, options: WriteOptions, *, image_command: str) -> Path:
    """Make sure, before a long build, that a USB key can be written; return its stable name.

    Without ``device``, that is the only one plugged in. ``image_command`` builds only the image.
    """
    try:
        device = device or _only_usb_key(options.host)
        usb_key = choose_target(device, 0, size_limit=options.size_limit, host=options.host)
        _check_consent(usb_key, options.consent)
        say(f"USB key: {describe(usb_key)}")
        if _needs_sudo(device):
            _authorise_sudo(device)
    except (B2ctError, MediaError) as error:
        hint = f"{error.hint}; to build only the image: {image_command}"
        raise B2ctError(error.message, hint) from error
    return device


def write_usb_key(image: Path, device: Path, options: WriteOptions) -> None:
    """Check and confirm a USB key, write an image to it, and report; use sudo if necessary."""
    if _needs_sudo(device):
        _write_with_sudo(image, device, options)
        return
    manifest = stored_manifest(image)
    with ProgressPrinter(as_json=options.as_json) as progress:
        result = write_image(
            image,
            device,
            confirm=lambda usb_key: _confirm_usb_key(usb_key, options.consent),
            expected=manifest.image if manifest else None,
            progress=progress,
            dry_run=options.dry_run,
            size_limit=options.size_limit,
            host=options.host,
        )
    if options.as_json:
        print_json(_result_as_json(result) | {"image_checked": manifest is not None})
        return
    if options.dry_run:
        click.echo(f"dry run: {image} would be written to {describe(result.device)}")
    else:
        _print_write_result(image, result)
    if manifest is None:
        say(
            f"note: {manifest_path(image)} does not exist, so the image's size and SHA256 were not"
            " checked: a damaged image is copied as it is"
        )


def _only_usb_key(host: Host) -> Path:
    """Return the name of the one plugged-in USB key.

    Refused USB keys count too: the intended one may be the one that the desktop has mounted.
    """
    usb_keys = [
        device
        for device in list_devices(host)
        if device.bus == "usb" and device.removable and device.size
    ]
    if not usb_keys:
        raise B2ctError("no USB key is plugged in", "plug one in, or see b2ct usb list --all")
    names = [usb_key.stable_name or usb_key.path for usb_key in usb_keys]
    if len(usb_keys) > 1:
        lines = (f"\n  {name}: {describe(key)}" for name, key in zip(names, usb_keys, strict=True))
        raise B2ctError(
            f"{len(usb_keys)} USB keys are plugged in:{''.join(lines)}",
            "add the name of the one to erase to the command, or unplug the others",
        )
    return names[0]


def _needs_sudo(device: Path) -> bool:
    return os.geteuid() != 0 and device.exists() and not os.access(device, os.R_OK | os.W_OK)


def _sudo(device: Path) -> str:
    """Return the path of sudo, which is needed to write to ``device``."""
    sudo = shutil.which("sudo")
    if sudo is None:
        raise B2ctError(
            f"you may not write to {device}, and sudo is not installed",
            "run b2ct usb write as root, or as a member of the group that owns the device",
        )
    return sudo


def _authorise_sudo(device: Path) -> None:
    """Let sudo ask for its password now, and raise if it refuses."""
    sudo = _sudo(device)
    say("Writing it needs root, so b2ct uses sudo for that step. The build runs as you.")
    if subprocess.run([sudo, "true"], check=False).returncode:
        raise B2ctError(
            f"you may not write to {device}, and sudo has refused",
            "ask an administrator to run b2ct usb write",
        )


def _write_with_sudo(image: Path, device: Path, options: WriteOptions) -> None:
    """Run ``b2ct usb write`` as root, which repeats every check and asks for the confirmation."""
    choose_target(device, 0, size_limit=options.size_limit, host=options.host)
    # Without PYTHONUSERBASE, root would not find a b2ct from `pip install --user`.
    argv = [_sudo(device), "env", f"PYTHONUSERBASE={site.getuserbase()}", *_B2CT_ARGV]
    argv += ["usb", "write", "--no-next-step", f"--max-size={options.max_size_gb}"]
    if options.consent is not None:
        argv.append(f"--consent={options.consent}")
    if options.dry_run:
        argv.append("--dry-run")
    if options.as_json:
        argv.append("--json")
    else:
        say(f"Running b2ct usb write with sudo, because you may not write to {device}.")
    if subprocess.run([*argv, "--", str(image), str(device)], check=False).returncode:
        raise B2ctError(f"{image} is not on the USB key", "see the message above")


def _check_consent(usb_key: BlockDevice, consent: str | None) -> None:
    """Raise if ``--consent`` names another USB key, or is missing and cannot be asked for."""
    if consent is not None and consent.split() != usb_key.phrase.split():
        raise B2ctError(
            f"--consent says {consent!r}, but the USB key is {usb_key.phrase!r}",
            "look at b2ct usb list: is it the right USB key?",
        )
    if consent is None and not sys.stdin.isatty():
        raise B2ctError(
            "the USB key must be confirmed, but b2ct does not run in a terminal",
            f"add --consent with its model and serial number, as b2ct usb list shows them"
            f" ({describe(usb_key)})",
        )


def _confirm_usb_key(usb_key: BlockDevice, consent: str | None) -> bool:
    """Return whether the admin confirms the USB key by its model and serial number.

    ``usb_key.phrase`` is the text to type. ``consent`` is the value of ``--consent``, where a
    mismatch is an error. Without it, the admin is shown what will be erased, and is prompted.
    """
    _check_consent(usb_key, consent)
    if consent is not None:
        return True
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


def device_as_json(device: BlockDevice) -> dict[str, object]:
    """Return a disk as ``--json`` reports it."""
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
        "device": device_as_json(result.device),
        "written": result.written,
        "write_s": round(result.write_s, 3),
        "verify_s": round(result.verify_s, 3),
        "verified": result.written > 0,
    }
