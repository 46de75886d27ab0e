"""The manifest lists what a medium was built from. It is on the medium, and next to it."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from importlib import metadata
from pathlib import Path
from typing import Any

from b2ct import __version__
from b2ct.downloads.checksums import sha256_of
from b2ct.errors import B2ctError
from iso_builder.atomic import write_atomically
from iso_builder.writer import ExpectedImage

FORMAT = 1
_LIBRARIES = ("ansible-core", "jinja2", "pycdlib", "pykickstart")
#: Programs that take part in a build, with the command that prints their version.
_VERSION_COMMANDS: Mapping[str, tuple[str, ...]] = {
    "xorriso": ("xorriso", "-version"),
    "mtools": ("mtools", "--version"),
    "syslinux": ("syslinux", "--version"),
}


@dataclass(frozen=True)
class Manifest:
    """The inputs and tools that a medium was built from.

    ``release`` is the id of the release that the medium installs; several are separated by spaces.
    ``kickstarts`` and ``images`` map a path on the medium to the SHA256 of the text or system image
    there; ``arguments`` maps a menu entry to the arguments added to its kernel command line.
    ``output``, ``size`` (bytes) and ``sha256`` describe the finished file: only the manifest beside
    the medium has them. A medium with the admin's own kickstart has an empty ``site``.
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

    def finished(self, path: Path, **field_values: Any) -> Manifest:  # noqa: ANN401 - fields of this class
        """Return a copy with the finished file's name and size, and further field values."""
        return replace(self, output=path.name, size=path.stat().st_size, **field_values)

    def text(self) -> str:
        """Return the manifest as JSON text; equal manifests give equal texts."""
        content: dict[str, object] = {"format": FORMAT, "b2ct": __version__}
        for name, value in vars(self).items():
            if value not in (None, {}, ()):
                content[name] = value
        return json.dumps(content, indent=2, sort_keys=False) + "\n"


def manifest_path(output: Path) -> Path:
    """Return the path of the manifest next to a medium's file."""
    return output.with_name(output.name + ".manifest.json")


def write_manifest(manifest: Manifest, output: Path) -> Path:
    """Write the manifest beside ``output`` and return its path."""
    path = manifest_path(output)
    write_atomically(path, manifest.text())
    return path


@dataclass(frozen=True)
class StoredManifest:
    """What the manifest beside an image says about it."""

    image: ExpectedImage
    kind: str
    site: str


def stored_manifest(image: Path) -> StoredManifest | None:
    """Read the manifest beside an image; return None if it has none."""
    if not image.is_file():
        return None
    candidates = (manifest_path(image), manifest_path(image.resolve()))
    path = next(filter(os.path.lexists, candidates), None)
    if path is None:
        return None
    try:
        content = json.loads(path.read_bytes())
        expected = ExpectedImage(path, int(content["size"]), str(content["sha256"]))
        return StoredManifest(expected, str(content.get("kind", "")), str(content.get("site", "")))
    except OSError as error:
        raise B2ctError(f"cannot read {path}: {error.strerror}", "check its permissions") from None
    except (ValueError, LookupError, TypeError):
        raise B2ctError(
            f"{path} is damaged, so {image} cannot be checked", "copy or build both again"
        ) from None


def is_built_medium(image: Path, site_name: str) -> bool:
    """Return whether a file is a medium that b2ct built for this site, and is unchanged since."""
    try:
        manifest = stored_manifest(image)
        return (
            manifest is not None
            and manifest.site == site_name
            and manifest.image.size == image.stat().st_size
            and manifest.image.sha256 == sha256_of(image)
        )
    except (B2ctError, OSError):
        return False


def tool_versions(programs: Iterable[str] = ()) -> dict[str, str]:
    """Return the versions of the build's Python libraries, and of the named programs."""
    versions = {name: metadata.version(name) for name in _LIBRARIES}
    for name in programs:
        version = _program_version(_VERSION_COMMANDS[name])
        if version:
            versions[name] = version
    return versions


def _program_version(argv: tuple[str, ...]) -> str | None:
    """Run a version command, and return the version number in its output, if any."""
    try:
        result = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=10)
    except (OSError, subprocess.TimeoutExpired):
        return None  # the builder itself reports missing programs
    match = re.search(r"(\d+\.\d+(?:[.\w]*))", result.stdout + result.stderr)
    return match[1] if match else None
