"""List the files in a site's group_vars and host_vars."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

VARIABLE_FOLDERS: Final = frozenset({"group_vars", "host_vars"})


def variable_files(folder: Path) -> Iterator[Path]:
    """Yield the files in a site's group_vars and host_vars, apart from hidden ones."""
    for subfolder in sorted(VARIABLE_FOLDERS):
        for parent, _, names in os.walk(folder / subfolder, followlinks=True):
            files = (Path(parent, name) for name in sorted(names) if not name.startswith("."))
            yield from filter(Path.is_file, files)
