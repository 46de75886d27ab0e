"""A program of the nodes' package in a folder of a test, installed as a role does it."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path

from b2ct.node import packing


def installed(program: str, script: Path, replace: Mapping[str, str] | None = None) -> Path:
    """Write the entry point, and the package beside it.

    :param replace: texts of the package, such as paths of a node, and what stands in their place.
    """
    files = packing.sources()
    for old, new in (replace or {}).items():
        assert any(old in text for text in files.values()), old
        files = {path: text.replace(old, new) for path, text in files.items()}
    archive = script.with_name(f"{script.name}.zip")
    script.parent.mkdir(parents=True, exist_ok=True)
    archive.write_bytes(packing.archive(files))
    script.write_text(packing.entry_point(program, sys.executable, str(archive)))
    script.chmod(0o755)
    return script


def at_oned(endpoint: str, auth_file: Path) -> dict[str, str]:
    """Return the replacements with which a program asks another oned than that of its node."""
    return {
        '"http://127.0.0.1:2633/RPC2"': repr(endpoint),
        '"/var/lib/one/.one/one_auth"': repr(str(auth_file)),
    }
