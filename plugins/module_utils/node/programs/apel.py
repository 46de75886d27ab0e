"""Send the counted usage to APEL with ssmsend. Run it as oneadmin on the active front-end.

A record has a machine's totals up to its last running second in a month. APEL keeps one for each
machine and month, and subtracts the one before (schemas/cloud.sql): a record that is sent twice
counts once. So there is no queue. Each run sends what differs from what was delivered.
"""

import argparse
import configparser
import fcntl
import hashlib
import json
import sqlite3
import subprocess
import sys
import tempfile
import time
import uuid
from itertools import groupby, islice
from pathlib import Path
from typing import Any, Dict, Iterator, List, Tuple

STORE = "/var/lib/one/b2ct/usage.db"
SETTINGS = "/etc/b2ct/apel.json"
#: Records in a message, as SSM's migrating_to_ams.md advises against too large ones.
BATCH = 500
Settings = Dict[str, Any]
#: A row of the table sent.
Receipt = Tuple[str, str, str]
Record = Tuple[Receipt, str]


def records(store: sqlite3.Connection, settings: Settings) -> Iterator[Record]:
    """Iterate over the records that are due. They have no text that a user has chosen."""
    spans = store.cursor()
    spans.row_factory = sqlite3.Row
    spans.execute(
        "SELECT * FROM span JOIN machine USING(vm) WHERE month >= ? ORDER BY vm, start",
        (settings["since"],),
    )
    reported = (one for one in spans if one["organisation"] in settings["organisations"])
    for _, of_machine in groupby(reported, lambda one: one["vm"]):
        # APEL knows one VO and size of a machine in a month; after a change it is another one.
        lives: Dict[Tuple[int, int], List[sqlite3.Row]] = {}
        for one in of_machine:
            lives.setdefault((one["gid"], one["cores"]), []).append(one)
        for life in lives.values():
            yield from monthly(store, life, settings)


def monthly(
    store: sqlite3.Connection, life: List[sqlite3.Row], settings: Settings
) -> Iterator[Record]:
    """Iterate over the due records of the months in which a machine ran."""
    first = life[0]
    wall = 0
    cpu = 0.0
    origin = settings["origin"]
    name = "/".join([origin, *(str(first[key]) for key in ("number", "created", "gid", "cores"))])
    ident = str(uuid.uuid5(uuid.NAMESPACE_URL, name))
    sent = dict(store.execute("SELECT month, digest FROM sent WHERE uuid = ?", (ident,)))
    for month, spans in groupby(life, lambda one: one["month"]):
        for last in spans:
            wall += last["stop"] - last["start"]
            cpu += last["cpu_s"]
        ended = last is life[-1] and last["gone"]
        # APEL sums by status, and removes outdated sums only until two days after their month
        # (conf/summariser.cfg). A later change of the status would count twice.
        if month < settings["open"] and month in sent:
            ended = sent[month].startswith("completed")
        # APEL takes the month from this time, and midnight belongs to the next one.
        at = last["stop"] - (last["stop"] % 86400 == 0)
        counted = {
            "VMUUID": ident,
            "RecordCreateTime": at,
            "MachineName": f"one-{last['number']}",
            "LocalUserId": last["uid"],
            "LocalGroupId": last["gid"],
            "FQAN": f"/{settings['organisations'][last['organisation']]}/Role=NULL/Capability=NULL",
            "Status": "completed" if ended else "started",
            "StartTime": first["start"],
            "EndTime": at if ended else "NULL",
            "SuspendDuration": last["stop"] - first["start"] - wall,
            "WallDuration": wall,
            "CpuDuration": round(cpu),
            "CpuCount": last["cores"],
            "Memory": last["memory_mib"],
            "SiteName": settings["site"],
            "CloudType": "OpenNebula",
        }
        text = "".join(f"{key}: {value}\n" for key, value in counted.items())
        # The score of new hardware must not change the past.
        digest = hashlib.sha256((settings["server"] + text).encode()).hexdigest()[:16]
        if settings.get("hepscore"):
            text += f"BenchmarkType: HEPscore23\nBenchmark: {settings['hepscore']}\n"
        digest = f"{counted['Status']} {digest}"
        if digest != sent.get(month):
            yield (ident, month, digest), text


def messages(store: sqlite3.Connection, settings: Settings) -> Iterator[Tuple[str, List[Receipt]]]:
    """Iterate over the messages that are due, each with the receipts of its records."""
    meta = dict(store.execute("SELECT key, value FROM meta"))
    if meta.get("format", 1) != 1:
        sys.exit(f"{STORE} has the format of a newer b2ct; deploy with that version")
    if not meta.get("counted"):
        sys.exit("the first count is not finished; see: journalctl -u b2ct-usage")
    # Totals from a later month on would be smaller than those that the server has.
    since = meta.get(f"since {settings['server']}", settings["since"])
    if since < settings["since"]:
        sys.exit(f"usage since {since} was sent already; set usage.apel.since back to that")
    month = time.strftime("%Y-%m", time.gmtime(meta["counted"] - 86400))
    origin = meta.get("origin", settings["site"])
    due = records(store, {**settings, "origin": origin, "open": month})
    for batch in iter(lambda: list(islice(due, BATCH)), []):
        body = "".join(f"{text}%%\n" for _, text in batch)
        yield f"APEL-cloud-message: v0.4\n{body}", [receipt for receipt, _ in batch]


def configure(file: Path, outgoing: Path, settings: Settings) -> None:
    """Write the settings of ssmsend, after SSM's conf/sender.cfg."""
    config = configparser.ConfigParser()
    config["sender"] = {"protocol": "AMS"}
    config["broker"] = {"host": settings["server"]}
    config["certificates"] = {
        "certificate": settings["certificate"],
        "key": settings["key"],
        "capath": "/etc/grid-security/certificates",
    }
    config["messaging"] = {
        "ams_project": "accounting",
        "destination": "eu-egi-cloud-accounting",
        "path": str(outgoing),
        "path_type": "directory",
    }
    config["logging"] = {"logfile": "/dev/null", "level": "INFO", "console": "true"}
    with file.open("w") as output:
        config.write(output)


def send(store: sqlite3.Connection, settings: Settings) -> int:
    """Send what is due, and return the number of records that were not delivered."""
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "sender.cfg")
        outgoing = Path(folder, "outgoing")
        files = {}
        outgoing.mkdir()
        configure(config, outgoing, settings)
        for text, receipts in messages(store, settings):
            file = outgoing / str(uuid.uuid4())
            file.write_text(text)
            files[file] = receipts
        with store:  # a machine keeps its VMUUID if the site gets another name
            store.execute("INSERT OR IGNORE INTO meta VALUES('origin', ?)", (settings["site"],))
            # They may arrive without an answer.
            tried = ((*one[:2], one[2].split()[0]) for some in files.values() for one in some)
            store.executemany("INSERT OR IGNORE INTO sent VALUES(?, ?, ?)", tried)
        if files:
            subprocess.run(["ssmsend", "--config", str(config)], check=False)
        # ssmsend removes a message when the server has accepted it.
        delivered = [one for file in files if not file.exists() for one in files[file]]
    left = sum(map(len, files.values())) - len(delivered)
    with store:
        store.executemany("REPLACE INTO sent VALUES(?, ?, ?)", delivered)
        if delivered:
            since = (f"since {settings['server']}", settings["since"])
            store.execute("REPLACE INTO meta VALUES(?, ?)", since)
        if not left:
            store.execute("REPLACE INTO meta VALUES('sent', ?)", (int(time.time()),))
    print(f"{len(delivered)} records were delivered")
    return left


def run() -> None:
    """Send or show the messages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=("show", "send"), help="show only prints what is due")
    command = parser.parse_args().command
    with Path(SETTINGS).open(encoding="utf-8") as file:
        settings = json.load(file)
        store = sqlite3.connect(f"file:{STORE}?mode=rw", timeout=120, uri=True)
        if command == "show":  # a pager must not keep the store locked
            sys.stdout.writelines([text for text, _ in messages(store, settings)])
            return
        fcntl.flock(file, fcntl.LOCK_EX)  # an older record must not overtake a newer one
        left = send(store, settings)
    if left:
        sys.exit(f"{left} records were not delivered; the next run sends them")


def main() -> None:
    """Run the program; a failure ends it with a message."""
    try:
        run()
    except sqlite3.Error as problem:
        sys.exit(f"{STORE}: {problem}")
    except OSError as problem:
        sys.exit(str(problem))
