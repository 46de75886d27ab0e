"""The SQLite database of recorded usage."""

import sqlite3
from typing import Any

from ...client import OneError

STORE = "/var/lib/one/b2ct/usage.db"
FORMAT = 1
#: Described in docs/optional/track-usage-and-idle-vms.md, Report usage.
SCHEMA = f"""
BEGIN;
CREATE TABLE meta(key TEXT PRIMARY KEY, value);
CREATE TABLE machine(vm INTEGER PRIMARY KEY, number INTEGER, created INTEGER, gone INTEGER);
CREATE INDEX living ON machine(vm) WHERE gone IS NULL;
CREATE TABLE span(vm INTEGER, start INTEGER, stop INTEGER, record INTEGER, month TEXT,
    uid INTEGER, user TEXT, gid INTEGER, organisation TEXT, cores INTEGER, memory_mib INTEGER,
    cpu_s REAL, measured_s REAL, PRIMARY KEY(vm, start)) WITHOUT ROWID;
CREATE TABLE lost(vm INTEGER, record INTEGER, time INTEGER, PRIMARY KEY(vm, record));
CREATE TABLE sample(vm INTEGER, process TEXT, time INTEGER, age REAL, cpu_s REAL,
    net_bytes INTEGER, PRIMARY KEY(vm, process));
CREATE TABLE activity(vm INTEGER, hour INTEGER, measured_s REAL, cpu_s REAL, net_bytes INTEGER,
    PRIMARY KEY(vm, hour));
CREATE TABLE sent(uuid TEXT, month TEXT, digest TEXT, PRIMARY KEY(uuid, month)) WITHOUT ROWID;
INSERT INTO meta VALUES('format', {FORMAT});
COMMIT;
"""


def open_store(path: str, create: bool = True) -> sqlite3.Connection:
    """Open the usage database, creating it if allowed. Refuse a newer format."""
    store = sqlite3.connect(f"file:{path}?mode={'rwc' if create else 'rw'}", timeout=120, uri=True)
    if create and not store.execute("SELECT 1 FROM sqlite_master").fetchone():
        store.executescript(SCHEMA)
    if read_meta(store, "format") > FORMAT:
        raise OneError(f"{path} has the format of a newer b2ct", "deploy with that version")
    return store


def read_meta(store: sqlite3.Connection, key: str) -> int:
    """Return an integer from the table ``meta``, or 0 if the key is missing."""
    return int(dict(store.execute("SELECT key, value FROM meta")).get(key, 0))


def monthly_totals(store: sqlite3.Connection) -> "dict[str, Any]":
    """Return the usage totals per month, organisation and user, as JSON data.

    After these three keys, each row has wall seconds, core seconds, measured core seconds, CPU
    seconds and MiB seconds of memory.
    """
    rows = store.execute(
        "SELECT month, organisation, user, sum(stop - start), total((stop - start) * cores),"
        " total(min(measured_s, stop - start) * cores), total(cpu_s),"
        " total((stop - start) * memory_mib) FROM span GROUP BY 1, 2, 3"
    ).fetchall()
    return {"format": FORMAT, "counted": read_meta(store, "counted"), "rows": rows}
