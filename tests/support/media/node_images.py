"""Fakes for building a node image without a network."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from b2ct.image.archive import AptArchive

TODAY = AptArchive((("http://m/debian", "trixie"),), b"today", datetime(2026, 1, 2, tzinfo=UTC))
TOMORROW = AptArchive(TODAY.suites, b"tomorrow", datetime(2026, 1, 3, tzinfo=UTC))

#: Replaces debsecan, which would query Debian's security tracker.
FAKE_DEBSECAN = """#!/bin/sh
echo "CVE-2026-0001 (fixed, high urgency)"
echo "  installed: $(sed -n 's/^Package: //p' "$6")"
"""


def install_fake_mmdebstrap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mmdebstrap_script: str
) -> Path:
    """Put a fake mmdebstrap and debsecan on PATH and use an empty store; return their folder."""
    folder = tmp_path / "bin"
    folder.mkdir()
    for name, script in (("mmdebstrap", mmdebstrap_script), ("debsecan", FAKE_DEBSECAN)):
        (folder / name).write_text(script)
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:/usr/sbin:/usr/bin:/sbin:/bin")
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    return folder
