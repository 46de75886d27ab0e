"""The action plugin ``b2ct.cloud.lineinfile``: Ansible's, with no module for a right file."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.line_editor import (
    LineEditor,
    Proof,
    no_match,
)

#: Ends each line with a zero byte, so that grep sees and prints its newline as the module does.
_PRINT_LINES = r'''sed -z 's/\n/&\x00/g' "$file"'''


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
        if regexp is None:
            regexp = rf"^{re.escape(line)}[\r\n]*\z"
        # Without (?m), grep's $ would not match before the newline.
        search = f"{_PRINT_LINES} | grep -aPz -e {shlex.quote(f'(?m){regexp}')}"
        if state == "absent":
            return no_match(search)
        # The module replaces the last line that matches.
        return Proof(f"{search} | tail -zn 1", f"{line}\n\0") if state == "present" else None
