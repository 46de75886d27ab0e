"""`b2ct workers`: provide worker VMs to an organisation, and check that it can start them."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands import _complete
from b2ct.commands._duration import timeout_option
from b2ct.commands._options import consent_option, json_option, site_argument, vault_options
from b2ct.commands._site import print_report, site_options
from b2ct.load import VaultOptions, read_site
from b2ct.model import Role
from b2ct.remote.fleet import Login
from b2ct.text.console import ProgressPrinter


@click.group()
def command() -> None:
    """Let an organisation such as Belle II run its jobs on worker VMs.

    The workers section of site.yml describes them, and b2ct deploy creates their OpenNebula
    objects.

    \b
    Example:
      b2ct workers handover torino belle > for-belle.txt
      b2ct workers probe torino
      b2ct workers check torino
    """


@command.command()
@click.option("--with-password", is_flag=True, help="Include the user's password.")
@site_options
@click.argument("names", nargs=-1, metavar="[NAME]...", shell_complete=_complete.workers)
def handover(
    site: Path,
    *,
    names: tuple[str, ...],
    with_password: bool,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Print what the organisation's admins need to start workers.

    The output has OpenNebula's endpoint, the site's CA certificate, the user, the template, the
    limits, and the configuration for DIRAC, or for HTCondor and boto3. It omits the password: send
    that separately. Without NAME, it covers all of the site's workers. For a partition that takes
    grid jobs, it has the URL of the compute element and the required token claims instead.

    \b
    Example:
      b2ct workers handover torino belle > for-belle.txt
    """
    from b2ct.opennebula.workers.access import read_access, select_workers
    from b2ct.opennebula.workers.handover import Handover, Handovers

    loaded = read_site(site)
    workers = select_workers(loaded.site, names)
    access = read_access(loaded, vault, login)
    handovers = (
        Handover(loaded.site, name, settings, access, with_password)
        for name, settings in workers.items()
    )
    print_report(Handovers(tuple(handovers)), as_json=as_json)


@command.command()
@site_options
@click.argument("names", nargs=-1, metavar="[NAME]...", shell_complete=_complete.workers)
def probe(
    site: Path, *, names: tuple[str, ...], as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Check that DIRAC or an EC2 client can start workers, using the same API calls.

    This logs in from this workstation as the workers' user, and needs the vault password. It starts
    nothing. It also reports if the hypervisors cannot hold all the workers.

    The exit code is 0 if workers could start, 1 if not, and 2 for bad input or if OpenNebula is
    unreachable.

    \b
    Example:
      b2ct workers probe torino --ask-vault-pass
    """
    from b2ct.opennebula.workers.access import read_access, select_workers
    from b2ct.opennebula.workers.capacity import host_sizes
    from b2ct.opennebula.workers.probe import Probes, probe
    from b2ct.remote.hosts import CONTACT_ERRORS

    loaded = read_site(site)
    workers = select_workers(loaded.site, names)
    access = read_access(loaded, vault, login)
    hosts = host_sizes(loaded, vault, login)
    CONTACT_ERRORS.clear()  # ssh failures do not count: the probe itself needs no ssh
    report = Probes(
        tuple(probe(access, name, settings, hosts) for name, settings in workers.items())
    )
    print_report(report, as_json=as_json, good=report.good)


@command.command("send-image")
@click.option(
    "--url",
    metavar="URL",
    help="URL from which the cloud downloads the image. b2ct then does not serve it.",
)
@click.option(
    "--listen",
    metavar="ADDRESS:PORT",
    help="Address on which this workstation serves the image. Default: port 8080 of its address"
    " towards the cloud.",
)
@click.option("--datastore", metavar="NAME", help="The remote datastore, if the cloud has several.")
@consent_option(
    "Send the image even if the cloud accepts no checksum, and so cannot detect tampering."
)
@timeout_option(60, "Give up if the cloud has not copied the image after this time.")
@site_argument
@click.argument("cloud")
@json_option()
@vault_options
def send_image(
    site: Path,
    *,
    cloud: str,
    url: str | None,
    listen: str | None,
    datastore: str | None,
    consent: bool,
    limit_s: float,
    as_json: bool,
    vault: VaultOptions,
) -> None:
    """Send the worker image to another OpenNebula cloud, for cloud bursting.

    CLOUD is an entry in the clouds section of site.yml. Its front-end downloads the image from this
    workstation, and verifies the checksum. New workers there start from it. Earlier images are
    removed, unless a VM uses them or site.yml names them. The command needs the vault password.

    \b
    Example:
      b2ct workers send-image torino padova
      b2ct workers send-image torino padova --url https://www.example.org/worker.qcow2
    """
    from b2ct.opennebula.workers.send_image import SendOptions, open_remote_cloud, send_worker_image

    if url and listen:
        raise click.UsageError("with --url nothing is served; leave out --listen")
    loaded = read_site(site)
    remote_cloud = open_remote_cloud(loaded, cloud, vault)
    with ProgressPrinter(as_json=as_json) as progress:
        report = send_worker_image(
            loaded.site,
            remote_cloud,
            SendOptions(url, listen, datastore, consent),
            limit_s,
            progress,
        )
    print_report(report, as_json=as_json)


@command.command()
@timeout_option(600, "Give up if a worker is not reachable after this time.", "seconds", (10, 7200))
@site_options
@click.argument("names", nargs=-1, metavar="[NAME]...", shell_complete=_complete.workers)
def check(
    site: Path,
    *,
    names: tuple[str, ...],
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Check that new workers get their software through the site's caches.

    This starts two workers in turn, and removes them. Each reads a file from every CVMFS
    repository, with DIRAC's CVMFS settings if DIRAC starts such workers. The check passes if no
    cache denies access to a server, no client bypasses the caches, and the caches log hits for the
    second worker.

    The exit code is 0 if the check passes, and 1 if it fails or no node is reachable. It is 2 for
    bad input or if OpenNebula is unreachable, and 130 after Ctrl-C.

    \b
    Example:
      b2ct workers check torino belle
    """
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.workers.access import select_workers
    from b2ct.opennebula.workers.software import SoftwareChecks, check_workers

    loaded = read_site(site)
    workers = select_workers(loaded.site, names)
    with (
        open_cloud(loaded, vault, login, Role.CACHE) as (hosts, frontend),
        ProgressPrinter(as_json=as_json, unit="s") as progress,
    ):
        report = SoftwareChecks(
            {name: check_workers(hosts, frontend, name, limit_s, progress) for name in workers}
        )
    print_report(report, as_json=as_json, good=report.good)
