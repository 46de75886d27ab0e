"""Download files over HTTP(S), and resume when the connection breaks.

A redirect from https to http is refused. Plain http is allowed where the admin or the catalogue
names it (a mirror inside the site), because a download is verified by its SHA256 and the
distribution's signature, not by the connection.

Retries and redirects are handled here, because ``urllib3.Retry`` does not resume a body that breaks
off, and requests follows a redirect from https to http.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import ssl
import tempfile
import time
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urljoin, urlsplit

import requests
from pydantic import TypeAdapter, ValidationError
from urllib3.exceptions import HTTPError

from b2ct import __version__
from b2ct.downloads.logged_http import LoggedAdapter
from b2ct.downloads.route import route
from b2ct.downloads.store import disk_errors
from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent

_BLOCK_BYTES = 1 << 20
_MAX_REDIRECTS = 8
_MAX_SMALL_FILE_BYTES = 8 << 20
#: Fewer attempts are made while a server has sent nothing, because its name may be wrong.
_ATTEMPTS_WITHOUT_DATA = 3
#: Status codes of temporary errors, which are worth a retry.
_RETRY_STATUS = frozenset({408, 425, 429, 500, 502, 503, 504})


class NotFoundError(B2ctError):
    """The server does not have the file (404, 410), but another server may."""


class _TransientError(Exception):
    """The transfer failed temporarily, and can be retried or resumed."""


@dataclass(frozen=True)
class Retries:
    """How often a broken transfer is retried while no further data arrives.

    ``pause_s`` is the first wait; it doubles with each attempt, up to 30 s.
    """

    attempts: int = 5
    pause_s: float = 1.0


@dataclass(frozen=True)
class FinishedDownload:
    """A complete download that is neither verified nor renamed yet.

    ``resumed``: whether it was assembled from several responses of the server.
    """

    part: Path
    sha256: str
    size: int
    resumed: bool


@dataclass(frozen=True)
class _ResumeInfo:
    """Identifies the remote file of a partial download; ``validator`` is a strong ETag or date."""

    url: str
    validator: str


_RESUME_ADAPTER: TypeAdapter[_ResumeInfo] = TypeAdapter(_ResumeInfo)


def partial_path(target: Path) -> Path:
    """Return the path of an unfinished download of ``target``."""
    return target.with_name(target.name + ".partial")


def _resume_file(part: Path) -> Path:
    """Return the path of the JSON file with the URL and validator of a partial download."""
    return part.with_name(part.name + ".json")


def discard(part: Path) -> None:
    """Delete a partial download and its resume file."""
    part.unlink(missing_ok=True)
    _resume_file(part).unlink(missing_ok=True)


class Client:
    """An HTTP client that retries and resumes downloads, and refuses redirects from https to http.

    It uses the system's CA certificates and the environment's proxy (``https_proxy``,
    ``no_proxy``). For a site, it also uses the site's CAs and proxy (:mod:`b2ct.downloads.route`).
    """

    def __init__(self, retries: Retries | None = None, timeout_s: float = 30.0) -> None:
        self._retries = retries or Retries()
        self._timeout = timeout_s
        self._session = requests.Session()
        for scheme in ("http://", "https://"):
            self._session.mount(scheme, LoggedAdapter())
        self._session.headers["User-Agent"] = f"b2ct/{__version__}"
        self._session.headers["Accept-Encoding"] = "identity"
        # requests has its own CA certificates, but a site's own CA is among the system's. (Inside
        # requests, REQUESTS_CA_BUNDLE and CURL_CA_BUNDLE override both.)
        system_ca_file = os.environ.get("SSL_CERT_FILE") or ssl.get_default_verify_paths().cafile
        if system_ca_file and Path(system_ca_file).is_file():
            self._session.verify = system_ca_file

    @cached_property
    def _ca_bundle(self) -> str | None:
        """The path of a CA bundle that includes the site's CAs, or None if the site has none.

        The file is temporary, and is removed with this client.
        """
        if not route().trust:
            return None
        folder = tempfile.mkdtemp(prefix="b2ct-trust-")
        weakref.finalize(self, shutil.rmtree, folder, ignore_errors=True)
        return str(route().write_bundle(Path(folder)))

    def get_small_file(self, url: str) -> bytes:
        """Return the current content of a small file: a checksum list, a signature or a key.

        HTTP caches are bypassed, because an older copy could lack the latest revocations.
        """
        failures = 0
        while True:
            try:
                with self._get_following_redirects(url, {"Cache-Control": "no-cache"}) as response:
                    _check_status(response, url)
                    body = bytearray()
                    for block in _body_blocks(response):
                        body += block
                        if len(body) > _MAX_SMALL_FILE_BYTES:
                            raise B2ctError(f"{url} is not a list or a key: it is too large")
                    return bytes(body)
            except _TransientError as error:
                failures += 1
                self._wait_or_give_up(url, failures, error, has_data=False, progress=silent)

    @contextmanager
    def download(
        self, url: str, target: Path, progress: Progress = silent
    ) -> Iterator[FinishedDownload]:
        """Download ``target`` to a partial file, and yield that for verification.

        The body of the ``with`` renames or discards it. Until then, the partial file is locked
        against a second run. After a failure it is kept only if the server supports resuming.
        """
        part = partial_path(target)
        with disk_errors(part):
            file = part.open("a+b")
        with file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                raise B2ctError(
                    f"{target.name} is being downloaded by another run of b2ct", "wait for it"
                ) from error
            try:
                yield self._download_with_retries(url, part, file, progress)
            finally:
                if part.exists() and not (_resume_file(part).exists() and part.stat().st_size):
                    discard(part)

    def _download_with_retries(
        self, url: str, part: Path, file: BinaryIO, progress: Progress
    ) -> FinishedDownload:
        """Complete the partial file, resuming after each temporary failure.

        The count of failures starts again whenever an attempt has brought new data. The result is
        marked as resumed if its data comes from several responses, including those of an earlier
        run.
        """
        activity = f"downloading {part.name.removesuffix('.partial')}"
        transfer = _PartialDownload(url, part, file)
        failures = 0
        response_count = 0
        if transfer.size:
            progress(f"reading {part.name}", 0, transfer.size)
            transfer.hash_existing(progress)
            response_count = 1
        while True:
            size_before = transfer.size
            try:
                with self._get_following_redirects(url, transfer.headers()) as response:
                    if response.status_code == requests.codes.requested_range_not_satisfiable:
                        # The partial file is not, or no longer, the beginning of the server's file.
                        transfer.restart()
                        response_count = 0
                        raise _TransientError("the server has a shorter file")
                    _check_status(response, url)
                    if transfer.begin(response):
                        response_count = 0
                    response_count += 1
                    progress(activity, transfer.size, transfer.total)
                    for block in _body_blocks(response):
                        transfer.write(block)
                        progress(activity, transfer.size, transfer.total)
                if transfer.total and transfer.size != transfer.total:
                    raise _TransientError("the server closed the connection early")
                transfer.finish()
                return FinishedDownload(part, transfer.sha256(), transfer.size, response_count > 1)
            except _TransientError as error:
                failures = 1 if transfer.size > size_before else failures + 1
                has_data = transfer.size > 0
                self._wait_or_give_up(url, failures, error, has_data=has_data, progress=progress)

    def _get_following_redirects(self, url: str, headers: dict[str, str]) -> requests.Response:
        """Send a GET and follow allowed redirects; return the response, status unchecked."""
        for _ in range(_MAX_REDIRECTS):
            host = urlsplit(url).netloc
            proxy = route().proxy and route().proxy_for(url)
            try:
                response = self._session.get(
                    url,
                    headers=headers,
                    stream=True,
                    timeout=self._timeout,
                    allow_redirects=False,
                    proxies={"all": proxy} if proxy else None,
                    verify=self._ca_bundle,
                )
            except requests.exceptions.SSLError as error:
                raise B2ctError(
                    f"no trusted TLS connection to {host}: {innermost_reason(error)}",
                    "check the clock; add a CA of your site to site.trust, to the system's "
                    "certificates, or into the file that SSL_CERT_FILE names",
                ) from error
            except (requests.exceptions.ConnectionError, requests.exceptions.Timeout) as error:
                raise _TransientError(innermost_reason(error)) from error
            except requests.exceptions.RequestException as error:
                raise B2ctError(f"cannot request {url}: {innermost_reason(error)}") from error
            if not response.is_redirect:
                return response
            response.close()
            redirect_url = urljoin(url, response.headers["location"])
            if urlsplit(redirect_url).scheme not in {"http", "https"}:
                raise B2ctError(f"{url} redirects to {redirect_url}, which is not on the web")
            if urlsplit(url).scheme == "https" and urlsplit(redirect_url).scheme != "https":
                raise B2ctError(
                    f"{url} redirects from https to {redirect_url}: refused",
                    "name another server",
                )
            url = redirect_url
        raise B2ctError(f"{url}: more than {_MAX_REDIRECTS} redirects", "try another mirror")

    def _wait_or_give_up(
        self, url: str, failures: int, error: Exception, *, has_data: bool, progress: Progress
    ) -> None:
        """Wait before the next attempt, with exponential backoff, or raise after the last one.

        While no data has arrived (``has_data``), fewer attempts are made, because the server's name
        may be wrong.
        """
        attempts = self._retries.attempts
        if failures >= (attempts if has_data else min(attempts, _ATTEMPTS_WITHOUT_DATA)):
            raise B2ctError(
                f"cannot get {url}: {error}",
                "check the network and the proxy (site.proxy, https_proxy), then run it again: the "
                "download is continued; or name another mirror",
            ) from error
        wait_s = min(30.0, self._retries.pause_s * 2 ** (failures - 1))
        progress(f"{error}; trying again in {wait_s:.0f} s", 0, 0)
        time.sleep(wait_s)


class _PartialDownload:
    """A partial file that is being downloaded, with the running SHA256 of its content."""

    def __init__(self, url: str, part: Path, file: BinaryIO) -> None:
        self._url = url
        self._part = part
        self._file = file
        self._hash = hashlib.sha256()
        self.size = 0
        self.total = 0
        self._resume: _ResumeInfo | None = None
        with suppress(OSError, ValidationError):
            self._resume = _RESUME_ADAPTER.validate_json(_resume_file(part).read_bytes())
        # Validators differ between mirrors of the same file, so resume only from the same URL.
        if self._resume is None or self._resume.url != url:
            self.restart()
        else:
            self.size = file.seek(0, os.SEEK_END)

    def hash_existing(self, progress: Progress) -> None:
        """Hash the data that an earlier run has downloaded."""
        self._file.seek(0)
        hashed_bytes = 0
        while block := self._file.read(_BLOCK_BYTES):
            self._hash.update(block)
            hashed_bytes += len(block)
            progress(f"reading {self._part.name}", hashed_bytes, self.size)

    def restart(self) -> None:
        """Discard the data so far, and start from the first byte."""
        self._resume = None
        _resume_file(self._part).unlink(missing_ok=True)
        self._file.truncate(0)
        self._hash = hashlib.sha256()
        self.size = 0

    def headers(self) -> dict[str, str]:
        """Return the headers that request the rest, if the server still has the same file."""
        if not self.size or self._resume is None:
            return {}
        return {"Range": f"bytes={self.size}-", "If-Range": self._resume.validator}

    def begin(self, response: requests.Response) -> bool:
        """Prepare to receive a response, and return whether it starts from byte 0.

        A 206 must continue exactly where the partial file ends. A 200 has the whole file, so the
        data so far is discarded.
        """
        length = _int_or_zero(response.headers.get("content-length"))
        if response.status_code == requests.codes.partial_content:
            content_range = response.headers.get("content-range", "")
            match = re.fullmatch(r"bytes (\d+)-\d+/(\d+|\*)", content_range)
            if match is None or int(match[1]) != self.size:
                self.restart()
                raise _TransientError(f"the server answered with another range ({content_range})")
            self.total = _int_or_zero(match[2]) or self.size + length
            from_start = False
        else:
            self.restart()
            self.total = length
            self._save_validator(response)
            from_start = True
        self._check_space()
        return from_start

    def write(self, block: bytes) -> None:
        """Append a block to the file, and add it to the hash."""
        with disk_errors(self._part):
            self._file.write(block)
            self._file.flush()
        self._hash.update(block)
        self.size += len(block)

    def finish(self) -> None:
        """Sync the file to the disk."""
        with disk_errors(self._part):
            self._file.flush()
            os.fsync(self._file.fileno())

    def sha256(self) -> str:
        """Return the SHA256 of the data so far."""
        return self._hash.hexdigest()

    def _save_validator(self, response: requests.Response) -> None:
        """Save the ETag or date that a later request needs to resume this download.

        If-Range accepts only a strong ETag, which starts with a quote, or else Last-Modified (RFC
        9110, 13.1.5). Nothing is saved if the server does not support ranges.
        """
        etag = response.headers.get("etag", "")
        validator = response.headers.get("last-modified", "")
        if etag.startswith('"'):
            validator = etag
        if not validator or response.headers.get("accept-ranges", "").lower() == "none":
            return
        self._resume = _ResumeInfo(self._url, validator)
        with disk_errors(self._part):
            _resume_file(self._part).write_bytes(_RESUME_ADAPTER.dump_json(self._resume))

    def _check_space(self) -> None:
        """Raise B2ctError if the rest of the file does not fit on the disk."""
        remaining_bytes = self.total - self.size
        free_bytes = shutil.disk_usage(self._part.parent).free
        if remaining_bytes > free_bytes:
            raise B2ctError(
                f"{self._part.parent} has {free_bytes >> 20} MiB free, "
                f"{self._part.name.removesuffix('.partial')} needs"
                f" {-(-remaining_bytes >> 20)} MiB more",
                "free some space, or set B2CT_BASE_DIR to a larger disk",
            )


def _check_status(response: requests.Response, url: str) -> None:
    """Raise unless the status is 200 or 206; the exception type says whether to retry."""
    if response.status_code in {requests.codes.not_found, requests.codes.gone}:
        raise NotFoundError(
            f"{url} is not there ({response.status_code})",
            "it may have moved; for a base medium, see b2ct base fetch ID --mirror URL",
        )
    if response.status_code in _RETRY_STATUS:
        raise _TransientError(f"the server answers {response.status_code} {response.reason}")
    if response.status_code not in {requests.codes.ok, requests.codes.partial_content}:
        raise B2ctError(
            f"{url}: the server answers {response.status_code} {response.reason}",
            "try another mirror",
        )


def _body_blocks(response: requests.Response) -> Iterator[bytes]:
    """Yield the body without decoding it; a body that is too short is an error."""
    try:
        yield from response.raw.stream(_BLOCK_BYTES, decode_content=False)
    except (HTTPError, ConnectionError, TimeoutError, ssl.SSLError) as error:
        raise _TransientError(innermost_reason(error)) from error


def _int_or_zero(text: str | None) -> int:
    return int(text) if text and text.isdigit() else 0


def innermost_reason(error: BaseException) -> str:
    """Return the innermost cause of an error of requests or urllib3, as readable text.

    These libraries nest exceptions in ``reason`` or in ``args``. A leading description of the
    connection object is removed.
    """
    while True:
        inner: object = getattr(error, "reason", None)
        if not isinstance(inner, BaseException):
            inner = next(
                (argument for argument in error.args if isinstance(argument, BaseException)), None
            )
        if not isinstance(inner, BaseException):
            break
        error = inner
    return re.sub(r"^<?[\w.]*Connection\w*(\([^)]*\))?>?: ", "", str(error))
