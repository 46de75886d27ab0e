"""Fetch and check a new image, and give the datastore's driver only the checked copy.

The drivers would let qemu-img guess the format, follow references to other files, unpack archives,
and download from any address without verifying TLS.
"""

import fcntl
import http.client
import io
import lzma
import os
import shutil
import signal
import sys
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.etree.ElementTree import Element, SubElement

from ...bans import is_admin
from ...disk_headers import DamagedError, Header
from ...upload_folder import UPLOAD_FOLDER, is_upload
from ...user_text import number_of, printable, text_of
from . import image_files, imports
from .bridges import datastore_of, read_action
from .formats import answering
from .hosts import StepError
from .image_sources import BACKUP_URL, S3_URL, WEB_URL, Transfer, open_source, site_appliance
from .step import Step, oned_client

_MIB = 1 << 20
#: Enough for the metadata of a VHDX.
_STAT_BYTES = 8 * _MIB
#: A slow source must not hold one of the driver's threads for ever.
_STAT_LIMIT_S = 600
_FETCH_LIMIT_S = 24 * 3600
#: ``TYPE`` of the datastore of kernels and context files, and of a CD-ROM image.
_FILE_DATASTORE = "2"
_CDROM = "1"
_READ_ERRORS = (
    *(DamagedError, EOFError, ValueError),
    *(http.client.HTTPException, lzma.LZMAError, zlib.error),
)


def stat(step: Step) -> int:
    """Print a new image's size in MiB. oned asks before it authorises, and names no user."""
    payload = sys.stdin.buffer.read()
    action = read_action(payload)
    source = text_of(action, "IMAGE/PATH")
    if step.driver in ("rsync", "restic", "interactive"):
        if not (BACKUP_URL.fullmatch(source) or step.driver == "interactive"):
            raise StepError("PATH is not the address of a backup")
        return step.run(stdin=payload)
    if not (WEB_URL.fullmatch(source) or is_upload(source)):
        if not Path(source).is_file():
            return step.run(stdin=payload)  # a device or folder, which only an admin may name
        _set(action[0], "PATH", os.path.realpath(source))
    with _reading(_STAT_LIMIT_S), tempfile.TemporaryDirectory() as folder:
        size = _size_of_source(step, action, Path(folder, "head"))
    print(max(-(-size // _MIB), 1))
    return 0


def _size_of_source(step: Step, action: Element, head: Path) -> int:
    """Return the size of the disk in a source, from its first megabytes if possible."""
    with open_source(step, action) as (stream, length):
        if not _is_file(action):
            content = image_files.decompressed(stream) if _decompresses(action) else stream
            is_complete = image_files.store(content, head, _STAT_BYTES)
            header = image_files.inspect(head, is_complete=is_complete)
            if header.format != "raw" or is_complete:
                return header.size
            if content is not stream:
                if WEB_URL.fullmatch(text_of(action, "IMAGE/PATH")):
                    raise StepError("the size of a compressed raw disk is unknown. Use qcow2")
                return header.size + image_files.count_bytes(content)
        if length is None:
            raise StepError("the server does not tell the size of the file")
        return length


def copy(step: Step) -> int:
    """Run a datastore's ``cp`` script on a checked copy of the image's source."""
    action = read_action(sys.stdin.buffer.read())
    source = text_of(action, "IMAGE/PATH")
    owner = number_of(action, "IMAGE/UID")
    by_admin = owner == 0 or is_admin(oned_client().info("one.user.info", owner))
    backup = BACKUP_URL.fullmatch(source)
    if backup and backup.group(2) and step.driver == "ceph":
        # The backup server packs Ceph's own exports; no user has written that archive.
        _forget_user_values(action)
        return imports.run_with_staging(step, action)
    is_s3_appliance = action[-1].tag == "MARKETPLACE" and S3_URL.fullmatch(source)
    if not (WEB_URL.fullmatch(source) or is_upload(source) or backup or is_s3_appliance):
        if not by_admin:
            raise StepError("PATH must be an HTTP or HTTPS address, or a file that you upload")
        imports.refuse_compressed(step, source)
        return imports.run_with_staging(step, action)
    with _work_folder(action) as folder:
        file = folder / "image"
        with _reading(_FETCH_LIMIT_S):
            header = _fetch(step, action, file, by_admin=by_admin)
        exit_code = _hand_over(step, action, file, header)
    if exit_code == 0 and is_upload(source):
        Path(source).unlink()  # others may see the image, and with it the upload's secret name
    return exit_code


def _fetch(step: Step, action: Element, file: Path, *, by_admin: bool) -> Header:
    """Store the image's source in a file, decompress it, and return its checked header."""
    # The quota was charged for SIZE, and the source may have changed since. A file can exceed its
    # disk by tables and snapshots.
    charged_bytes = number_of(action, "IMAGE/SIZE", 0) * _MIB
    max_bytes = sys.maxsize if by_admin else 2 * charged_bytes + 16 * _MIB
    is_plain = _is_file(action) or _is_raw_appliance(action)
    with open_source(step, action, is_admin=by_admin) as (stream, length):
        transfer = Transfer(stream, action, max_bytes)
        content = reader = io.BufferedReader(transfer)
        if not is_plain and _decompresses(action):
            content = image_files.decompressed(reader)
        if not image_files.store(content, file, max_bytes):
            raise StepError("the decompressed source is larger than the image's SIZE")
        transfer.verify(length)
    header = image_files.as_raw(file) if is_plain else image_files.inspect(file)
    # The SIZE of an appliance or a backup does not come from the user, and may be rounded down.
    is_estimated = action[-1].tag == "MARKETPLACE" or BACKUP_URL.match(
        text_of(action, "IMAGE/PATH")
    )
    size = image_files.virtual_size(file, header.format)
    # QEMU rounds a VHD up to whole cylinders.
    if not (by_admin or is_estimated) and size > charged_bytes + _MIB:
        raise StepError("the disk is larger than the image's SIZE")
    return header


def _hand_over(step: Step, action: Element, file: Path, header: Header) -> int:
    """Convert a checked file to the format that the driver stores, and run ``cp`` on it."""
    stored_format = _stored_format(step, action, file, header)
    if stored_format != header.format:
        image_files.convert(file, header.format, stored_format)
    _forget_user_values(action)
    _set(action[0], "PATH", str(file))
    for settings in datastore_of(action).findall("TEMPLATE"):
        _set(settings, "SAFE_DIRS", f"{file.parent}/")
        _set(settings, "NO_DECOMPRESS", "yes")
        _set(settings, "CONVERT", "no")
    if step.driver == "fs":
        os.environ["QEMU_IMG"] = answering(stored_format)
    return imports.run_with_staging(step, action)


def _stored_format(step: Step, action: Element, file: Path, header: Header) -> str:
    """Return the format in which the driver gets an image."""
    if step.driver != "fs":
        # These guess the format once, and store raw. In a qcow2, the content cannot mislead them.
        return "qcow2"
    datastore = datastore_of(action)
    wanted = text_of(datastore, "TEMPLATE/DRIVER")
    if wanted == "raw":
        return "raw"  # even a CD-ROM: on a logical volume, the guest would write a qcow2's header
    if header.format != "raw":
        return "qcow2"
    stays_raw = (
        _is_file(action)
        or text_of(action, "IMAGE/TYPE") == _CDROM
        or text_of(datastore, "TEMPLATE/CONVERT", "yes").lower() != "yes"
        or image_files.is_luks(file)
    )
    return "qcow2" if wanted == "qcow2" and not stays_raw else "raw"


def _is_file(action: Element) -> bool:
    """Return whether the image is a kernel or context file, which never becomes a disk."""
    return text_of(datastore_of(action), "TYPE") == _FILE_DATASTORE


def _decompresses(action: Element) -> bool:
    return text_of(datastore_of(action), "TEMPLATE/NO_DECOMPRESS").lower() != "yes"


def _is_raw_appliance(action: Element) -> bool:
    """Return whether the site's marketplace has recorded the source as a raw disk."""
    if not site_appliance(action):
        return False
    appliance = oned_client().info(
        "one.marketapp.info", number_of(action, "IMAGE/TEMPLATE/FROM_APP")
    )
    return text_of(appliance, "FORMAT") == "raw"


def _forget_user_values(action: Element) -> None:
    """Empty the image's template: the drivers put its checksums into shell commands."""
    for template in action.findall("IMAGE/TEMPLATE"):
        template.clear()


def _set(parent: Element, name: str, value: str) -> None:
    for old in parent.findall(name):
        parent.remove(old)
    SubElement(parent, name).text = value


@contextmanager
def _reading(limit_s: int) -> "Iterator[None]":
    """Report an unreadable source, or one that takes too long, as a failed step."""

    def give_up(*_signal: object) -> None:
        raise StepError(f"reading the image takes more than {limit_s // 60} minutes")

    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(limit_s)
    try:
        yield
    except _READ_ERRORS as error:
        raise StepError(f"the image cannot be read: {printable(str(error), 200)}") from None
    finally:
        signal.alarm(0)


@contextmanager
def _work_folder(action: Element) -> "Iterator[Path]":
    """Yield a private folder among the uploads. Its lock keeps b2ct-uploads from removing it."""
    parent = Path(text_of(datastore_of(action), "BASE_PATH")).parent.resolve() / UPLOAD_FOLDER
    with suppress(OSError):
        parent.mkdir(mode=0o700)
    is_usable = os.access(parent, os.W_OK) and not parent.is_symlink()
    folder = Path(tempfile.mkdtemp(prefix="import.", dir=parent if is_usable else "/var/tmp"))  # noqa: S108
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield folder
    finally:
        shutil.rmtree(folder)
        os.close(descriptor)
