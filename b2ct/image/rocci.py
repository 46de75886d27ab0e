"""rOCCI-server with Debian 11's Ruby and Rails: a small system that runs on every release.

It is one archive, which the role ``rocci`` unpacks on a control node.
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

from b2ct.errors import B2ctError
from b2ct.image.archive import Archive, mirror_address, read_suites
from b2ct.image.bootstrap import bootstrap, demand_programs, demand_room, mmdebstrap, workplace
from b2ct.model import DEBIAN_RELEASES
from b2ct.vendor.checksums import sha256_of
from b2ct.vendor.download import Client
from b2ct.vendor.store import Store, disk_errors
from iso_builder.progress import Progress, silent

#: The last Debian whose Ruby and Rails run rOCCI-server.
_SUITE: Final = "bullseye"
#: Where Debian keeps releases that have left its mirrors.
_OLD_RELEASES: Final = "http://archive.debian.org/debian"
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
_ADDRESS: Final = "https://github.com/the-rocci-project/{name}/archive/{commit}.tar.gz"
_HOOKS: Final = Path(__file__).parent / "rocci_hooks"
#: No more of a source is unpacked: its hash is not known yet.
_LARGEST_SOURCE: Final = 64 << 20
#: Disk space in bytes for the unpacked system and its packages.
_ROOM: Final = 512 << 20


@dataclass(frozen=True)
class Source:
    """A commit of a public repository. ``sha256`` is that of :func:`content_sha256`."""

    name: str
    commit: str
    sha256: str


#: Versions 2.0.4 and 5.0.4, the last ones.
SOURCES: Final = (
    Source(
        "rOCCI-server",
        "763ed9a7be5e257115be601d2709ad19853d3af2",
        "7de3fa4da237cf19065a49d877f84a20318ccd989a29fbe98c89c4dd7274ea64",
    ),
    Source(
        "rOCCI-core",
        "e0a1c681b5ffc50af30ac2baed69adffb6d13c14",
        "26e9a357dbae945e56da32f4b62af51934c21e8ad9da48158460a13b68a0a46f",
    ),
)


def content(archive: bytes) -> dict[str, bytes]:
    """Return the files of a tar archive by path, without the archive's own top folder."""
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as opened:
        return {
            member.name.partition("/")[2]: file.read()
            for member in opened
            if member.isfile()
            and not member.issparse()
            and (file := opened.extractfile(member)) is not None
        }


def content_sha256(files: dict[str, bytes]) -> str:
    """Return a hash of files and their names.

    GitHub may pack the same files differently tomorrow, so a hash of its archive would not last.
    """
    lines = [f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in sorted(files)]
    return hashlib.sha256("".join(lines).encode()).hexdigest()


def rocci_system() -> Path | None:
    """Return the newest archive that was built on this machine; its name contains its SHA256."""
    return max(_folder().glob("*.tar.gz"), key=lambda path: path.stat().st_mtime, default=None)


def build_rocci(mirror: str | None = None, progress: Progress = silent) -> tuple[Path, str]:
    """Build the archive, and remove older ones.

    Return why it has no security updates, too: Debian 11 gets no more of them, and mirrors remove
    the last ones earlier than the release itself.

    :raises B2ctError: a program or disk space is missing, a package cannot be installed, or a
        source is not the known one.
    """
    demand_programs({})
    folder = _folder()
    with disk_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        demand_room(Path(tempfile.gettempdir()), _ROOM, "TMPDIR")
        archive = _read_archive(mirror)
        sources = {one.name: _get(one) for one in SOURCES}
        with tempfile.TemporaryDirectory(prefix=".making-", dir=folder) as temporary:
            made = Path(temporary) / "system.tar.gz"
            reason = ""
            try:
                _bootstrap(archive, sources, made, progress)
            except B2ctError as error:
                reason = error.message.partition("\n")[2] or error.message
                without_security = replace(archive, suites=archive.suites[:1])
                _bootstrap(without_security, sources, made, progress)
            final = made.rename(folder / f"rocci-{sha256_of(made)}.tar.gz")
        for other in folder.glob("*.tar.gz"):
            if other != final:
                other.unlink()
    return final, reason


def _folder() -> Path:
    return Store().root / "rocci"


def _read_archive(mirror: str | None) -> Archive:
    if mirror is None:
        with suppress(B2ctError):
            return read_suites(mirror_address(DEBIAN_RELEASES[0]), _SUITE, components="main")
    return read_suites(mirror or _OLD_RELEASES, _SUITE, components="main")


def _get(source: Source) -> dict[str, bytes]:
    """Download a source, and return its files."""
    address = _ADDRESS.format(name=source.name, commit=source.commit)
    packed = Client().get_small_file(address)
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(packed)) as file:
            files = content(file.read(_LARGEST_SOURCE))
    except (OSError, EOFError, tarfile.TarError) as error:
        raise B2ctError(f"{address} is not an archive: {error}", "try again later") from error
    if content_sha256(files) != source.sha256:
        raise B2ctError(
            f"{address} has other files than expected; none of them was used",
            "do not use it before you know why: somebody may have changed the source",
        )
    return files


def _bootstrap(
    archive: Archive, sources: dict[str, dict[str, bytes]], made: Path, progress: Progress
) -> None:
    with workplace(_HOOKS) as place:
        for name, files in sources.items():
            for path, text in files.items():
                target = place / name / path
                target.parent.mkdir(parents=True, exist_ok=True)
                target.write_bytes(text)
        bootstrap(
            "rOCCI-server",
            # Extracted only: no program of Debian 11 runs during the build.
            mmdebstrap(
                _SUITE,
                "extract",
                _PACKAGES,
                '--aptopt=Acquire::Check-Valid-Until "false"',
                f'--extract-hook=sh "{place}/hooks/finish.sh" "$1" "{place}"',
            ),
            ["sh", "-c", 'exec gzip -n >"$0"', str(made)],
            archive,
            place=place,
            progress=progress,
        )
