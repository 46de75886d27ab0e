"""Show the dumps of OpenNebula's database, oldest first, with their dates and contents.

Usage: b2ct-database-dumps FOLDER [--json]
"""

import gzip
import json
import re
import sys
import time
import zlib
from pathlib import Path

#: OpenNebula's tables (src/sql/OneDB.cc), and what their rows are called.
TABLES = {
    b"vm_pool": "machines",
    b"user_pool": "users",
    b"image_pool": "images",
    b"template_pool": "templates",
    b"network_pool": "networks",
    b"host_pool": "hosts",
}
#: A terminated VM keeps its row, with this state (include/VirtualMachine.h).
DONE = b"6"
STATEMENT = re.compile(rb"(CREATE TABLE|INSERT INTO) `(\w+)`")
SQL_STRING = re.compile(rb"'[^'\\]*(?:\\.[^'\\]*)*'")
ROW = re.compile(rb"\(([^()]*)\)")
TIMESTAMP = re.compile(r"(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)[.\d]*Z")


def count_objects(file: Path) -> "dict[str, int] | None":
    """Count the objects in a gzipped SQL dump; None if it is damaged or incomplete.

    Terminated VMs are not counted. String literals are removed before rows are split, because they
    may contain commas and parentheses.
    """
    counts = dict.fromkeys(TABLES.values(), 0)
    verb = b""
    table = b""
    columns = []
    is_complete = False
    try:
        with gzip.open(file) as stream:
            for line in stream:
                statement = STATEMENT.match(line)
                if statement:
                    verb, table = statement.groups()
                if verb == b"CREATE TABLE" and table == b"vm_pool":
                    columns += re.findall(rb"^ +`(\w+)`", line)
                elif verb == b"INSERT INTO" and table in TABLES:
                    rows = [row.split(b",") for row in ROW.findall(SQL_STRING.sub(b"", line))]
                    if table == b"vm_pool" and b"state" in columns:
                        rows = [row for row in rows if row[columns.index(b"state")] != DONE]
                    counts[TABLES[table]] += len(rows)
                if line.endswith(b";\n"):
                    verb = b""
                is_complete = is_complete or line.startswith(b"-- Dump completed")
    except (OSError, EOFError, IndexError, zlib.error):
        return None
    return counts if is_complete else None


def created_at(file: Path) -> str:
    """Return a dump's creation time from its name, which survives copying, or else its mtime."""
    stamp = TIMESTAMP.search(file.name)
    if stamp:
        return "{}-{}-{}T{}:{}:{}Z".format(*stamp.groups())
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(file.lstat().st_mtime))


def main() -> None:
    """Print a line for each dump."""
    if not sys.argv[1:] or not Path(sys.argv[1]).is_dir():
        sys.exit(f"{sys.argv[1]} is not a folder" if sys.argv[1:] else __doc__)
    folder, *options = sys.argv[1:]
    for file in sorted(
        Path(folder).glob("*.sql.gz"), key=lambda file: (created_at(file), file.name)
    ):
        counts = count_objects(file)
        summary = ", ".join(f"{name}: {count}" for name, count in (counts or {}).items())
        line = f"{created_at(file)[:16].replace('T', ' ')} UTC  {file.name}  {summary or 'DAMAGED'}"
        dump = {"file": str(file), "made": created_at(file), "contents": counts, "line": line}
        print(json.dumps(dump) if "--json" in options else line)
