"""Read the hardware records of discovered servers from a USB key or a folder."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from b2ct.discover.record import ServerRecord, parse_record
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load.site import read_bytes
from b2ct.load.text import decode
from b2ct.model.paths import RECORDS
from iso_builder.keyinspect import read_key_folder

_MAX_RECORD_BYTES: Final = 1 << 20


def read_records(source: Path) -> tuple[ServerRecord, ...]:
    """Return the server records in a source, sorted by server number.

    The source is a USB key, its image, its mount point, or a folder of records.

    :raises ProblemsError: lists every problem in the records.
    """
    problems: list[Problem] = []
    records_with_files = []
    for file, content in _record_files(source):
        try:
            records_with_files.append((file, parse_record(decode(content, file), file)))
        except ProblemsError as error:
            problems += error.problems
    problems += _duplicate_problems(records_with_files)
    if problems:
        raise ProblemsError(problems)
    records = [record for _, record in records_with_files]
    if not records:
        raise B2ctError(
            f"{source} has no record of a server",
            "boot the new servers from the USB key first: each is recorded on it before it "
            "asks anything",
        )
    return tuple(sorted(records, key=lambda record: record.number))


def _record_files(source: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each record file on a USB key or in a folder."""
    if not source.is_dir():
        yield from (
            (f"{source}{path}", content) for path, content in usb_key_records(source).items()
        )
        return
    records_subfolder = source / RECORDS.lstrip("/")
    folder = records_subfolder if records_subfolder.is_dir() else source
    for file in sorted(folder.glob("*.json")):
        if _is_record_file(file.name):
            yield str(file), _read_record_file(file)


def usb_key_records(usb_key: Path) -> dict[str, bytes]:
    """Return the contents of the record files on a USB key or its image, by path.

    :raises MediaError: it is not an installer USB key.
    """
    files = read_key_folder(usb_key, RECORDS)
    return {path: content for path, content in files.items() if _is_record_file(path)}


def _is_record_file(path: str) -> bool:
    """Return whether a path names a server's hardware record, a ``.json`` file.

    Hidden files do not count: macOS adds its own, with the same suffix.
    """
    return path.endswith(".json") and not path.rpartition("/")[2].startswith(".")


def _read_record_file(file: Path) -> bytes:
    return read_bytes(file, _MAX_RECORD_BYTES, "name a USB key, or a folder or list of servers")


def _duplicate_problems(
    records_with_files: Iterable[tuple[str, ServerRecord]],
) -> Iterator[Problem]:
    """Yield a problem for each MAC address, server number or node name in two records."""
    first_file_by_value: dict[str, str] = {}
    for file, record in records_with_files:
        hints_by_value = {
            f"MAC address {mac}": "remove the older record" for mac in record.macs.values()
        }
        hints_by_value[f"number {record.number}"] = "read the records of each USB key separately"
        if record.node:
            hints_by_value[f"node {record.node}"] = "give each server a name of its own"
        for value, hint in hints_by_value.items():
            if value in first_file_by_value:
                yield Problem(file, 0, f"{value} is also in {first_file_by_value[value]}", hint)
            first_file_by_value.setdefault(value, file)
