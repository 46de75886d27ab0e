"""Copy disks between the workstation and OpenNebula's datastores, by way of temporary images.

A temporary image is named after the import or export that created it. A transfer of a given name
never runs twice at once, so it can safely delete the images that a killed run left behind.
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
from b2ct.opennebula.desktop import on_frontend
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.oned import Oned, RefusedError, open_oned
from b2ct.remote.connection import NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.packing import script_of
from b2ct.shared.node.user_text import printable, write_xml
from b2ct.shared.node.vms import MINE
from b2ct.text import debug
from b2ct.text.console import say
from iso_builder.progress import Progress

#: Matches the name of a temporary image; group 1 is the name of the transfer.
TEMPORARY_IMAGE_NAME: Final = re.compile(r"b2ct-((?:import|export)-.+)-part\d+")
#: States of an image (include/Image.h).
READY = "1"
LOCKED = "4"
ERROR = "5"
DELETE = "7"
DRIVERS: Final = f"{ONEADMIN_HOME}/remotes/datastore"
_POLL_INTERVAL_S: Final = 0.5
_EXIT_TIMEOUT_S: Final = 30.0


@dataclass(frozen=True)
class Transfer:
    """A running import or export, with its connections to oned and to the front-end.

    ``limit_s`` is the timeout for OpenNebula's work on one image. The three streams are stdin,
    stdout and stderr of the ``on_frontend`` program, which receives and sends the files.
    """

    oned: Oned
    name: str
    limit_s: float
    progress: Progress
    _requests: IO[bytes]
    _responses: IO[bytes]
    _errors: IO[bytes]

    def image_name(self, part_number: int) -> str:
        """Return the name of this transfer's temporary image with the given part number."""
        return f"b2ct-{self.name}-part{part_number}"

    def upload(self, file: IO[bytes], label: str) -> str:
        """Copy a file to the front-end, replacing the previous upload, and return its path."""
        with self._reporting_remote_errors():
            on_frontend.send(self._requests, ["put"])
            content = read_blocks(file, f"uploading {label}", size_of(file), self.progress)
            on_frontend.send_file(self._requests, content)
            return str(json.loads(self._responses.readline()))

    def download(self, image: Element, label: str) -> Iterator[bytes]:
        """Yield the content of an image, block by block."""
        datastore = self.oned.info("one.datastore.info", int(image.findtext("DATASTORE_ID", "")))
        action_data = Element("DS_DRIVER_ACTION_DATA")
        action_data.extend([image, datastore])
        source = image.findtext("SOURCE")
        driver_folder = f"{DRIVERS}/{datastore.findtext('DS_MAD')}"
        request = ["get", source, driver_folder, image.findtext("ID"), write_xml(action_data)]
        return self._receive(request, label)

    def read(self, path: str, label: str) -> Iterator[bytes]:
        """Yield the content of a file on the front-end."""
        return self._receive(["get", path, "", "", ""], label)

    def _receive(self, request: list[str | None], label: str) -> Iterator[bytes]:
        """Send a ``get`` request and yield the blocks of the response, reporting progress."""
        received_bytes = 0
        with self._reporting_remote_errors():
            on_frontend.send(self._requests, request)
            for block in on_frontend.receive_file(self._responses):
                received_bytes += len(block)
                self.progress(f"downloading {label}", received_bytes, 0)
                yield block

    def wait_for_image(self, image_id: int, label: str) -> Element:
        """Wait until OpenNebula has written an image or has failed to, and return the image.

        The image is LOCKED while it is being written. The caller must check its final state.
        """
        polls = self._poll_until_timeout(f"copying {label}")
        while (image := self.oned.info("one.image.info", image_id)).findtext("STATE") == LOCKED:
            next(polls)
        return image

    def begin(self) -> None:
        """Take this transfer's lock on the front-end, and delete the images that a killed run left.

        :raises B2ctError: a transfer of the same name is already running.
        """
        with self._reporting_remote_errors():
            self._requests.write(on_frontend.BEGIN)
            self._requests.flush()
            has_lock = json.loads(self._responses.readline())
        if not has_lock:
            raise B2ctError(
                f"another {self.name.replace('-', ' of ', 1)} is running", "wait until it has ended"
            )
        for image_id in self._temporary_image_states():
            with contextlib.suppress(RefusedError):  # the image was already being deleted
                self.wait_for_image(image_id, f"image {image_id} of an earlier run")
        self.remove_images()
        polls = self._poll_until_timeout("removing the images of an earlier run")
        while DELETE in self._temporary_image_states().values():
            next(polls)

    def remove_images(self) -> None:
        """Delete the temporary images. Oned refuses to delete one that it is still writing."""
        for image_id, state in self._temporary_image_states().items():
            if state != DELETE:
                self.oned.call("one.image.delete", image_id)

    def _temporary_image_states(self) -> dict[int, str]:
        """Return the state of each of this transfer's temporary images, by image ID."""
        states = {}
        for image in self.oned.pool("one.imagepool.info", owner=MINE):
            match = TEMPORARY_IMAGE_NAME.fullmatch(image.findtext("NAME", ""))
            if match and match[1] == self.name:
                states[int(image.findtext("ID", ""))] = image.findtext("STATE", "")
        return states

    def _poll_until_timeout(self, activity: str) -> Iterator[None]:
        """Sleep for one poll interval per iteration; raise B2ctError after ``limit_s``."""
        deadline = time.monotonic() + self.limit_s
        while time.monotonic() < deadline:
            self.progress(f"OpenNebula is {activity}", 0, 0)
            time.sleep(_POLL_INTERVAL_S)
            yield
        raise B2ctError(
            f"OpenNebula is still {activity} after {self.limit_s:.0f} s",
            f"see /var/log/one/oned.log on {self.oned.name}, or give it more time with --timeout",
        )

    @contextlib.contextmanager
    def _reporting_remote_errors(self) -> Iterator[None]:
        """Turn a broken connection into a B2ctError with the remote program's last error.

        When the program has exited, a write raises BrokenPipeError, and parsing its empty response
        raises ValueError.
        """
        try:
            yield
        except (BrokenPipeError, ValueError):
            with contextlib.suppress(BrokenPipeError):
                self._requests.close()
            # wait until the program has exited and written its error
            while self._responses.read(1 << 20):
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
    hosts: RemoteHosts, frontend: Frontend, name: str, limit_s: float, progress: Progress
) -> Iterator[Transfer]:
    """Start the file transfer program on the front-end, and yield a Transfer that uses it.

    ``name`` is ``import-NAME`` or ``export-ID``. The transfer's temporary images are deleted on
    exit.

    :raises B2ctError: a transfer of this name is already running.
    """
    # Test the login first: with a wrong password, sudo would wait for another on the program's
    # stdin.
    if (login_check := hosts.run(frontend.name, "true")).code:
        raise B2ctError(f"{frontend.name}: {login_check.reason}")
    source = script_of(Path(on_frontend.__file__))
    remote_argv = ["python3", "-c", source, frontend.auth_file, frontend.copy_folder]
    backend = NodeBackend(hosts.connections[frontend.name], hosts.sockets, 0)
    argv, initial_stdin = backend.call(f"exec {shlex.join([*remote_argv, name])}")
    with (
        debug.timed("ssh", frontend.name, f"transfer {name}"),
        tempfile.TemporaryFile() as errors,
        open_oned(hosts, frontend) as oned,
    ):
        pipe = subprocess.PIPE
        # In its own session the program survives Ctrl-C, and keeps the lock until the images are
        # deleted.
        program = subprocess.Popen(
            argv, stdin=pipe, stdout=pipe, stderr=errors, start_new_session=True
        )
        assert program.stdin is not None
        assert program.stdout is not None
        transfer = Transfer(oned, name, limit_s, progress, program.stdin, program.stdout, errors)
        try:
            program.stdin.write(initial_stdin or b"")
            transfer.begin()
            try:
                yield transfer
            finally:
                _remove_temporary_images(hosts, frontend, transfer)
        finally:
            program.stdout.close()
            with contextlib.suppress(BrokenPipeError):
                program.stdin.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                program.wait(_EXIT_TIMEOUT_S)
            program.kill()
            program.wait()


def _remove_temporary_images(hosts: RemoteHosts, frontend: Frontend, transfer: Transfer) -> None:
    """Delete the transfer's temporary images, or warn that the next run will have to."""
    try:
        # Use a new client: after Ctrl-C, the first may still hold the response to an interrupted
        # call.
        with open_oned(hosts, frontend) as oned:
            replace(transfer, oned=oned).remove_images()
    except B2ctError as error:
        say(f"Images b2ct-{transfer.name}-part* are left until the next run: {error.message}")
