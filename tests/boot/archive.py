"""A Debian archive of the tests' own for a guest's installer, in front of the host's mirror.

apt and debootstrap read ``InRelease``, and get it and all packages from the mirror as they are.
Debian's installer reads ``Release``, ``Release.gpg`` and the index of its components. A caching
mirror can hold these of different days, for weeks, and the installer then stops. So the archive
indexes anew what the mirror has, and signs it with a throw-away key that the guest's initrd trusts
beside Debian's. A request that fails on the way is made again.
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
#: What the installer trusts instead of ``KEYRING`` alone, if it is there.
_INSTALLER_KEYRING = "usr/share/keyrings/archive.gpg"
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
#: The index of the installer's components.
INDEX = "main/debian-installer/binary-amd64/Packages.xz"
_PASSED_ON = ("Content-Length", "Content-Type", "Content-Range", "Last-Modified")
_TRIES = 4
_PAUSE_S = 3
_TIMEOUT_S = 120


class Archive:
    """An HTTP server on the loopback, which hands on what it does not have itself.

    ``address`` is for guests, ``local`` for the host, ``trust`` an archive to put behind the
    guest's initrd.
    """

    def __init__(self, mirror: str, suite: str, *, without: Collection[str] = ()) -> None:
        """Index the mirror's components, but for those named in ``without``."""
        self.mirror = mirror.rstrip("/")
        self.suite = suite
        self._path = urlsplit(self.mirror).path
        index = _without(self._read(f"dists/{suite}/{INDEX}"), without)
        release = _release(self._read(f"dists/{suite}/Release").decode(), index)
        maker = KeyMaker()
        try:
            key = maker.make("archive of b2ct's tests")
            signature = maker.detach(key, release)
            exported = maker.gpg("--export", key.fingerprint)
        finally:
            maker.close()
        self.trust = newc({_INSTALLER_KEYRING: KEYRING.read_bytes() + exported})
        self._own = {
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
        with self.fetch(f"/{path}", {}) as answer:
            return answer.read()

    def fetch(self, path: str, headers: dict[str, str], method: str = "GET") -> HTTPResponse:
        """Ask the mirror; HTTPError is its own answer, OSError that there was none."""
        request = urllib.request.Request(f"{self.mirror}{path}", headers=headers, method=method)
        for last in (False,) * (_TRIES - 1) + (True,):
            try:
                return urllib.request.urlopen(request, timeout=_TIMEOUT_S)
            except (OSError, HTTPException) as error:
                final = isinstance(error, urllib.error.HTTPError) and error.code < 500
                if last or final:
                    raise
                time.sleep(_PAUSE_S)
        raise AssertionError

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        archive = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self._answer("GET")

            def do_HEAD(self) -> None:
                self._answer("HEAD")

            def log_message(self, *_: object) -> None:
                """Say nothing: the guest logs what it fetches."""

            def _answer(self, method: str) -> None:
                path = self.path.removeprefix(archive._path)
                if path in archive._own:
                    self._send(archive._own[path], method)
                    return
                begun = False
                try:
                    asked = self.headers.get("Range")
                    headers = {"Range": asked} if asked else {}
                    with archive.fetch(path, headers, method) as answer:
                        begun = True
                        self.send_response(answer.status)
                        for name in _PASSED_ON:
                            if value := answer.headers.get(name):
                                self.send_header(name, value)
                        self.end_headers()
                        shutil.copyfileobj(answer, self.wfile)
                except urllib.error.HTTPError as error:
                    self.send_error(error.code)
                except (OSError, HTTPException, ValueError) as error:
                    # Too late for another status when a part was sent: the guest sees it cut off.
                    self.close_connection = True
                    if not begun:
                        self.send_error(502, str(error))

            def _send(self, body: bytes, method: str) -> None:
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                if method == "GET":
                    self.wfile.write(body)

        return Handler


def _without(index: bytes, names: Collection[str]) -> bytes:
    """Return the index of components without those of the given names."""
    if not names:
        return index
    entries = lzma.decompress(index).decode().split("\n\n")
    kept = [entry for entry in entries if read_index(entry).keys().isdisjoint(names)]
    return lzma.compress("\n\n".join(kept).encode(), preset=0)


def _release(text: str, index: bytes) -> bytes:
    """Return a Release with the fields of the suite's own, which names one index only."""
    fields = re.split(r"^(?:MD5Sum|SHA1|SHA256):", text, maxsplit=1, flags=re.MULTILINE)[0]
    checksum = hashlib.sha256(index).hexdigest()
    return f"{fields}SHA256:\n {checksum} {len(index)} {INDEX}\n".encode()
