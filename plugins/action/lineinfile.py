"""The action plugin ``b2ct.cloud.lineinfile``: Ansible's, with no module for a right file."""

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
    """Runs ``lineinfile``, unless the line is present or absent already."""

    module = "lineinfile"
    known_arguments = frozenset({"backrefs", "create", "line", "regexp", "state"})

    def _proof(self, arguments: Mapping[str, Any]) -> Proof | None:
        line = arguments.get("line", "")
        regexp = arguments.get("regexp")
        state = arguments.get("state", "present")
        if arguments.get("backrefs") or "\n" in line or not (line or regexp):
            return None
        search = ("-P", regexp) if regexp else ("-xF", line)
        if state == "absent":
            return no_match(*search)
        # The module replaces the last line that matches.
        return Proof(f"{grep(*search)} | tail -n 1", f"{line}\n") if state == "present" else None
