"""The folders of the services' certificates and of the CA, and safe writes to them."""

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

SERVICES_DIR = Path(os.environ.get("B2CT_TLS_SERVICES", "/etc/b2ct/tls"))
CA_DIR = Path(os.environ.get("B2CT_TLS_AUTHORITY", "/etc/b2ct/ca"))
PUBLISHED_DIR = Path(os.environ.get("B2CT_TLS_PUBLISHED", "/var/lib/b2ct/tls"))
#: Format version of the CA's folder, stored in the file ``format``. No such file means format 1.
CA_FORMAT = "1"
SAFE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


def checked_name(name: str) -> str:
    """Return a name, or raise an error if it is not safe as the name of a folder."""
    if not SAFE_NAME.fullmatch(name):
        raise TlsError(f"{name!r} is not a valid name of a certificate or node")
    return name


def write_file(path: Path, text: str, mode: int, owner: str = "root", group: str = "root") -> None:
    """Replace a file atomically, with its final owner and mode."""
    is_root = os.geteuid() == 0
    ids = (pwd.getpwnam(owner).pw_uid, grp.getgrnam(group).gr_gid) if is_root else (-1, -1)
    replace_file(path, text, mode, *ids)


@contextlib.contextmanager
def locked(folder: Path) -> "Iterator[None]":
    """Lock a folder, so that only one process at a time changes it.

    Raise TlsError if its file ``format`` shows that a newer b2ct has written the folder.
    """
    with (folder / ".lock").open("w") as lock_file:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        format_file = folder / "format"
        stored_format = (
            format_file.read_text(errors="replace").strip() if format_file.exists() else CA_FORMAT
        )
        if stored_format != CA_FORMAT:
            raise TlsError(
                f"{folder} was written by a newer b2ct: it has format {stored_format[:20]!r};"
                " update b2ct"
            )
        yield


def settings_of(name: str) -> "dict[str, Any]":
    """Return a certificate's settings from its service.json, which the role writes."""
    path = SERVICES_DIR / checked_name(name) / "service.json"
    try:
        settings = json.loads(path.read_text())
    except (OSError, ValueError) as error:
        raise TlsError(f"{path} cannot be read: {error}") from None
    assert isinstance(settings, dict)
    return settings
