"""Bring the workers' image into another OpenNebula, whose interface can only download one."""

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
from b2ct.node.client import OneError, RefusedError
from b2ct.node.programs.ec2.catalogue import image_id
from b2ct.node.programs.overflow.opennebula import OpenNebula
from b2ct.node.user_text import number_of, printable, text_of, write_template
from b2ct.opennebula.desktop.transfer import ERROR, LOCKED, READY
from b2ct.remote.fleet import Login, fleet
from b2ct.text.suggest import did_you_mean
from iso_builder.progress import Progress

_PORT: Final = 8080
_PAUSE_S: Final = 1.0
_PAGE: Final = "docs/optional/connect-to-other-clouds.md, Set up cloud bursting"


@dataclass(frozen=True)
class Source:
    """Where the cloud gets the image from, and where it puts it; None is the default."""

    url: str | None
    listen: str | None
    datastore: str | None
    may_go_unchecked: bool = False


@dataclass(frozen=True)
class Sent:
    """The image in the cloud, and the earlier ones that were removed."""

    cloud: str
    image: str
    changed: bool
    removed: list[str]
    #: Why some new workers do not get it.
    warnings: list[str]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return asdict(self) | {"ec2_id": image_id(self.image)}

    def as_text(self) -> str:
        """Return it for people."""
        lines = [f"removed {name}" for name in self.removed]
        has = "now has" if self.changed else "already has"
        lines.append(f"{self.cloud} {has} the image {self.image}")
        lines.append(f"through the EC2 interface of a site of b2ct, it is {image_id(self.image)}")
        return "\n".join([*lines, *(f"warning: {one}" for one in self.warnings), ""])


def open_other(loaded: LoadedSite, name: str, vault: VaultOptions) -> OpenNebula:
    """Return the site's account in a cloud of site.yml."""
    site = loaded.site
    node = workers_vpn_node(loaded.site)
    if name not in site.clouds or node is None:
        hint = did_you_mean(name, site.clouds) or "describe it in clouds: of site.yml"
        raise B2ctError(f"unknown cloud {name!r}", hint)
    if site.clouds[name].kind is not CloudKind.OPENNEBULA:
        raise B2ctError(f"{name} is reached through EC2", f"follow the steps in {_PAGE}")
    (controller,) = fleet(loaded.path, [node], vault, Login()).targets
    passwords = controller.variables.get("batch_cloud_passwords")
    if not isinstance(passwords, dict) or name not in passwords:
        raise B2ctError(
            f"the password for {name} is unknown",
            "add it to vault_cloud_passwords, and give the password of the vault",
        )
    return OpenNebula(cloud_settings(site, name) | {"password": passwords[name]})


def send(site: Site, cloud: OpenNebula, source: Source, limit_s: float, progress: Progress) -> Sent:
    """Let the cloud download the image, unless it has it; then remove the earlier ones."""
    image = worker_image(site)
    where = cloud.settings["name"]
    name = f"{cloud.mark}-{image.sha256[:12]}"
    try:
        same = [one for one in cloud.sent_images() if text_of(one, "NAME") == name]
        for one in same:
            if text_of(one, "STATE") in (ERROR, LOCKED):
                cloud.oned.call("one.image.delete", number_of(one, "ID"))
        changed = all(text_of(one, "STATE") in (ERROR, LOCKED) for one in same)
        if changed:
            _download(cloud, name, image.system, source, limit_s, progress=progress)
        removed, warnings = _remove_others(site, cloud, name)
        return Sent(where, name, changed, removed, warnings)
    except OneError as error:
        hint = f"for what its operator must allow, see {_PAGE}"
        raise B2ctError(f"{where}: {error.reason}", hint) from None


def _remove_others(site: Site, cloud: OpenNebula, name: str) -> tuple[list[str], list[str]]:
    """Remove the sent images that no machine and no cloud has; return them, and warnings."""
    removed = []
    kept = []
    behind: dict[str, str] = {}
    for one in cloud.sent_images():
        other = text_of(one, "NAME")
        if other != name:
            newer = {other: name, image_id(other): image_id(name)}
            users = {
                cloud_name: newer[section.image]
                for cloud_name, section in site.clouds.items()
                if section.image in newer
            }
            behind |= users
            if not users and text_of(one, "STATE") in (READY, ERROR):
                with contextlib.suppress(RefusedError):  # a machine has just begun to use it
                    cloud.oned.call("one.image.delete", number_of(one, "ID"))
                    removed.append(other)
                    continue
        kept.append(other)
    # If site.yml names no image, workers get the image that was sent last.
    effective_image = cloud.settings["image"] or next(iter(kept), name)
    if effective_image != name:
        behind[cloud.settings["name"]] = name
    warnings = [
        f"new workers of {key} get another image; set clouds.{key}.image to {new_image}, and deploy"
        for key, new_image in behind.items()
    ]
    return removed, warnings


def _datastore(cloud: OpenNebula, wanted: str | None) -> int:
    pool = cloud.oned.info("one.datastorepool.info").findall("DATASTORE[TYPE='0']")
    stores = {printable(text_of(one, "NAME")): number_of(one, "ID") for one in pool}
    if not wanted:
        wanted = next(iter(stores)) if len(stores) == 1 else ""
    if wanted not in stores:
        raise B2ctError(
            f"{cloud.oned.user} may use these datastores there: {', '.join(stores) or 'none'}",
            "name one with --datastore" if stores else "ask the operator for one",
        )
    return stores[wanted]


def _download(
    cloud: OpenNebula, name: str, file: Path, source: Source, limit_s: float, *, progress: Progress
) -> None:
    store = _datastore(cloud, source.datastore)
    end = time.monotonic() + limit_s
    with file.open("rb") as stream:
        # The strongest hash that OpenNebula checks. It gets there with TLS.
        sha1 = hashlib.file_digest(stream, "sha1").hexdigest()
    with contextlib.ExitStack() as stack:
        url = source.url or stack.enter_context(_served(file, _address(cloud, source.listen)))
        values = {"NAME": name, "TYPE": "OS", "PATH": url, "SHA1": sha1}
        while any(text_of(one, "NAME") == name for one in cloud.sent_images()):
            _wait(end, "the cloud removes an unfinished copy", progress)
        try:
            number = _allocate(cloud, values, store, source)
        except RefusedError as error:
            hint = f"its front-end must reach {url}; see --listen and --url, and {_PAGE}"
            raise B2ctError(f"the cloud does not take the image: {error.reason}", hint) from None
        while text_of(made := cloud.oned.info("one.image.info", number), "STATE") == LOCKED:
            _wait(end, "the cloud downloads the image", progress)
    if text_of(made, "STATE") == ERROR:
        raise B2ctError(
            f"the cloud could not download the image: {printable(text_of(made, 'TEMPLATE/ERROR'))}",
            f"{url} must be the file {file}; run this again",
        )


def _allocate(cloud: OpenNebula, values: dict[str, str], store: int, source: Source) -> int:
    try:
        return int(cloud.oned.call("one.image.allocate", write_template(values), store))
    except RefusedError as error:
        if "restricted attribute SHA1" not in error.reason:
            raise
    if not source.may_go_unchecked:
        raise B2ctError(
            "the cloud lets only its admins name a hash, so somebody on the way could change the"
            " image, and later read the key of the queue",
            f"if you trust the network between you, add --consent; else see {_PAGE}",
        )
    del values["SHA1"]
    return int(cloud.oned.call("one.image.allocate", write_template(values), store))


def _wait(end: float, what: str, progress: Progress) -> None:
    if time.monotonic() > end:
        raise B2ctError(f"the time is over while {what}", "give it more with --timeout")
    progress(what, 0, 0)
    time.sleep(_PAUSE_S)


def _address(cloud: OpenNebula, listen: str | None) -> tuple[str, int]:
    if listen:
        host, _, port = listen.rpartition(":")
        if not (host and port.isdecimal() and int(port) < 1 << 16):
            raise B2ctError(f"--listen {listen} is not understood", "write it like 192.0.2.7:8080")
        return host, int(port)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((urlsplit(cloud.settings["endpoint"]).hostname, 1))  # it sends nothing
        except OSError:
            raise B2ctError("the cloud has no IPv4 address", "use --listen or --url") from None
        return probe.getsockname()[0], _PORT


@contextlib.contextmanager
def _served(file: Path, address: tuple[str, int]) -> Iterator[str]:
    """Serve one file under a name that nobody can guess, and yield its address."""
    path = f"/{secrets.token_hex(16)}"

    class OneFile(BaseHTTPRequestHandler):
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
                # At first, OpenNebula reads only the beginning.
                with file.open("rb") as stream, contextlib.suppress(OSError):
                    self.connection.sendfile(stream)

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    try:
        server = ThreadingHTTPServer(address, OneFile)
    except OSError as error:
        where = ":".join(map(str, address))
        raise B2ctError(f"cannot listen on {where}: {error}", "use --listen or --url") from None
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{address[0]}:{server.server_port}{path}"
        finally:
            server.shutdown()
