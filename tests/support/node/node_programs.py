"""Install a node program in a test's folder, as a role would."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path

from b2ct.shared.node import packing


def install_program(
    program: str, script: Path, replacements: Mapping[str, str] | None = None
) -> Path:
    """Write a program's entry point to ``script``, and the package next to it; return ``script``.

    ``replacements`` maps strings in the package's source, such as paths on a node, to their
    substitutes.
    """
    files = packing.sources()
    for old, new in (replacements or {}).items():
        assert any(old in text for text in files.values()), old
        files = {path: text.replace(old, new) for path, text in files.items()}
    archive = script.with_name(f"{script.name}.zip")
    script.parent.mkdir(parents=True, exist_ok=True)
    archive.write_bytes(packing.archive(files))
    script.write_text(packing.entry_point(program, sys.executable, str(archive)))
    script.chmod(0o755)
    return script


def oned_replacements(endpoint: str, auth_file: Path) -> dict[str, str]:
    """Return the source replacements that point a program at this oned and auth file."""
    return {
        '"http://127.0.0.1:2633/RPC2"': repr(endpoint),
        '"/var/lib/one/.one/one_auth"': repr(str(auth_file)),
    }
