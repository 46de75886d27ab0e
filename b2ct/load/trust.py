"""Read the CA certificate files that ``site.trust`` names."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from b2ct.documents.yaml_path import dotted
from b2ct.errors import Problem
from b2ct.load.document import Document
from b2ct.model.nodes.proxy import PEM_BEGIN

_MAX_BYTES: Final = 1 << 20


def with_ca_certificates(document: Document) -> Document:
    """Return the document with each file name in ``site.trust`` replaced by its content."""
    site_section = document.data.get("site") if isinstance(document.data, dict) else None
    if not isinstance(site_section, dict) or not isinstance(site_section.get("trust"), list):
        return document
    entries = list(site_section["trust"])
    problems = {}
    for position, name in enumerate(entries):
        if not isinstance(name, str) or PEM_BEGIN in name:
            continue
        try:
            entries[position] = _read_certificate(Path(document.file).parent / name)
        except (OSError, ValueError) as error:
            path = ("site", "trust", position)
            problems[path] = Problem(
                document.file,
                document.line(path),
                f"{dotted(path)}: cannot read {name!r}: {getattr(error, 'strerror', 0) or error}",
                "put the CA certificate, in PEM form, beside site.yml",
            )
    return replace(
        document,
        data={**document.data, "site": {**site_section, "trust": entries}},
        problems=(*document.problems, *problems.values()),
        reported=document.reported.union(problems),
    )


def _read_certificate(file: Path) -> str:
    if file.stat().st_size > _MAX_BYTES or not file.is_file():
        raise ValueError("it is not a file of at most 1 MiB")
    return file.read_text("ascii", "replace")
