"""A Debian archive for a guest's installer, which proxies the host's mirror.

apt and debootstrap read ``InRelease``; that file and all packages come from the mirror unchanged.
The Debian installer reads ``Release``, ``Release.gpg`` and the index of its components. A caching
mirror can serve these from different days, for weeks, which stops the installer. So this archive
writes a new ``Release`` for the mirror's index, and signs it with a throw-away key that the guest's
initrd trusts along with Debian's keys. Failed requests to the mirror are retried.
"""

from __future__ import annotations

import hashlib
import lzma
import re
import shutil
import time
import urllib.error
import urllib.request
from collections.abc import Collection
from http.client import HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from types import TracebackType
from typing import Self
from urllib.parse import urlsplit

from iso_builder.cpio import newc
from tests.boot.installer_parts import read_index
from tests.support.keys import KeyMaker

#: The host's loopback as guests of QEMU's user-mode network see it.
GATEWAY = "10.0.2.2"
#: If this keyring exists, the installer trusts it instead of ``KEYRING`` alone.
_INSTALLER_KEYRING = "usr/share/keyrings/archive.gpg"
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
#: The index of the installer's components.
INDEX = "main/debian-installer/binary-amd64/Packages.xz"
_FORWARDED_HEADERS = ("Content-Length", "Content-Type", "Content-Range", "Last-Modified")
_TRIES = 4
_PAUSE_S = 3
_TIMEOUT_S = 120


class ProxyArchive:
    """An HTTP server on loopback that serves its own index files and proxies everything else.

    ``address`` is its URL for guests and ``local`` its URL for the host. ``trust`` is a cpio
    archive with the keyring, to append to the guest's initrd.
    """

    def __init__(self, mirror: str, suite: str, *, without: Collection[str] = ()) -> None:
        """Index and sign the mirror's installer components, except those in ``without``."""
        self.mirror = mirror.rstrip("/")
        self.suite = suite
        self._path = urlsplit(self.mirror).path
        index = _index_without(self._read(f"dists/{suite}/{INDEX}"), without)
        release = _release_for_index(self._read(f"dists/{suite}/Release").decode(), index)
        maker = KeyMaker()
        try:
            key = maker.make("archive of b2ct's tests")
            signature = maker.detach_sign(key, release)
            public_key = maker.gpg("--export", key.fingerprint)
        finally:
            maker.close()
        self.trust = newc({_INSTALLER_KEYRING: KEYRING.read_bytes() + public_key})
        self._own_files = {
            f"/dists/{suite}/{name}": content
            for name, content in (("Release", release), ("Release.gpg", signature), (INDEX, index))
        }
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), self._handler())
        self._server.daemon_threads = True
        port = self._server.server_address[1]
        self.address = f"http://{GATEWAY}:{port}{self._path}"
        self.local = f"http://127.0.0.1:{port}{self._path}"

    def __enter__(self) -> Self:
        Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _read(self, path: str) -> bytes:
        with self.fetch(f"/{path}", {}) as response:
            return response.read()

    def fetch(self, path: str, headers: dict[str, str], method: str = "GET") -> HTTPResponse:
        """Request a path from the mirror, and retry on connection errors and 5xx statuses.

        HTTPError is the mirror's own answer; another OSError means that it did not answer.
        """
        request = urllib.request.Request(f"{self.mirror}{path}", headers=headers, method=method)
        for is_last_try in (False,) * (_TRIES - 1) + (True,):
            try:
                return urllib.request.urlopen(request, timeout=_TIMEOUT_S)
            except (OSError, HTTPException) as error:
                is_client_error = isinstance(error, urllib.error.HTTPError) and error.code < 500
                if is_last_try or is_client_error:
                    raise
                time.sleep(_PAUSE_S)
        raise AssertionError

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        """Return the request handler class that serves this archive."""
        archive = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self._respond("GET")

            def do_HEAD(self) -> None:
                self._respond("HEAD")

            def log_message(self, *_: object) -> None:
                """Do not log requests: the guest logs what it fetches."""

            def _respond(self, method: str) -> None:
                """Serve a file of the archive, or stream the mirror's response; 502 if it fails."""
                path = self.path.removeprefix(archive._path)
                if path in archive._own_files:
                    self._send(archive._own_files[path], method)
                    return
                headers_sent = False
                try:
                    range_header = self.headers.get("Range")
                    headers = {"Range": range_header} if range_header else {}
                    with archive.fetch(path, headers, method) as response:
                        headers_sent = True
                        self.send_response(response.status)
                        for name in _FORWARDED_HEADERS:
                            if value := response.headers.get(name):
                                self.send_header(name, value)
                        self.end_headers()
                        shutil.copyfileobj(response, self.wfile)
                except urllib.error.HTTPError as error:
                    self.send_error(error.code)
                except (OSError, HTTPException, ValueError) as error:
                    # Once the response has started, its status cannot change: the guest sees it
                    # truncated.
                    self.close_connection = True
                    if not headers_sent:
                        self.send_error(502, str(error))

            def _send(self, body: bytes, method: str) -> None:
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                if method == "GET":
                    self.wfile.write(body)

        return Handler


def _index_without(index: bytes, names: Collection[str]) -> bytes:
    """Return a compressed Packages index without the named components."""
    if not names:
        return index
    entries = lzma.decompress(index).decode().split("\n\n")
    kept = [entry for entry in entries if read_index(entry).keys().isdisjoint(names)]
    return lzma.compress("\n\n".join(kept).encode(), preset=0)


def _release_for_index(original: str, index: bytes) -> bytes:
    """Return a Release file with the original's fields that lists only this index."""
    fields = re.split(r"^(?:MD5Sum|SHA1|SHA256):", original, maxsplit=1, flags=re.MULTILINE)[0]
    checksum = hashlib.sha256(index).hexdigest()
    return f"{fields}SHA256:\n {checksum} {len(index)} {INDEX}\n".encode()
