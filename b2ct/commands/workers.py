"""`b2ct workers`: give workers to an organisation, and check that it can start them."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands import _complete
from b2ct.commands._duration import timeout_option
from b2ct.commands._options import consent_option, json_option, site_argument, vault_options
from b2ct.commands._site import show, site_options
from b2ct.load import VaultOptions, read_site
from b2ct.model import Role
from b2ct.remote.fleet import Login
from b2ct.text.console import ProgressPrinter


@click.group()
def command() -> None:
    """Let an organisation such as Belle II run its jobs on virtual machines.

    The section workers of site.yml describes them, and b2ct deploy creates their objects in
    OpenNebula.

    \b
    Example:
      b2ct workers handover torino belle > for-belle.txt
      b2ct workers probe torino
      b2ct workers check torino
    """


@command.command()
@click.option("--with-password", is_flag=True, help="Write the user's password, too.")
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
    """Write what the organisation's administrators need to start workers.

    This is the address of OpenNebula, the certificate of the site's authority, the user, the
    template, the limits, and the configuration for DIRAC, or for HTCondor and boto3. The password
    is left out: send it separately. Without NAME, all workers of the site are described.

    \b
    Example:
      b2ct workers handover torino belle > for-belle.txt
    """
    from b2ct.opennebula.workers.access import chosen, read_access
    from b2ct.opennebula.workers.handover import Handover, Handovers

    loaded = read_site(site)
    workers = chosen(loaded.site, names)
    access = read_access(loaded, vault, login)
    texts = (
        Handover(loaded.site, name, one, access, with_password) for name, one in workers.items()
    )
    show(Handovers(tuple(texts)), as_json=as_json)


@command.command()
@site_options
@click.argument("names", nargs=-1, metavar="[NAME]...", shell_complete=_complete.workers)
def probe(
    site: Path, *, names: tuple[str, ...], as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Check that DIRAC, or a client of EC2, can start workers, with its own calls.

    It logs in as the user of the workers, from this machine. Nothing is started. It needs the
    password of the vault. It also reports if the hypervisors are too small for all workers.

    The exit code is 0 if nothing would stop it, 1 if something would, 2 for bad input and if
    OpenNebula does not answer.

    \b
    Example:
      b2ct workers probe torino --ask-vault-pass
    """
    from b2ct.opennebula.workers.access import chosen, read_access
    from b2ct.opennebula.workers.capacity import host_sizes
    from b2ct.opennebula.workers.probe import Probes, probe
    from b2ct.remote.hosts import HEARD

    loaded = read_site(site)
    workers = chosen(loaded.site, names)
    access = read_access(loaded, vault, login)
    hosts = host_sizes(loaded, vault, login)
    HEARD.clear()  # the probe itself needs no ssh
    found = Probes(tuple(probe(access, name, one, hosts) for name, one in workers.items()))
    show(found, as_json=as_json, good=found.good)


@command.command("send-image")
@click.option("--url", metavar="URL", help="Where the cloud finds the image; nothing is served.")
@click.option(
    "--listen",
    metavar="ADDRESS:PORT",
    help="Where this machine serves it; by default port 8080 of its address towards the cloud.",
)
@click.option("--datastore", metavar="NAME", help="The datastore there, if it has several.")
@consent_option(
    "Send it also if the cloud takes no hash, and so cannot notice a change on the way."
)
@timeout_option(60, "Give up if the cloud has not copied it in this time.")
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
    """Make the workers' image available in another OpenNebula.

    CLOUD is one of the section clouds. Its front-end downloads the image from this machine, and
    checks its hash. New workers there start from it; earlier images are removed unless a machine
    uses them or site.yml names them. It needs the password of the vault.

    \b
    Example:
      b2ct workers send-image torino padova
      b2ct workers send-image torino padova --url https://www.example.org/worker.qcow2
    """
    from b2ct.opennebula.workers.send_image import Source, open_other, send

    if url and listen:
        raise click.UsageError("with --url nothing is served; leave out --listen")
    loaded = read_site(site)
    other = open_other(loaded, cloud, vault)
    with ProgressPrinter(as_json=as_json) as progress:
        sent = send(loaded.site, other, Source(url, listen, datastore, consent), limit_s, progress)
    show(sent, as_json=as_json)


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
    """Check that fresh workers get their software through the site's caches.

    It starts two workers, one after the other, and removes them. Each gets DIRAC's settings of
    CVMFS if DIRAC starts such workers, and reads a file of each repository. No cache may refuse a
    server, no client may leave the caches, and these must log hits for the second worker.

    The exit code is 0 if all of that holds, 1 if not or if no node answers, 2 for bad input and if
    OpenNebula does not answer, and 130 after Ctrl-C.

    \b
    Example:
      b2ct workers check torino belle
    """
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.workers.access import chosen
    from b2ct.opennebula.workers.software import SoftwareChecks, check_workers

    loaded = read_site(site)
    workers = chosen(loaded.site, names)
    with (
        open_cloud(loaded, vault, login, Role.CACHE) as (hosts, frontend),
        ProgressPrinter(as_json=as_json, unit="s") as progress,
    ):
        found = SoftwareChecks(
            {name: check_workers(hosts, frontend, name, limit_s, progress) for name in workers}
        )
    show(found, as_json=as_json, good=found.good)
