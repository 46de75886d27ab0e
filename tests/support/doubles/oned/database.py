"""The database of the double in oned's tables (OneDB.cc), as far as a restore changes them.

Like the real one, a double that starts from an old dump knows nothing of what its hosts have: it
gives out the IDs and addresses of newer machines, and starts those that have moved.
"""

from __future__ import annotations

import contextlib
import json
import re
import sqlite3
from pathlib import Path
from xml.etree.ElementTree import fromstring

from . import attributes as at
from .datastores import datastore_xml
from .images import image_xml
from .networks import leases, vn_xml
from .server import Oned
from .vms import _action_xml, vm_xml

_TABLES = {"vm": "vm_pool", "image": "image_pool", "vn": "network_pool", "user": "user_pool",
           "datastore": "datastore_pool", "group": "group_pool"}  # fmt: skip
#: PoolObjectSQL::VM, and the owner of a lease on hold.
_MACHINE = 0x0000001000000000
_HELD = _MACHINE | 0xFFFFFFFF


def _number(mac: str) -> int:
    return int(mac.replace(":", ""), 16)


def _network(world, one) -> str:
    ranges = ""
    for part in one["ranges"]:
        owners = [(_MACHINE | vm, card["MAC"]) for vm, card in leases(world, one)
                  if card["AR_ID"] == part["AR_ID"]]  # fmt: skip
        pairs = "".join(f" {_number(mac) - _number(part['MAC'])} {who}" for who, mac in owners)
        ranges += at.vector_xml("AR", part | {"ALLOCATED": pairs})
    return re.sub("<AR_POOL>.*</AR_POOL>", f"<AR_POOL>{ranges}</AR_POOL>", vn_xml(world, one))


def save(oned: Oned, file: Path) -> None:
    """Write a database of SQLite. The table ``rest`` has all that the others lack."""
    world = oned.world
    machines = oned.world.pool("vm").values()
    with oned._lock, contextlib.closing(sqlite3.connect(file)) as database, database:
        tables = {
            "rest (body)": [(json.dumps(world.data),)],
            "pool_control (tablename PRIMARY KEY, last_oid)": [
                (table, world.data["last"][kind])
                for kind, table in _TABLES.items()
                if kind in world.data["last"]
            ],
            "vm_pool (oid, body, short_body, state)": [
                (one["id"], vm_xml(world, one), vm_xml(world, one, False), one["state"])
                for one in machines
            ],
            "schedaction_pool (oid, type, body, time, done)": [
                (it["ID"], "VM", _action_xml(one, it), it["TIME"], it["DONE"])
                for one in machines
                for it in one["scheduled"]
            ],
        } | {
            f"{_TABLES[kind]} (oid, body)": [
                (one["id"], xml(world, one)) for one in world.pool(kind).values()
            ]
            for kind, xml in (("vn", _network), ("image", image_xml), ("datastore", datastore_xml))
        }
        for table, rows in tables.items():
            database.execute(f"CREATE TABLE {table}")
            marks = ", ".join("?" * (table.count(",") + 1))
            database.executemany(f"INSERT INTO {table.split()[0]} VALUES ({marks})", rows)


def load(oned: Oned, file: Path) -> None:
    """Go on from a database."""
    world = oned.world
    with oned._lock, contextlib.closing(sqlite3.connect(file)) as database:
        world.data = json.loads(database.execute("SELECT body FROM rest").fetchone()[0])
        last = dict(database.execute("SELECT * FROM pool_control"))
        world.data["last"] |= {kind: last[it] for kind, it in _TABLES.items() if it in last}
        for kind in ("vm", "image", "vn"):
            for number, body in database.execute(f"SELECT oid, body FROM {_TABLES[kind]}"):
                one = world.get(kind, number)
                root = fromstring(body)
                one["lock"] = int(root.findtext("LOCK/LOCKED", "0"))
                one["locker"] = [
                    int(root.findtext(f"LOCK/{it}", "0")) for it in ("OWNER", "REQ_ID")
                ]
                for part in root.iterfind("AR_POOL/AR"):
                    words = [int(word) for word in part.findtext("ALLOCATED").split()]
                    one.setdefault("held", []).extend(
                        (_number(part.findtext("MAC")) + place).to_bytes(6, "big").hex(":")
                        for place, owner in zip(words[::2], words[1::2], strict=True)
                        if owner == _HELD
                    )
