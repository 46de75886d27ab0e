"""The action plugin ``b2ct.cloud.replace``: Ansible's, with no module for a right file."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.line_editor import (
    LineEditor,
    Proof,
    grep,
    no_match,
)


class ActionModule(LineEditor):
    """Runs ``replace``, unless nothing in the file matches."""

    module = "replace"
    known_arguments = frozenset({"regexp", "replace"})

    def _proof(self, arguments: Mapping[str, Any]) -> Proof | None:
        regexp = arguments.get("regexp")
        # As in the module, the pattern sees the whole file, and ^ and $ match at each line.
        return no_match(grep("-qPz", f"(?m){regexp}")) if regexp else None
