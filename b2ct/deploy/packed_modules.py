"""Keep the modules that Ansible has packed, for its next run.

Ansible packs a module with all that it imports when a playbook uses it first, which takes longer
than most tasks. It keeps the result in a temporary folder, and so only for one stage. The packed
modules contain no arguments, and so no secrets.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from iso_builder.atomic import atomic_output
from iso_builder.errors import MediaError

#: Complete files with Ansible's own modules. Those of collections can change without Ansible.
_OWN: Final = re.compile(r"ansible\.modules\.\w+-ZIP_[A-Z]+(-none)?")


@contextlib.contextmanager
def kept(temporary: Path, store: Path, ansible: Path) -> Iterator[None]:
    """Copy the stored modules into Ansible's folder, and store the new ones at the end.

    Errors are ignored: Ansible packs what is missing.

    :param ansible: the folder of its Python package. After any change there, the store is emptied.
    """
    files = sorted((str(file), file.stat().st_mtime_ns) for file in ansible.rglob("*.py"))
    folder = store / hashlib.sha256(repr(files).encode()).hexdigest()[:16]
    with contextlib.suppress(OSError):
        for other in set(store.glob("*")) - {folder}:
            shutil.rmtree(other)
        shutil.copytree(folder, temporary, dirs_exist_ok=True)
    try:
        yield
    finally:
        with contextlib.suppress(OSError, MediaError):
            folder.mkdir(parents=True, exist_ok=True)
            for file in temporary.iterdir():
                if _OWN.fullmatch(file.name) and not (folder / file.name).exists():
                    with atomic_output(folder / file.name, mode=0o600) as part:
                        shutil.copyfile(file, part)
