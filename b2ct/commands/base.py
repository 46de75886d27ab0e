"""`b2ct base`: download, add, list and verify the distributions' ISOs and cloud images."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import click

from b2ct.commands import _complete
from b2ct.commands._options import download_site_option, json_option, print_json
from b2ct.downloads.catalogue import (
    Entry,
    FileEntry,
    NetbootEntry,
    check_address,
    load_catalogue,
    normalise_fingerprint,
    normalise_sha256,
)
from b2ct.downloads.manage import ListRow, State, find_records, listing, remove, verify_record
from b2ct.downloads.proof import Overrides
from b2ct.downloads.store import Record, Store
from b2ct.errors import B2ctError
from b2ct.text.console import ProgressPrinter, aligned, human_size

_T = TypeVar("_T")
_FILE = click.Path(path_type=Path, dir_okay=False)


_sha256_option = click.option(
    "--sha256",
    metavar="HEX",
    type=normalise_sha256,
    help="SHA256 of the file, from a source that you trust. Replaces the distribution's checksum"
    " list.",
)
_key_option = click.option(
    "--key",
    type=_FILE,
    help="Read the distribution's public key from this file instead of downloading it.",
)
_fingerprint_option = click.option(
    "--fingerprint",
    metavar="HEX",
    type=normalise_fingerprint,
    help="Full fingerprint of the distribution's key, if b2ct's catalogue has none.",
)
_mirror_option = click.option(
    "--mirror",
    metavar="URL",
    type=check_address,
    help="Download the file, checksums and signature from this directory URL (for -netboot: from"
    " this Debian archive). http:// is safe, because the signature and SHA256 are verified.",
)
_accept_older_option = click.option(
    "--accept-older",
    is_flag=True,
    help="Accept a file that is older than the one verified before.",
)
_json_option = json_option("Print results as JSON, and progress as JSON lines on stderr.")


@click.group()
def command() -> None:
    """Download and verify base media: installer ISOs and cloud images.

    b2ct builds its install media from the ISOs, and imports the cloud images into OpenNebula. It
    uses a file only if its checksum is in the distribution's signed list or in b2ct's catalogue, or
    if you supply the checksum yourself. Files are stored in $B2CT_BASE_DIR, by default
    ~/.cache/b2ct/base.

    \b
    Example:
      b2ct base list
      b2ct base fetch almalinux-9 debian-13-cloud
      b2ct base add ~/Downloads/AlmaLinux-9.6-x86_64-boot.iso --id almalinux-9
    """


@command.command("list")
@_json_option
def list_command(as_json: bool) -> None:
    """List all known base media, and whether they are downloaded.

    \b
    Example:
      b2ct base list
    """
    media = listing(load_catalogue(), Store())
    if as_json:
        print_json([_listing_as_json(medium) for medium in media])
        return
    rows = [("ID", "STATE", "MEDIUM", "VERIFIED BY"), *(_table_row(medium) for medium in media)]
    click.echo("\n".join(aligned(rows)))


@command.command("fetch")
@click.argument("ids", metavar="ID…", nargs=-1, required=True, shell_complete=_complete.catalogue)
@_sha256_option
@_fingerprint_option
@_key_option
@_mirror_option
@download_site_option
@click.option(
    "--refresh", is_flag=True, help="Check whether the distribution has published a newer file."
)
@_accept_older_option
@_json_option
def fetch_command(
    ids: tuple[str, ...],
    *,
    sha256: str | None,
    fingerprint: str | None,
    key: Path | None,
    mirror: str | None,
    refresh: bool,
    accept_older: bool,
    as_json: bool,
) -> None:
    """Download and verify base media.

    b2ct base list shows their IDs. The next run resumes an interrupted download. Debian's -netboot
    media are downloaded as a Debian package with apt; this needs no root, and does not change apt's
    state on this workstation.

    \b
    Example:
      b2ct base fetch almalinux-9 debian-13-netboot
      b2ct base fetch rocky-10 --mirror https://mirror.example.org/rocky/10/isos/x86_64/
    """
    catalogue = load_catalogue()
    entries = [catalogue.get(medium_id) for medium_id in ids]
    if len(entries) > 1 and (sha256 or fingerprint or key or mirror):
        raise B2ctError(
            "--sha256, --fingerprint, --key and --mirror apply to one ID only", "give only one"
        )
    overrides = Overrides(sha256, fingerprint, key, mirror=mirror, accept_older=accept_older)
    store = Store()

    def fetch(entry: Entry, progress: ProgressPrinter) -> Record:
        """Download and verify one base medium, and return its record in the store."""
        # Imported here, because `b2ct base list` needs neither the HTTP library nor apt.
        if isinstance(entry, NetbootEntry):
            from b2ct.downloads.netboot import fetch_netboot

            if sha256 or fingerprint or key:
                raise B2ctError(
                    f"{entry.id} is verified by apt", "leave out --sha256, --fingerprint, --key"
                )
            fetched = fetch_netboot(
                entry,
                store,
                mirror=mirror,
                refresh=refresh,
                accept_older=accept_older,
                progress=progress,
            )
        else:
            from b2ct.downloads.download import Client
            from b2ct.downloads.fetch import fetch_file

            fetched = fetch_file(
                entry, overrides, store, Client(), refresh=refresh, progress=progress
            )
        if not as_json:
            _print_record(fetched.record, "verified" if fetched.fresh else "already verified")
        return fetched.record

    _process_each(entries, lambda entry: entry.id, fetch, as_json=as_json)


@command.command("add")
@click.argument("file", type=_FILE)
@click.option("--id", "ident", metavar="ID", help="ID of the file in b2ct's catalogue.")
@_sha256_option
@click.option("--checksums", type=_FILE, help="A saved checksum list.")
@click.option("--signature", type=_FILE, help="Detached signature of the checksum list.")
@_fingerprint_option
@_key_option
@_mirror_option
@download_site_option
@click.option(
    "--copy", is_flag=True, help="Copy the file into b2ct's store. By default it is used in place."
)
@_accept_older_option
@_json_option
def add_command(
    file: Path,
    *,
    ident: str | None,
    sha256: str | None,
    checksums: Path | None,
    signature: Path | None,
    fingerprint: str | None,
    key: Path | None,
    mirror: str | None,
    copy: bool,
    accept_older: bool,
    as_json: bool,
) -> None:
    """Verify a local ISO or cloud image, and add it to the base media.

    With --id, its SHA256 must be in the distribution's current signed checksum list, under any file
    name. For an older release, pass the list that you saved at the time with --checksums (and
    --signature). With --sha256, you vouch for the file yourself, and the manifests of media built
    from it record that.

    \b
    Example:
      b2ct base add AlmaLinux-9.6-x86_64-boot.iso --id almalinux-9 --checksums CHECKSUM
      b2ct base add centos-stream.iso --id centos-stream-9 --sha256 0123…
    """
    from b2ct.downloads.add import add_file
    from b2ct.downloads.download import Client

    entry = load_catalogue().get_file(ident) if ident else None
    if signature and not checksums:
        raise B2ctError("--signature needs a list of checksums", "add the list with --checksums")
    if sha256 and (checksums or fingerprint or key or mirror):
        raise B2ctError(
            "with --sha256 you vouch for the file yourself, and the distribution's checksum "
            "list is not read",
            "leave out --sha256, or --checksums, --key, --fingerprint and --mirror",
        )
    overrides = Overrides(sha256, fingerprint, key, checksums, signature, mirror, accept_older)
    with ProgressPrinter(as_json=as_json) as progress:
        record = add_file(file, entry, overrides, Store(), Client(), copy=copy, progress=progress)
    if as_json:
        print_json(_record_as_json(record))
    else:
        _print_record(record, "verified")
        if entry and not sha256 and record.vendor_name != entry.file and "*" not in entry.file:
            click.echo(f"  note: the distribution calls it {record.vendor_name}, not {entry.file}")


@command.command("verify")
@click.argument("refs", metavar="[REF]…", nargs=-1, shell_complete=_complete.downloaded_media)
@_json_option
def verify_command(refs: tuple[str, ...], as_json: bool) -> None:
    """Verify downloaded base media again.

    This rechecks the SHA256 and the signature. REF is an ID or a file path. Without REF, all base
    media are verified.

    \b
    Example:
      b2ct base verify
      b2ct base verify almalinux-9 ./my.iso
    """
    catalogue = load_catalogue()
    store = Store()
    records = find_records(refs, catalogue, store)

    def verify(record: Record, progress: ProgressPrinter) -> Record:
        verified = verify_record(record, catalogue, store, progress)
        if not as_json:
            _print_record(verified, "verified")
        return verified

    if not records and not as_json:
        click.echo("no base medium is downloaded yet; download one with: b2ct base fetch ID")
    _process_each(list(records), lambda record: record.id or record.path, verify, as_json=as_json)


@command.command("remove")
@click.argument(
    "refs", metavar="REF…", nargs=-1, required=True, shell_complete=_complete.downloaded_media
)
def remove_command(refs: tuple[str, ...]) -> None:
    """Remove base media and partial downloads.

    A file that b2ct base add did not copy is only removed from the list, not deleted.

    \b
    Example:
      b2ct base remove debian-12
    """
    catalogue = load_catalogue()
    store = Store()
    for ref in refs:
        removed = remove(ref, catalogue, store)
        for path in removed:
            click.echo(f"removed {path}")
        if not removed:
            click.echo(f"removed {ref} from the list; the file was not deleted")


def _process_each(
    items: list[_T],
    name_of: Callable[[_T], str],
    process: Callable[[_T, ProgressPrinter], Record],
    *,
    as_json: bool,
) -> None:
    """Process each base medium, continuing after errors, and fail at the end if any failed.

    With only one medium, its error is raised directly. With ``as_json``, the records of the
    successful media are printed as one list.
    """
    records: list[Record] = []
    errors: list[B2ctError] = []
    for item in items:
        try:
            with ProgressPrinter(as_json=as_json) as progress:
                records.append(process(item, progress))
        except B2ctError as error:
            if len(items) == 1:
                raise
            errors.append(error)
            click.echo(f"error: {name_of(item)}: {error.message}", err=True)
            if error.hint:
                click.echo(f"  hint: {error.hint}", err=True)
    if as_json:
        print_json([_record_as_json(record) for record in records])
    if errors:
        raise B2ctError(f"{len(errors)} of {len(items)} base media failed")


def _print_record(record: Record, outcome: str) -> None:
    click.echo(f"{record.id or record.vendor_name}: {outcome}, {record.path}")
    click.echo(f"  {human_size(record.size)}, {record.verified_by}")


def _table_row(medium: ListRow) -> tuple[str, str, str, str]:
    """Return the ID, state, name and verification columns of ``b2ct base list`` for a medium."""
    state: str = medium.state
    if medium.state is State.PARTIAL:
        state = f"partial ({human_size(medium.partial_bytes)})"
    if medium.record is not None and medium.state is not State.ABSENT:
        return medium.ident, state, medium.record.vendor_name, medium.record.verified_by
    return medium.ident, state, medium.title, _verification_method(medium.entry)


def _verification_method(entry: Entry | None) -> str:
    """Return how a medium will be verified when it is downloaded, for ``b2ct base list``.

    The text names an option if the admin must supply the signing key's fingerprint or the checksum.
    """
    if entry is None:
        return ""
    if isinstance(entry, NetbootEntry):
        return "(apt)"
    if entry.signed:
        return "(vendor's signature)" if entry.key and entry.key.fingerprint else "(--fingerprint)"
    return "(pinned checksum)" if entry.pinned else "(unsigned: needs --sha256)"


def _record_as_json(record: Record) -> dict[str, object]:
    return {
        "id": record.id,
        "kind": record.kind,
        "path": record.path,
        "name": record.vendor_name,
        "sha256": record.sha256,
        "size": record.size,
        "method": record.method,
        "fingerprint": record.fingerprint,
        "verified_by": record.verified_by,
        "verified_at": record.verified_at,
        "source": record.source,
    }


def _listing_as_json(medium: ListRow) -> dict[str, object]:
    entry = medium.entry
    return {
        "id": medium.ident,
        "title": medium.title,
        "state": medium.state,
        "partial_bytes": medium.partial_bytes,
        "addresses": list(entry.addresses) if isinstance(entry, FileEntry) else [],
        "note": entry.note if entry else "",
        "medium": _record_as_json(medium.record) if medium.record else None,
    }
