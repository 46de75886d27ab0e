"""The action plugin ``b2ct.cloud.copy``: Ansible's ``copy``, with no module for a right file."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Any

from ansible.module_utils.common.text.converters import to_bytes
from ansible.plugins.action import copy
from ansible.utils.hashing import secure_hash
from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import (
    ATTRIBUTES,
    ShellFirstAction,
)

#: These arguments have no effect on a regular file with the right content.
_ONLY_FOR_WRITING = frozenset({"backup", "directory_mode", "follow", "validate"})
_KNOWN_ARGUMENTS = ATTRIBUTES | _ONLY_FOR_WRITING | {"content", "dest", "src"}


class ActionModule(ShellFirstAction, copy.ActionModule):
    """Runs ``copy``, unless the file is right already."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if content, owner, group and mode are right; else run ``copy``."""
        if wanted := self._wanted_file():
            path, sha256 = wanted
            if self._is_right_file(path, 'cat "$file" || echo unreadable', sha256):
                return {"changed": False, "dest": path}
        return dict(super().run(tmp, task_vars))

    def _wanted_file(self) -> tuple[str, str] | None:
        """Return the path and SHA-256 of the task's one file, or None if that is not plain."""
        arguments = self._task.args
        dest = arguments.get("dest")
        content = arguments.get("content")
        if not (arguments.keys() <= _KNOWN_ARGUMENTS and isinstance(dest, str)):
            return None
        if arguments.get("src") is None:
            if not isinstance(content, str):
                return None
            return dest, hashlib.sha256(to_bytes(content)).hexdigest()
        source = Path(self._find_needle("files", arguments["src"]))
        if content is not None or not source.is_file():
            return None
        path = dest + source.name if dest.endswith("/") else dest
        decrypted = self._loader.get_real_file(str(source))
        try:
            return path, secure_hash(decrypted, hashlib.sha256)
        finally:
            self._loader.cleanup_tmp_file(decrypted)
