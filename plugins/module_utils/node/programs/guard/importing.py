"""What a user may import as an image, and whether there is room for another upload.

storage_step checks an image's content. But oned gives ``PATH`` to a driver before it authorises the
call, and does not say who has sent it.
"""

import os
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ...bans import is_admin
from ...client import Client, OneError
from ...upload_folder import UPLOAD_NAME, is_upload, web_tmpdir
from . import templates
from .calls import Call
from .questions import raise_unless_refusal
from .values import RejectionError

#: nginx asks this before an upload: the site's limit and the request's length, in bytes.
ROOM_QUESTION = re.compile(rb"GET /upload-room/(\d{1,20})/(\d{0,20})\b")
_DATASTORE_DRIVER = b"/usr/lib/one/mads/one_datastore.rb"
_ROUTING = re.compile(rb"(^|\0)RUBYOPT=[^\0]*-r/usr/libexec/b2ct/route_steps\.rb")
#: Uploads leave this share of their file system to oned and to running VMs.
_KEEP_FREE = 0.02


def check_import(call: Call, as_caller: "Callable[[Call], Client]") -> None:
    """Refuse a user's new image if it names a file that is no upload, or would not be checked."""
    if call.method != "one.image.allocate" or not call.arguments:
        return
    for name, value in templates.values(templates.read(str(call.arguments[0]))):
        if name not in ("PATH", "FROM_APP") or not value:
            continue
        problem = ""
        if name == "PATH" and not (is_upload(value) or re.match("[a-z+]+://", value)):
            problem = "PATH must be an HTTP or HTTPS address, or a file that you upload"
        elif _has_unrouted_driver():
            problem = "oned runs without b2ct's check of images. Ask an admin to deploy again"
        if problem and not _is_from_admin(call, as_caller):
            raise RejectionError(problem)


def _is_from_admin(call: Call, as_caller: "Callable[[Call], Client]") -> bool:
    # With empty credentials, ``Client`` would fall back to oneadmin's auth file.
    try:
        return bool(call.login) and is_admin(as_caller(call).info("one.user.info", -1))
    except OneError as error:
        raise_unless_refusal(error)
        return False


def _has_unrouted_driver() -> bool:
    """Return whether oned's datastore driver was started without route_steps.rb."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to another account
            is_driver = _DATASTORE_DRIVER in (process / "cmdline").read_bytes().split(b"\0")[:2]
            if is_driver and not _ROUTING.search((process / "environ").read_bytes()):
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
