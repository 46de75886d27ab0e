"""The folder of base media, with a verification record for each ISO, image or installer.

A record is a JSON file. It ties the verification (SHA256, method, signing key) to each file's path,
size, modification time and inode, so that unchanged media need not be hashed again.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.checksums import sha256_of
from b2ct.errors import B2ctError
from iso_builder.atomic import write_atomically
from iso_builder.formats import refuse_newer
from iso_builder.progress import Progress, silent


class Method(StrEnum):
    """How a medium was verified."""

    SIGNATURE = "signature"  #: the upstream signature over the checksum list, and SHA256
    PINNED = "pinned"  #: a SHA256 or SHA512 that the catalogue pins
    ADMIN = "admin"  #: a SHA256 that the admin gave
    APT = "apt"  #: apt's own chain from the signed InRelease to the package


@dataclass(frozen=True)
class FileStamp:
    """A file's SHA256, with its size, mtime and inode at the time when it was hashed.

    ``name`` is relative to the path of the record that holds the stamp.
    """

    name: str
    sha256: str
    size: int
    mtime_ns: int
    inode: int


@dataclass(frozen=True)
class Documents:
    """The checksum list, signature and key, kept to verify a base medium again."""

    checksums: bytes
    signature: bytes | None
    key: bytes


@dataclass(frozen=True)
class Record:
    """The stored record of how a base medium was verified.

    ``path`` is absolute: the ISO or image, or the folder of a netboot installer. ``sha256`` and
    ``size`` describe that file, or the Debian package. ``source`` is a URL, a note that the admin
    supplied the file, or a package and version. ``proof`` names the store's folder that holds the
    upstream checksum list, signature and key. ``signed_at`` is the time of that signature.
    """

    id: str | None
    kind: BaseKind
    path: str
    sha256: str
    size: int
    files: tuple[FileStamp, ...]
    method: Method
    fingerprint: str | None
    accept_expired: bool
    vendor_name: str
    source: str
    verified_at: str
    proof: str | None = None
    signed_at: datetime | None = None
    format: int = 1

    @property
    def verified_by(self) -> str:
        """A human-readable description of how the medium was verified."""
        return {
            Method.SIGNATURE: f"SHA256 and signature of {self.fingerprint}",
            Method.PINNED: "checksum pinned in the catalogue",
            Method.ADMIN: "SHA256 given by the admin",
            Method.APT: "apt: Debian's signature on InRelease, SHA256 of the package",
        }[self.method]


_RECORD: TypeAdapter[Record] = TypeAdapter(Record)


def _read_record(path: Path) -> Record:
    """Parse a record file; refuse a format written by a newer b2ct."""
    text = path.read_bytes()
    refuse_newer(text, path, B2ctError)
    return _RECORD.validate_json(text)


def now() -> str:
    """Return the current time in the format of the records: UTC, sortable as text."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def stamp(path: Path, name: str, sha256: str) -> FileStamp:
    """Return a file's current size, mtime and inode together with its known SHA256."""
    stat = path.stat()
    return FileStamp(name, sha256, stat.st_size, stat.st_mtime_ns, stat.st_ino)


def unchanged(record: Record) -> bool:
    """Return whether every file still has the size, modification time and inode of the record."""
    root = Path(record.path)
    try:
        return all(stamp(root / file.name, file.name, file.sha256) == file for file in record.files)
    except OSError:
        return False


class Store:
    """The folder of base media, ``$B2CT_BASE_DIR`` or ``~/.cache/b2ct/base``."""

    def __init__(self, root: Path | None = None) -> None:
        self.root = (root or _default_root()).absolute()
        self._records_dir = self.root / "records"

    def folder(self, catalogue_id: str | None) -> Path:
        """Create and return the folder for a catalogue id, or ``other`` for no id."""
        path = self.root / (catalogue_id or "other")
        self._make_folder(path)
        return path

    def records(self) -> tuple[Record, ...]:
        """Return all readable records, the newest first."""
        readable: list[Record] = []
        for path in sorted(self._records_dir.glob("*.json")):
            try:
                readable.append(_read_record(path))
            except (OSError, ValidationError):
                continue
        return tuple(sorted(readable, key=lambda record: record.verified_at, reverse=True))

    def present(self) -> tuple[Record, ...]:
        """Return the records whose medium is still there, the newest first."""
        return tuple(record for record in self.records() if Path(record.path).exists())

    def by_id(self, catalogue_id: str) -> Record | None:
        """Return the newest record of a catalogue id whose medium is still there."""
        return next((record for record in self.present() if record.id == catalogue_id), None)

    def by_path(self, path: Path) -> Record | None:
        """Return the record of a file or folder."""
        try:
            return _read_record(self._record_file(path.resolve()))
        except (OSError, ValidationError):
            return None

    def save(self, record: Record, documents: Documents | None = None) -> Record:
        """Write a record and its verification documents; return the record as written."""
        path = self._record_file(Path(record.path))
        self.by_path(Path(record.path))  # refuses to replace the record of a newer b2ct
        self._make_folder(self._records_dir)
        if documents:
            proof_dir = self._records_dir / path.stem
            self._make_folder(proof_dir)
            for name, content in asdict(documents).items():
                if content is None:
                    (proof_dir / name).unlink(missing_ok=True)
                    continue
                write_atomically(proof_dir / name, content)
            record = replace(record, proof=proof_dir.name)
        write_atomically(path, _RECORD.dump_json(record, indent=1))
        return record

    def documents(self, record: Record) -> Documents | None:
        """Return a record's checksum list, signature and key; None if they are not stored."""
        if record.proof is None:
            return None
        proof_dir = self._records_dir / record.proof
        try:
            signature = proof_dir / "signature"
            return Documents(
                (proof_dir / "checksums").read_bytes(),
                signature.read_bytes() if signature.exists() else None,
                (proof_dir / "key").read_bytes(),
            )
        except OSError:
            return None

    def forget(self, record: Record) -> None:
        """Remove a record and its verification documents, but never the medium itself."""
        path = self._record_file(Path(record.path))
        path.unlink(missing_ok=True)
        if record.proof is not None:
            folder = self._records_dir / record.proof
            for document in ("checksums", "signature", "key"):
                (folder / document).unlink(missing_ok=True)
            if folder.is_dir():
                folder.rmdir()

    def owns(self, path: Path) -> bool:
        """Return whether a path is in the store, so that b2ct may remove it."""
        return path.resolve().is_relative_to(self.root.resolve())

    def confirm(self, record: Record, progress: Progress) -> Record:
        """Return the record after making sure that its files still have the verified content.

        If a file's size, mtime or inode has changed, all files are hashed again and the record is
        saved anew. A different SHA256 raises B2ctError.
        """
        return record if unchanged(record) else self.save(self.rehash(record, progress))

    def rehash(self, record: Record, progress: Progress = silent) -> Record:
        """Hash every file of a record; return the record with new stamps, or raise B2ctError."""
        root = Path(record.path)
        files: list[FileStamp] = []
        total_bytes = sum(file.size for file in record.files)
        finished_bytes = 0

        def report_progress(_: str, hashed_bytes: int, __: int) -> None:
            progress(f"checking {root.name}", finished_bytes + hashed_bytes, total_bytes)

        for file in record.files:
            path = root / file.name
            try:
                digest = sha256_of(path, report_progress)
            except OSError as error:
                raise B2ctError(
                    f"cannot read {path}: {error.strerror}", _refetch_hint(record)
                ) from error
            if digest != file.sha256:
                raise B2ctError(
                    f"{path} has changed since it was verified: "
                    f"SHA256 is {digest}, was {file.sha256}",
                    _refetch_hint(record),
                )
            files.append(stamp(path, file.name, digest))
            finished_bytes += file.size
        return replace(record, files=tuple(files))

    def _record_file(self, path: Path) -> Path:
        """Return the JSON file for a medium's record, named after a hash of the medium's path."""
        return self._records_dir / f"{hashlib.sha256(os.fsencode(path)).hexdigest()[:32]}.json"

    def _make_folder(self, path: Path) -> None:
        try:
            path.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise B2ctError(
                f"cannot create the folder {path}: {error.strerror}",
                "set B2CT_BASE_DIR to a folder that you may write to",
            ) from error


def stored_image(catalogue_id: str) -> Record | None:
    """Return the record of a verified cloud image; None if it is missing or has changed."""
    record = Store().by_id(catalogue_id)
    is_usable = record is not None and record.kind is BaseKind.CLOUD_IMAGE and unchanged(record)
    return record if is_usable else None


def _default_root() -> Path:
    configured_dir = os.environ.get("B2CT_BASE_DIR")
    if configured_dir:
        return Path(configured_dir).expanduser()
    cache = os.environ.get("XDG_CACHE_HOME") or "~/.cache"
    return Path(cache).expanduser() / "b2ct/base"


def _refetch_hint(record: Record) -> str:
    """Return the error hint that tells the user how to download the medium again."""
    if record.id is None:
        return f"do not use it; get the file again, then `b2ct base add {record.path} --sha256 …`"
    return f"do not use it; get the file again: b2ct base fetch {record.id} --refresh"


@contextmanager
def locked(file: Path) -> Iterator[None]:
    """Hold an exclusive lock on ``file``, so that one process at a time runs the block."""
    with file.open("a") as stream:
        fcntl.flock(stream, fcntl.LOCK_EX)
        yield


@contextmanager
def disk_errors(path: Path) -> Iterator[None]:
    """Turn an OSError from writing to ``path`` into a B2ctError with a hint."""
    try:
        yield
    except OSError as error:
        hints = {
            errno.ENOSPC: "free some space, or set B2CT_BASE_DIR to a larger disk",
            errno.EDQUOT: "the quota is used up: free some space, or set B2CT_BASE_DIR",
            errno.EFBIG: "the file system or a limit (ulimit -f) allows no file of this size",
            errno.EACCES: "set B2CT_BASE_DIR to a folder that you may write to",
            errno.EROFS: "the file system is read-only: set B2CT_BASE_DIR",
        }
        raise B2ctError(
            f"cannot write {path}: {error.strerror or error}", hints.get(error.errno or 0, "")
        ) from error
