"""The folders of certificates and of the authority."""

import contextlib
import fcntl
import grp
import json
import os
import pwd
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from .pem import TlsError

SERVICES = Path(os.environ.get("B2CT_TLS_SERVICES", "/etc/b2ct/tls"))
AUTHORITY = Path(os.environ.get("B2CT_TLS_AUTHORITY", "/etc/b2ct/ca"))
PUBLISHED = Path(os.environ.get("B2CT_TLS_PUBLISHED", "/var/lib/b2ct/tls"))
#: Of the authority's folder, in its file ``format``; a folder without that file has format 1.
FORMAT = "1"
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


def checked_name(name: str) -> str:
    """Return a name, or raise an error if it is not safe as the name of a folder."""
    if not NAME.fullmatch(name):
        raise TlsError(f"{name!r} is not a valid name of a certificate or node")
    return name


def write(path: Path, text: str, mode: int, owner: str = "root", group: str = "root") -> None:
    """Replace a file atomically, with its final owner and mode."""
    is_root = os.geteuid() == 0
    ids = (pwd.getpwnam(owner).pw_uid, grp.getgrnam(group).gr_gid) if is_root else (-1, -1)
    replace_file(path, text, mode, *ids)


@contextlib.contextmanager
def locked(folder: Path) -> "Iterator[None]":
    """Lock a folder, so that only one process at a time changes it; refuse a newer format."""
    with (folder / ".lock").open("w") as stream:
        fcntl.flock(stream, fcntl.LOCK_EX)
        marker = folder / "format"
        found = marker.read_text(errors="replace").strip() if marker.exists() else FORMAT
        if found != FORMAT:
            raise TlsError(
                f"{folder} was written by a newer b2ct: it has format {found[:20]!r}; update b2ct"
            )
        yield


def settings_of(name: str) -> "dict[str, Any]":
    """Return the role's settings of a certificate."""
    path = SERVICES / checked_name(name) / "service.json"
    try:
        settings = json.loads(path.read_text())
    except (OSError, ValueError) as error:
        raise TlsError(f"{path} cannot be read: {error}") from None
    assert isinstance(settings, dict)
    return settings
