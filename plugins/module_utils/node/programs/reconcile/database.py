"""Access to OpenNebula's tables in MariaDB or SQLite. Much of their XML is user input."""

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

#: OpenNebula's lock levels (include/PoolObjectSQL.h).
USE = 1
MANAGE = 2
#: The limit of MariaDB's MEDIUMTEXT. By default no statement or value may be longer either, so XML
#: is read in chunks, and edited in place.
_MAX_TEXT_BYTES = (16 << 20) - 1
_CHUNK_BYTES = 4 << 20


def parse_body(text: bytes) -> Element:
    """Parse an object's XML from the database, and return its root element.

    :raises UnreadableError: it is not XML.
    """
    return read_xml(text.decode(errors="surrogateescape"))


def element_spans(text: bytes, *path: str) -> "list[tuple[int, int]]":
    """Return the (start, end) byte offsets of the elements at a path below the XML's root.

    The XML must be well-formed. A text search for the tags would also match inside users'
    attributes.
    """
    parser = hardened_parser()
    tags = []
    starts = []
    byte_ranges = []

    def start_element(tag: str, _: object) -> None:
        tags.append(tag)
        starts.append(parser.CurrentByteIndex)

    def end_element(tag: str) -> None:
        """Record the byte span of an element that ends, if it is at the wanted path."""
        start = starts.pop()
        if len(starts) == len(path) and tuple(tags[1:]) == path:
            end = text.index(b">", start) + 1
            if not text.endswith(b"/>", start, end):
                end = text.index(b">", parser.CurrentByteIndex) + 1
            byte_ranges.append((start, end))
        tags.pop()

    parser.StartElementHandler = start_element
    parser.EndElementHandler = end_element
    # Oned stores characters that expat refuses; replace them byte for byte to keep the offsets.
    parser.Parse(re.sub(rb"[^\t\n\r -~]", b"_", text), True)
    return byte_ranges


class Database:
    """OpenNebula's database. Reads are immediate; changes are queued for :meth:`commit`."""

    def __init__(self, name: str) -> None:
        """Use the MariaDB database of this name, or the SQLite file if ``name`` starts with /."""
        self.name = name
        self.changes = ["BEGIN"]
        self._is_sqlite = name.startswith("/")

    def query(self, sql: str) -> "list[list[str]]":
        """Run SQL and return its rows as strings; the values must not contain whitespace."""
        if self._is_sqlite:
            return [list(map(str, row)) for row in sqlite3.connect(self.name).execute(sql)]
        argv = ["mariadb", "--skip-column-names", "--default-character-set=utf8mb4", self.name]
        result = subprocess.run(argv, input=sql.encode(), stdout=subprocess.PIPE, check=False)
        if result.returncode:
            sys.exit(result.returncode)
        return [line.split("\t") for line in result.stdout.decode().splitlines()]

    def _as_binary(self, column: str) -> str:
        """Return the SQL expression that casts a column to bytes."""
        return f"CAST({column} AS {'BLOB' if self._is_sqlite else 'BINARY'})"

    def literal(self, text: str) -> str:
        """Return the SQL expression for a text."""
        value = f"X'{text.encode().hex()}'"
        return f"CAST({value} AS TEXT)" if self._is_sqlite else value

    def texts(self, table: str, where: str = "1 = 1", column: str = "body") -> "dict[int, bytes]":
        """Return the raw XML of a table's objects by ID.

        It is read as hexadecimal chunks, because by default MariaDB allows no value above 16 MiB.
        """
        texts: dict[int, bytes] = {}  # novermin
        binary_column = self._as_binary(column)
        for offset in range(0, sys.maxsize, _CHUNK_BYTES):
            rows = self.query(
                f"SELECT oid, HEX(SUBSTR({binary_column}, {offset + 1}, {_CHUNK_BYTES})) FROM"
                f" {table} WHERE {where} AND LENGTH({binary_column}) > {offset}"
            )
            for object_id, chunk in rows:
                texts[int(object_id)] = texts.get(int(object_id), b"") + bytes.fromhex(chunk)
            if all(len(chunk) < 2 * _CHUNK_BYTES for _, chunk in rows):
                break
        return texts

    def objects(self, table: str, where: str = "1 = 1") -> "tuple[dict[int, Element], list[int]]":
        """Return a table's parsed objects by ID, and the IDs of the unreadable ones."""
        objects = {}
        unreadable = []
        for object_id, text in self.texts(table, where).items():
            try:
                objects[object_id] = parse_body(text)
            except UnreadableError:
                unreadable.append(object_id)
        return objects, unreadable

    def edit(
        self,
        table: str,
        object_id: int,
        text: bytes,
        edits: "list[tuple[int, int, str]]",
        column: str = "body",
    ) -> bool:
        """Queue (start, end, replacement) edits of an object's XML.

        Return False, and queue nothing, if the result might not fit in the column.
        """
        if (
            not self._is_sqlite
            and len(text) + sum(len(replacement) for _, _, replacement in edits) > _MAX_TEXT_BYTES
        ):
            return False
        binary_column = self._as_binary(column)
        for start, end, replacement in sorted(edits, reverse=True):
            parts = (
                f"SUBSTR({binary_column}, 1, {start})",
                f"X'{replacement.encode().hex()}'",
                f"SUBSTR({binary_column}, {end + 1})",
            )
            value = f"CONCAT({', '.join(parts)})"
            if self._is_sqlite:
                value = f"CAST({' || '.join(parts)} AS TEXT)"
            self.changes.append(f"UPDATE {table} SET {column} = {value} WHERE oid = {object_id}")
        return True

    def lock(self, table: str, object_id: int, level: int, *columns: str) -> str:
        """Queue a lock in oneadmin's name, which the object's owner cannot remove.

        ``columns`` are further copies of its XML, besides ``body``. Return a phrase for the admin:
        ``locked``, or why the object is not locked.
        """
        lock = f"<LOCKED>{level}</LOCKED><OWNER>0</OWNER><TIME>{int(time.time())}</TIME>"
        for column in ("body", *columns):
            text = self.texts(table, f"oid = {object_id}", column).get(object_id, b"")
            head, tag, _ = text.partition(b"</ID>")
            edits = [(len(head + tag), len(head + tag), f"<LOCK>{lock}<REQ_ID>-1</REQ_ID></LOCK>")]
            # If there are two locks, oned reads the first, so the new lock holds even if this
            # fails.
            with contextlib.suppress(ExpatError, UnreadableError):
                edits += [(start, end, "") for start, end in element_spans(text, "LOCK")]
            is_locked = tag and self.edit(table, object_id, text, edits, column)
            if not is_locked and column == "body":
                return "NOT locked, because its description has no room for a lock"
        return "locked"

    def commit(self) -> None:
        """Apply all queued changes in one transaction."""
        script = ";\n".join([*self.changes, "COMMIT;"])
        if self._is_sqlite:
            sqlite3.connect(self.name).executescript(script)
        else:
            self.query(script)
