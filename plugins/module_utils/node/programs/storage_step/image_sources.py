"""Open the source of a new image: a URL, an upload, an appliance or a backup."""

import hashlib
import io
import os
import re
import stat
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any
from xml.etree.ElementTree import Element

from ...appliances import FILE_NAME, FOLDER
from ...user_text import text_of
from .bridges import datastore_of, encode_action
from .download import open_url
from .download_rules import DownloadRules
from .hosts import StepError
from .step import Step

WEB_URL = re.compile("https?://.*", re.DOTALL)
#: As tm_mad/lib/backup.rb writes it: datastore, job, increments, and the file's path.
BACKUP_URL = re.compile(r"(rsync|restic)(\+rbd)?://\d+/-?\d*/[\w:,]+(/+(?!\.\.)[\w.-]+)+", re.ASCII)
S3_URL = re.compile(r"s3://[\w.-]+/[\w.-]+", re.ASCII)
#: Bash imports this function. It overrules the option -k of downloader.sh.
_VERIFYING_CURL = {"BASH_FUNC_curl%%": '() { command curl "$@" --no-insecure; }'}
_RATE_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}


def site_appliance(action: Element) -> "Path | None":
    """Return the image's file in the site's own marketplace, if it comes from there."""
    market = action[-1]
    if market.tag != "MARKETPLACE" or text_of(market, "TEMPLATE/PUBLIC_DIR") != FOLDER:
        return None
    # Only the name counts: an appliance keeps its URL when the site's address changes.
    name = text_of(action, "IMAGE/PATH").rpartition("/")[2]
    if text_of(market, "UID") != "0" or not FILE_NAME.fullmatch(name):
        return None
    return Path(FOLDER, name)


@contextmanager
def open_source(
    step: Step, action: Element, *, is_admin: bool = False
) -> "Iterator[tuple[Any, int | None]]":
    """Yield a reader of the image's source, and its length if that is known."""
    source = str(site_appliance(action) or text_of(action, "IMAGE/PATH"))
    if WEB_URL.fullmatch(source):
        rules = DownloadRules([], ["0.0.0.0/0", "::/0"]) if is_admin else DownloadRules.of_site()
        with open_url(source, rules) as response:
            yield response, response.length
    elif source.startswith("/"):
        with os.fdopen(os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode):
                raise StepError("the image is not a regular file")
            yield file, status.st_size
    else:
        with _downloader(step, action, source) as pipe:
            yield pipe, None


@contextmanager
def _downloader(step: Step, action: Element, url: str) -> "Iterator[IO[bytes] | None]":
    """Yield the output of OpenNebula's downloader, which has the logins for backups and S3."""
    command = [str(Path(step.script).parents[1] / "downloader.sh"), "--nodecomp", url, "-"]
    market = Element(action.tag)
    market.extend(action.findall("MARKETPLACE")[-1:])
    environment = dict(os.environ, DRV_ACTION=encode_action(market).decode(), **_VERIFYING_CURL)
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=environment
    ) as process:
        yield process.stdout
    if process.returncode:
        raise StepError("the image cannot be read from its source")


class Transfer(io.RawIOBase):
    """Reads a source within a limit and ``LIMIT_TRANSFER_BW``, and computes its checksums."""

    def __init__(self, stream: "IO[bytes]", action: Element, max_bytes: int) -> None:
        super().__init__()
        self._stream = stream
        self._max_bytes = max_bytes
        self._read_bytes = 0
        self._started = time.monotonic()
        rate = text_of(datastore_of(action), "TEMPLATE/LIMIT_TRANSFER_BW").lower()
        match = re.fullmatch(r"(\d+)([kmg]?)", rate)
        is_limited = match and WEB_URL.fullmatch(text_of(action, "IMAGE/PATH"))
        self._rate = (
            int(match.group(1)) * _RATE_UNITS[match.group(2)] if match and is_limited else 0
        )
        self._checksums = []
        for name in ("MD5", "SHA1"):
            expected = text_of(action, f"IMAGE/TEMPLATE/{name}").strip().lower()
            if expected:
                self._checksums.append((hashlib.new(name.lower()), expected))

    def readable(self) -> bool:
        """Return True, as ``io`` requires of a reader."""
        return True

    def readinto(self, buffer: Any) -> int:  # noqa: ANN401 - any writable buffer
        """Fill a buffer from the source, and return the number of bytes."""
        chunk = self._stream.read(len(buffer))
        buffer[: len(chunk)] = chunk
        self._read_bytes += len(chunk)
        if self._read_bytes > self._max_bytes:
            raise StepError("the source is larger than the image's SIZE")
        for checksum, _expected in self._checksums:
            checksum.update(chunk)
        if self._rate:
            time.sleep(max(self._started + self._read_bytes / self._rate - time.monotonic(), 0))
        return len(chunk)

    def verify(self, length: "int | None") -> None:
        """Read the rest, and refuse a source that has ended early or has another checksum."""
        while self.read(io.DEFAULT_BUFFER_SIZE):
            pass
        if length not in (None, self._read_bytes):
            raise StepError(f"the source has ended after {self._read_bytes} of {length} bytes")
        for checksum, expected in self._checksums:
            if checksum.hexdigest() != expected:
                raise StepError(f"the {checksum.name.upper()} checksum does not match")
