"""What a user may import as an image, and whether there is room for another upload.

storage_step checks an image's content. But oned gives ``PATH`` to a driver before it authorises the
call, and does not say who has sent it.
"""

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

from ...upload_folder import UPLOAD_NAME, is_upload, web_tmpdir
from . import templates
from .attributes import single_values
from .values import RejectionError

#: nginx asks this before an upload: the site's limit and the request's length, in bytes.
ROOM_QUESTION = re.compile(rb"GET /upload-room/(\d{1,20})/(\d{0,20})\b")
_DATASTORE_DRIVER = b"/usr/lib/one/mads/one_datastore.rb"
#: Release 0.6.0 loaded only the first file, and its version did not check images.
_ROUTING = re.compile(rb"(^|\0)RUBYOPT=[^\0]*/route_steps\.rb [^\0]*/user_input\.rb")
#: Uploads leave this share of their file system to oned and to running VMs.
_KEEP_FREE = 0.02


def check_import(template: templates.Template) -> None:
    """Refuse a user's new image if it names a file that is no upload, or would not be checked."""
    paths = single_values(template, "PATH")
    if any(path.startswith("/") and not is_upload(path) for path in paths):
        raise RejectionError("PATH must be an HTTP or HTTPS address, or a file that you upload")
    if (paths or single_values(template, "FROM_APP")) and _has_unrouted_driver():
        raise RejectionError(
            "oned runs without b2ct's check of images. Ask an admin to deploy again"
        )


def _has_unrouted_driver() -> bool:
    """Return whether oned's datastore driver was started without b2ct's Ruby files."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to another account
            is_driver = _DATASTORE_DRIVER in (process / "cmdline").read_bytes().split(b"\0")[:2]
            if not is_driver or not (process / "ns/pid").samefile("/proc/self/ns/pid"):
                continue  # a container's driver serves another oned
            if not _ROUTING.search((process / "environ").read_bytes()):
                return True
    return False


def has_room(limit: bytes, length: bytes) -> bool:
    """Return whether an upload of a known length fits beside those that wait to be imported."""
    if not length:
        return False
    folder = web_tmpdir()
    used_bytes = 0
    for name in filter(UPLOAD_NAME.fullmatch, os.listdir(folder)):  # noqa: PTH208 - only names
        with suppress(FileNotFoundError):
            used_bytes += (folder / name).lstat().st_size
    volume = shutil.disk_usage(folder)
    return int(length) <= min(int(limit) - used_bytes, volume.free - volume.total * _KEEP_FREE)
