"""`b2ct image`: build, capture, publish and import the images of servers and virtual workers."""

from __future__ import annotations

import getpass
import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._image import (
    build_rocci_system,
    build_worker_image,
    describe_contents,
    print_images,
)
from b2ct.commands._options import (
    Command,
    json_option,
    node_argument,
    nodes_argument,
    print_json,
    site_argument,
)
from b2ct.commands._site import print_report, site_options
from b2ct.errors import B2ctError
from b2ct.image.store import Image, stored_images
from b2ct.load import VaultOptions, load_site, load_site_to_install, read_site
from b2ct.model import DEBIAN_RELEASES, ReleaseId
from b2ct.remote.fleet import Login
from b2ct.text.console import ProgressPrinter, human_size

_DEBIAN_RELEASE_IDS = [release.id.value for release in DEBIAN_RELEASES]
_key_option = click.option(
    "--key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    required=True,
    help="Your minisign secret key. Its .pub file must be in the same directory.",
)
_json_option = json_option("Print the result as JSON, and progress as JSON lines.")


def _release_option(help_text: str) -> Callable[[Command], Command]:
    """Return the ``--release`` option, limited to Debian, whose images b2ct can build."""
    return click.option(
        "--release", type=click.Choice(_DEBIAN_RELEASE_IDS), metavar="ID", help=help_text
    )


@click.group()
def command() -> None:
    """Build, capture and share system images.

    A system image is a preinstalled system with the packages that all of a site's servers need. It
    contains no secrets and nothing specific to one server. Debian images are built on this
    workstation; Enterprise Linux images are captured from an installed node. Worker images are for
    the VMs that run an experiment's jobs.

    \b
    Example:
      b2ct image build torino
      b2ct image build torino --worker
      b2ct image capture torino node1
      b2ct image stage torino worker
      b2ct image list
      b2ct image publish /srv/www/images --key torino.key
      b2ct image import https://www.example.org/images torino
    """


@command.command("build")
@site_argument
@_release_option(
    "Build only this release. For workers, the default is the newest release, or that of"
    " the batch queue's controller."
)
@click.option("--worker", is_flag=True, help="Build the site's worker image.")
@click.option("--rocci", is_flag=True, help="Build the root file system for rOCCI-server.")
@click.option("--mirror", metavar="URL", help="Debian mirror to download the packages from.")
@json_option("Print the manifests as JSON, and progress as JSON lines.")
def build_command(
    site: Path, *, release: str | None, worker: bool, rocci: bool, mirror: str | None, as_json: bool
) -> None:
    """Build a system image for each Debian release in the site, or a worker image.

    The image is built from Debian's signed packages with current security updates, and stored with
    the base media in $B2CT_BASE_DIR or ~/.cache/b2ct/base. If nothing has changed since the last
    build, the existing image is kept. A build takes a few minutes, needs network access and 5 GB of
    disk space, and changes nothing else on this workstation.

    --worker builds the disk image for VMs that run an experiment's jobs. It contains cloud-init,
    and a CVMFS client configured for the site's repositories and caches.

    --rocci builds an archive of rOCCI-server with Debian 11's Ruby and Rails. b2ct deploy unpacks
    it on the control node if site.yml enables rocci.

    \b
    Example:
      b2ct image build torino
      b2ct image build torino --worker
      b2ct image build torino --release debian-13 --mirror http://mirror.example.org/debian
    """
    from b2ct.image.archive import read_archive
    from b2ct.image.build import build_image
    from b2ct.image.recipe import site_recipes

    if rocci:
        if worker or release:
            raise click.UsageError("--rocci goes with neither --worker nor --release.")
        build_rocci_system(load_site(site), mirror, as_json=as_json)
        return
    if worker:
        build_worker_image(load_site(site), release, mirror, as_json=as_json)
        return
    built_images = []
    model = load_site_to_install(site)
    for recipe in site_recipes(model, ReleaseId(release) if release else None):
        archive = read_archive(recipe.release, mirror)
        with ProgressPrinter(as_json=as_json, unit="%") as progress:
            built_images.append(build_image(recipe, archive, progress))
    print_images(built_images, as_json=as_json)


@command.command("capture")
@site_options
@node_argument
def capture_command(
    site: Path, *, node: str, as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Capture a system image from a node that runs Enterprise Linux 8 or later.

    The image has the same packages and versions as NODE. NODE reinstalls them from its own
    repositories into a temporary directory, and sends the result to this workstation. None of
    NODE's files are copied, so the image contains none of its configuration, accounts, keys or
    data. Third-party packages are omitted and listed.

    This takes a few minutes. NODE needs access to its package mirror and 5 GB free in /var/tmp, and
    is not modified.

    \b
    Example:
      b2ct image capture torino node1
      b2ct usb image torino --all --from image -o torino.img
    """
    from b2ct.image.capture import capture, golden_node
    from b2ct.remote.hosts import RemoteHosts, open_hosts
    from b2ct.remote.liveness import run_on_reachable

    loaded = read_site(site)
    source_node = golden_node(loaded.site, node)
    with (
        open_hosts(RemoteHosts, loaded, [node], vault, login) as hosts,
        ProgressPrinter(as_json=as_json, unit="%") as progress,
    ):
        run_on_reachable(hosts, node, "true")
        captured = capture(
            loaded.site, source_node, hosts.connections[node], hosts.sockets, progress
        )
    print_images([captured.image], as_json=as_json)
    if captured.left_out:
        package_names = ", ".join(captured.left_out)
        click.echo(f"note: third-party packages are not in the image: {package_names}", err=True)


@command.command("stage")
@site_options
@click.argument("image")
@nodes_argument()
def stage_command(
    site: Path,
    *,
    image: str,
    nodes: tuple[str, ...],
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Copy a VM image to the image caches of some or all hypervisors.

    Otherwise, each hypervisor fetches the image when it starts the first VM from it. IMAGE is a
    name under opennebula.images, or the ID of any other OpenNebula image. A full cache evicts the
    least recently used images.

    The exit code is 1 if a hypervisor still lacks the image afterwards.

    \b
    Example:
      b2ct image stage torino worker
      b2ct image stage torino 42 node1 node2
    """
    from b2ct.opennebula import staging
    from b2ct.opennebula.frontend import open_cloud

    loaded = read_site(site)
    hypervisors = staging.staging_targets(loaded.site, image, nodes)
    with open_cloud(loaded, vault, login) as (hosts, frontend):
        staged = staging.stage_image(hosts, frontend, image, hypervisors)
    print_report(staged, as_json=as_json, good=staged.good)


@command.command("list")
@click.argument("source", metavar="[URL|FOLDER]", required=False)
@json_option("Print the manifests as JSON.")
def list_command(source: str | None, *, as_json: bool) -> None:
    """List the system images on this workstation, or those published at URL or in FOLDER.

    The newest image comes first. Only b2ct image import verifies the signature of a published list.

    \b
    Example:
      b2ct image list
      b2ct image list https://www.example.org/images
    """
    if source:
        _list_published(source, as_json=as_json)
        return
    local_images = stored_images()
    if not local_images and not as_json:
        click.echo("There is no system image yet. Build one with: b2ct image build SITE")
    print_images(local_images, as_json=as_json)


@command.command("publish")
@click.argument(
    "folders", metavar="[IMAGE] FOLDER", nargs=-1, required=True, type=click.Path(path_type=Path)
)
@_key_option
@_release_option("Publish the image of this release.")
@click.option(
    "--publisher",
    metavar="TEXT",
    help="Name of the publisher. Default: your login name and host name.",
)
@click.option(
    "--remove-older",
    is_flag=True,
    help="Remove older images with the same release and settings from FOLDER.",
)
@_json_option
def publish_command(
    folders: tuple[Path, ...],
    *,
    key: Path,
    release: str | None,
    publisher: str | None,
    remove_older: bool,
    as_json: bool,
) -> None:
    """Copy an image to FOLDER, and sign the list of images there.

    Any web server can serve FOLDER unchanged. For VM images, FOLDER is also an OpenNebula
    marketplace.

    IMAGE is an image directory, as shown by b2ct image list. You can omit it if there is only one
    image, or only one for the release. IMAGE can also be a qcow2 VM disk that you have prepared,
    which is published under its file name.

    minisign signs the list. It prompts for the key's password, or reads it from
    $B2CT_MINISIGN_PASSWORD. Clients always see a complete list with all its files, even while this
    command runs or after it is interrupted.

    \b
    Example:
      minisign -G -s torino.key -p torino.pub
      b2ct image publish /srv/www/images --key torino.key
      b2ct image publish alma-belle.qcow2 /srv/www/images --key torino.key
    """
    from b2ct.image.sharing.publish import publish
    from b2ct.image.sharing.qcow2 import prepared_disk

    *image_paths, target = folders
    publisher = publisher or f"{getpass.getuser()}@{socket.gethostname()}"
    if not publisher.isprintable():
        raise B2ctError("--publisher has a character that cannot be printed", "write one line")
    with ProgressPrinter(as_json=as_json) as progress, ExitStack() as stack:
        if len(image_paths) == 1 and not release and image_paths[0].is_file():
            image = stack.enter_context(prepared_disk(image_paths[0], progress))
        else:
            image = _select_image(image_paths, release)
        name = publish(
            image,
            target,
            key,
            publisher=publisher,
            remove_older=remove_older,
            progress=progress,
        )
    if as_json:
        print_json({"name": name, "folder": str(target)})
    else:
        click.echo(f"{target}: {name} is published")


@command.command("endorse")
@site_options
@click.argument("appliance", type=click.IntRange(0))
@click.argument("folder", type=click.Path(path_type=Path))
@_key_option
@click.option("--name", metavar="NAME", required=True, help="Name of the new image.")
@click.option(
    "--datastore",
    metavar="NAME",
    default="default",
    show_default=True,
    help="Datastore for the image.",
)
@timeout_option(120, "Give up if OpenNebula takes longer than this to copy the disk.")
def endorse_command(
    site: Path,
    *,
    appliance: int,
    folder: Path,
    key: Path,
    name: str,
    datastore: str,
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Sign a user's appliance, and import it as an image for all users.

    APPLIANCE is an ID from onemarketapp list. Its disk is added to the signed list in FOLDER, as by
    b2ct image publish. The appliance's attributes and templates are ignored. If the command is
    interrupted, run it again.

    \b
    Example:
      b2ct image endorse torino 42 /srv/www/images --key torino.key --name analysis
    """
    from b2ct.opennebula.desktop.transfer import open_transfer
    from b2ct.opennebula.endorse import Endorsement, endorse
    from b2ct.opennebula.frontend import open_cloud

    loaded = read_site(site)
    request = Endorsement(appliance, name, folder, key, datastore)
    request.check()
    with (
        open_cloud(loaded, vault, login) as (hosts, frontend),
        ProgressPrinter(as_json=as_json) as progress,
        open_transfer(hosts, frontend, f"import-{name}", limit_s, progress) as transfer,
    ):
        endorsed = endorse(transfer, request, loaded.site.site.name)
    print_report(endorsed, as_json=as_json)


@command.command("revoke")
@click.argument("name")
@click.argument("folder", type=click.Path(path_type=Path))
@_key_option
@click.option("--reason", metavar="TEXT", required=True, help="What is wrong with the image.")
def revoke_command(name: str, folder: Path, *, key: Path, reason: str) -> None:
    """Revoke the image NAME published in FOLDER, and delete its files there.

    b2ct image import then refuses the image. A workstation learns of the revocation at its next
    import from FOLDER. From then on, b2ct check warns about the image, and no USB key can be built
    from it. For a VM image, b2ct verify fails at every site that has it in OpenNebula.

    \b
    Example:
      b2ct image list /srv/www/images
      b2ct image revoke debian-13-20261219-0123456789ab /srv/www/images --key torino.key \\
        --reason "its openssh-server is vulnerable"
    """
    from b2ct.image.sharing.publish import revoke

    if not reason.strip() or not reason.isprintable():
        raise B2ctError("--reason is empty or has more than one line", "say what is wrong")
    revoke(name, folder, key, reason)
    click.echo(f"{folder}: {name} is revoked")


@command.command("import")
@click.argument("source", metavar="URL|FOLDER")
@site_argument
@_release_option("Import only the image of this release.")
@click.option(
    "--cloud",
    is_flag=True,
    help="Import the VM images that site.yml names, instead of system images.",
)
@click.option(
    "--accept-older",
    is_flag=True,
    help="Accept a list that is older than the publisher's previous one.",
)
@_json_option
def import_command(
    source: str,
    site: Path,
    *,
    release: str | None,
    cloud: bool,
    accept_older: bool,
    as_json: bool,
) -> None:
    """Import published images for a site.

    For each Debian release in the site, this imports the newest image whose packages and settings
    match the site. b2ct usb image SITE --from image then uses it.

    The image list must be signed with a key from install.image_keys in site.yml, and each file must
    match its SHA256 in the list. The next run resumes an interrupted download.

    With --cloud, this imports the published images that site.yml names under cloud_image, and the
    signing key must be in opennebula.publishers. b2ct deploy does so automatically if it can reach
    the publisher.

    \b
    Example:
      b2ct image import https://www.example.org/images torino
      b2ct image import /media/stick/images torino --cloud
    """
    from b2ct.image.sharing.folder import image_source
    from b2ct.image.sharing.import_disks import import_site_vm_images
    from b2ct.image.sharing.import_systems import import_images

    if cloud and release:
        raise click.UsageError("--release is for images of servers; site.yml names the others.")
    with ProgressPrinter(as_json=as_json) as progress:
        if cloud:
            imported_images = import_site_vm_images(
                load_site(site), image_source(source), accept_older=accept_older, progress=progress
            )
        else:
            imported_images = import_images(
                image_source(source),
                load_site(site),
                ReleaseId(release) if release else None,
                accept_older=accept_older,
                progress=progress,
            )
    print_images(imported_images, as_json=as_json)


def _select_image(folders: Sequence[Path], release: str | None) -> Image:
    """Return the one stored system image that an image folder or a release selects.

    With neither, the store must hold exactly one image. No match, or several, is an error.
    """
    if len(folders) > 1 or (folders and release):
        raise click.UsageError("Name one image: by its folder, or by --release.")
    resolved_folders = [folder.resolve() for folder in folders]
    matching_images = [
        image
        for image in stored_images()
        if release in (None, image.manifest.release)
        and (not resolved_folders or image.folder.resolve() in resolved_folders)
    ]
    if len(matching_images) == 1:
        return matching_images[0]
    if missing := [folder for folder in folders if not folder.exists()]:
        raise B2ctError(f"{missing[0]} does not exist", "see b2ct image list for the images here")
    if not matching_images:
        raise B2ctError(
            f"{resolved_folders[0]} is not a system image"
            if resolved_folders
            else "there is no such system image",
            "see b2ct image list; build one with b2ct image build SITE",
        )
    folder_lines = "".join(f"\n  {image.folder}" for image in matching_images)
    raise B2ctError(
        f"there are {len(matching_images)} system images:{folder_lines}", "name the folder of one"
    )


def _list_published(source: str, *, as_json: bool) -> None:
    """Print the images published at a URL or in a folder, without verifying the signature."""
    from b2ct.image.sharing.folder import image_source, read_manifests, read_signed_list

    location = image_source(source)
    signed_list = read_signed_list(location, None)
    manifests = read_manifests(location, signed_list.files)
    if as_json:
        rows = [{"name": name, **asdict(manifest)} for name, manifest in manifests.items()]
        print_json(rows)
        return
    for name, manifest in manifests.items():
        state = f", REVOKED: {manifest.revoked}" if manifest.revoked else ""
        click.echo(f"{name}: {human_size(manifest.size)}{state}")
        click.echo(f"  published by {manifest.publisher} on {manifest.published[:10]}")
        click.echo(f"  {describe_contents(manifest, manifest.sha256)}")
    click.echo(
        f"The list of {signed_list.signed_at:%Y-%m-%d %H:%M} UTC is signed with the key"
        f" {signed_list.key_id}; b2ct image import verifies it."
    )
