"""The action plugin ``b2ct.cloud.blockinfile``: Ansible's, with no module for a right file."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.line_editor import LineEditor, Proof, grep


class ActionModule(LineEditor):
    """Runs ``blockinfile``, unless the file has the block between its only markers."""

    module = "blockinfile"
    known_arguments = frozenset({"block", "create", "marker"})

    def _proof(self, arguments: Mapping[str, Any]) -> Proof | None:
        block = arguments.get("block", "").removesuffix("\n")
        marker = arguments.get("marker", "")
        if not block or "{mark}" not in marker:
            return None
        begin = marker.replace("{mark}", "BEGIN")
        end = marker.replace("{mark}", "END")
        marked_block = f"{begin}\n{block}\n{end}\n"
        later_lines = marked_block.count("\n") - 1
        command = f"{grep(f'-xF -A {later_lines}', begin)}; {grep('-xF --count', end)}"
        return Proof(command, f"{marked_block}1\n")
