"""Save and load the mock oned's state in oned's tables (OneDB.cc), as far as restores need.

Like the real oned, a mock that starts from an old dump does not know what runs on its hosts: it
reuses the IDs and addresses of newer VMs, and starts VMs that have since moved.
"""

from __future__ import annotations

import contextlib
import json
import re
import sqlite3
from pathlib import Path
from xml.etree.ElementTree import fromstring

from . import attributes as attrs
from .datastores import datastore_xml
from .images import image_xml
from .networks import leases, vn_xml
from .server import Oned
from .vms import _action_xml, vm_xml

_TABLES = {"vm": "vm_pool", "image": "image_pool", "vn": "network_pool", "user": "user_pool",
           "datastore": "datastore_pool", "group": "group_pool"}  # fmt: skip
#: PoolObjectSQL::VM, and the owner value of a lease that is on hold.
_VM_OWNER_FLAG = 0x0000001000000000
_ON_HOLD_OWNER = _VM_OWNER_FLAG | 0xFFFFFFFF


def _mac_to_int(mac: str) -> int:
    return int(mac.replace(":", ""), 16)


def _network_xml(world, network) -> str:
    """Return a network's XML as the database has it: ALLOCATED lists each range's leases.

    ALLOCATED is a flat list of pairs: a lease's offset in the range, then its owner. The owner is
    the VM ID combined with oned's flag for the object type VM.
    """
    ranges = ""
    for address_range in network["ranges"]:
        owners = [(_VM_OWNER_FLAG | vm_id, nic["MAC"]) for vm_id, nic in leases(world, network)
                  if nic["AR_ID"] == address_range["AR_ID"]]  # fmt: skip
        allocated = "".join(
            f" {_mac_to_int(mac) - _mac_to_int(address_range['MAC'])} {owner}"
            for owner, mac in owners
        )
        ranges += attrs.vector_xml("AR", address_range | {"ALLOCATED": allocated})
    return re.sub("<AR_POOL>.*</AR_POOL>", f"<AR_POOL>{ranges}</AR_POOL>", vn_xml(world, network))


def save(oned: Oned, file: Path) -> None:
    """Dump the mock oned's state to an SQLite file with the tables of the real oned.

    An extra table, ``rest``, holds the whole state as JSON, so that ``load`` can restore what
    oned's tables lack.
    """
    world = oned.world
    vms = oned.world.pool("vm").values()
    with oned._lock, contextlib.closing(sqlite3.connect(file)) as database, database:
        tables = {
            "rest (body)": [(json.dumps(world.data),)],
            "pool_control (tablename PRIMARY KEY, last_oid)": [
                (table, world.data["last"][kind])
                for kind, table in _TABLES.items()
                if kind in world.data["last"]
            ],
            "vm_pool (oid, body, short_body, state)": [
                (vm["id"], vm_xml(world, vm), vm_xml(world, vm, False), vm["state"]) for vm in vms
            ],
            "schedaction_pool (oid, type, body, time, done)": [
                (action["ID"], "VM", _action_xml(vm, action), action["TIME"], action["DONE"])
                for vm in vms
                for action in vm["scheduled"]
            ],
        } | {
            f"{_TABLES[kind]} (oid, body)": [
                (obj["id"], to_xml(world, obj)) for obj in world.pool(kind).values()
            ]
            for kind, to_xml in (
                ("vn", _network_xml),
                ("image", image_xml),
                ("datastore", datastore_xml),
            )
        }
        for table, rows in tables.items():
            database.execute(f"CREATE TABLE {table}")
            placeholders = ", ".join("?" * (table.count(",") + 1))
            database.executemany(f"INSERT INTO {table.split()[0]} VALUES ({placeholders})", rows)


def load(oned: Oned, file: Path) -> None:
    """Replace the mock oned's state with that of a database that ``save`` wrote.

    The state comes from the JSON in the table ``rest``. Three things that a restore may have edited
    in oned's own tables are then applied: the last used IDs, the locks, and the leases on hold.
    """
    world = oned.world
    with oned._lock, contextlib.closing(sqlite3.connect(file)) as database:
        world.data = json.loads(database.execute("SELECT body FROM rest").fetchone()[0])
        last_ids = dict(database.execute("SELECT * FROM pool_control"))
        world.data["last"] |= {
            kind: last_ids[table] for kind, table in _TABLES.items() if table in last_ids
        }
        for kind in ("vm", "image", "vn"):
            for oid, body in database.execute(f"SELECT oid, body FROM {_TABLES[kind]}"):
                obj = world.get(kind, oid)
                root = fromstring(body)
                obj["lock"] = int(root.findtext("LOCK/LOCKED", "0"))
                obj["locker"] = [
                    int(root.findtext(f"LOCK/{tag}", "0")) for tag in ("OWNER", "REQ_ID")
                ]
                for address_range in root.iterfind("AR_POOL/AR"):
                    allocated = [
                        int(field) for field in address_range.findtext("ALLOCATED").split()
                    ]
                    obj.setdefault("held", []).extend(
                        (_mac_to_int(address_range.findtext("MAC")) + offset)
                        .to_bytes(6, "big")
                        .hex(":")
                        for offset, owner in zip(allocated[::2], allocated[1::2], strict=True)
                        if owner == _ON_HOLD_OWNER
                    )
