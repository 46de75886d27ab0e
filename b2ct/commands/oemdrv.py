"""`b2ct oemdrv`: a second medium with the kickstart, beside the vendor's boot medium."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._media import media_options, report_made
from b2ct.commands._options import site_argument, vault_options
from b2ct.load import VaultOptions, load_secrets, load_site
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, ReleaseId
from b2ct.text.console import ProgressPrinter


@click.command()
@site_argument
@media_options("OEMDRV medium")
@click.option(
    "-o",
    "--output",
    type=click.Path(path_type=Path),
    required=True,
    help="File to write: an ISO if its name ends in .iso, else an image for a USB stick.",
)
@click.option(
    "--worker",
    is_flag=True,
    help="Make the CD that installs the image of virtual workers, in a virtual machine.",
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
    """Make a kickstart medium for the vendor's unmodified ISO.

    The medium is for NODEs, or for all nodes with --all. Boot the server from the vendor's
    unmodified boot ISO, with this second medium plugged in. The installer (EL 7 and later) finds
    the kickstart on it by its label, OEMDRV. Secure Boot and the media check work as usual.

    With --worker, the medium is an ISO for a virtual machine of OpenNebula with an empty disk. The
    installer makes the disk an image for virtual workers, with AlmaLinux 9 or the release after
    --release. b2ct downloads the key of the CVMFS client's packages for it.

    \b
    Example:
      b2ct oemdrv torino --all -o torino-oemdrv.img
      b2ct usb write torino-oemdrv.img /dev/disk/by-id/usb-…
      b2ct oemdrv torino hv1 -o hv1-oemdrv.iso     (for a BMC's virtual CD drive)
      b2ct oemdrv torino --worker --release rocky-9 -o worker.iso
    """
    from b2ct.media.make import make_oemdrv, make_worker_oemdrv

    loaded = load_site(site)
    if worker:
        if request.nodes or request.everything:
            raise click.UsageError("--worker goes with neither NODE nor --all.")
        release = RELEASES[request.release or ReleaseId.ALMALINUX_9]
        report_made(make_worker_oemdrv(loaded, release, output), as_json=as_json)
        return
    with ProgressPrinter(as_json=as_json) as progress:
        made = make_oemdrv(
            loaded,
            load_secrets(site, loaded, vault),
            request,
            output,
            kind="iso" if output.suffix.lower() == ".iso" else "stick",
            progress=progress,
        )
    report_made(made, as_json=as_json)
