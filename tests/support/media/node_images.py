"""A stand-in for a built node image."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from b2ct.image.archive import AptArchive

TODAY = AptArchive((("http://m/debian", "trixie"),), b"today", datetime(2026, 1, 2, tzinfo=UTC))
TOMORROW = AptArchive(TODAY.suites, b"tomorrow", datetime(2026, 1, 3, tzinfo=UTC))

#: Stands in for debsecan, which asks Debian's security tracker.
DEBSECAN = """#!/bin/sh
echo "CVE-2026-0001 (fixed, high urgency)"
echo "  installed: $(sed -n 's/^Package: //p' "$6")"
"""


def stand_in(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> Path:
    """Make a store of the test's own, and a script in place of mmdebstrap; return its folder."""
    folder = tmp_path / "bin"
    folder.mkdir()
    for name, script in (("mmdebstrap", text), ("debsecan", DEBSECAN)):
        (folder / name).write_text(script)
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:/usr/sbin:/usr/bin:/sbin:/bin")
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    return folder
