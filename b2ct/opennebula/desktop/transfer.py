"""Copy disks between the workstation and OpenNebula's datastores, by way of temporary images.

The name of a temporary image says which import or export has made it. Each of these runs only once
at a time, so it can remove the images that a killed run has left.
"""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.image.desktop.scratch import read_blocks, size_of
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.node.packing import script_of
from b2ct.node.user_text import printable, write_xml
from b2ct.node.vms import MINE
from b2ct.opennebula.desktop import on_frontend
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.oned import Oned, RefusedError, open_oned
from b2ct.remote.connection import NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.text import debug
from b2ct.text.console import say
from iso_builder.progress import Progress

#: The name of a temporary image; its group is the name of the transfer.
TEMPORARY: Final = re.compile(r"b2ct-((?:import|export)-.+)-part\d+")
#: States of an image (include/Image.h).
READY = "1"
LOCKED = "4"
ERROR = "5"
DELETE = "7"
DRIVERS: Final = f"{ONEADMIN_HOME}/remotes/datastore"
_PAUSE_S: Final = 0.5
_END_S: Final = 30.0


@dataclass(frozen=True)
class Transfer:
    """One import or export. ``limit_s`` is how long OpenNebula may work on one image."""

    oned: Oned
    name: str
    limit_s: float
    progress: Progress
    _requests: IO[bytes]
    _answers: IO[bytes]
    _errors: IO[bytes]

    def image_name(self, number: int) -> str:
        """Return a name for a temporary image."""
        return f"b2ct-{self.name}-part{number}"

    def upload(self, file: IO[bytes], what: str) -> str:
        """Copy a file to the front-end, in place of the previous one, and return its path."""
        with self._talking():
            on_frontend.send(self._requests, ["put"])
            content = read_blocks(file, f"uploading {what}", size_of(file), self.progress)
            on_frontend.send_file(self._requests, content)
            return str(json.loads(self._answers.readline()))

    def download(self, image: Element, what: str) -> Iterator[bytes]:
        """Yield the content of an image."""
        store = self.oned.info("one.datastore.info", int(image.findtext("DATASTORE_ID", "")))
        both = Element("DS_DRIVER_ACTION_DATA")
        both.extend([image, store])
        source = image.findtext("SOURCE")
        driver_folder = f"{DRIVERS}/{store.findtext('DS_MAD')}"
        request = ["get", source, driver_folder, image.findtext("ID"), write_xml(both)]
        return self._receive(request, what)

    def read(self, path: str, what: str) -> Iterator[bytes]:
        """Yield the content of a file on the front-end."""
        return self._receive(["get", path, "", "", ""], what)

    def _receive(self, request: list[str | None], what: str) -> Iterator[bytes]:
        done = 0
        with self._talking():
            on_frontend.send(self._requests, request)
            for block in on_frontend.receive_file(self._answers):
                done += len(block)
                self.progress(f"downloading {what}", done, 0)
                yield block

    def finished(self, number: int, what: str) -> Element:
        """Wait until OpenNebula has written an image or has failed, and return the image."""
        pauses = self._pauses(f"copying {what}")
        while (image := self.oned.info("one.image.info", number)).findtext("STATE") == LOCKED:
            next(pauses)
        return image

    def begin(self) -> None:
        """Refuse a second run, and remove what a killed one has left."""
        with self._talking():
            self._requests.write(on_frontend.BEGIN)
            self._requests.flush()
            alone = json.loads(self._answers.readline())
        if not alone:
            raise B2ctError(
                f"another {self.name.replace('-', ' of ', 1)} is running", "wait until it has ended"
            )
        for number in self._temporary():
            with contextlib.suppress(RefusedError):  # it was being removed
                self.finished(number, f"image {number} of an earlier run")
        self.remove_images()
        pauses = self._pauses("removing the images of an earlier run")
        while DELETE in self._temporary().values():
            next(pauses)

    def remove_images(self) -> None:
        """Remove the temporary images. Oned refuses that for one that it is still writing."""
        for number, state in self._temporary().items():
            if state != DELETE:
                self.oned.call("one.image.delete", number)

    def _temporary(self) -> dict[int, str]:
        states = {}
        for image in self.oned.pool("one.imagepool.info", owner=MINE):
            match = TEMPORARY.fullmatch(image.findtext("NAME", ""))
            if match and match[1] == self.name:
                states[int(image.findtext("ID", ""))] = image.findtext("STATE", "")
        return states

    def _pauses(self, what: str) -> Iterator[None]:
        end = time.monotonic() + self.limit_s
        while time.monotonic() < end:
            self.progress(f"OpenNebula is {what}", 0, 0)
            time.sleep(_PAUSE_S)
            yield
        raise B2ctError(
            f"OpenNebula is still {what} after {self.limit_s:.0f} s",
            f"see /var/log/one/oned.log on {self.oned.name}, or give it more time with --timeout",
        )

    @contextlib.contextmanager
    def _talking(self) -> Iterator[None]:
        try:
            yield
        except (BrokenPipeError, ValueError):
            with contextlib.suppress(BrokenPipeError):
                self._requests.close()
            while self._answers.read(1 << 20):  # until it has ended, and said why
                pass
            self._errors.seek(0)
            lines = self._errors.read().decode(errors="replace").strip().splitlines()
            reason = printable(lines[-1]) if lines else "the connection ended"
            raise B2ctError(
                f"{self.oned.name}: cannot copy: {reason}",
                "remove the cause, and try again; an import needs free space in /var/tmp there",
            ) from None


@contextlib.contextmanager
def open_transfer(
    hosts: RemoteHosts, front: Frontend, name: str, limit_s: float, progress: Progress
) -> Iterator[Transfer]:
    """Begin the transfer ``import-NAME`` or ``export-ID``; remove its temporary images afterwards.

    :raises B2ctError: it is running already.
    """
    # With a wrong password, sudo would wait for another one on the program's input.
    if (login := hosts.run(front.name, "true")).code:
        raise B2ctError(f"{front.name}: {login.reason}")
    source = script_of(Path(on_frontend.__file__))
    words = ["python3", "-c", source, front.auth_file, front.copy_folder]
    backend = NodeBackend(hosts.connections[front.name], hosts.sockets, 0)
    argv, typed = backend.call(f"exec {shlex.join([*words, name])}")
    with (
        debug.timed("ssh", front.name, f"transfer {name}"),
        tempfile.TemporaryFile() as errors,
        open_oned(hosts, front) as oned,
    ):
        pipe = subprocess.PIPE
        # In its own session it keeps the lock after Ctrl-C, until the images are removed.
        program = subprocess.Popen(
            argv, stdin=pipe, stdout=pipe, stderr=errors, start_new_session=True
        )
        assert program.stdin is not None
        assert program.stdout is not None
        transfer = Transfer(oned, name, limit_s, progress, program.stdin, program.stdout, errors)
        try:
            program.stdin.write(typed or b"")
            transfer.begin()
            try:
                yield transfer
            finally:
                _clean_up(hosts, front, transfer)
        finally:
            program.stdout.close()
            with contextlib.suppress(BrokenPipeError):
                program.stdin.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                program.wait(_END_S)
            program.kill()
            program.wait()


def _clean_up(hosts: RemoteHosts, front: Frontend, transfer: Transfer) -> None:
    try:
        # After Ctrl-C, the first client may still have the answer to an interrupted call.
        with open_oned(hosts, front) as oned:
            replace(transfer, oned=oned).remove_images()
    except B2ctError as error:
        say(f"Images b2ct-{transfer.name}-part* are left until the next run: {error.message}")
