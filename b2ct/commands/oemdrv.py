"""`b2ct oemdrv`: build a kickstart volume to use with the distribution's unmodified boot ISO."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._media import media_options, print_new_medium
from b2ct.commands._options import site_argument, vault_options
from b2ct.commands._output_path import OutputPath
from b2ct.load import VaultOptions, load_install_secrets, load_site_to_install
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, ReleaseId


@click.command()
@site_argument
@media_options("OEMDRV volume")
@click.option(
    "-o",
    "--output",
    type=OutputPath(),
    required=True,
    help="File to write: an ISO if the name ends in .iso, otherwise a USB image.",
)
@click.option(
    "--worker",
    is_flag=True,
    help="Build the ISO that installs a worker image inside a VM.",
)
@vault_options
def command(
    site: Path,
    *,
    request: MediumRequest,
    output: Path,
    worker: bool,
    vault: VaultOptions,
    as_json: bool,
) -> None:
    """Build a kickstart volume for use with the distribution's unmodified ISO.

    The volume covers all nodes, or only NODEs. Attach it, and boot the server from the
    unmodified boot ISO. The installer (EL 7 and later) finds the kickstart by the volume label
    OEMDRV. Secure Boot and the media check work as usual.

    With --worker, the output is an ISO for an OpenNebula VM with an empty disk. The installer turns
    that disk into a worker image, with AlmaLinux 9 or the release given by --release. b2ct
    downloads the signing key of the CVMFS packages for it.

    \b
    Example:
      b2ct oemdrv torino --all -o torino-oemdrv.img
      b2ct usb write torino-oemdrv.img /dev/disk/by-id/usb-…
      b2ct oemdrv torino hv1 -o hv1-oemdrv.iso     (for a BMC's virtual CD drive)
      b2ct oemdrv torino --worker --release rocky-9 -o worker.iso
    """
    from b2ct.media.make import make_oemdrv, make_worker_oemdrv

    loaded = load_site_to_install(site)
    if worker:
        if request.nodes or request.everything:
            raise click.UsageError("--worker goes with neither NODE nor --all.")
        release = RELEASES[request.release or ReleaseId.ALMALINUX_9]
        print_new_medium(make_worker_oemdrv(loaded, release, output), as_json=as_json)
        return
    hashes = load_install_secrets(site, loaded, vault)
    is_iso = output.suffix.lower() == ".iso"
    medium = make_oemdrv(loaded, hashes, request, output, kind="iso" if is_iso else "stick")
    print_new_medium(medium, as_json=as_json)
