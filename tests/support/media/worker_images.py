"""A site for building worker images."""

from __future__ import annotations

from pathlib import Path

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"


def write_example_site(tmp_path: Path, extra_yaml: str = "") -> Path:
    """Write the example site.yml with extra YAML appended; return the site's folder."""
    folder = tmp_path / "site"
    folder.mkdir(exist_ok=True)
    (folder / "site.yml").write_text((EXAMPLE / "site.yml").read_text() + extra_yaml)
    return folder
