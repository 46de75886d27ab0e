"""Send the counted usage to APEL with ssmsend. Run it as oneadmin on the active front-end.

A record has a VM's totals up to its last running second in a month. APEL keeps one record per VM
and month, and subtracts the previous one (schemas/cloud.sql), so a record that is sent twice counts
once. There is no queue: each run sends what differs from what was delivered.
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

USAGE_DB = "/var/lib/one/b2ct/usage.db"
SETTINGS = "/etc/b2ct/apel.json"
#: Records per message; SSM's migrating_to_ams.md advises against very large messages.
BATCH_SIZE = 500
Settings = Dict[str, Any]
#: A row of the table ``sent``: VM UUID, month, and the record's status and digest.
Receipt = Tuple[str, str, str]
Record = Tuple[Receipt, str]


def due_records(store: sqlite3.Connection, settings: Settings) -> Iterator[Record]:
    """Yield (receipt, text) for each APEL record that must be sent.

    A span is a period in which a VM ran; a receipt is the row for the table ``sent``. The records
    contain no user-supplied text.
    """
    spans = store.cursor()
    spans.row_factory = sqlite3.Row
    spans.execute(
        "SELECT * FROM span JOIN machine USING(vm) WHERE month >= ? ORDER BY vm, start",
        (settings["since"],),
    )
    reported = (span for span in spans if span["organisation"] in settings["organisations"])
    for _, vm_spans in groupby(reported, lambda span: span["vm"]):
        # APEL allows one VO and size per VM and month, so a changed VM is reported as another VM.
        spans_by_config: Dict[Tuple[int, int], List[sqlite3.Row]] = {}
        for span in vm_spans:
            spans_by_config.setdefault((span["gid"], span["cores"]), []).append(span)
        for config_spans in spans_by_config.values():
            yield from monthly_records(store, config_spans, settings)


def monthly_records(
    store: sqlite3.Connection, vm_spans: List[sqlite3.Row], settings: Settings
) -> Iterator[Record]:
    """Yield (receipt, text) of a VM's cumulative record for each month, unless delivered.

    ``vm_spans`` are the periods in which the VM ran. The receipt (VM UUID, month, status and
    digest) is what the table ``sent`` stores. Before the month ``settings["open"]``, a record keeps
    the status that was sent.
    """
    first = vm_spans[0]
    wall_s = 0
    cpu_s = 0.0
    origin = settings["origin"]
    name = "/".join([origin, *(str(first[key]) for key in ("number", "created", "gid", "cores"))])
    vm_uuid = str(uuid.uuid5(uuid.NAMESPACE_URL, name))
    sent_digests = dict(store.execute("SELECT month, digest FROM sent WHERE uuid = ?", (vm_uuid,)))
    for month, spans in groupby(vm_spans, lambda span: span["month"]):
        for last in spans:
            wall_s += last["stop"] - last["start"]
            cpu_s += last["cpu_s"]
        ended = last is vm_spans[-1] and last["gone"]
        # APEL sums by status, and removes outdated sums only until two days after their month
        # (conf/summariser.cfg). A later change of the status would count twice.
        if month < settings["open"] and month in sent_digests:
            ended = sent_digests[month].startswith("completed")
        # APEL derives the month from this time, and midnight would belong to the next month.
        end_time = last["stop"]
        if end_time % 86400 == 0:
            end_time -= 1
        fields = {
            "VMUUID": vm_uuid,
            "RecordCreateTime": end_time,
            "MachineName": f"one-{last['number']}",
            "LocalUserId": last["uid"],
            "LocalGroupId": last["gid"],
            "FQAN": f"/{settings['organisations'][last['organisation']]}/Role=NULL/Capability=NULL",
            "Status": "completed" if ended else "started",
            "StartTime": first["start"],
            "EndTime": end_time if ended else "NULL",
            "SuspendDuration": last["stop"] - first["start"] - wall_s,
            "WallDuration": wall_s,
            "CpuDuration": round(cpu_s),
            "CpuCount": last["cores"],
            "Memory": last["memory_mib"],
            "SiteName": settings["site"],
            "CloudType": "OpenNebula",
        }
        text = "".join(f"{key}: {value}\n" for key, value in fields.items())
        # The digest omits the benchmark, so that new hardware does not change past records.
        digest = hashlib.sha256((settings["server"] + text).encode()).hexdigest()[:16]
        if settings.get("hepscore"):
            text += f"BenchmarkType: HEPscore23\nBenchmark: {settings['hepscore']}\n"
        digest = f"{fields['Status']} {digest}"
        if digest != sent_digests.get(month):
            yield (vm_uuid, month, digest), text


def due_messages(
    store: sqlite3.Connection, settings: Settings
) -> Iterator[Tuple[str, List[Receipt]]]:
    """Yield the APEL messages that must be sent, each with the receipts of its records.

    A receipt is the row to store in the table ``sent`` after delivery. In ``meta``, ``counted`` is
    the time of the last usage count, and ``origin`` the site name from which VM UUIDs are derived.
    A month stays open to status changes until a day after its end.
    """
    meta = dict(store.execute("SELECT key, value FROM meta"))
    if meta.get("format", 1) != 1:
        sys.exit(f"{USAGE_DB} has the format of a newer b2ct; deploy with that version")
    if not meta.get("counted"):
        sys.exit("the first count is not finished; see: journalctl -u b2ct-usage")
    # Totals from a later month on would be smaller than those that the server has.
    since = meta.get(f"since {settings['server']}", settings["since"])
    if since < settings["since"]:
        sys.exit(f"usage since {since} was sent already; set usage.apel.since back to that")
    month = time.strftime("%Y-%m", time.gmtime(meta["counted"] - 86400))
    origin = meta.get("origin", settings["site"])
    due = due_records(store, {**settings, "origin": origin, "open": month})
    for batch in iter(lambda: list(islice(due, BATCH_SIZE)), []):
        body = "".join(f"{text}%%\n" for _, text in batch)
        yield f"APEL-cloud-message: v0.4\n{body}", [receipt for receipt, _ in batch]


def write_ssm_config(file: Path, outgoing: Path, settings: Settings) -> None:
    """Write the configuration file of ssmsend, modelled on SSM's conf/sender.cfg."""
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
    """Send the due records with ssmsend, and return how many were not delivered."""
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "sender.cfg")
        outgoing = Path(folder, "outgoing")
        receipts_by_file = {}
        outgoing.mkdir()
        write_ssm_config(config, outgoing, settings)
        for text, receipts in due_messages(store, settings):
            file = outgoing / str(uuid.uuid4())
            file.write_text(text)
            receipts_by_file[file] = receipts
        with store:  # a VM keeps its VMUUID if the site is renamed
            store.execute("INSERT OR IGNORE INTO meta VALUES('origin', ?)", (settings["site"],))
            # Record the attempt first: a message may arrive although no response comes back.
            attempted = (
                (*row[:2], row[2].split()[0]) for rows in receipts_by_file.values() for row in rows
            )
            store.executemany("INSERT OR IGNORE INTO sent VALUES(?, ?, ?)", attempted)
        if receipts_by_file:
            subprocess.run(["ssmsend", "--config", str(config)], check=False)
        # ssmsend removes a message when the server has accepted it.
        delivered = [
            receipt
            for file in receipts_by_file
            if not file.exists()
            for receipt in receipts_by_file[file]
        ]
    undelivered = sum(map(len, receipts_by_file.values())) - len(delivered)
    with store:
        store.executemany("REPLACE INTO sent VALUES(?, ?, ?)", delivered)
        if delivered:
            since = (f"since {settings['server']}", settings["since"])
            store.execute("REPLACE INTO meta VALUES(?, ?)", since)
        if not undelivered:
            store.execute("REPLACE INTO meta VALUES('sent', ?)", (int(time.time()),))
    print(f"{len(delivered)} records were delivered")
    return undelivered


def run() -> None:
    """Send or show the messages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=("show", "send"), help="show only prints what is due")
    command = parser.parse_args().command
    with Path(SETTINGS).open(encoding="utf-8") as file:
        settings = json.load(file)
        store = sqlite3.connect(f"file:{USAGE_DB}?mode=rw", timeout=120, uri=True)
        if command == "show":  # a pager must not keep the store locked
            sys.stdout.writelines([text for text, _ in due_messages(store, settings)])
            return
        fcntl.flock(file, fcntl.LOCK_EX)  # an older record must not overtake a newer one
        undelivered = send(store, settings)
    if undelivered:
        sys.exit(f"{undelivered} records were not delivered; the next run sends them")


def main() -> None:
    """Send the usage that is due to APEL; a failure ends the program with a message."""
    try:
        run()
    except sqlite3.Error as error:
        sys.exit(f"{USAGE_DB}: {error}")
    except OSError as error:
        sys.exit(str(error))
