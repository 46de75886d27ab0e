"""The folder of a site below ``$XDG_STATE_HOME/b2ct`` (``~/.local/state/b2ct``), with its logs."""

from __future__ import annotations

import hashlib
import os
from datetime import datetime
from pathlib import Path
from typing import IO, Final

from b2ct.errors import B2ctError

_LOGS_KEPT: Final = 30


def state_folder(file: Path, site: str) -> Path:
    """Return the folder of a site's logs; create it, readable by its owner only."""
    base = os.environ.get("XDG_STATE_HOME") or str(Path.home() / ".local" / "state")
    place = hashlib.sha256(str(file.resolve()).encode()).hexdigest()[:8]
    folder = Path(base) / "b2ct" / f"{site}-{place}"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o700)
    except OSError as error:
        raise B2ctError(
            f"cannot write to {folder}: {error.strerror}",
            "set XDG_STATE_HOME to a folder of your own",
        ) from None
    return folder


def open_log(folder: Path, what: str) -> tuple[Path, IO[str]]:
    """Open a new log file, readable by its owner only, and delete the oldest ones."""
    for old in sorted(folder.glob(f"{what}-*.log"))[: -_LOGS_KEPT + 1]:
        old.unlink(missing_ok=True)
    name = f"{what}-{datetime.now().astimezone():%Y%m%d-%H%M%S}-{os.getpid()}"
    earlier = len([*folder.glob(f"{name}*")])  # a process may run twice in a second
    path = folder / (f"{name}_{earlier}.log" if earlier else f"{name}.log")
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    return path, os.fdopen(descriptor, "w", encoding="utf-8")
