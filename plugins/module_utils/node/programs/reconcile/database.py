"""OpenNebula's tables, in MariaDB or SQLite. Users write much of the XML in them."""

# ruff: noqa: S608 - statements get only numbers and hexadecimal texts

import contextlib
import re
import sqlite3
import subprocess
import sys
import time
from xml.etree.ElementTree import Element
from xml.parsers.expat import ExpatError

from ...user_text import UnreadableError, hardened_parser, read_xml

#: Levels of locks (include/PoolObjectSQL.h).
USE = 1
MANAGE = 2
#: What fits into MariaDB's MEDIUMTEXT. By default, no statement or value may be longer either, so
#: a text is read in pieces, and changed in place.
_LARGEST = (16 << 20) - 1
_PIECE = 4 << 20


def parsed(text: bytes) -> Element:
    """Return the root element of a text.

    :raises UnreadableError: it is not XML.
    """
    return read_xml(text.decode(errors="surrogateescape"))


def spans(text: bytes, *path: str) -> "list[tuple[int, int]]":
    """Return where the elements at a path below the root begin and end, in well-formed XML.

    A search for their tags would also find those in users' attributes.
    """
    parser = hardened_parser()
    tags = []
    starts = []
    found = []

    def enter(tag: str, _: object) -> None:
        tags.append(tag)
        starts.append(parser.CurrentByteIndex)

    def leave(tag: str) -> None:
        start = starts.pop()
        if len(starts) == len(path) and tuple(tags[1:]) == path:
            end = text.index(b">", start) + 1
            if not text.endswith(b"/>", start, end):
                end = text.index(b">", parser.CurrentByteIndex) + 1
            found.append((start, end))
        tags.pop()

    parser.StartElementHandler = enter
    parser.EndElementHandler = leave
    # Oned stores letters that expat refuses; their stand-ins must have the same length.
    parser.Parse(re.sub(rb"[^\t\n\r -~]", b"_", text), True)
    return found


class Database:
    """Reads at once, and keeps the changes for :meth:`commit`."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.changes = ["BEGIN"]
        self._is_file = name.startswith("/")

    def query(self, text: str) -> "list[list[str]]":
        """Return rows of numbers and of texts without blanks."""
        if self._is_file:
            return [list(map(str, row)) for row in sqlite3.connect(self.name).execute(text)]
        argv = ["mariadb", "--skip-column-names", "--default-character-set=utf8mb4", self.name]
        done = subprocess.run(argv, input=text.encode(), stdout=subprocess.PIPE, check=False)
        if done.returncode:
            sys.exit(done.returncode)
        return [line.split("\t") for line in done.stdout.decode().splitlines()]

    def _bytes(self, column: str) -> str:
        return f"CAST({column} AS {'BLOB' if self._is_file else 'BINARY'})"

    def texts(self, table: str, where: str = "1 = 1", column: str = "body") -> "dict[int, bytes]":
        """Return the XML of objects by ID."""
        texts: dict[int, bytes] = {}  # novermin
        whole = self._bytes(column)
        for done in range(0, sys.maxsize, _PIECE):
            rows = self.query(
                f"SELECT oid, HEX(SUBSTR({whole}, {done + 1}, {_PIECE})) FROM {table}"
                f" WHERE {where} AND LENGTH({whole}) > {done}"
            )
            for number, piece in rows:
                texts[int(number)] = texts.get(int(number), b"") + bytes.fromhex(piece)
            if all(len(piece) < 2 * _PIECE for _, piece in rows):
                break
        return texts

    def objects(self, table: str, where: str = "1 = 1") -> "tuple[dict[int, Element], list[int]]":
        """Return objects by ID, and the IDs of those that cannot be read."""
        objects = {}
        unreadable = []
        for number, text in self.texts(table, where).items():
            try:
                objects[number] = parsed(text)
            except UnreadableError:
                unreadable.append(number)
        return objects, unreadable

    def edit(
        self,
        table: str,
        number: int,
        text: bytes,
        edits: "list[tuple[int, int, str]]",
        column: str = "body",
    ) -> bool:
        """Replace parts of an object's XML, from start to end; return whether there is room."""
        if not self._is_file and len(text) + sum(len(new) for _, _, new in edits) > _LARGEST:
            return False
        whole = self._bytes(column)
        for start, end, new in sorted(edits, reverse=True):
            parts = (
                f"SUBSTR({whole}, 1, {start})",
                f"X'{new.encode().hex()}'",
                f"SUBSTR({whole}, {end + 1})",
            )
            value = f"CONCAT({', '.join(parts)})"
            if self._is_file:
                value = f"CAST({' || '.join(parts)} AS TEXT)"
            self.changes.append(f"UPDATE {table} SET {column} = {value} WHERE oid = {number}")
        return True

    def lock(self, table: str, number: int, level: int, *columns: str) -> str:
        """Lock an object in oneadmin's name, so that its owner cannot unlock it; say how it is."""
        lock = f"<LOCKED>{level}</LOCKED><OWNER>0</OWNER><TIME>{int(time.time())}</TIME>"
        for column in ("body", *columns):
            text = self.texts(table, f"oid = {number}", column).get(number, b"")
            head, tag, _ = text.partition(b"</ID>")
            edits = [(len(head + tag), len(head + tag), f"<LOCK>{lock}<REQ_ID>-1</REQ_ID></LOCK>")]
            # Of two locks, oned reads the first.
            with contextlib.suppress(ExpatError, UnreadableError):
                edits += [(start, end, "") for start, end in spans(text, "LOCK")]
            is_locked = tag and self.edit(table, number, text, edits, column)
            if not is_locked and column == "body":
                return "NOT locked, because its description has no room for a lock"
        return "locked"

    def commit(self) -> None:
        """Make all changes, or none."""
        script = ";\n".join([*self.changes, "COMMIT;"])
        if self._is_file:
            sqlite3.connect(self.name).executescript(script)
        else:
            self.query(script)
