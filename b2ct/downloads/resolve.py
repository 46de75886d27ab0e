"""Find the verified ISO, cloud image or installer that the option --base names."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from b2ct.downloads.catalogue import BaseKind, Catalogue, Entry, FileEntry, load_catalogue
from b2ct.downloads.store import Record, Store
from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent


@dataclass(frozen=True)
class NetbootFiles:
    """The files of Debian's packaged installer.

    ``shim`` and ``grub`` are signed for Secure Boot; this GRUB reads
    ``/debian-installer/amd64/grub/grub.cfg`` of the volume that it was started from.
    """

    kernel: Path
    initrd: Path
    shim: Path
    grub: Path


@dataclass(frozen=True)
class VerifiedBase:
    """A base ISO, image or installer that was verified and has not changed since.

    ``path`` is the ISO or image, or the folder with the installer files that ``netboot`` lists.
    ``sha256`` and ``size`` (bytes) are those of that file, or of the Debian package. ``id`` is None
    for a file that the admin vouched for without naming a catalogue entry. ``name`` is the
    distribution's file name, or the package and its version.
    """

    id: str | None
    kind: BaseKind
    path: Path
    sha256: str
    size: int
    verified_by: str
    name: str
    netboot: NetbootFiles | None = None


def netboot_files(folder: Path) -> NetbootFiles:
    """Return the paths of the installer's files, as Debian's package names them."""
    return NetbootFiles(
        kernel=folder / "linux",
        initrd=folder / "initrd.gz",
        shim=folder / "bootnetx64.efi",
        grub=folder / "grubx64.efi",
    )


def resolve_base(ref: str, progress: Progress = silent) -> VerifiedBase:
    """Return the verified base for a catalogue ID or the path of an ISO.

    The file is hashed again only if its size, time or inode differ from the record.

    :raises B2ctError: the file is missing, was not verified, or has changed since; the hint has the
    command that fixes it.
    """
    store = Store()
    catalogue = load_catalogue()
    entry = catalogue.find(ref)
    if entry is not None:
        record = store.by_id(ref)
        if record is None:
            needs_sha256 = (
                isinstance(entry, FileEntry) and not entry.signed and entry.pinned is None
            )
            hint = f"b2ct base fetch {ref}" + (" --sha256 HEX" if needs_sha256 else "")
            raise B2ctError(f"the base medium {ref} is not downloaded yet", hint)
        _check_key(entry, record)
    else:
        record = _record_for_path(ref, store, catalogue)
    record = store.confirm(record, progress)
    path = Path(record.path)
    return VerifiedBase(
        id=record.id,
        kind=record.kind,
        path=path,
        sha256=record.sha256,
        size=record.size,
        verified_by=record.verified_by,
        name=record.vendor_name,
        netboot=netboot_files(path) if record.kind is BaseKind.DEBIAN_NETBOOT else None,
    )


def _check_key(entry: Entry, record: Record) -> None:
    """Refuse a file that was verified with a key which the catalogue no longer names."""
    key = entry.key if isinstance(entry, FileEntry) else None
    if key is None or record.fingerprint is None or key.fingerprint is None:
        return
    if key.fingerprint != record.fingerprint:
        raise B2ctError(
            f"{entry.id} was verified with the key {record.fingerprint}, but the catalogue now "
            f"names {key.fingerprint}",
            f"b2ct base fetch {entry.id} --refresh",
        )


def _record_for_path(ref: str, store: Store, catalogue: Catalogue) -> Record:
    """Return the store's record for a file path; raise B2ctError if it was never verified."""
    path = Path(ref).expanduser()
    if not path.exists():
        if "/" in ref or ref.endswith(".iso"):
            raise B2ctError(f"no base medium {ref}", "name an ISO, or an id of `b2ct base list`")
        catalogue.get(ref)  # raises with "did you mean"
    record = store.by_path(path)
    if record is None:
        raise B2ctError(
            f"{ref} was never verified: nothing is built from an unknown medium",
            f"b2ct base add {ref} {_verify_options(path, catalogue)}",
        )
    return record


def _verify_options(path: Path, catalogue: Catalogue) -> str:
    """Return the options for `b2ct base add`, with the entry guessed from the file's name."""
    for entry in catalogue.entries:
        if isinstance(entry, FileEntry) and fnmatchcase(path.name, entry.file):
            return f"--id {entry.id}"
    return "--id ID (see `b2ct base list`), or --sha256 HEX to vouch for it yourself"
