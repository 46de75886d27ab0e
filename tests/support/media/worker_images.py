"""A site for building worker images."""

from __future__ import annotations

from pathlib import Path

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"


def site(tmp_path: Path, text: str = "") -> Path:
    """Return the example site with more text at its end."""
    folder = tmp_path / "site"
    folder.mkdir(exist_ok=True)
    (folder / "site.yml").write_text((EXAMPLE / "site.yml").read_text() + text)
    return folder
