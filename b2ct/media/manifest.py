"""The manifest, which lists what a medium was made from. It is on the medium and beside it."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from importlib import metadata
from pathlib import Path
from typing import Any

from b2ct import __version__
from iso_builder.atomic import write_atomically

FORMAT = 1
_LIBRARIES = ("ansible-core", "jinja2", "pycdlib", "pykickstart")
#: Programs that take part in a build, with the command that prints their version.
_PROGRAMS: Mapping[str, tuple[str, ...]] = {
    "xorriso": ("xorriso", "-version"),
    "mtools": ("mtools", "--version"),
    "syslinux": ("syslinux", "--version"),
}


@dataclass(frozen=True)
class Manifest:
    """What a medium was made from.

    ``release`` is the id of the release that the medium installs; several are separated by spaces.
    ``kickstarts`` and ``images`` map a path on the medium to the SHA256 of the text or system image
    there; ``arguments`` maps a menu entry to the arguments added to its kernel command line.
    ``output``, ``size`` (bytes) and ``sha256`` describe the finished file: only the manifest beside
    the medium has them.
    """

    kind: str
    site: str
    release: str
    label: str
    nodes: tuple[str, ...]
    kickstarts: Mapping[str, str]
    images: Mapping[str, str] = field(default_factory=dict)
    arguments: Mapping[str, str] = field(default_factory=dict)
    base: Mapping[str, str | int | None] = field(default_factory=dict)
    tools: Mapping[str, str] = field(default_factory=dict)
    output: str | None = None
    size: int | None = None
    sha256: str | None = None
    media_check: str | None = None
    command_lines: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def finished(self, path: Path, **known: Any) -> Manifest:  # noqa: ANN401 - fields of this class
        """Return the manifest with the values that are known when the medium is finished."""
        return replace(self, output=path.name, size=path.stat().st_size, **known)

    def text(self) -> str:
        """Return the manifest as JSON text; equal manifests give equal texts."""
        content: dict[str, object] = {"format": FORMAT, "b2ct": __version__}
        for name, value in vars(self).items():
            if value not in (None, {}, ()):
                content[name] = value
        return json.dumps(content, indent=2, sort_keys=False) + "\n"


def manifest_path(output: Path) -> Path:
    """Return the path of the manifest beside an output."""
    return output.with_name(output.name + ".manifest.json")


def write_manifest(manifest: Manifest, output: Path) -> Path:
    """Write the manifest beside ``output`` and return its path."""
    path = manifest_path(output)
    write_atomically(path, manifest.text())
    return path


def tool_versions(programs: Iterable[str] = ()) -> dict[str, str]:
    """Return the versions of the libraries and of the named programs that take part."""
    versions = {name: metadata.version(name) for name in _LIBRARIES}
    for name in programs:
        found = _program_version(_PROGRAMS[name])
        if found:
            versions[name] = found
    return versions


def _program_version(argv: tuple[str, ...]) -> str | None:
    try:
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=10)
    except (OSError, subprocess.TimeoutExpired):
        return None  # the builder itself reports missing programs
    match = re.search(r"(\d+\.\d+(?:[.\w]*))", done.stdout + done.stderr)
    return match[1] if match else None
