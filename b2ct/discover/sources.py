"""Read the records of servers: from an install key or a folder."""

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

_LARGEST: Final = 1 << 20


def read_records(source: Path) -> tuple[ServerRecord, ...]:
    """Return the records of a source, by number.

    :param source: a stick or its image, the folder where a key is mounted, or a folder of records.
    :raises ProblemsError: everything that is wrong with them.
    """
    problems: list[Problem] = []
    found = []
    for file, content in _record_files(source):
        try:
            found.append((file, parse_record(decode(content, file), file)))
        except ProblemsError as error:
            problems += error.problems
    problems += _duplicates(found)
    if problems:
        raise ProblemsError(problems)
    records = [record for _, record in found]
    if not records:
        raise B2ctError(
            f"{source} has no record of a server",
            "boot the new servers from the USB key first: each is recorded on it before it "
            "asks anything",
        )
    return tuple(sorted(records, key=lambda record: record.number))


def _record_files(source: Path) -> Iterator[tuple[str, bytes]]:
    if not source.is_dir():
        yield from ((f"{source}{path}", content) for path, content in key_records(source).items())
        return
    below = source / RECORDS.lstrip("/")
    folder = below if below.is_dir() else source
    for file in sorted(folder.glob("*.json")):
        if _is_record(file.name):
            yield str(file), _read(file)


def key_records(key: Path) -> dict[str, bytes]:
    """Return the files of the records on a stick or its image, by path.

    :raises MediaError: it is not an install key.
    """
    files = read_key_folder(key, RECORDS)
    return {path: content for path, content in files.items() if _is_record(path)}


def _is_record(path: str) -> bool:
    """Return whether a file is a record; macOS adds hidden files of the same ending."""
    return path.endswith(".json") and not path.rpartition("/")[2].startswith(".")


def _read(file: Path) -> bytes:
    return read_bytes(file, _LARGEST, "name a USB key, or a folder or list of servers")


def _duplicates(found: Iterable[tuple[str, ServerRecord]]) -> Iterator[Problem]:
    """Yield a problem for each value that belongs to one server and is in two records."""
    seen: dict[str, str] = {}
    for file, record in found:
        values = {f"MAC address {mac}": "remove the older record" for mac in record.macs.values()}
        values[f"number {record.number}"] = "read the records of each USB key separately"
        if record.node:
            values[f"node {record.node}"] = "give each server a name of its own"
        for value, hint in values.items():
            if value in seen:
                yield Problem(file, 0, f"{value} is also in {seen[value]}", hint)
            seen.setdefault(value, file)
