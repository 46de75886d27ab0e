"""rOCCI-server with Debian 11's Ruby and Rails: a small system that runs on every release.

The system is one archive, which the role ``rocci`` unpacks on a control node.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import tarfile
import tempfile
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.download import Client
from b2ct.downloads.store import Store, disk_errors
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive, mirror_address, read_suites
from b2ct.image.bootstrap import (
    bootstrap,
    build_directory,
    mmdebstrap,
    require_free_space,
    require_programs,
)
from b2ct.model import DEBIAN_RELEASES
from iso_builder.progress import Progress, silent

#: The last Debian whose Ruby and Rails run rOCCI-server.
_SUITE: Final = "bullseye"
#: Where Debian keeps releases that have left its mirrors.
_DEBIAN_ARCHIVE_URL: Final = "http://archive.debian.org/debian"
_PACKAGES: Final = (
    "puma",
    "ruby",
    "ruby-actionpack",
    "ruby-activejob",
    "ruby-json-schema",
    "ruby-nokogiri",
    "ruby-rack-cors",
    "ruby-railties",
    "ruby-responders",
    "ruby-xmlrpc",
    "ruby-yell",
)
_SOURCE_URL: Final = "https://github.com/the-rocci-project/{name}/archive/{commit}.tar.gz"
_HOOKS: Final = Path(__file__).parent / "rocci_hooks"
#: Unpack at most this much of a source, because its hash is not yet verified.
_MAX_SOURCE_BYTES: Final = 64 << 20
#: Disk space in bytes for the unpacked system and its packages.
_REQUIRED_BYTES: Final = 512 << 20


@dataclass(frozen=True)
class PinnedSource:
    """A commit of a public repository. ``sha256`` is the expected :func:`content_sha256`."""

    name: str
    commit: str
    sha256: str


#: Versions 2.0.4 and 5.0.4, the final releases.
SOURCES: Final = (
    PinnedSource(
        "rOCCI-server",
        "763ed9a7be5e257115be601d2709ad19853d3af2",
        "7de3fa4da237cf19065a49d877f84a20318ccd989a29fbe98c89c4dd7274ea64",
    ),
    PinnedSource(
        "rOCCI-core",
        "e0a1c681b5ffc50af30ac2baed69adffb6d13c14",
        "26e9a357dbae945e56da32f4b62af51934c21e8ad9da48158460a13b68a0a46f",
    ),
)


def files_in_tar(archive: bytes) -> dict[str, bytes]:
    """Return the files of a tar archive by path, without the archive's own top folder."""
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as tar:
        return {
            member.name.partition("/")[2]: file.read()
            for member in tar
            if member.isfile()
            and not member.issparse()
            and (file := tar.extractfile(member)) is not None
        }


def content_sha256(files: dict[str, bytes]) -> str:
    """Return a hash of files and their names.

    GitHub may later pack the same files differently, so the hash of its archive is not stable.
    """
    lines = [f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in sorted(files)]
    return hashlib.sha256("".join(lines).encode()).hexdigest()


def rocci_system() -> Path | None:
    """Return the newest rOCCI archive built on this workstation; its name has its SHA256."""
    return max(
        _rocci_folder().glob("*.tar.gz"), key=lambda path: path.stat().st_mtime, default=None
    )


def build_rocci(mirror: str | None = None, progress: Progress = silent) -> tuple[Path, str]:
    """Build the archive of rOCCI-server on Debian 11, and remove older ones.

    A failed build is repeated without security updates: Debian 11 gets no more of them, and mirrors
    remove the last ones earlier than the release itself. Return the archive's path and the error of
    the first attempt, or "" if that succeeded.

    :raises B2ctError: a program or disk space is missing, a package cannot be installed, or a
        source is not the known one.
    """
    require_programs({})
    folder = _rocci_folder()
    with disk_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        require_free_space(Path(tempfile.gettempdir()), _REQUIRED_BYTES, "TMPDIR")
        apt_archive = _read_apt_archive(mirror)
        sources = {source.name: _download_source(source) for source in SOURCES}
        with tempfile.TemporaryDirectory(prefix=".making-", dir=folder) as temporary:
            tarball = Path(temporary) / "system.tar.gz"
            reason = ""
            try:
                _bootstrap(apt_archive, sources, tarball, progress)
            except B2ctError as error:
                reason = error.message.partition("\n")[2] or error.message
                without_security = replace(apt_archive, suites=apt_archive.suites[:1])
                _bootstrap(without_security, sources, tarball, progress)
            stored_path = tarball.rename(folder / f"rocci-{sha256_of(tarball)}.tar.gz")
        for other in folder.glob("*.tar.gz"):
            if other != stored_path:
                other.unlink()
    return stored_path, reason


def _rocci_folder() -> Path:
    return Store().root / "rocci"


def _read_apt_archive(mirror: str | None) -> AptArchive:
    """Read the state of Debian 11's apt archive, from ``mirror`` if one is given.

    Otherwise try the default mirror, and fall back to archive.debian.org, where Debian keeps
    releases that have left its mirrors.
    """
    if mirror is None:
        with suppress(B2ctError):
            return read_suites(mirror_address(DEBIAN_RELEASES[0]), _SUITE, components="main")
    return read_suites(mirror or _DEBIAN_ARCHIVE_URL, _SUITE, components="main")


def _download_source(source: PinnedSource) -> dict[str, bytes]:
    """Download a source, verify its hash, and return its files by path."""
    address = _SOURCE_URL.format(name=source.name, commit=source.commit)
    packed = Client().get_small_file(address)
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(packed)) as file:
            files = files_in_tar(file.read(_MAX_SOURCE_BYTES))
    except (OSError, EOFError, tarfile.TarError) as error:
        raise B2ctError(f"{address} is not an archive: {error}", "try again later") from error
    if content_sha256(files) != source.sha256:
        raise B2ctError(
            f"{address} has other files than expected; none of them was used",
            "do not use it before you know why: somebody may have changed the source",
        )
    return files


def _bootstrap(
    archive: AptArchive, sources: dict[str, dict[str, bytes]], tarball: Path, progress: Progress
) -> None:
    """Write ``tarball``, a Debian 11 system with the rOCCI sources, using mmdebstrap."""
    with build_directory(_HOOKS) as build_dir:
        for name, files in sources.items():
            for path, data in files.items():
                target = build_dir / name / path
                target.parent.mkdir(parents=True, exist_ok=True)
                target.write_bytes(data)
        bootstrap(
            "rOCCI-server",
            # Only extract the packages, so that no Debian 11 program runs during the build.
            mmdebstrap(
                _SUITE,
                "extract",
                _PACKAGES,
                '--aptopt=Acquire::Check-Valid-Until "false"',
                f'--extract-hook=sh "{build_dir}/hooks/finish.sh" "$1" "{build_dir}"',
            ),
            ["sh", "-c", 'exec gzip -n >"$0"', str(tarball)],
            archive,
            build_dir=build_dir,
            progress=progress,
        )
