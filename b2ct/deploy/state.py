"""A site's state directory and logs, below ``$XDG_STATE_HOME/b2ct`` (``~/.local/state/b2ct``)."""

from __future__ import annotations

import hashlib
import os
from datetime import datetime
from pathlib import Path
from typing import IO, Final

from b2ct.errors import B2ctError

_LOGS_KEPT: Final = 30


def state_path(site_file: Path, site_name: str) -> Path:
    """Return the path of the directory for a site's logs and state.

    Its name includes a hash of the path of site.yml, so that each copy of a site has its own.
    """
    state_home = os.environ.get("XDG_STATE_HOME") or str(Path.home() / ".local" / "state")
    path_hash = hashlib.sha256(str(site_file.resolve()).encode()).hexdigest()[:8]
    return Path(state_home) / "b2ct" / f"{site_name}-{path_hash}"


def state_folder(site_file: Path, site_name: str) -> Path:
    """Return the directory for a site's logs and state, creating it for its owner only."""
    folder = state_path(site_file, site_name)
    try:
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o700)
    except OSError as error:
        raise B2ctError(
            f"cannot write to {folder}: {error.strerror}",
            "set XDG_STATE_HOME to a folder of your own",
        ) from None
    return folder


def open_log(folder: Path, prefix: str) -> tuple[Path, IO[str]]:
    """Delete the oldest logs, and open a new private one; return its path and stream."""
    for old_log in sorted(folder.glob(f"{prefix}-*.log"))[: -_LOGS_KEPT + 1]:
        old_log.unlink(missing_ok=True)
    name = f"{prefix}-{datetime.now().astimezone():%Y%m%d-%H%M%S}-{os.getpid()}"
    same_name_count = len([*folder.glob(f"{name}*")])  # a process may start two runs in one second
    path = folder / (f"{name}_{same_name_count}.log" if same_name_count else f"{name}.log")
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    return path, os.fdopen(descriptor, "w", encoding="utf-8")
