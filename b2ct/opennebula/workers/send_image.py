"""Send the worker image to another OpenNebula cloud, whose API can only import from a URL."""

from __future__ import annotations

import contextlib
import hashlib
import secrets
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.derived.vpn import workers_vpn_node
from b2ct.errors import B2ctError
from b2ct.image.workers.debian import worker_image
from b2ct.inventory.roles.batch import cloud_settings
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.model.services.clouds import CloudKind
from b2ct.opennebula.desktop.transfer import ERROR, LOCKED, READY
from b2ct.remote.fleet import Login, fleet
from b2ct.shared.node.client import OneError, RefusedError
from b2ct.shared.node.programs.ec2.catalogue import image_id
from b2ct.shared.node.programs.overflow.opennebula import OpenNebula
from b2ct.shared.node.user_text import number_of, printable, text_of, write_template
from b2ct.shared.suggest import did_you_mean
from iso_builder.progress import Progress

_DEFAULT_PORT: Final = 8080
_POLL_INTERVAL_S: Final = 1.0
_DOCS_PAGE: Final = "docs/optional/connect-to-other-clouds.md, Set up cloud bursting"


@dataclass(frozen=True)
class SendOptions:
    """The options of `b2ct workers send-image`, where None means the default.

    The remote cloud downloads the image from ``url``, or else from a temporary HTTP server on the
    workstation at ``listen``. ``may_go_unchecked`` allows a download without a checksum, for a
    cloud that does not accept one.
    """

    url: str | None
    listen: str | None
    datastore: str | None
    may_go_unchecked: bool = False


@dataclass(frozen=True)
class SentImage:
    """The image that the remote cloud now has, and the old images that were removed."""

    cloud: str
    image: str
    changed: bool
    removed: list[str]
    #: Why some new workers will not get this image.
    warnings: list[str]

    def as_json(self) -> dict[str, Any]:
        """Return the result for ``--json``, with the image's EC2 ID."""
        return asdict(self) | {"ec2_id": image_id(self.image)}

    def as_text(self) -> str:
        """Return the removed images, the current image and any warnings, one per line."""
        lines = [f"removed {name}" for name in self.removed]
        verb = "now has" if self.changed else "already has"
        lines.append(f"{self.cloud} {verb} the image {self.image}")
        lines.append(f"through the EC2 interface of a site of b2ct, it is {image_id(self.image)}")
        return "\n".join([*lines, *(f"warning: {warning}" for warning in self.warnings), ""])


def open_remote_cloud(loaded: LoadedSite, name: str, vault: VaultOptions) -> OpenNebula:
    """Return a client for a remote OpenNebula cloud in site.yml, with the site's credentials."""
    site = loaded.site
    node = workers_vpn_node(loaded.site)
    if name not in site.clouds or node is None:
        hint = did_you_mean(name, site.clouds) or "describe it in clouds: of site.yml"
        raise B2ctError(f"unknown cloud {name!r}", hint)
    if site.clouds[name].kind is not CloudKind.OPENNEBULA:
        raise B2ctError(f"{name} is reached through EC2", f"follow the steps in {_DOCS_PAGE}")
    (controller,) = fleet(loaded.path, [node], vault, Login()).targets
    passwords = controller.variables.get("batch_cloud_passwords")
    if not isinstance(passwords, dict) or name not in passwords:
        raise B2ctError(
            f"the password for {name} is unknown",
            "add it to vault_cloud_passwords, and give the password of the vault",
        )
    return OpenNebula(cloud_settings(site, name) | {"password": passwords[name]})


def send_worker_image(
    site: Site, cloud: OpenNebula, options: SendOptions, limit_s: float, progress: Progress
) -> SentImage:
    """Have a remote cloud download the worker image if it lacks it, and remove the old ones.

    The image's name contains its checksum. A failed or unfinished copy of that name is deleted and
    downloaded again.
    """
    image = worker_image(site)
    cloud_name = cloud.settings["name"]
    name = f"{cloud.mark}-{image.sha256[:12]}"
    try:
        existing_copies = [copy for copy in cloud.sent_images() if text_of(copy, "NAME") == name]
        for copy in existing_copies:
            if text_of(copy, "STATE") in (ERROR, LOCKED):
                cloud.oned.call("one.image.delete", number_of(copy, "ID"))
        changed = all(text_of(copy, "STATE") in (ERROR, LOCKED) for copy in existing_copies)
        if changed:
            _import_from_url(cloud, name, image.system, options, limit_s, progress=progress)
        removed, warnings = _remove_old_images(site, cloud, name)
        return SentImage(cloud_name, name, changed, removed, warnings)
    except OneError as error:
        hint = f"for what its operator must allow, see {_DOCS_PAGE}"
        raise B2ctError(f"{cloud_name}: {error.reason}", hint) from None


def _remove_old_images(site: Site, cloud: OpenNebula, new_name: str) -> tuple[list[str], list[str]]:
    """Delete the images sent earlier, and return ``(removed names, warnings)``.

    An image stays if a VM uses it, or if an entry of ``clouds`` in site.yml names it, directly or
    by its EC2 ID. There is a warning for each cloud whose new workers would not get ``new_name``.
    """
    removed = []
    kept = []
    outdated_clouds: dict[str, str] = {}
    for image in cloud.sent_images():
        image_name = text_of(image, "NAME")
        if image_name != new_name:
            replacements = {image_name: new_name, image_id(image_name): image_id(new_name)}
            referring_clouds = {
                cloud_name: replacements[cloud_config.image]
                for cloud_name, cloud_config in site.clouds.items()
                if cloud_config.image in replacements
            }
            outdated_clouds |= referring_clouds
            if not referring_clouds and text_of(image, "STATE") in (READY, ERROR):
                with contextlib.suppress(RefusedError):  # a VM has just started to use the image
                    cloud.oned.call("one.image.delete", number_of(image, "ID"))
                    removed.append(image_name)
                    continue
        kept.append(image_name)
    # If site.yml names no image, workers get the image that was sent last.
    effective_image = cloud.settings["image"] or next(iter(kept), new_name)
    if effective_image != new_name:
        outdated_clouds[cloud.settings["name"]] = new_name
    warnings = [
        f"new workers of {cloud_name} get another image; set clouds.{cloud_name}.image to"
        f" {new_image}, and deploy"
        for cloud_name, new_image in outdated_clouds.items()
    ]
    return removed, warnings


def _datastore_id(cloud: OpenNebula, name: str | None) -> int:
    """Return the ID of the named image datastore, or of the only one if no name is given."""
    pool = cloud.oned.info("one.datastorepool.info").findall("DATASTORE[TYPE='0']")
    ids_by_name = {
        printable(text_of(datastore, "NAME")): number_of(datastore, "ID") for datastore in pool
    }
    if not name:
        name = next(iter(ids_by_name)) if len(ids_by_name) == 1 else ""
    if name not in ids_by_name:
        raise B2ctError(
            f"{cloud.oned.user} may use these datastores there: {', '.join(ids_by_name) or 'none'}",
            "name one with --datastore" if ids_by_name else "ask the operator for one",
        )
    return ids_by_name[name]


def _import_from_url(
    cloud: OpenNebula,
    name: str,
    file: Path,
    options: SendOptions,
    limit_s: float,
    *,
    progress: Progress,
) -> None:
    """Have the remote cloud import the image file from a URL, and wait until it is done.

    Without ``options.url``, the workstation serves the file over HTTP meanwhile.
    """
    datastore_id = _datastore_id(cloud, options.datastore)
    deadline = time.monotonic() + limit_s
    with file.open("rb") as stream:
        # SHA-1 is the strongest hash that OpenNebula checks. The hash itself is sent over TLS.
        sha1 = hashlib.file_digest(stream, "sha1").hexdigest()
    with contextlib.ExitStack() as stack:
        url = options.url or stack.enter_context(
            _serve_file(file, _listen_address(cloud, options.listen))
        )
        attributes = {"NAME": name, "TYPE": "OS", "PATH": url, "SHA1": sha1}
        while any(text_of(element, "NAME") == name for element in cloud.sent_images()):
            _sleep_or_time_out(deadline, "the cloud removes an unfinished copy", progress)
        try:
            new_image_id = _allocate_image(cloud, attributes, datastore_id, options)
        except RefusedError as error:
            hint = f"its front-end must reach {url}; see --listen and --url, and {_DOCS_PAGE}"
            raise B2ctError(f"the cloud does not take the image: {error.reason}", hint) from None
        while text_of(image := cloud.oned.info("one.image.info", new_image_id), "STATE") == LOCKED:
            _sleep_or_time_out(deadline, "the cloud downloads the image", progress)
    if text_of(image, "STATE") == ERROR:
        raise B2ctError(
            "the cloud could not download the image:"
            f" {printable(text_of(image, 'TEMPLATE/ERROR'))}",
            f"{url} must be the file {file}; run this again",
        )


def _allocate_image(
    cloud: OpenNebula, attributes: dict[str, str], datastore_id: int, options: SendOptions
) -> int:
    """Create the image in the remote cloud, and return its ID.

    Some clouds let only admins set the SHA1 attribute. The call is then repeated without it, but
    only with the admin's consent, because the download goes unverified.
    """
    try:
        return int(cloud.oned.call("one.image.allocate", write_template(attributes), datastore_id))
    except RefusedError as error:
        if "restricted attribute SHA1" not in error.reason:
            raise
    if not options.may_go_unchecked:
        raise B2ctError(
            "the cloud lets only its admins name a hash, so somebody on the way could change the"
            " image, and later read the key of the queue",
            f"if you trust the network between you, add --consent; else see {_DOCS_PAGE}",
        )
    del attributes["SHA1"]
    return int(cloud.oned.call("one.image.allocate", write_template(attributes), datastore_id))


def _sleep_or_time_out(deadline: float, activity: str, progress: Progress) -> None:
    """Report progress and sleep for one poll interval; raise B2ctError after the deadline."""
    if time.monotonic() > deadline:
        raise B2ctError(f"the time is over while {activity}", "give it more with --timeout")
    progress(activity, 0, 0)
    time.sleep(_POLL_INTERVAL_S)


def _listen_address(cloud: OpenNebula, listen: str | None) -> tuple[str, int]:
    """Return the host and port of ``--listen``, or else the local address that faces the cloud."""
    if listen:
        host, _, port = listen.rpartition(":")
        if not (host and port.isdecimal() and int(port) < 1 << 16):
            raise B2ctError(f"--listen {listen} is not understood", "write it like 192.0.2.7:8080")
        return host, int(port)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            # a UDP connect sends nothing
            probe.connect((urlsplit(cloud.settings["endpoint"]).hostname, 1))
        except OSError:
            raise B2ctError("the cloud has no IPv4 address", "use --listen or --url") from None
        return probe.getsockname()[0], _DEFAULT_PORT


@contextlib.contextmanager
def _serve_file(file: Path, address: tuple[str, int]) -> Iterator[str]:
    """Serve one file over HTTP at an unguessable path, and yield its URL."""
    path = f"/{secrets.token_hex(16)}"

    class SingleFileHandler(BaseHTTPRequestHandler):
        timeout = 60

        def do_HEAD(self) -> None:
            is_secret_path = self.path == path
            self.send_response(200 if is_secret_path else 404)
            size = file.stat().st_size
            self.send_header("Content-Length", str(size if is_secret_path else 0))
            self.end_headers()

        def do_GET(self) -> None:
            self.do_HEAD()
            if self.path == path:
                # OpenNebula's first request reads only the start of the file, and then disconnects.
                with file.open("rb") as stream, contextlib.suppress(OSError):
                    self.connection.sendfile(stream)

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    try:
        server = ThreadingHTTPServer(address, SingleFileHandler)
    except OSError as error:
        host_and_port = ":".join(map(str, address))
        raise B2ctError(
            f"cannot listen on {host_and_port}: {error}", "use --listen or --url"
        ) from None
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{address[0]}:{server.server_port}{path}"
        finally:
            server.shutdown()
